//! A follower that has lost its disk, beside a leader that has no other follower in touch.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::consensus::raft::*;
use synod_sim::manual::Cluster;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A node that goes on leading without a majority, as a deposed leader does for a while.
fn boot(me: NodeId, mut options: Options) -> RaftNode {
    options.config.check_quorum = false;
    RaftNode::new(me, options, SnapshotMeta { configuration: Configuration::of(NODES), ..Default::default() })
}

fn run(cluster: &mut Cluster<RaftNode>) {
    cluster.run(Duration::from_secs(30), |_| ());
}

/// Returns whether the leader has committed anything with the wiped follower alone.
fn commits_with_a_wiped_follower(flaw: Option<RecoveryFlaw>) -> bool {
    let mut cluster = Cluster::new().seeded(1);
    NODES.into_iter().for_each(|id| cluster.start(id, boot(id, Options::default())));
    run(&mut cluster);
    let leader = cluster.machines().find(|(_, raft)| raft.role() == Role::Leader).unwrap().0;
    let followers: Vec<NodeId> = NODES.into_iter().filter(|id| *id != leader).collect();
    let (wiped, absent) = (followers[0], followers[1]);
    let before = cluster.machine(leader).unwrap().commit();
    cluster.isolate(absent);
    cluster.wipe(wiped);
    let mut options = Options::default();
    (options.has_lost_data, options.recovery_flaw) = (true, flaw);
    cluster.start(wiped, boot(wiped, options));
    cluster.command(leader, Command::Propose("X".into()));
    run(&mut cluster);
    let has_committed = cluster.machine(leader).unwrap().commit() > before;
    assert_eq!(cluster.machine(wiped).unwrap().is_recovering(), !has_committed);

    cluster.cut.clear();
    run(&mut cluster);
    let barrier = cluster.machine(wiped).unwrap().recovered_at();
    assert!(barrier > Some(before), "expected a barrier after {before:?}, found {barrier:?}");
    has_committed
}

// Guarantee (raft): A node that has lost data helps to commit nothing until a majority of the
// others has committed its barrier.
#[test]
fn a_recovering_follower_completes_no_majority() {
    assert!(!commits_with_a_wiped_follower(None));
    assert!(commits_with_a_wiped_follower(Some(RecoveryFlaw::AcknowledgesUncommitted)));
}

// Guarantee (raft): A learner or a recovering node that knows the members finds a quiescent leader,
// even if no connection breaks at its restart.
#[test]
fn a_node_without_a_vote_wakes_a_quiescent_leader() {
    let learner = NodeId(4);
    let boot = |me, has_lost_data| {
        let mut options = Options::from(Config { quiesce: true, ..Config::default() });
        options.has_lost_data = has_lost_data;
        let configuration = Configuration { learners: [learner].into(), ..Configuration::of(NODES) };
        RaftNode::new(me, options, SnapshotMeta { configuration, ..Default::default() })
    };
    for has_lost_data in [false, true] {
        let mut cluster = Cluster::new().seeded(1);
        NODES.into_iter().chain([learner]).for_each(|id| cluster.start(id, boot(id, false)));
        run(&mut cluster);
        assert!(cluster.machines().all(|(_, raft)| raft.is_quiescent()));
        let (follower, _) = cluster.machines().find(|(_, raft)| raft.role() == Role::Follower).unwrap();
        let node = if has_lost_data { follower } else { learner };
        if has_lost_data {
            cluster.wipe(node)
        } else {
            cluster.crash(node, 0)
        }
        cluster.start(node, boot(node, has_lost_data));
        run(&mut cluster);
        let raft = cluster.machine(node).unwrap();
        assert!(raft.leader().is_some() && !raft.is_recovering() && raft.is_quiescent(), "{raft:?}");
    }
}

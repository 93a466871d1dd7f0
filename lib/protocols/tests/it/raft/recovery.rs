//! A follower that has lost its disk, beside a leader that has no other follower in touch.

use std::time::Duration;

use synod_machine::{Describe as _, NodeId};
use synod_protocols::consensus::raft::*;
use synod_protocols::consensus::replicated_log::GroupConfig;
use synod_sim::manual::Cluster;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A node that goes on leading without a majority, as a deposed leader does for a while.
fn boot(me: NodeId) -> Raft {
    let config = Config { check_quorum: false, quiesce: false, lease_drift_ppm: None, ..Config::default() };
    Raft::boot(&GroupConfig::new(config, NODES), me)
}

/// Lets half a minute pass, and carries the messages of recoveries.
fn run(cluster: &mut Cluster<Raft>) {
    let end = cluster.now + Duration::from_secs(30);
    while cluster.now < end && cluster.advance() {
        for from in NODES {
            let mut outgoing = None;
            cluster.call(from, |raft, _, _| outgoing = raft.take_recovery_message());
            if let Some((to, message)) = outgoing.filter(|(to, _)| cluster.connects(from, *to)) {
                cluster.call(to, |raft, cx, fx| raft.receive_recovery_message(cx, from, message, fx));
            }
        }
    }
}

/// Returns whether the leader has committed anything with the wiped follower alone.
fn commits_with_a_wiped_follower(flaw: Option<RecoveryFlaw>) -> bool {
    let mut cluster = Cluster::new().seeded(1);
    NODES.into_iter().for_each(|id| cluster.start(id, boot(id)));
    run(&mut cluster);
    let leader = cluster.machines().find(|(_, raft)| raft.role() == Role::Leader).unwrap().0;
    let followers: Vec<NodeId> = NODES.into_iter().filter(|id| *id != leader).collect();
    let (wiped, absent) = (followers[0], followers[1]);
    let before = cluster.machine(leader).unwrap().commit();
    cluster.isolate(absent);
    cluster.wipe(wiped);
    let mut raft = boot(wiped);
    raft.recover();
    raft.set_recovery_flaw(flaw);
    cluster.start(wiped, raft);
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

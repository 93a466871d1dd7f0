//! The planner and the votes, in a cluster that nobody looks after.

use synod_database::maintenance::DiskSpace;
use synod_database::shard_map::{AutoMode, IntentChange, Reason};
use synod_storage::mvcc::PutRequest;

use super::*;

impl World {
    pub(super) fn set_mode(&mut self, mode: AutoMode) {
        let change = Change::Shards(Caller::Member, ShardChange::Auto(mode));
        assert_eq!(self.ask(1, Command::Propose(change)), Reply::Completed);
    }

    fn announce(&mut self, members: &[u64], seconds: u64) {
        let mut change = IntentChange::default();
        change.added.away.extend(members.iter().map(|id| (NodeId(*id), seconds)));
        let change = Change::Shards(Caller::Member, ShardChange::Intend(change.into()));
        assert_eq!(self.ask(1, Command::Propose(change)), Reply::Completed);
    }
}

// Guarantee (shards): By default the cluster copies the shards of a member that stays down. The
// leader names that step before it takes it.
#[test]
fn a_lost_member_is_replaced_unless_the_planner_is_off() {
    let mut world =
        World::divided(1, SPREAD, |config| config.planner.replace_after = Duration::from_secs(10));
    world.elect(1);
    world.fill("a", 10);
    world.crash(2);
    world.run(5_000);
    let step = world.replica(1).next_step().expect("a step");
    assert!(step.reason == Reason::Unsound([NodeId(2)].into(), 2) && step.wait > Duration::from_secs(5));
    world.set_mode(AutoMode::Off);
    world.run(20_000);
    let names_it = |world: &World| world.replica(1).shard_map().shards.iter().any(|it| it.names(NodeId(2)));
    assert!(names_it(&world) && world.replica(1).next_step().is_none());
    world.set_mode(AutoMode::Repair);
    world.run_until("a repair", |world| !names_it(world));
    world.assert_replicas_agree();
    assert_eq!(world.up().iter().map(|id| world.stored_keys(id.0)).sum::<u64>(), 30);
}

// Guarantee (shards): An announced absence outlasts restarts and elections, and ends on time.
#[test]
fn an_absence_is_counted_down_in_the_log() {
    let mut world = World::divided(1, SPREAD, |config| config.planner.replace_after = Duration::from_secs(8));
    world.announce(&[2], 50);
    world.crash(2);
    for id in [1, 3, 4, 5] {
        world.run(11_000);
        world.crash(id);
        world.start(id);
    }
    let names_it = |world: &World| world.replica(1).shard_map().shards.iter().any(|it| it.names(NodeId(2)));
    world.run(2_000);
    assert!(names_it(&world));
    world.run(30_000);
    assert!(!names_it(&world) && world.replica(5).intents().away.is_empty());
}

#[test]
fn an_election_resets_no_timer() {
    let mut world =
        World::divided(1, SPREAD, |config| config.planner.replace_after = Duration::from_secs(60));
    world.elect(1);
    world.crash(2);
    world.run(30_000);
    world.elect(3);
    world.run(2_000);
    assert!(world.replica(3).next_step().expect("a step").wait < Duration::from_secs(35));
}

// Guarantee (shards): With the planner on, keys that outgrow a member's quota are spread in time.
#[test]
fn a_growing_prefix_is_spread() {
    let mut world = World::divided(2, &[("", &[1, 2, 3])], |config| config.planner.rest = Duration::ZERO);
    for id in 1..=5 {
        world.crash(id);
        world.quotas.insert(NodeId(id), 100_000);
        world.start(id);
        world.run(2_000);
    }
    world.set_mode(AutoMode::On);
    for key in 0..220 {
        let put = PutRequest {
            key: format!("e/{key:03}").into(),
            value: vec![0; 500].into(),
            ..Default::default()
        };
        world.change(5, Operation::Put(put));
        world.run(250);
    }
    world.run(10_000);
    let sizes = Vec::from_iter((1..=5).map(|id| world.replica(id).quota_bytes()));
    assert!(sizes.iter().all(|bytes| (60_000..80_000).contains(bytes)), "{sizes:?}");
    assert_eq!(world.list(5, KeyRange::all()).count, 220);
}

// Guarantee (shards): The leader moves votes until the loss of one zone leaves a majority.
#[test]
fn votes_are_spread_over_zones() {
    let mut world = World::started(3, SPREAD);
    let added = world.request_change(MembershipAction::Add(NodeId(6), super::members::listed(6, false)));
    assert_eq!(world.wait(added), Reply::Membership(Ok(())));
    world.start(6);
    world.run(3_000);
    let voters =
        |world: &World| Vec::from_iter(world.group(4).raft().configuration().voters.iter().map(|id| id.0));
    assert_eq!(voters(&world), [1, 2, 3, 4, 5]);
    for (replica, zone) in world.cluster.environment.replicas.values_mut().zip("aaabbc".chars()) {
        replica.set_zone(zone.into());
    }
    world.run_until("a vote in the third zone", |world| matches!(voters(world)[..], [_, _, 4, 5, 6]));
    let spread = voters(&world);
    world.run(20_000);
    assert_eq!(voters(&world), spread);
}

// Guarantee (shards): The renewal of one absence neither prolongs nor shortens another.
#[test]
fn each_absence_has_its_own_timer() {
    let mut world = World::divided(1, SPREAD, |_| ());
    world.announce(&[4], 15);
    for second in 1..=20 {
        world.announce(&[3], 5);
        world.run(1_000);
        let away = &world.replica(5).intents().away;
        assert!(away.contains_key(&NodeId(3)), "after {second} s");
        assert!(
            away.contains_key(&NodeId(4)) == (second < 15) || (15..17).contains(&second),
            "after {second} s"
        );
    }
}

// Guarantee (shards): The votes and the leadership leave the members that are announced as away.
#[test]
fn votes_and_the_leadership_leave_before_an_absence() {
    let mut world = World::started(3, SPREAD);
    for id in [6, 7] {
        let added =
            world.request_change(MembershipAction::Add(NodeId(id), super::members::listed(id, false)));
        assert_eq!(world.wait(added), Reply::Membership(Ok(())));
        world.start(id);
        world.run(3_000);
    }
    world.elect(3);
    world.announce(&[3, 4, 5], 600);
    world.run(10_000);
    let leader = world.leader();
    let voters = &world.group(leader).raft().configuration().voters;
    assert!([1, 2, 6, 7].contains(&leader), "n{leader} leads");
    assert!([1, 2, 6, 7].iter().all(|id| voters.contains(&NodeId(*id))), "{voters:?}");
}

// Guarantee (shards): The planner learns of a full disk, and of a bare alarm NOSPACE, and moves the
// shards of that member away.
#[test]
fn a_member_without_space_gives_its_shards_away() {
    for is_measured in [true, false] {
        let mut world = World::divided(1, &[("", &[1, 2, 3])], |_| ());
        world.fill("a", 10);
        if is_measured {
            let replica = world.cluster.environment.replicas.get_mut(&NodeId(2)).unwrap();
            replica.set_disk(DiskSpace::new(0, 1 << 30));
        } else {
            let alarm = Alarm { member: NodeId(2), kind: AlarmKind::NoSpace };
            world.ask(1, Command::Propose(Change::Cluster(None, MemberChange::Raise(alarm))));
        }
        world.run_until("a move", |world| !world.replica(1).shard_map().shards[0].names(NodeId(2)));
        assert_eq!(world.replica(1).shard_map().shards[0].replicas.len(), 3);
    }
}

// Guarantee (shards): The replicas find the key that divides the changes of a small shard.
#[test]
fn a_busy_shard_is_cut_by_its_changes() {
    let mut world = World::divided(1, &[("", &[1, 2, 3]), ("m", &[3, 4, 5])], |config| {
        config.planner.changes_min = 10;
        config.planner.load_lasts = Duration::from_secs(10);
        config.planner.rest = Duration::from_secs(10);
    });
    world.set_mode(AutoMode::On);
    world.fill("a", 40);
    for _ in 0..60 {
        world.fill("b", 10);
        world.run(400);
    }
    let starts = Vec::from_iter(world.replica(1).shard_map().shards.iter().map(|shard| shard.start.clone()));
    assert!(starts.iter().any(|start| start > "b0" && start <= "b9"), "{starts:?}");
}

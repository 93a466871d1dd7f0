//! Members that are added to a divided cluster, or removed from it.

use super::*;

impl World {
    fn change_members(&mut self, action: MembershipAction) -> Reply {
        let id = self.request_change(action);
        self.wait(id)
    }

    pub(super) fn request_change(&mut self, action: MembershipAction) -> RequestId {
        let founders = self.members.iter().map(|id| (*id, listed(id.0, false))).collect();
        let change = MembershipChange { founders, observed: Observed::default(), action };
        let leader = self.leader();
        self.send(leader, Command::Propose(Change::Membership(None, change)))
    }

    /// Like [`World::divided`], with members that have published themselves.
    pub(super) fn started(seed: u64, shards: Shards) -> World {
        let mut world = World::divided(seed, shards, |_| ());
        for member in world.up() {
            world.ask(
                member.0,
                Command::Propose(Change::Publish(Attributes { member, ..Attributes::default() })),
            );
        }
        world
    }

    /// Removes a member that has failed.
    fn lose(&mut self, id: u64) -> Reply {
        self.crash(id);
        self.run(3_000);
        self.change_members(MembershipAction::Remove(NodeId(id)))
    }

    fn targets(&mut self) -> Vec<Vec<u64>> {
        let leader = self.leader();
        let shards = self.replica(leader).shard_map().shards.iter();
        shards.map(|shard| shard.target.iter().map(|id| id.0).collect()).collect()
    }
}

pub(super) fn listed(id: u64, is_learner: bool) -> ListedMember {
    ListedMember { peer_urls: vec![format!("http://n{id}:2380")], is_learner }
}

const ACCEPTED: Reply = Reply::Membership(Ok(()));

// Guarantee (shards): The shards of a removed member are copied to other members.
#[test]
fn a_removed_member_is_replaced_by_those_with_the_fewest_shards() {
    let mut world = World::started(1, &[("", &[1, 2, 3]), ("c", &[1, 2, 4])]);
    world.fill("a", 5);
    world.fill("d", 3);
    assert_eq!(world.lose(1), ACCEPTED);
    assert_eq!(world.targets(), [[2, 3, 5], [2, 3, 4]]);
    world.assert_replicas_agree();
    assert_eq!((world.stored_keys(5), world.stored_keys(3)), (5, 8));
}

#[test]
fn a_replacement_is_in_another_zone() {
    let mut world = World::started(2, &[("", &[1, 2, 3]), ("c", &[2, 3, 5])]);
    let mut plan = world.replica(1).shard_map().unchanged();
    plan.zones = (1..).map(NodeId).zip(["x", "y", "z", "z", "x"].map(String::from)).collect();
    world.ask(1, Command::Propose(Change::Shards(Caller::Member, ShardChange::Plan(plan))));
    assert_eq!(world.lose(1), ACCEPTED);
    assert_eq!(world.targets()[0], [2, 3, 5]);
}

// Guarantee (shards): A member is not removed while it has the only complete replica of a shard.
#[test]
fn the_only_complete_replica_is_not_removed() {
    let mut world = World::started(3, &[("", &[1, 2, 3]), ("c", &[4])]);
    let remove = |id| MembershipAction::Remove(NodeId(id));
    assert_eq!(world.change_members(remove(4)), refused(ShardError::OnlyReplica { shard: 2 }));
    // The log goes on without member 3, so the first shard is complete at two members only.
    world.crash(3);
    world.fill("a", 30);
    world.run(3_000);
    let map = world.replica(5).shard_map();
    assert_eq!(map.shards[0].complete, [NodeId(1), NodeId(2)].into());
    suspend_copies(&mut world, [4, 5]);
    assert_eq!(world.change_members(remove(3)), ACCEPTED);
    assert_eq!(world.lose(1), ACCEPTED);
    assert_eq!(world.change_members(remove(2)), refused(ShardError::OnlyReplica { shard: 1 }));
}

// Guarantee (shards): A member is not removed while the other replicas of one of its shards are
// down, even if they have only just failed.
#[test]
fn the_last_replica_that_runs_is_not_removed() {
    for silent_for_millis in [0, 5_000] {
        let mut world = World::started(5, &[("", &[1, 2, 3]), ("c", &[4, 5])]);
        world.elect(1);
        world.fill("d", 3);
        world.run(2_000);
        world.crash(5);
        world.run(silent_for_millis);
        let remove = || MembershipAction::Remove(NodeId(4));
        assert_eq!(world.change_members(remove()), refused(ShardError::OnlyReplica { shard: 2 }));
        world.start(5);
        world.run(2_000);
        assert_eq!(world.change_members(remove()), ACCEPTED);
        world.run(100);
        assert_eq!(world.stored_keys(4), 3, "a removed member leaves its keys on the disk");
    }
}

// Guarantee (shards): After a member has lost its disk, its replica does not count until it has
// copied the shard again.
#[test]
fn a_replica_that_has_lost_its_disk_does_not_stand_in_for_a_removed_one() {
    let mut world = World::started(8, &[("", &[1, 2, 3]), ("c", &[4, 5])]);
    world.elect(1);
    world.fill("d", 30);
    world.run(3_000);
    let has_shard = |world: &World| {
        let report = world.replica(1).report_of(NodeId(5));
        report.is_some_and(|report| report.persisted_held.contains(b"d"))
    };
    assert!(has_shard(&world) && !world.replica(5).is_restoring_shards());
    world.wipe(5);
    world.start_with(5, |config| config.recovers = true);
    suspend_copies(&mut world, [3, 5]);
    world.run(1);
    assert!(!has_shard(&world), "the leader believes the report from before the loss");
    world.run_until("the end of the recovery", |world| !world.group(5).is_recovering());
    assert!(world.replica(5).is_restoring_shards());
    let refusal = world.change_members(MembershipAction::Remove(NodeId(4)));
    assert_eq!(refusal, refused(ShardError::OnlyReplica { shard: 2 }));
    world.cluster.environment.replicas.get_mut(&NodeId(5)).unwrap().suspend_copies(false);
    world.run_until("the shard", |world| has_shard(world) && !world.replica(5).is_restoring_shards());
}

#[test]
fn two_removals_at_once_do_not_count_on_each_other() {
    let mut world = World::started(6, &[("", &[1, 2]), ("c", &[3, 4, 5])]);
    world.elect(1);
    world.run(2_000);
    suspend_copies(&mut world, [1, 2]);
    world.crash(5);
    let requests = [3, 4].map(|id| world.request_change(MembershipAction::Remove(NodeId(id))));
    let replies = requests.map(|id| world.wait(id));
    assert_eq!(replies, [ACCEPTED, refused(ShardError::OnlyReplica { shard: 2 })]);
}

#[test]
fn a_corrupt_replica_does_not_stand_in_for_a_removed_one() {
    let mut world = World::started(7, &[("", &[1, 2, 3]), ("c", &[4, 5])]);
    world.run(2_000);
    let corrupt = Alarm { member: NodeId(5), kind: AlarmKind::Corrupt };
    world.ask(1, Command::Propose(Change::Cluster(None, MemberChange::Raise(corrupt))));
    world.run(200);
    let remove = |id| MembershipAction::Remove(NodeId(id));
    assert_eq!(world.change_members(remove(4)), refused(ShardError::OnlyReplica { shard: 2 }));
    assert_eq!(world.change_members(remove(5)), ACCEPTED);
}

#[test]
fn a_new_member_gets_the_shards_with_too_few_copies_unless_it_is_a_learner() {
    let mut world = World::started(4, &[("", &[1, 2, 3, 4]), ("c", &[1, 2, 3, 4, 5])]);
    let mut plan = world.replica(1).shard_map().unchanged();
    plan.copies = 6;
    world.ask(1, Command::Propose(Change::Shards(Caller::Member, ShardChange::Plan(plan))));
    world.fill("a", 30);
    world.run(2_000);
    assert_eq!(world.change_members(MembershipAction::Add(NodeId(6), listed(6, true))), ACCEPTED);
    assert_eq!(world.targets(), [[1, 2, 3, 4, 5]; 2]);
    world.start(6);
    world.run(2_000);
    assert_eq!(world.change_members(MembershipAction::Promote(NodeId(6))), ACCEPTED);
    assert_eq!(world.targets(), [[1, 2, 3, 4, 5, 6]; 2]);
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(6), 30);
}

/// Keeps these members from copying shards, so that no repair completes.
fn suspend_copies(world: &mut World, members: [u64; 2]) {
    for id in members {
        world.cluster.environment.replicas.get_mut(&NodeId(id)).unwrap().suspend_copies(true);
    }
}

//! A member that is forced after most voters of a divided keyspace are lost.

use synod_database::raft::EntryId;
use synod_machine::Ticket;

use super::members::listed;
use super::*;

impl World {
    /// Stops a member, forces it with all members that run, and starts it if that is allowed.
    fn force(&mut self, id: u64) -> Result<(), ForceRefusal> {
        self.crash(id);
        let me = NodeId(id);
        let survivor = |id: NodeId| {
            let raft = self.group(id.0).raft();
            let committed = EntryId { term: raft.log().term(raft.commit()).unwrap(), index: raft.commit() };
            let survivor = Survivor::of(&self.replica(id.0).view(), raft.term(), committed).unwrap().unwrap();
            (id, Survivor::decoded(survivor.encoded()).unwrap())
        };
        let survivors = self.up().into_iter().map(survivor).collect();
        let engine = self.cluster.environment.engines.remove(&me).unwrap();
        let replica = Replica::open(config(me, &self.members), engine).unwrap();
        let node = self.cluster.node(me);
        let saved: Vec<Write> = node.log.iter().map(|(_, write)| write.clone()).collect();
        let members = self.members.iter().map(|id| (*id, listed(id.0, false))).collect();
        let forced = replica.force(&saved, members, &survivors);
        for write in forced.iter().flat_map(|(writes, _)| writes) {
            node.durable = Ticket(node.durable.0 + 1);
            node.log.push((node.durable, write.clone()));
        }
        self.cluster.environment.engines.insert(me, replica.into_engine());
        self.start(id);
        forced.map(drop)
    }

    fn lose_all(&mut self, members: &[u64]) {
        members.iter().for_each(|id| self.crash(*id));
        self.run(3_000);
    }
}

// Guarantee (shards): After `--force-new-cluster`, the remaining members keep all keys, get votes,
// and copy the shards of the lost members.
#[test]
fn the_survivors_stay_and_heal_the_cluster() {
    for seed in 0..5 {
        let mut world = World::divided(seed, SPREAD, |_| ());
        ["a", "d", "g"].into_iter().for_each(|prefix| world.fill(prefix, 10));
        world.run(100);
        world.lose_all(&[1, 3, 5]);
        assert_eq!(world.force(2), Ok(()));
        world.run_until("two voters", |world| world.group(4).raft().configuration().voters.len() == 2);
        world.settle();
        world.change(4, put("b", 0));
        world.assert_replicas_agree();
        assert_eq!([2, 4].map(|id| world.stored_keys(id)), [31, 31]);
    }
}

// Guarantee (shards): A member refuses `--force-new-cluster` if that would lose keys or changes
// that another member has, or if the others can elect a leader.
#[test]
fn a_member_is_not_forced_at_the_cost_of_keys() {
    let mut world = World::divided(1, SPREAD, |_| ());
    assert_eq!(world.force(5), Err(ForceRefusal::MajorityRuns));
    world.elect(3);
    world.cluster.isolate(NodeId(2));
    world.fill("g", 3);
    world.run(100);
    world.lose_all(&[1, 3, 5]);
    assert_eq!(world.force(2), Err(ForceRefusal::Behind(NodeId(4))));
    world.crash(4);
    let replicas = [1, 4].map(NodeId).into();
    assert_eq!(world.force(2), Err(ForceRefusal::ShardMissing { shard: 3, replicas }));
}

#[test]
fn a_replica_that_the_log_has_left_behind_does_not_count() {
    let mut world = World::divided(2, &[("", &[1, 2, 3]), ("c", &[3, 4, 5])], |_| ());
    world.elect(3);
    world.cluster.isolate(NodeId(1));
    world.outrun();
    world.lose_all(&[2, 3, 5]);
    assert!(matches!(world.force(4), Err(ForceRefusal::ShardMissing { shard: 1, .. })));
}

#[test]
fn a_replica_whose_removal_is_in_the_log_does_not_count() {
    let mut world = World::started(3, &[("", &[1, 2, 3]), ("c", &[4, 5])]);
    world.elect(1);
    world.run(2_000);
    let last = world.group(1).raft().last_index();
    world.request_change(MembershipAction::Remove(NodeId(4)));
    while world.group(1).raft().last_index() == last {
        world.cluster.run(Duration::from_micros(100), |_| ());
    }
    world.cluster.isolate(NodeId(1));
    world.lose_all(&[2, 3, 5]);
    assert_eq!(world.force(1), Err(ForceRefusal::ShardMissing { shard: 2, replicas: [NodeId(5)].into() }));
}

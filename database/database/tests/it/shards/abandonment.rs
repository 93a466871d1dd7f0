//! Shards that are given up.

use synod_database::shard_map::Abandonment;
use synod_database::watch::WatchEnd;

use super::watches::Client;
use super::*;

/// Member 4 has the only copy of the keys from `f` on.
fn with_keys(seed: u64) -> World {
    let mut world = World::divided(seed, &[("", &[1, 2, 3]), ("f", &[4])], |_| ());
    world.elect(1);
    ["a", "g"].into_iter().for_each(|prefix| world.fill(prefix, 10));
    world.run(1_000);
    world
}

impl World {
    fn abandon(&mut self, rank: u32, replicas: &[u64]) -> Reply {
        let mut order = Abandonment::default();
        (order.after, order.rank) = (self.replica(1).shard_map().planned, rank);
        order.replicas = replicas.iter().copied().map(NodeId).collect();
        self.ask(1, Command::Propose(Change::Shards(Caller::Member, ShardChange::Abandon(order))))
    }
}

// Guarantee (shards): A shard that is given up takes keys again, and its watches are cancelled. The
// other shards keep their keys and their watches.
#[test]
fn a_lost_shard_begins_again_without_keys() {
    let mut world = with_keys(1);
    let clients = [Client::at(2), Client::at(5)];
    for client in clients {
        client.watch(&mut world, 1, KeyRange::key("a1"), 0);
        client.watch(&mut world, 2, KeyRange::key("g1"), 0);
    }
    world.run(100);
    world.crash(4);
    world.run(3_000);
    assert_eq!(world.abandon(2, &[2, 3]), refused(ShardError::NotLost));
    assert_eq!(world.abandon(1, &[2, 3]), Reply::Completed);
    world.run(1_000);
    world.crash(3);
    world.start(3);
    world.run(3_000);
    ["a1", "g1"].into_iter().for_each(|key| _ = world.change(5, put(key, 0)));
    for client in clients {
        client.expect(&mut world, 1, "a1");
        assert!(
            matches!(client.ends(&world)[..], [(2, WatchEnd::Compacted(_))]),
            "{:?}",
            client.ends(&world)
        );
    }
    let found = world.list(5, KeyRange::all());
    assert_eq!((found.count, found.kvs[10].version), (11, 1));
    world.assert_replicas_agree();
}

// Guarantee (shards): The keys of a shard that was given up do not come back with a former replica.
#[test]
fn a_former_replica_drops_its_keys() {
    for by_snapshot in [false, true] {
        let mut world = with_keys(2);
        world.crash(4);
        world.run(3_000);
        assert_eq!(world.abandon(1, &[2, 3]), Reply::Completed);
        world.fill("h", if by_snapshot { 40 } else { 1 });
        assert_eq!(world.plan(&[("", &[1, 2, 3]), ("f", &[2, 3, 4])]), Reply::Completed);
        if by_snapshot {
            world.outrun();
        }
        world.start(4);
        world.assert_replicas_agree();
        assert_eq!(world.list(4, KeyRange::key("g1")).count, 0);
        assert!(!by_snapshot || world.snapshots() == 1);
    }
}

//! Joins, departures and crashes in a given order. The laboratory's hunts draw random orders.

use std::time::Duration;

use synod_machine::Describe;
use synod_sim::Delay;

use super::*;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Starts a node with `successors` successors. It joins through the `known` nodes, or founds a ring
/// with them if it is among them.
fn start(world: &mut Cluster<Chord>, id: u64, successors: usize, known: &[u64]) {
    let known: Vec<NodeId> = known.iter().copied().map(NodeId).collect();
    let setup = steered::configured::<Chord>(&known, &format!("ids=numbers bits=8 successors={successors}"));
    world.start(NodeId(id), Chord::boot(&setup, NodeId(id)));
}

fn founded(seed: u64, successors: usize, ids: &[u64]) -> Cluster<Chord> {
    let mut world = Cluster::new().seeded(seed);
    world.delay = Delay::micros(500, 4_000);
    ids.iter().for_each(|id| start(&mut world, *id, successors, ids));
    world.run(ms(1), |_| ());
    world
}

/// Checks Zave's invariants.
fn check(world: &Cluster<Chord>) {
    let members = members(world);
    for verdict in [members.one_live_successor(), members.ordered_lists(), members.one_ordered_ring()] {
        if let Err(violation) = verdict {
            panic!("at {}: {violation}", world.now);
        }
    }
}

fn settle(world: &mut Cluster<Chord>, count: usize) -> Result<(), invariants::RingViolation> {
    for _ in 0..100 {
        let members = members(world);
        if members.len() == count && members.ideal().is_ok() && members.every_key_owned().is_ok() {
            return members.sufficient_principals();
        }
        world.run(ms(100), check);
    }
    assert_eq!(members(world).len(), count, "all that joined and did not leave are members");
    members(world).ideal().and(members(world).every_key_owned())
}

#[test]
fn a_node_that_crashed_returns_to_its_place() {
    let mut world = founded(3, 3, &[10, 60, 110, 160]);
    for wait in [0, 3, 50, 400] {
        world.crash(NodeId(60), 0);
        world.run(ms(wait), check);
        start(&mut world, 60, 3, &[110, 160]);
        world.run(ms(300), check);
        settle(&mut world, 4).expect("ideal again");
    }
}

#[test]
fn lookups_find_the_owner_both_ways() {
    let ids: Vec<u64> = (0..40).map(|index| index * 6 + 1).collect();
    let mut world = founded(9, 3, &ids);
    for key in (0..256).step_by(5) {
        for manner in [LookupMode::Iterative, LookupMode::Recursive] {
            let request =
                world.command(NodeId(61), Command::Lookup { key: Key::At(Identifier(key)), manner });
            while world.reply(request).is_none() {
                assert!(world.advance(), "an answer comes");
            }
            let Some(Reply::Found(found)) = world.reply(request) else {
                panic!("{:?}", world.reply(request))
            };
            let owner = ids.iter().copied().find(|id| *id >= key).unwrap_or(ids[0]);
            assert_eq!(found.owner, peer(owner));
            assert!(found.hops <= 8, "{found:?}");
        }
    }
}

/// The range of a node that leaves is its successor's at once, and so is the node before it: a
/// lookup there does not name the gap in between.
#[test]
fn a_lookup_right_after_a_departure_names_the_node_before_it() {
    let mut world = founded(4, 3, &[10, 60, 110, 160, 210]);
    let left = world.command(NodeId(110), Command::Leave);
    while world.reply(left).is_none() {
        assert!(world.advance(), "an answer comes");
    }
    let lookup = world.command(
        NodeId(160),
        Command::Lookup { key: Key::At(Identifier(100)), manner: LookupMode::Iterative },
    );
    let Some(Reply::Found(found)) = world.reply(lookup) else { panic!("{:?}", world.reply(lookup)) };
    assert_eq!((found.predecessor, found.owner), (peer(60), peer(160)));
}

/// The second is granted its part only after the first has taken its own: neither range is dropped,
/// and neither has two owners.
#[test]
fn two_nodes_that_join_one_range_at_once_share_it() {
    for seed in 0..200 {
        let mut world = founded(seed, 3, &[10, 60, 110, 160, 210]);
        for id in [130, 145] {
            start(&mut world, id, 3, &[10, 210]);
        }
        world.run(ms(600), |world| {
            members(world).one_owner().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        });
        settle(&mut world, 7).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn two_nodes_become_one_and_two_again() {
    let mut world = founded(1, 2, &[10, 60]);
    world.crash(NodeId(60), 0);
    start(&mut world, 60, 2, &[10]);
    world.run(ms(1_000), check);
    settle(&mut world, 2).expect("ideal");
    world.command(NodeId(60), Command::Leave);
    world.run(ms(1_000), |_| ());
    assert_eq!(members(&world).len(), 1);
}

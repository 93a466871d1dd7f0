//! Rings in which messages are lost, repeated and overtaken, and processes crash and come back, all
//! within what the ring assumes: at most one token is in use at any moment, and in the end
//! everybody enters.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_protocols::mutex::token_ring::*;
use synod_protocols::mutex::{Command, Reply};
use synod_sim::manual::{Cluster, Due, Environment, Node};
use synod_sim::{Delay, Odds, Stream};

const DELAY_MAX: Duration = Duration::from_millis(1);
/// Between two commands of clients.
const PACE: Duration = Duration::from_millis(3);

struct Judge;

impl Environment<Process> for Judge {
    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<Process>>) -> Result<(), String> {
        let up = || nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        exclusion(up())?;
        one_token(up())
    }
}

type World = Cluster<Process, Judge>;

fn boot(world: &mut World, node: NodeId, ring: u64) {
    // So many attempts that one gets through, however unlucky a seed is.
    let config =
        Config { attempts: 16, round_max: 3 * PACE * ring as u32, ..Config::of((1..=ring).map(NodeId)) };
    world.start(node, Process::new(node, config));
}

/// Who is inside leaves, and everybody asks again.
fn take_turns(world: &mut World) {
    let nodes: Vec<(NodeId, bool)> =
        world.machines().map(|(node, process)| (node, process.is_inside())).collect();
    for (node, is_inside) in nodes {
        world.command(node, if is_inside { Command::Leave } else { Command::Enter });
    }
}

fn entries(world: &World, since: Mono) -> BTreeMap<NodeId, u64> {
    let mut entries = BTreeMap::new();
    for (at, node, _, reply) in &world.replies {
        if *at > since && *reply == Reply::Entered {
            *entries.entry(*node).or_default() += 1;
        }
    }
    entries
}

/// One event; in a wild world a message may be lost or repeated instead.
fn advance(world: &mut World, draw: &mut Stream, is_wild: bool) {
    if let Some((_, Due::Message(place))) = world.next_due().filter(|_| is_wild) {
        if draw.happens(Odds::percent(5)) {
            world.network.remove(place);
            return;
        }
        if draw.happens(Odds::percent(5)) {
            let mut copy = world.network[place].clone();
            copy.arrives = world.now + draw.duration(Duration::ZERO, DELAY_MAX);
            world.network.push(copy);
        }
    }
    world.advance();
}

#[test]
fn at_most_one_token_is_in_use() {
    let (mut regenerated, mut refused) = (0, 0);
    for seed in 1..=40 {
        let mut draw = Stream::named(seed, "faults");
        let ring = draw.between(2, 5);
        let mut world: World = Cluster::with(Judge).seeded(seed);
        world.delay = Delay::micros(100, 1_000);
        (1..=ring).for_each(|node| boot(&mut world, NodeId(node), ring));
        let mut next = Mono::ZERO;
        for phase in [true, false] {
            let since = world.now;
            while world.now < since + Duration::from_secs(2) {
                if world.next_due().is_some_and(|(at, _)| at <= next) {
                    advance(&mut world, &mut draw, phase);
                } else {
                    world.now = next;
                    next = next + PACE;
                    take_turns(&mut world);
                    let node = NodeId(draw.between(1, ring));
                    if phase && draw.happens(Odds::percent(2)) {
                        world.crash(node, 0);
                    }
                    if (!phase || draw.happens(Odds::percent(20))) && world.machine(node).is_none() {
                        boot(&mut world, node, ring);
                    }
                }
                assert_eq!(world.violation, None, "seed {seed} at {}", world.now);
            }
            if !phase {
                let entries = entries(&world, since);
                assert!(
                    entries.len() as u64 == ring,
                    "seed {seed}: expected entries of all, found {entries:?}"
                );
            }
        }
        regenerated += world.notes["token_ring.regenerated"];
        refused += world.notes.get("token_ring.refused").copied().unwrap_or(0);
    }
    assert!(regenerated > 200 && refused > 20, "{regenerated} tokens made, {refused} refused");
}

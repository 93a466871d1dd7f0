//! Transactions while nodes crash and restart, with everything that the protocol needs: messages
//! arrive in time, and timers fire when they are due. And the costs, counted.

use std::collections::BTreeMap;

use synod_machine::*;
use synod_protocols::commit::three_phase::{Config, cost};
use synod_protocols::commit::{Command, Operation, Outcome, Reply, TransactionId, invariants};
use synod_sim::{Delay, Odds, Stream};

use crate::steered::commit::{Exercised, Group, work, world};
use crate::steered::{World, boot};
use crate::three_phase::scripts::Node;

const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

fn run(seed: u64, config: Config, exercised: &mut Exercised) -> Result<(), String> {
    let mut draw = Stream::named(seed, "crashes");
    let mut world: World<Group<Node>> = world::<Node>(&[], config).seeded(seed);
    // Two delays are within the time in which a node must answer.
    world.delay = Delay::micros(1_000, 45_000);
    NODES.into_iter().for_each(|node| boot(&mut world, node));
    let crash = Odds::percent(*draw.pick(&[0, 2, 6]));
    let mut asked = BTreeMap::new();
    for step in 0..600 {
        let node = *draw.pick(&NODES);
        if step % 30 == 0 && world.machine(node).is_some() {
            let request = world.command(node, Command::Commit { number: step, work: work(&mut draw) });
            asked.insert(request, TransactionId { coordinator: node, number: step });
        }
        if draw.happens(crash) {
            world.crash(node, 0);
        } else if world.machine(node).is_none() && draw.happens(Odds::percent(10)) {
            boot(&mut world, node);
        }
        world.advance();
        let is_in_doubt = world.machines().any(|(_, node)| node.in_doubt().next().is_some());
        exercised.in_doubt += u64::from(is_in_doubt);
    }
    for node in NODES {
        if world.machine(node).is_none() {
            boot(&mut world, node);
        }
    }
    let is_open = |world: &World<Group<Node>>| {
        !invariants::undecided(world.machines().map(|(_, node)| node)).is_empty()
    };
    for _ in 0..2_000 {
        if is_open(&world) {
            world.advance();
        }
    }
    if let Some(sentence) = world.violation.take() {
        return Err(sentence);
    }
    if is_open(&world) {
        return Err("AC5: all is repaired, and some node reaches no decision".to_owned());
    }
    exercised.runs += 1;
    let mut told = BTreeMap::new();
    for (_, _, request, reply) in &world.replies {
        if let Reply::Decided(outcome) = reply {
            told.insert(asked[request], *outcome);
            exercised.committed += u64::from(*outcome == Outcome::Commit);
            exercised.aborted += u64::from(*outcome == Outcome::Abort);
        }
    }
    let nodes = || world.machines().map(|(_, node)| node);
    let verdict = invariants::as_told(nodes(), &told).and_then(|()| invariants::agreement(nodes()));
    verdict.map_err(|broken| broken.to_string())
}

#[test]
fn the_conditions_hold_whatever_nodes_crash() {
    let mut exercised = Exercised::default();
    for seed in 0..300 {
        run(seed, Config::default(), &mut exercised).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    let Exercised { runs, committed, aborted, in_doubt } = exercised;
    assert!(runs == 300 && committed > 300 && aborted > 300 && in_doubt > 1_000, "{exercised:?}");
}

#[test]
fn nodes_taken_for_dead_that_are_not_split_the_decision() {
    let config = || Config {
        answers_within: std::time::Duration::from_millis(5),
        patience: std::time::Duration::from_millis(40),
        ..Config::default()
    };
    let found = (0..2_000).find_map(|seed| run(seed, config(), &mut Exercised::default()).err());
    let found = found.expect("two thousand runs show it");
    assert!(found.contains("AC1"), "expected two outcomes, found {found}");
}

/// Messages and forced writes of one transaction where nothing fails.
fn count(participants: u64, refused: bool) -> (u64, u64, Reply) {
    let last = 1 + participants;
    let all: Vec<NodeId> = (1..=last).map(NodeId).collect();
    let mut world = world::<Node>(&all, Config::default());
    let amount = |id: u64| if refused && id == last { -1 } else { 1 };
    let part = |id: u64| (NodeId(id), vec![Operation::Add('a', amount(id))]);
    world.command(NodeId(1), Command::Commit { number: 1, work: (2..=last).map(part).collect() });
    while !world.network.is_empty() {
        world.deliver(0);
    }
    assert_eq!(world.violation, None);
    (world.sent, world.environment.forced.len() as u64, world.replies[0].3)
}

#[test]
fn what_is_counted_is_what_the_formulas_say() {
    for n in 1..=10 {
        let commit = Reply::Decided(Outcome::Commit);
        assert_eq!(count(n, false), (cost::messages(n), cost::forced_writes(n), commit), "{n}");
        let (messages, _, reply) = count(n, true);
        assert_eq!((messages, reply), (cost::messages_of_abort(n), Reply::Decided(Outcome::Abort)), "{n}");
    }
}

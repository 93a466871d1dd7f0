//! Groups left to chance: what every replicated log promises holds in every run, and once nothing
//! fails any more, all nodes come to one log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated_log::{Answer, Slot, Value};
use synod_sim::{Odds, Stream};

use crate::replicated_log::group::{Group, Mechanism, compact};
use crate::steered::chance::{Faults, calm, stir};
use crate::steered::{World, world};

const STEPS: u64 = 600;
const RUNS: u64 = 250;

/// What runs came to, so that a test that exercised nothing fails.
#[derive(Debug, Default)]
struct Exercised {
    acknowledged: u64,
    reads: u64,
    compactions: u64,
    crashes: u64,
}

/// A run, and what its clients know.
struct Run<L: Mechanism> {
    world: World<Group<L>>,
    proposals: BTreeMap<RequestId, Bytes>,
    /// The commands whose clients were told that they are chosen.
    acknowledged: Vec<(Slot, Bytes)>,
    replies: usize,
    exercised: Exercised,
}

impl<L: Mechanism> Run<L> {
    fn new(members: u64) -> Self {
        let nodes: BTreeSet<NodeId> = (1..=members).map(NodeId).collect();
        Run {
            world: world(Group::new(nodes.clone()), nodes),
            proposals: BTreeMap::new(),
            acknowledged: Vec::new(),
            replies: 0,
            exercised: Exercised::default(),
        }
    }

    fn ask(&mut self, number: u64, draw: &mut Stream) {
        let ids: Vec<NodeId> = self.world.machines().map(|(id, _)| id).collect();
        if ids.is_empty() {
            return;
        }
        let id = *draw.pick(&ids);
        match draw.below(8) {
            0 => self.exercised.compactions += u64::from(compact(&mut self.world, id).is_some()),
            1..=3 => {
                let chosen = self.world.environment.stage.history.chosen();
                let request = self.world.command(id, L::read());
                self.world.environment.stage.history.asked(request, chosen);
            }
            _ => {
                let command = Bytes::from(format!("c{number}"));
                let request = self.world.command(id, L::propose(command.clone()));
                self.proposals.insert(request, command);
            }
        }
    }

    /// Reads the new answers, and returns what is violated.
    fn hear(&mut self) -> Result<(), String> {
        let history = &mut self.world.environment.stage.history;
        for (_, node, request, reply) in &self.world.replies[self.replies..] {
            match L::answer(reply) {
                Answer::Chosen(slot) => {
                    let command = self.proposals.get(request);
                    self.acknowledged.extend(command.map(|command| (slot, command.clone())));
                }
                Answer::ReadAt(slot) => {
                    self.exercised.reads += 1;
                    history.answered(*node, *request, slot).map_err(|broken| broken.to_string())?;
                }
                _ => {}
            }
        }
        self.replies = self.world.replies.len();
        self.world.violation.clone().map_or(Ok(()), Err)
    }

    /// What clients were told to be chosen is in the log.
    fn acknowledged_is_kept(&self) -> Result<(), String> {
        let log = self.world.environment.stage.history.log();
        let is_lost = |(slot, command): &&(Slot, Bytes)| match log.get(slot) {
            Some((_, Value::Commands(batch))) => !batch.contains(command),
            _ => true,
        };
        match self.acknowledged.iter().find(is_lost) {
            Some((slot, command)) => Err(format!("durability: {command:?} was acknowledged in slot {slot}")),
            None => Ok(()),
        }
    }
}

fn run<L: Mechanism>(seed: u64) -> Result<Exercised, String> {
    let mut draw = Stream::named(seed, "chance");
    let mut run = Run::<L>::new(*draw.pick(&[1, 3, 3, 4, 5]));
    run.world.sync_at_once = draw.happens(Odds::percent(20));
    let faults = Faults {
        crash: *draw.pick(&[0, 1, 3]),
        restart: 30,
        fire: *draw.pick(&[2, 5, 20]),
        sync: *draw.pick(&[30, 80]),
        lose: *draw.pick(&[0, 2, 20]),
        duplicate: *draw.pick(&[0, 10]),
    };
    for step in 0..STEPS {
        if step % 7 == 0 {
            run.ask(step, &mut draw);
        }
        stir(&mut run.world, faults, &mut draw);
        run.hear()?;
    }
    run.exercised.crashes += u64::from(faults.crash > 0);
    // Nothing fails any more. Every node gets to something new.
    let goal = run.world.environment.stage.history.chosen();
    for number in 0..100 {
        let leader = run.world.machines().find(|(id, node)| node.leader() == Some(*id)).map(|(id, _)| id);
        if let Some(leader) = leader {
            run.world.command(leader, L::propose(Bytes::from(format!("last {number}"))));
        }
        let all_there = |world: &World<Group<L>>| world.machines().all(|(_, node)| node.chosen() > goal);
        let done = calm(&mut run.world, 8, all_there);
        run.hear()?;
        if done {
            run.acknowledged_is_kept()?;
            run.exercised.acknowledged = goal.0;
            return Ok(run.exercised);
        }
    }
    Err(format!("liveness: not all nodes got beyond {goal}"))
}

fn runs<L: Mechanism>() {
    let mut all = Exercised::default();
    for seed in 0..RUNS {
        let one = run::<L>(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        all.acknowledged += one.acknowledged;
        all.reads += one.reads;
        all.compactions += one.compactions;
        all.crashes += one.crashes;
    }
    println!("{all:?}");
    assert!(all.acknowledged > RUNS && all.reads > RUNS / 4 && all.compactions > RUNS / 4, "{all:?}");
    assert!(all.crashes > RUNS / 4, "{all:?}");
}

#[test]
fn multi_paxos_keeps_its_promises() {
    runs::<MultiPaxos>();
}

#[test]
fn raft_keeps_its_promises() {
    runs::<Raft>();
}

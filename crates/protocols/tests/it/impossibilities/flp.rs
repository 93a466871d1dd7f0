//! Golden scripts of the protocol for processes that are dead from the beginning. Run the tests
//! with `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed.

use std::collections::{BTreeMap, BTreeSet};

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::consensus::binary::*;
use synod_protocols::consensus::flp::{cost, invariants::History, *};
use synod_sim::Stream;

use crate::impossibilities::ben_or::proposal;
use crate::impossibilities::in_words;
use crate::steered::{self, Outcome, Script, Stage, World, nodes, run_all};

#[derive(Default)]
struct Group {
    processes: Vec<NodeId>,
    history: History,
}

fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}

impl Stage for Group {
    type Machine = Process;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `processes n1..n3`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Process)>>> {
        if name != "processes" {
            return Ok(None);
        }
        *self = Group { processes: nodes(args.next_pos().ok_or("expected processes")?)?, ..Group::default() };
        Ok(Some(self.processes.clone().into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Process {
        Process::new(node, self.processes.iter().copied())
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        if name == "propose" { proposal(args) } else { Err(format!("no such command: {name}").into()) }
    }

    fn timer(&mut self, _: &str) -> Outcome<Never> {
        Err("it has no timers".into())
    }

    fn message(&self, message: &Message) -> (String, String) {
        in_words(message)
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Never) -> String {
        match *event {}
    }

    fn status(&self, process: &Process) -> String {
        match (process.decision(), process.clique()) {
            (Some(decision), Some(clique)) => {
                format!("has decided {decision}; the initial clique is {clique}")
            }
            _ if process.awaits().is_empty() => "waits for hellos".to_owned(),
            _ => format!("waits for what {} heard", list(&process.awaits())),
        }
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Process>) -> Result<(), String> {
        let mut processes = machines.values();
        processes.try_for_each(|process| self.history.observe(process)).map_err(|broken| broken.to_string())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group>>("impossibilities/flp_scripts", 3);
}

#[test]
fn all_who_live_at_the_beginning_decide_the_same() {
    let mut decisions = BTreeSet::new();
    for seed in 0..300 {
        let mut draw = Stream::named(seed, "chance");
        let size = draw.between(1, 7);
        let mut processes: Vec<NodeId> = (1..=size).map(NodeId).collect();
        let group = Group { processes: processes.clone(), ..Group::default() };
        let mut world: World<Group> = steered::world(group, processes.iter().copied());
        draw.shuffle(&mut processes);
        let alive = &processes[draw.below((size - 1) / 2 + 1) as usize..];
        for node in alive {
            world.command(*node, Command::Propose(Bit::of(node.0)));
        }
        while !world.network.is_empty() {
            world.deliver(draw.below(world.network.len() as u64) as usize);
        }
        assert_eq!(world.violation, None, "seed {seed}");
        let decided = alive.iter().filter_map(|node| world.machine(*node)?.decision());
        assert_eq!(decided.clone().count(), alive.len(), "seed {seed}: all that are alive decide");
        decisions.extend(decided);
        if alive.len() as u64 == size {
            assert_eq!(world.sent, cost::messages(size), "seed {seed}: messages of {size} processes");
        }
    }
    assert_eq!(decisions.len(), 2, "the order of messages decides, found {decisions:?}");
}

//! Protocols of atomic commitment, steered by hand or left to chance, under the eyes of the
//! conditions AC1 to AC5.
#![allow(dead_code)] // Each test takes what it needs.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use goldenscript::ArgumentConsumer;
use synod_machine::{Machine, Never, NodeId};
use synod_protocols::commit::invariants::{self, CommitNode, History};
use synod_protocols::commit::{Command, Event, Operation, Outcome, Reply, TransactionId};
use synod_sim::{Odds, Stream};

use crate::steered::chance::{Faults, calm, stir};
use crate::steered::{self, Outcome as Parsed, Stage, World, nodes, parse};

/// A protocol.
pub trait Protocol:
    Machine<Command = Command<Vec<Operation>>, Reply = Reply, Event = Event, Job = Never> + CommitNode + Debug
{
    type Config;

    /// The options of a script that sets none.
    fn plain() -> Self::Config;
    fn start(node: NodeId, config: &Arc<Self::Config>) -> Self;
    /// Sets an option of `nodes all=n1..n3 name=value`.
    fn set(config: &mut Self::Config, name: &str, value: &str) -> Parsed<()>;
    /// Reads a timer's name: `votes/n1.7`, or `n1.7` if a transaction has only one.
    fn timer(name: &str, transaction: TransactionId) -> Parsed<Self::Timer>;
    fn message(message: &Self::Message) -> (String, String);
    fn write(record: &Self::Write) -> String;
    /// What it knows, in parts.
    fn status(&self) -> Vec<String>;
}

/// Nodes under the eyes of the five conditions.
pub struct Group<P: Protocol> {
    config: Arc<P::Config>,
    history: History,
    /// Events of the present step.
    events: Vec<(NodeId, Event)>,
}

impl<P: Protocol> Default for Group<P> {
    fn default() -> Self {
        Group { config: Arc::new(P::plain()), history: History::default(), events: Vec::new() }
    }
}

/// Nodes that are not steered by a script.
pub fn world<P: Protocol>(all: &[NodeId], config: P::Config) -> World<Group<P>> {
    steered::world(Group { config: Arc::new(config), ..Group::default() }, all.iter().copied())
}

impl<P: Protocol> Stage for Group<P> {
    type Machine = P;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Parsed<Option<Vec<(NodeId, P)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let (mut config, mut all) = (P::plain(), Vec::new());
        while let Some((key, value)) = args.next_key() {
            match key {
                "all" => all = nodes(value)?,
                _ => P::set(&mut config, key, value)?,
            }
        }
        self.config = Arc::new(config);
        Ok(Some(all.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> P {
        P::start(node, &self.config)
    }

    /// `commit n1 7 n2="a+5" n3="b-5,c?"`
    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Parsed<Command<Vec<Operation>>> {
        if name != "commit" {
            return Err(format!("no such command: {name}").into());
        }
        let number = args.next_pos().ok_or("expected a number")?.parse()?;
        let mut work = BTreeMap::new();
        while let Some((participant, text)) = args.next_key() {
            work.insert(parse(participant)?, operations(text)?);
        }
        Ok(Command::Commit { number, work })
    }

    fn timer(&mut self, text: &str) -> Parsed<P::Timer> {
        let (name, transaction) = text.split_once('/').unwrap_or(("", text));
        let (coordinator, number) = transaction.split_once('.').ok_or("expected a transaction")?;
        P::timer(name, TransactionId { coordinator: parse(coordinator)?, number: number.parse()? })
    }

    fn message(&self, message: &P::Message) -> (String, String) {
        P::message(message)
    }

    fn reply(&self, reply: &Reply) -> String {
        match reply {
            Reply::Decided(outcome) => outcome.name().to_owned(),
            Reply::Refused(refusal) => format!("refused, {refusal:?}"),
        }
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Voted(transaction, vote) => format!("has voted {vote:?} for {transaction}"),
            Event::Decided(transaction, outcome) => {
                format!("has decided to {} {transaction}", outcome.name())
            }
            Event::InDoubt(transaction) => format!("is in doubt about {transaction}"),
        }
    }

    fn write(&self, record: &P::Write) -> String {
        P::write(record)
    }

    fn status(&self, node: &P) -> String {
        let parts = node.status();
        if parts.is_empty() { "knows of nothing".to_owned() } else { parts.join("; ") }
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        self.events.push((node, *event));
        Ok(())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &P>) -> Result<(), String> {
        let events = std::mem::take(&mut self.events);
        let verdict = machines.iter().try_for_each(|(id, node)| {
            let of_node = events.iter().filter(|(at, _)| at == id).map(|(_, event)| event);
            self.history.observe(*node, of_node).and_then(|()| invariants::agreement([*node]))
        });
        verdict.map_err(|broken| broken.to_string())
    }
}

pub fn balances(balances: &BTreeMap<char, i64>) -> Vec<String> {
    balances.iter().map(|(account, balance)| format!("{account}={balance}")).collect()
}

pub fn work_text(work: &[Operation]) -> String {
    let one = |operation: &Operation| match operation {
        Operation::Read(account) => format!("{account}?"),
        Operation::Add(account, amount) => format!("{account}{amount:+}"),
    };
    work.iter().map(one).collect::<Vec<_>>().join(" ")
}

pub fn nodes_text<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(ToString::to_string).collect::<Vec<_>>().join("+")
}

fn operations(text: &str) -> Parsed<Vec<Operation>> {
    let one = |text: &str| -> Parsed<Operation> {
        let account = text.chars().next().ok_or("expected an account")?;
        match &text[account.len_utf8()..] {
            "" | "?" => Ok(Operation::Read(account)),
            amount => Ok(Operation::Add(account, amount.parse()?)),
        }
    };
    text.split(',').map(one).collect()
}

/// What runs left to chance came to, so that a test that exercised nothing fails.
#[derive(Debug, Default)]
pub struct Exercised {
    pub runs: u64,
    pub committed: u64,
    pub aborted: u64,
    pub in_doubt: u64,
}

const STEPS: u64 = 300;
const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

pub fn work(draw: &mut Stream) -> BTreeMap<NodeId, Vec<Operation>> {
    let mut work = BTreeMap::new();
    for id in NODES {
        if draw.happens(Odds::percent(60)) {
            let account = *draw.pick(&['a', 'b']);
            let operation = match draw.below(4) {
                0 => Operation::Read(account),
                1 => Operation::Add(account, -3),
                _ => Operation::Add(account, 5),
            };
            work.insert(id, vec![operation]);
        }
    }
    work
}

/// Four nodes with transactions, under any faults of messages, disks and nodes.
pub fn run<P: Protocol>(
    seed: u64,
    config: impl FnOnce(&mut Stream) -> P::Config,
    exercised: &mut Exercised,
) -> Result<(), String> {
    let mut draw = Stream::named(seed, "chance");
    let config = config(&mut draw);
    let mut world = world::<P>(&NODES, config);
    world.sync_at_once = draw.happens(Odds::percent(20));
    let faults = Faults {
        crash: *draw.pick(&[0, 2, 5]),
        restart: 30,
        fire: *draw.pick(&[3, 10, 30]),
        sync: *draw.pick(&[20, 60]),
        lose: *draw.pick(&[0, 5, 30]),
        duplicate: *draw.pick(&[0, 10]),
    };
    let mut asked = BTreeMap::new();
    for step in 0..STEPS {
        let coordinator = *draw.pick(&NODES);
        if step % 25 == 0 && world.machine(coordinator).is_some() {
            let work = work(&mut draw);
            let request = world.command(coordinator, Command::Commit { number: step, work });
            asked.insert(request, TransactionId { coordinator, number: step });
        }
        stir(&mut world, faults, &mut draw);
        let in_doubt = world.machines().any(|(_, node)| node.undecided().next().is_some());
        exercised.in_doubt += u64::from(in_doubt);
        // What is in memory may be ahead of a disk, and gone after a crash: this look is at what
        // was told.
        if let Some(sentence) = world.violation.take() {
            return Err(sentence);
        }
    }
    let settled = |world: &World<Group<P>>| {
        let nodes = || world.machines().map(|(_, node)| node);
        nodes().count() == NODES.len() && invariants::undecided(nodes()).is_empty()
    };
    if !calm(&mut world, 200, settled) {
        return Err("AC5: all is repaired, and some node reaches no decision".to_owned());
    }
    if let Some(sentence) = world.violation.take() {
        return Err(sentence);
    }
    exercised.runs += 1;
    for (.., reply) in &world.replies {
        exercised.committed += u64::from(*reply == Reply::Decided(Outcome::Commit));
        exercised.aborted += u64::from(*reply == Reply::Decided(Outcome::Abort));
    }
    let told = world.replies.iter().filter_map(|(_, _, request, reply)| match reply {
        Reply::Decided(outcome) => Some((asked[request], *outcome)),
        Reply::Refused(_) => None,
    });
    let nodes = || world.machines().map(|(_, node)| node);
    let verdict = invariants::as_told(nodes(), &told.collect());
    verdict.and_then(|()| invariants::agreement(nodes())).map_err(|broken| broken.to_string())
}

//! PACELC: the command `classify`, which finds the class of a store by watching its answers.
//!
//! It knows nothing of the store's options. *Else*: a client writes at one copy, and another then
//! reads at a distant copy. *Partition*: that copy is cut off, and clients write on both sides.

use std::fmt::Write as _;
use std::time::Duration;

use synod_machine::{Arguments, Describe, NodeId};
use synod_protocols::data::{Key, Value};
use synod_protocols::replication::quorum::keyed as quorum;
use synod_protocols::replication::shared_memory;
use synod_sim::Delay;

use crate::steered::{Outcome, Stage, World, run_scripts};

/// The delays of messages between copies that are near each other, and to the distant copy.
const NEAR: Duration = Duration::from_millis(1);
const FAR: Duration = Duration::from_millis(5);
/// A client gives up after this time.
const PATIENCE: Duration = Duration::from_secs(2);

/// A replicated register.
trait Store: Describe {
    /// The nodes that have a copy.
    fn copies(&self, nodes: &[NodeId]) -> Vec<NodeId>;
    /// Whether a reply has the value 1, or `None` if the request was refused.
    fn has_first_value(reply: &Self::Reply) -> Option<bool>;
    fn read() -> Self::Command;
    fn write(value: u64) -> Self::Command;
}

fn key() -> Key {
    Key::new("k1").unwrap()
}

impl Store for quorum::Quorum {
    fn copies(&self, _: &[NodeId]) -> Vec<NodeId> {
        self.preference(&key())
    }

    fn has_first_value(reply: &quorum::Reply) -> Option<bool> {
        match reply {
            quorum::Reply::Values { values, .. } => Some(values.iter().any(|value| value == "1")),
            quorum::Reply::Written { .. } => Some(false),
            _ => None,
        }
    }

    fn read() -> quorum::Command {
        quorum::Command::Read { key: key() }
    }

    fn write(value: u64) -> quorum::Command {
        let value = Value::new(value.to_string()).unwrap();
        quorum::Command::Write { key: key(), value, seen: Default::default() }
    }
}

impl Store for shared_memory::Replica {
    fn copies(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.into()
    }

    fn has_first_value(reply: &shared_memory::Reply) -> Option<bool> {
        (*reply != shared_memory::Reply::Unavailable).then_some(*reply == shared_memory::Reply::Value(1))
    }

    fn read() -> shared_memory::Command {
        shared_memory::Command::Read(shared_memory::Key(0))
    }

    fn write(value: u64) -> shared_memory::Command {
        shared_memory::Command::Write(shared_memory::Key(0), value)
    }
}

#[derive(Default)]
struct Probe;

impl<M: Store> Stage<M> for Probe {
    const COMMANDS: &[&str] = &["classify"];

    fn run(world: &mut World<M, Self>, _: &str, _: &Arguments<'_>) -> Outcome<String> {
        let nodes: Vec<NodeId> = world.nodes.keys().copied().collect();
        let copies = world.machine(nodes[0]).ok_or("the first node is down")?.copies(&nodes);
        let &[near, .., far] = &copies[..] else { return Err("expected several copies".into()) };
        world.delay = Delay::Constant(NEAR);
        let far_links = nodes.iter().flat_map(|node| [(*node, far), (far, *node)]);
        world.delays = far_links.map(|link| (link, Delay::Constant(FAR))).collect();
        let mut out = String::new();

        let (_, written) = ask(world, near, M::write(1)).ok_or("the write was refused without a fault")?;
        let (is_fresh, read) = ask(world, far, M::read()).ok_or("the read was refused without a fault")?;
        let value = if is_fresh { "the new value" } else { "the old value" };
        writeln!(out, "no partition: {near} acknowledges a write after {} ms", written.as_millis())?;
        writeln!(out, "no partition: {far} then reads {value} in {} ms", read.as_millis())?;
        world.run(FAR * 10, |_| {});

        // The distant copy keeps one node without a copy on its side, if there is one.
        let spare = nodes.iter().find(|node| !copies.contains(node));
        let is_apart = |node: &NodeId| *node == far || Some(node) == spare;
        for from in &nodes {
            world.cut.extend(nodes.iter().filter(|to| is_apart(from) != is_apart(to)).map(|to| (*from, *to)));
        }
        let mut is_available = true;
        for (node, side, value) in [(near, "larger", 2), (far, "smaller", 3)] {
            let is_acknowledged = ask(world, node, M::write(value)).is_some();
            let answer = if is_acknowledged { "acknowledges" } else { "refuses" };
            writeln!(out, "partition: {node} on the {side} side {answer} a write")?;
            is_available &= is_acknowledged;
        }
        writeln!(
            out,
            "class {}/{}",
            if is_available { "PA" } else { "PC" },
            if is_fresh { "EC" } else { "EL" }
        )?;
        Ok(out)
    }

    fn reply(_: &M::Reply) -> String {
        String::new()
    }
}

/// Sends a request and waits. Returns whether the answer has the value 1, and how long it took.
fn ask<M: Store>(world: &mut World<M, Probe>, node: NodeId, command: M::Command) -> Option<(bool, Duration)> {
    let asked = world.now;
    let id = world.command(node, command);
    while world.reply(id).is_none() && world.now < asked + PATIENCE && world.advance() {}
    Some((M::has_first_value(world.reply(id)?)?, world.now - asked))
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<quorum::Quorum, Probe>("pacelc/quorum", 1);
    run_scripts::<shared_memory::Replica, Probe>("pacelc/levels", 1);
}

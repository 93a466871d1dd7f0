//! Golden scripts: what clients are told at each level, with and without a partition. Run the tests
//! with `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed.

use goldenscript::ArgumentConsumer;
use synod_machine::{Never, NodeId};
use synod_protocols::replication::shared_memory::*;

use crate::steered::{Outcome, Script, Stage, run_all};

#[derive(Default)]
pub struct Copies {
    pub config: Config,
    pub count: u64,
}

impl Stage for Copies {
    type Machine = Replica;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `linearizable 3`, `sequential 2 fast=writes`, `causal 2`, `eventual 3`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Replica)>>> {
        let Some(level) = Level::ALL.into_iter().find(|level| level.name() == name) else { return Ok(None) };
        let fast_writes = args.take_key("fast") == Some("writes");
        self.config = Config { level, fast_writes, ..Config::default() };
        self.count = args.next_pos().ok_or("expected a number of nodes")?.parse()?;
        Ok(Some((1..=self.count).map(NodeId).map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Replica {
        Replica::new(node, (1..=self.count).map(NodeId), self.config.clone())
    }

    /// `read n1 x`, `write n1 x=1`.
    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        match name {
            "read" => Ok(Command::Read(key(args.next_pos().ok_or("expected a key")?)?)),
            "write" => {
                let (name, value) = args.next_key().ok_or("expected x=1 or the like")?;
                Ok(Command::Write(key(name)?, value.parse()?))
            }
            other => Err(format!("no such command: {other}").into()),
        }
    }

    /// `exchange`, `give up 1`: of the node's first operation that waits.
    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text.strip_prefix("give up ") {
            Some(serial) => Ok(Timer::GiveUp(serial.parse()?)),
            None if text == "exchange" => Ok(Timer::Exchange),
            None => Err(format!("no such timer: {text}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        let (kind, text) = (message.kind(), format!("{message:?}"));
        let contents = text.strip_prefix(kind).expect("the text begins with the kind");
        (kind.to_owned(), contents.trim_start().to_owned())
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Never) -> String {
        match *event {}
    }

    fn status(&self, replica: &Replica) -> String {
        let copies: Vec<String> = replica.copies().map(|(key, value)| format!("{key}={value}")).collect();
        if copies.is_empty() { "nothing written".to_owned() } else { copies.join(" ") }
    }
}

fn key(name: &str) -> Outcome<Key> {
    let place = ["x", "y", "z"].iter().position(|known| *known == name);
    Ok(Key(place.ok_or_else(|| format!("no such key: {name}"))? as u64))
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Copies>>("shared_memory/scripts", 11);
}

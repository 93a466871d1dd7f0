//! Golden scripts: the survey's five copies, what a write-back is for, siblings, and hints.

use goldenscript::ArgumentConsumer;
use synod_machine::{Never, NodeId};
use synod_protocols::clocks::VersionVector;
use synod_protocols::replication::quorum::*;
use synod_protocols::routing::hash_ring::{self, HashRing, Member};

use crate::steered::{Outcome, Script, Stage, run_all, short_words};

/// All scripts are about one key, whose nodes are the first of the cluster.
const KEY: Key = Key(1);

struct Copies {
    config: Config,
    ring: HashRing,
}

impl Default for Copies {
    fn default() -> Self {
        Copies { config: Config::default(), ring: HashRing::new(hash_ring::Config::default()) }
    }
}

impl Stage for Copies {
    type Machine = Quorum;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Quorum)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let mut nodes = 0;
        while let Some((key, value)) = args.next_key() {
            match key {
                "count" => nodes = value.parse()?,
                "n" => self.config.copies = value.parse()?,
                "r" => self.config.read = value.parse()?,
                "w" => self.config.write = value.parse()?,
                "write_back" => self.config.write_back = value == "yes",
                "repair" => self.config.read_repair = value == "yes",
                "sloppy" => self.config.sloppy = value == "yes",
                "versions" if value == "vectors" => self.config.versions = Versions::Vectors,
                other => return Err(format!("no such option: {other}").into()),
            }
        }
        for node in (1..=nodes).map(NodeId) {
            self.ring.insert(node, Member { weight: 1, zone: node.0 });
        }
        Ok(Some((1..=nodes).map(NodeId).map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Quorum {
        Quorum::new(node, self.ring.clone(), self.config.clone())
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        match name {
            "read" => Ok(Command::Read { key: KEY }),
            "write" => {
                let value = args.next_pos().ok_or("expected a value")?.to_owned().into();
                Ok(Command::Write { key: KEY, value, seen: VersionVector::new() })
            }
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        short_words(message)
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Never) -> String {
        match *event {}
    }

    /// `again-51`, `give-51`: of n1's first request; n2 counts from 101, and so on.
    fn timer(&mut self, name: &str) -> Outcome<Timer> {
        match name.split_once('-') {
            Some(("again", serial)) => Ok(Timer::Again(Serial(serial.parse()?))),
            Some(("give", serial)) => Ok(Timer::GiveUp(Serial(serial.parse()?))),
            _ if name == "offer" => Ok(Timer::Offer),
            _ => Err(format!("no such timer: {name}").into()),
        }
    }

    fn status(&self, quorum: &Quorum) -> String {
        quorum.copy(KEY).map_or("nothing".to_owned(), |copy| format!("{copy:?}"))
    }
}

#[test]
fn scripts() {
    run_all::<Script<Copies>>("quorum/scripts", 1);
}

//! The description of quorum replication: its options, texts and fields.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::{Arguments, Describe, NodeId, TextError, messages, parse, words};

use super::{
    Command, Config, Key, Message, Quorum, Record, Reply, Serial, Tag, Timer, VersionedValue, Versions,
};
use crate::clocks::{Siblings, VersionVector};
use crate::fields::{Fields, Visitor};
use crate::routing::hash_ring::{self, HashRing, Member};
use crate::words::{few, text};

/// The key of commands that name none.
const KEY: Key = Key(1);

impl Describe for Quorum {
    type Config = (HashRing, Config);
    type History = ();

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        let mut ring = HashRing::new(hash_ring::Config::default());
        for node in nodes {
            ring.insert(*node, Member { weight: 1, zone: node.0 });
        }
        (ring, Config::default())
    }

    fn set_option((_, config): &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("copies", _) => config.copies = parse(value)?,
            ("read", _) => config.read = parse(value)?,
            ("write", _) => config.write = parse(value)?,
            ("versions", "tags") => config.versions = Versions::Tags,
            ("versions", "vectors") => config.versions = Versions::Vectors,
            ("write-back", _) => config.write_back = parse(value)?,
            ("read-repair", _) => config.read_repair = parse(value)?,
            ("sloppy", _) => config.sloppy = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot((ring, config): &Self::Config, node: NodeId) -> Self {
        Quorum::new(node, ring.clone(), config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        let key = arguments.get("key")?.map_or(KEY, Key);
        match name {
            "read" => Ok(Command::Read { key }),
            "write" => Ok(Command::Write {
                key,
                value: arguments.at::<String>(0)?.into(),
                seen: VersionVector::new(),
            }),
            _ => Err(TextError::Unknown),
        }
    }

    fn summary(&self) -> String {
        format!("{:?}", self.copy(KEY).unwrap_or(&VersionedValue::Nothing))
    }
}

fn list(parts: impl Iterator<Item: ToString>) -> String {
    parts.map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}

messages! {
    Message {
        Self::Fetch { key, .. } => "fetch {key:?}";
        Self::Fetched { copy, .. } => "fetched {copy:?}";
        Self::Store { key, copy, serial: None, .. } => "repair {key:?} {copy:?}";
        Self::Store { key, copy, owner: Some(owner), .. } => "hint {key:?} {copy:?} for {owner}";
        Self::Store { key, copy, .. } => "store {key:?} {copy:?}";
        Self::Stored { .. } => "stored";
        Self::Offer { key, copy } => "offer {key:?} {copy:?}";
        Self::Taken { key, .. } => "taken {key:?}";
    }
}

words! {
    Key { Self(number) => "k{number}"; }
    // A serial counts from a random number, so its last digits are enough.
    Serial { Self(number) => "#{}", number % 10_000; }
    Tag { Self { counter, node, .. } => "ts={counter}.{node}"; }
    VersionedValue {
        Self::Nothing => "nothing";
        Self::Tagged { tag, value } => "{} {tag:?}", text(value);
        Self::Siblings(all) => "{}", list(all.iter().map(|(dot, value)| format!("{} {dot}", text(value))));
    }
    Command {
        Self::Read { key } => "read {key:?}";
        Self::Write { key, value, seen } if seen.is_empty() => "write {key:?} {}", text(value);
        Self::Write { key, value, seen } => "write {key:?} {} after {seen}", text(value);
    }
    Reply {
        Self::Values { values, .. } if values.is_empty() => "no value";
        Self::Values { values, .. } => "value {}", list(values.iter().map(|value| text(value)));
        Self::Written { dot: Some(dot) } => "written {dot}";
        Self::Written { dot: None } => "written";
        Self::Unavailable => "unavailable";
        Self::NotAReplica { preference } => "ask {}", few(preference, usize::MAX);
    }
    Timer {
        Self::Again(serial) => "again {serial:?}";
        Self::GiveUp(serial) => "give up {serial:?}";
        Self::Offer => "offer";
    }
    Record {
        Self::Copy { key, copy } => "{key:?} {copy:?}";
        Self::Hint { owner, key, copy } => "{key:?} {copy:?} for {owner}";
        Self::HandedOver { owner, key } => "{key:?} handed to {owner}";
        Self::All { copies, hints } => "all {} copies, {} hints", copies.len(), hints.len();
    }
}

impl Fields for Siblings<Bytes> {
    // The values are private, so only the context can be altered.
    fn visit(&mut self, to: &mut dyn Visitor) {
        let mut context = self.context().clone();
        context.visit(to);
        if context != *self.context() {
            *self = Siblings::default();
            self.put(NodeId(12_345), &context, Bytes::from("from nowhere"));
        }
    }
}

crate::fields!(Key: (number));
crate::fields!(Serial: (number));
crate::fields!(Tag: { counter, node, nonce });
crate::fields!(VersionedValue { Nothing {} Tagged { tag, value } Siblings(siblings) });
crate::fields!(Message {
    Fetch { serial, key }
    Fetched { serial, copy }
    Store { serial, key, copy, owner }
    Stored { serial }
    Offer { key, copy }
    Taken { key, copy }
});

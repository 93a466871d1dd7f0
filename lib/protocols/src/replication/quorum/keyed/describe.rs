//! The description of quorum replication: its options and texts.

use alloc::format;
use alloc::string::String;

use synod_machine::{Arguments, Describe, NodeId, TextError, messages, parse, words};

use super::super::types::list;
use super::{Command, Config, Message, Quorum, Record, Reply, RingKey, VersionedValue, Versions};
use crate::clocks::VersionVector;
use crate::data::{Key, Value, in_full};
use crate::routing::hash_ring::{self, HashRing, Member};
use crate::words::{few, text};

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
            ("again-after", _) => config.again_after = parse(value)?,
            ("give-up-after", _) => config.give_up_after = parse(value)?,
            ("offer-every", _) => config.offer_every = parse(value)?,
            ("sloppy", _) => config.sloppy = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot((ring, config): &Self::Config, node: NodeId) -> Self {
        Quorum::new(node, ring.clone(), config.clone())
    }

    /// With vectors, `put` adds a sibling. `after=n1:3,n2:1` makes it replace the writes up to
    /// these dots, which earlier puts have returned.
    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        let key = || Key::argument(arguments, 0);
        match name {
            "get" | "read" => Ok(Command::Read { key: key()? }),
            "put" | "write" => Ok(Command::Write {
                key: key()?,
                value: Value::argument(arguments, 1)?,
                seen: match arguments.get::<String>("after")? {
                    Some(dots) => context(&dots)?,
                    None => VersionVector::new(),
                },
            }),
            _ => Err(TextError::Unknown),
        }
    }

    /// The copy of `k1`, the key of the laboratory's examples.
    fn summary(&self) -> String {
        let copy = self.copies.iter().find(|(key, _)| key.number() == Some(1));
        format!("{:?}", copy.map_or(&VersionedValue::Nothing, |(_, copy)| copy))
    }
}

/// Parses dots such as `n1:3,n2:1` into the context of a write.
fn context(dots: &str) -> Result<VersionVector, TextError> {
    let dot = |text: &str| {
        let (node, counter) =
            text.split_once(':').ok_or_else(|| TextError::expected("a dot such as n1:3", text))?;
        Ok((parse(node)?, parse(counter)?))
    };
    dots.split(',').map(dot).collect()
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message<K> {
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
    Command<K, V: AsRef<[u8]>> {
        Self::Read { key } => "read {key:?}";
        Self::Write { key, value, seen } if seen.is_empty() => "write {key:?} {}", text(value.as_ref());
        Self::Write { key, value, seen } => "write {key:?} {} after {seen}", text(value.as_ref());
    }
    Reply {
        Self::Values { values, .. } if values.is_empty() => "no value";
        Self::Values { values, .. } => "value {}", list(values.iter().map(|value| in_full(value)));
        Self::Written { dot: Some(dot) } => "written {dot}";
        Self::Written { dot: None } => "written";
        Self::Unavailable => "unavailable";
        Self::NotAReplica { preference } => "ask {}", few(preference, usize::MAX);
        Self::Full => "too many siblings";
    }
    Record<K> {
        Self::Copy { key, copy } => "{key:?} {copy:?}";
        Self::Hint { owner, key, copy } => "{key:?} {copy:?} for {owner}";
        Self::HandedOver { owner, key } => "{key:?} handed to {owner}";
        Self::All { copies, hints } => "all {} copies, {} hints", copies.len(), hints.len();
    }
}

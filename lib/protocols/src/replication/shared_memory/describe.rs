//! The description of shared memory: its options and texts.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use synod_machine::{Arguments, Describe, NodeId, TextError, messages, parse, words};

use super::{Body, Command, Config, Key, Level, Message, Replica, Reply, Stamp, Timer, Value, Version};

impl Describe for Replica {
    /// All nodes, and the options of each.
    type Config = (Vec<NodeId>, Config);
    type History = ();

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        (nodes.into(), Config::default())
    }

    fn set_option((_, config): &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "level" => {
                config.level =
                    Level::ALL.into_iter().find(|level| level.name() == value).ok_or(TextError::Unknown)?;
            }
            "exchange-every" => config.exchange_every = parse(value)?,
            "fast-writes" => config.fast_writes = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot((nodes, config): &Self::Config, node: NodeId) -> Self {
        Replica::new(node, nodes.iter().copied(), config.clone())
    }

    /// Parses `read x` and `write x=1`.
    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        let key = |name| {
            (0..3).map(Key).find(|key| format!("{key}") == name).ok_or(TextError::expected("x, y or z", name))
        };
        match (name, &arguments.0[..]) {
            ("read", &[(None, name)]) => Ok(Command::Read(key(name)?)),
            ("write", &[(Some(name), value)]) => Ok(Command::Write(key(name)?, parse(value)?)),
            _ => Err(TextError::Unknown),
        }
    }

    fn summary(&self) -> String {
        if self.copies().next().is_none() { "nothing written".into() } else { assignments(self.copies()) }
    }
}

fn assignments(copies: impl Iterator<Item = (Key, Value)>) -> String {
    copies.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self::Packet { body: Body::Request(command), .. } => "request {command:?}";
        Self::Packet { body: Body::Order { origin, command }, .. } => "order {command:?} of {origin}";
        Self::Packet { body: Body::Update { key, value, seen }, .. } if seen.is_empty() => "update {key}={value}";
        Self::Packet { body: Body::Update { key, value, seen }, .. } => "update {key}={value} {seen}";
        Self::Received(count) => "received {count}";
        Self::Mail { key, version } => "mail {key}={version:?}";
        Self::Copies(copies) => "copies {}", assignments(copies.iter().map(|(key, copy)| (*key, copy.value)));
    }
}

words! {
    Body { body => "{:?}", Message::Packet { number: 0, body: body.clone() }; }
    Level { level => "{level}"; }
    Key { key => "{key}"; }
    Stamp { Self { counter, writer } => "{counter}.{writer}"; }
    Version {
        Self { stamp: Stamp { counter: 0, .. }, value } => "{value}";
        Self { stamp, value } => "{value} at {stamp:?}";
    }
    Command { Self::Read(key) => "read {key}"; Self::Write(key, value) => "write {key}={value}"; }
    Reply { Self::Value(value) => "{value}"; Self::Written => "written"; Self::Unavailable => "unavailable"; }
    Timer { Self::Exchange => "exchange"; Self::GiveUp(serial) => "give up {serial}"; }
}

//! The description of primary-backup and chain replication: their options, texts, fields and
//! invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::{
    Arguments, BrokenInvariant, Describe, NodeId, Observed, StateInvariant, TextError, messages, parse, words,
};

use super::invariants::{History, update_propagation};
use super::*;
use crate::words::few;

impl Describe for Node {
    type Config = Config;
    type History = History;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[StateInvariant {
        property: "update propagation",
        holds: |nodes| update_propagation(nodes.iter().copied()).map_err(|broken| broken.sentence),
    }];

    const ROLES: &'static [(char, &'static str)] = &[
        ('V', "view service"),
        ('P', "primary"),
        ('B', "backup"),
        ('H', "head"),
        ('M', "middle"),
        ('T', "tail"),
    ];

    /// The first node is the view service. The others are a synchronous primary and its backups.
    fn default_config(nodes: &[NodeId]) -> Config {
        let arrangement = Arrangement::PrimaryBackup { synchronous: true };
        Config { service: nodes[0], ..Config::new(arrangement, nodes[1..].iter().copied()) }
    }

    /// The option `acknowledge` makes a primary with backups, and `reads` makes a chain.
    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("acknowledge", "when-all-have-it" | "at-once") => {
                config.arrangement = Arrangement::PrimaryBackup { synchronous: value != "at-once" };
            }
            ("reads", "tail") => config.arrangement = Arrangement::Chain { reads: Reads::Tail },
            ("reads", "everywhere") => config.arrangement = Arrangement::Chain { reads: Reads::Everywhere },
            ("reads", "unchecked") => config.arrangement = Arrangement::Chain { reads: Reads::Unchecked },
            ("lease", "false") => config.lease = None,
            ("retained", _) => config.retained_max = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Node::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "read" => Ok(Command::Read(Key(arguments.at(0)?))),
            "write" => Ok(Command::Write(Key(arguments.at(0)?), arguments.at(1)?)),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        let Some(server) = self.server() else { return 'V' };
        let Some(place) = server.place() else { return '·' };
        match (server.config.arrangement, place.upstream) {
            (Arrangement::PrimaryBackup { .. }, None) => 'P',
            (Arrangement::PrimaryBackup { .. }, Some(_)) => 'B',
            (Arrangement::Chain { .. }, None) => 'H',
            (Arrangement::Chain { .. }, Some(_)) if place.answers => 'T',
            (Arrangement::Chain { .. }, Some(_)) => 'M',
        }
    }

    fn summary(&self) -> String {
        let Some(log) = self.server().map(Server::log) else { return format!("view {:?}", self.view()) };
        let role = Self::ROLES.iter().find(|(letter, _)| *letter == self.role_letter());
        let (role, view) = (role.map_or("idle", |(_, name)| name), self.view().number);
        format!(
            "{role} in view {view}, lsn {:?}, committed {:?}: {:?}",
            log.last(),
            log.committed(),
            log.registers()
        )
    }

    fn observe(history: &mut History, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Event(Event::Committed(update)) => history.committed(update),
            _ => Ok(()),
        }
    }
}

/// A single update in full, or the positions of the first and the last of several.
struct Updates<'a>(&'a [Update]);

impl core::fmt::Display for Updates<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self.0 {
            [] => f.write_str("nothing"),
            [update] => write!(f, "{update:?}"),
            [first, .., last] => write!(f, "{:?}..{:?}", first.lsn, last.lsn),
        }
    }
}

messages! {
    Message {
        Self::Alive { restarted: false, view: 0, .. } => "alive";
        Self::Alive { restarted: false, view, .. } => "alive in view {view}";
        Self::Alive { view, .. } => "restarted in view {view}";
        Self::View { view, .. } => "view {view:?}";
        Self::Follow { committed, .. } => "follow after {committed:?}";
        Self::Transfer { registers: None, updates, .. } => "transfer {}", Updates(updates);
        Self::Transfer { after, updates, .. } if updates.is_empty() => "transfer state {after:?}";
        Self::Transfer { after, updates, .. } => "transfer state {after:?}, {}", Updates(updates);
        Self::Replicate { updates, .. } => "replicate {}", Updates(updates);
        Self::Ack { lsn, .. } => "ack lsn {lsn:?}";
        Self::Ready { node, .. } => "ready {node}";
        Self::Query { key, .. } => "query {key:?}";
    }
}

words! {
    Lsn { Self(number) => "{number}"; }
    Key { Self(letter) => "{letter}"; }
    Update { Self { key, value, lsn, .. } => "{key:?}={value} lsn {lsn:?}"; }
    View {
        Self { number, servers, joining: None } => "{number}: {}", few(servers, usize::MAX);
        Self { number, servers, joining: Some(node) } => "{number}: {} +{node}", few(servers, usize::MAX);
    }
    Command { Self::Read(key) => "read {key:?}"; Self::Write(key, value) => "write {key:?}={value}"; }
    Reply {
        Self::Value(value) => "value {value}";
        Self::Written(lsn) => "written lsn {lsn:?}";
        Self::NotHere(Some(node)) => "ask {node}";
        Self::NotHere(None) => "not now";
    }
    Event { Self::Committed(update) => "commit {update:?}"; }
    Tick { Self => "tick"; }
    Record {
        Self::View(view) => "view {view:?}";
        Self::Updates { updates, .. } => "{}", Updates(updates);
        Self::Checkpoint(_, log) => "checkpoint {:?}", log.last();
    }
}

crate::fields!(Lsn: (number));
crate::fields!(Key: (letter));
crate::fields!(Update: { lsn, request, key, value });
crate::fields!(View: { number, servers, joining });
crate::fields!(Message {
    Alive { view, restarted, last, at }
    View { view, at }
    Follow { view, committed }
    Transfer { view, after, registers, updates, committed }
    Replicate { view, updates, committed }
    Ack { view, lsn }
    Ready { view, node }
    Query { view, request, key }
});

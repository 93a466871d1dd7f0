//! The description of primary-backup and chain replication: their options, texts, fields and
//! invariants.

use alloc::format;
use alloc::string::String;
use core::fmt::Debug;

use synod_machine::{
    Arguments, BrokenInvariant, Describe, NodeId, Observed, StateInvariant, TextError, messages, parse, words,
};

use super::invariants::{History, propagation};
use super::*;

/// The configuration of a whole group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The options of every node.
    pub config: Config,
    /// Whether the server that commits a request answers it, as the tail does in the paper on chain
    /// replication, also if another one took it from the client. The driver must then keep the ids
    /// of requests unique in the group, and bring each reply to its client. The laboratory does so,
    /// and the runtime does not.
    pub replies_anywhere: bool,
}

impl Setup {
    /// A group with these options.
    pub fn new(config: Config, replies_anywhere: bool) -> Self {
        Setup { config, replies_anywhere }
    }
}

impl Describe for Node {
    type Config = Setup;
    type History = History;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[StateInvariant {
        property: "update propagation",
        holds: |nodes| {
            let servers = nodes.iter().filter_map(|(id, node)| Some((*id, node.server()?)));
            propagation(servers).map_err(|broken| broken.sentence)
        },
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
    fn default_config(nodes: &[NodeId]) -> Setup {
        let arrangement = Arrangement::PrimaryBackup { synchronous: true };
        let config = Config { service: nodes[0], ..Config::new(arrangement, nodes[1..].iter().copied()) };
        Setup { config, replies_anywhere: false }
    }

    /// The option `acknowledge` makes a primary with backups, and `reads` makes a chain.
    fn set_option(Setup { config, .. }: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("acknowledge", "when-all-have-it" | "at-once") => {
                config.arrangement = Arrangement::PrimaryBackup { synchronous: value != "at-once" };
            }
            ("reads", "tail") => config.arrangement = Arrangement::Chain { reads: Reads::Tail },
            ("reads", "everywhere") => config.arrangement = Arrangement::Chain { reads: Reads::Everywhere },
            ("reads", "unchecked") => config.arrangement = Arrangement::Chain { reads: Reads::Unchecked },
            ("lease", "false") => config.lease = None,
            ("alive-every", _) => {
                // The other times keep the proportions of their defaults.
                config.alive_every = parse(value)?;
                config.repeat_after = config.alive_every.saturating_mul(2);
                if config.lease.is_some() {
                    config.lease = Some(config.alive_every.saturating_mul(8));
                }
                config.dead_after = config.alive_every.saturating_mul(10);
            }
            ("retained", _) => config.retained_max = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Node::with(node, setup.config.clone(), setup.replies_anywhere)
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "get" | "read" => Ok(Command::Read(Key::argument(arguments, 0)?)),
            "put" | "write" => {
                Ok(Command::Write(Key::argument(arguments, 0)?, Value::argument(arguments, 1)?))
            }
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.server().map_or('V', Server::role_letter)
    }

    fn summary(&self) -> String {
        self.server().map_or_else(|| format!("view {:?}", self.view()), Server::summary)
    }

    fn observe(history: &mut History, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Event(Event::Committed(update)) => history.committed_at(update.lsn, update.request),
            _ => Ok(()),
        }
    }
}

impl<K: Datum, V: Datum> Server<K, V> {
    /// The server's letter in `ROLES`, or a dot while it has no place in its view.
    pub(crate) fn role_letter(&self) -> char {
        let Some(place) = self.place() else { return '·' };
        match (self.config.arrangement, place.upstream) {
            (Arrangement::PrimaryBackup { .. }, None) => 'P',
            (Arrangement::PrimaryBackup { .. }, Some(_)) => 'B',
            (Arrangement::Chain { .. }, None) => 'H',
            (Arrangement::Chain { .. }, Some(_)) if place.answers => 'T',
            (Arrangement::Chain { .. }, Some(_)) => 'M',
        }
    }

    pub(crate) fn summary(&self) -> String {
        let role = <Node>::ROLES.iter().find(|(letter, _)| *letter == self.role_letter());
        let role = role.map_or("idle", |(_, name)| name);
        let view = self.view().number;
        let log = self.log();
        format!(
            "{role} in view {view}, lsn {:?}, committed {:?}: {:?}",
            log.last(),
            log.committed(),
            log.registers()
        )
    }
}

/// A single update in full, or the positions of the first and the last of several.
struct Updates<'a, K, V>(&'a [Update<K, V>]);

impl<K: Debug, V: Debug> core::fmt::Display for Updates<'_, K, V> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self.0 {
            [] => f.write_str("nothing"),
            [update] => write!(f, "{update:?}"),
            [first, .., last] => write!(f, "{:?}..{:?}", first.lsn, last.lsn),
        }
    }
}

messages! {
    Message<K, V> {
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
    Update<K, V> { Self { key, value, lsn, .. } => "{key:?}={value:?} lsn {lsn:?}"; }
    Command<K, V> { Self::Read(key) => "read {key:?}"; Self::Write(key, value) => "write {key:?}={value:?}"; }
    Reply<V> {
        Self::Value(Some(value)) => "value {value:?}";
        Self::Value(None) => "no value";
        Self::Written(lsn) => "written lsn {lsn:?}";
        Self::NotHere(Some(node)) => "ask {node}";
        Self::NotHere(None) => "not now";
        Self::Full => "the store is full";
    }
    Event<K, V> { Self::Committed(update) => "commit {update:?}"; }
    Record<K: Datum, V: Datum> {
        Self::View(view) => "view {view:?}";
        Self::Updates { updates, .. } => "{}", Updates(updates);
        Self::Checkpoint(_, log) => "checkpoint {:?}", log.last();
    }
}

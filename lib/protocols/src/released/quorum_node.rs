//! The released form of quorum replication, with numbers as keys, and values of any length.
//!
//! It is an adapter around [`keyed::Quorum`]. `mirror!` declares each released enum with its
//! conversions to and from the one in `keyed`, and `step_as` applies them around each step. An
//! `else` there says what becomes of variants that the released enum lacks.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{
    Arguments, Context, Describe, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence,
    TextError, View, words,
};

use super::mirror::{mirror, same_kinds, same_words};
use crate::adapter::step_as;
use crate::clocks::{Dot, VersionVector};
use crate::pictures;
use crate::replication::quorum::keyed::{self, RingKey};
use crate::replication::quorum::types::list;
use crate::replication::quorum::{Config, Serial, Timer, VersionedValue};
use crate::routing::hash_ring::HashRing;
use crate::words::{few, text};

/// The key of commands that name none.
const KEY: Key = Key(1);

/// The key of a value.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub u64);

// A key is placed on the ring by its number, so it needs no bytes. Its siblings have no limit.
impl RingKey for Key {
    type Value = Bytes;
    const SIBLINGS_BYTES_MAX: usize = usize::MAX;

    fn number(&self) -> Option<u64> {
        Some(self.0)
    }

    fn bytes(&self) -> &[u8] {
        &[]
    }
}

mirror! {
    /// A request to a node, as [`keyed::Command`].
    #[derive(Serialize, Deserialize)]
    Command = keyed::Command<Key, Bytes> {
        Read { key: Key },
        Write { key: Key, value: Bytes, seen: VersionVector },
    }

    /// The answer to a [`Command`], as [`keyed::Reply`].
    Reply = keyed::Reply {
        Values { values: Vec<Bytes>, context: VersionVector },
        Written { dot: Option<Dot> },
        Unavailable,
        NotAReplica { preference: Vec<NodeId> },
    }, else keyed::Reply::Full => Reply::Unavailable,

    /// A message between nodes, as [`keyed::Message`].
    #[derive(Serialize, Deserialize)]
    Message = keyed::Message<Key> {
        Fetch { serial: Serial, key: Key },
        Fetched { serial: Serial, copy: VersionedValue },
        Store { serial: Option<Serial>, key: Key, copy: VersionedValue, owner: Option<NodeId> },
        Stored { serial: Serial },
        Offer { key: Key, copy: VersionedValue },
        Taken { key: Key, copy: VersionedValue },
    }

    /// A record in the log, as [`keyed::Record`].
    #[derive(Serialize, Deserialize)]
    Record = keyed::Record<Key> {
        Copy { key: Key, copy: VersionedValue },
        Hint { owner: NodeId, key: Key, copy: VersionedValue },
        HandedOver { owner: NodeId, key: Key },
        All { copies: Vec<(Key, VersionedValue)>, hints: Vec<((NodeId, Key), VersionedValue)> },
    }
}

impl Message {
    /// The name of its kind in diagrams and fault lines.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

/// One node, as [`keyed::Quorum`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum(keyed::Quorum<Key>);

impl Quorum {
    /// The node `me`, which must be on the ring.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, ring: HashRing, config: Config) -> Self {
        Quorum(keyed::Quorum::with(me, ring, config))
    }

    pub fn copy(&self, key: Key) -> Option<&VersionedValue> {
        self.0.copy(&key)
    }

    pub fn hints(&self) -> usize {
        self.0.hints()
    }

    pub fn config(&self) -> &Config {
        self.0.config()
    }

    pub fn preference(&self, key: Key) -> Vec<NodeId> {
        self.0.preference(&key)
    }
}

impl Machine for Quorum {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Record;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = <keyed::Quorum>::NEEDS;
    const PICTURES: &'static [Picture] = pictures::replication::QUORUM;
    const SENTENCES: &'static [Sentence] = pictures::replication::QUORUM_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        step_as(input, fx, |input, fx| self.0.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        self.0.inspect(view);
    }
}

impl Describe for Quorum {
    type Config = (HashRing, Config);
    type History = ();

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        <keyed::Quorum>::default_config(nodes)
    }

    fn set_option(config: &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        <keyed::Quorum>::set_option(config, name, value)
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

/// The invariants, as in [`keyed::invariants`].
pub mod invariants {
    use super::{Dot, Key, Quorum, Reply, String, format, keyed};

    /// An acknowledged write is at `W` of the key's nodes (Gifford 1979) or at nodes that stand in for
    /// them, as long as no disk is lost. `nodes` is the number of nodes that have it.
    #[deprecated(note = "compare the number of nodes with the write quorum")]
    pub fn stored_at_quorum(nodes: usize, write: usize, key: Key) -> Result<(), String> {
        if nodes >= write {
            return Ok(());
        }
        Err(format!("key {}: an acknowledged write is at {nodes} nodes, expected at least {write}", key.0))
    }

    pub fn converged<'a>(
        nodes: impl Iterator<Item = &'a Quorum> + Clone,
        keys: impl Iterator<Item = Key>,
    ) -> Result<(), String> {
        keyed::invariants::converged(nodes.map(|node| &node.0), keys)
    }

    pub fn not_stale(key: Key, read: &Reply, complete: &Dot) -> Result<(), String> {
        keyed::invariants::not_stale(&key, &read.clone().into(), complete)
    }
}

// The released enums have the kinds and the `Debug` texts of those in `keyed`.
same_kinds!(Message = keyed::Message<Key>);
same_words! {
    Command = keyed::Command<Key, Bytes>;
    Message = keyed::Message<Key>;
    Record = keyed::Record<Key>;
}

words! {
    Key { Self(number) => "k{number}"; }
    Reply {
        Self::Values { values, .. } if values.is_empty() => "no value";
        Self::Values { values, .. } => "value {}", list(values.iter().map(|value| text(value)));
        Self::Written { dot: Some(dot) } => "written {dot}";
        Self::Written { dot: None } => "written";
        Self::Unavailable => "unavailable";
        Self::NotAReplica { preference } => "ask {}", few(preference, usize::MAX);
    }
}

//! The types of a node's interface: commands, replies, messages and log records.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{Data, NodeId};

use super::{Serial, VersionedValue};
use crate::clocks::{Dot, VersionVector};
use crate::data::{Key, Value};
use crate::routing::hash_ring::HashRing;

/// A type of keys: bytes, or the numbers of the released machine.
pub trait RingKey: Data + Ord {
    /// The type of the values in commands.
    type Value: Data + Into<Bytes> + AsRef<[u8]>;
    /// The most bytes of the siblings of a key.
    const SIBLINGS_BYTES_MAX: usize;

    /// The number that stands for the key, if it has one.
    fn number(&self) -> Option<u64>;
    /// The bytes of a key without a number.
    fn bytes(&self) -> &[u8];

    /// Its position on the ring.
    fn position(&self, ring: &HashRing) -> u64 {
        match self.number() {
            Some(number) => ring.position(&number.to_le_bytes()),
            None => ring.position(self.bytes()),
        }
    }

    /// Its name in sentences.
    fn name(&self) -> String {
        self.number().map_or_else(|| format!("{self:?}"), |number| number.to_string())
    }
}

impl RingKey for Key {
    type Value = Value;
    const SIBLINGS_BYTES_MAX: usize = super::SIBLINGS_BYTES_MAX;

    /// `k1` has the same nodes as the number 1 has in the machine with numbers as keys.
    fn number(&self) -> Option<u64> {
        let digits = self.strip_prefix(b"k")?;
        let digits = str::from_utf8(digits).ok()?;
        digits.parse().ok()
    }

    fn bytes(&self) -> &[u8] {
        self
    }
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<K = Key, V = Value> {
    /// Read the value or the siblings of a key.
    Read {
        /// It determines the replicas that are asked.
        key: K,
    },
    /// Write a new value.
    Write {
        /// It determines the replicas that are asked.
        key: K,
        /// It replaces a register's value, or the siblings that `seen` covers.
        value: V,
        /// The context of the writer's last read; not used by registers.
        seen: VersionVector,
    },
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reply {
    /// The answer to a read. A register has at most one value. Siblings are ordered by their
    /// *dots*, each of which names a write by its coordinator and a counter.
    Values {
        /// Empty if none of the replicas that answered has a value.
        values: Vec<Bytes>,
        /// The context for the next write.
        context: VersionVector,
    },
    /// The answer to a write.
    Written {
        /// Identifies the write, with vectors only.
        dot: Option<Dot>,
    },
    /// Too few nodes answered. The write may have taken effect, may still do so, or never will.
    Unavailable,
    /// This node cannot coordinate the write: with vectors, only the key's own nodes can. The
    /// request had no effect.
    NotAReplica {
        /// The key's nodes.
        preference: Vec<NodeId>,
    },
    /// The key has too many siblings, and the write had no effect. A write with the context of a
    /// read replaces them.
    Full,
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message<K = Key> {
    /// Asks for the receiver's copy.
    Fetch {
        /// The phase that asks.
        serial: Serial,
        /// A receiver without a copy of this key answers too.
        key: K,
    },
    /// The answer to `Fetch`.
    Fetched {
        /// As in the request.
        serial: Serial,
        /// What the sender has for the key, which may be nothing or out of date.
        copy: VersionedValue,
    },
    /// Asks the receiver to merge a copy into its own.
    Store {
        /// The phase that asks; `None` for a repair, which is not answered.
        serial: Option<Serial>,
        /// The key under which the receiver keeps `copy`.
        key: K,
        /// The copy to merge.
        copy: VersionedValue,
        /// The node that the receiver stands in for, if any.
        owner: Option<NodeId>,
    },
    /// The answer to `Store`: the copy is merged and durable.
    Stored {
        /// As in the request.
        serial: Serial,
    },
    /// Hands over a copy that was kept for the receiver.
    Offer {
        /// The key under which the receiver keeps `copy`.
        key: K,
        /// The receiver merges it into its own, so a repeated offer does no harm.
        copy: VersionedValue,
    },
    /// The answer to `Offer`: the copy is merged and durable.
    Taken {
        /// As in the `Offer` that this answers.
        key: K,
        /// The offered copy, because the hint may have changed since.
        copy: VersionedValue,
    },
}

/// A record in the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Record<K = Key> {
    /// The node's copy of a key changed.
    Copy {
        /// Each key has one copy at a node.
        key: K,
        /// The whole copy.
        copy: VersionedValue,
    },
    /// A copy kept for another node changed.
    Hint {
        /// The owner of the copy.
        owner: NodeId,
        /// Together with the owner it identifies the hint.
        key: K,
        /// The whole copy.
        copy: VersionedValue,
    },
    /// The owner has stored its copy.
    HandedOver {
        /// The owner of the copy.
        owner: NodeId,
        /// The key of the hint that was offered to the owner.
        key: K,
    },
    /// A checkpoint, which replaces all earlier records.
    All {
        /// The node's own copies, by key.
        copies: Vec<(K, VersionedValue)>,
        /// The copies kept for other nodes, by owner and key.
        hints: Vec<((NodeId, K), VersionedValue)>,
    },
}

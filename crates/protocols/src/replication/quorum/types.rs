//! The types of a node's interface: commands, replies, messages and log records.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::VersionedValue;
use crate::clocks::{Dot, VersionVector};

/// The key of a value.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub u64);

/// Identifies one phase of a request at its coordinator, so that late answers to an earlier phase
/// are recognised. It begins at a random number after each restart, so that answers to earlier
/// requests are recognised, too.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Serial(pub u64);

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Read the value or the siblings of a key.
    Read {
        /// The key.
        key: Key,
    },
    /// Write a new value.
    Write {
        /// The key.
        key: Key,
        /// The value.
        value: Bytes,
        /// The context of the writer's last read; not used by registers.
        seen: VersionVector,
    },
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The answer to a read. A register has at most one value; siblings are ordered by their dots.
    Values {
        /// The values.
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
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Asks for the receiver's copy.
    Fetch {
        /// The phase that asks.
        serial: Serial,
        /// The key.
        key: Key,
    },
    /// The answer to `Fetch`.
    Fetched {
        /// As in the request.
        serial: Serial,
        /// The copy.
        copy: VersionedValue,
    },
    /// Asks the receiver to merge a copy into its own.
    Store {
        /// The phase that asks; `None` for a repair, which is not answered.
        serial: Option<Serial>,
        /// The key.
        key: Key,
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
        /// The key.
        key: Key,
        /// The copy.
        copy: VersionedValue,
    },
    /// The answer to `Offer`: the copy is merged and durable.
    Taken {
        /// The key.
        key: Key,
        /// The offered copy, because the hint may have changed since.
        copy: VersionedValue,
    },
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Repeat the requests that were not answered.
    Again(Serial),
    /// End the request.
    GiveUp(Serial),
    /// Offer hints to their owners.
    Offer,
}

/// A record in the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// The node's copy of a key changed.
    Copy {
        /// The key.
        key: Key,
        /// The whole copy.
        copy: VersionedValue,
    },
    /// A copy kept for another node changed.
    Hint {
        /// The owner of the copy.
        owner: NodeId,
        /// The key.
        key: Key,
        /// The whole copy.
        copy: VersionedValue,
    },
    /// The owner has stored its copy.
    HandedOver {
        /// The owner of the copy.
        owner: NodeId,
        /// The key.
        key: Key,
    },
    /// A checkpoint, which replaces all earlier records.
    All {
        /// The copies.
        copies: Vec<(Key, VersionedValue)>,
        /// The copies kept for others.
        hints: Vec<((NodeId, Key), VersionedValue)>,
    },
}

impl Message {
    /// The name of its kind in diagrams and fault lines.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

//! Keys, values, commands, replies and messages.
//!
//! The nodes keep copies of registers at one of four *levels* of consistency, and the level decides
//! which messages they use. At the linearizable and the sequential level, one node, the
//! *sequencer*, puts operations into a total order (`Request`, `Order`). At the causal level, a
//! writer sends an `Update` to the others. These three travel as packets on ordered channels. The
//! eventual level needs no channels, and uses `Mail` and `Copies`.

use alloc::collections::BTreeMap;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::clocks::VersionVector;

/// The key of a register. The first three are called x, y and z.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub u64);

/// The value of a register.
pub type Value = u64;

/// The value of every register before the first write.
pub const INITIAL: Value = 0;

/// Orders the writes of a key at the eventual level: by counter, then by writer.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp {
    /// Higher than every counter that the writer had seen, as Lamport's clock.
    pub counter: u64,
    /// The node of the write.
    pub writer: NodeId,
}

/// A value with the stamp of its write. Only the eventual level needs stamps.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Version {
    /// Of two versions of a key, the one with the higher stamp wins.
    pub stamp: Stamp,
    /// What a read returns while this is the node's version of the key.
    pub value: Value,
}

/// An operation of a client.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Read a register.
    Read(Key),
    /// Write a register.
    Write(Key, Value),
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value that was read.
    Value(Value),
    /// The write is complete.
    Written,
    /// The sequencer did not answer in time. A write may still take effect.
    Unavailable,
}

/// The content of a packet.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Asks the sequencer to order an operation.
    Request(Command),
    /// The next operation in the total order.
    Order {
        /// The node whose client requested it.
        origin: NodeId,
        /// The operation.
        command: Command,
    },
    /// A write at the causal level.
    Update {
        /// The register that was written.
        key: Key,
        /// The receiver shows it only after the writes that causally precede it.
        value: Value,
        /// How many writes of each node the writer had applied before.
        seen: VersionVector,
    },
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A packet on a channel that keeps its order.
    Packet {
        /// Its number on this channel, from 1.
        number: u64,
        /// Its content.
        body: Body,
    },
    /// The sender has received so many packets from the receiver.
    Received(u64),
    /// A write at the eventual level, which is sent once.
    Mail {
        /// The register that was written.
        key: Key,
        /// The value with its stamp.
        version: Version,
    },
    /// All copies of the sender, at the eventual level.
    Copies(BTreeMap<Key, Version>),
}

/// The name of a timer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Report this node's state to the others.
    Exchange,
    /// The operation with this number has waited long enough.
    GiveUp(u64),
}

impl Command {
    /// Whether it changes nothing.
    pub fn is_read(&self) -> bool {
        matches!(self, Command::Read(_))
    }
}

impl Message {
    /// Its kind, with which its text begins.
    pub fn kind(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("x"),
            1 => f.write_str("y"),
            2 => f.write_str("z"),
            number => write!(f, "k{number}"),
        }
    }
}

//! The types of a node's interface: errors, events, messages, writes and timers.

use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{COMMAND_BYTES_MAX, WAITING_BYTES_MAX};

/// Why a command has no output. Except for `OutputLost`, it had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Error {
    /// The command has this many bytes, more than [`COMMAND_BYTES_MAX`].
    TooLarge(usize),
    /// The command cannot be encoded and decoded again.
    NotEncodable,
    /// [`WAITING_BYTES_MAX`] is reached.
    Overloaded,
    /// The command took effect. This node was far behind, and received the result as a snapshot.
    OutputLost,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event {
    /// The leader, as far as this node knows.
    Leader(Option<NodeId>),
    /// The state cannot be encoded and decoded again. Nothing is lost, but the log grows until a
    /// later snapshot succeeds.
    SnapshotFailed,
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message<M> {
    /// A message of Raft or Multi-Paxos.
    Log(M),
    /// A batch of commands, for the leader to propose.
    Forward(Bytes),
    /// Asks for a piece of a snapshot.
    Fetch {
        /// The id of the snapshot of which the sender has the first pieces.
        snapshot: u64,
        /// The total length of those pieces; 0 asks for the first piece of the latest snapshot.
        offset: u64,
    },
    /// The answer to `Fetch`.
    Piece(Piece),
}

/// A record on a node's disk.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Write<W> {
    /// A write of Raft or Multi-Paxos.
    Log(W),
    /// A piece of a snapshot.
    Piece(Piece),
}

/// A piece of a snapshot.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Piece {
    /// The snapshot's id, a random number. The slot would not do, because equal states can have
    /// different bytes.
    pub(super) snapshot: u64,
    /// The position of `bytes` in the snapshot.
    pub(super) offset: u64,
    /// The length of the whole snapshot.
    pub(super) total: u64,
    pub(super) bytes: Bytes,
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Timer<T> {
    /// A timer of Raft or Multi-Paxos.
    Log(T),
    /// The periodic check for batches that may have been lost, and must be sent again.
    Repeat,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::TooLarge(found) => {
                write!(f, "expected a command of at most {COMMAND_BYTES_MAX} bytes, found {found}")
            }
            Error::NotEncodable => f.write_str("the command's serde traits do not work with postcard"),
            Error::Overloaded => {
                write!(f, "{WAITING_BYTES_MAX} bytes of commands are waiting; try again later")
            }
            Error::OutputLost => f.write_str("the command took effect, but this node has missed its output"),
        }
    }
}

impl core::error::Error for Error {}

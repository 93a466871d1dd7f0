//! The types of a node's interface: messages, commands, replies and events.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Advice, Identifier, Peer};

#[allow(deprecated)]
pub use crate::released::Manner;

/// Number of a question or an operation at its node.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Call(pub u64);

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A question.
    Ask {
        /// Its number.
        call: Call,
        /// The question.
        question: Question,
    },
    /// The answer to a question.
    Answer {
        /// The number of the question.
        call: Call,
        /// The answer.
        answer: Answer,
    },
    /// The sender believes that it is the receiver's predecessor (paper, figure 6; Zave: the start
    /// of `rectify`).
    Notify {
        /// The sender.
        peer: Peer,
        /// Whether it has joined and waits for its keys.
        wants_keys: bool,
    },
    /// The result of a recursive lookup, from the key's predecessor to the node that began it.
    Arrived {
        /// The number of the lookup at that node.
        lookup: Call,
        /// The result.
        found: Found,
    },
}

/// A question to another node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Question {
    /// Asks for its predecessor and successors.
    Neighbours,
    /// Asks for its advice for this key. Iterative lookups send this to every node on the path.
    Route {
        /// The key.
        key: Identifier,
        /// The sender, if it wants to join at this key: proof that it has restarted.
        joining: Option<Peer>,
    },
    /// The next step of a recursive lookup: find the owner and send it to `origin`.
    Forward {
        /// The node that began the lookup.
        origin: NodeId,
        /// The number of the lookup at that node.
        lookup: Call,
        /// The key.
        key: Identifier,
        /// The number of nodes on the path so far, this one included.
        hops: u32,
        /// The number of dead nodes found so far.
        timeouts: u32,
    },
    /// Store a value.
    Put {
        /// The key.
        key: Identifier,
        /// The value.
        value: Bytes,
    },
    /// Read a value.
    Get {
        /// The key.
        key: Identifier,
    },
    /// Transfers a range of keys to the receiver.
    Take {
        /// The keys and their values.
        keys: Vec<(Identifier, Bytes)>,
        /// The start of the range. It ends at the receiver, or at the leaving node. `None`: right
        /// after the receiver's predecessor.
        after: Option<Identifier>,
        /// Set if the sender leaves the ring. Otherwise it is the receiver's successor and keeps
        /// its own keys.
        leaving: Option<Departure>,
    },
}

/// A node that leaves the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Departure {
    /// The leaving node.
    pub peer: Peer,
    /// Its predecessor, which becomes that of its successor (paper, "Voluntary node departures").
    pub predecessor: Option<Peer>,
}

/// The answer to a question.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Answer {
    /// The answer to [`Question::Neighbours`].
    Neighbours {
        /// The predecessor.
        predecessor: Option<Peer>,
        /// The successors, nearest first.
        successors: Vec<Peer>,
    },
    /// The answer to [`Question::Route`].
    Advice(Advice),
    /// The answer to [`Question::Forward`]: the lookup continues.
    Accepted,
    /// The answer to [`Question::Put`].
    Stored,
    /// The answer to [`Question::Get`]: the value, if there is one.
    Value(Option<Bytes>),
    /// The answer to [`Question::Take`].
    Taken,
    /// The key or range belongs to another node, perhaps this one.
    NotMine(Option<Peer>),
    /// The sender is not part of the ring.
    NotAMember {
        /// Whether it was, and has handed its keys over.
        left: bool,
    },
}

/// The result of a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Found {
    /// The key.
    pub key: Identifier,
    /// The owner of the key.
    pub owner: Peer,
    /// The last node before the key.
    pub predecessor: Peer,
    /// The number of nodes on the path, without the first one and the owner.
    pub hops: u32,
    /// The number of dead nodes found.
    pub timeouts: u32,
}

/// How a lookup is made.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LookupMode {
    /// The first node asks every node on the path, and notices failures itself.
    #[default]
    Iterative,
    /// Each node forwards the request to the next one.
    Recursive,
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Find the owner of a key.
    Lookup {
        /// The key.
        key: Identifier,
        /// How the lookup is made.
        manner: LookupMode,
    },
    /// Store a value at the key's owner.
    Put {
        /// The key.
        key: Identifier,
        /// The value.
        value: Bytes,
    },
    /// Read the value at the key's owner.
    Get {
        /// The key.
        key: Identifier,
    },
    /// Hand all keys over to the successor and leave the ring.
    Leave,
    /// Join again after leaving, through the configured contacts.
    Join,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The answer to [`Command::Lookup`].
    Found(Found),
    /// The answer to [`Command::Put`].
    Stored,
    /// The answer to [`Command::Get`]: the value, if there is one.
    Value(Option<Bytes>),
    /// The answer to [`Command::Leave`].
    Left,
    /// The answer to [`Command::Join`], sent before the node has joined.
    Joining,
    /// The request failed. A put may still have taken effect.
    Unavailable,
    /// This node is not part of the ring, and the request had no effect.
    NotAMember,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// This node has joined the ring.
    Joined,
    /// This node has left the ring.
    Left,
    /// All successors are dead, and the node tries to join again.
    Isolated,
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next round of stabilization.
    Stabilize,
    /// The next finger.
    FixFinger,
    /// The next attempt to join.
    Join,
    /// A question was not answered.
    Answer(Call),
    /// A client's operation is tried again.
    Retry(Call),
    /// Another attempt to leave.
    Leave,
}

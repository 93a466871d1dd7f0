//! The types of a node's interface: keys, messages, commands and replies.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{Data, NodeId};

use super::{Advice, Call, Departure, Found, Identifier, LookupMode, Peer, Ring};
use crate::data::{self, Value};

/// The key of a value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Key {
    /// A name, whose hash is its position. Names with the same position have values of their own.
    Name(data::Key),
    /// A position, as in the papers' figures.
    At(Identifier),
}

/// A type of keys.
pub trait RingKey: Data + Ord {
    /// The type of the values in commands.
    type Value: Data + Into<Bytes> + AsRef<[u8]>;
    /// The most bytes that a node stores.
    const STORE_BYTES_MAX: usize;

    /// Its position on the ring.
    fn position(&self, ring: Ring) -> Identifier;
    /// The bytes that this key and its value count towards `STORE_BYTES_MAX`.
    fn weight(&self, value: &Bytes) -> usize;
}

impl RingKey for Key {
    type Value = Value;
    const STORE_BYTES_MAX: usize = super::STORE_BYTES_MAX;

    fn position(&self, ring: Ring) -> Identifier {
        match self {
            Key::Name(name) => ring.of_name(name),
            // The distance from 0 is the position modulo the size of the ring.
            Key::At(position) => Identifier(ring.distance(Identifier(0), *position)),
        }
    }

    fn weight(&self, value: &Bytes) -> usize {
        /// What a pair counts beside the bytes of its name and its value.
        const PAIR_BYTES: usize = 16;

        let name_bytes = match self {
            Key::Name(name) => name.len(),
            Key::At(_) => 0,
        };
        PAIR_BYTES + name_bytes + value.len()
    }
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message<K = Key> {
    /// A question.
    Ask {
        /// Its number.
        call: Call,
        /// What the sender wants the receiver to tell or to do.
        question: Question<K>,
    },
    /// The answer to a question.
    Answer {
        /// The number of the question.
        call: Call,
        /// Its variant depends on that of the question.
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
#[non_exhaustive]
pub enum Question<K = Key> {
    /// Asks for its predecessor and successors.
    Neighbours,
    /// Asks for its advice for this key. Iterative lookups send this to every node on the path.
    Route {
        /// The position on the ring whose owner is sought.
        key: Identifier,
        /// The sender, if it wants to join at this key. It is then no member, so the receiver
        /// removes any old entry for it.
        joining: Option<Peer>,
    },
    /// The next step of a recursive lookup: find the owner and send it to `origin`.
    Forward {
        /// The node that began the lookup.
        origin: NodeId,
        /// The number of the lookup at that node.
        lookup: Call,
        /// The position on the ring whose owner is sought.
        key: Identifier,
        /// The number of nodes on the path so far, with the receiver and without `origin`.
        hops: u32,
        /// The number of dead nodes found so far.
        timeouts: u32,
    },
    /// Store a value.
    Put {
        /// Its position on the ring determines the node that owns it.
        key: K,
        /// The bytes that a later `Get` of the key returns.
        value: Bytes,
    },
    /// Read a value.
    Get {
        /// Its position on the ring determines the node that owns it.
        key: K,
    },
    /// Transfers a range of keys to the receiver.
    Take {
        /// The keys and their values.
        keys: Vec<(K, Bytes)>,
        /// The range begins after this identifier, or with `None` after the receiver's predecessor.
        /// It ends at the receiver, or at the leaving node.
        after: Option<Identifier>,
        /// Set if the sender leaves the ring. Otherwise it is the receiver's successor and keeps
        /// its own keys.
        leaving: Option<Departure>,
    },
}

/// The answer to a question.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// The answer to [`Question::Neighbours`].
    Neighbours {
        /// The node before the sender on the ring; `None` if it knows none.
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
    /// The sender does not serve the key, or cannot take the range. It names its predecessor if
    /// that is the node to ask instead.
    NotMine(Option<Peer>),
    /// The sender is not part of the ring.
    NotAMember {
        /// Whether it was, and has handed its keys over.
        left: bool,
    },
    /// The sender has no room for the value or the range.
    Full,
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<K = Key, V = Value> {
    /// Find the owner of a key.
    Lookup {
        /// Its position on the ring determines the node that owns it.
        key: K,
        /// How the lookup is made.
        manner: LookupMode,
    },
    /// Store a value at the key's owner.
    Put {
        /// Its position on the ring determines the node that owns it.
        key: K,
        /// What a later `Get` of the key returns.
        value: V,
    },
    /// Read the value at the key's owner.
    Get {
        /// Its position on the ring determines the node that owns it.
        key: K,
    },
    /// Hand all keys over to the successor and leave the ring.
    Leave,
    /// Join again after leaving, through the configured contacts.
    Join,
    /// Begin a ring of this node alone, which the others then join. Give it to one node, and only
    /// if no ring is left: two rings never merge.
    FoundRing,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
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
    /// The key's owner, or the successor of a node that wants to leave, would exceed
    /// [`STORE_BYTES_MAX`](super::STORE_BYTES_MAX). The request had no effect.
    Full,
    /// The answer to [`Command::FoundRing`].
    Founded,
}

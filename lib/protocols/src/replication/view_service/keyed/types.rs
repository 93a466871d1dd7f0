//! The types of a node's interface: updates, commands, replies and messages.
//!
//! A *register* is a key with its value. In messages, `view` is the number of the sender's view.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::{Data, Mono, NodeId, RequestId};

use super::{Lsn, View};
use crate::data::{Bounded, Key, Value};

/// A type of keys or values.
pub trait Datum: Data + Ord {
    /// The bytes that it counts towards the limits on size: its length and an allowance for
    /// overhead.
    fn weight(&self) -> usize;
}

impl<const BYTES_MAX: usize> Datum for Bounded<BYTES_MAX> {
    fn weight(&self) -> usize {
        const SURROUNDING_BYTES: usize = 16;
        self.len() + SURROUNDING_BYTES
    }
}

/// An update in the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Update<K = Key, V = Value> {
    /// Its position.
    pub lsn: Lsn,
    /// The client's request.
    pub request: RequestId,
    /// The register.
    pub key: K,
    /// It replaces the register's value when the update is applied.
    pub value: V,
}

impl<K, V> Update<K, V> {
    /// The update at this position, by which a request sets a register.
    pub fn new(lsn: Lsn, request: RequestId, key: K, value: V) -> Self {
        Update { lsn, request, key, value }
    }
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<K = Key, V = Value> {
    /// Read a register.
    Read(K),
    /// Write a register.
    Write(K, V),
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reply<V = Value> {
    /// The value of a register, if it was ever written.
    Value(Option<V>),
    /// The update is at this position.
    Written(Lsn),
    /// The node does not serve this request at present, and the request had no effect. It names the
    /// server to ask instead, if it knows one.
    NotHere(Option<NodeId>),
    /// The write was refused, because the data would exceed
    /// [`STORE_BYTES_MAX`](super::STORE_BYTES_MAX).
    Full,
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event<K = Key, V = Value> {
    /// The server that answers clients has committed an update.
    Committed(Update<K, V>),
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
#[non_exhaustive]
pub enum Message<K = Key, V = Value> {
    /// The heartbeat of a server to the view service.
    Alive {
        /// The last view that it knows.
        view: u64,
        /// Whether it has restarted since, so that it cannot go on in that view.
        restarted: bool,
        /// The last update of its log.
        last: Lsn,
        /// When it sent this, by its own clock.
        at: Mono,
    },
    /// The view service announces the current view.
    View {
        /// The current view.
        view: View,
        /// The time in the `Alive` that this answers: the receiver's lease begins then. `None` if
        /// the message answers no heartbeat, and so grants no lease.
        at: Option<Mono>,
    },
    /// Asks the sender's upstream neighbour for the updates after the last one that the sender
    /// knows to be committed.
    Follow {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// The last committed update.
        committed: Lsn,
    },
    /// The answer to `Follow`. It replaces all that the receiver has after `after`.
    Transfer {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// The position before the first of the updates.
        after: Lsn,
        /// All registers at that position, if the sender no longer has the updates before it.
        registers: Option<BTreeMap<K, V>>,
        /// All later updates.
        updates: Vec<Update<K, V>>,
        /// The last update that is known to be committed.
        committed: Lsn,
    },
    /// The next updates, from the upstream neighbour.
    Replicate {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// In the order of the log, without gaps.
        updates: Vec<Update<K, V>>,
        /// The last update that is known to be committed.
        committed: Lsn,
    },
    /// To the upstream neighbour: all updates up to this one are durable here and further
    /// downstream.
    Ack {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// The last such update.
        lsn: Lsn,
    },
    /// Reports to the view service that the joining server is up to date.
    Ready {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// The joining server.
        node: NodeId,
    },
    /// A server of a chain passes a read on to the tail, which then answers the client.
    Query {
        /// The sender's view. A receiver in another view ignores the message.
        view: u64,
        /// The client's request.
        request: RequestId,
        /// The register.
        key: K,
    },
}

//! The types of a node's interface: views, updates, commands, messages and log records.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::{Mono, NodeId, RequestId};

/// The position of an update in the log, from 1.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The next position.
    pub fn next(self) -> Lsn {
        Lsn(self.0 + 1)
    }
}

/// The name of a register, a letter as in the papers' examples.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub char);

/// An update in the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Update {
    /// Its position.
    pub lsn: Lsn,
    /// The client's request. It is unique in the system, so that any server can answer it.
    pub request: RequestId,
    /// The register.
    pub key: Key,
    /// Its new value.
    pub value: u64,
}

/// The servers that keep the data.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct View {
    /// Counts the views, from 1.
    pub number: u64,
    /// The servers in order. Each has every committed update.
    pub servers: Vec<NodeId>,
    /// A server that is being brought up to date, and will be the last one in the next view.
    pub joining: Option<NodeId>,
}

impl View {
    /// Whether a node has a part in the view.
    pub fn contains(&self, node: NodeId) -> bool {
        self.servers.contains(&node) || self.joining == Some(node)
    }
}

/// A request to a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Read a register.
    Read(Key),
    /// Write a register.
    Write(Key, u64),
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value of a register, 0 if it was never written.
    Value(u64),
    /// The update is at this position.
    Written(Lsn),
    /// The node does not serve such a request, which had no effect. Another one may.
    NotHere(Option<NodeId>),
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// The server that answers clients has committed an update.
    Committed(Update),
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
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
        /// The time in the `Alive` that this answers: the receiver's lease begins then.
        at: Option<Mono>,
    },
    /// Asks the sender's upstream neighbour for the updates after the last one that the sender
    /// knows to be committed.
    Follow {
        /// The view.
        view: u64,
        /// The last committed update.
        committed: Lsn,
    },
    /// The answer to `Follow`. It replaces all that the receiver has after `after`.
    Transfer {
        /// The view.
        view: u64,
        /// The position before the first of the updates.
        after: Lsn,
        /// All registers at that position, if the sender no longer has the updates before it.
        registers: Option<BTreeMap<Key, u64>>,
        /// All later updates.
        updates: Vec<Update>,
        /// The last update that is known to be committed.
        committed: Lsn,
    },
    /// The next updates, from the upstream neighbour.
    Replicate {
        /// The view.
        view: u64,
        /// The updates.
        updates: Vec<Update>,
        /// The last update that is known to be committed.
        committed: Lsn,
    },
    /// To the upstream neighbour: all updates up to this one are durable here and further
    /// downstream.
    Ack {
        /// The view.
        view: u64,
        /// The last such update.
        lsn: Lsn,
    },
    /// Reports to the view service that the joining server is up to date.
    Ready {
        /// The view.
        view: u64,
        /// The joining server.
        node: NodeId,
    },
    /// Asks the server that answers clients to answer this read.
    Query {
        /// The view.
        view: u64,
        /// The client's request.
        request: RequestId,
        /// The register.
        key: Key,
    },
}

impl Message {
    /// The kind of the message in one word.
    pub fn kind(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

/// The timer of a node. The view service checks for silent servers. A server sends its heartbeat
/// and repeats unanswered messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tick;

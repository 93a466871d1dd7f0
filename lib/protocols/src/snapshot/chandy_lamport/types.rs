//! The types of a node's interface: global states, messages, commands, replies and events.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::{Data, Machine, NodeId};

/// A machine whose local state can be recorded.
pub trait Recordable: Machine {
    /// The recorded state.
    type State: Data;

    /// Returns the current state.
    fn record(&self) -> Self::State;
}

/// Identifies a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SnapshotId {
    /// The node that collects the parts.
    pub collector: NodeId,
    /// The number of the snapshot at this collector, used once.
    pub sequence: u64,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.collector, self.sequence)
    }
}

/// The members of the system, and the channels of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Topology {
    /// All processes of the system, this one included.
    pub members: BTreeSet<NodeId>,
    /// The processes that send to this one.
    pub incoming: BTreeSet<NodeId>,
    /// The processes that this one sends to.
    pub outgoing: BTreeSet<NodeId>,
}

impl Topology {
    /// A system in which each process has a channel to each other.
    pub fn complete(me: NodeId, members: impl IntoIterator<Item = NodeId>) -> Self {
        let members: BTreeSet<NodeId> = members.into_iter().collect();
        let others: BTreeSet<NodeId> = members.iter().copied().filter(|node| *node != me).collect();
        Topology { members, incoming: others.clone(), outgoing: others }
    }
}

/// A node's part of a snapshot. `S` is the type of the application's states, `T` that of its
/// messages.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Part<S, T> {
    /// The node's state.
    pub state: S,
    /// The messages in transit on each incoming channel, by sender, oldest first.
    pub channels: BTreeMap<NodeId, Vec<T>>,
}

/// A consistent global state. The system could have been in it between the beginning and the end of
/// the snapshot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct GlobalState<S, T> {
    /// The snapshot whose parts were joined into this state.
    pub id: SnapshotId,
    /// The parts of all nodes.
    pub parts: BTreeMap<NodeId, Part<S, T>>,
}

impl<S, T> GlobalState<S, T> {
    /// The local states.
    pub fn states(&self) -> impl Iterator<Item = (NodeId, &S)> {
        self.parts.iter().map(|(node, part)| (*node, &part.state))
    }

    /// The messages in transit: sender, receiver and message.
    pub fn in_transit(&self) -> impl Iterator<Item = (NodeId, NodeId, &T)> {
        self.parts.iter().flat_map(|(to, part)| {
            let channels = part.channels.iter();
            channels.flat_map(|(from, messages)| messages.iter().map(|message| (*from, *to, message)))
        })
    }
}

/// A message between nodes. `T` is the type of the application's messages, `S` that of its states.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message<T, S> {
    /// A message of the application.
    Application(T),
    /// The sender has recorded its state for this snapshot. The marker separates the messages on
    /// this channel that were sent before that from those after it.
    Marker(SnapshotId),
    /// A finished part, sent to the collector.
    Part {
        /// The snapshot that this part belongs to.
        id: SnapshotId,
        /// The sender's part.
        part: Part<S, T>,
    },
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command<C> {
    /// Take a snapshot, which this node collects.
    Snapshot,
    /// Become a further initiator of this snapshot. Has no effect if the node has already recorded
    /// it.
    Join(SnapshotId),
    /// A command for the application.
    Application(C),
}

/// The answer to a [`Command`]. `R` is the type of the application's replies.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply<R, S, T> {
    /// The requested snapshot.
    Snapshot(GlobalState<S, T>),
    /// This node already collects too many snapshots. Try again later.
    Busy,
    /// The answer to [`Command::Join`]. With Lai and Yang's algorithm it also answers
    /// [`Command::Snapshot`] at a node that is not the collector.
    Joined,
    /// A reply of the application.
    Application(R),
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event<E, S, T> {
    /// This node has recorded its state.
    Recorded(SnapshotId),
    /// This node has collected all parts.
    Completed(GlobalState<S, T>),
    /// An event of the application.
    Application(E),
}

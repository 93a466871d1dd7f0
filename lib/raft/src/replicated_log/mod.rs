//! The replicated log: what Multi-Paxos and Raft have in common.
//!
//! # The problem
//!
//! Nodes that apply the same commands in the same order stay the same (Lamport 1978; Schneider,
//! "Implementing Fault-Tolerant Services Using the State Machine Approach", 1990). So the commands
//! need one order, which crashes and lost messages do not change. Numbered *slots* hold them, and
//! for each slot the nodes *choose* one value. [`ReplicatedLog`] is a machine that does so. The
//! names are those of Paxos. Raft's index, committed entry and configuration are a slot, a chosen
//! value and a set of members here.
//!
//! # The rules
//!
//! - A client sends a command to a node. Only a leader proposes it; another node names the leader
//!   that it knows. The [`Answer`] has the slot of the command.
//! - Each node reports chosen values in the order of slots, and leaves none out ([`Report`]). After
//!   a restart it begins again, behind the last snapshot.
//! - A read is answered with a slot: a state machine that has applied the log up to there is
//!   current.
//! - The slots that a snapshot of the state machine includes may be dropped from the log.
//! - The members of the group are changed by a value in the log.
//!
//! # What is guaranteed
//!
//! [`invariants::History`] checks it for every implementation: *agreement* (no two nodes report
//! different values for a slot), *prefix* (each node's reports are a prefix of one common log), and
//! *linearizable reads*.
//!
//! # What is assumed
//!
//! Both implementations need stable storage, and a majority of the members to make progress.
//!
//! # What it costs
//!
//! The interface itself costs nothing. With a stable leader both implementations choose a command
//! after two message delays, with 2(n-1) messages.
//!
//! # What is left out
//!
//! The interface lacks features of only one implementation, such as the transfer of Raft's
//! leadership. How a snapshot's bytes travel differs as well: a Raft node leaves them to its
//! worker, and a Multi-Paxos node holds them itself.

pub mod invariants;
mod raft;

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use synod_machine::{Machine, NodeId};

use crate::words::text;

/// A position in the log. The first has 1; 0 stands before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Slot(pub u64);

impl Slot {
    /// The slot after this one.
    pub fn next(self) -> Slot {
        Slot(self.0.saturating_add(1))
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A value that can be chosen in a slot.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Value {
    /// Nothing to be done: it only fills the slot.
    Noop,
    /// Commands of clients, in the order in which they are to be applied.
    Commands(Vec<Bytes>),
    /// The members of the group from some later slot on.
    Members(BTreeSet<NodeId>),
}

synod_machine::words! {
    Slot { slot => "{slot}"; }
    Value {
        Self::Noop => "-";
        Self::Commands(commands) => "{}", joined(commands.iter().map(|command| text(command)));
        Self::Members(members) => "{}", joined(members.iter());
    }
}

/// The items with `+` between them.
fn joined(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join("+")
}

/// A chosen value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Its position in the log.
    pub slot: Slot,
    /// Distinguishes it from another leader's value in the same slot: Raft's term. It is 0 in
    /// Multi-Paxos, which never answers with [`Answer::Proposed`].
    pub ballot: u64,
    /// All nodes that report this slot have the same value in it.
    pub value: Value,
}

/// A node's report to the state machine beside it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Report {
    /// These values are chosen. They follow the last report.
    Chosen(Vec<Entry>),
    /// A snapshot has replaced the state machine. The next values follow this slot.
    Restored(Slot),
}

/// The answer to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The command is chosen in this slot, for good.
    Chosen(Slot),
    /// The leader has the command in this slot. It is chosen if the [`Entry`] that is later
    /// reported for the slot has this ballot.
    Proposed {
        /// The position in the log that the leader has given to the command.
        slot: Slot,
        /// The leader's ballot. An entry with another one in this slot is another leader's value.
        ballot: u64,
    },
    /// A state that includes this slot is current.
    ReadAt(Slot),
    /// The snapshot is noted, or the members are changed.
    Done,
    /// This node does not lead; names the leader if known. Nothing was proposed.
    NotLeader(Option<NodeId>),
    /// The request was refused and had no effect.
    Refused,
    /// Whether the command will be chosen is not known.
    Unknown,
}

/// The configuration of a whole group, with which both implementations of `Describe` boot their
/// nodes.
#[derive(Clone, Debug)]
pub struct GroupConfig<C> {
    /// The options of each node.
    pub options: C,
    /// The first members. Other nodes may join later.
    pub members: BTreeSet<NodeId>,
}

impl<C> GroupConfig<C> {
    /// A group with these options and first members.
    pub fn new(options: C, members: impl IntoIterator<Item = NodeId>) -> Self {
        GroupConfig { options, members: members.into_iter().collect() }
    }

    /// The members that a node knows at its first start: none if it joins later.
    pub fn known_at(&self, node: NodeId) -> BTreeSet<NodeId> {
        if self.members.contains(&node) { self.members.clone() } else { BTreeSet::new() }
    }
}

/// A node that keeps a replicated log.
pub trait ReplicatedLog: Machine {
    /// The request to choose a command in some slot.
    fn propose(command: Bytes) -> Self::Command;

    /// The request for a slot to read at.
    fn read() -> Self::Command;

    /// The request to change the members that choose values.
    fn change_members(members: BTreeSet<NodeId>) -> Self::Command;

    /// The command which tells this node that `state` is a snapshot of the state machine, which
    /// includes the log up to `slot`. `None` if this node no longer knows that slot.
    fn compact(&self, slot: Slot, state: &Bytes) -> Option<Self::Command>;

    /// The meaning of a reply.
    fn answer(reply: &Self::Reply) -> Answer;

    /// An event's report to the state machine, if it has one.
    fn report(event: &Self::Event) -> Option<Report>;

    /// The leader that this node knows, which may be itself.
    fn leader(&self) -> Option<NodeId>;

    /// The last slot up to which this node knows all values.
    fn chosen(&self) -> Slot;

    /// The members that choose the next value, as far as this node knows.
    fn members(&self) -> BTreeSet<NodeId>;
}

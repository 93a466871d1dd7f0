//! The types of a node's interface: messages, commands, replies, events, writes and timers.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{Kinds, NodeId};

use super::{Ballot, Memberships, Slot, Value};

/// An acceptor's vote in a slot: the value, and the ballot that proposed it.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// Of the votes in a slot, a new leader takes over the one with the highest ballot.
    pub ballot: Ballot,
    /// A ballot proposes only one value for a slot.
    pub value: Value,
}

/// A message between two nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Phase 1a, for all slots at once: requests a promise of this ballot.
    Prepare {
        /// The ballot in which the sender wants to lead.
        ballot: Ballot,
        /// The candidate knows all values up to this slot.
        after: Slot,
    },
    /// Phase 1b: the acceptor accepts nothing below this ballot any more, in any slot.
    Promise {
        /// As in the `Prepare` that this answers.
        ballot: Ballot,
        /// The acceptor knows all values up to this slot; the candidate must learn them first.
        chosen: Slot,
        /// Its votes in later slots.
        votes: BTreeMap<Slot, Vote>,
    },
    /// Phase 2a: proposes these values in consecutive slots.
    Accept {
        /// The leader's ballot.
        ballot: Ballot,
        /// The slot of the first value.
        first: Slot,
        /// The values; not empty.
        values: Vec<Value>,
        /// All slots up to this one are chosen.
        chosen: Slot,
    },
    /// Phase 2b: the acceptor has accepted the ballot's values in these slots.
    Accepted {
        /// The ballot in which the leader has proposed the values.
        ballot: Ballot,
        /// The first slot.
        first: Slot,
        /// The last slot.
        last: Slot,
    },
    /// The acceptor has promised a higher ballot.
    Refused {
        /// The refused ballot.
        ballot: Ballot,
        /// The acceptor's promise, which the receiver's next ballot has to exceed.
        promised: Ballot,
    },
    /// The leader is alive, and checks that it still leads.
    Heartbeat {
        /// The ballot in which the sender leads.
        ballot: Ballot,
        /// The number of this leader's round of heartbeats, from 1. A heartbeat with 0 only
        /// announces `chosen`, and its answer confirms no read.
        round: u64,
        /// All slots up to this one are chosen.
        chosen: Slot,
    },
    /// The answer to a heartbeat: the sender has promised no higher ballot.
    Alive {
        /// As in the heartbeat that this answers.
        ballot: Ballot,
        /// The round of the heartbeat that it answers.
        round: u64,
    },
    /// Requests the chosen values after this slot.
    Ask {
        /// The last slot up to which the sender knows all values.
        after: Slot,
    },
    /// Chosen values, for a node that missed them.
    Chosen {
        /// The slot of the first value.
        first: Slot,
        /// The values, in consecutive slots.
        values: Vec<Value>,
        /// The sender knows all values up to this slot.
        chosen: Slot,
    },
    /// A snapshot, for a node that missed values which the sender no longer has.
    Snapshot(Snapshot),
}

/// The state machine after a slot, in place of the log up to there.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last slot that it includes.
    pub slot: Slot,
    /// The members that choose later slots.
    pub members: Memberships,
    /// The state, in a format of the state machine.
    pub state: Bytes,
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Have this command chosen.
    Propose(Bytes),
    /// Replace the members by these. The change applies [`Config::window`](super::Config::window)
    /// slots after the slot in which it is chosen.
    ChangeMembers(BTreeSet<NodeId>),
    /// Request the slot that a state machine must include to be current.
    Read,
    /// Store this state of the state machine after a slot, so that the log up to there can be
    /// dropped.
    Snapshot {
        /// The last slot that the state includes.
        slot: Slot,
        /// In the state machine's own encoding, which the log does not read.
        state: Bytes,
    },
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The command, or the change of members, is chosen in this slot, and so are all slots before.
    Chosen(Slot),
    /// A state that includes this slot is current.
    ReadAt(Slot),
    /// The snapshot is stored.
    Completed,
    /// The request was refused.
    Refused(Refusal),
}

/// Why a request was refused. Except for `Unknown`, it had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node does not lead; names the leader if known.
    NotLeader(Option<NodeId>),
    /// Too many requests are waiting.
    Overloaded,
    /// A change has no members or too many, or a snapshot includes slots that are not chosen.
    Invalid,
    /// The node lost its leadership. The command may still be chosen.
    Unknown,
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Newly chosen values in consecutive slots. Each slot is reported once per run of the node, in
    /// order.
    Chosen {
        /// The slot of the first value.
        first: Slot,
        /// In the order of their slots, without gaps.
        values: Vec<Value>,
    },
    /// The state machine is to be replaced by this snapshot.
    Restored(Snapshot),
    /// The leader, as far as this node knows.
    Leader(Option<NodeId>),
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// No leader has sent a message for too long.
    Election,
    /// The leader's next heartbeat is due.
    Heartbeat,
}

impl Message {
    /// The name of its kind, with which its text begins.
    pub fn name(&self) -> &'static str {
        self.kind()
    }

    /// The highest slot that it names, not counting the slots of the values after `first`; 0 if it
    /// names none.
    pub(super) fn last_slot(&self) -> Slot {
        match self {
            Message::Prepare { after: slot, .. }
            | Message::Accepted { last: slot, .. }
            | Message::Heartbeat { chosen: slot, .. }
            | Message::Ask { after: slot }
            | Message::Snapshot(Snapshot { slot, .. }) => *slot,
            Message::Promise { chosen, votes, .. } => {
                votes.last_key_value().map_or(*chosen, |(slot, _)| *slot.max(chosen))
            }
            Message::Accept { first, chosen, .. } | Message::Chosen { first, chosen, .. } => {
                *first.max(chosen)
            }
            Message::Refused { .. } | Message::Alive { .. } => Slot(0),
        }
    }
}

//! The state that survives crashes: a node's promise, its votes and the chosen values.
//!
//! Each change is a [`Write`] that is applied here and written to disk. A restart applies the same
//! writes again, so it reaches the same state. The news that votes are chosen needs no write of its
//! own, since it can be learned again. The next write of values includes it.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::weight::weight;
use super::{Ballot, Memberships, Slot, Snapshot, Value, Vote};

/// A change of the state that must survive a crash. [`Log::apply`] applies it.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// The acceptor accepts nothing below this ballot any more, in any slot.
    Promise(Ballot),
    /// Values accepted in consecutive slots.
    Votes {
        /// The ballot that proposed them.
        ballot: Ballot,
        /// The slot of the first value.
        first: Slot,
        /// One for each slot from `first` on, without gaps.
        values: Vec<Value>,
        /// The votes up to this slot are known to be chosen.
        chosen: Slot,
    },
    /// Chosen values from another node. The votes before them are known to be chosen.
    Chosen {
        /// The slot of the first value.
        first: Slot,
        /// One for each slot from `first` on, without gaps.
        values: Vec<Value>,
    },
    /// The whole log, in place of all earlier writes.
    Checkpoint(Box<Log>),
}

/// The log of a node: a snapshot, the chosen values after it, and its own votes after these.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Log {
    promised: Ballot,
    snapshot: Snapshot,
    /// The chosen values of the slots after the snapshot, without a gap.
    values: VecDeque<Value>,
    /// The node's votes, which are all in slots after the last chosen one.
    votes: BTreeMap<Slot, Vote>,
    members: Memberships,
}

impl Log {
    /// An empty log of a group with these first members. A change of members applies `window` slots
    /// after it is chosen.
    pub(super) fn new(window: u64, members: BTreeSet<NodeId>) -> Self {
        let members = Memberships::new(window, members);
        Log {
            promised: Ballot::default(),
            snapshot: Snapshot { members: members.clone(), ..Snapshot::default() },
            values: VecDeque::new(),
            votes: BTreeMap::new(),
            members,
        }
    }

    /// The node's promise: it accepts nothing below this ballot.
    pub fn promised(&self) -> Ballot {
        self.promised
    }

    /// The snapshot that replaces the beginning of the log.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The last slot up to which all values are known to be chosen.
    pub fn chosen(&self) -> Slot {
        Slot(self.snapshot.slot.0 + self.values.len() as u64)
    }

    /// The chosen value of a slot; `None` if it is not known, or part of the snapshot.
    pub fn value(&self, slot: Slot) -> Option<&Value> {
        let index = slot.0.checked_sub(self.snapshot.slot.0)?.checked_sub(1)?;
        self.values.get(usize::try_from(index).ok()?)
    }

    /// The chosen values from a slot on.
    pub(super) fn values_from(&self, first: Slot) -> impl Iterator<Item = &Value> {
        // The number of stored values before `first`.
        let before = first.0.saturating_sub(self.snapshot.slot.0).saturating_sub(1);
        let before = usize::try_from(before).unwrap_or(usize::MAX);
        self.values.iter().skip(before)
    }

    /// The bytes of the values and votes after the snapshot.
    pub(super) fn tail_bytes(&self) -> usize {
        weight(&self.values) + self.vote_bytes()
    }

    pub(super) fn vote_bytes(&self) -> usize {
        weight(self.votes.values().map(|vote| &vote.value))
    }

    /// The node's votes in slots that are not known to be chosen.
    pub fn votes(&self) -> &BTreeMap<Slot, Vote> {
        &self.votes
    }

    /// The members that choose each slot, as far as the log shows.
    pub fn members(&self) -> &Memberships {
        &self.members
    }

    /// Applies a write to the log.
    pub fn apply(&mut self, write: &Write) {
        match write {
            Write::Promise(ballot) => self.promised = self.promised.max(*ballot),
            Write::Votes { ballot, first, values, chosen } => {
                self.choose_votes(*chosen);
                self.promised = self.promised.max(*ballot);
                let known = self.chosen();
                for (slot, value) in (first.0..).map(Slot).zip(values) {
                    if slot > known {
                        self.votes.insert(slot, Vote { ballot: *ballot, value: value.clone() });
                    }
                }
            }
            Write::Chosen { first, values } => {
                self.choose_votes(Slot(first.0.saturating_sub(1)));
                for value in values {
                    self.choose(value.clone());
                }
            }
            Write::Checkpoint(log) => *self = Log::clone(log),
        }
    }

    /// Turns the node's votes up to this slot into chosen values. It stops at a slot without a
    /// vote.
    pub(super) fn choose_votes(&mut self, last: Slot) {
        while self.chosen() < last
            && let Some(vote) = self.votes.remove(&self.chosen().next())
        {
            self.choose(vote.value);
        }
    }

    /// Appends the chosen value of the next slot.
    fn choose(&mut self, value: Value) {
        let slot = self.chosen().next();
        self.votes.remove(&slot);
        if let Value::Members(members) = &value {
            self.members.change(slot, members.clone());
        }
        self.values.push_back(value);
    }

    /// The log with `state` in place of everything up to `slot`, which is chosen.
    pub(super) fn compacted(&self, slot: Slot, state: Bytes) -> Log {
        let mut log = self.clone();
        log.values.drain(..(slot.0 - self.snapshot.slot.0) as usize);
        log.snapshot = Snapshot { slot, members: self.members.as_of(slot), state };
        log.members.forget(slot);
        log
    }

    /// The log that results from installing a snapshot which is ahead of it. The promise and the
    /// votes after the snapshot stay.
    pub(super) fn restored(&self, snapshot: Snapshot) -> Log {
        Log {
            promised: self.promised,
            members: snapshot.members.clone(),
            values: VecDeque::new(),
            votes: self.votes.clone().split_off(&snapshot.slot.next()),
            snapshot,
        }
    }
}

//! The members that choose each slot (Lamport, "Paxos Made Simple", section 3).
//!
//! The members of the group are part of the replicated state. Slot i + α is chosen by the members
//! that the state has after slot i, where α is the *window*. So a leader that knows slot i also
//! knows the members that choose the next α slots, and can work on all of them. A change that is
//! chosen in slot i therefore applies from slot i + α on. The sets before and after need no member
//! in common: each slot is decided by one of them.
//!
//! An idle group would not get to that slot, so the leader fills those before it with no-ops. The
//! old members are needed until one of the new ones knows the log up to there.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::Slot;
use crate::quorum::Voters;

/// The sets of members, each with the first slot that it chooses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Memberships {
    /// After how many slots a change applies: α.
    pub window: u64,
    /// The sets by first slot.
    pub sets: BTreeMap<Slot, BTreeSet<NodeId>>,
}

static NOBODY: BTreeSet<NodeId> = BTreeSet::new();

impl Memberships {
    /// The first members of a group.
    pub fn new(window: u64, members: BTreeSet<NodeId>) -> Self {
        Memberships { window, sets: BTreeMap::from([(Slot(1), members)]) }
    }

    /// The set that chooses a slot; empty if it is not known.
    pub fn at(&self, slot: Slot) -> &BTreeSet<NodeId> {
        self.sets.range(..=slot).next_back().map_or(&NOBODY, |(_, members)| members)
    }

    /// Whether the nodes for which `nodes` returns true are a majority of the set that chooses a
    /// slot.
    pub fn decide(&self, slot: Slot, nodes: impl Fn(NodeId) -> bool) -> bool {
        // With an empty second set, Raft's joint majority is a plain one.
        Voters::joint(self.at(slot), &NOBODY).decided_by(nodes)
    }

    /// All members that choose this slot or a later one.
    pub fn from(&self, slot: Slot) -> BTreeSet<NodeId> {
        let later = self.sets.range(slot..).flat_map(|(_, members)| members);
        self.at(slot).iter().chain(later).copied().collect()
    }

    /// The first slot that the newest set chooses.
    pub fn newest(&self) -> Slot {
        self.sets.last_key_value().map_or(Slot(0), |(first, _)| *first)
    }

    /// Records the new members that were chosen in `slot`.
    pub(super) fn change(&mut self, slot: Slot, members: BTreeSet<NodeId>) {
        self.sets.insert(Slot(slot.0.saturating_add(self.window)), members);
    }

    /// The sets for a snapshot at `slot`: those that choose later slots, without the changes that
    /// were chosen after it.
    pub(super) fn as_of(&self, slot: Slot) -> Self {
        let mut sets = self.sets.clone();
        sets.retain(|first, _| first.0 <= slot.0.saturating_add(self.window));
        let mut memberships = Memberships { window: self.window, sets };
        memberships.forget(slot);
        memberships
    }

    /// Drops the sets that choose no slot after this one.
    pub(super) fn forget(&mut self, slot: Slot) {
        let current = self.sets.range(..=slot.next()).next_back().map(|(first, _)| *first);
        if let Some(current) = current {
            self.sets = self.sets.split_off(&current);
        }
    }
}

//! The updates of a server in order, and the registers that follow from them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Key, Lsn, Update, View};

/// A record in the log on disk.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// The view that the node has learned of or, at the view service, begun.
    View(View),
    /// Updates that replace all after `after`.
    Updates {
        /// The position before the first of them.
        after: Lsn,
        /// The updates.
        updates: Vec<Update>,
        /// The last update that was known to be committed.
        committed: Lsn,
    },
    /// A checkpoint, which replaces all earlier records.
    Checkpoint(View, Log),
}

/// A server's log. The committed updates have been applied to the registers; the rest may still be
/// replaced when a new view begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Log {
    /// All registers after the last committed update.
    registers: BTreeMap<Key, u64>,
    committed: Lsn,
    /// The last committed updates and all later ones, without gaps.
    updates: BTreeMap<Lsn, Update>,
}

impl Log {
    /// A log that begins with these registers.
    pub fn starting_at(committed: Lsn, registers: BTreeMap<Key, u64>) -> Self {
        Log { registers, committed, updates: BTreeMap::new() }
    }

    /// The last update.
    pub fn last(&self) -> Lsn {
        self.updates.keys().next_back().copied().unwrap_or(self.committed)
    }

    /// The last update that is known to be committed.
    pub fn committed(&self) -> Lsn {
        self.committed
    }

    /// Number of updates that are still in the log.
    pub fn len(&self) -> usize {
        self.updates.len()
    }

    /// Whether no update is left in the log.
    pub fn is_empty(&self) -> bool {
        self.updates.is_empty()
    }

    /// The registers after the last committed update.
    pub fn registers(&self) -> &BTreeMap<Key, u64> {
        &self.registers
    }

    /// An update that is still in the log.
    pub fn get(&self, lsn: Lsn) -> Option<&Update> {
        self.updates.get(&lsn)
    }

    /// The updates after `lsn`, or `None` if the log no longer has them all.
    pub fn after(&self, lsn: Lsn) -> Option<Vec<Update>> {
        let is_there = lsn == self.last() || self.updates.contains_key(&lsn.next());
        is_there.then(|| self.updates.range(lsn.next()..).map(|(_, update)| update.clone()).collect())
    }

    /// Replaces everything after `after`, which is not committed, by these updates. Returns whether
    /// they fit.
    pub fn replace_after(&mut self, after: Lsn, updates: &[Update]) -> bool {
        let expected = (after.0.saturating_add(1)..).map(Lsn);
        let fits = after >= self.committed
            && after <= self.last()
            && updates.iter().zip(expected).all(|(update, lsn)| update.lsn == lsn);
        if fits {
            drop(self.updates.split_off(&after.next()));
            self.updates.extend(updates.iter().map(|update| (update.lsn, update.clone())));
        }
        fits
    }

    /// Commits the updates up to `lsn`, and returns those that were not committed before. Of the
    /// committed ones, `retained_max` stay in the log, and all after `needed`.
    pub fn commit(&mut self, lsn: Lsn, needed: Lsn, retained_max: u64) -> Vec<Update> {
        let lsn = lsn.min(self.last());
        if lsn <= self.committed {
            return Vec::new();
        }
        let committed: Vec<Update> =
            self.updates.range(self.committed.next()..=lsn).map(|(_, update)| update.clone()).collect();
        self.registers.extend(committed.iter().map(|update| (update.key, update.value)));
        self.committed = lsn;
        let first = Lsn(lsn.0.saturating_sub(retained_max)).min(needed).next();
        if self.updates.keys().next().is_some_and(|oldest| *oldest < first) {
            self.updates = self.updates.split_off(&first);
        }
        committed
    }

    /// The committed value of a register.
    pub fn value(&self, key: Key) -> u64 {
        self.registers.get(&key).copied().unwrap_or(0)
    }

    /// The last update of a register that is not committed.
    pub fn pending(&self, key: Key) -> Option<&Update> {
        let mut pending = self.updates.range(self.committed.next()..).rev().map(|(_, update)| update);
        pending.find(|update| update.key == key)
    }
}

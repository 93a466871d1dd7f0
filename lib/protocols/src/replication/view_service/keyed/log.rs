//! The updates of a server in order, and the registers that follow from them.
//!
//! A *register* is a key with its value. An update is *pending* until it is committed, and then
//! *retained* for a while, for servers that are behind. Sizes are in bytes, as [`Datum::weight`]
//! counts them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::{Datum, Lsn, STORE_BYTES_MAX, Update, View};
use crate::data::{Key, Value};

/// The limit on the bytes of the pending updates, and separately on those of the retained ones.
const UPDATES_BYTES_MAX: usize = 512 << 10;

/// A record in the log on disk.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
#[non_exhaustive]
pub enum Record<K = Key, V = Value> {
    /// The view that the node has learned of or, at the view service, begun.
    View(View),
    /// Updates that replace all after `after`.
    Updates {
        /// The position before the first of them.
        after: Lsn,
        /// In the order of the log, without gaps.
        updates: Vec<Update<K, V>>,
        /// The last update that was known to be committed.
        committed: Lsn,
    },
    /// A checkpoint, which replaces all earlier records.
    Checkpoint(View, Log<K, V>),
}

/// A server's log. The committed updates have been applied to the registers; the rest may still be
/// replaced when a new view begins.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
pub struct Log<K = Key, V = Value> {
    /// All registers after the last committed update.
    registers: BTreeMap<K, V>,
    committed: Lsn,
    /// The last committed updates and all later ones, without gaps.
    updates: BTreeMap<Lsn, Update<K, V>>,
    /// The sizes of `registers`, of the retained updates and of the pending ones.
    register_bytes: usize,
    retained_bytes: usize,
    pending_bytes: usize,
}

// `Hash` and `Debug` leave out the three sizes. They follow from the other fields, and would change
// the hashes and texts that saved runs of the simulator contain.
impl<K: Hash, V: Hash> Hash for Log<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.registers, self.committed, &self.updates).hash(state);
    }
}

impl<K: Debug, V: Debug> Debug for Log<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("registers", &self.registers)
            .field("committed", &self.committed)
            .field("updates", &self.updates)
            .finish()
    }
}

impl<K: Datum, V: Datum> Default for Log<K, V> {
    fn default() -> Self {
        Log::starting_at(Lsn::default(), BTreeMap::new())
    }
}

impl<K: Datum, V: Datum> Update<K, V> {
    fn weight(&self) -> usize {
        self.key.weight() + self.value.weight()
    }
}

impl<K: Datum, V: Datum> Log<K, V> {
    /// A log without updates, whose `registers` are the result of all updates up to `committed`.
    pub fn starting_at(committed: Lsn, registers: BTreeMap<K, V>) -> Self {
        let register_bytes = registers.iter().map(|(key, value)| key.weight() + value.weight()).sum();
        Log {
            registers,
            committed,
            updates: BTreeMap::new(),
            register_bytes,
            retained_bytes: 0,
            pending_bytes: 0,
        }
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
    pub fn registers(&self) -> &BTreeMap<K, V> {
        &self.registers
    }

    /// An update that is still in the log.
    pub fn get(&self, lsn: Lsn) -> Option<&Update<K, V>> {
        self.updates.get(&lsn)
    }

    /// The updates after `lsn`, or `None` if the log no longer has them all.
    pub fn after(&self, lsn: Lsn) -> Option<Vec<Update<K, V>>> {
        let is_there = lsn == self.last() || self.updates.contains_key(&lsn.next());
        if !is_there {
            return None;
        }
        Some(self.updates.range(lsn.next()..).map(|(_, update)| update.clone()).collect())
    }

    /// Replaces everything after `after` by these updates. Returns `false` and changes nothing if
    /// that would replace a committed update or leave a gap.
    pub fn replace_after(&mut self, after: Lsn, updates: &[Update<K, V>]) -> bool {
        let expected = (after.0.saturating_add(1)..).map(Lsn);
        let fits = after >= self.committed
            && after <= self.last()
            && updates.iter().zip(expected).all(|(update, lsn)| update.lsn == lsn);
        if fits {
            let replaced = self.updates.split_off(&after.next());
            self.pending_bytes -= replaced.values().map(Update::weight).sum::<usize>();
            self.pending_bytes += updates.iter().map(Update::weight).sum::<usize>();
            self.updates.extend(updates.iter().map(|update| (update.lsn, update.clone())));
        }
        fits
    }

    /// Commits the updates up to `lsn`, and returns those that were not committed before. The last
    /// `retained_max` committed updates stay in the log, as far as their size allows. Those after
    /// `needed` always stay, because a downstream server still lacks them.
    pub fn commit(&mut self, lsn: Lsn, needed: Lsn, retained_max: u64) -> Vec<Update<K, V>> {
        let lsn = lsn.min(self.last());
        if lsn <= self.committed {
            return Vec::new();
        }

        let committed: Vec<Update<K, V>> =
            self.updates.range(self.committed.next()..=lsn).map(|(_, update)| update.clone()).collect();
        for update in &committed {
            let old = self.registers.insert(update.key.clone(), update.value.clone());
            self.register_bytes += update.weight();
            self.register_bytes -= old.map_or(0, |old| update.key.weight() + old.weight());
            self.pending_bytes -= update.weight();
            self.retained_bytes += update.weight();
        }
        self.committed = lsn;

        while let Some(oldest) = self.updates.first_entry()
            && *oldest.key() <= needed.min(lsn)
            && (lsn.0 - oldest.key().0 >= retained_max || self.retained_bytes > UPDATES_BYTES_MAX)
        {
            self.retained_bytes -= oldest.remove().weight();
        }
        committed
    }

    /// The updates that are still in the log, in order.
    pub(crate) fn updates(&self) -> impl Iterator<Item = &Update<K, V>> {
        self.updates.values()
    }

    /// The last pending update of a register.
    pub(crate) fn pending_of(&self, key: &K) -> Option<&Update<K, V>> {
        let mut pending = self.updates.range(self.committed.next()..).rev().map(|(_, update)| update);
        pending.find(|update| update.key == *key)
    }

    /// Whether the registers stay within [`STORE_BYTES_MAX`] with this value. Each pending update
    /// is counted as if it added a register.
    pub(super) fn has_room(&self, key: &K, value: &V) -> bool {
        let does_not_grow = self.registers.get(key).is_some_and(|old| old.weight() >= value.weight());
        let bytes = self.register_bytes + self.pending_bytes + key.weight() + value.weight();
        does_not_grow || bytes <= STORE_BYTES_MAX
    }

    /// The size of a transfer to a server that has all updates up to `lsn`: the later updates, or
    /// all data if the log has dropped some of them.
    pub(super) fn bytes_after(&self, lsn: Lsn) -> usize {
        match self.after(lsn) {
            Some(updates) => updates.iter().map(Update::weight).sum(),
            None => self.register_bytes + self.pending_bytes,
        }
    }

    /// Whether further updates must wait for commits.
    pub(super) fn is_congested(&self) -> bool {
        self.pending_bytes >= UPDATES_BYTES_MAX
    }

    /// Whether the retained updates exceed their limit, which happens only if a downstream server
    /// still lacks them.
    pub(super) fn retains_too_much(&self) -> bool {
        self.retained_bytes > UPDATES_BYTES_MAX
    }
}

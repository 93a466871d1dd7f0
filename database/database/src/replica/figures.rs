//! The methods of [`Replica`] by which its driver measures and tunes the store and its upkeep.

use synod_storage::kv::Kv;

use super::{Replica, Tally};
use crate::quota::{Quota, Usage};

impl<K: Kv> Replica<K> {
    /// The size of the engine's data in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.base.state.store.size_bytes()
    }

    /// The size of the store that a quota counts, in bytes: see
    /// [`Store::quota_bytes`](synod_storage::mvcc::Store::quota_bytes).
    pub fn quota_bytes(&self) -> u64 {
        self.base.state.store.quota_bytes()
    }

    /// The present usage of the store.
    pub fn usage(&self) -> Usage {
        self.base.state.usage()
    }

    pub(crate) fn quota(&self) -> Quota {
        self.base.state.quota()
    }

    /// The number of watches that are behind.
    pub fn watches_behind(&self) -> usize {
        self.base.hub.behind()
    }

    /// Whether compacted history, or the keys of a large deletion, are still being removed.
    pub fn is_compacting(&self) -> bool {
        self.base.state.compacting
    }

    /// Whether the engine is making something durable. [`idle`](synod_machine::Worker::idle)
    /// reports when it is done.
    pub fn is_persisting(&self) -> bool {
        self.base.persistence.is_under_way()
    }

    /// The counts of what was applied since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.base.state.tally)
    }

    /// The number of versions that compaction has removed since the last call.
    pub fn take_swept_versions(&mut self) -> u64 {
        self.base.state.store.take_swept_versions()
    }

    /// Calls
    /// [`Store::set_version_cache_bytes`](synod_storage::mvcc::Store::set_version_cache_bytes).
    pub fn set_version_cache_bytes(&mut self, bytes: usize) {
        self.base.state.store.set_version_cache_bytes(bytes);
    }

    /// Limits each step of the sweep to `changes_max` changes, and returns the size of the next
    /// step. So a driver with a clock can bound the time of these steps. If
    /// [`idle`](synod_machine::Worker::idle) would not sweep now, this returns `None` and does
    /// nothing.
    #[doc(hidden)]
    pub fn limit_sweep(&mut self, changes_max: usize) -> Option<usize> {
        if !self.base.may_sweep() {
            return None;
        }
        self.base.sweep_changes_max = changes_max;
        Some(changes_max.min(self.base.state.config.compact_step_changes))
    }
}

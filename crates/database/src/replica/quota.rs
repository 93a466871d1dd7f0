//! The replica's quota. The decisions about it are in [`maintenance`](crate::maintenance).

use synod_storage::kv::Kv;

use super::Replica;
use crate::maintenance::{MaintenanceFlaw, Quota, Usage};

impl<K: Kv> Replica<K> {
    /// Sets the limit for [`Replica::quota_bytes`]; 0 for none. Call this before the first job.
    pub fn set_quota(&mut self, limit_bytes: u64) {
        self.quota.limit_bytes = limit_bytes;
    }

    /// Switches a known bug on, for tests.
    #[doc(hidden)]
    pub fn set_maintenance_flaw(&mut self, flaw: Option<MaintenanceFlaw>) {
        self.quota.flaw = flaw;
    }

    /// The present usage of the store.
    pub fn usage(&self) -> Usage {
        let counts_dead_data = self.quota.flaw == Some(MaintenanceFlaw::DeadDataCounts);
        let bytes = if counts_dead_data { self.size_bytes() } else { self.quota_bytes() };
        Usage::new(bytes, self.revision(), self.compacted())
    }

    /// Whether the store is so close to its quota that this member takes no further shards.
    pub fn lacks_room_for_copies(&self) -> bool {
        self.quota.stops_copies(self.usage().bytes)
    }

    pub(crate) fn quota(&self) -> Quota {
        self.quota
    }
}

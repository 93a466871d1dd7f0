//! The replica's reports to its group about leases.

use std::time::Duration;

use synod_storage::kv::Kv;
use synod_storage::mvcc::{LeaseId, StoreError};

use super::{Replica, expect_engine};
use crate::Applied;
use crate::lessor::LEASE_SECONDS_MAX;

impl<K: Kv> Replica<K> {
    /// All leases, with their times to live.
    pub(super) fn leases(&self) -> Result<Vec<(LeaseId, Duration)>, StoreError> {
        let leases = self.store.view().leases()?;
        Ok(leases.into_iter().map(|(id, ttl)| (id, seconds(ttl))).collect())
    }

    /// The checkpoints that the store has, for a group that knows none.
    pub(super) fn recorded_leases(&self) -> Applied {
        let recorded = expect_engine(self.store.view().lease_checkpoints()).into_iter();
        let checkpoints = recorded.map(|(id, remaining)| (id, Some(seconds(remaining)))).collect();
        Applied { index: self.point.index, checkpoints, ..Applied::default() }
    }

    pub(super) fn checkpoint_leases(&mut self, leases: Vec<(LeaseId, u64)>, applied: &mut Applied) {
        for (id, remaining) in leases {
            let remaining = i64::try_from(remaining).ok().filter(|remaining| *remaining > 0);
            expect_engine(self.store.checkpoint_lease(id, remaining));
            applied.checkpoints.insert(id, remaining.map(seconds));
        }
    }
}

pub(super) fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.clamp(0, LEASE_SECONDS_MAX).unsigned_abs())
}

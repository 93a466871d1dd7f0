//! Finds the leases that the log already replaces by others with the same ids.
//!
//! The leader knows only the leases that it has applied. If it revoked such a lease at its expiry,
//! that entry would end the successor.

use std::collections::BTreeMap;

use synod_raft::Index;
use synod_storage::mvcc::{LeaseId, Operation};

use super::consensus::Consensus;

/// What a leader has found in its unapplied entries. It reads each one at most once in its term.
#[derive(Default)]
pub(super) struct ReusedLeases {
    last_read: Index,
    /// The last unapplied revocation of each id, and whether a grant has followed any of them.
    revoked: BTreeMap<LeaseId, (Index, bool)>,
}

impl ReusedLeases {
    /// Removes the leases whose ids are used again from a list, and returns them.
    pub fn extract(&mut self, leases: &mut Vec<LeaseId>, consensus: &Consensus) -> Vec<LeaseId> {
        if leases.is_empty() {
            return Vec::new();
        }
        self.revoked.retain(|_, (index, _)| *index > consensus.applied());
        for (index, change) in consensus.unapplied_changes_after(self.last_read) {
            self.last_read = index;
            match change.operation() {
                Some(Operation::LeaseRevoke { id }) => self.revoked.entry(*id).or_default().0 = index,
                Some(Operation::LeaseGrant { id, .. }) => {
                    self.revoked.entry(*id).and_modify(|(_, is_reused)| *is_reused = true);
                }
                _ => {}
            }
        }
        leases.extract_if(.., |id| matches!(self.revoked.get(id), Some((_, true)))).collect()
    }
}

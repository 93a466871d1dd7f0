//! Finds the leases that the log already replaces by others with the same ids.
//!
//! The leader keeps deadlines only for the leases that it has applied. Its unapplied entries may
//! already revoke such a lease and grant its id again. If it then revoked the lease at its expiry,
//! that entry would end the new lease.

use std::collections::BTreeMap;

use synod_raft::Index;
use synod_storage::mvcc::{LeaseId, Operation};

use super::consensus::Consensus;

/// What a leader has found in its unapplied entries. It reads each one at most once in its term.
#[derive(Default)]
pub(super) struct ReusedLeases {
    /// The last entry that was examined.
    last_read: Index,
    /// The ids that have unapplied revocations.
    revoked: BTreeMap<LeaseId, Revoked>,
}

#[derive(Default)]
struct Revoked {
    /// The entry of the last revocation.
    index: Index,
    /// Whether a grant has followed any of the revocations.
    is_reused: bool,
}

impl ReusedLeases {
    /// Removes the leases whose ids are used again from a list, and returns them.
    pub fn extract(&mut self, leases: &mut Vec<LeaseId>, consensus: &Consensus) -> Vec<LeaseId> {
        if leases.is_empty() {
            return Vec::new();
        }

        self.revoked.retain(|_, revoked| revoked.index > consensus.applied());
        for (index, change) in consensus.unapplied_changes_after(self.last_read) {
            self.last_read = index;
            match change.operation() {
                Some(Operation::LeaseRevoke { id }) => self.revoked.entry(*id).or_default().index = index,
                Some(Operation::LeaseGrant { id, .. }) => {
                    if let Some(revoked) = self.revoked.get_mut(id) {
                        revoked.is_reused = true;
                    }
                }
                _ => {}
            }
        }

        let is_reused = |id: &mut LeaseId| self.revoked.get(id).is_some_and(|revoked| revoked.is_reused);
        leases.extract_if(.., is_reused).collect()
    }
}

//! The leases that clients have granted under ids of their own choice during a move from etcd.
//!
//! Such an id may be that of a lease which has just ended. The leader may be copying that end while
//! a member copies the new grant, and its entry may come last. So the log counts these grants, and
//! the leader's entry leaves those alone that have come since it began to ask etcd.

use synod_storage::mvcc::LeaseId;

use crate::codec::record;

pub(crate) const META_GRANTS: &[u8] = b"move grants";
/// Each grant writes all the ids again. A round of the leader rarely lasts for as many grants.
const IDS_MAX: usize = 256;

/// They are stored apart from the state of the move, so 0.1.4 still opens the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NamedGrants {
    count: u64,
    /// The ids of the last ones, the newest first.
    ids: Vec<LeaseId>,
}

record!(NamedGrants { count, ids });

impl NamedGrants {
    /// Their number since the move has begun.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn add(&mut self, id: LeaseId) {
        self.count += 1;
        self.ids.insert(0, id);
        self.ids.truncate(IDS_MAX);
    }

    /// The ids of those after the first `count`, as far as they are kept.
    pub fn since(&self, count: u64) -> &[LeaseId] {
        let later = self.count.saturating_sub(count).min(self.ids.len() as u64);
        &self.ids[..later as usize]
    }
}

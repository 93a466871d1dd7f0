//! The leases that clients have granted under ids of their own choice during a move from etcd.
//!
//! Such an id may be that of a lease which has just ended. The leader may be copying that end while
//! a member copies the new grant, and the leader's entry may come last. It would then remove the
//! new lease. So the replicas count these grants, and the leader's entry skips the ids that were
//! granted since it began to ask etcd (`Step::LeasesSince`).

use synod_storage::mvcc::LeaseId;

use crate::codec::record;

pub(crate) const META_GRANTS: &[u8] = b"move grants";
/// The most ids that are kept, because each grant writes all of them again. The leader rarely asks
/// etcd for so long that more grants come meanwhile.
const IDS_MAX: usize = 256;

/// The recent grants with such ids. They are stored apart from the state of the move, so version
/// 0.1.4 still opens the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NamedGrants {
    count: u64,
    /// The ids of the last grants, the newest first.
    ids: Vec<LeaseId>,
}

record!(NamedGrants { count, ids });

impl NamedGrants {
    /// The number of such grants since the move has begun.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn add(&mut self, id: LeaseId) {
        self.count += 1;
        self.ids.insert(0, id);
        self.ids.truncate(IDS_MAX);
    }

    /// The ids of the grants after the first `count`, as far as they are kept.
    pub fn since(&self, count: u64) -> &[LeaseId] {
        let later = self.count.saturating_sub(count).min(self.ids.len() as u64);
        &self.ids[..later as usize]
    }
}

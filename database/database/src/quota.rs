//! The quota and the disk of a store: when it counts as full, and when it has room again.

use synod_storage::mvcc::{Operation, RequestOp, Revision};

use crate::flaws::MaintenanceFlaw;

/// A store that was full has room again below this share of the quota. At the quota itself the
/// alarm NOSPACE would come and go.
const ROOM_PERCENT: u64 = 90;
/// A member stops copying shards from others at this share of the quota. At the quota itself, the
/// alarm would stop the changes of the shards that the member holds already.
const COPIES_STOP_AT_PERCENT: u64 = 95;
/// The key with which the API servers of Kubernetes agree on which of them compacts.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The longest value of that key, which is a revision in decimal digits.
const COMPACTION_VALUE_BYTES_MAX: usize = 20;
/// Writes of that key may fill the store up to this share of the quota. The share is above 200%
/// because a store can reach twice its quota. While compacted history is being removed, new data is
/// assumed to take its place and does not count, up to the store's size at the compaction. If that
/// history turns out to be small, the store ends up with both the old data and the new.
const COMPACTION_KEY_PERCENT_MAX: u64 = 250;
/// A disk counts as full when fewer bytes than this are free. The rest is for the changes that are
/// in memory or on their way by then, and for the deletions that make room.
const FREE_BYTES_MIN: u64 = 128 << 20;
/// A small disk needs only one part in this many of its bytes and inodes to be free.
const FREE_SHARE: u64 = 8;
/// A disk also counts as full when fewer inodes than this are free. The rest is for those changes
/// and deletions, which make new files.
const FREE_INODES_MIN: u64 = 128;

/// The part of a replica's state that changes with each write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The size of the store that the quota counts.
    pub bytes: u64,
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision.
    pub compacted: Revision,
    /// The disk, which only the driver knows. The default is never full.
    pub disk: DiskSpace,
    /// Whether `bytes` is too low, because the store counts its content anew.
    pub is_counting: bool,
}

/// The space on a member's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskSpace {
    /// The bytes that the member may still use.
    pub free_bytes: u64,
    /// The size of the file system.
    pub size_bytes: u64,
    /// The number of files that the member may still create.
    pub free_inodes: u64,
    /// The number of files that the file system can have; 0 if it has no such limit.
    pub inodes: u64,
}

/// The quota of a replica.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quota {
    /// The most bytes of the store, as [`Usage::bytes`] counts them; 0 for no limit.
    pub limit_bytes: u64,
    pub flaw: Option<MaintenanceFlaw>,
}

impl Usage {
    /// The usage of a store, from the numbers that
    /// [`Replica::usage`](crate::replica::Replica::usage) has given.
    pub fn new(bytes: u64, revision: Revision, compacted: Revision) -> Usage {
        Usage { bytes, revision, compacted, disk: DiskSpace::default(), is_counting: false }
    }
}

impl DiskSpace {
    /// A disk of `size_bytes`, of which `free_bytes` are left.
    pub fn new(free_bytes: u64, size_bytes: u64) -> DiskSpace {
        DiskSpace { free_bytes, size_bytes, free_inodes: 0, inodes: 0 }
    }

    /// This disk with a limit of `inodes`, of which `free_inodes` are left.
    #[must_use]
    pub fn with_inodes(self, free_inodes: u64, inodes: u64) -> DiskSpace {
        DiskSpace { free_inodes, inodes, ..self }
    }

    /// Whether the member takes no changes that make its store grow.
    pub fn is_full(self) -> bool {
        self.lacks_bytes() || self.lacks_inodes()
    }

    /// Whether it is full because too few bytes are free.
    pub fn lacks_bytes(self) -> bool {
        self.free_bytes < self.free_bytes_min()
    }

    /// Whether it is full because too few inodes are free.
    pub fn lacks_inodes(self) -> bool {
        self.free_inodes < self.free_inodes_min()
    }

    /// The disk is full with fewer free inodes than this.
    pub fn free_inodes_min(self) -> u64 {
        FREE_INODES_MIN.min(self.inodes / FREE_SHARE)
    }

    /// The disk is full with fewer free bytes than this.
    pub fn free_bytes_min(self) -> u64 {
        FREE_BYTES_MIN.min(self.size_bytes / FREE_SHARE)
    }

    /// Whether the free bytes and inodes are one and a half times their minimum. At the minimum
    /// itself the alarm would come and go with each segment of the log.
    fn has_room_again(self) -> bool {
        self.free_bytes >= self.free_bytes_min() / 2 * 3 && self.free_inodes >= self.free_inodes_min() / 2 * 3
    }
}

impl Quota {
    pub fn is_full(self, usage: Usage) -> bool {
        (self.limit_bytes > 0 && usage.bytes >= self.limit_bytes) || usage.disk.is_full()
    }

    /// Whether a member takes no further shards.
    pub fn stops_copies(self, used_bytes: u64) -> bool {
        self.limit_bytes > 0 && used_bytes >= self.limit_bytes / 100 * COPIES_STOP_AT_PERCENT
    }

    /// Whether a store that was full has room again. `full` is its usage at that time, if that is
    /// known. One large request raises the alarm far below the quota, so the store must also have
    /// been compacted since, or have shrunk.
    pub fn has_room_again(self, now: Usage, full: Option<Usage>) -> bool {
        // While the store counts its content anew, its size is too low to be trusted.
        if self.is_full(now) || (now.is_counting && self.limit_bytes > 0) {
            return false;
        }
        // Somebody else may have filled the disk, and freed it.
        if full.is_some_and(|full| full.disk.is_full()) {
            return now.disk.has_room_again();
        }

        let is_well_below = |bytes: u64| now.bytes < bytes / 100 * ROOM_PERCENT;
        let has_shrunk = |full: Usage| !now.is_counting && is_well_below(full.bytes);
        let has_changed = |full: Usage| now.compacted != full.compacted || has_shrunk(full);
        (self.limit_bytes == 0 || is_well_below(self.limit_bytes)) && full.is_none_or(has_changed)
    }

    /// Whether a full store accepts an operation anyway: the transaction that Kubernetes makes
    /// before each compaction. If it were refused, Kubernetes would never make room again.
    pub fn exempts(self, operation: &Operation, used_bytes: u64) -> bool {
        let Operation::Txn(txn) = operation else { return false };
        let [RequestOp::Put(put)] = &txn.success[..] else { return false };
        let [RequestOp::Range(_)] = &txn.failure[..] else { return false };
        let is_compaction_put =
            put.key == COMPACTION_KEY && put.value.len() <= COMPACTION_VALUE_BYTES_MAX && !put.ignore_value;
        // Both sides are divided, because a product could overflow.
        let is_below_share = used_bytes / COMPACTION_KEY_PERCENT_MAX < self.limit_bytes / 100;
        is_compaction_put && (self.limit_bytes == 0 || is_below_share)
    }
}

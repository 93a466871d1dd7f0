//! etcd's own files: the snapshots that `etcdctl snapshot save` writes, and the file
//! `member/snap/db` of a member.
//!
//! Both are bbolt files ([`synod_storage::bbolt`]). A snapshot has a SHA-256 behind its last page.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | revision, `_`, index within it, and `t` for a deletion | the key's new version |
//! | `lease` | id | id and time to live |
//! | `meta` | `consistent_index`, `term` | the last entry of etcd's log that was applied |
//! | | `scheduledCompactRev`, `finishedCompactRev` | revisions, as in `key` |
//! | | `storageVersion` | since etcd 3.6: the version of these buckets, such as `3.6.0` |
//! | `alarm` | an alarm | nothing |
//! | `auth` | `authEnabled`, `authRevision` | 1 if it is, and a count |
//! | `authUsers`, `authRoles` | name | user, role |
//! | `members`, `members_removed` | id | a member as JSON; etcd writes them anew when it restores |
//!
//! Numbers are big-endian, so that they sort; values are protocol buffers.

mod download;
mod export;
mod hash;
mod import;
mod limits;
mod log;
mod members;
mod replay;
mod request;
mod sorter;
mod status;
mod take_over;
#[cfg(test)]
mod take_over_tests;
#[cfg(test)]
mod tests;
mod users;

pub use download::Download;
pub use export::{ExportError, export, export_changes};
pub use hash::etcd_hash;
pub(crate) use import::EtcdFile;
pub use import::{ImportProgress, RestoreOptions};
pub(super) use replay::warn_of_log;
pub use status::{SnapshotSummary, snapshot_status, snapshot_summary};
pub use take_over::{
    TakeOverError, TakeOverOptions, TakenOver, data_of_etcd, has_data_of_etcd, members_of_etcd,
    take_over_etcd, take_over_etcd_with,
};

/// The buckets, in the order of their names. etcd creates all of them.
const BUCKETS: &[&str] = &[
    "alarm",
    "auth",
    "authRoles",
    "authUsers",
    "cluster",
    "key",
    "lease",
    "members",
    "members_removed",
    "meta",
];
/// The keys in the bucket `meta`.
const INDEX: &str = "consistent_index";
const STORAGE_VERSION: &str = "storageVersion";
const TERM: &str = "term";
const FINISHED_COMPACTION: &str = "finishedCompactRev";
const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";

/// etcd takes the revision of a file from its last change. In a divided keyspace the newest
/// revision may have none. Then the file has a deletion of this key, which never existed.
const REVISION_MARK: &[u8] = b"\0synod/revision";

/// A value of the bucket `lease`.
#[derive(Clone, PartialEq, prost::Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    /// Seconds, as they were granted.
    #[prost(int64, tag = "2")]
    ttl: i64,
}

/// A key of the bucket `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RevisionKey {
    /// The revision that clients see, which all changes of one transaction share.
    main: i64,
    /// The index of the change within that revision.
    sub: i64,
    deleted: bool,
}

impl RevisionKey {
    fn encode(self) -> Vec<u8> {
        let mut out = self.main.to_be_bytes().to_vec();
        out.push(b'_');
        out.extend_from_slice(&self.sub.to_be_bytes());
        if self.deleted {
            out.push(b't');
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (main, rest) = bytes.split_first_chunk()?;
        let (sub, rest) = rest.strip_prefix(b"_")?.split_first_chunk()?;
        let deleted = match rest {
            b"" => false,
            b"t" => true,
            _ => return None,
        };
        Some(Self { main: i64::from_be_bytes(*main), sub: i64::from_be_bytes(*sub), deleted })
    }
}

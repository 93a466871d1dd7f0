//! The figures by which a member describes itself, to clients and in its metrics.

use synod_storage::mvcc::Revision;

/// The ids of the cluster and the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Never 0.
    pub cluster_id: u64,
    /// Never 0.
    pub member_id: u64,
}

/// A member's state, for response headers and health probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The newest revision this member has applied.
    pub revision: Revision,
    /// The Raft term.
    pub term: u64,
    /// The leader's member id, if this member knows it.
    pub leader: Option<u64>,
    /// Whether this member has no vote.
    pub is_learner: bool,
}

/// A member's sizes and log positions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The last log index known to be committed.
    pub committed_index: u64,
    /// The last log index applied.
    pub applied_index: u64,
    /// The size of the store that the quota counts, in bytes.
    pub store_bytes: u64,
    /// The part of that size that is live data. A member reports the whole size here.
    pub store_bytes_in_use: u64,
    /// The space quota, 0 for none.
    pub quota_bytes: u64,
}

//! The log of a divided keyspace: no member's log begins after the map's truncation point.
//!
//! Some replica may still need the later entries, and no snapshot can stand in for them. So any
//! member that may come to lead has to keep them:
//! - A member compacts its log only up to that point.
//! - A snapshot has the shared state as of the sender's present, but tells Raft that it ends at the
//!   base of the sender's log. The receiver then gets the entries that follow, and its replica
//!   skips those that it has. A member that has reached the truncation point takes such a snapshot
//!   for an old one, however late it comes.
//! - A member whose store is ahead of its log keeps that log at a start.

use synod_raft::{self as raft, Index, Mode, SnapshotMeta};

use super::{Group, RaftRequest};

/// The log is large from its bound divided by this. The rest of it is the time for the copies.
const LARGE_LOG_DIVISOR: u64 = 4;

impl Group {
    /// The number of entries that the log keeps.
    pub fn kept_entries(&self) -> u64 {
        self.raft.last_index().0 - self.raft.log().base().index.0
    }

    /// Whether the log of a divided keyspace has reached its bound, so that clients' changes are
    /// refused. That happens while most replicas of some shard are away or far behind.
    pub fn is_log_full(&self) -> bool {
        self.divided.as_ref().is_some_and(|status| self.raft.log().bytes() as u64 > status.log_bytes_max)
    }

    /// Whether it is time to replace the replicas for which the log is kept.
    pub(super) fn is_log_large(&self) -> bool {
        let bytes = self.raft.log().bytes() as u64;
        self.divided.as_ref().is_some_and(|status| bytes > status.log_bytes_max / LARGE_LOG_DIVISOR)
    }

    /// Compacts the log up to an entry that is durable in the store, as far as the shards allow.
    pub(super) fn truncate(&mut self, persisted: Index) {
        let most =
            self.divided.as_ref().map_or(persisted, |status| status.truncation.min(self.raft.commit()));
        let point = SnapshotMeta { index: persisted.min(most), ..SnapshotMeta::default() };
        self.request_raft(RaftRequest::Untracked, raft::Command::Compact(point));
    }

    /// Moves the end of a snapshot of the shared state back to the base of the log.
    pub(super) fn backdate(&self, done: &mut raft::Done) {
        let (raft::Done::Read { peer, point, .. }, Some(status)) = (done, &self.divided) else { return };
        let begun = match self.raft.progress().and_then(|peers| peers.get(peer)).map(|peer| &peer.mode) {
            Some(Mode::Snapshot(transfer)) => transfer.point.clone(),
            _ => None,
        };
        let end = begun.unwrap_or_else(|| self.raft.log().base_meta());
        if point.index >= status.divided.max(end.index) {
            *point = end;
        }
    }
}

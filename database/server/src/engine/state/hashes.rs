//! Remembers the hashes of revisions that clients have requested.
//!
//! In etcd the hash of a revision stays the same when history is compacted at that revision: etcd
//! hashes its whole store at each compaction, and keeps the result. A member here saves that work,
//! and keeps only the hashes that it has answered. Comparisons of replicas do not use them.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use synod_storage::mvcc::Revision;

use crate::member_api::HashKv;

/// The number of hashes that etcd keeps.
const HASHES_MAX: usize = 10;

/// The last hashes that were answered, the newest first.
#[derive(Default)]
pub struct AnsweredHashes(Mutex<VecDeque<HashKv>>);

impl AnsweredHashes {
    pub fn add(&self, hash: HashKv) {
        let mut hashes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        hashes.retain(|known| known.hash_revision != hash.hash_revision);
        hashes.truncate(HASHES_MAX - 1);
        hashes.push_front(hash);
    }

    /// The hash of `revision` from before history was compacted at it.
    pub fn before_compaction(&self, revision: Revision) -> Option<HashKv> {
        let hashes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        hashes.iter().find(|hash| hash.hash_revision == revision && hash.compacted < revision).copied()
    }
}

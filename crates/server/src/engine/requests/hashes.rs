//! The hashes that clients ask for.
//!
//! In etcd the hash of a revision stays the same when history is compacted at that revision: etcd
//! hashes its whole store at each compaction, and keeps the result. A member here saves that work,
//! and keeps only the hashes that it has answered. Comparisons of replicas do not use them.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use synod_database::auth::auth_version_of;
use synod_storage::mvcc::{Revision, StoreError};

use super::super::shared::StoreView;
use crate::backend::HashKv;

/// As many as etcd keeps.
const HASHES_MAX: usize = 10;

/// A hash of keys, leases and the version of the users. It leaves out the position in the log and
/// the members' sessions, which change at each restart.
pub fn of_data(view: &StoreView) -> Result<u64, StoreError> {
    let (keys, users) = (view.hash_kv(0)?, auth_version_of(view)?);
    let leases = view.leases()?.into_iter().flat_map(|(id, ttl_seconds)| [id, ttl_seconds]);
    let numbers = leases.chain([keys.compacted]).map(|number| number as u64);
    let mix = |hash: u64, number: u64| (hash.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Ok(numbers.chain([users.revision, u64::from(users.enabled)]).fold(keys.hash, mix))
}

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

//! The quota where a new member meets it. The store defines the size that counts.

use synod_storage::kv::Kv;
use synod_storage::mvcc::{Store, StoreError, Sweep};

/// The entries that one step counts or sweeps.
const STEP_ENTRIES: usize = 10_000;

/// Counts the store of a new member, so that it starts with its exact size. Returns
/// a note for the operator if that has reached the quota, which is 0 for none.
pub(super) fn check_new_store(engine: impl Kv, quota_bytes: u64) -> Result<Option<String>, StoreError> {
    let mut store = Store::open(engine)?;
    while store.count_step(STEP_ENTRIES)? == Sweep::Unfinished {}
    let is_full = |store: &Store<_>| quota_bytes > 0 && store.quota_bytes() >= quota_bytes;
    if is_full(&store) {
        while store.compact_step(STEP_ENTRIES)? == Sweep::Unfinished {}
    }
    store.flush()?;
    store.persist()?;
    Ok(is_full(&store).then(|| {
        format!(
            "the keys and their history take {} bytes, but the quota is {quota_bytes}, so the member will raise the \
             alarm NOSPACE and refuse puts. Start it with a larger --quota-backend-bytes, or delete keys and compact \
             the history once it serves",
            store.quota_bytes()
        )
    }))
}

//! The quota where a request or a new member meets it. The store defines the size that counts.

use synod_storage::kv::Kv;
use synod_storage::mvcc::{Operation, RequestOp, Store, StoreError, Sweep};

/// The key with which the API servers of Kubernetes agree on which of them compacts.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// Its value is a revision in decimal digits.
const COMPACTION_VALUE_BYTES_MAX: usize = 20;
/// Writes of that key may fill the store up to this share of the quota.
const COMPACTION_KEY_PERCENT_MAX: u64 = 110;
/// The entries that one step counts or sweeps.
const STEP_ENTRIES: usize = 10_000;

/// Whether a full store takes an operation all the same: the transaction that Kubernetes makes
/// before each compaction. If it were refused, Kubernetes would never make room again.
pub(super) fn is_exempt(operation: &Operation, size_bytes: u64, quota_bytes: u64) -> bool {
    let Operation::Txn(txn) = operation else { return false };
    let ([RequestOp::Put(put)], [RequestOp::Range(_)]) = (&txn.success[..], &txn.failure[..]) else {
        return false;
    };
    put.key == COMPACTION_KEY
        && put.value.len() <= COMPACTION_VALUE_BYTES_MAX
        && !put.ignore_value
        && (quota_bytes == 0 || size_bytes / COMPACTION_KEY_PERCENT_MAX < quota_bytes / 100)
}

/// Counts the store of a member that is being made, so that it starts with its exact size. Returns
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

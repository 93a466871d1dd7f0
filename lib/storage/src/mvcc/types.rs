//! Requests and answers of the store, in etcd's terms but without a wire format.
//!
//! Revisions, versions and lease ids are `i64`, as in etcd's API. Keys and values are shared bytes:
//! cloning a request or an answer does not copy them.

use bytes::Bytes;

use crate::kv::{KvError, is_passing_cause};

/// A revision of the whole store: 1 if it is empty, and one more after each operation that changes
/// it.
pub type Revision = i64;
/// A lease's identity; 0 stands for "no lease".
pub type LeaseId = i64;

/// One version of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyValue {
    /// The user's key, which is never empty.
    pub key: Bytes,
    /// The value; empty in the event of a deletion.
    pub value: Bytes,
    /// Revision at which the key was created.
    pub create_revision: Revision,
    /// Revision of this version.
    pub mod_revision: Revision,
    /// Number of puts since the key was created; 0 in the event of a deletion.
    pub version: i64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: LeaseId,
}

impl KeyValue {
    /// The bytes of memory that it takes beside its key and value, with 64-bit pointers. Sizes of
    /// pages use this on every target, so that a simulated run is the same in a browser.
    pub const OWN_BYTES: usize = 96;
}

/// etcd's pair of `key` and `range_end`: an empty end means the one key, an end of `"\0"` every key
/// from `key` on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyRange {
    /// The first key, or the only one.
    pub key: Bytes,
    /// The first key after the range, or one of the two special values.
    pub end: Bytes,
}

/// Whether a range is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortOrder {
    /// No order is asked for. The keys come in ascending order, unless a sort target is set.
    #[default]
    None,
    /// Smallest first.
    Ascend,
    /// Largest first.
    Descend,
}

/// The field by which a range is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortTarget {
    /// By the bytes of the key.
    #[default]
    Key,
    /// By the number of puts since the key was created.
    Version,
    /// By the revision at which the key was created.
    Create,
    /// By the revision of the key's last put.
    Mod,
    /// By the bytes of the value.
    Value,
}

/// Reads a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RangeRequest {
    /// One key, or a range of them.
    pub range: KeyRange,
    /// The maximum number of keys in the answer; 0 for no limit.
    pub limit: i64,
    /// The revision to read at; 0 or less for the newest.
    pub revision: Revision,
    /// Whether to sort.
    pub sort_order: SortOrder,
    /// The field to sort by.
    pub sort_target: SortTarget,
    /// Leave the values out.
    pub keys_only: bool,
    /// Return the number of keys, and none of them.
    pub count_only: bool,
    /// Keys that were last put before this revision are left out; 0 for no bound.
    pub min_mod_revision: Revision,
    /// Keys that were last put after this revision are left out; 0 for no bound.
    pub max_mod_revision: Revision,
    /// Keys that were created before this revision are left out; 0 for no bound.
    pub min_create_revision: Revision,
    /// Keys that were created after this revision are left out; 0 for no bound.
    pub max_create_revision: Revision,
}

/// The answer to a [`RangeRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RangeResponse {
    /// The keys in the requested order.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit left out some keys.
    pub more: bool,
    /// The number of keys in the range at that revision, without limit and filters.
    pub count: i64,
}

/// Writes a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PutRequest {
    /// The key, which is never empty.
    pub key: Bytes,
    /// The new value. It is not used with `ignore_value`.
    pub value: Bytes,
    /// The lease to attach to; 0 detaches.
    pub lease: LeaseId,
    /// Return the previous version.
    pub prev_kv: bool,
    /// Keep the present value. The key must exist.
    pub ignore_value: bool,
    /// Keep the present lease. The key must exist.
    pub ignore_lease: bool,
}

/// The answer to a [`PutRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PutResponse {
    /// The previous version, if it was requested and there was one.
    pub prev_kv: Option<KeyValue>,
}

/// Deletes a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeleteRequest {
    /// One key, or a range of them. It is no error if none exists.
    pub range: KeyRange,
    /// Return the deleted versions.
    pub prev_kv: bool,
}

/// The answer to a [`DeleteRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeleteResponse {
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted versions, if they were requested.
    pub prev_kvs: Vec<KeyValue>,
}

/// The operator of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareResult {
    /// The stored value is equal to the given one.
    Equal,
    /// The stored value is greater.
    Greater,
    /// The stored value is less.
    Less,
    /// The stored value is different.
    NotEqual,
}

/// The compared field, and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CompareTarget {
    /// The version, 0 for a missing key.
    Version(i64),
    /// The create revision, 0 for a missing key.
    Create(Revision),
    /// The mod revision, 0 for a missing key.
    Mod(Revision),
    /// The value. No comparison with a missing key holds.
    Value(Bytes),
    /// The lease, 0 for none.
    Lease(LeaseId),
}

/// A condition of a transaction. Over a range it must hold for every key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Compare {
    /// One key, or a range of them. If none exists, the comparison is made as for a missing key.
    pub range: KeyRange,
    /// How the stored field must relate to the given value.
    pub result: CompareResult,
    /// The field and the value.
    pub target: CompareTarget,
}

/// Evaluates conditions, then runs one of two branches, all in one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TxnRequest {
    /// The conditions, which are evaluated before any operation runs. Without any, the transaction
    /// succeeds.
    pub compare: Vec<Compare>,
    /// Runs if all conditions hold.
    pub success: Vec<RequestOp>,
    /// Runs otherwise.
    pub failure: Vec<RequestOp>,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RequestOp {
    /// A read, which sees the changes of the operations before it.
    Range(RangeRequest),
    /// A put of one key.
    Put(PutRequest),
    /// A deletion of a key or a range.
    Delete(DeleteRequest),
    /// A nested transaction.
    Txn(TxnRequest),
}

/// The answer to a [`TxnRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TxnResponse {
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The answers of the branch that ran, in order.
    pub responses: Vec<ResponseOp>,
}

/// The answer to one operation of a transaction. Each has a revision for its header, as in etcd.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseOp {
    /// The answer to a range.
    Range {
        /// The store's revision after the operation.
        revision: Revision,
        /// The keys that were read, and their count.
        response: RangeResponse,
    },
    /// The answer to a put.
    Put {
        /// The store's revision after the operation.
        revision: Revision,
        /// The version that it has replaced, if that was requested.
        response: PutResponse,
    },
    /// The answer to a deletion.
    Delete {
        /// The store's revision after the operation.
        revision: Revision,
        /// The number of deleted keys, and their versions if these were requested.
        response: DeleteResponse,
    },
    /// The answer to a nested transaction.
    Txn {
        /// The store's revision after the operation.
        revision: Revision,
        /// Which branch has run, and the answers of its operations.
        response: TxnResponse,
    },
}

/// A change to the store, as it is in the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Write a key.
    Put(PutRequest),
    /// Delete keys.
    Delete(DeleteRequest),
    /// Run a transaction.
    Txn(TxnRequest),
    /// Compact the history below `revision`.
    Compact {
        /// The oldest revision that can still be read.
        revision: Revision,
    },
    /// Grant a lease. The proposer has chosen `id` and raised `ttl_seconds` to the minimum.
    LeaseGrant {
        /// An id that is unused and not 0.
        id: LeaseId,
        /// The time to live without a renewal, in seconds.
        ttl_seconds: i64,
    },
    /// Delete a lease and all of its keys, in one revision.
    LeaseRevoke {
        /// The operation is refused if no lease has this id.
        id: LeaseId,
    },
}

/// The result of an [`Operation`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The answer to a put.
    Put(PutResponse),
    /// The answer to a deletion.
    Delete(DeleteResponse),
    /// The answer to a transaction.
    Txn(TxnResponse),
    /// The history was compacted.
    Compact,
    /// The lease was granted.
    LeaseGrant {
        /// The id that the proposer has chosen.
        id: LeaseId,
        /// The time to live without a renewal, in seconds.
        ttl_seconds: i64,
    },
    /// The lease was revoked.
    LeaseRevoke,
}

/// Why the store refused an operation. The server translates each to etcd's code and text.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum StoreError {
    /// The revision has been compacted.
    #[error("revision {requested} has been compacted, the oldest readable one is {compacted}")]
    Compacted {
        /// The requested revision.
        requested: Revision,
        /// The oldest revision that can be read.
        compacted: Revision,
    },
    /// The revision does not exist yet.
    #[error("revision {requested} is in the future, the store is at {current}")]
    FutureRevision {
        /// The requested revision.
        requested: Revision,
        /// The newest revision.
        current: Revision,
    },
    /// A put that keeps the value or the lease of a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// No such lease.
    #[error("lease {0:x} not found")]
    LeaseNotFound(LeaseId),
    /// The id is in use, or is 0.
    #[error("lease {0:x} exists already")]
    LeaseExists(LeaseId),
    /// A transaction changes a key twice.
    #[error("duplicate key in one transaction")]
    DuplicateKey,
    /// A transaction is too large or nested too deeply.
    #[error("more than {limit} operations in one transaction")]
    TooManyOperations {
        /// The limit on operations.
        limit: usize,
    },
    /// A put with an empty key.
    #[error("an empty key")]
    EmptyKey,
    /// A key that is too long for the engines.
    #[error("a key is longer than {limit} bytes")]
    KeyTooLong {
        /// The limit in bytes.
        limit: usize,
    },
    /// A view was given a transaction that writes.
    #[error("a write in a transaction that was taken for read-only")]
    WriteInReadOnlyTxn,
    /// A chunk or a whole snapshot is invalid. Nothing was changed.
    #[error("the snapshot cannot be installed: {0}")]
    Snapshot(String),
    /// The engine failed, or contains data that the store did not write. The replica must stop.
    #[error("the store cannot read or write: {0}")]
    Engine(String),
}

impl StoreError {
    /// Whether this replica's state is unknown. Then it must stop, and not answer the client.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Engine(_))
    }

    /// Whether data on disk is damaged, and the store is otherwise as it was. Such an error is also
    /// [fatal](Self::is_fatal) for an owner that does not [repair](super::Store::repair_step) it.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Engine(text) if text.starts_with(DAMAGE))
    }
}

/// The words with which the text of [`StoreError::Engine`] begins if it reports damage. Damage has
/// no variant of its own, because the released type cannot take another one.
const DAMAGE: &str = "bad data on disk: ";

impl StoreError {
    /// Whether it is damage that may end by itself, as for [`KvError::may_pass`].
    pub(super) fn may_pass(&self) -> bool {
        self.is_damage() && is_passing_cause(&self.to_string())
    }
}

impl From<KvError> for StoreError {
    fn from(error: KvError) -> Self {
        let kind = if matches!(error, KvError::Damaged { .. }) { DAMAGE } else { "" };
        Self::Engine(format!("{kind}{error}"))
    }
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// A key was written.
    Put,
    /// A key was deleted.
    Delete,
}

/// One change to one key, as watchers see it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// The new version; for a deletion only the key and `mod_revision`.
    pub kv: KeyValue,
    /// The previous version, unless there was none or it has been compacted.
    pub prev_kv: Option<KeyValue>,
}

impl Event {
    /// The bytes that it takes beside its keys and values, like [`KeyValue::OWN_BYTES`].
    pub const OWN_BYTES: usize = 200;
}

#[cfg(all(test, target_pointer_width = "64"))]
mod tests {
    use super::*;

    #[test]
    fn the_stated_sizes_are_the_true_ones() {
        assert_eq!([size_of::<KeyValue>(), size_of::<Event>()], [KeyValue::OWN_BYTES, Event::OWN_BYTES]);
    }
}

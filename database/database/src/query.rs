//! Queries, and their answers from a view of a replica's store.

use bytes::Bytes;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{
    LeaseId, RangeRequest, RangeResponse, RequestOp, Revision, StoreError, TxnRequest, TxnResponse, View,
};

use crate::Attributes;
use crate::metadata::members_of;
use crate::shard_map::SpanSet;

/// A request that only reads the store.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Query {
    /// The keys of a range.
    Range(RangeRequest),
    /// A transaction that only reads.
    Txn(TxnRequest),
    /// The attributes that members have published, by ascending id.
    Members,
    /// Every lease.
    Leases,
    /// The keys that are attached to this lease, and are deleted when it ends.
    LeaseKeys(LeaseId),
    /// Only the current revision.
    Revision,
    /// A hash of all keys at a revision, 0 for the newest.
    HashKv(Revision),
    /// A hash of the whole store.
    Hash,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began.
    #[default]
    Linearizable,
    /// The read sees what this member has applied.
    Serializable,
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The answer to [`Query::Range`].
    Range(RangeResponse),
    /// The answer to [`Query::Txn`].
    Txn(TxnResponse),
    /// The members by ascending id, without those that have never started.
    Members(Vec<Attributes>),
    /// The leases by ascending id.
    Leases(Vec<LeaseId>),
    /// The keys of the lease, in order.
    LeaseKeys(Vec<Bytes>),
    /// The answer to [`Query::Revision`]; the revision is in the reply.
    Revision,
    /// The answer to [`Query::HashKv`]. It is equal at all replicas with the same revision and
    /// compacted revision.
    HashKv {
        /// The hash of all versions from `compacted` up to `revision`.
        hash: u64,
        /// The newest revision in the hash.
        revision: Revision,
        /// The compacted revision.
        compacted: Revision,
    },
    /// The hash of the whole store, leases included.
    Hash(u64),
}

/// Answers a query from a view, on any thread. Also returns the view's revision.
pub fn answer<S: Reader>(view: &View<S>, query: &Query) -> (Revision, Result<Answer, StoreError>) {
    let answer = match query {
        Query::Range(request) => view.range(request).map(Answer::Range),
        Query::Txn(request) => view.txn(request).map(Answer::Txn),
        Query::Members => members_of(view).map(Answer::Members),
        Query::Leases => {
            view.leases().map(|leases| Answer::Leases(leases.into_iter().map(|(id, _)| id).collect()))
        }
        Query::LeaseKeys(id) => view.lease_keys(*id).map(Answer::LeaseKeys),
        Query::Revision => Ok(Answer::Revision),
        Query::HashKv(revision) => view.hash_kv(*revision).map(|hash| Answer::HashKv {
            hash: hash.hash,
            revision: hash.revision,
            compacted: hash.compacted,
        }),
        Query::Hash => view.hash().map(Answer::Hash),
    };
    (view.revision(), answer)
}

impl Query {
    /// Whether a store that has only the `held` keys can answer this query without other members.
    pub fn is_within(&self, held: &SpanSet) -> bool {
        match self {
            Query::Range(request) => held.covers(&request.range.span()),
            Query::Txn(txn) => is_within(txn, held),
            // The keys of a lease may be in any shard.
            Query::LeaseKeys(_) => held.covers(&Span::ALL),
            _ => true,
        }
    }
}

/// Whether a store that holds these keys can answer a transaction that only reads.
pub fn is_within(txn: &TxnRequest, held: &SpanSet) -> bool {
    txn.compare.iter().all(|compare| held.covers(&compare.range.span()))
        && txn.success.iter().chain(&txn.failure).all(|op| match op {
            RequestOp::Range(request) => held.covers(&request.range.span()),
            RequestOp::Txn(nested) => is_within(nested, held),
            RequestOp::Put(_) | RequestOp::Delete(_) => true,
        })
}

/// A hash of the store as the API shows it, in 32 bits.
#[doc(hidden)]
pub fn fold_hash(hash: u64) -> u32 {
    (hash ^ (hash >> 32)) as u32
}

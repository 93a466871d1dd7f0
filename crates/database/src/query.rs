//! Answers queries from a view of a replica's store.

use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{RequestOp, Revision, StoreError, TxnRequest, View};

use crate::replica::metadata::members_of;
use crate::shard_map::SpanSet;
use crate::{Answer, Query};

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
    /// Whether a store that holds these keys can answer it alone.
    pub fn is_within(&self, held: &SpanSet) -> bool {
        match self {
            Query::Range(request) => held.covers(&request.range.span()),
            Query::Txn(txn) => is_within(txn, held),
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

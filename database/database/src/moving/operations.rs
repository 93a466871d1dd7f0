//! Turns the changes of one revision into an operation that makes the same changes elsewhere.
//!
//! A watch shows only the changed keys. One operation must repeat all of them, so that it makes
//! exactly one revision, and it must fit etcd's limit on the requests in a transaction. So long
//! lists become nested transactions, and many deletions become ranges.

use synod_storage::kv::{Reader, successor};
use synod_storage::mvcc::{
    DeleteRequest, KeyChange, KeyRange, KeyValue, Operation, PutRequest, RangeRequest, RequestOp,
    TXN_OPERATIONS_MAX, TxnRequest, View,
};

use crate::move_state::Step;

/// The most requests in each of several nested transactions. etcd limits the sum of their widths
/// along the nesting, and four levels of this width fit.
const NESTED_WIDTH: usize = TXN_OPERATIONS_MAX / 4;

/// The changes of each revision.
pub(super) fn by_revision(changes: &[KeyChange]) -> Vec<&[KeyChange]> {
    changes.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision).collect()
}

/// Whether a revision has more changes than one transaction takes. [`requests_for`] should then get
/// a view.
pub(super) fn is_large(changes: &[KeyChange]) -> bool {
    changes.len() > TXN_OPERATIONS_MAX
}

/// The requests of a transaction that makes the `changes` of one revision. With a view that has the
/// revision before, deletions of neighbouring keys become one range.
pub(super) fn requests_for<S: Reader>(changes: &[KeyChange], view: Option<&View<S>>) -> Vec<RequestOp> {
    let mut requests = Vec::new();
    // A run is a single put, or deletions in ascending order of their keys.
    for run in changes.chunk_by(|one, next| one.deleted && next.deleted && one.kv.key < next.kv.key) {
        if run[0].deleted {
            add_deletions(run, changes, view, &mut requests);
        } else {
            let KeyValue { key, value, lease, .. } = run[0].kv.clone();
            requests.push(RequestOp::Put(PutRequest { key, value, lease, ..PutRequest::default() }));
        }
    }

    if requests.len() <= TXN_OPERATIONS_MAX {
        return requests;
    }
    // Each round adds a level: 2,000 requests become 63 transactions, and these become 2.
    while requests.len() > NESTED_WIDTH {
        requests = requests.chunks(NESTED_WIDTH).map(nest).collect();
    }
    requests
}

fn nest(requests: &[RequestOp]) -> RequestOp {
    RequestOp::Txn(TxnRequest { success: requests.to_vec(), ..TxnRequest::default() })
}

/// The step that repeats a revision with the cheapest operation. See [`requests_for`].
pub(super) fn mirror_step<S: Reader>(changes: &[KeyChange], view: Option<&View<S>>) -> Step {
    Step::Mirror {
        revision: changes[0].kv.mod_revision,
        operation: operation_of(requests_for(changes, view)),
    }
}

/// The cheapest operation with these requests.
pub(super) fn operation_of(success: Vec<RequestOp>) -> Operation {
    match &success[..] {
        [RequestOp::Put(put)] => Operation::Put(put.clone()),
        [RequestOp::Delete(delete)] => Operation::Delete(delete.clone()),
        _ => Operation::Txn(TxnRequest { success, ..TxnRequest::default() }),
    }
}

/// Adds the requests for a run of ascending deletions, which are among `all` changes of their
/// revision. If a long run cannot be one range, each half is tried.
fn add_deletions<S: Reader>(
    run: &[KeyChange],
    all: &[KeyChange],
    view: Option<&View<S>>,
    out: &mut Vec<RequestOp>,
) {
    let delete = |range| RequestOp::Delete(DeleteRequest { range, prev_kv: false });
    let view = match view {
        Some(view) if run.len() > NESTED_WIDTH => view,
        _ => {
            out.extend(run.iter().map(|change| delete(KeyRange::key(change.kv.key.clone()))));
            return;
        }
    };

    let range = KeyRange { key: run[0].kv.key.clone(), end: successor(&run[run.len() - 1].kv.key) };
    let span = range.span();
    // The keys of that range are counted as they were just before the deletions. A compacted
    // revision can only be read from retained history.
    let revision = run[0].kv.mod_revision - 1;
    let count = RangeRequest { range, revision, count_only: true, ..RangeRequest::default() };
    let found = if revision < view.compacted() {
        view.count_retained(&span, revision)
    } else {
        view.range(&count).map(|found| found.count.unsigned_abs())
    };

    // One range can stand for the run if it had exactly these keys before, and the revision puts no
    // key into it.
    let has_only_these = found == Ok(run.len() as u64);
    let is_put_into_range = |change: &KeyChange| !change.deleted && span.contains(&change.kv.key);
    if has_only_these && !all.iter().any(is_put_into_range) {
        out.push(delete(count.range));
        return;
    }
    for half in run.chunks(run.len().div_ceil(2)) {
        add_deletions(half, all, Some(view), out);
    }
}

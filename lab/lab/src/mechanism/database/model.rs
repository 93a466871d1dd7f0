//! Translates the database's requests and answers for the checkers.
//!
//! The checkers have their own model of an etcd-like store, and a run checks that it agrees with
//! the product's store. So this module only translates types, and interprets nothing.

use bytes::Bytes;
use synod_check::etcd::Change;
use synod_check::specification::key_value::{
    Answer, Blob, Compare, Operand, Pair, Relation, Reply, Request, Span, SpanEnd,
};
use synod_storage::mvcc;

/// Bytes for the checkers.
pub fn blob(bytes: &Bytes) -> Blob {
    Blob::from(&bytes[..])
}

/// A key range.
pub fn span(range: &mvcc::KeyRange) -> Span {
    let end = match &range.end[..] {
        [] => SpanEnd::Single,
        [0] => SpanEnd::Unbounded,
        _ => SpanEnd::Before(blob(&range.end)),
    };
    Span { from: blob(&range.key), end }
}

/// A range request for the current state.
pub fn range(request: &mvcc::RangeRequest) -> Request {
    Request::Range {
        span: span(&request.range),
        limit: request.limit.unsigned_abs(),
        count_only: request.count_only,
    }
}

/// A transaction.
pub fn txn(request: &mvcc::TxnRequest) -> Request {
    Request::Txn {
        compares: request.compare.iter().map(compare).collect(),
        success: request.success.iter().map(part).collect(),
        failure: request.failure.iter().map(part).collect(),
    }
}

/// Whether the model has a range request: it neither sorts nor filters, and returns values.
pub fn has_range(request: &mvcc::RangeRequest) -> bool {
    let mvcc::RangeRequest { range, limit, revision, count_only, .. } = request.clone();
    *request == mvcc::RangeRequest { range, limit, revision, count_only, ..Default::default() }
}

/// Whether the model has all parts of a transaction.
pub fn has_txn(request: &mvcc::TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|part| match part {
        mvcc::RequestOp::Range(request) => has_range(request),
        mvcc::RequestOp::Put(request) => has_put(request),
        mvcc::RequestOp::Delete(_) => true,
        mvcc::RequestOp::Txn(request) => has_txn(request),
    })
}

fn has_put(request: &mvcc::PutRequest) -> bool {
    !request.ignore_value && !request.ignore_lease
}

/// A transaction that makes these changes, with its reply.
pub fn making(changes: &[Change]) -> (Request, Reply) {
    let make = |Change { key, value, lease, .. }: &Change| match value.clone() {
        Some(value) => (
            Request::Put { key: key.clone(), value, lease: *lease, return_previous: false },
            Reply::Put { previous: None },
        ),
        None => (Request::delete(key), Reply::Delete { deleted: 1, previous: Vec::new() }),
    };
    let (success, replies) = changes.iter().map(make).unzip();
    (
        Request::Txn { compares: Vec::new(), success, failure: Vec::new() },
        Reply::Txn { succeeded: true, replies },
    )
}

/// A change. `None` for changes that no key shows, such as grants and compactions, and for those
/// that the model lacks.
pub fn operation(operation: &mvcc::Operation) -> Option<Request> {
    match operation {
        mvcc::Operation::Put(request) if !has_put(request) => None,
        mvcc::Operation::Txn(request) if !has_txn(request) => None,
        mvcc::Operation::Put(request) => Some(put(request)),
        mvcc::Operation::Delete(request) => Some(delete(request)),
        mvcc::Operation::Txn(request) => Some(txn(request)),
        mvcc::Operation::LeaseRevoke { id } => Some(Request::Revoke { lease: *id }),
        mvcc::Operation::Compact { .. } | mvcc::Operation::LeaseGrant { .. } => None,
    }
}

/// The answer to a change. `None` for changes that no key shows.
pub fn outcome(revision: mvcc::Revision, outcome: &mvcc::Outcome) -> Option<Answer> {
    let reply = match outcome {
        mvcc::Outcome::Put(response) => put_reply(response),
        mvcc::Outcome::Delete(response) => delete_reply(response),
        mvcc::Outcome::Txn(response) => txn_reply(response),
        mvcc::Outcome::LeaseRevoke => Reply::Revoke,
        mvcc::Outcome::Compact | mvcc::Outcome::LeaseGrant { .. } => return None,
    };
    Some(Answer { revision: number(revision), reply })
}

/// The answer to a range or to a transaction that only reads. `None` for other queries.
pub fn read_answer(revision: mvcc::Revision, answer: &synod_database::Answer) -> Option<Answer> {
    let reply = match answer {
        synod_database::Answer::Range(response) => range_reply(response),
        synod_database::Answer::Txn(response) => txn_reply(response),
        _ => return None,
    };
    Some(Answer { revision: number(revision), reply })
}

fn range_reply(response: &mvcc::RangeResponse) -> Reply {
    Reply::Range { pairs: response.kvs.iter().map(pair).collect(), count: number(response.count) }
}

fn txn_reply(response: &mvcc::TxnResponse) -> Reply {
    let replies = response.responses.iter().map(|part| match part {
        mvcc::ResponseOp::Range { response, .. } => range_reply(response),
        mvcc::ResponseOp::Put { response, .. } => put_reply(response),
        mvcc::ResponseOp::Delete { response, .. } => delete_reply(response),
        mvcc::ResponseOp::Txn { response, .. } => txn_reply(response),
    });
    Reply::Txn { succeeded: response.succeeded, replies: replies.collect() }
}

/// A key with its value.
pub fn pair(kv: &mvcc::KeyValue) -> Pair {
    Pair {
        key: blob(&kv.key),
        value: blob(&kv.value),
        create_revision: number(kv.create_revision),
        mod_revision: number(kv.mod_revision),
        version: number(kv.version),
        lease: kv.lease,
    }
}

/// A watcher's event.
pub fn change(event: &mvcc::Event) -> Change {
    let value = match event.kind {
        mvcc::EventKind::Put => Some(blob(&event.kv.value)),
        mvcc::EventKind::Delete => None,
    };
    Change { revision: number(event.kv.mod_revision), key: blob(&event.kv.key), value, lease: event.kv.lease }
}

/// A revision or a count, which is never negative in an answer.
pub fn number(value: i64) -> u64 {
    u64::try_from(value).unwrap_or_else(|_| panic!("expected a revision or a count, found {value}"))
}

fn put(request: &mvcc::PutRequest) -> Request {
    Request::Put {
        key: blob(&request.key),
        value: blob(&request.value),
        lease: request.lease,
        return_previous: request.prev_kv,
    }
}

fn delete(request: &mvcc::DeleteRequest) -> Request {
    Request::Delete { span: span(&request.range), return_previous: request.prev_kv }
}

fn part(part: &mvcc::RequestOp) -> Request {
    match part {
        mvcc::RequestOp::Range(request) => range(request),
        mvcc::RequestOp::Put(request) => put(request),
        mvcc::RequestOp::Delete(request) => delete(request),
        mvcc::RequestOp::Txn(request) => txn(request),
    }
}

fn put_reply(response: &mvcc::PutResponse) -> Reply {
    Reply::Put { previous: response.prev_kv.as_ref().map(pair) }
}

fn delete_reply(response: &mvcc::DeleteResponse) -> Reply {
    Reply::Delete {
        deleted: number(response.deleted),
        previous: response.prev_kvs.iter().map(pair).collect(),
    }
}

fn compare(compare: &mvcc::Compare) -> Compare {
    let operand = match &compare.target {
        mvcc::CompareTarget::Version(version) => Operand::Version(number(*version)),
        mvcc::CompareTarget::Create(revision) => Operand::CreateRevision(number(*revision)),
        mvcc::CompareTarget::Mod(revision) => Operand::ModRevision(number(*revision)),
        mvcc::CompareTarget::Value(value) => Operand::Value(blob(value)),
        mvcc::CompareTarget::Lease(lease) => Operand::Lease(*lease),
    };
    let relation = match compare.result {
        mvcc::CompareResult::Equal => Relation::Equal,
        mvcc::CompareResult::NotEqual => Relation::NotEqual,
        mvcc::CompareResult::Greater => Relation::Greater,
        mvcc::CompareResult::Less => Relation::Less,
    };
    Compare { span: span(&compare.range), operand, relation }
}

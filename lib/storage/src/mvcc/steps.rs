//! An operation as a flat list of steps, for a keyspace that is divided among several stores.
//!
//! The [`Decision`] about an operation says which branches it takes, which is its *path*. With it
//! the operation is a list of reads, puts and deletions, and each store can carry out its part
//! alone (`parts.rs`). [`Operation::outcome`] puts the results of the parts together again.

use bytes::Bytes;

use super::{
    Compare, CompareTarget, DeleteRequest, DeleteResponse, KeyRange, KeyValue, Operation, Outcome,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseOp, Revision, StoreError,
    TxnRequest, TxnResponse,
    execute::holds_for,
    record::{Position, Version},
};
use crate::kv::Span;

/// A read, a put or a deletion within an operation.
#[derive(Clone, Copy, Debug)]
pub enum Step<'o> {
    /// A read of a key or a range, which changes nothing.
    Range(&'o RangeRequest),
    /// A put of one key.
    Put(&'o PutRequest),
    /// A deletion of a key or a range.
    Delete(&'o DeleteRequest),
}

impl Step<'_> {
    /// The keys that it reads or may change.
    pub fn span(&self) -> Span {
        match self {
            Step::Range(request) => request.range.span(),
            Step::Put(put) => Span::of_key(&put.key),
            Step::Delete(delete) => delete.range.span(),
        }
    }

    /// Whether it may change keys.
    pub fn writes(&self) -> bool {
        !matches!(self, Step::Range(_))
    }

    /// The key that must exist, because the step keeps its value or its lease.
    pub(super) fn needed_key(&self) -> Option<&Bytes> {
        match self {
            Step::Put(put) if put.ignore_value || put.ignore_lease => Some(&put.key),
            _ => None,
        }
    }
}

impl PutRequest {
    /// Whether neither its effect nor its answer depends on the key's previous version.
    pub fn is_blind(&self) -> bool {
        !(self.prev_kv || self.ignore_value || self.ignore_lease)
    }
}

/// The facts about the keys before an operation that determine its course.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Decision {
    /// Whether the compares hold, for each transaction that runs, outer before inner.
    pub path: Vec<bool>,
    /// The keys that puts on this path need and do not find.
    pub missing: Vec<Bytes>,
}

impl Decision {
    /// Decides from the keys that `read` gives for the ranges of [`Operation::conditions`].
    pub fn of<'k>(operation: &Operation, read: impl Fn(&KeyRange) -> &'k [KeyValue]) -> Decision {
        let holds = |compare: &Compare| {
            Ok(match read(&compare.range) {
                [] => holds_for(compare, None),
                kvs => kvs.iter().all(|kv| holds_for(compare, Some(&version_of(kv)))),
            })
        };
        let exists = |key: &Bytes| Ok(!read(&KeyRange::key(key.clone())).is_empty());
        Decision::by(operation, &holds, &exists).expect("these closures do not fail")
    }

    /// Decides with two questions: whether a comparison `holds`, and whether a key `exists`.
    pub(super) fn by(
        operation: &Operation,
        holds: &dyn Fn(&Compare) -> Result<bool, StoreError>,
        exists: &dyn Fn(&Bytes) -> Result<bool, StoreError>,
    ) -> Result<Decision, StoreError> {
        let mut decision = Decision::default();
        if let Operation::Txn(txn) = operation {
            decision.choose(txn, holds)?;
        }
        let steps = operation.steps(Some(&decision.path));
        for key in steps.iter().filter_map(Step::needed_key) {
            if !exists(key)? {
                decision.missing.push(key.clone());
            }
        }
        Ok(decision)
    }

    /// Appends to the path the choice of `txn`, and those of the transactions in its chosen branch.
    fn choose(
        &mut self,
        txn: &TxnRequest,
        holds: &dyn Fn(&Compare) -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let mut succeeds = true;
        for compare in &txn.compare {
            if !holds(compare)? {
                succeeds = false;
                break;
            }
        }
        self.path.push(succeeds);

        let branch = if succeeds { &txn.success } else { &txn.failure };
        for op in branch {
            if let RequestOp::Txn(nested) = op {
                self.choose(nested, holds)?;
            }
        }
        Ok(())
    }
}

/// A key's version in the form that comparisons take. They ignore the sub-revision.
fn version_of(kv: &KeyValue) -> Version {
    let KeyValue { create_revision, version, lease, .. } = *kv;
    let position = Position { main: kv.mod_revision, sub: 0 };
    Version { position, create_revision, version, lease, value: kv.value.clone() }
}

impl Operation {
    /// The steps on a path, in order; without a path, those of all branches.
    pub fn steps(&self, path: Option<&[bool]>) -> Vec<Step<'_>> {
        match self {
            Operation::Put(put) => vec![Step::Put(put)],
            Operation::Delete(delete) => vec![Step::Delete(delete)],
            Operation::Txn(txn) => {
                let mut steps = Vec::new();
                add_steps(txn, &mut path.map(<[bool]>::iter), &mut steps);
                steps
            }
            _ => Vec::new(),
        }
    }

    /// Whether it names only single keys, and `accepts` each of them. Allocates nothing.
    pub fn all_keys(&self, accepts: &mut impl FnMut(&Bytes) -> bool) -> bool {
        match self {
            Operation::Put(put) => accepts(&put.key),
            Operation::Delete(delete) => delete.range.is_single() && accepts(&delete.range.key),
            Operation::Txn(txn) => txn.all_keys(accepts),
            _ => true,
        }
    }

    /// The reads from which [`Decision::of`] can decide; none if the course is known beforehand.
    pub fn conditions(&self) -> Vec<RangeRequest> {
        let mut reads = Vec::new();
        if let Operation::Txn(txn) = self {
            add_compares(txn, &mut reads);
        }
        for key in self.steps(None).iter().filter_map(Step::needed_key) {
            let needs_values = false;
            add_read(&KeyRange::key(key.clone()), needs_values, &mut reads);
        }
        reads
    }

    /// The outcome at `revision`. Each part comes from one span of keys, and has one result for
    /// each step on the path. The parts come in the order of their keys. The result of a put or a
    /// deletion has the previous versions in `kvs`, and the number of deleted keys in `count`.
    pub fn outcome(&self, revision: Revision, path: &[bool], parts: Vec<Vec<RangeResponse>>) -> Outcome {
        let mut parts: Vec<_> = parts.into_iter().map(Vec::into_iter).collect();
        // The result of the next step, joined from all parts.
        let mut next = || {
            let mut whole = RangeResponse::default();
            for mut part in parts.iter_mut().filter_map(Iterator::next) {
                whole.kvs.append(&mut part.kvs);
                whole.count = whole.count.saturating_add(part.count);
            }
            whole
        };
        match self {
            Operation::Put(_) => Outcome::Put(put_response(next())),
            Operation::Delete(_) => Outcome::Delete(delete_response(next())),
            Operation::Txn(txn) => Outcome::Txn(txn_response(txn, revision, &mut path.iter(), &mut next)),
            Operation::Compact { .. } => Outcome::Compact,
            &Operation::LeaseGrant { id, ttl_seconds } => Outcome::LeaseGrant { id, ttl_seconds },
            Operation::LeaseRevoke { .. } => Outcome::LeaseRevoke,
        }
    }
}

impl TxnRequest {
    /// As [`Operation::all_keys`].
    pub fn all_keys(&self, accepts: &mut impl FnMut(&Bytes) -> bool) -> bool {
        let mut accepts_range = |range: &KeyRange| range.is_single() && accepts(&range.key);
        if !self.compare.iter().all(|compare| accepts_range(&compare.range)) {
            return false;
        }
        self.success.iter().chain(&self.failure).all(|op| match op {
            RequestOp::Put(put) => accepts(&put.key),
            RequestOp::Range(RangeRequest { range, .. }) | RequestOp::Delete(DeleteRequest { range, .. }) => {
                range.is_single() && accepts(&range.key)
            }
            RequestOp::Txn(nested) => nested.all_keys(accepts),
        })
    }
}

/// The choices that are not used yet. Each transaction takes one: `true` if its comparisons hold.
type Path<'p> = std::slice::Iter<'p, bool>;

/// Appends the steps of the branch that `path` chooses, or of both branches if it is `None`.
fn add_steps<'o>(txn: &'o TxnRequest, path: &mut Option<Path<'_>>, steps: &mut Vec<Step<'o>>) {
    let branches: [&[RequestOp]; 2] = match path.as_mut().map(|path| path.next() == Some(&true)) {
        Some(true) => [&txn.success, &[]],
        Some(false) => [&txn.failure, &[]],
        None => [&txn.success, &txn.failure],
    };
    for op in branches.into_iter().flatten() {
        match op {
            RequestOp::Range(request) => steps.push(Step::Range(request)),
            RequestOp::Put(put) => steps.push(Step::Put(put)),
            RequestOp::Delete(delete) => steps.push(Step::Delete(delete)),
            RequestOp::Txn(nested) => add_steps(nested, path, steps),
        }
    }
}

fn add_compares(txn: &TxnRequest, reads: &mut Vec<RangeRequest>) {
    for compare in &txn.compare {
        add_read(&compare.range, matches!(compare.target, CompareTarget::Value(_)), reads);
    }
    for op in txn.success.iter().chain(&txn.failure) {
        if let RequestOp::Txn(nested) = op {
            add_compares(nested, reads);
        }
    }
}

/// Adds a read of `range`, unless there is one. It reads values if any of its users needs them.
fn add_read(range: &KeyRange, needs_values: bool, reads: &mut Vec<RangeRequest>) {
    match reads.iter_mut().find(|read| read.range == *range) {
        Some(read) => read.keys_only &= !needs_values,
        None => {
            reads.push(RangeRequest { range: range.clone(), keys_only: !needs_values, ..Default::default() })
        }
    }
}

fn put_response(mut result: RangeResponse) -> PutResponse {
    PutResponse { prev_kv: result.kvs.pop() }
}

fn delete_response(result: RangeResponse) -> DeleteResponse {
    DeleteResponse { deleted: result.count, prev_kvs: result.kvs }
}

/// Builds the answer of a transaction. Each call of `next` gives the result of the next step.
fn txn_response(
    txn: &TxnRequest,
    revision: Revision,
    path: &mut Path<'_>,
    next: &mut dyn FnMut() -> RangeResponse,
) -> TxnResponse {
    let succeeded = path.next() == Some(&true);
    let respond = |op: &RequestOp| match op {
        RequestOp::Range(request) => {
            let RangeResponse { kvs, count, .. } = next();
            ResponseOp::Range { revision, response: request.answer_from(kvs, count) }
        }
        RequestOp::Put(_) => ResponseOp::Put { revision, response: put_response(next()) },
        RequestOp::Delete(_) => ResponseOp::Delete { revision, response: delete_response(next()) },
        RequestOp::Txn(nested) => {
            ResponseOp::Txn { revision, response: txn_response(nested, revision, path, next) }
        }
    };
    let branch = if succeeded { &txn.success } else { &txn.failure };
    TxnResponse { succeeded, responses: branch.iter().map(respond).collect() }
}

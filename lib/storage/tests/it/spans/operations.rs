//! Seeded operations of all kinds on a few keys.

use bytes::Bytes;
use synod_storage::{kv::Span, mvcc::*};

use crate::common::{Random, put};

/// Zero bytes, and keys that are prefixes of others.
const KEYS: [&str; 12] = ["\0", "a", "a\0", "a\0b", "ab", "b", "b\0", "c", "ca", "cb", "d", "e"];
pub const LEASES: std::ops::Range<LeaseId> = 1..4;

pub fn pick<T: Clone>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize].clone()
}

fn key(random: &mut Random) -> Bytes {
    // One key is written often enough to get milestones.
    if random.one_in(4) { "ca".into() } else { pick(random, &KEYS).into() }
}

/// Spans that ascend and cover all keys.
pub fn division(random: &mut Random) -> Vec<Span> {
    let cuts = KEYS.iter().filter(|_| random.one_in(3)).map(|key| Bytes::from(*key));
    let starts: Vec<Bytes> = [Bytes::new()].into_iter().chain(cuts).collect();
    let span = |at: usize| Span { start: starts[at].clone(), end: starts.get(at + 1).cloned() };
    (0..starts.len()).map(span).collect()
}

fn range(random: &mut Random) -> KeyRange {
    let end = match random.below(5) {
        0 | 1 => Bytes::new(),
        2 => Bytes::from_static(&[0]),
        _ => key(random),
    };
    KeyRange { key: key(random), end }
}

fn lease(random: &mut Random) -> LeaseId {
    1 + random.below(3) as LeaseId
}

fn some_put(random: &mut Random) -> PutRequest {
    let length = random.below(3);
    PutRequest {
        lease: if random.one_in(4) { lease(random) } else { 0 },
        prev_kv: random.one_in(3),
        ignore_value: random.one_in(12),
        ignore_lease: random.one_in(12),
        ..put(key(random), random.bytes(length))
    }
}

fn delete(random: &mut Random) -> DeleteRequest {
    DeleteRequest { range: range(random), prev_kv: random.one_in(3) }
}

fn read(random: &mut Random, revision: Revision) -> RangeRequest {
    use SortTarget::*;
    let mut old = |chances| if random.one_in(chances) { revision + 1 - random.below(9) as i64 } else { 0 };
    RangeRequest {
        revision: old(4),
        min_mod_revision: old(8),
        max_create_revision: old(8),
        range: range(random),
        limit: random.below(4) as i64,
        sort_order: pick(random, &[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        sort_target: pick(random, &[Key, Key, Version, Create, Mod, Value]),
        keys_only: random.one_in(4),
        count_only: random.one_in(8),
        ..RangeRequest::default()
    }
}

fn compare(random: &mut Random) -> Compare {
    use {CompareResult::*, CompareTarget::*};
    let targets = [Version(random.below(3) as i64), Create(0), Value(Bytes::new()), Lease(lease(random))];
    let (result, target) = (pick(random, &[Equal, Greater, Less, NotEqual]), pick(random, &targets));
    Compare { range: range(random), result, target }
}

fn txn(random: &mut Random, revision: Revision) -> TxnRequest {
    let branch = |random: &mut Random| {
        let count = random.below(4);
        let operation = |_| match random.below(10) {
            0..=3 => RequestOp::Put(some_put(random)),
            4 | 5 => RequestOp::Delete(delete(random)),
            6..=8 => RequestOp::Range(read(random, revision)),
            _ => RequestOp::Txn(txn(random, revision)),
        };
        (0..count).map(operation).collect()
    };
    let compare = (0..random.below(3)).map(|_| compare(random)).collect();
    TxnRequest { compare, success: branch(random), failure: branch(random) }
}

/// An operation for a store at `revision`.
pub fn operation(random: &mut Random, revision: Revision) -> Operation {
    match random.below(24) {
        0..=12 => Operation::Put(some_put(random)),
        13 => Operation::Delete(delete(random)),
        14..=18 => Operation::Txn(txn(random, revision)),
        19 | 20 => Operation::Compact { revision: revision - random.below(12) as Revision },
        21 | 22 => Operation::LeaseGrant { id: lease(random), ttl_seconds: 5 },
        _ => Operation::LeaseRevoke { id: lease(random) },
    }
}

/// Whether the operation concerns only the state that all stores share.
pub fn is_shared(operation: &Operation) -> bool {
    matches!(operation, Operation::Compact { .. } | Operation::LeaseGrant { .. })
}

/// The decision about an operation, from the keys that a whole store reads for its conditions.
pub fn decide(operation: &Operation, whole: &View<impl synod_storage::kv::Reader>) -> Decision {
    let read = |request: RangeRequest| (whole.range(&request).unwrap().kvs, request.range);
    let reads: Vec<_> = operation.conditions().into_iter().map(read).collect();
    Decision::of(operation, |range| &reads.iter().find(|(_, read)| read == range).unwrap().0)
}

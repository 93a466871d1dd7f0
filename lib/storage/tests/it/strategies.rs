//! Random operations on a few keys.

use bytes::Bytes;
use proptest::prelude::*;
use synod_storage::mvcc::*;

use crate::common;

fn key() -> impl Strategy<Value = Bytes> {
    // Zero bytes, and keys that are prefixes of others.
    prop::sample::select(vec!["a", "a\0", "a\0b", "ab", "b", "c\u{7f}"]).prop_map(Bytes::from)
}

pub fn range_of_keys() -> impl Strategy<Value = KeyRange> {
    let end = prop_oneof![Just(Bytes::new()), Just(Bytes::from_static(b"\0")), key()];
    (key(), end).prop_map(|(key, end)| KeyRange { key, end })
}

fn put() -> impl Strategy<Value = PutRequest> {
    let lease = prop_oneof![3 => Just(0), 2 => 1i64..4];
    (key(), "[xyz]{0,3}", lease)
        .prop_map(|(key, value, lease)| PutRequest { lease, ..common::put(key, value) })
}

fn delete() -> impl Strategy<Value = DeleteRequest> {
    range_of_keys().prop_map(|range| DeleteRequest { range, prev_kv: false })
}

fn txn() -> impl Strategy<Value = TxnRequest> {
    let branch = || {
        let operation = prop_oneof![put().prop_map(RequestOp::Put), delete().prop_map(RequestOp::Delete)];
        prop::collection::vec(operation, 0..4)
    };
    (key(), 0i64..12, branch(), branch()).prop_map(|(key, than, success, failure)| {
        let compare = Compare {
            range: KeyRange::key(key),
            result: CompareResult::Equal,
            target: CompareTarget::Mod(than),
        };
        TxnRequest { compare: vec![compare], success, failure }
    })
}

/// There are `puts` puts for twelve other operations. Compactions are below revision `revisions`.
pub fn operation(puts: u32, revisions: Revision) -> impl Strategy<Value = Operation> {
    prop_oneof![
        puts => put().prop_map(Operation::Put),
        3 => delete().prop_map(Operation::Delete),
        4 => txn()
            .prop_filter("a key twice", |txn| check_txn(txn, TXN_OPERATIONS_MAX, TXN_NESTING_MAX).is_ok())
            .prop_map(Operation::Txn),
        2 => (0..revisions).prop_map(|revision| Operation::Compact { revision }),
        2 => (1i64..4, 1i64..9).prop_map(|(id, ttl_seconds)| Operation::LeaseGrant { id, ttl_seconds }),
        1 => (1i64..4).prop_map(|id| Operation::LeaseRevoke { id }),
    ]
}

//! Random histories of a store, from a seed.

use bytes::Bytes;
use synod_storage::mvcc::*;

use crate::common::{self, Random};

/// One of sixty keys. Some are prefixes of others.
fn key(random: &mut Random) -> Bytes {
    let number = random.below(60);
    if number < 50 { format!("k/{number:02}").into() } else { format!("k/{:02}/more", number - 50).into() }
}

fn range(random: &mut Random) -> KeyRange {
    match random.below(8) {
        0 => KeyRange::prefix(format!("k/{}", random.below(5))),
        1 => KeyRange { key: key(random), end: key(random) },
        _ => KeyRange::key(key(random)),
    }
}

fn put(random: &mut Random) -> PutRequest {
    let bytes = if random.one_in(3) { random.below(3_000) } else { random.below(40) };
    // Some values can be compressed alone, and some much better with another.
    let value = match random.below(6) {
        0 => random.bytes(bytes / 4).repeat(4).into(),
        1..4 => random.similar_bytes(bytes),
        _ => random.bytes(bytes),
    };
    common::put(key(random), value)
}

/// A random operation on a store at `revision`.
pub fn operation(random: &mut Random, revision: Revision) -> Operation {
    match random.below(20) {
        0..13 => Operation::Put(put(random)),
        13..17 => Operation::Delete(DeleteRequest { range: range(random), prev_kv: random.one_in(2) }),
        17 => {
            let compare = Compare {
                range: KeyRange::key(key(random)),
                result: CompareResult::Greater,
                target: CompareTarget::Version(1),
            };
            let success = vec![RequestOp::Put(put(random))];
            let failure = vec![RequestOp::Delete(DeleteRequest { range: range(random), prev_kv: false })];
            Operation::Txn(TxnRequest { compare: vec![compare], success, failure })
        }
        _ => Operation::Compact { revision: revision - random.below(12) as Revision },
    }
}

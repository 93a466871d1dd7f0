//! The parts of an operation, applied by several stores, add up to the whole operation.

use synod_storage::{kv::MemoryKv, mvcc::*};

use super::operations::{decide, division, is_shared, operation};
use crate::common::{Random, apply};

/// In a divided keyspace all responses of a transaction have its revision.
fn set_revisions(txn: &mut TxnResponse, to: Revision) {
    for response in &mut txn.responses {
        match response {
            ResponseOp::Range { revision, .. }
            | ResponseOp::Put { revision, .. }
            | ResponseOp::Delete { revision, .. } => *revision = to,
            ResponseOp::Txn { revision, response } => {
                *revision = to;
                set_revisions(response, to);
            }
        }
    }
}

// Guarantee (shards): An operation has the same answer and the same events however the keys are
// divided.
#[test]
fn parts_give_the_answers_and_events_of_the_whole_operation() {
    for seed in 0..150 {
        let random = &mut Random::new(seed);
        let open = || Store::open(MemoryKv::new()).unwrap();
        let spans = division(random);
        let (mut whole, mut stores) = (open(), vec![open(); spans.len()]);
        for _ in 0..80 {
            let operation = operation(random, whole.revision());
            if is_shared(&operation) {
                stores.iter_mut().chain([&mut whole]).for_each(|store| drop(apply(store, &operation)));
                continue;
            }
            let (decision, index) = (decide(&operation, &whole.view()), whole.applied_index() + 1);
            let revision = whole.revision() + 1;
            let mut expected = apply(&mut whole, &operation);
            if let Ok(Outcome::Txn(txn)) = &mut expected.outcome {
                set_revisions(txn, revision);
            }
            if whole.revision() < revision {
                // Keep the revisions equal: a divided keyspace takes one in any case.
                whole.apply_parts(index + 1, &crate::common::delete_all(), None, &[], Events::Skip).unwrap();
                whole.flush().unwrap();
            }
            let (mut parts, mut events) = (Vec::new(), Vec::new());
            for (store, span) in stores.iter_mut().zip(spans.chunks(1)) {
                let applied =
                    store.apply_parts(index, &operation, Some(&decision), span, Events::Collect).unwrap();
                assert_eq!(applied.revision, revision);
                parts.push(applied.parts.map(|mut parts| parts.remove(0).results));
                events.extend(applied.events);
            }
            assert!(parts.iter().all(|part| part.as_ref().err() == parts[0].as_ref().err()));
            let parts: Result<Vec<_>, _> = parts.into_iter().collect();
            let found = parts.map(|parts| operation.outcome(revision, &decision.path, parts));
            assert_eq!(found, expected.outcome, "seed {seed}: {operation:?}");
            expected.events.sort_by(|a, b| a.kv.key.cmp(&b.kv.key));
            events.sort_by(|a, b| a.kv.key.cmp(&b.kv.key));
            assert_eq!(events, expected.events, "seed {seed}: {operation:?}");
        }
    }
}

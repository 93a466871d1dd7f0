//! The only copy of a store loses a block after a crash, and applies its log again.

use bytes::Bytes;
use synod_storage::{
    kv::{MemoryKv, Space, Span},
    mvcc::*,
};

use crate::common::{Random, apply, put, reading, sweep};

const KEYS: u64 = 16;
const LEASE: LeaseId = 1;

fn key(number: u64) -> Bytes {
    format!("k{number:02}").into()
}

fn get(store: &Store<MemoryKv>, key: &Bytes) -> Result<Option<KeyValue>, StoreError> {
    Ok(store.view().range(&reading(KeyRange::key(key.clone())))?.kvs.pop())
}

/// Mostly comparisons that hold, as from a client that has just read the key.
fn transaction(sound: &Store<MemoryKv>, random: &mut Random, depth: u32) -> TxnRequest {
    let compared = key(random.below(KEYS));
    let found = get(sound, &compared).unwrap().unwrap_or_default();
    let error = i64::from(random.one_in(5));
    let target = match random.below(5) {
        0 => CompareTarget::Version(found.version + error),
        1 => CompareTarget::Create(found.create_revision + error),
        2 => CompareTarget::Value(found.value),
        _ => CompareTarget::Mod(found.mod_revision + error),
    };
    let compare = Compare { range: KeyRange::key(compared.clone()), result: CompareResult::Equal, target };
    let success = match random.below(6) {
        0 if depth > 0 => RequestOp::Txn(transaction(sound, random, depth - 1)),
        1 => RequestOp::Delete(DeleteRequest { range: KeyRange::key(compared), prev_kv: false }),
        _ => RequestOp::Put(put(compared, random.bytes(4))),
    };
    let failure = random.one_in(2).then(|| RequestOp::Put(put(key(random.below(KEYS)), "failure")));
    TxnRequest { compare: vec![compare], success: vec![success], failure: failure.into_iter().collect() }
}

fn operation(sound: &Store<MemoryKv>, random: &mut Random) -> Operation {
    let first = random.below(KEYS);
    match random.below(16) {
        0 => Operation::Delete(DeleteRequest { range: KeyRange::key(key(first)), prev_kv: false }),
        1 => {
            let range = KeyRange { key: key(first), end: key(first + 1 + random.below(5)) };
            Operation::Delete(DeleteRequest { range, prev_kv: false })
        }
        2 => Operation::LeaseGrant { id: LEASE, ttl_seconds: 9 },
        3 if random.one_in(2) => Operation::LeaseRevoke { id: LEASE },
        3..6 => Operation::Put(PutRequest { lease: LEASE, ..put(key(first), random.bytes(4)) }),
        6..9 => Operation::Put(put(key(first), random.bytes(4))),
        _ => Operation::Txn(transaction(sound, random, 2)),
    }
}

/// Applies an operation as the last copy does, which never refuses one that it has applied before.
fn apply_again(store: &mut Store<MemoryKv>, operation: &Operation, first: FirstOutcome) -> bool {
    for tolerance in [Tolerance::Strict, Tolerance::LastCopy] {
        store.set_tolerance(tolerance);
        store.set_first_outcome(first);
        let applied = store.apply(store.applied_index() + 1, operation, Events::Collect);
        store.flush().unwrap();
        match applied {
            Ok(_) => return true,
            Err(error) => assert!(error.is_damage(), "{error}"),
        }
    }
    false
}

fn lose_keys(store: &mut Store<MemoryKv>, random: &mut Random) {
    let first = random.below(KEYS);
    store.engine_mut().damage_value(Space::Current, &key(random.below(KEYS)));
    let lost = Span { start: key(first), end: Some(key(first + 1 + random.below(4))) };
    store.engine_mut().damage_block(Space::Current, lost);
    store.engine().scrub();
    store.review_damage().unwrap();
}

/// A key that was created anew has lost its version and its creation, and nothing else.
fn assert_same(damaged: &Store<MemoryKv>, sound: &Store<MemoryKv>, since: Revision, seed: u64) {
    assert_eq!(damaged.revision(), sound.revision(), "seed {seed}");
    let has_late_events = damaged.has_range_tombstones() || sound.has_range_tombstones();
    let facts = |kv: KeyValue| KeyValue { version: 0, create_revision: 0, ..kv };
    for key in (0..KEYS).map(key) {
        match get(damaged, &key) {
            Ok(found) => assert_eq!(found.map(facts), get(sound, &key).unwrap().map(facts), "seed {seed}"),
            Err(error) => assert!(error.is_damage(), "seed {seed}: {error}"),
        }
        if has_late_events {
            continue;
        }
        let events = |store: &Store<MemoryKv>| {
            let page =
                store.view().history(&KeyRange::key(key.clone()), since, false, HistoryLimits::default());
            page.map(|page| page.events)
        };
        match events(damaged) {
            Ok(found) => assert_eq!(found, events(sound).unwrap(), "seed {seed}: a watch misses events"),
            Err(error) => {
                assert!(error.is_damage() || matches!(error, StoreError::Compacted { .. }), "{error}")
            }
        }
    }
    if let Ok(mut attached) = damaged.view().lease_keys(LEASE) {
        let expected = sound.view().lease_keys(LEASE).unwrap();
        // Only the lost version could tell whether a range tombstone has deleted it.
        attached.retain(|key| expected.contains(key) || get(damaged, key).is_ok());
        assert_eq!(attached, expected, "seed {seed}");
    }
}

/// Returns how many of 40 operations the damaged store has applied again.
fn replay(seed: u64, has_record: bool) -> usize {
    let mut random = Random::new(seed);
    let mut sound = Store::open(MemoryKv::new()).unwrap();
    // In every second run, range tombstones stay for some time.
    let sweep_period = if seed.is_multiple_of(2) { 1 } else { 20 };
    sound.set_range_tombstone_keys_min(2 + seed % 3);
    for _ in 0..40 {
        let operation = operation(&sound, &mut random);
        apply(&mut sound, &operation);
        if random.one_in(sweep_period) {
            sweep(&mut sound, 100);
        }
    }
    let mut damaged = sound.clone();
    let since = sound.revision() + 1;
    lose_keys(&mut damaged, &mut random);
    for count in 0..40 {
        let operation = operation(&sound, &mut random);
        let before = sound.revision();
        let applied = apply(&mut sound, &operation);
        let first = if !has_record {
            FirstOutcome::Unknown
        } else if applied.revision == before {
            FirstOutcome::Unchanged
        } else {
            FirstOutcome::of_change(&applied.outcome)
        };
        if !apply_again(&mut damaged, &operation, first) {
            assert_eq!(damaged.revision(), before, "seed {seed}");
            return count;
        }
        if random.one_in(sweep_period) {
            sweep(&mut sound, 100);
            damaged.set_tolerance(Tolerance::LastCopy);
            sweep(&mut damaged, 100);
        }
        assert_same(&damaged, &sound, since, seed);
    }
    40
}

// Guarantee (damage): With the record of their first outcomes, the only copy applies entries again
// as it did at first, although it has lost keys. A watch gets every event, or ends.
#[test]
fn a_replay_follows_the_first_outcomes() {
    for seed in 0..200 {
        assert_eq!(replay(seed, true), 40, "seed {seed}");
    }
}

// Guarantee (damage): Without that record, the only copy stops at the first entry whose outcome
// depends on lost data.
#[test]
fn a_replay_without_a_record_guesses_nothing() {
    let counts = Vec::from_iter((0..200).map(|seed| replay(seed, false)));
    assert!(counts.iter().any(|count| *count < 5) && counts.iter().any(|count| *count > 20), "{counts:?}");
}

// Guarantee (damage): A comparison never takes a lost key for an absent one.
#[test]
fn a_lost_key_is_not_created_by_a_transaction() {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    apply(&mut store, &Operation::Put(put("lock", "mine")));
    store.engine_mut().damage_block(Space::Current, Span::ALL);
    store.engine().scrub();
    store.review_damage().unwrap();
    let target = CompareTarget::Create(0);
    let compare = vec![Compare { range: KeyRange::key("lock"), result: CompareResult::Equal, target }];
    let txn =
        TxnRequest { compare, success: vec![RequestOp::Put(put("lock", "yours"))], failure: Vec::new() };
    store.set_tolerance(Tolerance::Refusing);
    let applied = store.apply(2, &Operation::Txn(txn), Events::Skip).unwrap();
    assert!(applied.outcome.is_err_and(|error| error.is_damage()));
    assert_eq!(store.revision(), 2);
}

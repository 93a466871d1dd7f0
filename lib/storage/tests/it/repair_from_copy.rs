//! The only copy loses values and blocks, goes on, and is repaired from an older copy of itself.

use bytes::Bytes;
use synod_storage::{
    kv::{Direction, MemoryKv, Reader, Space, Span},
    mvcc::*,
};

use crate::{
    common::{Random, apply, put, reading, sweep},
    repair::{apply_alone, compare, open, operation, repair_step, runs, unless_damaged},
};

/// Gives the store all that the copy has of its lost keys.
fn repair(store: &mut Store<MemoryKv>, copy: &Store<MemoryKv>, numbers: SubRevisions) -> Supplied {
    let mut total = Supplied::default();
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let supply = copy.view().supply(&store.lost_keys(&from), copy.revision()).unwrap();
        let supplied = store.take_supply(&supply, numbers).unwrap();
        total.restored += supplied.restored;
        total.obstacle = total.obstacle.or(supplied.obstacle);
        next = supply.spans.last().and_then(|span| span.end.clone());
    }
    total
}

/// Finds all damage, and does what the only copy does by itself.
fn settle(store: &mut Store<MemoryKv>) {
    for _ in 0..3 {
        store.engine().scrub();
        while repair_step(store, None) {}
        store.set_tolerance(Tolerance::LastCopy);
        while unless_damaged(store.compact_step(100)) == Some(Sweep::Unfinished) {}
        store.set_tolerance(Tolerance::Strict);
        store.retry_repairs(true);
    }
}

fn harm(store: &mut Store<MemoryKv>, space: Space, random: &mut Random) {
    let entries = store.engine().scan_heads(space, Span::ALL, Direction::Forward).map_while(Result::ok);
    let keys = Vec::from_iter(entries.map(|(key, _)| key));
    let at = random.below(keys.len() as u64 + 1) as usize;
    let start = keys.get(at).cloned().unwrap_or_default();
    if random.one_in(2) || !store.engine_mut().damage_value(space, &start) {
        let end = keys.get(at + 1 + random.below(8) as usize).cloned();
        // The first leaves no original, like one that cannot be opened.
        if random.one_in(4) {
            store.engine_mut().damage_block(space, Span { start, end });
        } else {
            store.engine_mut().make_unreadable(space, Span { start, end });
        }
    }
}

fn lose(store: &mut Store<MemoryKv>, start: &'static str, end: &'static str) {
    store.engine_mut().make_unreadable(Space::Current, Span { start: start.into(), end: Some(end.into()) });
    settle(store);
}

fn read(store: &Store<MemoryKv>, key: impl Into<Bytes>) -> Option<Option<KeyValue>> {
    unless_damaged(store.view().range(&reading(KeyRange::key(key.into())))).map(|mut found| found.kvs.pop())
}

fn puts(keys: &[&'static str]) -> Operation {
    let success = keys.iter().map(|key| RequestOp::Put(put(*key, format!("first of {key}")))).collect();
    Operation::Txn(TxnRequest { success, ..TxnRequest::default() })
}

// Guarantee (damage): A current copy gives a single store back all its keys, with the same hash and
// the same size.
#[test]
fn a_current_copy_repairs_all_keys() {
    let mut restored = 0;
    for seed in runs(150) {
        let mut random = Random::new(seed);
        let [mut store, mut sound] = [(); 2].map(|()| open(MemoryKv::new()));
        sound.hold_sweep("test", Some(0));
        for index in 0..120 {
            let operation = operation(&mut random, sound.revision(), 8);
            assert_eq!(apply(&mut store, &operation), apply(&mut sound, &operation), "seed {seed}");
            if index % 30 == 29 {
                sweep(&mut store, 100);
                harm(&mut store, Space::Current, &mut random);
                settle(&mut store);
                restored += repair(&mut store, &sound, SubRevisions::Same).restored;
                settle(&mut store);
                assert_eq!(store.damage(), Damage::default(), "seed {seed}");
                sweep(&mut sound, 100);
                assert!(compare(&store.view(), &sound.view(), &mut random), "seed {seed}");
            }
        }
        sound.hold_sweep("test", None);
        for store in [&mut store, &mut sound] {
            sweep(store, 100);
            while store.count_step(1_000).unwrap() == Sweep::Unfinished {}
        }
        assert_eq!(store.quota_bytes(), sound.quota_bytes(), "seed {seed}");
    }
    assert!(restored > 500, "expected many repairs, found {restored}");
}

// Guarantee (damage): An older copy brings back no older value and no deleted key, whatever the
// damaged store has done meanwhile.
#[test]
fn an_older_copy_gives_no_wrong_key() {
    let mut restored = 0;
    for seed in runs(600) {
        let mut random = Random::new(seed);
        let [mut store, mut sound, mut copy] = [(); 3].map(|()| open(MemoryKv::new()));
        let copied = 60 - random.below(20);
        for index in 0..80 {
            let operation = match operation(&mut random, store.revision(), 8) {
                // A damaged store refuses or changes these.
                Operation::Txn(_) | Operation::Put(PutRequest { ignore_value: true, .. }) => continue,
                operation => operation,
            };
            if index < copied {
                apply(&mut copy, &operation);
            }
            apply(&mut sound, &operation);
            apply_alone(&mut store, &operation);
            if index >= 55 && random.one_in(10) {
                let space =
                    [Space::Current, Space::Current, Space::Log, Space::LeaseKey][random.below(4) as usize];
                harm(&mut store, space, &mut random);
            }
            if random.one_in(4) {
                settle(&mut store);
            }
            if store.is_damaged() && index < copied {
                // The copy has its primary's revisions, and from here on these may differ.
                break;
            }
        }
        settle(&mut store);
        restored += repair(&mut store, &copy, SubRevisions::MayDiffer).restored;
        let content = |found: Option<KeyValue>| found.map(|kv| (kv.value, kv.lease));
        for key in (0..24).map(|number| format!("k{number:02}")) {
            if let Some(found) = read(&store, key.clone()) {
                assert_eq!(content(found), content(read(&sound, key.clone()).unwrap()), "seed {seed}, {key}");
            }
        }
    }
    assert!(restored > 100, "expected many repairs, found {restored}");
}

#[test]
fn changes_since_the_copy_come_from_the_original_although_they_are_compacted() {
    let [mut store, mut copy] = [(); 2].map(|()| open(MemoryKv::new()));
    apply(&mut copy, &puts(&["changed", "deleted", "kept"]));
    apply(&mut store, &puts(&["changed", "deleted", "kept"]));
    apply(&mut store, &Operation::Put(put("changed", "second")));
    apply(&mut store, &Operation::Delete(DeleteRequest { range: KeyRange::key("deleted"), prev_kv: false }));
    apply(&mut store, &Operation::Put(put("created", "first")));
    lose(&mut store, "a", "z");
    apply_alone(&mut store, &Operation::Put(put("later", "first")));
    let revision = store.revision();
    apply_alone(&mut store, &Operation::Compact { revision });
    settle(&mut store);

    assert_eq!(repair(&mut store, &copy, SubRevisions::Same), Supplied { restored: 2, obstacle: None });
    let value = |key: &'static str| read(&store, key).map(|found| found.map(|kv| kv.value));
    assert_eq!(value("changed"), Some(Some("second".into())));
    assert_eq!(value("kept"), Some(Some("first of kept".into())));
    assert_eq!(value("deleted"), Some(None));
    // A first version is nowhere but in the lost block.
    assert_eq!(
        store.lost_keys(&Bytes::new()),
        [Span { start: "created".into(), end: Some("created\0".into()) }]
    );
}

// Guarantee (damage): A lost key that was deleted is not missing from a snapshot.
#[test]
fn a_snapshot_lacks_only_history_after_a_lost_key_was_deleted() {
    let mut store = open(MemoryKv::new());
    apply(&mut store, &puts(&["lost", "sound"]));
    lose(&mut store, "lost", "lost\0");
    apply_alone(
        &mut store,
        &Operation::Delete(DeleteRequest { range: KeyRange::key("lost"), prev_kv: false }),
    );
    let (saved, left_out) = store.view().salvage(MemoryKv::new()).unwrap();
    assert_eq!(left_out, ["the history before revision 3"]);
    assert_eq!(saved.view().range(&reading(KeyRange::all())).unwrap().count, 1);
}

// Guarantee (damage): A put ends the loss of a single key, but not that of a range.
#[test]
fn a_put_closes_only_a_gap_of_its_own_key() {
    let mut store = open(MemoryKv::new());
    apply(&mut store, &puts(&["lost", "range", "range2", "sound"]));
    lose(&mut store, "lost", "lost\0");
    lose(&mut store, "range", "range3");
    apply_alone(&mut store, &puts(&["lost", "range"]));
    let left = Vec::from_iter(store.lost_keys(&Bytes::new()).into_iter().map(|span| span.start));
    assert_eq!(left, ["range"]);
    let before_range = KeyRange::prefix("l");
    assert_eq!(store.view().range(&reading(before_range)).unwrap().count, 1);
}

#[test]
fn further_damage_elsewhere_does_not_hide_what_became_of_the_keys() {
    let [mut store, mut copy] = [(); 2].map(|()| open(MemoryKv::new()));
    apply(&mut copy, &puts(&["b", "c", "d", "x"]));
    apply(&mut store, &puts(&["b", "c", "d", "x"]));
    lose(&mut store, "a", "e");
    apply_alone(&mut store, &Operation::Put(put("b", "second")));
    apply_alone(&mut store, &Operation::Delete(DeleteRequest { range: KeyRange::key("c"), prev_kv: false }));
    lose(&mut store, "w", "y");
    assert_eq!(repair(&mut store, &copy, SubRevisions::Same), Supplied { restored: 2, obstacle: None });
    let keys = store.view().range(&reading(KeyRange::all())).unwrap().kvs;
    assert_eq!(Vec::from_iter(keys.into_iter().map(|kv| kv.value)), ["second", "first of d", "first of x"]);
}

#[test]
fn a_copy_from_before_the_compaction_closes_no_gap() {
    let [mut store, mut copy] = [(); 2].map(|()| open(MemoryKv::new()));
    apply(&mut copy, &puts(&["deleted"]));
    apply(&mut store, &puts(&["deleted"]));
    apply(&mut store, &Operation::Delete(DeleteRequest { range: KeyRange::key("deleted"), prev_kv: false }));
    apply(&mut store, &puts(&["other"]));
    apply(&mut store, &Operation::Compact { revision: 4 });
    sweep(&mut store, 100);
    lose(&mut store, "a", "z");
    let refused = Supplied { restored: 0, obstacle: Some(SupplyObstacle::UnknownChanges) };
    assert_eq!(repair(&mut store, &copy, SubRevisions::Same), refused);
}

#[test]
fn versions_that_the_copy_has_numbered_differently_keep_their_own_history() {
    for is_compacted in [false, true] {
        let [mut store, mut copy] = [(); 2].map(|()| open(MemoryKv::new()));
        apply(&mut store, &puts(&["a", "b", "c"]));
        apply(&mut copy, &puts(&["a", "c", "b"]));
        for store in [&mut store, &mut copy] {
            apply(store, &puts(&["x"]));
            apply(store, &Operation::Compact { revision: if is_compacted { 3 } else { 1 } });
            sweep(store, 100);
        }
        lose(&mut store, "b", "c");
        assert_eq!(repair(&mut store, &copy, SubRevisions::MayDiffer).restored, 1);
        apply(&mut store, &Operation::Put(put("b", "second")));
        apply(&mut store, &Operation::Put(put("c", "second")));
        let past = store.view().range(&RangeRequest { revision: 3, ..reading(KeyRange::all()) }).unwrap();
        assert_eq!(past.kvs, copy.view().range(&reading(KeyRange::all())).unwrap().kvs);
    }
}

#[test]
fn a_supply_from_the_future_is_refused() {
    let [mut store, mut copy] = [(); 2].map(|()| open(MemoryKv::new()));
    apply(&mut copy, &puts(&["a"]));
    lose(&mut store, "a", "z");
    let supply = copy.view().supply(&[Span::ALL], copy.revision()).unwrap();
    assert!(matches!(store.take_supply(&supply, SubRevisions::Same), Err(StoreError::Snapshot(_))));
}

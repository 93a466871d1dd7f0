//! The size that a quota counts. The models compare it with a recount after all kinds of changes.

use bytes::Bytes;
use proptest::prelude::*;
use synod_storage::{
    kv::{Batch, Kv as _, MemoryKv, Reader as _, Space, Span},
    mvcc::*,
};

use crate::{
    common::{apply, kept_size, put, recount, sweep},
    strategies::operation,
};

/// The key of the size in `Meta`.
const SIZE_KEY: Bytes = Bytes::from_static(&[4]);
/// What a version of these tests counts.
const VERSION_BYTES: u64 = 32 + 5 + 100;

fn write(store: &mut Store<MemoryKv>, keys: std::ops::Range<u64>) {
    keys.for_each(|key| drop(apply(store, &Operation::Put(put(format!("{key:05}"), vec![0; 100])))));
}

/// The store as an older program leaves it, which never touches the entry of the size.
fn reopen_with_size(store: Store<MemoryKv>, size: Option<Bytes>) -> Store<MemoryKv> {
    let (mut engine, mut batch) = (store.into_engine(), Batch::default());
    batch.push(Space::Meta, SIZE_KEY, size);
    engine.write(batch).unwrap();
    Store::open(engine).unwrap()
}

// Guarantee (store): Compacted history that waits for its removal does not add to the size that the
// quota counts.
#[test]
fn new_data_takes_the_place_of_compacted_history() {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    (0..3).for_each(|_| write(&mut store, 0..10));
    assert_eq!(store.quota_bytes(), 30 * VERSION_BYTES);
    let revision = store.revision();
    apply(&mut store, &Operation::Compact { revision });
    store.hold_sweep("a test", Some(0));
    sweep(&mut store, 3);
    write(&mut store, 0..10);
    assert_eq!(store.quota_bytes(), 30 * VERSION_BYTES);
    store.hold_sweep("a test", None);
    let mut unswept = store.clone();
    sweep(&mut store, 3);
    assert_eq!(store.quota_bytes(), 20 * VERSION_BYTES);
    write(&mut unswept, 0..90);
    assert_eq!(unswept.quota_bytes(), 100 * VERSION_BYTES, "the quota holds even if the sweep never comes");
}

#[test]
fn a_step_of_the_sweep_reads_a_bounded_number_of_bytes() {
    let (mut store, large) = (Store::open(MemoryKv::new()).unwrap(), Bytes::from(vec![0; 1 << 20]));
    for value in [large, Bytes::new()] {
        (0..20).for_each(|key| drop(apply(&mut store, &Operation::Put(put(key.to_string(), value.clone())))));
    }
    let revision = store.revision();
    apply(&mut store, &Operation::Compact { revision });
    assert_eq!(store.compact_step(1_000), Ok(Sweep::Unfinished));
    assert_eq!(store.quota_bytes() >> 20, 12);
}

#[test]
fn the_long_bounds_of_a_deletion_do_not_enlarge_a_snapshot() {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    store.set_range_tombstone_keys_min(1);
    write(&mut store, 0..3);
    let range = Span { start: "00001".into(), end: Some(vec![b'z'; 1 << 20].into()) }.into();
    apply(&mut store, &Operation::Delete(DeleteRequest { range, prev_kv: false }));
    assert!(store.has_range_tombstones());
    let chunk = store.view().snapshot_chunk(&SnapshotCursor::default(), 1 << 20).unwrap();
    assert!(chunk.bytes.len() < 100_000, "found {} bytes", chunk.bytes.len());
    assert_eq!(
        store.view().range(&RangeRequest { range: KeyRange::all(), ..Default::default() }).unwrap().count,
        1
    );
}

// Guarantee (store): A store that an older version has changed is counted again, while it serves.
#[test]
fn a_stale_size_is_noticed_and_counted_again_in_steps() {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    write(&mut store, 0..10);
    let stale = store.engine().get(Space::Meta, &SIZE_KEY).unwrap();
    assert!(stale.is_some());
    write(&mut store, 0..3_000);
    assert!(!Store::open(store.engine().clone()).unwrap().is_counting(), "a restart needs no count");
    for size in [stale, None] {
        let mut store = reopen_with_size(store.clone(), size);
        assert!(store.is_counting(), "the start must not wait for all of it");
        write(&mut store, 0..1);
        assert!(Store::open(store.engine().clone()).unwrap().is_counting(), "no partial sum is stored");
        while store.count_step(100).unwrap() == Sweep::Unfinished {}
        store.flush().unwrap();
        assert_eq!([store.quota_bytes(), kept_size(&store)], [3_011 * VERSION_BYTES; 2]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, ..ProptestConfig::default() })]

    #[test]
    fn changes_during_a_count_are_counted_once(
        before in prop::collection::vec(operation(8, 30), 0..20),
        during in prop::collection::vec((operation(8, 30), 1usize..20), 0..40),
    ) {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        // The first step ends among the keys of the operations, which come after these.
        let filler = (0..4_095).map(|key| RequestOp::Put(put(format!("{key:05}"), ""))).collect();
        apply(&mut store, &Operation::Txn(TxnRequest { success: filler, ..TxnRequest::default() }));
        before.iter().for_each(|operation| drop(apply(&mut store, operation)));
        let mut store = reopen_with_size(store, None);
        for (operation, changes) in during {
            apply(&mut store, &operation);
            store.compact_step(changes * 200).unwrap();
            store.count_step(changes).unwrap();
        }
        while store.count_step(1_000).unwrap() == Sweep::Unfinished {}
        sweep(&mut store, 1_000);
        prop_assert_eq!(store.quota_bytes(), recount(&store.view()));

        let (view, mut by_age) = (store.view(), [0; 2]);
        view.visit_sizes(&mut |_, bytes, is_history| by_age[usize::from(is_history)] += bytes as u64).unwrap();
        let all = view.range(&RangeRequest { range: KeyRange::all(), ..RangeRequest::default() }).unwrap();
        let present: usize = all.kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 32).sum();
        let without_leases = store.quota_bytes() - 24 * view.leases().unwrap().len() as u64;
        prop_assert_eq!(by_age, [present as u64, without_leases - present as u64]);
    }
}

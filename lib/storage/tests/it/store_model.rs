//! Compares the store with a very simple model: a list of all changes.
//!
//! Random operations are applied to several stores that differ in what must not matter: the size of
//! flushes, power cuts with replay, the progress of physical compaction, a snapshot transfer in
//! between, and the engine. All must give the model's answers and the same hashes.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_storage::{
    kv::{MemoryKv, MemorySnapshot},
    mvcc::*,
};

use crate::{
    common::{kept_size, reading, recount, sweep, transfer},
    strategies::{operation, range_of_keys},
};

/// The model: every change, in order.
#[derive(Default)]
struct Model {
    changes: Vec<Event>,
    live: BTreeMap<Bytes, KeyValue>,
    leases: BTreeMap<LeaseId, i64>,
    revision: Revision,
    compacted: Revision,
}

impl Model {
    fn new() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    fn apply(&mut self, operation: &Operation) -> Result<Vec<Event>, StoreError> {
        let main = self.revision + 1;
        let mut events = Vec::new();
        let before = self.live.clone();
        match operation {
            Operation::Put(put) => self.put(main, put, &mut events)?,
            Operation::Delete(delete) => self.delete(main, &delete.range, &mut events),
            Operation::Txn(txn) => {
                let compare = &txn.compare[0];
                let CompareTarget::Mod(than) = compare.target else {
                    panic!("the model compares mod revisions")
                };
                let holds = self.live.get(&compare.range.key).map_or(0, |kv| kv.mod_revision) == than;
                for operation in if holds { &txn.success } else { &txn.failure } {
                    match operation {
                        RequestOp::Put(put) => self.put(main, put, &mut events)?,
                        RequestOp::Delete(delete) => self.delete(main, &delete.range, &mut events),
                        _ => panic!("the model knows puts and deletes"),
                    }
                }
            }
            Operation::Compact { revision } => {
                let (requested, compacted, current) = (*revision, self.compacted, self.revision);
                if requested <= compacted {
                    return Err(StoreError::Compacted { requested, compacted });
                }
                if requested > current {
                    return Err(StoreError::FutureRevision { requested, current });
                }
                self.compacted = requested;
            }
            Operation::LeaseGrant { id, ttl_seconds } => {
                if self.leases.contains_key(id) {
                    return Err(StoreError::LeaseExists(*id));
                }
                self.leases.insert(*id, *ttl_seconds);
            }
            Operation::LeaseRevoke { id } => {
                if self.leases.remove(id).is_none() {
                    return Err(StoreError::LeaseNotFound(*id));
                }
                for key in self.lease_keys(*id) {
                    self.delete(main, &KeyRange::key(key), &mut events);
                }
            }
        }
        if !events.is_empty() {
            self.revision = main;
        }
        for event in &mut events {
            // The version before the revision, even if the operation changed the key twice.
            let creates = event.kv.create_revision == event.kv.mod_revision;
            event.prev_kv = before.get(&event.kv.key).filter(|_| !creates).cloned();
        }
        self.changes.extend(events.iter().cloned());
        Ok(events)
    }

    fn put(&mut self, main: Revision, put: &PutRequest, events: &mut Vec<Event>) -> Result<(), StoreError> {
        if put.lease != 0 && !self.leases.contains_key(&put.lease) {
            return Err(StoreError::LeaseNotFound(put.lease));
        }
        let prev_kv = self.live.get(&put.key).cloned();
        let kv = KeyValue {
            key: put.key.clone(),
            value: put.value.clone(),
            create_revision: prev_kv.as_ref().map_or(main, |kv| kv.create_revision),
            mod_revision: main,
            version: prev_kv.as_ref().map_or(0, |kv| kv.version) + 1,
            lease: put.lease,
        };
        self.live.insert(put.key.clone(), kv.clone());
        events.push(Event { kind: EventKind::Put, kv, prev_kv });
        Ok(())
    }

    fn delete(&mut self, main: Revision, range: &KeyRange, events: &mut Vec<Event>) {
        let keys: Vec<Bytes> = self.live.keys().filter(|key| range.contains(key)).cloned().collect();
        for key in keys {
            let prev_kv = self.live.remove(&key);
            let kv = KeyValue { key, mod_revision: main, ..KeyValue::default() };
            events.push(Event { kind: EventKind::Delete, kv, prev_kv });
        }
    }

    fn lease_keys(&self, id: LeaseId) -> Vec<Bytes> {
        self.live.values().filter(|kv| kv.lease == id).map(|kv| kv.key.clone()).collect()
    }

    /// The size for the quota: the versions that the compaction has left, and the changes since.
    fn quota_bytes(&self) -> u64 {
        let old = self.at(self.compacted, &KeyRange::all());
        let old = old.iter().filter(|kv| kv.mod_revision < self.compacted);
        let new = self.changes.iter().map(|event| &event.kv).filter(|kv| kv.mod_revision >= self.compacted);
        let versions = old.chain(new).map(|kv| 32 + kv.key.len() + kv.value.len());
        (versions.sum::<usize>() + 24 * self.leases.len()) as u64
    }

    fn at(&self, revision: Revision, range: &KeyRange) -> Vec<KeyValue> {
        let mut state = BTreeMap::new();
        for event in self.changes.iter().filter(|event| event.kv.mod_revision <= revision) {
            match event.kind {
                EventKind::Put => state.insert(event.kv.key.clone(), event.kv.clone()),
                EventKind::Delete => state.remove(&event.kv.key),
            };
        }
        state.into_values().filter(|kv| range.contains(&kv.key)).collect()
    }

    fn history(&self, from: Revision, range: &KeyRange) -> Vec<Event> {
        let relevant = |event: &&Event| event.kv.mod_revision >= from && range.contains(&event.kv.key);
        let visible = |event: &Event| {
            let mut event = event.clone();
            if event.kv.mod_revision <= self.compacted {
                event.prev_kv = None;
            }
            event
        };
        self.changes.iter().filter(relevant).map(visible).collect()
    }
}

/// An event between two operations.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    Flush,
    Persist,
    Sweep(usize),
    Crash(usize),
    Transfer(usize),
    None,
}

fn trouble() -> impl Strategy<Value = Trouble> {
    prop_oneof![
        4 => Just(Trouble::Flush),
        1 => Just(Trouble::Persist),
        3 => (1usize..4).prop_map(Trouble::Sweep),
        1 => (0usize..6).prop_map(Trouble::Crash),
        1 => (1usize..200).prop_map(Trouble::Transfer),
        6 => Just(Trouble::None),
    ]
}

/// Applies all operations with such events in between. Operations that a crash loses are applied
/// again.
fn run_troubled(
    operations: &[Operation],
    troubles: &[Trouble],
    range_tombstone_keys_min: u64,
) -> Store<MemoryKv> {
    let open = |engine| {
        let mut store = Store::open(engine).unwrap();
        store.set_range_tombstone_keys_min(range_tombstone_keys_min);
        store
    };
    let mut store = open(MemoryKv::new());
    let mut troubles = troubles.iter().copied();
    while (store.applied_index() as usize) < operations.len() {
        let index = store.applied_index() + 1;
        store.apply(index, &operations[index as usize - 1], Events::Skip).unwrap();
        store.set_meta(b"last", Some(index.to_string().into()));
        match troubles.next().unwrap_or(Trouble::None) {
            Trouble::None => {}
            Trouble::Flush => store.flush().unwrap(),
            Trouble::Persist => {
                store.flush().unwrap();
                assert_eq!(store.persist().unwrap(), index);
            }
            Trouble::Sweep(changes) => {
                store.compact_step(changes).unwrap();
                store.flush().unwrap();
                assert_eq!(kept_size(&store), recount(&store.view()));
            }
            Trouble::Crash(keep) => {
                let persisted = store.persisted_index();
                let mut engine = store.into_engine();
                engine.crash(keep);
                store = open(engine);
                assert!(store.applied_index() >= persisted);
            }
            Trouble::Transfer(bytes) => {
                store.flush().unwrap();
                store = transfer(&store.view(), open(MemoryKv::new()), bytes);
            }
        }
        let applied = store.applied_index();
        let last = (applied > 0).then(|| Bytes::from(applied.to_string()));
        assert_eq!(store.meta(b"last").unwrap(), last, "the owner's entries go with the operations");
    }
    store.flush().unwrap();
    store
}

/// Reads the keys and the count of a range in pages of all sizes. A single key needs no pages.
fn in_pages(view: &View<MemorySnapshot>, request: &RangeRequest) -> (Vec<KeyValue>, i64) {
    let count = view.range_total(request).unwrap().count;
    if !request.is_pageable() {
        return (view.range(request).unwrap().kvs, count);
    }
    let (mut kvs, mut cursor) = (Vec::new(), Some(RangeCursor::default()));
    while let Some(at) = cursor {
        let page = view.range_page(request, &at, kvs.len() * 40).unwrap();
        assert!(!page.kvs.is_empty() || page.next.is_none(), "only the last page may be empty");
        kvs.extend(page.kvs);
        cursor = page.next;
    }
    (kvs, count)
}

/// Lists the range one key at a time from both ends, with and without a cache of counts.
fn check_limits(view: &View<MemorySnapshot>, request: &RangeRequest, kvs: &[KeyValue]) {
    let page = |kv: Option<&KeyValue>, count: usize| {
        Ok(RangeResponse { kvs: kv.cloned().into_iter().collect(), more: count > 1, count: count as i64 })
    };
    let mut request = RangeRequest { limit: 1, ..request.clone() };
    let backward = RangeRequest { sort_order: SortOrder::Descend, ..request.clone() };
    assert_eq!(view.range(&backward), page(kvs.last(), kvs.len()), "{backward:?}");
    let cached = view.clone().with_count_cache(Default::default());
    for (listed, kv) in kvs.iter().enumerate() {
        for view in [view, &cached] {
            assert_eq!(view.range(&request), page(Some(kv), kvs.len() - listed), "{request:?}");
        }
        request.range.key = [&kv.key[..], &[0]].concat().into();
    }
}

/// Compares all reads with the model. Events may be late while there are range tombstones.
fn check_reads(store: &Store<MemoryKv>, model: &Model, ranges: &[KeyRange]) {
    let (view, has_tombstones) = (&store.view(), store.has_range_tombstones());
    assert_eq!((view.revision(), view.compacted()), (model.revision, model.compacted));
    for range in ranges {
        for revision in model.compacted.max(1)..=model.revision {
            let request = RangeRequest { revision, ..reading(range.clone()) };
            let kvs = model.at(revision, range);
            let count = kvs.len() as i64;
            assert_eq!(in_pages(view, &request), (kvs.clone(), count), "in pages at {revision}");
            check_limits(view, &request, &kvs);
            assert_eq!(view.range(&request), Ok(RangeResponse { kvs, more: false, count }), "at {revision}");
            let counted = view.range(&RangeRequest { count_only: true, ..request }).unwrap();
            assert_eq!((counted.count, counted.kvs.len()), (count, 0));
        }
        for from in model.compacted.max(1)..=model.revision + 1 {
            let page = view.history(range, from, true, HistoryLimits::default()).unwrap();
            let mut expected = model.history(from, range);
            expected.retain(|event| event.kv.mod_revision < page.next_revision);
            assert_eq!(page.events, expected, "from {from} to {}", page.next_revision);
            let end = model.revision + 1;
            let is_late = has_tombstones && (from..end).contains(&page.next_revision);
            assert!(page.next_revision == end || is_late, "history ends at {}", page.next_revision);
        }
    }
    for id in 1..4 {
        assert_eq!(view.lease_keys(id).unwrap(), model.lease_keys(id));
        let next = |from: &[u8]| view.first_lease_key(id, from).unwrap();
        let sought = std::iter::successors(next(b""), |key| next(&[key, &[0; 1][..]].concat()));
        assert_eq!(sought.collect::<Vec<_>>(), model.lease_keys(id));
        assert_eq!(next(&[0xff; 70_000]), None);
        assert_eq!(view.lease_ttl_seconds(id).unwrap(), model.leases.get(&id).copied());
    }
    assert_eq!(view.leases().unwrap(), model.leases.clone().into_iter().collect::<Vec<_>>());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    // Guarantee (store): Reads, writes, transactions, leases and history behave like a simple model
    // of etcd. This includes exact counts, compaction, large deletions and the size for the quota.
    #[test]
    fn every_store_is_the_model(
        operations in prop::collection::vec(operation(8, 30), 1..40),
        troubles in prop::collection::vec(trouble(), 0..80),
        ranges in prop::collection::vec(range_of_keys(), 3),
        pages in (1usize..5, 1usize..40, 1usize..6),
        range_tombstone_keys_min in 1u64..5,
    ) {
        let mut model = Model::new();
        let mut calm = Store::open(MemoryKv::new()).unwrap();
        calm.set_range_tombstone_keys_min(range_tombstone_keys_min);
        for (index, operation) in operations.iter().enumerate() {
            let applied = calm.apply(index as u64 + 1, operation, Events::Collect).unwrap();
            calm.set_meta(b"last", Some((index + 1).to_string().into()));
            match model.apply(operation) {
                Ok(events) => {
                    prop_assert!(applied.outcome.is_ok(), "{:?}", applied.outcome);
                    match applied.later {
                        Some(range) => prop_assert!(events.iter().all(|event| range.contains(&event.kv.key))),
                        None => prop_assert_eq!(applied.events, events),
                    }
                }
                Err(error) => {
                    // The model does not undo; the drawn transactions fail before they change
                    // anything, or not at all.
                    model.live = model.at(model.revision, &KeyRange::all())
                        .into_iter().map(|kv| (kv.key.clone(), kv)).collect();
                    prop_assert_eq!(applied.outcome, Err(error));
                    prop_assert_eq!(applied.events, vec![]);
                }
            }
            prop_assert_eq!(applied.revision, model.revision);
        }
        calm.flush().unwrap();
        let mut troubled = run_troubled(&operations, &troubles, range_tombstone_keys_min);
        let ranges = [&ranges[..], &[KeyRange::all()]].concat();
        prop_assert_eq!(calm.view().hash(), troubled.view().hash());
        for revision in model.compacted.max(1)..=model.revision {
            prop_assert_eq!(calm.view().hash_kv(revision), troubled.view().hash_kv(revision));
        }

        // Once all range tombstones are expanded, history has their events.
        for store in [&mut calm, &mut troubled] {
            let hash = store.view().hash();
            check_reads(store, &model, &ranges);
            while store.has_range_tombstones() {
                store.compact_step(1).unwrap();
                check_reads(store, &model, &ranges);
            }
            prop_assert_eq!(store.view().hash(), hash);
        }

        // Sweeping to the end changes no answer, and a second sweep does nothing.
        let mut swept = troubled.clone();
        sweep(&mut swept, 2);
        check_reads(&swept, &model, &ranges);
        prop_assert_eq!(swept.view().hash(), calm.view().hash());
        prop_assert_eq!(swept.quota_bytes(), model.quota_bytes());

        // Pages of any size contain whole revisions, each once.
        let (events_max, bytes_max, changes_max) = pages;
        let limits = HistoryLimits { events_max, bytes_max, changes_max };
        let (mut from, mut events) = (model.compacted.max(1), Vec::new());
        while from <= model.revision {
            let page = calm.view().history(&ranges[0], from, true, limits).unwrap();
            prop_assert!(page.next_revision > from);
            prop_assert!(page.events.iter().all(|event| (from..page.next_revision).contains(&event.kv.mod_revision)));
            from = page.next_revision;
            events.extend(page.events);
        }
        prop_assert_eq!(events, model.history(model.compacted.max(1), &ranges[0]));
    }
}

/// The engine on disk against the one in memory, with few cases, since each opens real files.
#[cfg(feature = "disk")]
mod disk {
    use synod_storage::kv::{FjallKv, FjallOptions};

    use super::*;

    fn open(directory: &tempfile::TempDir) -> Store<FjallKv> {
        let options = FjallOptions { layer_bytes: 1 << 10, ..FjallOptions::default() };
        let mut store = Store::open(FjallKv::open(directory.path(), options).unwrap()).unwrap();
        store.set_range_tombstone_keys_min(2);
        store
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 6, ..ProptestConfig::default() })]

        // Guarantee (store): The simulated engine and the on-disk engine behave the same.
        #[test]
        fn the_engine_makes_no_difference(
            operations in prop::collection::vec(operation(8, 30), 1..40),
            flush_every in 1usize..8,
            chunk_bytes_max in 1usize..300,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let mut store = open(&directory);
            let mut memory = Store::open(MemoryKv::new()).unwrap();
            memory.set_range_tombstone_keys_min(2);
            for (index, operation) in (1..).zip(&operations) {
                let applied = store.apply(index, operation, Events::Collect).unwrap();
                prop_assert_eq!(applied, memory.apply(index, operation, Events::Collect).unwrap());
                if (index as usize).is_multiple_of(flush_every) {
                    store.flush().unwrap();
                }
                if index.is_multiple_of(16) {
                    store.flush().unwrap();
                    store.persist().unwrap();
                    drop(store);
                    store = open(&directory);
                    prop_assert_eq!(store.applied_index(), index);
                }
                store.compact_step(1).unwrap();
            }
            store.flush().unwrap();
            memory.flush().unwrap();
            prop_assert_eq!(store.view().hash(), memory.view().hash());

            let elsewhere = tempfile::tempdir().unwrap();
            let copy = transfer(&store.view(), open(&elsewhere), chunk_bytes_max);
            prop_assert_eq!(copy.view().hash(), memory.view().hash());
            drop(copy);
            prop_assert_eq!(open(&elsewhere).view().hash(), memory.view().hash());
        }
    }
}

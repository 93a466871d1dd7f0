//! Single cases of copies: holds, refusals and the shared state.

use synod_storage::{
    kv::{MemoryKv, Space, Span},
    mvcc::*,
};

use crate::common::{apply, delete_all, put, sweep};

static ALL: Span = Span::ALL;

/// A store with all keys and one with none, which apply the same log.
struct Pair {
    source: Store<MemoryKv>,
    receiver: Store<MemoryKv>,
}

impl Pair {
    fn with_keys(keys: usize) -> Self {
        let store = Store::open(MemoryKv::new()).unwrap();
        let mut pair = Self { source: store.clone(), receiver: store };
        (0..keys).for_each(|key| pair.apply(&Operation::Put(put(format!("{key:03}"), "value"))));
        pair
    }

    fn apply(&mut self, operation: &Operation) {
        for (store, spans) in [(&mut self.source, &[Span::ALL][..]), (&mut self.receiver, &[])] {
            store.apply_parts(store.applied_index() + 1, operation, None, spans, Events::Skip).unwrap();
            store.flush().unwrap();
        }
    }

    fn compact(&mut self) {
        for store in [&mut self.source, &mut self.receiver] {
            apply(store, &Operation::Compact { revision: store.revision() });
            sweep(store, 7);
        }
    }

    fn copy(&mut self, cursor: &CopyCursor) -> Result<CopyCursor, StoreError> {
        let page = self.source.view().copy_page(&ALL, cursor, self.receiver.revision(), 200)?;
        assert!(page.len() < 250, "a page of {} bytes", page.len());
        let next = self.receiver.import_page(&ALL, cursor, &page);
        self.receiver.flush().unwrap();
        next
    }
}

// Guarantee (shards): Copying a range of keys finishes however often the history is compacted
// meanwhile.
#[test]
fn a_copy_outlasts_compactions_only_if_the_source_holds_its_sweep() {
    for holds in [true, false] {
        let mut pair = Pair::with_keys(100);
        pair.compact();
        let mut cursor = Ok(CopyCursor::new(pair.receiver.compacted()));
        while let Some(at) =
            cursor.as_ref().ok().filter(|at| at.complete_up_to() != Some(pair.receiver.revision()))
        {
            pair.source.hold_sweep("copy", holds.then_some(at.oldest_needed()));
            pair.apply(&Operation::Put(put("099", "changed")));
            pair.compact();
            assert_eq!(pair.source.is_sweep_held(), holds);
            cursor = pair.copy(at);
        }
        if holds {
            assert_eq!(pair.receiver.view().hash_content(), pair.source.view().hash_content());
        } else {
            assert!(matches!(cursor, Err(StoreError::Compacted { .. })), "{cursor:?}");
        }
    }
}

/// A restore repeats its changes in this way.
#[test]
fn a_compacted_change_replaces_a_version_without_reading_its_value() {
    let mut pair = Pair::with_keys(0);
    pair.apply(&Operation::Put(put("large", "v".repeat(20_000))));
    let mut cursor = CopyCursor::new(0);
    let mut catch_up = |pair: &mut Pair| {
        while cursor.complete_up_to() != Some(pair.receiver.revision()) {
            let page =
                pair.source.view().copy_page(&ALL, &cursor, pair.receiver.revision(), 1 << 20).unwrap();
            cursor = pair.receiver.import_page(&ALL, &cursor, &page).unwrap();
            pair.receiver.flush().unwrap();
        }
    };
    catch_up(&mut pair);
    assert!(pair.receiver.engine_mut().damage_value(Space::Current, &"large".into()));
    pair.source.hold_sweep("copy", Some(2));
    ["large", "other"].into_iter().for_each(|key| pair.apply(&Operation::Put(put(key, "small"))));
    pair.compact();
    catch_up(&mut pair);
    pair.source.hold_sweep("copy", None);
    sweep(&mut pair.source, 7);
    assert_eq!(pair.receiver.view().hash_content(), pair.source.view().hash_content());
    assert_eq!(pair.receiver.quota_bytes(), pair.source.quota_bytes());
}

#[test]
fn a_copy_and_the_history_wait_for_a_range_tombstone() {
    let mut pair = Pair::with_keys(3);
    pair.source.set_range_tombstone_keys_min(2);
    pair.apply(&delete_all());
    let cursor = pair.copy(&CopyCursor::after(1)).unwrap();
    assert_eq!((cursor.complete_up_to(), pair.copy(&cursor)), (Some(4), Ok(cursor.clone())));
    let page = pair.source.view().event_page(&[Span::ALL], &EventCursor::at(2), 5, false, 1_000).unwrap();
    assert_eq!((page.events.len(), page.next), (3, EventCursor::at(5)));
    sweep(&mut pair.source, 1);
    assert_eq!(pair.copy(&cursor).unwrap().complete_up_to(), Some(5));
}

#[test]
fn pages_that_do_not_fit_are_refused_without_a_change() {
    let mut pair = Pair::with_keys(20);
    let (first, view) = (CopyCursor::after(1), pair.source.view());
    let second = pair.copy(&first).unwrap();
    let mut beyond = pair.source.clone();
    apply(&mut beyond, &Operation::Put(put("new", "")));
    let page = |cursor| view.copy_page(&ALL, cursor, 21, 200).unwrap();
    let mut damaged = page(&second).to_vec();
    damaged[20] ^= 1;
    let (fresh, before) = (CopyCursor::new(0), pair.receiver.view().hash());
    for (cursor, page, reason) in [
        (&second, page(&first), "the page that was asked for"),
        (&first, page(&first), "the next version"),
        (&second, damaged.into(), "checksum"),
        (&second, beyond.view().copy_page(&ALL, &second, 22, 9_999).unwrap(), "within the store's revisions"),
        (&fresh, page(&fresh), "an empty span"),
    ] {
        let error = pair.receiver.import_page(&ALL, cursor, &page).unwrap_err();
        assert!(!error.is_fatal() && error.to_string().contains(reason), "{error}");
        pair.receiver.flush().unwrap();
        assert_eq!(pair.receiver.view().hash(), before);
    }
}

#[test]
fn the_sums_of_pages_are_the_sum_of_the_span() {
    let mut pair = Pair::with_keys(30);
    pair.compact();
    pair.apply(&Operation::Put(put("007", "changed")));
    pair.apply(&delete_all());
    let (view, mut sum) = (pair.source.view(), 0u64);
    let mut cursor = CopyCursor::new(view.compacted());
    while cursor.complete_up_to() != Some(view.revision()) {
        let (part, next) = view.span_sum_page(&ALL, &cursor, view.revision(), 100).unwrap();
        (sum, cursor) = (sum.wrapping_add(part), next);
    }
    assert_eq!(view.hash_kv(0), Ok(RevisionHash::of_sum(sum, view.compacted(), view.revision())));
}

#[test]
fn the_shared_state_replaces_everything_but_keys_and_local_entries() {
    let Pair { source: mut receiver, receiver: mut sender } = Pair::with_keys(2);
    apply(&mut receiver, &Operation::LeaseGrant { id: 1, ttl_seconds: 1 });
    apply(&mut sender, &Operation::LeaseGrant { id: 2, ttl_seconds: 2 });
    apply(&mut sender, &Operation::Put(put("foreign", "")));
    for (store, names, value) in
        [(&mut receiver, ["local", "old"], "own"), (&mut sender, ["local", "new"], "sent")]
    {
        names.iter().for_each(|name| store.set_meta(name.as_bytes(), Some(value.into())));
        store.flush().unwrap();
    }
    let chunk = sender.view().shared_chunk(&SnapshotCursor::default(), 1_000).unwrap().bytes;
    let received = |store: &mut Store<MemoryKv>| {
        let mut installer = store.begin_install().unwrap();
        assert!(installer.accept(&chunk).unwrap() && installer.is_shared());
        installer
    };
    let installer = received(&mut receiver);
    assert!(receiver.install(installer).unwrap_err().to_string().contains("expected a whole store"));
    let installer = received(&mut receiver);
    assert_eq!(receiver.install_shared(installer, |name| name == b"local"), Ok(4));
    receiver.flush().unwrap();
    let view = receiver.view();
    assert_eq!(view.metas(b"").unwrap(), [("local".into(), "own".into()), ("new".into(), "sent".into())]);
    assert_eq!((view.leases(), view.applied_index()), (Ok(vec![(2, 2)]), 4));
    assert_eq!(view.span_size(&ALL).unwrap().keys, 2);
}

/// A deletion from before the division has another key in the log of a copy than in the original.
#[test]
fn a_cursor_of_events_means_the_same_at_a_copy() {
    let mut pair = Pair::with_keys(3);
    let delete = |key| RequestOp::Delete(DeleteRequest { range: KeyRange::key(key), prev_kv: false });
    let success = vec![delete("000"), delete("001"), delete("002")];
    let txn = Operation::Txn(TxnRequest { success, ..TxnRequest::default() });
    apply(&mut pair.source, &txn);
    pair.receiver.apply_parts(pair.source.applied_index(), &txn, None, &[], Events::Skip).unwrap();
    let mut cursor = CopyCursor::after(1);
    while cursor.complete_up_to() != Some(5) {
        cursor = pair.copy(&cursor).unwrap();
    }
    let (mut cursor, mut keys) = (EventCursor::at(5), Vec::new());
    for store in [&pair.receiver, &pair.source, &pair.receiver] {
        let page = store.view().event_page(&[Span::ALL], &cursor, 5, false, 1).unwrap();
        keys.extend(page.events.into_iter().map(|(_, event)| event.kv.key));
        cursor = page.next;
    }
    assert_eq!(keys, ["000", "001", "002"]);
}

//! A store that is made from another one's changes is the same store.

use proptest::prelude::*;

use super::*;
use crate::strategies::operation;

/// All changes of a store in the order of etcd's files.
fn changes(store: &Store<MemoryKv>) -> Vec<KeyChange> {
    let mut changes = Vec::new();
    let visited = store.view().changes(|change| {
        changes.push(change);
        Ok::<(), StoreError>(())
    });
    visited.unwrap();
    changes.sort_by_key(|change| (change.kv.mod_revision, change.sub_revision));
    changes
}

fn import(
    compacted: Revision,
    revision: Revision,
    leases: &[(LeaseId, i64)],
    changes: &[KeyChange],
) -> Result<Store<MemoryKv>, StoreError> {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    let mut importer = store.begin_import(compacted)?;
    for (id, ttl_seconds) in leases {
        importer.grant(*id, *ttl_seconds)?;
    }
    changes.iter().try_for_each(|change| importer.add(change))?;
    let installer = importer.finish(revision, 1_000)?;
    store.install(installer)?;
    Ok(store)
}

fn copy(store: &Store<MemoryKv>) -> Store<MemoryKv> {
    let leases = store.view().leases().unwrap();
    import(store.compacted(), store.revision(), &leases, &changes(store)).unwrap()
}

/// The content of a store, as clients see it.
fn seen(store: &Store<MemoryKv>) -> impl PartialEq + std::fmt::Debug {
    let view = store.view();
    let at = |revision| view.range(&RangeRequest { revision, ..reading(KeyRange::all()) }).unwrap();
    let from = store.compacted().max(1);
    let ranges: Vec<_> = (from..=store.revision()).map(at).collect();
    let events = view.history(&KeyRange::all(), from, true, HistoryLimits::default()).unwrap();
    let leases = view.leases().unwrap();
    let attached: Vec<_> = leases.iter().map(|(id, _)| view.lease_keys(*id).unwrap()).collect();
    (view.hash_kv(0).unwrap(), ranges, events, leases, attached)
}

fn run(store: &mut Store<MemoryKv>, operations: &[Operation], sweep: bool) {
    let from = store.applied_index().max(1_000) + 1;
    for (index, operation) in (from..).zip(operations) {
        store.apply(index, operation, Events::Skip).unwrap();
        if sweep {
            store.compact_step(3).unwrap();
        }
    }
    store.flush().unwrap();
}

proptest! {
    // Guarantee (store): A store that is imported from etcd's format has the same keys, events and
    // leases at every retained revision.
    #[test]
    fn an_imported_store_is_the_same_and_goes_on_the_same(
        before in prop::collection::vec(operation(24, 60), 1..80),
        after in prop::collection::vec(operation(24, 60), 1..60),
        sweeps: [bool; 3],
    ) {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        run(&mut store, &before, sweeps[0]);
        let mut imported = copy(&store);
        prop_assert_eq!(seen(&imported), seen(&store));
        run(&mut imported, &after, sweeps[1]);
        run(&mut store, &after, sweeps[2]);
        prop_assert_eq!(seen(&imported), seen(&store));
        // The sweep removes compacted versions, whether they were imported or applied.
        sweep(&mut imported, 100);
        sweep(&mut store, 100);
        prop_assert_eq!(seen(&imported), seen(&store));
        prop_assert_eq!(changes(&imported), changes(&store));
    }
}

#[test]
fn changes_of_a_large_deletion_can_be_imported_once_they_are_numbered() {
    let mut fixture = Fixture::with(&["a", "b", "c"]);
    fixture.store.set_range_tombstone_keys_min(2);
    fixture.apply(delete_all());
    let mut changes = changes(&fixture.store);
    assert!(import(0, 0, &[], &changes).is_err(), "all deletions have the same position");
    changes[3..].iter_mut().zip(0..).for_each(|(change, sub)| change.sub_revision = sub);
    let imported = import(0, 0, &[], &changes).unwrap();
    let count = imported.view().range(&reading(KeyRange::all())).unwrap().count;
    assert_eq!((imported.revision(), count), (5, 0));
}

#[test]
fn what_does_not_fit_together_is_refused() {
    let change = |key: &'static str, mod_revision, version| KeyChange {
        kv: KeyValue { key: key.into(), mod_revision, create_revision: 2, version, ..KeyValue::default() },
        ..KeyChange::default()
    };
    let deletion = |key, revision| KeyChange { deleted: true, ..change(key, revision, 0) };
    let error = |compacted, changes: &[KeyChange]| match import(compacted, 0, &[], changes) {
        Ok(store) => format!("revision {}", store.revision()),
        Err(error) => error.to_string(),
    };
    assert_eq!(error(0, &[change("a", 2, 1), change("a", 7, 2)]), "revision 7");
    assert_eq!(error(5, &[change("a", 5, 3), change("a", 7, 4)]), "revision 7");
    assert_eq!(error(5, &[change("a", 3, 3), deletion("b", 5)]), "revision 5");
    assert_eq!(error(9, &[change("a", 3, 3)]), "revision 9");
    for (compacted, changes, expected) in [
        (0, vec![change("a", 2, 1), change("b", 2, 1)], "sub revision 0, is not after the one before it"),
        (0, vec![change("a", 2, 2)], "\"a\" at revision 2, sub revision 0, does not follow the key's"),
        (0, vec![change("a", 2, 1), change("a", 3, 1)], "does not follow"),
        (5, vec![deletion("a", 6)], "does not follow"),
        (5, vec![change("a", 4, 0)], "does not follow"),
        (0, vec![change("", 2, 1)], "cannot be taken over: an empty key"),
        (0, vec![change("a", 1, 1)], "revision 1 is impossible"),
        (0, vec![change("a", i64::MAX, 1)], "is impossible"),
        (-1, vec![], "revision -1 is impossible"),
    ] {
        let found = error(compacted, &changes);
        assert!(found.contains(expected), "expected {expected:?}, found {found:?}");
    }
}

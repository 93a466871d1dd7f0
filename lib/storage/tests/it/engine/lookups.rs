//! What a lookup reads from the files.

use std::fs;

use synod_storage::kv::{Batch, Direction, FjallKv, FjallOptions, Kv as _, Reader as _, Space, Span};
use synod_storage::mvcc::{EventCursor, Events, Operation, Store};
use tempfile::TempDir;

use crate::common::{Random, apply, put, quick_directory, recount, sweep};

const KEYS: u32 = 40_000;
const LOOKUPS: u32 = 100;
const VALUE_BYTES: u32 = 2_000;

/// The bytes that this thread has read from files.
fn bytes_read() -> u32 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() as u32
}

// Guarantee (store): A lookup reads only one block of a table, also if the cache of blocks is too
// small for the table's filter. The filters in memory keep to their limit.
#[test]
fn filters_and_indexes_stay_in_memory_up_to_the_limit() {
    // The filter of this table has about 50 kB.
    for (pinned_bytes, expected) in [(130_000, 0..6_000), (20_000, 40_000..100_000)] {
        let (directory, options) =
            (quick_directory(), FjallOptions { cache_bytes: 0, layer_bytes: 64 << 20 });
        let mut engine = FjallKv::open_without_threads(directory.path(), options).unwrap();
        engine.views().set_limits(pinned_bytes, 0);
        // The later tables need the room of those that were merged away.
        for round in 0..4_u8 {
            let mut batch = Batch::default();
            for key in 0..KEYS {
                batch.push(Space::Current, key.to_be_bytes().to_vec().into(), Some(vec![round].into()));
            }
            engine.write(batch).unwrap();
            engine.persist().unwrap();
            let before = bytes_read();
            for key in (0..LOOKUPS).map(|number| number * (KEYS / LOOKUPS)) {
                assert_eq!(engine.get(Space::Current, &key.to_be_bytes()).unwrap().unwrap(), [round][..]);
            }
            let found = bytes_read().wrapping_sub(before) / LOOKUPS;
            assert!(expected.contains(&found), "{found} bytes in round {round}, with {pinned_bytes} pinned");
            engine.views().defragment().unwrap();
        }
    }
}

// Guarantee (damage): A flipped bit in the contents of an open table does not end the process.
#[test]
fn a_table_whose_contents_are_damaged_is_read_without_pinning() {
    let directory = quick_directory();
    let mut engine = FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap();
    let mut batch = Batch::default();
    batch.push(Space::Current, "k".into(), Some("v".into()));
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    let mut tables = fs::read_dir(directory.path().join("generation-1/keyspaces/1/tables")).unwrap();
    let path = tables.next().unwrap().unwrap().path();
    let mut bytes = fs::read(&path).unwrap();
    // The number of sections follows, for which lsm-tree would allocate 86 GB.
    let contents = bytes.windows(4).rposition(|found| found == b"TOC!").unwrap();
    bytes[contents + 7] ^= 0x80;
    fs::write(path, bytes).unwrap();
    assert_eq!(engine.get(Space::Current, b"k"), Ok(Some("v".into())));
}

fn bytes_read_by(work: impl FnOnce()) -> u32 {
    let before = bytes_read();
    work();
    bytes_read().wrapping_sub(before)
}

/// A store whose files have two versions of [`LOOKUPS`] keys.
fn rewritten_store(cache_bytes: u64) -> (TempDir, Store<FjallKv>) {
    let (directory, options) = (quick_directory(), FjallOptions { cache_bytes, ..FjallOptions::default() });
    let mut store = Store::open(FjallKv::open_without_threads(directory.path(), options).unwrap()).unwrap();
    store.engine().views().separate_values().unwrap();
    (0..2).for_each(|_| rewrite(&mut store));
    (directory, store)
}

fn rewrite(store: &mut Store<FjallKv>) {
    for key in 0..LOOKUPS {
        let index = store.applied_index() + 1;
        let put = Operation::Put(put(format!("k{key}"), Random::new(index).bytes(VALUE_BYTES.into())));
        store.apply_parts(index, &put, None, &[Span::ALL], Events::Skip).unwrap();
    }
    store.flush().unwrap();
    store.persist().unwrap();
}

// Guarantee (store): A compaction does not search for versions that recent puts have superseded.
#[test]
fn a_sweep_reads_only_the_log() {
    let (_directory, mut store) = rewritten_store(0);
    let revision = store.revision();
    apply(&mut store, &Operation::Compact { revision });
    let found = bytes_read_by(|| sweep(&mut store, 1_000));
    assert!(found < LOOKUPS * 500, "{found} bytes");
    assert_eq!(store.quota_bytes(), recount(&store.view()));
}

#[test]
fn a_superseded_value_is_written_again_if_its_file_is_found_damaged() {
    let directory = quick_directory();
    let open =
        || Store::open(FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap());
    let (mut store, value) = (open().unwrap(), Random::new(1).bytes(VALUE_BYTES.into()));
    store.engine().views().separate_values().unwrap();
    apply(&mut store, &Operation::Put(put("k", value.clone())));
    store.persist().unwrap();
    drop(store);

    let mut store = open().unwrap();
    let before = store.engine().snapshot();
    apply(&mut store, &Operation::Put(put("k", "new")));
    for file in fs::read_dir(directory.path().join("generation-1/values")).unwrap() {
        fs::write(file.unwrap().path(), [0; 2 * VALUE_BYTES as usize]).unwrap();
    }
    assert!(before.get(Space::Current, b"k").is_err());
    store.persist().unwrap();
    let past = store.engine().first(Space::Past, Span::ALL, Direction::Forward);
    assert!(past.unwrap().unwrap().1.ends_with(&value));
}

// Guarantee (shards): A remote watch that keeps up gets its previous values from memory.
#[test]
fn the_events_after_a_request_are_not_read_from_files() {
    let (_directory, mut store) = rewritten_store(0);
    let reads_files = [(); 2].map(|()| {
        let from = EventCursor::at(store.revision() + 1);
        rewrite(&mut store);
        let mut page = || store.event_page(&[Span::ALL], &from, i64::MAX, true, usize::MAX).unwrap();
        bytes_read_by(|| assert_eq!(page().events.len(), LOOKUPS as usize)) >= VALUE_BYTES
    });
    assert_eq!(reads_files, [true, false]);
}

#[test]
fn reading_ahead_caches_the_block_of_a_key_and_reads_its_value() {
    let (_directory, store) = rewritten_store(1 << 20);
    let values = [(); 2].map(|()| bytes_read_by(|| store.engine().views().read_ahead(b"k50")) / VALUE_BYTES);
    assert!(values[0] > 1 && values[1] == 1, "{values:?}");
}

//! Large values apart from their keys: their space, their files, and the conversion to them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use synod_storage::{
    kv::{Batch, FjallKv, FjallOptions, Job, Kv as _, KvError, Reader as _, Space},
    mvcc::*,
};

use super::{
    limits::{Limit, is_own_process},
    room::bytes_of,
};
use crate::common::{self, Random, apply, copy, quick_directory, reading, sweep};

const KEYS: u64 = 40;
const VALUE_BYTES: u64 = 10_000;
const LEASE_BYTES: u64 = 450;
/// No conversion of these stores takes more steps.
const STEPS_MAX: usize = 200;

fn try_open(directory: &Path) -> Result<FjallKv, KvError> {
    FjallKv::open_without_threads(directory, FjallOptions { layer_bytes: 64 << 10, cache_bytes: 1 << 20 })
}

fn open(directory: &Path) -> Store<FjallKv> {
    Store::open(try_open(directory).unwrap()).unwrap()
}

fn open_separated(directory: &Path) -> Store<FjallKv> {
    let store = open(directory);
    store.engine().views().separate_values().unwrap();
    store
}

/// Gives every key a new value, durably.
fn overwrite(store: &mut Store<FjallKv>, mut value: impl FnMut() -> Bytes) {
    for key in 0..KEYS {
        apply(store, &Operation::Put(common::put(format!("k{key:02}"), value()))).outcome.unwrap();
    }
    store.persist().unwrap();
}

fn compact(store: &mut Store<FjallKv>) {
    apply(store, &Operation::Compact { revision: store.revision() }).outcome.unwrap();
    sweep(store, 1_000);
}

fn value_files(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory.join("generation-1/values")).into_iter().flatten();
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

fn value_bytes(directory: &Path) -> u64 {
    value_files(directory).iter().map(|file| file.metadata().unwrap().len()).sum()
}

// Guarantee (store): A value of 1 KiB or more is written once, whichever entries have it during its
// life.
#[test]
fn each_version_is_written_once_and_stays_out_of_the_tables() {
    let (directory, mut random) = (quick_directory(), Random::new(1));
    let mut store = open_separated(directory.path());
    // The first versions move to `Past`. The others are in `Log` and in `Current`.
    for versions in 1..=3 {
        overwrite(&mut store, || random.bytes(VALUE_BYTES));
        assert_eq!(value_bytes(directory.path()), versions * KEYS * VALUE_BYTES);
    }
    assert!(bytes_of(directory.path()) < value_bytes(directory.path()) + KEYS * VALUE_BYTES / 2);
    compact(&mut store);
    store.engine().views().defragment().unwrap();
    let left = value_bytes(directory.path());
    assert!(left <= (KEYS + 1) * VALUE_BYTES, "{left} bytes are left");
}

// Guarantee (store): A value as short as a node's lease in Kubernetes stays out of the tables too.
#[test]
fn a_short_version_is_written_again_only_when_it_moves_from_the_cache_to_the_past() {
    for (cache_bytes, copies) in [(1 << 20, [1, 3, 4]), (0, [1, 2, 3])] {
        let (directory, mut random) = (quick_directory(), Random::new(9));
        let mut store = open_separated(directory.path());
        store.set_version_cache_bytes(cache_bytes);
        for copies in copies {
            overwrite(&mut store, || random.bytes(LEASE_BYTES));
            assert_eq!(value_bytes(directory.path()), copies * KEYS * LEASE_BYTES);
        }
    }
}

#[test]
fn many_copies_for_the_past_get_a_file_that_goes_with_their_compaction() {
    let (directory, mut random) = (quick_directory(), Random::new(9));
    let mut store = open_separated(directory.path());
    (0..2).for_each(|_| overwrite(&mut store, || random.bytes(LEASE_BYTES)));
    let [_, newest, past] = &value_files(directory.path())[..] else { panic!("expected three files") };
    assert!(past.metadata().unwrap().len() > KEYS / 2 * LEASE_BYTES);
    // This much dead data begins a round of the collector.
    for bytes in [200_000, 1, 1] {
        apply(&mut store, &Operation::Put(common::put("other", random.bytes(bytes))));
        store.persist().unwrap();
    }
    compact(&mut store);
    store.persist().unwrap();
    (0..STEPS_MAX).for_each(|_| store.engine().step(Job::Flush));
    assert_eq!([newest.exists(), past.exists()], [true, false]);
}

#[test]
fn a_failed_flush_leaves_neither_of_its_value_files() {
    if !is_own_process() {
        return;
    }
    let (directory, mut random) = (quick_directory(), Random::new(9));
    let mut store = open_separated(directory.path());
    overwrite(&mut store, || random.bytes(LEASE_BYTES));
    for key in 0..3 * KEYS {
        let value = random.bytes(if key == 0 { LEASE_BYTES } else { 300 });
        apply(&mut store, &Operation::Put(common::put(format!("k{key:02}"), value)));
    }
    store.flush().unwrap();
    store.begin_persist().unwrap();
    // The first file fails, then the second, then the table, and then nothing.
    let files = [1_000, 10_000, 20_000, 1 << 30].map(|bytes| {
        let _limited = Limit::FileBytes(bytes).set();
        store.engine().step(Job::Flush);
        value_files(directory.path()).len()
    });
    assert_eq!(files, [1, 1, 1, 3]);
}

// Guarantee (store): A scrub finds a flipped bit in each of many values, and its work grows only in
// proportion to their number.
#[test]
fn a_scrub_of_many_values_reads_each_pointer_only_a_few_times() {
    const VALUES: u64 = 4_000;
    const BYTES: u64 = 400;
    let (directory, mut random) = (quick_directory(), Random::new(11));
    let open = |layer_bytes| {
        let options = FjallOptions { layer_bytes, ..FjallOptions::default() };
        Store::open(FjallKv::open_without_threads(directory.path(), options).unwrap()).unwrap()
    };
    let mut store = open(8 << 20);
    store.engine().views().separate_values().unwrap();
    for key in 0..VALUES {
        apply(&mut store, &Operation::Put(common::put(format!("k{key}"), random.bytes(BYTES))));
    }
    store.persist().unwrap();
    drop(store);
    // The first walk of this engine collects only 32 values.
    let store = open(1 << 10);
    store.engine().views().set_limits(0, 0);
    let scrub = || store.engine().views().scrub(|_| true).unwrap();
    let sound = scrub();
    assert!(sound.damaged == 0 && sound.bytes < 5 * VALUES * BYTES, "{sound:?}");
    for file in value_files(directory.path()) {
        let mut bytes = fs::read(&file).unwrap();
        bytes.iter_mut().step_by(BYTES as usize).for_each(|byte| *byte ^= 1);
        fs::write(file, bytes).unwrap();
    }
    assert_eq!(scrub().damaged, VALUES);
}

// Guarantee (store): A large store has larger memtables, but only if it may use the memory.
#[test]
fn a_large_store_with_memory_to_spare_flushes_less_often() {
    for (pinned_bytes, large_values, is_flushed) in [(1 << 20, 6, false), (0, 6, true), (1 << 20, 1, true)] {
        let (directory, mut random) = (quick_directory(), Random::new(12));
        let mut store = open_separated(directory.path());
        store.engine().views().set_limits(pinned_bytes, 0);
        (0..large_values).for_each(|_| overwrite(&mut store, || random.bytes(VALUE_BYTES)));
        let mut flushes_after = |bytes| {
            let before = store.persisted().unwrap();
            apply(&mut store, &Operation::Put(common::put("new", random.bytes(bytes))));
            store.flush().unwrap();
            store.engine().step(Job::Flush);
            store.persisted().unwrap() > before
        };
        assert_eq!([flushes_after(100_000), flushes_after(200_000)], [is_flushed, true]);
    }
}

// Guarantee (store): A value is read from the place that it has now, whatever was read before.
#[test]
fn the_head_that_was_read_last_does_not_outlive_its_entry() {
    let (directory, mut random) = (quick_directory(), Random::new(10));
    let mut store = open_separated(directory.path());
    overwrite(&mut store, || random.bytes(VALUE_BYTES));
    let newest = |store: &Store<FjallKv>, key| store.engine().snapshot().get(Space::Current, key);
    store.engine().get_head(Space::Current, b"k00").unwrap();
    assert_eq!(store.engine().get(Space::Current, b"k01"), newest(&store, b"k01"));
    store.engine().get_head(Space::Current, b"k00").unwrap();
    let mut batch = Batch::default();
    batch.push(Space::Current, "k00".into(), newest(&store, b"k01").unwrap());
    store.engine_mut().write(batch).unwrap();
    store.engine_mut().persist().unwrap();
    assert_eq!(store.engine().get(Space::Current, b"k00"), newest(&store, b"k01"));
}

#[test]
fn a_short_value_that_looks_like_a_pointer_stays_a_value() {
    let directory = quick_directory();
    let mut engine = try_open(directory.path()).unwrap();
    engine.views().separate_values().unwrap();
    let values: [&[u8]; 4] = [b"\xff\x01pointer", b"\xff\x00escaped", b"\xff", b"plain"];
    let mut batch = Batch::default();
    for space in Space::ALL {
        values.iter().for_each(|value| batch.push(space, (*value).into(), Some((*value).into())));
    }
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    drop(engine);
    let engine = try_open(directory.path()).unwrap();
    for space in Space::ALL {
        for value in values {
            assert_eq!(engine.get(space, value).unwrap().as_deref(), Some(value), "{space:?}");
        }
    }
}

// Guarantee (store): Large values are compressed where that saves space.
#[test]
fn repetitive_values_are_compressed() {
    let (directory, mut random) = (quick_directory(), Random::new(2));
    let mut store = open_separated(directory.path());
    let value = Bytes::from(random.bytes(VALUE_BYTES / 10).repeat(10));
    overwrite(&mut store, || value.clone());
    assert!(value_bytes(directory.path()) < KEYS * VALUE_BYTES / 5);
    drop(store);
    let found = open(directory.path()).view().range(&reading(KeyRange::all())).unwrap().kvs;
    assert!(found.len() as u64 == KEYS && found.iter().all(|kv| kv.value == value));
}

// Guarantee (store): Large values that resemble each other share their bytes, and each outlives the
// others.
#[test]
fn similar_values_take_little_more_space_than_their_differences() {
    let (directory, mut random) = (quick_directory(), Random::new(7));
    let options = FjallOptions { layer_bytes: 8 << 20, cache_bytes: 1 << 20 };
    let open = || Store::open(FjallKv::open_without_threads(directory.path(), options.clone()).unwrap());
    let mut store = open().unwrap();
    store.engine().views().separate_values().unwrap();
    overwrite(&mut store, || random.similar_bytes(VALUE_BYTES));
    let bytes = value_bytes(directory.path());
    assert!(bytes < KEYS * VALUE_BYTES / 10, "expected a fifth of what each takes alone, found {bytes}");

    // The first value is the base of the others.
    let mut expected = store.view().range(&reading(KeyRange::all())).unwrap().kvs;
    let first = DeleteRequest { range: KeyRange::key(expected.remove(0).key), prev_kv: false };
    apply(&mut store, &Operation::Delete(first)).outcome.unwrap();
    compact(&mut store);
    store.engine().views().defragment().unwrap();
    assert_eq!(value_bytes(directory.path()), bytes, "a base is not dead, so nothing was moved");
    drop(store);
    assert_eq!(open().unwrap().view().range(&reading(KeyRange::prefix("k"))).unwrap().kvs, expected);

    let file = &value_files(directory.path())[0];
    let mut damaged = fs::read(file).unwrap();
    damaged[100] ^= 1;
    fs::write(file, damaged).unwrap();
    let store = open().unwrap();
    assert_eq!(store.engine().views().damage(), None, "a start does not read the values");
    let error = store.view().range(&reading(KeyRange::key("k01"))).unwrap_err().to_string();
    assert!(error.contains("the value at offset 0 does not match its checksum"), "{error}");
    assert!(error.ends_with(&store.engine().views().damage().unwrap().to_string()), "{error}");
}

// Guarantee (store): The small tables that large values leave do not make merges rewrite the store
// again and again.
#[test]
fn merges_of_small_tables_rewrite_little() {
    const SMALL_KEYS: u64 = 3_000;
    const FLUSHES: u64 = 160;
    let (directory, mut random) = (quick_directory(), Random::new(8));
    let mut store = open_separated(directory.path());
    let put = |store: &mut Store<FjallKv>, key: u64, value| {
        apply(store, &Operation::Put(common::put(format!("k{key:04}"), value))).outcome.unwrap();
    };
    (0..SMALL_KEYS).for_each(|key| put(&mut store, key, random.bytes(100)));
    store.persist().unwrap();
    store.engine().views().defragment().unwrap();
    let tables = || -> BTreeMap<PathBuf, u64> {
        let files = fs::read_dir(directory.path().join("generation-1/keyspaces/1/tables")).unwrap();
        files
            .map(|file| file.unwrap().path())
            .map(|path| (path.clone(), path.metadata().unwrap().len()))
            .collect()
    };
    let mut seen = tables();
    let store_bytes: u64 = seen.values().sum();
    for _ in 0..FLUSHES {
        put(&mut store, random.below(SMALL_KEYS), random.bytes(VALUE_BYTES));
        store.persist().unwrap();
        for _ in 0..3 {
            store.engine().step(Job::Compact);
            seen.extend(tables());
        }
    }
    let written = seen.values().sum::<u64>() - store_bytes;
    assert!(written < 4 * store_bytes, "merges wrote {written} bytes into a store of {store_bytes}");
}

// Guarantee (store): Lists without values, counts and compactions read no large value.
#[test]
fn what_needs_no_values_works_while_their_files_are_garbled() {
    let (directory, mut random) = (quick_directory(), Random::new(3));
    let mut store = open_separated(directory.path());
    (0..2).for_each(|_| overwrite(&mut store, || random.bytes(VALUE_BYTES)));
    drop(store);
    for file in value_files(directory.path()) {
        fs::write(&file, random.bytes(file.metadata().unwrap().len())).unwrap();
    }
    let mut store = open(directory.path());
    for revision in [0, 1 + KEYS as Revision] {
        let all = RangeRequest { revision, ..reading(KeyRange::all()) };
        let keys = store.view().range(&RangeRequest { keys_only: true, ..all.clone() }).unwrap();
        assert_eq!((keys.count as u64, keys.kvs.len() as u64), (KEYS, KEYS));
        let error = store.view().range(&all).unwrap_err().to_string();
        assert!(error.contains("generation-1/values/") && error.contains("checksum"), "{error}");
    }
    compact(&mut store);
}

// Guarantee (store): A store with a missing or shortened value file opens. A read of a lost value
// fails, and names the file.
#[test]
fn a_missing_or_short_value_file_costs_only_its_values_and_a_leftover_is_removed() {
    let (directory, mut random) = (quick_directory(), Random::new(4));
    overwrite(&mut open_separated(directory.path()), || random.bytes(VALUE_BYTES));
    let files = value_files(directory.path());
    let (file, whole) = (&files[0], fs::read(&files[0]).unwrap());
    let refusal = || open(directory.path()).view().hash().unwrap_err().to_string();
    fs::write(file, &whole[..whole.len() / 2]).unwrap();
    assert!(refusal().contains(file.to_str().unwrap()), "{}", refusal());
    fs::remove_file(file).unwrap();
    assert!(refusal().contains(file.to_str().unwrap()), "{}", refusal());
    fs::write(file, whole).unwrap();
    fs::write(file.with_file_name("999"), "a flush that a crash has cut off").unwrap();
    open(directory.path()).view().hash().unwrap();
    assert_eq!(value_files(directory.path()), files);
}

/// Runs the background jobs until the store is converted, and calls `after` each step.
fn convert(store: &Store<FjallKv>, mut after: impl FnMut()) {
    let views = store.engine().views();
    views.separate_values().unwrap();
    for step in 0.. {
        after();
        if !views.is_converting() {
            return;
        }
        assert!(step < STEPS_MAX, "expected the end of the conversion");
        store.engine().step(Job::Flush);
        store.engine().step(Job::Compact);
    }
}

// Guarantee (store): A crash at any step of the conversion to format 4 loses nothing, and the next
// start completes it.
#[test]
fn a_crash_at_each_step_of_the_conversion_loses_nothing() {
    let (directory, mut random) = (quick_directory(), Random::new(5));
    let mut store = open(directory.path());
    overwrite(&mut store, || random.bytes(VALUE_BYTES));
    compact(&mut store);
    (0..2).for_each(|_| overwrite(&mut store, || random.bytes(VALUE_BYTES)));
    let (expected, mut crashes) = (store.view().hash().unwrap(), Vec::new());
    let crash = || {
        crashes.push(quick_directory());
        copy(directory.path(), crashes.last().unwrap().path());
    };
    convert(&store, crash);
    assert!(crashes.len() > 10, "expected a conversion in many steps, found {}", crashes.len());
    for (step, crashed) in crashes.iter().enumerate() {
        // Within a step, the value file is written before the table that points to it.
        let next = crashes.get(step + 1).map_or_else(Vec::new, |next| value_files(next.path()));
        let values = crashed.path().join("generation-1/values");
        for file in next.iter().filter(|file| !values.join(file.file_name().unwrap()).exists()) {
            let bytes = fs::read(file).unwrap();
            fs::create_dir_all(&values).unwrap();
            fs::write(values.join(file.file_name().unwrap()), &bytes[..bytes.len() >> (step % 2)]).unwrap();
        }
        let store = open(crashed.path());
        assert_eq!(store.view().hash(), Ok(expected), "after step {step}");
        convert(&store, || {});
        store.engine().views().defragment().unwrap();
        assert_eq!(store.view().hash(), Ok(expected), "converted after step {step}");
        assert_eq!(value_bytes(crashed.path()), 3 * KEYS * VALUE_BYTES, "after step {step}");
        assert!(store.size_bytes() < 4 * KEYS * VALUE_BYTES, "the tables keep values after step {step}");
    }
}

// Guarantee (store): A failed round of the collector is repeated, and is no failure of the engine.
#[test]
fn a_conversion_goes_on_after_a_failure_at_any_step() {
    if !is_own_process() {
        return;
    }
    let (mut random, mut failures) = (Random::new(6), 0);
    for failing_step in 0..12 {
        let directory = quick_directory();
        let mut store = open(directory.path());
        overwrite(&mut store, || random.bytes(VALUE_BYTES));
        let (engine, views) = (store.engine(), store.engine().views());
        views.separate_values().unwrap();
        for step in 0..30 {
            let limited = (step == failing_step).then(|| Limit::FileBytes(1).set());
            engine.step(Job::Flush);
            drop(limited);
            failures += usize::from(step == failing_step && views.collector_trouble().is_some());
            assert_eq!(views.trouble(), None);
            engine.step(Job::Compact);
        }
        assert_eq!((views.collector_trouble(), views.is_converting()), (None, false), "step {failing_step}");
    }
    assert!(failures > 5, "only {failures} steps have failed");
}

// Guarantee (store): A conversion does not begin on a disk that it could fill.
#[test]
fn a_conversion_without_room_is_refused_and_changes_nothing() {
    let (directory, mut random) = (quick_directory(), Random::new(7));
    let mut store = open(directory.path());
    overwrite(&mut store, || random.bytes(VALUE_BYTES));
    let expected = store.view().hash();
    drop(store);
    // The reserve is counted in memtables, and no disk has room for these.
    let options = FjallOptions { layer_bytes: 1 << 45, ..FjallOptions::default() };
    let store = Store::open(FjallKv::open_without_threads(directory.path(), options).unwrap()).unwrap();
    let error = store.engine().views().separate_values().unwrap_err().to_string();
    assert!(error.contains("MiB are free; free some, and try again"), "{error}");
    drop(store);
    let store = open(directory.path());
    assert!(!store.engine().views().separates_values());
    assert_eq!(store.view().hash(), expected);
}

//! The disk space of the engine, and how much it writes to free some.

use std::{fs, path::Path};

use synod_storage::{
    kv::{FjallKv, FjallOptions, Job},
    mvcc::*,
};

use super::limits::is_own_process;
use crate::common::{self, Random, apply, delete_all, sweep};

const LAYER_BYTES: u64 = 256 << 10;
const VALUE_BYTES: u64 = 20_000;

struct OnDisk {
    store: Store<FjallKv>,
    random: Random,
    directory: tempfile::TempDir,
}

impl OnDisk {
    /// A store of each format, one after the other.
    fn of_each_format() -> impl Iterator<Item = Self> {
        [false, true].into_iter().map(Self::new)
    }

    fn new(separates_values: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let options = FjallOptions { layer_bytes: LAYER_BYTES, ..FjallOptions::default() };
        let engine = FjallKv::open_without_threads(directory.path(), options).unwrap();
        if separates_values {
            engine.views().separate_values().unwrap();
        }
        Self { store: Store::open(engine).unwrap(), random: Random::new(1), directory }
    }

    fn apply(&mut self, operation: &Operation) {
        apply(&mut self.store, operation).outcome.unwrap();
        self.work();
    }

    /// Runs a step of each background job.
    fn work(&self) {
        self.store.engine().step(Job::Flush);
        self.store.engine().step(Job::Compact);
    }

    fn put(&mut self, key: u64, bytes: u64) {
        let value = self.random.bytes(bytes);
        self.apply(&Operation::Put(common::put(format!("k{key:05}"), value)));
    }

    fn compact(&mut self) {
        self.apply(&Operation::Compact { revision: self.store.revision() });
        sweep(&mut self.store, 1_000);
    }

    /// Deletes everything except a small key, and compacts the history.
    fn empty(&mut self) {
        self.apply(&delete_all());
        self.put(0, 1);
        self.compact();
    }
}

/// The size of all files below a directory, except for the journal, which is long and empty.
pub fn bytes_of(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let entries = entries.filter(|path| path.extension().is_none_or(|extension| extension != "jnl"));
    entries.map(|path| if path.is_dir() { bytes_of(&path) } else { fs::metadata(path).unwrap().len() }).sum()
}

// Guarantee (store): Defragmentation frees the space of deleted and compacted data.
#[test]
fn a_defragmentation_gives_back_the_room_of_what_was_deleted_last() {
    for mut on_disk in OnDisk::of_each_format() {
        // The changes after them do not fill a memtable, so the defragmentation has to flush it.
        (0..200).for_each(|key| on_disk.put(key, VALUE_BYTES));
        on_disk.store.persist().unwrap();
        let full = on_disk.store.size_bytes();
        assert!(full > 200 * VALUE_BYTES, "{full} bytes");
        on_disk.empty();
        on_disk.store.engine().views().defragment().unwrap();
        let (size, files) = (on_disk.store.size_bytes(), bytes_of(on_disk.directory.path()));
        assert!(size < 20_000 && files < 200_000, "{size} bytes, and files of {files}, are left of {full}");
    }
}

// Guarantee (store): Repeated defragmentation leaves only one copy of the data.
#[test]
fn a_defragmentation_leaves_one_copy_however_often_it_is_made() {
    for mut on_disk in OnDisk::of_each_format() {
        (0..100).for_each(|key| on_disk.put(key, VALUE_BYTES));
        let mut left = Vec::new();
        for _ in 0..5 {
            on_disk.put(0, VALUE_BYTES);
            on_disk.store.engine().views().defragment().unwrap();
            left.push(bytes_of(on_disk.directory.path()));
        }
        // The history has four versions beside the newest one.
        assert!(left[4] < left[0] + 5 * VALUE_BYTES, "files after each defragmentation: {left:?}");
    }
}

// Guarantee (store): The space of obsolete data is freed automatically.
#[test]
fn the_room_of_dead_data_comes_back_by_itself() {
    for mut on_disk in OnDisk::of_each_format() {
        (0..200).for_each(|key| on_disk.put(key, VALUE_BYTES));
        on_disk.store.persist().unwrap();
        on_disk.empty();
        (0..5).for_each(|_| on_disk.work());
        let size = on_disk.store.size_bytes();
        assert!(size < 3 * LAYER_BYTES, "{size} bytes for a key of one");
    }
}

// Guarantee (store): The space of large values is freed whatever the pattern of their keys.
#[test]
fn large_values_between_small_ones_are_not_overlooked() {
    for sizes in [[1, VALUE_BYTES], [VALUE_BYTES, 1]] {
        let directory = tempfile::tempdir().unwrap();
        // A memtable has room for all deletions, and for more entries than a flush looks up.
        let options = FjallOptions { layer_bytes: 1 << 20, ..FjallOptions::default() };
        let engine = FjallKv::open_without_threads(directory.path(), options).unwrap();
        engine.views().separate_values().unwrap();
        let mut on_disk = OnDisk { store: Store::open(engine).unwrap(), random: Random::new(1), directory };
        (0..400).for_each(|key| on_disk.put(key, sizes[key as usize % 2]));
        on_disk.store.persist().unwrap();
        on_disk.empty();
        (0..8).for_each(|_| on_disk.work());
        let files = bytes_of(on_disk.directory.path());
        assert!(files < 1 << 20, "files of {files} bytes for a key of one, after values of {sizes:?}");
    }
}

// Guarantee (store): Overwriting keys takes bounded disk space and causes a bounded amount of extra
// writing.
/// A few large objects that change often, among many small ones that do not.
#[test]
#[ignore = "slow"]
fn what_is_overwritten_takes_bounded_room_at_a_bounded_cost_of_writing() {
    if !is_own_process() {
        return;
    }
    for mut on_disk in OnDisk::of_each_format() {
        for key in 1_000..11_000 {
            // The jobs run less often here, because each step of the flusher samples the memtable.
            let put = Operation::Put(common::put(format!("k{key:05}"), on_disk.random.bytes(50)));
            if key % 100 == 0 { on_disk.apply(&put) } else { drop(apply(&mut on_disk.store, &put)) }
        }
        on_disk.compact();
        let (before, mut put, mut largest) = (written_bytes(), 0, 0);
        for round in 0..1_500 {
            on_disk.put(round % 20, VALUE_BYTES);
            put += VALUE_BYTES;
            if round % 50 == 0 {
                on_disk.compact();
            }
            largest = largest.max(on_disk.store.size_bytes());
        }
        // A thousand bytes for each small key, which is in several spaces.
        let live = 20 * VALUE_BYTES + 10_000 * 200;
        let written = written_bytes() - before;
        println!("{largest} bytes for {live} that are alive; {written} written for {put}");
        assert!(largest < 3 * live + 8 * LAYER_BYTES, "{largest} bytes for {live} that are alive");
        assert!(written < 8 * put, "{written} bytes written for {put}");
    }
}

// Guarantee (store): The store's files take at most four times the size that the quota counts,
// plus a few memtables.
/// The worst case: each value replaces an empty one, so the store has it twice, and no history.
#[test]
fn the_files_are_a_bounded_multiple_of_what_the_quota_counts() {
    for mut on_disk in OnDisk::of_each_format() {
        let (mut counted, mut largest) = (0, 0);
        for _ in 0..4 {
            (0..100).for_each(|key| on_disk.put(key, 0));
            on_disk.compact();
            for key in 0..100 {
                on_disk.put(key, VALUE_BYTES);
                counted = counted.max(on_disk.store.quota_bytes());
                largest = largest.max(bytes_of(on_disk.directory.path()));
            }
        }
        println!("files of {largest} bytes for {counted} that count");
        assert!(largest < 4 * counted + 4 * LAYER_BYTES, "files of {largest} bytes for {counted} that count");
    }
}

/// The bytes that this process has written to files so far.
fn written_bytes() -> u64 {
    let text = fs::read_to_string("/proc/self/io").unwrap();
    text.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
}

//! The store on disk gives the same answers as the store in memory.
//!
//! Both apply the same operations. A seed decides what happens in between: steps of the flusher and
//! the compactor, reads of old views, copies in chunks, defragmentation, restarts, files that
//! cannot be written or opened, and the conversion to format 4.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use synod_storage::{
    kv::{FjallKv, FjallOptions, Job, Kv, MemoryKv},
    mvcc::*,
};

use super::{
    history::operation,
    limits::{Limit, is_own_process},
};
use crate::common::{Random, apply, reading, sweep};

const CASES: u64 = 12;
const STEPS: u64 = 500;

type DiskView = View<<FjallKv as Kv>::Snapshot>;
type MemoryView = View<<MemoryKv as Kv>::Snapshot>;

// Guarantee (store): The on-disk store matches the in-memory store through flushes, merges,
// snapshots, defragmentation, restarts, a full disk and a shortage of file descriptors.
#[test]
fn the_store_on_disk_is_the_store_in_memory() {
    if !is_own_process() {
        return;
    }
    let number = |name| env::var(name).ok().map(|text| text.parse().expect("a number"));
    let first: u64 = number("ENGINE_SEED").unwrap_or_default();
    for seed in first..first + number("ENGINE_CASES").unwrap_or(CASES) {
        let mut case = Case::new(seed);
        // A third of the stores have format 4 from the beginning, and a sixth never get it.
        let converts_at = case.random.below(STEPS * 2).saturating_sub(STEPS * 2 / 3);
        for step in 0..STEPS {
            if step == converts_at {
                case.record("convert");
                case.disk().engine().views().separate_values().expect("there is room");
            }
            case.step();
        }
        case.end();
    }
}

/// Prints the seed and the last steps if the test fails.
struct Trace {
    seed: u64,
    steps: Vec<String>,
}

impl Drop for Trace {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let last = self.steps.len().saturating_sub(30);
            println!("ENGINE_SEED={} ENGINE_CASES=1, after {:#?}", self.seed, &self.steps[last..]);
        }
    }
}

struct Case {
    random: Random,
    directory: tempfile::TempDir,
    options: FjallOptions,
    /// `None` only while it is reopened.
    disk: Option<Store<FjallKv>>,
    memory: Store<MemoryKv>,
    /// The replicated log.
    log: Vec<Operation>,
    held: Vec<Held>,
    trace: Trace,
}

/// A view with its expected content, and a copy that is being made of it.
struct Held {
    disk: DiskView,
    memory: MemoryView,
    copy: Option<Transfer>,
}

struct Transfer {
    store: Store<FjallKv>,
    installer: Installer<<FjallKv as Kv>::Staging>,
    directory: tempfile::TempDir,
}

fn open(directory: &Path, options: &FjallOptions) -> Store<FjallKv> {
    let engine = FjallKv::open_without_threads(directory, options.clone()).expect("the engine opens");
    with_few_keys_a_tombstone(Store::open(engine).expect("the store opens"))
}

/// Deleting five keys or more writes a range tombstone.
fn with_few_keys_a_tombstone<K: Kv>(mut store: Store<K>) -> Store<K> {
    store.set_range_tombstone_keys_min(5);
    store
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let directory = tempfile::tempdir().expect("a directory");
        let layer_bytes = [1 << 10, 8 << 10, 64 << 10][random.below(3) as usize];
        let options = FjallOptions { layer_bytes, cache_bytes: 1 << 20 };
        Self {
            disk: Some(open(directory.path(), &options)),
            memory: with_few_keys_a_tombstone(Store::open(MemoryKv::new()).expect("an empty store opens")),
            random,
            directory,
            options,
            log: Vec::new(),
            held: Vec::new(),
            trace: Trace { seed, steps: Vec::new() },
        }
    }

    fn disk(&mut self) -> &mut Store<FjallKv> {
        self.disk.as_mut().expect("it is open")
    }

    fn record(&mut self, step: impl Into<String>) {
        self.trace.steps.push(step.into());
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..50 => self.apply(),
            50..60 => self.job(Job::Flush),
            60..68 => self.job(Job::Compact),
            68..74 => self.sweep(),
            74..78 => self.hold(),
            78..88 => self.look_again(),
            88..91 => self.persist(),
            91..93 => self.defragment(),
            93..95 => self.reopen(),
            _ => self.fail_for_a_moment(),
        }
    }

    fn apply(&mut self) {
        let operation = operation(&mut self.random, self.memory.revision());
        self.record(format!("{operation:?}").chars().take(80).collect::<String>());
        let expected = apply(&mut self.memory, &operation);
        assert_eq!(apply(self.disk(), &operation), expected);
        self.log.push(operation);
    }

    fn job(&mut self, job: Job) {
        self.record(format!("{job:?}"));
        self.disk().engine().step(job);
    }

    fn sweep(&mut self) {
        let changes = 1 + self.random.below(20) as usize;
        self.record(format!("sweep {changes}"));
        self.disk().compact_step(changes).expect("the engine works");
    }

    fn hold(&mut self) {
        self.record("hold a view");
        let (disk, memory) = (self.disk().view(), self.memory.view());
        // A store that has applied nothing has no state yet, and nobody copies it.
        let copy = (self.random.one_in(6) && !self.log.is_empty()).then(|| {
            let directory = tempfile::tempdir().expect("a directory");
            let mut store = open(directory.path(), &self.options);
            if self.random.one_in(2) {
                store.engine().views().separate_values().expect("there is room");
            }
            let installer = store.begin_install().expect("there is room for a copy");
            Transfer { store, installer, directory }
        });
        self.held.push(Held { disk, memory, copy });
    }

    /// Reads an old view, or continues its copy.
    fn look_again(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let at = self.random.below(self.held.len() as u64) as usize;
        self.record(format!("look at view {at} of {}", self.held.len()));
        let mut held = self.held.swap_remove(at);
        let Some(copy) = held.copy.take() else {
            compare(&held.disk, &held.memory, &mut self.random);
            if !self.random.one_in(3) {
                self.held.push(held);
            }
            return;
        };
        held.copy = send_chunk(copy, &held, &mut self.random, &self.options);
        if held.copy.is_some() {
            self.held.push(held);
        }
    }

    fn persist(&mut self) {
        self.record("persist");
        let applied = self.log.len() as u64;
        assert_eq!(self.disk().persist(), Ok(applied));
    }

    fn defragment(&mut self) {
        self.record("defragment");
        self.disk().engine().views().defragment().expect("there is room");
    }

    /// The process is killed, and a new one continues with the log.
    fn reopen(&mut self) {
        self.record("open again");
        let persisted = self.disk().persisted_index();
        // Views keep the directory locked.
        self.held.clear();
        self.disk = None;
        let mut store = open(self.directory.path(), &self.options);
        let found = store.applied_index();
        assert!(found >= persisted, "expected what was persisted, {persisted}, found {found}");
        self.log[found as usize..].iter().for_each(|operation| drop(apply(&mut store, operation)));
        self.disk = Some(store);
    }

    /// Files cannot be written, or cannot be opened, while the flusher and the compactor run.
    fn fail_for_a_moment(&mut self) {
        let limit = match self.random.below(2) {
            0 => Limit::FileBytes(1 << self.random.below(18)),
            _ => Limit::MoreFiles(self.random.below(8) as usize),
        };
        self.record(format!("{limit:?}"));
        let engine = self.disk.as_ref().expect("it is open").engine();
        let limited = limit.set();
        for _ in 0..1 + self.random.below(4) {
            engine.step(if self.random.one_in(2) { Job::Flush } else { Job::Compact });
        }
        drop(limited);
    }

    fn end(mut self) {
        for _ in 0..self.held.len() {
            self.look_again();
        }
        sweep(self.disk(), 100);
        compare(&self.disk().view(), &self.memory.view(), &mut self.random);
        sweep(&mut self.memory, 100);
        while self.disk().count_step(100).expect("the engine works") == Sweep::Unfinished {}
        while self.memory.count_step(100).expect("the engine works") == Sweep::Unfinished {}
        assert_eq!(self.disk().quota_bytes(), self.memory.quota_bytes());
        self.held.clear();
        // After all failures no files are left that the next start would remove.
        self.apply();
        self.persist();
        self.defragment();
        assert_eq!(self.disk().engine().views().trouble(), None);
        let files = tables(self.directory.path());
        self.reopen();
        assert_eq!(files, tables(self.directory.path()), "expected the files of tables and no others");
        compare(&self.disk().view(), &self.memory.view(), &mut self.random);
    }
}

/// Sends the next chunk of a view to the copy.
fn send_chunk(
    mut copy: Transfer,
    held: &Held,
    random: &mut Random,
    options: &FjallOptions,
) -> Option<Transfer> {
    let bytes_max = 100 + random.below(20_000) as usize;
    let chunk = held.disk.snapshot_chunk(copy.installer.cursor(), bytes_max).expect("the view can be read");
    if !copy.installer.accept(&chunk.bytes).expect("the chunks fit") {
        return Some(copy);
    }
    let Transfer { mut store, installer, directory } = copy;
    store.install(installer).expect("the copy is whole");
    assert_eq!(store.view().hash(), held.memory.hash(), "expected a copy of the view");
    drop(store);
    assert_eq!(open(directory.path(), options).view().hash(), held.memory.hash(), "expected it to stay");
    None
}

/// The content of a view: lists, old revisions, history, and hashes.
fn compare(disk: &DiskView, memory: &MemoryView, random: &mut Random) {
    let prefix = Bytes::from(format!("k/{}", random.below(5)));
    let oldest = memory.compacted().max(1);
    let revision = oldest + random.below((memory.revision() - oldest + 1) as u64) as Revision;
    for range in [KeyRange::prefix(prefix), KeyRange::all()] {
        for revision in [0, revision] {
            let (keys_only, count_only) = (random.one_in(3), random.one_in(6));
            let request = RangeRequest { revision, keys_only, count_only, ..reading(range.clone()) };
            assert_eq!(disk.range(&request), memory.range(&request), "{request:?}");
        }
    }
    let events = |page: Result<HistoryPage, _>| page.expect("the history can be read").events;
    let (all, limits) = (KeyRange::all(), HistoryLimits::default());
    let found = events(disk.history(&all, revision, true, limits));
    // A page ends before a deletion that is not expanded yet, and only one store is swept.
    let expected = events(memory.history(&all, revision, true, limits));
    assert!(found.iter().zip(&expected).all(|(found, expected)| found == expected), "from {revision}");
    assert_eq!(disk.hash_kv(revision), memory.hash_kv(revision));
    assert_eq!(disk.hash(), memory.hash());
}

/// The files of the content's SSTables and values.
fn tables(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).expect("it can be read").filter_map(Result::ok);
    let generation = entries.map(|entry| entry.path()).find(|path| path.is_dir()).expect("a generation");
    let files = fs::read_dir(generation.join("keyspaces/1/tables")).expect("it has tables");
    let values = fs::read_dir(generation.join("values")).into_iter().flatten();
    files.chain(values).map(|file| file.expect("a file").path()).collect()
}

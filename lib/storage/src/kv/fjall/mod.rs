//! The engine on disk: a log-structured merge tree on fjall, with a memtable of our own.
//!
//! # Problem
//! The replicated log is durable, so the store's writes need not be: after a crash they are made
//! again from the log. A journal and a skip list would only add work to the thread that every
//! client waits for.
//!
//! # How it works
//! ```text
//! memtable   takes every batch, which is visible at once
//! flushing   the memtable before it, now immutable; the flusher writes it to disk as one SSTable
//! tables     SSTables in levels, stored by fjall; the compactor merges them
//! ```
//! The memtable is a persistent tree, so a snapshot of the engine costs a few reference counts. But
//! what a snapshot shares is copied when it changes. So readers on other threads take a snapshot
//! only when they need one ([`FjallViews`]), not after every batch. Reads look at the memtable, the
//! immutable one and the tables, in this order. The flusher takes the memtable when it has
//! [`FjallOptions::layer_bytes`], or when a persist is requested, and a new one begins. A key that
//! was written several times meanwhile goes to disk once.
//!
//! All spaces are in one tree, with their number in front of the keys. A flush creates one version
//! of the tree, so it is atomic.
//!
//! # Snapshots
//! A snapshot has its own memtables and set of tables, and does not use the tree. The visible set
//! changes in two ways: a flush replaces the immutable memtable by tables that contain it, and a
//! compaction replaces tables by others with the same content. Both are atomic, under a lock
//! (`engine_state.rs`), and do not change earlier snapshots. Files stay until their last reader is
//! gone, and a background thread removes them (`retired.rs`).
//!
//! # Files
//! ```text
//! <directory>/CURRENT                     names the live generation and the format
//! <directory>/generation-<n>/             one fjall database
//! <directory>/generation-<n>/values/<n>   large values, in format 4 (`separation.rs`)
//! <directory>/generation-<n>/original-<n> keeps an earlier generation (`originals.rs`)
//! ```
//! A snapshot from another replica, which replaces the whole store, is written to a new generation.
//! [`Kv::switch`] makes it durable, then renames a new `CURRENT` into place, then releases the old
//! generation. Opening the engine removes all generations but the live one and its originals, such
//! as those of an interrupted transfer. The files of the old generation stay until its last
//! snapshot is dropped.
//!
//! `CURRENT` says `creating` while the first generation is created. So a lost `CURRENT` beside
//! existing data is not taken for a first start, which would begin with an empty store: it is
//! refused.
//!
//! # Durability
//! A crash loses the batches that were not flushed, which are the last ones. [`Kv::persist`]
//! flushes the memtable and waits for it, [`Kv::begin_persist`] does not wait.
//!
//! # Failures
//! A failed flush or compaction is tried again (`jobs.rs`), and [`FjallViews::trouble`] reports
//! it meanwhile. The engine fails when there are so many changes in memory that the writer must
//! wait, and the flush still fails after half a minute. A read that finds damage fails, and
//! [`FjallViews::damage`] reports it.
//!
//! # Priority
//! No thread waits for a flush or a compaction before the memtable reaches [`MEMTABLES_MAX`], while
//! threads that serve clients need the same cores. So the background threads have a lower priority
//! (`priority.rs`).
//!
//! # Damage
//! Tables and versions have checksums. Damaged data is refused when it is opened or read, and never
//! replaced by other data. fjall does not ensure that by itself, so its files are checked before it
//! opens them (`recovery_check.rs`). [`CheckedStore`] rebuilds those that follow from the others.
//! Each block is bound to its place (`block_checksums.rs`). The scrubber finds damage early
//! (`scrub.rs`), an examination retries reads and corrects flipped bits (`examination.rs`), and
//! lost blocks are cut out of their tables (`excision.rs`). No file is removed without a proof
//! (`removal.rs`).
//!
//! # Memory
//! Two memtables, or up to [`MEMTABLES_MAX`] of the usual size if the disk is slow (then the writer
//! waits), one cache of blocks, the cache of scans (`scan_cache.rs`), and filters and indexes
//! (`table_reader.rs`). A value from a read is a slice of its block, and a written value may be a
//! slice of a larger buffer: keeping the value keeps that in memory. A large store with memory to
//! spare has larger memtables (`tables.rs`).
//!
//! # Why fjall
//! Measured beside redb 4.6 on one machine, with a million keys of 24 bytes and values of 80,
//! batches of 100 and 64 MiB of cache. Writes a second: fjall 3.1 (with its journal) 196,000 new
//! keys and 157,000 overwrites; redb, with an fsync every 200 batches, 48,000 and 43,000. Reads a
//! second: fjall 91,000 random keys and 3.8 million in scans; redb 245,000 and 5.2 million. On
//! disk: 98 against 272 MiB. Resident memory: 144 against 75 MiB. Applying is the bottleneck of a
//! database, and disk space costs money.

mod block_checksums;
mod blocks;
mod checksum_files;
mod collector;
mod compaction_filter;
mod current_file;
mod early_writeback;
mod engine_state;
mod errors;
mod examination;
mod excision;
mod findings;
mod format;
mod generation;
mod jobs;
mod levels;
mod limits;
mod liveness;
mod merged_scan;
mod open;
mod original_marks;
mod originals;
mod panics;
mod priority;
mod read_tails;
mod reads;
mod recovery_check;
mod remains;
mod removal;
mod restoration;
mod retired;
mod retries;
mod scan_cache;
mod scrub;
mod separation;
mod slow_reads;
mod small_files;
mod snapshot;
mod spare_manifest;
mod table_reader;
mod tables;
mod tolerant_read;
mod tree_format;
mod value_compression;
mod value_file;
mod value_pointer;
mod value_set;
mod walk;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bytes::Bytes;

use self::{
    current_file::{generation_path, sync_directory, unused_generation},
    engine_state::EngineState,
    errors::failure,
    excision::Keep,
    format::Format,
    generation::{Generation, Totals},
    jobs::{BackgroundThreads, Scheduling},
    limits::{Limits, VALUE_FILES_MAX},
    reads::LastHead,
    snapshot::FjallSnapshot,
};
pub use self::{
    engine_state::{EngineTrouble, Job},
    open::CheckedStore,
    priority::lower_priority,
    remains::Remains,
    restoration::restore_tables,
    scrub::Scrubbed,
    small_files::damaged_small_files,
    tolerant_read::{read_error_of, read_from_disk, read_from_disk_into},
};
use super::{
    Batch, Blocks, Direction, Entry, Findings, Head, Kv, KvError, Layout, Reader, RecordLoss, Space, Span,
    Split, Staging, TailName, Write, damage::name_value, memtable, merged, tree::successor,
};

/// The memtable may grow to this multiple of [`FjallOptions::layer_bytes`] while the one before it
/// is flushed, or further in a large store (`tables.rs`). Then the writer waits.
const MEMTABLES_MAX: u64 = 6;

/// The options of the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FjallOptions {
    /// The size of the cache of blocks in bytes.
    pub cache_bytes: u64,
    /// The size in bytes at which the memtable is flushed. In a store of 32 times this size or
    /// more, the memtable may grow five times as large first.
    pub layer_bytes: u64,
}

impl Default for FjallOptions {
    fn default() -> Self {
        Self { cache_bytes: 64 << 20, layer_bytes: 8 << 20 }
    }
}

/// The ordered key-value engine on disk, built on an LSM tree.
pub struct FjallKv {
    directory: PathBuf,
    options: FjallOptions,
    /// Dropped before the rest, which its threads use.
    background: BackgroundThreads,
    state: Arc<EngineState>,
    format: Arc<Format>,
    /// The number of the newest generation, live or staged.
    newest: u64,
    scheduling: Scheduling,
    /// The entry that was last read without its tail (`reads.rs`).
    last_head: Mutex<Option<LastHead>>,
}

/// Takes snapshots of an engine on other threads.
#[derive(Clone)]
pub struct FjallViews {
    state: Arc<EngineState>,
}

impl FjallViews {
    /// A snapshot of what is visible now, which contains whole batches. While it exists, changes to
    /// what it shares are made on copies.
    pub fn snapshot(&self) -> FjallSnapshot {
        self.state.snapshot()
    }

    /// Frees the disk space of dead data by rewriting all live data. Reads and writes continue
    /// meanwhile.
    ///
    /// # Errors
    /// When the engine cannot be read or written, or there is not enough space for the copy.
    pub fn defragment(&self) -> Result<(), KvError> {
        self.state.defragment()
    }

    /// Changes the directory to format 4, which keeps large values once and apart from their keys.
    /// The values that it has by now are moved in the background, while reads and writes continue.
    /// Versions before 0.1.3 cannot open the directory afterwards.
    ///
    /// # Errors
    /// When the engine has content and no [`Store`](crate::mvcc::Store) has opened it, the disk has
    /// no room for a copy of the data, or the directory cannot be written. The engine stays usable.
    pub fn separate_values(&self) -> Result<(), KvError> {
        let tables = self.state.tables();
        let generation = tables.generation();
        let format = generation.format();
        if format.separates_values() {
            return Ok(());
        }
        // Without a `Store`'s layout, existing values might begin like pointers.
        if format.layout().is_none() && self.size_bytes() > 0 {
            return Err(failure("separating values", "expected an engine that is empty or has a store"));
        }
        // This returns the engine's failure, if it has one.
        self.state.durable()?;
        generation.check_room("converting the values", collector::room_to_convert(&tables))?;
        format.begin_separating()?;
        self.state.notify();
        Ok(())
    }

    /// Whether the directory has format 4.
    pub fn separates_values(&self) -> bool {
        self.state.tables().generation().format().separates_values()
    }

    /// Whether it has format 4, and large values from format 3 may still have to be moved.
    pub fn is_converting(&self) -> bool {
        self.separates_values() && !self.state.tables().is_converted()
    }

    /// The approximate size of the content on disk and in memory.
    pub fn size_bytes(&self) -> u64 {
        self.state.size_bytes()
    }

    /// An estimate of that size without the data that [`FjallViews::defragment`] would remove.
    pub fn live_bytes(&self) -> u64 {
        self.state.live_bytes()
    }

    /// Whether flushes were so far behind at the last write that the writer may soon have to wait.
    pub fn is_backlogged(&self) -> bool {
        self.state.is_backlogged()
    }

    /// An operation that fails and is retried, or the failure that has ended the engine; `None` if
    /// there is neither.
    pub fn trouble(&self) -> Option<EngineTrouble> {
        self.state.trouble()
    }

    /// The last damage that a read, a merge or the scrubber has found in a table or a value file,
    /// until it is corrected or a [`Store`](crate::mvcc::Store) has begun its repair. Other data
    /// can still be read.
    pub fn damage(&self) -> Option<KvError> {
        self.state.tables().generation().found().last()
    }

    /// Reads all tables and values from the disk itself, corrects what it can, and notes the rest
    /// as [damage](FjallViews::damage). `pace` gets the result so far after each read. It may
    /// sleep, and ends the pass by returning `false`.
    ///
    /// # Errors
    /// When the process has too many open files.
    pub fn scrub(&self, mut pace: impl FnMut(Scrubbed) -> bool) -> Result<Scrubbed, KvError> {
        scrub::scrub(&self.state, &mut pace)
    }

    /// The number of damaged tables that were corrected or replaced since the engine was opened.
    pub fn mended_tables(&self) -> u64 {
        self.state.mended_tables()
    }

    /// Why the space of dead values is not freed, or a conversion does not advance. That is tried
    /// again, and reads and writes continue meanwhile.
    pub fn collector_trouble(&self) -> Option<EngineTrouble> {
        self.state.collector_trouble()
    }

    /// Sets how many bytes of the tables' filters and indexes stay in memory, and how many files
    /// stay open beyond the usual 128. Only the first call counts.
    #[doc(hidden)]
    pub fn set_limits(&self, pinned_bytes: u64, further_files: usize) {
        let table_files = further_files / 2;
        let value_files = (Limits::DEFAULT.value_files + further_files / 2).min(VALUE_FILES_MAX);
        let limits = Limits { pinned_bytes, value_files, table_files };
        self.state.tables().generation().format().set_limits(limits);
    }

    /// Announces that the engine will be closed. Then a wait for a flush or compaction ends at its
    /// first failure: a full disk must not delay the end of the process.
    pub fn begin_close(&self) {
        self.state.begin_close();
    }
}

impl FjallKv {
    /// Opens the engine in `directory`, which is created if it does not exist.
    pub fn open(directory: &Path, options: FjallOptions) -> Result<Self, KvError> {
        Self::open_with(directory, options, Scheduling::Threads)
    }

    /// Opens the engine without background threads, for tests: a caller that waits for a job runs
    /// it, and [`FjallKv::step`] runs a step on request.
    #[doc(hidden)]
    pub fn open_without_threads(directory: &Path, options: FjallOptions) -> Result<Self, KvError> {
        Self::open_with(directory, options, Scheduling::Manual)
    }

    /// Runs a step of a job, if there is something to do.
    #[doc(hidden)]
    pub fn step(&self, job: Job) {
        self.state.step(job);
    }

    /// Takes snapshots on other threads.
    pub fn views(&self) -> FjallViews {
        FjallViews { state: Arc::clone(&self.state) }
    }
}

impl Drop for FjallKv {
    fn drop(&mut self) {
        // Views may exist longer, and a thread may be waiting for a defragmentation.
        self.state.fail(failure(format!("using {}", self.directory.display()), "it is closed"));
    }
}

impl Kv for FjallKv {
    type Snapshot = FjallSnapshot;
    type Staging = FjallStaging;

    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        let flushed_at = self.options.layer_bytes;
        self.state.write(batch, flushed_at, MEMTABLES_MAX * flushed_at)
    }

    fn snapshot(&self) -> FjallSnapshot {
        self.state.snapshot()
    }

    fn persist(&mut self) -> Result<(), KvError> {
        self.state.persist()
    }

    fn begin_persist(&mut self) -> Result<u64, KvError> {
        Ok(self.state.request_flush())
    }

    fn persisted(&mut self) -> Result<u64, KvError> {
        self.state.durable()
    }

    fn stage(&mut self) -> Result<FjallStaging, KvError> {
        self.newest = unused_generation(&self.directory, self.newest)?;
        let path = generation_path(&self.directory, self.newest);
        let generation = Generation::open(path, &self.options, &self.format)?;
        let view = FjallSnapshot::of(&generation);
        Ok(FjallStaging { generation, view, number: self.newest, layer_bytes: self.options.layer_bytes })
    }

    fn switch(&mut self, mut staged: FjallStaging) -> Result<(), KvError> {
        staged.flush(Totals::Write)?;
        sync_directory(&self.directory)?;
        make_live(staged.number, &staged.generation)?;

        self.state.with_snapshot(|visible| visible.tables.generation().retire(&staged.generation));
        self.background.stop();
        self.state.replace(staged.view);
        self.state.originals().adopt(&staged.generation, None)?;
        let flushed_at = self.options.layer_bytes;
        self.background =
            BackgroundThreads::start(&self.state, &staged.generation, flushed_at, self.scheduling)?;
        Ok(())
    }

    fn size_bytes(&self) -> u64 {
        self.state.size_bytes()
    }

    fn take_findings(&mut self) -> Findings {
        examination::take_findings(&self.state, &mut self.background, self.scheduling)
    }

    fn excise(&mut self, record: RecordLoss<'_>) -> Result<(), KvError> {
        self.excise_tables(record, Keep::IfNeeded).inspect_err(|error| self.state.fail(error.clone()))?;
        Ok(())
    }

    fn keep_original(&mut self, record: RecordLoss<'_>) -> Result<bool, KvError> {
        self.excise_tables(record, Keep::Always).inspect_err(|error| self.state.fail(error.clone()))
    }

    fn originals(&self) -> usize {
        self.state.originals().count()
    }

    fn original(&self, age: usize) -> Option<FjallSnapshot> {
        self.state.originals().open(self.state.tables().generation(), age)
    }

    fn next_block(original: &FjallSnapshot, space: Space, key: &[u8]) -> Option<Bytes> {
        original.tables.next_block(space, key)
    }

    fn release_originals(&mut self) {
        if self.state.originals().release(self.state.written()) {
            self.state.request_flush();
        }
    }

    fn set_layout(&mut self, layout: Layout) {
        self.format.set_layout(layout);
        // The collector may have waited for it.
        self.state.notify();
    }
}

/// New content that is being written.
pub struct FjallStaging {
    /// What was written so far. Its memtable takes the batches, and the caller flushes it.
    view: FjallSnapshot,
    generation: Arc<Generation>,
    number: u64,
    layer_bytes: u64,
}

impl FjallStaging {
    fn flush(&mut self, totals: Totals) -> Result<(), KvError> {
        let FjallSnapshot { memtable, tables, .. } = &self.view;
        separation::flush(tables, memtable, &BTreeSet::new(), totals)?;
        self.view = FjallSnapshot::of(&self.generation);
        Ok(())
    }
}

impl Staging for FjallStaging {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.view.memtable.apply(batch);
        let bytes = self.view.memtable.bytes();
        if bytes < self.layer_bytes {
            return Ok(());
        }
        let flushed = self.flush(Totals::Omit);
        // A failure does no harm while there is room in memory: the next batch tries again.
        if bytes < MEMTABLES_MAX * self.layer_bytes { Ok(()) } else { flushed }
    }
}

impl Reader for FjallStaging {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.view.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.view.scan(space, span, direction)
    }
}

/// Makes `CURRENT` name a generation. After a failure it may name that one or the one before, so
/// both keep their files. The next opening removes the other.
fn make_live(number: u64, generation: &Generation) -> Result<(), KvError> {
    let expected = generation.sibling(number);
    let found = generation.path();
    assert!(found == expected, "expected to make {expected:?} live, found {found:?}");
    generation.keep_files();
    generation.format().make_live(number)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{
        current_file::{CURRENT, generations, point_to, point_to_none},
        *,
    };

    fn open(directory: &Path) -> Result<FjallKv, KvError> {
        FjallKv::open(directory, FjallOptions::default())
    }

    /// An engine in a new directory, with memtables of this size.
    fn create(layer_bytes: u64, scheduling: Scheduling) -> (tempfile::TempDir, FjallKv) {
        let directory = tempfile::tempdir().unwrap();
        let options = FjallOptions { layer_bytes, ..FjallOptions::default() };
        let kv = FjallKv::open_with(directory.path(), options, scheduling).unwrap();
        (directory, kv)
    }

    fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Batch {
        let mut batch = Batch::default();
        batch.push(Space::Current, key.into(), Some(value.into()));
        batch
    }

    fn list(reader: &impl Reader) -> Vec<Entry> {
        reader.scan(Space::Current, Span::ALL, Direction::Forward).map(Result::unwrap).collect()
    }

    fn value(reader: &impl Reader, key: &str) -> Option<Bytes> {
        reader.get(Space::Current, key.as_bytes()).unwrap()
    }

    #[test]
    fn a_new_trouble_does_not_hide_an_older_one() {
        let (_directory, kv) = create(1 << 20, Scheduling::Manual);
        for (job, doing) in [(Job::Compact, "merging"), (Job::Flush, "flushing")] {
            kv.state.record_result(job, &Err(errors::failure(doing, "no space")));
        }
        let trouble = format!("{:?}", kv.state.trouble());
        assert!(trouble.contains("merging"), "{trouble}");
    }

    #[test]
    fn what_was_persisted_is_there_again() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Threads);
        kv.write(put("a", "1")).unwrap();
        kv.write(put("b", "2")).unwrap();
        kv.persist().unwrap();
        drop(kv);
        let kv = open(directory.path()).unwrap();
        let found: Vec<Entry> =
            kv.scan(Space::Current, Span::ALL, Direction::Backward).map(Result::unwrap).collect();
        assert_eq!(found, [("b".into(), "2".into()), ("a".into(), "1".into())]);
    }

    #[test]
    fn batches_that_were_not_persisted_are_lost_from_the_end() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Threads);
        kv.write(put("a", "1")).unwrap();
        let sequence = kv.begin_persist().unwrap();
        while kv.persisted().unwrap() < sequence {
            std::thread::yield_now();
        }
        kv.write(put("a", "2")).unwrap();
        kv.write(put("b", "2")).unwrap();
        drop(kv);
        let kv = open(directory.path()).unwrap();
        assert_eq!((value(&kv, "a"), value(&kv, "b")), (Some("1".into()), None));
    }

    /// The tables of a memtable exist a moment before they become visible.
    #[test]
    fn a_snapshot_shows_nothing_of_what_is_flushed_after_it() {
        let (_directory, mut kv) = create(1 << 20, Scheduling::Manual);
        let list = |visible: &FjallSnapshot| -> Vec<Entry> {
            visible.scan(Space::Current, Span::ALL, Direction::Forward).map(Result::unwrap).collect()
        };
        kv.write(put("a", "1")).unwrap();
        kv.persist().unwrap();
        let before = kv.snapshot();
        kv.write(put("a", "2")).unwrap();
        let generation = Arc::clone(before.tables.generation());
        let frozen = kv.state.freeze(0).expect("something was written");
        generation.flush(frozen.memtable.writes(), 0, Totals::Write, None).unwrap();
        // The compactor may do this at any time.
        kv.state.install_compacted(&generation);
        assert_eq!(kv.snapshot().tables.newest(), before.tables.newest(), "it is not shown yet");
        assert_eq!(list(&kv.snapshot()), [("a".into(), "2".into())]);
        assert_eq!(list(&before), [("a".into(), "1".into())]);
        kv.state.install_flushed(frozen, tables::Tables::of(&generation));
        assert_eq!(list(&kv.snapshot()), [("a".into(), "2".into())]);
        assert_eq!(list(&before), [("a".into(), "1".into())]);
    }

    // Guarantee (store): The files of merged tables are removed in the background, and never by a
    // reader.
    #[test]
    fn the_last_reader_of_merged_tables_does_not_remove_them() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Manual);
        let tables =
            || fs::read_dir(directory.path().join("generation-1/keyspaces/1/tables")).unwrap().count();
        for value in ["1", "2", "3"] {
            kv.write(put("a", value)).unwrap();
            kv.persist().unwrap();
        }
        let reader = kv.snapshot();
        kv.views().defragment().unwrap();
        drop(reader);
        assert_eq!(tables(), 4);
        kv.step(Job::Compact);
        assert_eq!(tables(), 1);
    }

    /// An attempt can fail right after it has changed the tree's pointer.
    #[test]
    fn a_failed_attempt_leaves_the_tree_as_it_was() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Manual);
        kv.write(put("a", "1")).unwrap();
        kv.persist().unwrap();
        let generation = Arc::clone(kv.snapshot().tables.generation());
        generation.check_that_leftovers_go();
        kv.write(put("a", "2")).unwrap();
        kv.persist().unwrap();
        drop((kv, generation));
        assert_eq!(value(&open(directory.path()).unwrap(), "a"), Some("2".into()));
    }

    #[test]
    fn what_nothing_shows_any_more_takes_no_room_after_defragmentation() {
        let (directory, mut kv) = create(64 << 10, Scheduling::Threads);
        let write = |kv: &mut FjallKv, turn: u8| {
            for key in 0..500_u32 {
                // The value is random enough that compression does not shrink it.
                let mixed = key.wrapping_mul(0x9e37_79b9);
                let byte = |index: u32| mixed.rotate_left(index % 31) as u8 ^ turn ^ index as u8;
                kv.write(put(format!("{key:05}"), (0..1_000).map(byte).collect::<Bytes>())).unwrap();
            }
        };
        (0..8).for_each(|turn| write(&mut kv, turn));
        kv.persist().unwrap();
        let live = 500 * 1_000;
        let views = kv.views();
        let estimate = views.live_bytes();
        assert!((live / 2..live * 2).contains(&estimate), "{estimate} bytes for {live}");
        let merging = std::thread::spawn(move || views.defragment());
        // Writes continue meanwhile.
        write(&mut kv, 8);
        merging.join().unwrap().unwrap();
        kv.persist().unwrap();
        kv.views().defragment().unwrap();
        assert!(kv.size_bytes() < live * 3 / 2, "{} bytes for {live} of values", kv.size_bytes());
        let before = list(&kv);
        assert_eq!(before.len(), 500);
        drop(kv);
        assert_eq!(list(&open(directory.path()).unwrap()), before);
    }

    #[test]
    fn layers_that_grow_full_are_written_while_the_writer_goes_on() {
        const KEYS: u32 = 20_000;
        let (directory, mut kv) = create(64 << 10, Scheduling::Threads);
        let batch = |number: u32| {
            let mut batch = Batch::default();
            let value = Bytes::copy_from_slice(&number.to_be_bytes());
            // Every other key is written and removed again, most often in another layer.
            batch.push(Space::Current, format!("{:05}", number % 5_000).into(), Some(value.clone()));
            batch.push(Space::Log, value, (number.is_multiple_of(2)).then(Bytes::new));
            if let Some(earlier) = number.checked_sub(1_000) {
                batch.push(Space::Log, Bytes::copy_from_slice(&earlier.to_be_bytes()), None);
            }
            batch
        };
        let frozen = kv.snapshot();
        for number in 0..KEYS {
            kv.write(batch(number)).unwrap();
        }
        assert!(kv.persisted().unwrap() > 0, "nothing was written to disk on the way");
        let check = |kv: &FjallKv| {
            for key in [0, 2_500, 4_999] {
                let newest = KEYS - 5_000 + key;
                let found = kv.get(Space::Current, format!("{key:05}").as_bytes()).unwrap();
                assert_eq!(found, Some(Bytes::copy_from_slice(&newest.to_be_bytes())));
            }
            assert_eq!(kv.count(Space::Current, Span::ALL), Ok(5_000));
            assert_eq!(kv.count(Space::Log, Span::ALL), Ok(500));
        };
        check(&kv);
        kv.persist().unwrap();
        check(&kv);
        assert_eq!(frozen.count(Space::Current, Span::ALL), Ok(0), "a snapshot does not change");
        drop((kv, frozen));
        check(&open(directory.path()).unwrap());
    }

    #[test]
    fn a_backlog_shows_before_the_writer_has_to_wait() {
        let (_directory, mut kv) = create(1_000, Scheduling::Manual);
        let mut write = |key| {
            kv.write(put(key, vec![0; 2_000])).unwrap();
            kv.views().is_backlogged()
        };
        assert_eq!([write("a"), write("b")], [false, true]);
    }

    // Guarantee (store): Installing a snapshot replaces the store atomically.
    #[test]
    fn a_switch_replaces_the_content_and_old_snapshots_stay_readable() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Manual);
        kv.write(put("old", "1")).unwrap();
        let before = kv.snapshot();
        let mut staged = kv.stage().unwrap();
        staged.write(put("new", "1")).unwrap();
        assert_eq!(value(&kv, "new"), None);
        kv.switch(staged).unwrap();
        assert_eq!((value(&kv, "old"), value(&kv, "new")), (None, Some("1".into())));
        assert_eq!(value(&before, "old"), Some("1".into()));
        kv.step(Job::Flush);
        drop(before);
        assert_eq!(generations(directory.path()).unwrap(), [1, 2]);
        kv.step(Job::Flush);
        assert_eq!(generations(directory.path()).unwrap(), [2], "the old files go after the last snapshot");
        drop(kv);
        assert_eq!(value(&open(directory.path()).unwrap(), "new"), Some("1".into()));
    }

    #[test]
    fn a_content_that_was_never_switched_to_leaves_nothing() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Threads);
        kv.write(put("old", "1")).unwrap();
        kv.persist().unwrap();
        drop(kv.stage().unwrap());
        assert_eq!(generations(directory.path()).unwrap(), [1]);
        // A crash would leave such a directory.
        fs::create_dir(generation_path(directory.path(), 7)).unwrap();
        drop(kv);
        assert_eq!(value(&open(directory.path()).unwrap(), "old"), Some("1".into()));
        assert_eq!(generations(directory.path()).unwrap(), [1]);
    }

    // Guarantee (store): A failure while `CURRENT` is replaced removes no store that it may name.
    /// The engine cannot tell a failure before the rename from one after it.
    #[test]
    fn a_failed_switch_keeps_both_contents() {
        let (directory, mut kv) = create(1 << 20, Scheduling::Threads);
        let mut staged = kv.stage().unwrap();
        staged.write(put("new", "1")).unwrap();
        let obstacle = directory.path().join("CURRENT.new");
        fs::create_dir(&obstacle).unwrap();
        kv.switch(staged).expect_err("the file cannot be created");
        drop(kv);
        assert_eq!(generations(directory.path()).unwrap(), [1, 2]);
        fs::remove_dir(obstacle).unwrap();
        point_to(directory.path(), 2, false).unwrap();
        assert_eq!(value(&open(directory.path()).unwrap(), "new"), Some("1".into()));
        assert_eq!(generations(directory.path()).unwrap(), [2]);
    }

    #[test]
    fn a_first_start_that_was_cut_off_starts_over() {
        let directory = tempfile::tempdir().unwrap();
        point_to_none(directory.path()).unwrap();
        fs::create_dir(generation_path(directory.path(), 1)).unwrap();
        assert_eq!(value(&open(directory.path()).unwrap(), "a"), None);
    }

    // Guarantee (store): A store whose `CURRENT` file is missing or damaged is rejected, not
    // treated as empty.
    #[test]
    fn lost_or_damaged_pointers_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        drop(open(directory.path()).unwrap());
        let pointer = directory.path().join(CURRENT);
        let refused = |text: &str| {
            let error = open(directory.path()).err().expect("it must not be opened").to_string();
            assert!(error.contains(text), "{error}");
        };
        fs::write(&pointer, "generation x\n").unwrap();
        refused("CURRENT is damaged");
        fs::write(&pointer, "generation 1\n").unwrap();
        refused("CURRENT is damaged");
        fs::write(&pointer, "generation 5 format 3\n").unwrap();
        refused("CURRENT names it, and it does not exist");
        assert_eq!(generations(directory.path()).unwrap(), [1], "nothing is removed then");
        fs::remove_file(&pointer).unwrap();
        refused("it is missing although there is generation-1");
    }
}

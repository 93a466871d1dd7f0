//! A generation of the content: one fjall database of SSTables, which flushes add and compactions
//! merge.
//!
//! # What is used of fjall
//! fjall creates the directory, locks it and reads it back. Its journal, memtables and threads are
//! not used: our own memtable is written as an SSTable ([`Generation::flush`]), and compactions run
//! when they are requested, so that their errors are known.
//!
//! # After a failure
//! A flush writes new files from memory, and a compaction from tables that are not changed. So both
//! can be tried again after any error, and no data depends on a file that could not be synced. The
//! *leftovers* of a failed attempt are removed before the next one.
//!
//! # Dead data
//! Overwritten and removed entries take space until a compaction reaches them, and a tombstone of
//! twenty bytes can stand for a megabyte of dead data. So the size of the levels does not show when
//! a compaction is worthwhile. Each flush looks up some of its keys, and estimates how much live
//! data it adds and how much it makes obsolete (`tables.rs`). All tables are merged when more than
//! half of their size, and more than twice [`FjallOptions::layer_bytes`], is dead. Such a merge
//! writes less than it frees. It needs room for a copy of the live data, so on a disk that will
//! soon lack that room it begins earlier. The size of the live data is written with each flush,
//! behind all spaces. A directory without it is compacted once.
//!
//! # Terms
//! The tables form a *tree* of the crate lsm-tree, on which fjall is built. Each flush or
//! compaction makes a new *version* of it: a *manifest* lists the version's tables, and the tree's
//! *pointer* is the file that names the newest manifest. A *run* is a sequence of tables that are
//! sorted and do not overlap. An *original* is a generation that is preserved after damage.
//!
//! Each key in the tree begins with the number of its *space*, one of the engine's separate sets of
//! keys. From format 4 on, large values are in value files beside the tree. The *ledger*, an entry
//! of the tree, lists these files (`value_set.rs`).

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use lsm_tree::{
    AbstractTree as _, AnyTree, Cache, DescriptorTable, InternalValue, SeqNo, Table,
    compaction::{Choice, CompactionStrategy as _, Leveled},
};

use super::{
    FjallOptions, KvError, Space, Write,
    checksum_files::{ChecksumFiles, verify},
    compaction_filter::{FilterFactory, WriteControl},
    current_file::{generation_path, replace_file, sync_directory},
    errors::{entry_error, failure, io_failure, may_be_damage, opening_error, tree_error},
    findings::Found,
    format::Format,
    levels::Levels,
    panics::catch_panic,
    removal::{GenerationProof, Proof, remove_file, remove_generation},
    spare_manifest,
    table_reader::{OpenTables, Run, look_up},
    tree_format::{CONTENT, KEYSPACES, TABLES, TREE_POINTER, encode_pointer},
    value_set::{Files, ValueSet},
};
use crate::arena::Arena;

/// With this many runs in the first level no memtable is flushed, so that compactions can catch up.
const RUNS_MAX: usize = 24;
/// That limit while all tables are merged, which takes longer. The tree's format counts runs in a
/// byte.
const RUNS_MAX_WHILE_MERGING_ALL: usize = 128;
/// On a disk that is about to get too full for it, all tables are merged as soon as the dead data
/// exceeds the live data divided by this.
const DEAD_FRACTION_MIN: u64 = 4;
/// The free space that a merge of all tables leaves at least, unless the store is smaller.
const RESERVE_BYTES: u64 = 256 << 20;
/// The number of table files that are kept open.
const OPEN_FILES_MAX: usize = 64;
/// The open files and the bytes of the cache of an original, which is seldom read.
const ORIGINAL_FILES_MAX: usize = 8;
const ORIGINAL_CACHE_BYTES: u64 = 8 << 20;
/// The key of the size of the live data. It is behind all spaces, so scans do not reach it.
pub const LIVE_BYTES_KEY: [u8; 1] = [Space::COUNT as u8];
/// The key of the ledger of value files (`value_set.rs`).
pub const LEDGER_KEY: [u8; 1] = [Space::COUNT as u8 + 1];
/// Stands for a missing size of the live data.
const UNKNOWN: u64 = u64::MAX;

/// Whether a flush also writes the size of the live data and, in format 4, the ledger.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Totals {
    Write,
    /// Only for a staged generation that is filled in key order, whose last flush alone writes
    /// them. Their keys are behind all others, so they would make all tables overlap, and tables
    /// that do not overlap need no compaction.
    Omit,
}

/// One fjall database. If it is *retired*, its files are removed when it is dropped.
pub struct Generation {
    /// `None` in an original (`originals.rs`), which is only read.
    open: Option<Opened>,
    path: PathBuf,
    /// Whether its files are removed when it is dropped. It is neither live nor an original then.
    retired: AtomicBool,
    control: Arc<WriteControl>,
    /// Flushes and compactions hold this lock shared while they write; the removal of leftovers
    /// needs it alone.
    writing: RwLock<()>,
    /// Whether a failed attempt has left files behind.
    has_leftovers: AtomicBool,
    /// The numbers of the tables that each reader uses, including those that were merged away.
    readers: Mutex<Vec<Weak<[u64]>>>,
    /// The approximate size of the keys and values that no later write has replaced or removed, or
    /// [`UNKNOWN`].
    live_bytes: AtomicU64,
    /// The size of a full memtable, and of the tables that a compaction writes.
    table_bytes: u64,
    levels: Levels,
    is_merging_all: AtomicBool,
    format: Arc<Format>,
    values: ValueSet,
    found: Found,
    open_tables: OpenTables,
    checksum_files: ChecksumFiles,
}

/// What fjall has opened.
struct Opened {
    /// Holds the lock on the directory.
    _database: Database,
    content: Keyspace,
}

impl Generation {
    /// Opens or creates it. It is retired until [`Generation::keep_files`] is called. The files of
    /// an existing one must have been checked (`recovery_check.rs`).
    pub fn open(path: PathBuf, options: &FjallOptions, format: &Arc<Format>) -> Result<Arc<Self>, KvError> {
        let control = Arc::new(WriteControl::default());
        let filters = Arc::new(FilterFactory(Arc::clone(&control)));
        let table_bytes = options.layer_bytes;
        let levels = Levels::new(table_bytes);
        let builder = Database::builder(&path)
            .cache_size(options.cache_bytes)
            .max_cached_files(Some(OPEN_FILES_MAX))
            .with_compaction_filter_factories(Arc::new(move |_| Some(Arc::clone(&filters) as _)))
            .worker_threads_unchecked(0)
            .manual_journal_persist(true);

        let open_database = || {
            let database = builder.open()?;
            let content = database.keyspace(CONTENT, || {
                KeyspaceCreateOptions::default().compaction_strategy(Arc::new(levels.usual()))
            })?;
            // The state that was read must be durable, including the existence of the keyspace.
            database.persist(PersistMode::SyncAll)?;
            Ok(Opened { _database: database, content })
        };
        let opened = catch_panic(&path, open_database)?;
        let open = opened.map_err(opening_error(&path))?;
        // fjall does not sync the names of new keyspaces, and a missing one is refused as damage.
        sync_directory(&path.join(KEYSPACES))?;
        control.begin(open.content.path());
        spare_manifest::renew(open.content.path());

        let tree = &open.content.tree;
        let config = tree.tree_config();
        let files = config.descriptor_table.clone().expect("the number of open files is limited");
        let open_tables = OpenTables::new(tree.id(), Arc::clone(&config.cache), files);
        let runs = runs_of(tree, &open_tables);
        // An error here means damage, which the readers of other entries will report.
        let live_bytes = if tree.table_count() == 0 {
            Some(0)
        } else {
            let entry = look_up(&runs, &LIVE_BYTES_KEY, format.limits()).ok().flatten();
            entry.and_then(|entry| live_bytes_of(tree, entry))
        };

        let values = ValueSet::open(&path, read_ledger(&path, &runs, format)?.as_deref(), format)?;
        values.remove_unlisted()?;
        // An empty tree has no values from format 3 that would have to move into value files.
        values.ledger().is_converted |= format.separates_values() && tree.table_count() == 0;

        let generation = Self {
            checksum_files: ChecksumFiles::open(&config.path),
            open: Some(open),
            retired: AtomicBool::new(true),
            control,
            live_bytes: AtomicU64::new(live_bytes.unwrap_or(UNKNOWN)),
            table_bytes,
            levels,
            writing: RwLock::default(),
            has_leftovers: AtomicBool::new(false),
            readers: Mutex::default(),
            is_merging_all: AtomicBool::new(false),
            format: Arc::clone(format),
            values,
            found: Found::default(),
            open_tables,
            path,
        };
        generation.list_checksums();
        Ok(Arc::new(generation))
    }

    /// Opens the original in `path` with its `tables`, and returns it with its runs.
    pub fn open_original(
        path: PathBuf,
        tables: &[Table],
        live: &Generation,
    ) -> Result<(Arc<Self>, Vec<Run>), KvError> {
        let cache = Arc::new(Cache::with_capacity_bytes(ORIGINAL_CACHE_BYTES));
        let open_tables = OpenTables::new(0, cache, Arc::new(DescriptorTable::new(ORIGINAL_FILES_MAX)));
        // Each table becomes a run of its own.
        let runs = open_tables.of(tables.chunks(1));
        let ledger = read_ledger(&path, &runs, &live.format)?;
        let generation = Self {
            checksum_files: ChecksumFiles::open(&path.join(live.tree_name())),
            open: None,
            retired: AtomicBool::new(false),
            control: Arc::default(),
            live_bytes: AtomicU64::new(UNKNOWN),
            table_bytes: live.table_bytes,
            levels: Levels::new(live.table_bytes),
            writing: RwLock::default(),
            has_leftovers: AtomicBool::new(false),
            readers: Mutex::default(),
            is_merging_all: AtomicBool::new(false),
            format: Arc::clone(&live.format),
            values: ValueSet::open(&path, ledger.as_deref(), &live.format)?,
            found: Found::default(),
            open_tables,
            path,
        };
        Ok((Arc::new(generation), runs))
    }

    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of another generation of the engine.
    pub fn sibling(&self, number: u64) -> PathBuf {
        generation_path(self.path.parent().expect("a generation is within its engine"), number)
    }

    /// The directory of the tree, relative to the generation's.
    pub fn tree_name(&self) -> PathBuf {
        let tree = &self.tree().tree_config().path;
        Path::new(KEYSPACES).join(tree.file_name().expect("a keyspace has a number"))
    }

    /// The tables of the newest version, from the newest run to the oldest.
    pub fn runs(&self) -> Vec<Run> {
        runs_of(self.tree(), &self.open_tables)
    }

    /// Whether one of these value files is not in its directory, and cannot be linked there from an
    /// original. It makes the links that are possible.
    pub fn lacks_value_files(&self, files: &Files) -> bool {
        files.keys().any(|number| !self.values.folder.has_or_links(*number))
    }

    /// The damage that has been found in it.
    pub fn found(&self) -> &Found {
        &self.found
    }

    /// Describes and notes an error in reading an entry of a table, near this key.
    pub fn read_error(&self, space: Space, key: &[u8], error: lsm_tree::Error) -> KvError {
        self.found.note_table(prefixed(space, key), entry_error(&self.path, error))
    }

    /// Has its files removed when it is dropped. The proof is the `live` generation: `CURRENT`
    /// has durably named it, and it needs nothing of this one.
    ///
    /// # Panics
    /// If that is this generation.
    pub fn retire(&self, live: &Generation) {
        assert_ne!(self.path, live.path, "expected to retire another generation than the live one");
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Lets its files stay when it is dropped.
    pub fn keep_files(&self) {
        self.retired.store(false, Ordering::Relaxed);
    }

    /// The numbers of the tables that each reader uses. No file is removed as a leftover while this
    /// lock is held.
    pub fn readers(&self) -> MutexGuard<'_, Vec<Weak<[u64]>>> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of the tables' version. It changes with each flush and compaction.
    pub fn version(&self) -> u64 {
        self.tree().current_version().id()
    }

    /// The sequence number of the newest entry.
    pub fn newest(&self) -> Option<SeqNo> {
        self.tree().get_highest_persisted_seqno()
    }

    /// Whether `newest` is the sequence number of the newest entry, and would be after a crash too.
    /// While there are leftovers, a crash might bring back the table of a failed flush.
    pub fn is_settled_at(&self, newest: Option<SeqNo>) -> bool {
        !self.has_leftovers.load(Ordering::Relaxed) && self.newest() == newest
    }

    /// The size of a full memtable.
    pub fn table_bytes(&self) -> u64 {
        self.table_bytes
    }

    pub fn format(&self) -> &Format {
        &self.format
    }

    pub fn open_tables(&self) -> &OpenTables {
        &self.open_tables
    }

    pub fn values(&self) -> &ValueSet {
        &self.values
    }

    /// Writes the sorted changes of a memtable as an SSTable, durably and atomically, with the
    /// `ledger` of value files. They add `growth` bytes of live data.
    pub fn flush(
        &self,
        writes: Vec<Write>,
        growth: i64,
        totals: Totals,
        ledger: Option<&[u8]>,
    ) -> Result<(), KvError> {
        // Older programs accept format 3, and would know nothing of value files.
        assert!(
            ledger.is_none() || self.format.separates_values(),
            "expected a ledger only in format 4, found one in format 3"
        );
        if writes.is_empty() && ledger.is_none() {
            return Ok(());
        }

        let live_bytes = self.live_bytes().map_or(UNKNOWN, |live| live.saturating_add_signed(growth));

        self.write("writing a table", |tree| {
            let mut run = tree.ingestion()?;
            let mut written = 0;
            let mut keys = Arena::default();
            for Write { space, key, value } in writes {
                let key = keys.store(|out| out.push(space as u8), &key);
                self.control.add_written(&mut written, key.len() + value.as_ref().map_or(0, Bytes::len));
                match value {
                    Some(value) => run.write(key, value)?,
                    None => run.write_tombstone(key)?,
                }
            }
            if totals == Totals::Write {
                run.write(LIVE_BYTES_KEY, live_bytes.to_le_bytes())?;
            }
            if let Some(ledger) = ledger {
                run.write(LEDGER_KEY, ledger)?;
            }
            run.finish()
        })?;

        // A merge of all tables may have determined the size anew during the write. So the growth
        // is added to the present size, instead of storing the `live_bytes` from above.
        let grown = |live: u64| (live != UNKNOWN).then(|| live.saturating_add_signed(growth));
        let _ = self.live_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, grown);
        Ok(())
    }

    /// Whether compactions are so far behind that no memtable should be flushed.
    pub fn has_compaction_backlog(&self) -> bool {
        let merging_all = self.is_merging_all.load(Ordering::Relaxed);
        let runs_max = if merging_all { RUNS_MAX_WHILE_MERGING_ALL } else { RUNS_MAX };
        self.tree().l0_run_count() >= runs_max
    }

    /// Runs the next compaction that the levels need, if there is one.
    pub fn compact(&self) -> Result<(), KvError> {
        let Some(strategy) = self.verify_next_merge()? else { return Ok(()) };
        // `SeqNo::MAX` lets the merge drop all old versions of a key. No reader needs them in the
        // new tables, because each reader keeps the tables with which it began.
        self.write("merging tables", |tree| tree.compact(Arc::new(strategy), SeqNo::MAX))
    }

    /// The strategy for the next compaction, if one is due, after the tables that it will choose
    /// have been verified.
    fn verify_next_merge(&self) -> Result<Option<Leveled>, KvError> {
        let mut verified = BTreeSet::new();
        // A flush meanwhile may change the choice.
        loop {
            let Some(strategy) = self.levels.next(self.tree()) else { return Ok(None) };
            let version = self.tree().current_version();
            let input = match strategy.choose(&version, self.tree().tree_config(), &Default::default()) {
                Choice::DoNothing => return Ok(None),
                Choice::Merge(input) => input.table_ids,
                Choice::Move(_) | Choice::Drop(_) => Default::default(),
            };
            let tables = version.iter_tables().filter(|table| input.contains(&table.id()));
            let newly_verified = self.verify_input(tables, &mut verified)?;
            if newly_verified == 0 && version.id() == self.version() {
                return Ok(Some(strategy));
            }
        }
    }

    /// Reads the tables of a merge that are not `verified` yet, and returns their number.
    /// lsm-tree's merge would accept a misplaced block, and give its entries new checksums.
    fn verify_input<'t>(
        &self,
        tables: impl Iterator<Item = &'t Table>,
        verified: &mut BTreeSet<u64>,
    ) -> Result<usize, KvError> {
        let before = verified.len();
        for table in tables {
            if self.is_interrupted() {
                return Err(failure("merging tables", "it was interrupted"));
            }
            if verified.insert(table.id()) {
                let near = table.metadata.key_range.min().clone().into();
                verify(table).map_err(|error| self.found.note_table(near, error))?;
            }
        }
        Ok(verified.len() - before)
    }

    /// Merges all tables into the last level, without the dead data.
    pub fn compact_fully(&self) -> Result<(), KvError> {
        let tree = self.tree();
        let last = tree.current_version().level_count() - 1;
        let upper_tables = (0..last).filter_map(|level| tree.level_table_count(level)).sum::<usize>();
        let before = self.live_bytes();
        if upper_tables > 0 || tree.tombstone_count() > 0 {
            // `UNKNOWN` is the highest number, so without a size all tables count as live.
            self.check_room("merging all tables", before.unwrap_or(UNKNOWN).min(tree.disk_space()))?;
            self.is_merging_all.store(true, Ordering::Relaxed);
            // A table that is flushed meanwhile is verified by its flush.
            let verified = self.verify_input(tree.current_version().iter_tables(), &mut BTreeSet::new());
            let merged = verified.and_then(|_| {
                self.write("merging all tables", |tree| tree.major_compact(self.table_bytes, SeqNo::MAX))
            });
            self.is_merging_all.store(false, Ordering::Relaxed);
            merged?;
        }

        // The result is all live data, plus what was flushed meanwhile.
        let meanwhile = match (before, self.live_bytes()) {
            (Some(before), Some(now)) => now.cast_signed() - before.cast_signed(),
            _ => 0,
        };
        let merged = tree.current_version().level(last).map_or(0, |level| level.size());
        self.live_bytes.store(merged.saturating_add_signed(meanwhile), Ordering::Relaxed);
        Ok(())
    }

    /// Refuses work that could fill the disk: the log needs space, too.
    pub fn check_room(&self, doing: &str, needed: u64) -> Result<(), KvError> {
        let free = self.free_bytes()?;
        if free > needed {
            return Ok(());
        }
        let needed_mib = needed >> 20;
        let free_mib = free >> 20;
        let cause = format!(
            "it takes about {needed_mib} MiB more, and {free_mib} MiB are free; free some, and try again"
        );
        Err(failure(format!("{doing} of {}", self.path.display()), cause))
    }

    /// Whether merging all tables is worthwhile once the live data has grown by `growth` bytes, and
    /// there is space for it.
    pub fn is_full_merge_worthwhile(&self, growth: i64) -> bool {
        let bytes = self.tree().disk_space();
        // `needed` is the free space that the result of the merge takes.
        let (live, needed) = match self.live_bytes() {
            Some(live) => {
                let live = live.saturating_add_signed(growth);
                (live, live.min(bytes))
            }
            // The first merge determines the size.
            None => (0, bytes),
        };
        // Dead data of up to twice the size of a table does not count.
        let dead = bytes.saturating_sub(live).saturating_sub(2 * self.table_bytes);
        // The first condition saves a system call.
        dead > live / DEAD_FRACTION_MIN
            && self.free_bytes().is_ok_and(|free| should_merge_all(live, dead, needed, free))
    }

    /// Stops the current compaction and all later ones.
    pub fn interrupt(&self) {
        self.control.interrupt();
    }

    /// Allows compactions again.
    pub fn resume(&self) {
        self.control.resume();
    }

    pub fn is_interrupted(&self) -> bool {
        self.control.is_interrupted()
    }

    /// The approximate size of the keys and values in its tables that are not dead; `None` until
    /// the first full merge of a directory without it.
    pub fn live_bytes(&self) -> Option<u64> {
        let bytes = self.live_bytes.load(Ordering::Relaxed);
        (bytes != UNKNOWN).then_some(bytes)
    }

    pub fn free_bytes(&self) -> Result<u64, KvError> {
        let room = rustix::fs::statvfs(&self.path).map_err(io::Error::from);
        let room = room.map_err(io_failure("measuring the free space of", &self.path))?;
        Ok(room.f_bavail.saturating_mul(room.f_frsize))
    }

    pub fn tree(&self) -> &AnyTree {
        &self.open.as_ref().expect("only an original has no tree").content.tree
    }

    /// Runs a flush or a merge, and removes its files if it fails.
    fn write(
        &self,
        doing: &str,
        write: impl FnOnce(&AnyTree) -> lsm_tree::Result<()>,
    ) -> Result<(), KvError> {
        let describe = |error| tree_error(format!("{doing} of {}", self.path.display()), error);
        self.remove_leftovers().map_err(|error| describe(error.into()))?;

        let before = self.version();
        let result = {
            let _shared = self.writing.read().unwrap_or_else(PoisonError::into_inner);
            write(self.tree())
        };

        if result.is_err() {
            self.has_leftovers.store(true, Ordering::Relaxed);
            // If this fails, too, it is tried again before the next attempt.
            let _ = self.remove_leftovers();
        } else if self.version() != before {
            spare_manifest::renew(&self.tree().tree_config().path);
            self.list_checksums();
        }
        result.map_err(|error| {
            // A merge reads tables too, and a false suspicion costs only an examination.
            if matches!(&error, lsm_tree::Error::Io(error) if may_be_damage(error)) {
                self.found.suspect();
            }
            self.found.note_table(Bytes::new(), describe(error))
        })
    }

    /// Gives each new table its list of checksums.
    fn list_checksums(&self) {
        if let Err(error) = self.checksum_files.follow(self.tree()) {
            self.found.note_table(Bytes::new(), error);
        }
    }

    /// Removes the files of failed attempts: incomplete tables, and complete ones that no version
    /// of the tree contains.
    fn remove_leftovers(&self) -> io::Result<()> {
        if !self.has_leftovers.load(Ordering::Relaxed) {
            return Ok(());
        }
        let folder = self.tree().tree_config().path.as_path();
        let alone = match self.writing.try_write() {
            Ok(alone) => alone,
            // Another flush or merge is writing, and its unfinished files look like leftovers. So
            // the removal is left to a later call.
            Err(_) if is_pointer_at(folder, self.version()) => return Ok(()),
            // The failed attempt may have moved the pointer to its own manifest, which the next
            // attempt would overwrite. That must be put right first, so this waits for the lock.
            Err(_) => self.writing.write().unwrap_or_else(PoisonError::into_inner),
        };

        let readers = self.readers();
        let version = self.tree().current_version();
        if !is_pointer_at(folder, version.id()) {
            point_back_to(folder, version.id())?;
        }

        let mut known: BTreeSet<u64> = version.iter_tables().map(|table| table.id()).collect();
        known.extend(readers.iter().filter_map(Weak::upgrade).flat_map(|ids| ids.to_vec()));
        for file in fs::read_dir(folder.join(TABLES))? {
            let file = file?;
            let id = file.file_name().to_str().and_then(|name| name.parse().ok());
            if id.is_some_and(|id| !known.contains(&id)) {
                remove_file(&file.path(), Proof::NotListed(&known))?;
            }
        }

        // The manifest that the failed attempt may have written.
        remove_file(&folder.join(format!("v{}", version.id() + 1)), Proof::NeverFinished)?;
        self.has_leftovers.store(false, Ordering::Relaxed);
        drop(readers);
        drop(alone);
        Ok(())
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        drop(self.open.take());
        if self.retired.load(Ordering::Relaxed) {
            // Remaining files are removed at the next start.
            let _ = remove_generation(&self.path, GenerationProof::Retired);
        }
    }
}

/// Whether to merge all tables, which frees `dead` bytes and needs `needed` of the `free` ones.
///
/// For example, a merge of 2 GiB of live data needs a room of 2.5 GiB. It usually begins above
/// 2 GiB of dead data. With less than 3.75 GiB free, it begins above 0.5 GiB.
fn should_merge_all(live: u64, dead: u64, needed: u64, free: u64) -> bool {
    // The log and the flushes need room meanwhile.
    let margin = (needed / 4).max(RESERVE_BYTES).min(needed);
    let room = needed.saturating_add(margin);
    // Less than one and a half times the room is free, so the merge may soon be impossible.
    let is_last_chance = dead > live / DEAD_FRACTION_MIN && free / 3 < room / 2;
    free > room && (dead > live || is_last_chance)
}

fn runs_of(tree: &AnyTree, open_tables: &OpenTables) -> Vec<Run> {
    let version = tree.current_version();
    open_tables.of(version.iter_levels().flat_map(|level| level.iter()).map(|run| &run[..]))
}

/// The encoded ledger of the generation in `path`, if it has one.
fn read_ledger(path: &Path, runs: &[Run], format: &Format) -> Result<Option<Bytes>, KvError> {
    if !format.separates_values() {
        return Ok(None);
    }
    let found = look_up(runs, &LEDGER_KEY, format.limits()).map_err(|error| entry_error(path, error))?;
    Ok(found.filter(|entry| !entry.is_tombstone()).map(|entry| entry.value.into()))
}

/// The size of the live data, if the newest flush has written this entry. Otherwise it is outdated:
/// a program that does not keep the size has flushed since.
fn live_bytes_of(tree: &AnyTree, entry: InternalValue) -> Option<u64> {
    if Some(entry.key.seqno) != tree.get_highest_persisted_seqno() {
        return None;
    }
    Some(u64::from_le_bytes(entry.value.as_ref().try_into().ok()?))
}

/// Whether the tree's own pointer can be read, and names `version`. It decides which version is
/// opened.
fn is_pointer_at(folder: &Path, version: u64) -> bool {
    fs::read(folder.join(TREE_POINTER)).is_ok_and(|pointer| pointer.starts_with(&version.to_le_bytes()))
}

/// Makes the pointer name `version` again. An attempt can fail after it has changed the pointer,
/// and the next one would then overwrite the file that it names.
fn point_back_to(folder: &Path, version: u64) -> io::Result<()> {
    let manifest = fs::read(folder.join(format!("v{version}")))?;
    replace_file(&folder.join(TREE_POINTER), &encode_pointer(version, &manifest))
}

/// The key in the tree: the number of the space, then the key.
pub fn prefixed(space: Space, key: &[u8]) -> Bytes {
    [&[space as u8], key].concat().into()
}

#[cfg(test)]
impl Generation {
    /// Creates the files of a failed attempt, and checks that they are removed.
    pub fn check_that_leftovers_go(&self) {
        let folder = self.tree().tree_config().path.as_path();
        let pointer = folder.join(TREE_POINTER);
        let next = self.version() + 1;
        let version = folder.join(format!("v{next}"));
        let table = folder.join("tables/1000");
        let before = fs::read(&pointer).unwrap();
        fs::write(&pointer, next.to_le_bytes()).unwrap();
        fs::write(&version, "half").unwrap();
        fs::write(&table, "half").unwrap();
        self.has_leftovers.store(true, Ordering::Relaxed);
        self.remove_leftovers().unwrap();
        assert_eq!(fs::read(&pointer).unwrap(), before);
        assert!(!version.exists() && !table.exists());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The dead data at which all tables are merged, on a disk of this size.
    fn merged_at(live: u64, disk: u64) -> Option<u64> {
        let mut dead = (0..disk - live).step_by(8 << 20);
        dead.find(|dead| should_merge_all(live, *dead, live, disk - live - dead))
    }

    // Guarantee (store): Dead data is freed on a disk of 2.6 times the live data plus 256 MiB, and
    // never for less than a quarter of what has to be rewritten.
    #[test]
    fn all_tables_are_merged_before_the_disk_is_too_full_for_that() {
        const LIVE: u64 = 2 << 30;
        for tenths in 26..60 {
            let dead = merged_at(LIVE, LIVE / 10 * tenths).expect("there is room for a merge");
            assert!((LIVE / 4..LIVE / 100 * 101).contains(&dead), "{dead} bytes on a disk of {tenths}");
            assert!(tenths < 40 || dead > LIVE, "a large disk is no reason to merge early");
        }
        assert_eq!(merged_at(LIVE, LIVE / 10 * 24), None);
        for live in [64 << 20, 256 << 20, 512 << 20, 1 << 30] {
            assert!(merged_at(live, live / 10 * 26 + RESERVE_BYTES).is_some(), "{live} live bytes");
        }
    }
}

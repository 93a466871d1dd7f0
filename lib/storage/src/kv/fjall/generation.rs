//! A generation of the content: one fjall database of SSTables, which flushes add and compactions
//! merge.
//!
//! # What is used of fjall
//! It creates the directory, locks it and reads it back. Its journal, memtables and threads are not
//! used: our own memtable is written as an SSTable ([`Generation::flush`]), and compactions run
//! when they are requested, so that their errors are known.
//!
//! # After a failure
//! A flush writes new files from memory, and a compaction from tables that are not changed. So both
//! can be tried again after any error, and no data depends on a file that could not be synced. The
//! remains of a failed attempt are removed before the next one.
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
use lsm_tree::{AbstractTree as _, AnyTree, SeqNo};

use super::{
    FjallOptions, KvError, Space, Write,
    compaction_filter::{FilterFactory, WriteControl},
    current_file::{replace_file, sync_directory},
    errors::{database_error, entry_error, failed, failure, may_be_damage, tree_error},
    findings::Found,
    format::Format,
    levels::Levels,
    panics::catch_panic,
    pinned::PinnedTables,
    spare_manifest,
    tree_format::{CONTENT, KEYSPACES, TREE_POINTER, encode_pointer},
    value_set::ValueSet,
};
use crate::arena::Arena;

/// With more runs in the first level no memtable is flushed, so that compactions can catch up.
const RUNS_MAX: usize = 24;
/// The same limit while all tables are merged, which takes longer. The tree's format counts runs in
/// a byte.
const RUNS_MAX_WHILE_MERGING_ALL: usize = 128;
/// Before the disk gets too full for it, all tables are merged for this fraction of dead data.
const DEAD_FRACTION_MIN: u64 = 4;
/// The free space that a merge of all tables leaves at least, unless the store is smaller.
const RESERVE_BYTES: u64 = 256 << 20;
/// The number of table files that are kept open.
const OPEN_FILES_MAX: usize = 64;
/// The key of the size of the live data. It is behind all spaces, so scans do not reach it.
pub const LIVE_BYTES_KEY: [u8; 1] = [Space::COUNT as u8];
/// The key of the ledger of value files (`value_set.rs`).
pub const LEDGER_KEY: [u8; 1] = [Space::COUNT as u8 + 1];
/// Stands for a missing size of the live data.
const UNKNOWN: u64 = u64::MAX;

/// One fjall database. If it is retired, its files are removed with its last user.
pub struct Generation {
    open: Option<(Database, Keyspace)>,
    path: PathBuf,
    /// Whether `CURRENT` names another generation.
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
    pinned: PinnedTables,
}

impl Generation {
    /// Opens or creates it. It is retired until [`Generation::retire`] changes that. The files of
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
        let open = || {
            let database = builder.open()?;
            let content = database.keyspace(CONTENT, || {
                KeyspaceCreateOptions::default().compaction_strategy(Arc::new(levels.usual()))
            })?;
            // The state that was read must be durable, including the existence of the keyspace.
            database.persist(PersistMode::SyncAll)?;
            Ok((database, content))
        };
        let opened = catch_panic(&path, open)?;
        let open = opened.map_err(|error| database_error(format!("opening {}", path.display()), error))?;
        // fjall does not sync the names of new keyspaces, and a missing one is refused as damage.
        sync_directory(&path.join(KEYSPACES))?;
        control.begin(open.1.path());
        spare_manifest::renew(open.1.path());
        // An error here means damage, which the readers of other entries will report.
        let live_bytes = match open.1.tree.table_count() {
            0 => Some(0),
            _ => read_live_bytes(&open.1.tree).ok().flatten(),
        };
        let unread = |error| entry_error(&path, error);
        let ledger = format.separates_values().then(|| open.1.tree.get(LEDGER_KEY, SeqNo::MAX));
        let values = ValueSet::open(&path, ledger.transpose().map_err(unread)?.flatten().as_deref(), format)?;
        values.ledger().is_converted |= format.separates_values() && open.1.tree.table_count() == 0;
        Ok(Arc::new(Self {
            format: Arc::clone(format),
            values,
            open: Some(open),
            path,
            retired: AtomicBool::new(true),
            control,
            writing: RwLock::default(),
            has_leftovers: AtomicBool::new(false),
            readers: Mutex::default(),
            live_bytes: AtomicU64::new(live_bytes.unwrap_or(UNKNOWN)),
            table_bytes,
            levels,
            is_merging_all: AtomicBool::new(false),
            found: Found::default(),
            pinned: PinnedTables::default(),
        }))
    }

    /// The damage that has been found in it.
    pub fn found(&self) -> &Found {
        &self.found
    }

    /// Describes and notes an error in reading an entry of a table, near this key.
    pub fn read_error(&self, space: Space, key: &[u8], error: lsm_tree::Error) -> KvError {
        self.found.note_table(prefixed(space, key), entry_error(&self.path, error))
    }

    /// Sets whether its files are removed with its last user.
    pub fn retire(&self, retired: bool) {
        self.retired.store(retired, Ordering::Relaxed);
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

    /// Whether `newest` is still the newest entry, also after a crash.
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

    pub fn pinned(&self) -> &PinnedTables {
        &self.pinned
    }

    pub fn values(&self) -> &ValueSet {
        &self.values
    }

    /// Writes the sorted changes of a memtable as an SSTable, durably and atomically, with the
    /// `ledger` of value files. They add `growth` bytes of live data.
    ///
    /// Content that is written in key order sets `is_last` and has a ledger for the last flush only.
    /// The keys of the size and of the ledger are behind all others, and tables that do not overlap
    /// need no compaction.
    pub fn flush(
        &self,
        writes: Vec<Write>,
        growth: i64,
        is_last: bool,
        ledger: Option<&[u8]>,
    ) -> Result<(), KvError> {
        if writes.is_empty() && ledger.is_none() {
            return Ok(());
        }

        let live_bytes = self.live_bytes().map_or(UNKNOWN, |live| live.saturating_add_signed(growth));
        self.write("writing a table", |tree| {
            let mut run = tree.ingestion()?;
            let (mut written, mut keys) = (0, Arena::default());
            for Write { space, key, value } in writes {
                let key = keys.store(|out| out.push(space as u8), &key);
                self.control.add_written(&mut written, key.len() + value.as_ref().map_or(0, Bytes::len));
                match value {
                    Some(value) => run.write(key, value)?,
                    None => run.write_tombstone(key)?,
                }
            }
            if is_last {
                run.write(LIVE_BYTES_KEY, live_bytes.to_le_bytes())?;
            }
            if let Some(ledger) = ledger {
                run.write(LEDGER_KEY, ledger)?;
            }
            run.finish()
        })?;
        // A compaction may have determined the size meanwhile.
        let grown = |live: u64| (live != UNKNOWN).then(|| live.saturating_add_signed(growth));
        let _ = self.live_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, grown);
        Ok(())
    }

    /// Whether compactions are so far behind that no memtable should be flushed.
    pub fn has_compaction_backlog(&self) -> bool {
        let merging_all = self.is_merging_all.load(Ordering::Relaxed);
        self.tree().l0_run_count() >= if merging_all { RUNS_MAX_WHILE_MERGING_ALL } else { RUNS_MAX }
    }

    /// Runs the next compaction that the levels need, if there is one.
    pub fn compact(&self) -> Result<(), KvError> {
        self.write("merging tables", |tree| match self.levels.next(tree) {
            // Old versions of a key are not needed: readers hold on to their tables.
            Some(strategy) => tree.compact(Arc::new(strategy), SeqNo::MAX),
            None => Ok(()),
        })
    }

    /// Merges all tables into the last level, without the dead data.
    pub fn compact_fully(&self) -> Result<(), KvError> {
        let tree = self.tree();
        let last = tree.current_version().level_count() - 1;
        let upper = (0..last).filter_map(|level| tree.level_table_count(level)).sum::<usize>();
        let before = self.live_bytes();
        if upper > 0 || tree.tombstone_count() > 0 {
            self.check_room("merging all tables", before.unwrap_or(UNKNOWN).min(tree.disk_space()))?;
            self.is_merging_all.store(true, Ordering::Relaxed);
            let merged =
                self.write("merging all tables", |tree| tree.major_compact(self.table_bytes, SeqNo::MAX));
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
        let (needed, free) = (needed >> 20, free >> 20);
        let cause =
            format!("it takes about {needed} MiB more, and {free} MiB are free; free some, and try again");
        Err(failure(format!("{doing} of {}", self.path.display()), cause))
    }

    /// Whether merging all tables is worthwhile once the live data has grown by `growth` bytes, and
    /// there is space for it.
    pub fn is_full_merge_worthwhile(&self, growth: i64) -> bool {
        let bytes = self.tree().disk_space();
        let (live, needed) = match self.live_bytes() {
            Some(live) => {
                let live = live.saturating_add_signed(growth);
                (live, live.min(bytes))
            }
            // The first merge determines the size.
            None => (0, bytes),
        };
        let dead = bytes.saturating_sub(live).saturating_sub(2 * self.table_bytes);
        // The first condition saves a system call.
        dead > live / DEAD_FRACTION_MIN
            && self.free_bytes().is_ok_and(|free| should_merge_all(live, dead, needed, free))
    }

    /// Stops the current compaction and all later ones.
    pub fn interrupt(&self) {
        self.control.interrupt();
    }

    pub fn is_interrupted(&self) -> bool {
        self.control.is_interrupted()
    }

    /// The approximate size of the keys and values in its tables that are not dead; `None` until
    /// the first full merge of a directory without it.
    pub fn live_bytes(&self) -> Option<u64> {
        Some(self.live_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes != UNKNOWN)
    }

    pub fn free_bytes(&self) -> Result<u64, KvError> {
        let room = rustix::fs::statvfs(&self.path).map_err(io::Error::from);
        let room = room.map_err(failed("measuring the free space of", &self.path))?;
        Ok(room.f_bavail.saturating_mul(room.f_frsize))
    }

    pub fn tree(&self) -> &AnyTree {
        &self.open.as_ref().expect("a generation is closed only when it is dropped").1.tree
    }

    fn write(
        &self,
        doing: &str,
        write: impl FnOnce(&AnyTree) -> lsm_tree::Result<()>,
    ) -> Result<(), KvError> {
        let failed = |error| tree_error(format!("{doing} of {}", self.path.display()), error);
        self.remove_leftovers().map_err(|error| failed(error.into()))?;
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
        }
        result.map_err(|error| {
            // A merge reads tables too, and a false suspicion costs only an examination.
            if matches!(&error, lsm_tree::Error::Io(error) if may_be_damage(error)) {
                self.found.suspect();
            }
            self.found.note_table(Bytes::new(), failed(error))
        })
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
            // The files of the other writer look like leftovers, so the removal has to wait. A
            // wrong pointer cannot wait.
            Err(_) if is_pointer_at(folder, self.version())? => return Ok(()),
            Err(_) => self.writing.write().unwrap_or_else(PoisonError::into_inner),
        };
        let readers = self.readers();
        let version = self.tree().current_version();
        if !is_pointer_at(folder, version.id())? {
            point_back_to(folder, version.id())?;
        }
        let mut known: BTreeSet<u64> = version.iter_tables().map(|table| table.id()).collect();
        known.extend(readers.iter().filter_map(Weak::upgrade).flat_map(|ids| ids.to_vec()));
        for file in fs::read_dir(folder.join("tables"))? {
            let file = file?;
            let id = file.file_name().to_str().and_then(|name| name.parse().ok());
            if id.is_some_and(|id| !known.contains(&id)) {
                remove_if_there(&file.path())?;
            }
        }
        remove_if_there(&folder.join(format!("v{}", version.id() + 1)))?;
        self.has_leftovers.store(false, Ordering::Relaxed);
        drop((readers, alone));
        Ok(())
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        drop(self.open.take());
        if self.retired.load(Ordering::Relaxed) {
            // Remaining files are removed at the next start.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Whether to merge all tables, which frees `dead` bytes and needs `needed` of the `free` ones.
fn should_merge_all(live: u64, dead: u64, needed: u64, free: u64) -> bool {
    // The log and the flushes need room meanwhile.
    let room = needed.saturating_add((needed / 4).max(RESERVE_BYTES).min(needed));
    let is_last_chance = dead > live / DEAD_FRACTION_MIN && free / 3 < room / 2;
    free > room && (dead > live || is_last_chance)
}

/// The size of the live data, if the newest flush has written it. Another program may have written
/// after that.
fn read_live_bytes(tree: &AnyTree) -> lsm_tree::Result<Option<u64>> {
    let entry = tree.get_internal_entry(&LIVE_BYTES_KEY, SeqNo::MAX)?;
    let newest = entry.filter(|entry| Some(entry.key.seqno) == tree.get_highest_persisted_seqno());
    Ok(newest.and_then(|entry| Some(u64::from_le_bytes(entry.value.as_ref().try_into().ok()?))))
}

/// Whether the tree's own pointer names `version`. It decides which version is opened.
fn is_pointer_at(folder: &Path, version: u64) -> io::Result<bool> {
    Ok(fs::read(folder.join(TREE_POINTER))?.starts_with(&version.to_le_bytes()))
}

/// Makes the pointer name `version` again. An attempt can fail after it has changed the pointer,
/// and the next one would then overwrite the file that it names.
fn point_back_to(folder: &Path, version: u64) -> io::Result<()> {
    let manifest = fs::read(folder.join(format!("v{version}")))?;
    replace_file(&folder.join(TREE_POINTER), &encode_pointer(version, &manifest))
}

fn remove_if_there(file: &Path) -> io::Result<()> {
    fs::remove_file(file).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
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
        let (pointer, next) = (folder.join(TREE_POINTER), self.version() + 1);
        let (version, table) = (folder.join(format!("v{next}")), folder.join("tables/1000"));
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

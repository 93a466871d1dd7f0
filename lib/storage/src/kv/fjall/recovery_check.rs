//! Checks the files of an existing generation before fjall opens them.
//!
//! # Why
//! fjall trusts its directory. It takes a keyspace with a missing file for an unfinished one and
//! deletes it. It deletes the tables that the manifest does not list, and never compares the
//! manifest's checksum. Without a journal it begins its sequence numbers anew, so that old values
//! win over new ones. And some foreign names make it abort the process.
//!
//! # Files
//! ```text
//! version, lock, <n>.jnl    fjall's format, its lock, and its journal, which stays empty here
//! keyspaces/0/              a tree with the names and options of the other keyspaces
//! keyspaces/<n>/            the tree with the content (`tree_format.rs`)
//! ```
//! A generation is complete before `CURRENT` names it, so no crash explains a missing file.
//!
//! # Repairs
//! The checks change nothing. Afterwards a missing journal is created, and files that NFS or FUSE
//! kept of removed tables are removed. Other foreign names are left alone: they are ignored where
//! fjall ignores them, and refused elsewhere. Files whose content follows from the others can be
//! rebuilt ([`Mend`]).
//!
//! # Left out
//! The blocks of the content: reading them all would delay each start, and each is checked when it
//! is read. An older version of a tree that is complete: it is a state that the store once had.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use bytes::Bytes;
use lsm_tree::{Cache, Checksum, KeyRange, SeqNo, Table, table::filter::standard_bloom};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    KvError,
    current_file::{replace_file_through, sync_directory},
    errors::{damage, damaged, failed, foreign, missing, table_error, unreadable},
    panics::catch_panic,
    spare_manifest,
    tree_format::{
        CONTENT, KEYSPACES, ListedTable, TRAILER_BYTES, TREE_POINTER, Trailer, decode_manifest,
        encode_pointer,
    },
};

/// The content of the file `version`.
pub const FORMAT_MARKER: &[u8] = b"FJL\x03";
/// How the error begins if a file has another table than its name says.
pub const OTHER_TABLE: &str = "expected table";
/// Tables of the catalog up to this size are checked whole: fjall panics about anything unexpected.
const SMALL_TABLE_BYTES: u64 = 64 << 10;
/// Ample for the table of contents and the trailer, which take about 200 bytes.
const TABLE_END_BYTES: u64 = 4 << 10;
/// The beginnings of the names that NFS and FUSE give to a file that is removed while it is open.
const REMOVED_FILE_PREFIXES: [&str; 2] = [".nfs", ".fuse_hidden"];
/// The lock is retried briefly, as in fjall: its process may be about to end.
const LOCK_RETRIES_MAX: u32 = 2;
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// A generation that fjall can open safely, after [`CheckedGeneration::repair`].
pub struct CheckedGeneration {
    path: PathBuf,
    /// The damaged files that can be rebuilt, each with its error.
    pub mends: Vec<(Mend, KvError)>,
    has_journal: bool,
    leftovers: Vec<PathBuf>,
    content: Tree,
    /// The files of a running engine change, which would look like damage.
    _lock: Option<Lock>,
}

/// How a damaged file is rebuilt.
pub enum Mend {
    /// It gets this content.
    File(PathBuf, Vec<u8>),
    /// The catalog is the same in all generations, so it is taken from a new one.
    Catalog,
}

impl CheckedGeneration {
    /// Checks a generation, and changes nothing.
    pub fn of(generation: &Path) -> Result<Self, KvError> {
        let mut mends = Vec::new();
        let (lock, version) = (generation.join("lock"), generation.join("version"));
        let _lock = or_mend(Lock::acquire(&lock), Mend::File(lock, Vec::new()), &mut mends)?;
        or_mend(check_format(&version), Mend::File(version, FORMAT_MARKER.to_vec()), &mut mends)?;
        let has_journal = check_journals(generation)?;
        let keyspaces = generation.join(KEYSPACES);
        let catalog = Tree::check(keyspaces.join("0"), read_manifest)
            .and_then(|catalog| Ok((content_keyspace(&keyspaces, &catalog)?, catalog.leftovers)));
        let usual = (keyspaces.join("1"), Vec::new());
        let (directory, mut leftovers) = match catalog {
            // A new catalog names only the usual keyspace, and fjall would delete any other.
            Err(error) if keyspace_numbers(&keyspaces)?.filter(|id| *id > 0).ne([1]) => return Err(error),
            catalog => or_mend(catalog, Mend::Catalog, &mut mends)?.unwrap_or(usual),
        };
        let content = Tree::check(directory, |tree| {
            read_manifest(tree).or_else(|error| {
                let (path, bytes, tables) = spare_manifest::mend(tree).ok_or_else(|| error.clone())?;
                or_mend::<()>(Err(error), Mend::File(path, bytes), &mut mends).map(|_| tables)
            })
        })?;
        leftovers.extend(content.leftovers.iter().cloned());
        Ok(Self { path: generation.to_owned(), mends, has_journal, leftovers, content, _lock })
    }

    /// The value of a key in the tree of the content.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.content.get(key)
    }

    /// Makes the repairs. `new_catalog` creates a catalog, and returns its directory.
    pub fn repair(self, new_catalog: impl Fn() -> Result<PathBuf, KvError>) -> Result<(), KvError> {
        for (mend, _) in &self.mends {
            match mend {
                Mend::File(path, content) => {
                    // The usual name of a temporary file would look like a manifest.
                    let fresh = self.path.join("mended.new");
                    replace_file_through(&fresh, path, content).map_err(failed("rebuilding", path))?;
                }
                Mend::Catalog => {
                    let (new, catalog) = (new_catalog()?, self.path.join(KEYSPACES).join("0"));
                    if catalog.exists() {
                        let aside = new.with_extension("damaged");
                        fs::rename(&catalog, aside).map_err(failed("moving", &catalog))?;
                    }
                    fs::rename(new, &catalog).map_err(failed("rebuilding", &catalog))?;
                    sync_directory(&self.path.join(KEYSPACES))?;
                }
            }
        }
        for leftover in &self.leftovers {
            fs::remove_file(leftover).map_err(failed("removing", leftover))?;
        }
        if !self.has_journal {
            let journal = self.path.join("0.jnl");
            File::create_new(&journal).map_err(failed("creating", &journal))?;
            sync_directory(&self.path)?;
        }
        Ok(())
    }
}

/// Whether a generation has any table of content, sound or not.
pub fn has_content(generation: &Path) -> bool {
    let keyspaces = generation.join(KEYSPACES);
    let has_tables =
        |id| list(&keyspaces.join(format!("{id}/tables"))).is_ok_and(|tables| !tables.is_empty());
    keyspace_numbers(&keyspaces).is_ok_and(|ids| ids.filter(|id| *id > 0).any(has_tables))
}

/// The result of a check. If that has found damage, the `mend` is noted instead.
fn or_mend<T>(
    checked: Result<T, KvError>,
    mend: Mend,
    mends: &mut Vec<(Mend, KvError)>,
) -> Result<Option<T>, KvError> {
    match checked {
        Err(error @ KvError::Damaged { .. }) => {
            mends.push((mend, error));
            Ok(None)
        }
        checked => checked.map(Some),
    }
}

fn keyspace_numbers(keyspaces: &Path) -> Result<impl Iterator<Item = u64>, KvError> {
    Ok(list(keyspaces)?
        .into_iter()
        .filter(|entry| !entry.kind.is_file())
        .filter_map(|entry| number(&entry.name)))
}

struct Lock(File);

impl Lock {
    fn acquire(path: &Path) -> Result<Self, KvError> {
        let file = File::options().read(true).write(true).open(path).map_err(|error| match error.kind() {
            // It is not created here: a running process may hold the one that was removed.
            io::ErrorKind::NotFound => damage(
                path,
                "it is missing; make sure that no process uses the store, and create it as an empty file",
            ),
            _ => failed("opening", path)(error),
        })?;
        for retries in 0..=LOCK_RETRIES_MAX {
            match file.try_lock() {
                Ok(()) => return Ok(Self(file)),
                Err(TryLockError::Error(error)) => return Err(failed("locking", path)(error)),
                Err(TryLockError::WouldBlock) if retries < LOCK_RETRIES_MAX => thread::sleep(LOCK_PAUSE),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        Err(failed("locking", path)(io::Error::other("another process has it open")))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is being started shares the file.
        let _ = self.0.unlock();
    }
}

fn check_format(path: &Path) -> Result<(), KvError> {
    let found = fs::read(path).map_err(unreadable(path))?;
    if found == FORMAT_MARKER {
        return Ok(());
    }
    let (expected, found) = (FORMAT_MARKER.escape_ascii(), found[..found.len().min(16)].escape_ascii());
    Err(damaged(path, format!("expected \"{expected}\", found \"{found}\"")))
}

/// Returns whether there is a journal.
fn check_journals(generation: &Path) -> Result<bool, KvError> {
    let mut has_journal = false;
    for entry in list(generation)? {
        let name = entry.path.file_name().and_then(|name| name.to_str());
        if name.is_some_and(|name| !name.to_ascii_lowercase().ends_with(".jnl")) {
            continue;
        }
        if !entry.kind.is_file() || entry.name.strip_suffix(".jnl").and_then(number).is_none() {
            return Err(foreign(&entry.path));
        }
        // fjall stops reading at a zero, and would apply other records on top of the tables.
        let mut first = [0];
        File::open(&entry.path)
            .and_then(|mut file| file.read(&mut first))
            .map_err(unreadable(&entry.path))?;
        if first != [0] {
            let advice = "the store does not need it: move it out of the data directory";
            return Err(damage(&entry.path, format!("expected an empty journal, found data; {advice}")));
        }
        has_journal = true;
    }
    Ok(has_journal)
}

/// The directory of the content. fjall deletes every keyspace that the catalog does not name.
fn content_keyspace(keyspaces: &Path, catalog: &Tree) -> Result<PathBuf, KvError> {
    let mut content = None;
    for entry in list(keyspaces)? {
        match number(&entry.name) {
            _ if entry.kind.is_file() => {}
            Some(0) => {}
            Some(id) if content.is_none() && catalog.names_content(id)? => content = Some(entry.path),
            Some(_) if catalog.tables.is_empty() => {
                let pointer = catalog.directory.join(TREE_POINTER);
                return Err(damaged(&pointer, "expected it to name a version with tables, found none"));
            }
            _ => return Err(foreign(&entry.path)),
        }
    }
    content.ok_or_else(|| missing(&keyspaces.join("1")))
}

/// A tree whose files have passed the checks.
struct Tree {
    directory: PathBuf,
    tables: Vec<ListedTable>,
    /// The keys of each table.
    keys: Vec<KeyRange>,
    /// Removed tables that the file system has kept under another name.
    leftovers: Vec<PathBuf>,
}

impl Tree {
    fn check(
        directory: PathBuf,
        list_tables: impl FnOnce(&Path) -> Result<Vec<ListedTable>, KvError>,
    ) -> Result<Self, KvError> {
        for Entry { name, path, kind } in list(&directory)? {
            // lsm-tree deletes all files that begin like a manifest, and those in `blobs`.
            let is_foreign = |rest| number(rest).is_none() || kind.is_dir();
            if name == "blobs" || name.strip_prefix('v').is_some_and(is_foreign) {
                return Err(foreign(&path));
            }
        }
        let tables = list_tables(&directory)?;
        let leftovers = check_table_names(&directory.join("tables"))?;
        let mut tree = Self { directory, tables, keys: Vec::new(), leftovers };
        tree.keys = tree.check_tables()?;
        Ok(tree)
    }

    /// Checks each table, and their order: a read of one key takes the value of the first table, a
    /// scan or a merge the one with the highest sequence number, and both must be the same.
    fn check_tables(&self) -> Result<Vec<KeyRange>, KvError> {
        let mut ranges = Vec::new();
        let mut first_level: Vec<(u64, KeyRange, SeqNo)> = Vec::new();
        for listed in &self.tables {
            let table = self.open_table(listed)?;
            let (keys, sequence) = (&table.metadata.key_range, table.get_highest_seqno());
            // Merges take the whole first level, so its tables are newer than all behind them.
            let stale = first_level.iter().find(|(_, newer_keys, newer_sequence)| {
                *newer_sequence <= sequence && newer_keys.overlaps_with_key_range(keys)
            });
            if let Some((id, _, found)) = stale {
                let evidence = format!(
                    "expected a sequence number above {sequence} of the older table {}, found {found}, as \
                     after a start without the journal",
                    listed.id
                );
                return Err(damaged(&self.table_path(*id), evidence));
            }
            if listed.level == 0 {
                first_level.push((listed.id, keys.clone(), sequence));
            }
            ranges.push(keys.clone());
        }
        Ok(ranges)
    }

    /// Opens a table as fjall will, but outside its locks and with the file's name in errors.
    fn open_table(&self, listed: &ListedTable) -> Result<Table, KvError> {
        let path = self.table_path(listed.id);
        let catalog = self.directory.ends_with("0").then_some(listed.checksum);
        if !has_right_checksum(&path, catalog).map_err(unreadable(&path))? {
            return Err(damaged(&path, "its checksum does not match"));
        }
        let (checksum, cache) =
            (Checksum::from_raw(listed.checksum), Arc::new(Cache::with_capacity_bytes(0)));
        // fjall reads the filter and the index at once in the upper levels only.
        let pins = listed.level <= 1;
        let open =
            || Table::recover(path.clone(), checksum, listed.sequence_offset, 0, cache, None, pins, pins);
        let table = catch_panic(&path, open)?.map_err(table_error(&path))?;
        match table.id() {
            id if id == listed.id => Ok(table),
            id => Err(damaged(&path, format!("{OTHER_TABLE} {}, found table {id}", listed.id))),
        }
    }

    /// Whether this tree, the catalog, says that keyspace `id` has the content.
    fn names_content(&self, id: u64) -> Result<bool, KvError> {
        let key = [b"n".as_slice(), &id.to_be_bytes()].concat();
        Ok(self.get(&key)?.is_some_and(|name| name == CONTENT.as_bytes()))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        for (listed, _) in self.tables.iter().zip(&self.keys).filter(|(_, keys)| keys.contains_key(key)) {
            let (table, path) = (self.open_table(listed)?, self.table_path(listed.id));
            let get = || table.get(key, SeqNo::MAX, standard_bloom::Builder::get_hash(key));
            if let Some(found) = catch_panic(&path, get)?.map_err(table_error(&path))? {
                return Ok((!found.key.is_tombstone()).then(|| Bytes::copy_from_slice(&found.value)));
            }
        }
        Ok(None)
    }

    fn table_path(&self, id: u64) -> PathBuf {
        self.directory.join(format!("tables/{id}"))
    }
}

fn read_manifest(tree: &Path) -> Result<Vec<ListedTable>, KvError> {
    let pointer_path = tree.join(TREE_POINTER);
    let pointer = fs::read(&pointer_path).map_err(unreadable(&pointer_path))?;
    let Some(version) = pointer.first_chunk().copied().map(u64::from_le_bytes) else {
        return Err(damaged(&pointer_path, format!("expected 25 bytes, found {}", pointer.len())));
    };
    let path = tree.join(format!("v{version}"));
    // It is unknown which of the two files is wrong.
    let either = |evidence| damaged(&path, format!("{evidence}, or {} is damaged", pointer_path.display()));
    let manifest = fs::read(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => either("it is missing"),
        _ => unreadable(&path)(error),
    })?;
    if pointer != encode_pointer(version, &manifest) {
        return Err(either("its checksum does not match"));
    }
    decode_manifest(&manifest).ok_or_else(|| damaged(&path, "expected a list of tables, found none"))
}

/// Returns the leftovers of removed tables.
fn check_table_names(tables: &Path) -> Result<Vec<PathBuf>, KvError> {
    // Some backups leave out empty directories. A missing table is noticed when it is opened.
    if !tables.try_exists().map_err(unreadable(tables))? {
        return Ok(Vec::new());
    }
    let mut leftovers = Vec::new();
    for Entry { name, path, kind } in list(tables)? {
        let is_ignored = name == ".DS_Store" || name.starts_with("._");
        if kind.is_file() && REMOVED_FILE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            leftovers.push(path);
        } else if !is_ignored && (number(&name).is_none() || path.is_dir()) {
            return Err(foreign(&path));
        }
    }
    Ok(leftovers)
}

/// Compares the checksum of a table of the catalog, or that of another's table of contents.
/// lsm-tree allocates by a count in the latter before it compares, which can abort the process.
pub fn has_right_checksum(path: &Path, catalog: Option<u128>) -> io::Result<bool> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let is_whole = catalog.is_some() && length <= SMALL_TABLE_BYTES;
    let end_offset = if is_whole { 0 } else { length.saturating_sub(TABLE_END_BYTES) };
    let mut end = vec![0; (length - end_offset) as usize];
    file.read_exact_at(&mut end, end_offset)?;
    if is_whole {
        return Ok(Some(xxh3_128(&end)) == catalog);
    }
    let Some(trailer) = Trailer::decode(&end) else { return Ok(false) };
    let before_trailer = &end[..end.len() - TRAILER_BYTES];
    let Some(start) = (before_trailer.len() as u64).checked_sub(trailer.contents_bytes) else {
        return Ok(false);
    };
    Ok(trailer.contents_offset == end_offset + start
        && xxh3_128(&before_trailer[start as usize..]) == trailer.contents_checksum)
}

/// An entry of a directory.
struct Entry {
    name: String,
    path: PathBuf,
    kind: fs::FileType,
}

fn list(directory: &Path) -> Result<Vec<Entry>, KvError> {
    let entry = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        Ok(Entry { name, path: entry.path(), kind: entry.file_type()? })
    };
    fs::read_dir(directory).and_then(|entries| entries.map(entry).collect()).map_err(unreadable(directory))
}

/// A number as the engine writes it. It would take `07` for a second file `7`.
fn number(name: &str) -> Option<u64> {
    name.parse().ok().filter(|number: &u64| number.to_string() == name)
}

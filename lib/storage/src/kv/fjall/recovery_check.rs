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
//! The tree in `keyspaces/0` is the *catalog*. A tree's *manifest* lists its tables, and its
//! *pointer* names the newest manifest. A generation is complete before `CURRENT` names it, so no
//! crash explains a missing file.
//!
//! # Repairs
//! The checks change nothing. Afterwards a missing journal is created, and files that NFS or FUSE
//! kept of removed tables are removed. Other foreign names are left alone: they are ignored where
//! fjall ignores them, and refused elsewhere. Files whose content follows from the others can be
//! rebuilt ([`Mend`]).
//!
//! # Left out
//! The blocks of the content are not checked: reading them all would delay each start, and each is
//! checked when it is read. Only a table without a list of checksums is read whole, as at the first
//! start after an earlier version. Nor is an older version of a tree noticed, if it is complete: it
//! is a state that the store once had.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
    thread,
    time::Duration,
};

use bytes::Bytes;
use lsm_tree::{Cache, Checksum, DescriptorTable, Table};

use super::{
    KvError,
    block_checksums::BlockChecksums,
    blocks::{Inspection, inspect},
    current_file::{replace_file_through, sync_directory},
    errors::{
        disk_damage, file_damage, foreign, io_failure, is_bad_sector, missing, table_error, unreadable,
    },
    limits::Limits,
    panics::catch_panic,
    removal::{Proof, remove_file},
    spare_manifest,
    table_reader::{OpenTables, Run, look_up},
    tolerant_read::{Access, read_whole},
    tree_format::{
        CATALOG, CONTENT, KEYSPACES, ListedTable, POINTER_BYTES, TABLES, TREE_POINTER, decode_manifest,
        encode_pointer, has_sound_contents,
    },
};

/// The content of the file `version`.
pub const FORMAT_MARKER: &[u8] = b"FJL\x03";
/// An error quotes so many bytes of another content.
const QUOTED_BYTES_MAX: usize = 16;
/// The number of the catalog's keyspace.
const CATALOG_ID: u64 = 0;
/// The number that the keyspace of the content has in a new generation.
const USUAL_CONTENT_ID: u64 = 1;
/// Up to this level, fjall reads a table's filter and index when it opens the table.
const PINNED_LEVEL_MAX: u8 = 1;
/// The tables that a check keeps open.
const OPEN_FILES_MAX: usize = 8;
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
    /// Removed tables that the file system has kept under another name.
    leftovers: Vec<PathBuf>,
    content: Tree,
    /// Keeps other processes out, because the files of a running engine change, which would look
    /// like damage. `None` if the lock's file is among the `mends`.
    _lock: Option<Lock>,
}

/// How a damaged file is rebuilt.
pub enum Mend {
    /// The file at this path gets this content.
    File(PathBuf, Vec<u8>),
    /// The catalog is the same in all generations, so it is taken from a new one.
    Catalog,
}

impl CheckedGeneration {
    /// Checks a generation, and changes nothing.
    pub fn of(generation: &Path) -> Result<Self, KvError> {
        let mut mends = Vec::new();
        let lock = generation.join("lock");
        let version = generation.join("version");
        let _lock = or_mend(Lock::acquire(&lock), Mend::File(lock, Vec::new()), &mut mends)?;
        or_mend(check_format(&version), Mend::File(version, FORMAT_MARKER.to_vec()), &mut mends)?;
        let has_journal = check_journals(generation, &mut mends)?;

        let Catalog { content_directory, mut leftovers } =
            check_catalog(&generation.join(KEYSPACES), &mut mends)?;
        let content = Tree::check(content_directory, |tree| read_or_mend_manifest(tree, &mut mends))?;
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
                    // The usual temporary name for a manifest, `v<n>.new`, would look like a
                    // manifest itself.
                    let fresh = self.path.join("mended.new");
                    replace_file_through(&fresh, path, content).map_err(io_failure("rebuilding", path))?;
                }
                Mend::Catalog => {
                    let new = new_catalog()?;
                    let catalog = self.path.join(KEYSPACES).join(CATALOG);
                    if catalog.exists() {
                        let aside = new.with_extension("damaged");
                        fs::rename(&catalog, aside).map_err(io_failure("moving", &catalog))?;
                    }
                    fs::rename(new, &catalog).map_err(io_failure("rebuilding", &catalog))?;
                    sync_directory(&self.path.join(KEYSPACES))?;
                }
            }
        }

        for leftover in &self.leftovers {
            remove_file(leftover, Proof::RemovedBefore).map_err(io_failure("removing", leftover))?;
        }

        for table in &self.content.tables {
            if let Some(checksums) = &table.new_checksums {
                checksums.save(&table.table.path, table.table.checksum().into_u128());
            }
        }

        if !self.has_journal {
            let journal = self.path.join("0.jnl");
            File::create_new(&journal).map_err(io_failure("creating", &journal))?;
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
    keyspaces_beside_catalog(&keyspaces).is_ok_and(|mut ids| ids.any(has_tables))
}

/// The result of a check. If that has found damage, the `mend` is noted instead.
fn or_mend<T>(
    checked: Result<T, KvError>,
    mend: Mend,
    mends: &mut Vec<(Mend, KvError)>,
) -> Result<Option<T>, KvError> {
    match checked {
        Ok(value) => Ok(Some(value)),
        Err(error) => note_mend(error, mend, mends).map(|()| None),
    }
}

/// Notes the `mend` if the error is damage. Any other error is returned.
fn note_mend(error: KvError, mend: Mend, mends: &mut Vec<(Mend, KvError)>) -> Result<(), KvError> {
    if !matches!(error, KvError::Damaged { .. }) {
        return Err(error);
    }
    mends.push((mend, error));
    Ok(())
}

/// What the check of the catalog has found.
struct Catalog {
    content_directory: PathBuf,
    /// The catalog's removed tables that the file system has kept under another name.
    leftovers: Vec<PathBuf>,
}

/// Checks the catalog, or notes that it has to be rebuilt.
fn check_catalog(keyspaces: &Path, mends: &mut Vec<(Mend, KvError)>) -> Result<Catalog, KvError> {
    let checked = Tree::check(keyspaces.join(CATALOG), read_manifest).and_then(|tree| {
        let content_directory = content_keyspace(keyspaces, &tree)?;
        Ok(Catalog { content_directory, leftovers: tree.leftovers })
    });
    let error = match checked {
        Ok(catalog) => return Ok(catalog),
        Err(error) => error,
    };
    // A damaged catalog is rebuilt only if the usual keyspace is the only one. A new catalog names
    // only that one, and fjall would delete any other.
    if keyspaces_beside_catalog(keyspaces)?.ne([USUAL_CONTENT_ID]) {
        return Err(error);
    }
    note_mend(error, Mend::Catalog, mends)?;
    Ok(Catalog { content_directory: keyspaces.join(USUAL_CONTENT_ID.to_string()), leftovers: Vec::new() })
}

/// The tables of a tree. If its pointer or its manifest is damaged, they are from the spare copy.
fn read_or_mend_manifest(tree: &Path, mends: &mut Vec<(Mend, KvError)>) -> Result<Vec<ListedTable>, KvError> {
    let error = match read_manifest(tree) {
        Ok(tables) => return Ok(tables),
        Err(error) => error,
    };
    let Some(mended) = spare_manifest::mend(tree) else { return Err(error) };
    note_mend(error, Mend::File(mended.path, mended.content), mends)?;
    Ok(mended.tables)
}

fn keyspaces_beside_catalog(keyspaces: &Path) -> Result<impl Iterator<Item = u64>, KvError> {
    let directories = list(keyspaces)?.into_iter().filter(|entry| !entry.kind.is_file());
    Ok(directories.filter_map(|entry| number(&entry.name)).filter(|id| *id != CATALOG_ID))
}

struct Lock(File);

impl Lock {
    fn acquire(path: &Path) -> Result<Self, KvError> {
        let file = File::options().read(true).write(true).open(path).map_err(|error| match error.kind() {
            // It is not created here: a running process may hold the one that was removed. The
            // damage becomes a mend, which only a caller with its own lock accepts (`open.rs`).
            io::ErrorKind::NotFound => file_damage(
                path,
                "it is missing; make sure that no process uses the store, and create it as an empty file",
            ),
            _ if is_bad_sector(&error) => unreadable(path)(error),
            _ => io_failure("opening", path)(error),
        })?;
        for retries in 0..=LOCK_RETRIES_MAX {
            match file.try_lock() {
                Ok(()) => return Ok(Self(file)),
                Err(TryLockError::Error(error)) => return Err(io_failure("locking", path)(error)),
                Err(TryLockError::WouldBlock) if retries < LOCK_RETRIES_MAX => thread::sleep(LOCK_PAUSE),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        Err(io_failure("locking", path)(io::Error::other("another process has it open")))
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
    let expected = FORMAT_MARKER.escape_ascii();
    let found = found[..found.len().min(QUOTED_BYTES_MAX)].escape_ascii();
    Err(disk_damage(path, format!("expected \"{expected}\", found \"{found}\"")))
}

/// Checks that fjall's journals are empty, and returns whether there is one.
fn check_journals(generation: &Path, mends: &mut Vec<(Mend, KvError)>) -> Result<bool, KvError> {
    let mut has_journal = false;
    for entry in list(generation)? {
        let name = entry.path.file_name().and_then(|name| name.to_str());
        if name.is_some_and(|name| !name.to_ascii_lowercase().ends_with(".jnl")) {
            continue;
        }
        if !entry.kind.is_file() || entry.name.strip_suffix(".jnl").and_then(number).is_none() {
            return Err(foreign(&entry.path));
        }
        // A journal is empty if it has no bytes or begins with a zero, at which fjall stops
        // reading. It would apply any records on top of the tables.
        let mut first = [0];
        if let Err(error) = File::open(&entry.path).and_then(|mut file| file.read(&mut first)) {
            let error = unreadable(&entry.path)(error);
            note_mend(error, Mend::File(entry.path.clone(), Vec::new()), mends)?;
        }
        if first != [0] {
            let advice = "the store does not need it: move it out of the data directory";
            return Err(file_damage(&entry.path, format!("expected an empty journal, found data; {advice}")));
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
            Some(CATALOG_ID) => {}
            Some(id) if content.is_none() && catalog.names_content(id)? => content = Some(entry.path),
            Some(_) if catalog.tables.is_empty() => {
                let pointer = catalog.directory.join(TREE_POINTER);
                return Err(disk_damage(&pointer, "expected it to name a version with tables, found none"));
            }
            _ => return Err(foreign(&entry.path)),
        }
    }
    content.ok_or_else(|| missing(&keyspaces.join(USUAL_CONTENT_ID.to_string())))
}

/// A tree whose files have passed the checks.
struct Tree {
    directory: PathBuf,
    /// In the order in which a read of one key looks into them.
    tables: Vec<CheckedTable>,
    /// The readers of `tables`, in the same order. Each is wrapped in a run of its own.
    runs: Vec<Run>,
    /// Removed tables that the file system has kept under another name.
    leftovers: Vec<PathBuf>,
}

impl Tree {
    /// Checks the tree in `directory`. `list_tables` reads its manifest.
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

        let listed = list_tables(&directory)?;
        let leftovers = check_table_names(&directory.join(TABLES))?;
        let is_catalog = directory.ends_with(CATALOG);
        let check = |listed| CheckedTable::of(&directory, listed, is_catalog)?.with_pinned_blocks(listed);
        let tables: Vec<CheckedTable> = listed.iter().map(check).collect::<Result<_, _>>()?;
        check_order(&tables)?;

        let readers = OpenTables::new(
            0,
            Arc::new(Cache::with_capacity_bytes(0)),
            Arc::new(DescriptorTable::new(OPEN_FILES_MAX)),
        );
        let runs = readers.of(tables.iter().map(|checked| std::slice::from_ref(&checked.table)));
        for (run, checked) in runs.iter().zip(&tables) {
            if let Some(checksums) = &checked.new_checksums {
                run[0].trust(checksums.clone());
            }
        }
        Ok(Self { directory, tables, runs, leftovers })
    }

    /// Whether this tree, the catalog, says that keyspace `id` has the content.
    fn names_content(&self, id: u64) -> Result<bool, KvError> {
        let key = [b"n".as_slice(), &id.to_be_bytes()].concat();
        Ok(self.get(&key)?.is_some_and(|name| name == CONTENT.as_bytes()))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        // The tables are searched one by one, so that an error names its file.
        for (run, checked) in self.runs.iter().zip(&self.tables) {
            let path = &checked.table.path;
            let found = look_up(std::slice::from_ref(run), key, Limits::DEFAULT);
            if let Some(found) = found.map_err(table_error(path))? {
                return Ok((!found.key.is_tombstone()).then(|| Bytes::copy_from_slice(&found.value)));
            }
        }
        Ok(None)
    }
}

/// A table that lsm-tree can open, and whose metadata is its own.
struct CheckedTable {
    table: Table,
    level: u8,
    /// The checksums of its blocks, if the check has computed them. The repair saves them.
    new_checksums: Option<BlockChecksums>,
}

impl CheckedTable {
    /// A table that `must_be_sound` is read whole: fjall panics about anything unexpected in its
    /// catalog.
    fn of(tree: &Path, listed: &ListedTable, must_be_sound: bool) -> Result<Self, KvError> {
        let path = tree.join(TABLES).join(listed.id.to_string());
        let new_checksums = verify_table(&path, listed.checksum, must_be_sound)?;
        let pins = false;
        Ok(Self { table: open_table(&path, listed, pins)?, level: listed.level, new_checksums })
    }

    /// Checks the filter and the index too, if fjall reads them when it opens the table.
    fn with_pinned_blocks(self, listed: &ListedTable) -> Result<Self, KvError> {
        if listed.level <= PINNED_LEVEL_MAX {
            let pins = true;
            open_table(&self.table.path, listed, pins)?;
        }
        Ok(self)
    }
}

/// Opens the tables of the tree of an original (a preserved store), in the order of its manifest.
pub fn open_tables(tree: &Path) -> Result<Vec<Table>, KvError> {
    let listed = match read_manifest(tree) {
        Ok(listed) => listed,
        Err(error) => spare_manifest::mend(tree).ok_or(error)?.tables,
    };
    let must_be_sound = false;
    listed.iter().map(|listed| Ok(CheckedTable::of(tree, listed, must_be_sound)?.table)).collect()
}

/// Verifies the *end* of a table, which is its metadata, its table of contents and its trailer, or
/// all of a table that `must_be_sound`. Returns the blocks' checksums if it has computed them.
///
/// This comes before the table is opened, because lsm-tree allocates memory by a count in the end
/// before it compares a checksum, which can abort the process.
fn verify_table(path: &Path, checksum: u128, must_be_sound: bool) -> Result<Option<BlockChecksums>, KvError> {
    let mismatch = || disk_damage(path, "its checksum does not match");
    if let Some(saved) = BlockChecksums::load(path, checksum)
        && !must_be_sound
    {
        let has_own_end = saved.has_end_of(path).map_err(unreadable(path))?;
        return if has_own_end { Ok(None) } else { Err(mismatch()) };
    }

    match BlockChecksums::of_file(path, checksum) {
        Ok(Some(computed)) => Ok(Some(computed)),
        Ok(None) if must_be_sound => Err(mismatch()),
        Err(error) if must_be_sound => Err(unreadable(path)(error)),
        // The table is damaged or unreadable somewhere, but its end may be intact.
        Ok(None) | Err(_) => {
            let has_own_end = has_trusted_end(path, checksum)?;
            if has_own_end { Ok(None) } else { Err(mismatch()) }
        }
    }
}

/// Whether the end of a damaged table without a list of checksums can be read and trusted.
fn has_trusted_end(path: &Path, checksum: u128) -> Result<bool, KvError> {
    let mut content = read_whole(path, Access::Cached).map_err(unreadable(path))?;
    let has_contents = has_sound_contents(&content.bytes);
    let is_trusted = match inspect(&mut content.bytes, checksum, None) {
        Inspection::Sound(_) => true,
        Inspection::Damaged(remnant) => remnant.is_trusted,
    };
    match content.error {
        Some(error) if !has_contents || !is_trusted => Err(unreadable(path)(error)),
        _ => Ok(has_contents && is_trusted),
    }
}

/// Opens a table as fjall will, but outside its locks and with the file's name in errors. If it
/// `pins`, the filter and the index are read too.
fn open_table(path: &Path, listed: &ListedTable, pins: bool) -> Result<Table, KvError> {
    let checksum = Checksum::from_raw(listed.checksum);
    // A table that is given a cache of descriptors does not keep its own file open. Nothing reads
    // through this cache.
    static FILES: LazyLock<Arc<DescriptorTable>> = LazyLock::new(|| Arc::new(DescriptorTable::new(1)));
    let files = Some(Arc::clone(&FILES));
    let open = || {
        Table::recover(path.to_owned(), checksum, listed.sequence_offset, 0, no_cache(), files, pins, pins)
    };
    let table = catch_panic(path, open)?.map_err(table_error(path))?;
    match table.id() {
        id if id == listed.id => Ok(table),
        id => Err(disk_damage(path, format!("expected table {}, found table {id}", listed.id))),
    }
}

/// The cache for tables whose blocks lsm-tree does not read.
fn no_cache() -> Arc<Cache> {
    static EMPTY: LazyLock<Arc<Cache>> = LazyLock::new(|| Arc::new(Cache::with_capacity_bytes(0)));
    Arc::clone(&EMPTY)
}

/// Checks that the order of the tables agrees with their sequence numbers. A read takes a key's
/// value from the first table that has it, and a merge takes the one with the highest sequence
/// number. Both must be the same.
fn check_order(tables: &[CheckedTable]) -> Result<(), KvError> {
    let mut first_level: Vec<&Table> = Vec::new();
    for CheckedTable { table, level, .. } in tables {
        let keys = &table.metadata.key_range;
        let sequence = table.get_highest_seqno();
        // Merges take the whole first level, so its tables are newer than all behind them.
        let stale = first_level.iter().find(|newer| {
            newer.get_highest_seqno() <= sequence && newer.metadata.key_range.overlaps_with_key_range(keys)
        });
        if let Some(newer) = stale {
            let evidence = format!(
                "expected a sequence number above {sequence} of the older table {}, found {}, as after a start \
                 without the journal",
                table.id(),
                newer.get_highest_seqno()
            );
            return Err(disk_damage(&newer.path, evidence));
        }
        if *level == 0 {
            first_level.push(table);
        }
    }
    Ok(())
}

fn read_manifest(tree: &Path) -> Result<Vec<ListedTable>, KvError> {
    let pointer_path = tree.join(TREE_POINTER);
    let pointer = fs::read(&pointer_path).map_err(unreadable(&pointer_path))?;
    let Some(version) = pointer.first_chunk().copied().map(u64::from_le_bytes) else {
        return Err(disk_damage(
            &pointer_path,
            format!("expected {POINTER_BYTES} bytes, found {}", pointer.len()),
        ));
    };
    let path = tree.join(format!("v{version}"));
    // It is unknown which of the two files is wrong.
    let either =
        |evidence| disk_damage(&path, format!("{evidence}, or {} is damaged", pointer_path.display()));
    let manifest = fs::read(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => either("it is missing"),
        _ => unreadable(&path)(error),
    })?;
    if pointer != encode_pointer(version, &manifest) {
        return Err(either("its checksum does not match"));
    }
    decode_manifest(&manifest).ok_or_else(|| disk_damage(&path, "expected a list of tables, found none"))
}

/// Refuses foreign names in the folder of the tables, and returns the leftovers of removed tables.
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

/// Parses a number, but only in the form in which fjall writes it. fjall would take `07` for a
/// second file `7`.
fn number(name: &str) -> Option<u64> {
    name.parse().ok().filter(|number: &u64| number.to_string() == name)
}

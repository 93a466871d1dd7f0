//! A store whose keys were overwritten in several flushes, with a damaged, missing or foreign file.
//! It must have the newest values, or refuse to open, name the file and change nothing.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt as _, fs::FileExt as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use synod_storage::kv::{
    Batch, CheckedStore, Direction, Entry, FjallKv, FjallOptions, Kv, KvError, Reader, Remains, Space, Span,
};
use tempfile::TempDir;

use crate::common::quick_directory;

const KEYS: [&str; 3] = ["a", "b", "c"];
const FLUSHES: u8 = 4;
const JOURNAL: &str = "generation-1/0.jnl";
const CATALOG: &str = "generation-1/keyspaces/0";
const CONTENT: &str = "generation-1/keyspaces/1";
const CHECKSUMS: &str = "generation-1/keyspaces/1/checksums";
const SPARE: &str = "generation-1/keyspaces/1/spare";

/// Files with their content, and directories, by their relative paths.
type Files = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn open(directory: &Path) -> Result<FjallKv, KvError> {
    FjallKv::open_without_threads(directory, FjallOptions::default())
}

fn files(root: &Path) -> Files {
    let (mut found, mut directories) = (Files::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let content = (!path.is_dir()).then(|| fs::read(&path).unwrap());
            directories.extend(content.is_none().then(|| path.clone()));
            found.insert(path.strip_prefix(root).unwrap().to_owned(), content);
        }
    }
    found
}

fn remove(path: &Path) {
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
}

fn flip(path: &Path, bit: usize) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let (mut byte, offset) = ([0], bit as u64 / 8);
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ (1 << (bit % 8))], offset).unwrap();
}

struct Store {
    directory: TempDir,
    value_bytes: usize,
    intact: Files,
}

impl Store {
    fn new(value_bytes: usize) -> Self {
        let mut store = Self { directory: quick_directory(), value_bytes, intact: Files::new() };
        let mut kv = open(store.root()).unwrap();
        (1..=FLUSHES).for_each(|round| store.overwrite(&mut kv, round));
        drop(kv);
        // This cuts the journal's 64 MiB of zeros, and removes the old manifests.
        drop(open(store.root()).unwrap());
        // An interrupted transfer leaves such a directory. A refusal must not remove that either.
        fs::create_dir(store.path("generation-4")).unwrap();
        store.intact = files(store.root());
        store
    }

    fn root(&self) -> &Path {
        self.directory.path()
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.root().join(name)
    }

    fn entries(&self, round: u8) -> [Entry; 3] {
        KEYS.map(|key| (Bytes::from(key), vec![round; self.value_bytes].into()))
    }

    fn overwrite(&self, kv: &mut FjallKv, round: u8) {
        let mut batch = Batch::default();
        for (key, value) in self.entries(round) {
            batch.push(Space::Current, key, Some(value));
        }
        kv.write(batch).unwrap();
        kv.persist().unwrap();
    }

    fn restore(&self) {
        fs::read_dir(self.root()).unwrap().for_each(|entry| remove(&entry.unwrap().path()));
        for (name, content) in &self.intact {
            match content {
                Some(content) => fs::write(self.path(name), content).unwrap(),
                None => fs::create_dir(self.path(name)).unwrap(),
            }
        }
    }

    fn assert_values(&self, kv: &FjallKv, round: u8, case: &str) {
        let expected = self.entries(round);
        for (key, value) in &expected {
            assert!(kv.get(Space::Current, key).unwrap().as_ref() == Some(value), "{case}: a wrong value");
        }
        let scanned: Result<Vec<_>, _> = kv.scan(Space::Current, Span::ALL, Direction::Forward).collect();
        assert!(scanned.unwrap() == expected, "{case}: a scan has wrong values");
    }

    /// Checks the values, also after a further write, another opening and a merge.
    fn assert_works(&self, mut kv: FjallKv, case: &str) {
        self.assert_values(&kv, FLUSHES, case);
        self.overwrite(&mut kv, FLUSHES + 1);
        self.assert_values(&kv, FLUSHES + 1, case);
        drop(kv);
        let kv = open(self.root()).unwrap();
        self.assert_values(&kv, FLUSHES + 1, case);
        kv.views().defragment().unwrap();
        drop(kv);
        self.assert_values(&open(self.root()).unwrap(), FLUSHES + 1, case);
    }

    /// Returns the refusal, which names `name` and has changed nothing. Without one the store
    /// works, and is restored.
    fn refusal(&self, name: &Path, case: &str) -> Option<String> {
        let before = files(self.root());
        match open(self.root()) {
            Ok(kv) => {
                self.assert_works(kv, case);
                self.restore();
                None
            }
            Err(error) => {
                let message = error.to_string();
                assert!(
                    message.contains(&*name.to_string_lossy()),
                    "{case}: expected its name in: {message}"
                );
                assert!(files(self.root()) == before, "{case}: files have changed, after: {message}");
                Some(message)
            }
        }
    }

    /// Returns whether the store is refused with this bit flipped.
    fn is_flip_refused(&self, name: &Path, bit: usize) -> bool {
        flip(&self.path(name), bit);
        let is_refused = self.refusal(name, &format!("bit {bit} of {}", name.display())).is_some();
        if is_refused {
            flip(&self.path(name), bit);
        }
        is_refused
    }

    /// The files with their lengths: the tables, or all others.
    fn lengths(&self, of_tables: bool) -> impl Iterator<Item = (&Path, usize)> {
        let files = self.intact.iter().filter_map(|(name, content)| Some((&**name, content.as_ref()?.len())));
        files.filter(move |(name, _)| name.parent().unwrap().ends_with("tables") == of_tables)
    }
}

// Guarantee (recovery): A flipped bit in the store's metadata files is detected.
#[test]
#[ignore = "slow"]
fn each_flipped_bit_of_a_pointer_or_a_manifest_is_refused() {
    let store = Store::new(8);
    let mut bits = 0;
    for (name, length) in store.lengths(false) {
        if name == Path::new(SPARE) || name.starts_with(CHECKSUMS) {
            continue;
        }
        for bit in 0..8 * length {
            assert!(store.is_flip_refused(name, bit), "bit {bit} of {} was accepted", name.display());
            bits += 1;
        }
    }
    assert!(bits > 5_000, "expected two manifests, found {bits} bits");
}

#[test]
fn a_flipped_bit_in_a_small_table_never_gives_a_wrong_value() {
    let store = Store::new(8);
    assert_eq!(store.lengths(true).count(), 1 + usize::from(FLUSHES));
    for (name, length) in store.lengths(true) {
        for bit in (0..8 * length).step_by(if name.starts_with(CATALOG) { 37 } else { 211 }) {
            let case = format!("bit {bit} of {}", name.display());
            if name.starts_with(CATALOG) {
                assert!(store.is_flip_refused(name, bit), "{case} was accepted");
                continue;
            }
            flip(&store.path(name), bit);
            if let Ok(kv) = open(store.root()) {
                for (key, value) in store.entries(FLUSHES) {
                    let found = kv.get(Space::Current, &key);
                    assert!(
                        matches!(found, Err(KvError::Damaged { .. })) || found == Ok(Some(value)),
                        "{case}"
                    );
                }
            }
            store.restore();
        }
    }
}

/// A count in the table of contents decides the size of an allocation.
#[test]
fn a_flipped_bit_in_the_end_of_a_large_table_is_refused() {
    let store = Store::new(24 << 10);
    let (name, length) = store.lengths(true).last().unwrap();
    let table = store.intact[name].as_ref().unwrap();
    let contents = table.windows(4).rposition(|bytes| bytes == b"TOC!").unwrap();
    let count = 8 * (contents + 4)..8 * (contents + 8);
    for bit in count.rev().chain((8 * (contents - 500)..8 * length).step_by(13)) {
        assert!(store.is_flip_refused(name, bit), "bit {bit} of {} was accepted", name.display());
    }
}

#[test]
fn a_table_in_the_place_of_another_is_refused() {
    for value_bytes in [8, 24 << 10] {
        let store = Store::new(value_bytes);
        let tables: Vec<_> = store.lengths(true).map(|(name, _)| name).collect();
        let [.., older, newest] = tables[..] else { panic!("expected tables, found {tables:?}") };
        fs::copy(store.path(older), store.path(newest)).unwrap();
        assert!(store.refusal(newest, "a copy").is_some());
    }
}

// Guarantee (recovery): A missing file of the store is detected, and the error names it.
#[test]
fn each_missing_file_or_directory_is_refused_except_the_journal() {
    let store = Store::new(8);
    let mut accepted = Vec::new();
    for name in store.intact.keys() {
        remove(&store.path(name));
        if store.refusal(name, &format!("without {}", name.display())).is_none() {
            accepted.push(name.to_str().unwrap());
        }
        store.restore();
    }
    assert_eq!(accepted.extract_if(.., |name| name.starts_with(CHECKSUMS)).count(), 1 + usize::from(FLUSHES));
    assert_eq!(accepted, [JOURNAL, SPARE, "generation-4"]);
}

// Guarantee (recovery): A missing journal file never brings back old values.
#[test]
fn a_missing_journal_does_not_bring_old_values_back() {
    let store = Store::new(8);
    remove(&store.path(JOURNAL));
    store.assert_works(open(store.root()).unwrap(), "without a journal");
}

#[test]
fn a_journal_with_data_is_refused_and_a_second_empty_one_does_no_harm() {
    let store = Store::new(8);
    fs::write(store.path(JOURNAL), [1; 64]).unwrap();
    assert!(store.refusal(Path::new(JOURNAL), "a journal with data").is_some());
    store.restore();
    fs::write(store.path("generation-1/1.jnl"), [0; 64]).unwrap();
    assert_eq!(store.refusal(Path::new("1.jnl"), "two journals"), None);
}

/// Earlier versions let fjall open a store without its journal, and wrote to it.
#[test]
fn a_table_with_a_stale_sequence_number_is_refused() {
    let store = Store::new(8);
    remove(&store.path(JOURNAL));
    let database = fjall::Database::builder(store.path("generation-1")).worker_threads_unchecked(0);
    let database = database.open().unwrap();
    let content = database.keyspace("content", Default::default).unwrap();
    let mut table = content.tree.ingestion().unwrap();
    table.write([Space::Current as u8, b'b'], "newer").unwrap();
    table.finish().unwrap();
    drop((content, database));
    let message = store.refusal(&Path::new(CONTENT).join("tables"), "a stale number").unwrap();
    assert!(message.contains("expected a sequence number above"), "{message}");
}

#[test]
fn a_keyspace_that_the_catalog_does_not_name_is_not_deleted() {
    let store = Store::new(8);
    let renamed = Path::new("generation-1/keyspaces/2");
    fs::rename(store.path(CONTENT), store.path(renamed)).unwrap();
    assert!(store.refusal(renamed, "a renamed keyspace").is_some());
}

// Guarantee (recovery): Files that NFS or FUSE leave behind do no harm.
#[test]
fn leftovers_of_nfs_and_fuse_do_no_harm() {
    let store = Store::new(8);
    for directory in store.intact.iter().filter_map(|(name, content)| content.is_none().then_some(name)) {
        for name in [".nfs000000000001a2b300000001", ".fuse_hidden0000000200000001"] {
            fs::write(store.path(directory).join(name), "a removed file").unwrap();
        }
    }
    store.assert_works(open(store.root()).unwrap(), "with leftovers");
}

/// It may be the only copy of the table.
#[test]
fn a_leftover_stays_if_a_table_is_missing() {
    let store = Store::new(8);
    let (table, _) = store.lengths(true).last().unwrap();
    fs::write(store.path(CATALOG).join("tables/.nfs0001"), "a removed file").unwrap();
    fs::rename(store.path(table), store.path(table).with_file_name(".nfs0002")).unwrap();
    assert!(store.refusal(table, "a renamed table").is_some());
}

// Guarantee (recovery): The store never deletes an unknown file in its directory.
#[test]
fn a_foreign_file_or_folder_is_left_alone_or_refused_with_advice() {
    let store = Store::new(8);
    let names = ["@eaDir", ".DS_Store", "._0.jnl", "0.JNL", "01", "blobs", "v1.bak", "version"];
    let names = names.map(OsStr::new).into_iter().chain([OsStr::from_bytes(b"caf\xe9")]);
    let directories = store.intact.iter().filter(|(_, content)| content.is_none()).map(|(name, _)| &**name);
    let directories = directories.filter(|name| name.starts_with("generation-1")).chain([Path::new("")]);
    let paths = directories.flat_map(|directory| names.clone().map(|name| directory.join(name)));
    for name in paths.filter(|name| !store.intact.contains_key(name)) {
        for is_folder in [false, true] {
            let (path, case) = (store.path(&name), format!("{} (folder: {is_folder})", name.display()));
            let file = if is_folder { path.join("index") } else { path.clone() };
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "foreign").unwrap();
            drop(open(store.root()));
            assert!(file.exists(), "{case} was removed");
            if let Some(message) = store.refusal(&name, &case) {
                assert!(message.contains("move it out of the data directory"), "{case}: {message}");
                store.restore();
            }
        }
    }
}

#[test]
fn a_second_opening_changes_nothing_of_a_store_in_use() {
    let store = Store::new(8);
    let mut kv = open(store.root()).unwrap();
    let staged = kv.stage().unwrap();
    let error = open(store.root()).err().expect("it is locked").to_string();
    assert!(error.contains("another process has it open"), "{error}");
    assert!(store.path("generation-2").exists(), "the generation that is being written was removed");
    drop(staged);
}

#[test]
fn any_part_of_a_generation_that_was_being_created_is_discarded() {
    let store = Store::new(8);
    let parts = files(&store.path("generation-1"));
    for count in 0..=parts.len() {
        for is_first in [false, true] {
            let unfinished = store.path(if is_first { "generation-1" } else { "generation-2" });
            if is_first {
                fs::write(store.path("CURRENT"), "creating\n").unwrap();
                remove(&unfinished);
            }
            fs::create_dir(&unfinished).unwrap();
            // The first generation gets no content before `CURRENT` names it.
            let is_content = |name: &Path| name.parent().is_some_and(|tables| tables.ends_with("1/tables"));
            for (name, content) in parts.iter().take(count).filter(|(name, _)| !is_first || !is_content(name))
            {
                match content {
                    Some(content) => fs::write(unfinished.join(name), &content[..content.len() / 2]).unwrap(),
                    None => fs::create_dir(unfinished.join(name)).unwrap(),
                }
            }
            let expected = if is_first { 0 } else { KEYS.len() as u64 };
            for _opening in 0..2 {
                assert_eq!(open(store.root()).unwrap().count(Space::Current, Span::ALL), Ok(expected));
            }
            store.restore();
        }
    }
}

/// Opens the store with repairs, after a check that has changed nothing.
fn mended(store: &Store, case: &str) -> FjallKv {
    let before = files(store.root());
    let checked = CheckedStore::of(store.root()).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert!(files(store.root()) == before, "{case}: the check has changed files");
    checked.open(FjallOptions::default()).unwrap_or_else(|error| panic!("{case}: {error}"))
}

// Guarantee (recovery): Every file of the store that holds no content is rebuilt from the others.
#[test]
fn each_file_without_content_is_rebuilt() {
    let store = Store::new(8);
    let catalog_tables = store.lengths(true).filter(|(name, _)| name.starts_with(CATALOG));
    for (name, length) in store.lengths(false).chain(catalog_tables) {
        for harm in ["flipped", "zeroed", "cut", "deleted"] {
            let (path, case) = (store.path(name), format!("{} {harm}", name.display()));
            match harm {
                "flipped" if length > 0 => flip(&path, 4 * length),
                "zeroed" => fs::write(path, vec![0; length]).unwrap(),
                "cut" => fs::write(path, &store.intact[name].as_ref().unwrap()[..length / 2]).unwrap(),
                _ => remove(&path),
            }
            store.assert_works(mended(&store, &case), &case);
            store.restore();
        }
    }
}

// Guarantee (recovery): No text in `CURRENT` makes the store delete its content.
#[test]
fn a_wrong_current_deletes_nothing() {
    let store = Store::new(8);
    for text in ["creating\n", "generation 2 format 3\n", "generation 1 format 7\n"] {
        fs::write(store.path("CURRENT"), text).unwrap();
        assert!(store.refusal(Path::new("CURRENT"), text).is_some());
        store.assert_works(mended(&store, text), text);
        store.restore();
    }
    fs::write(store.path("CURRENT"), "generation 1 format 5, for Synod 0.2.0 or later\n").unwrap();
    assert!(matches!(CheckedStore::of(store.root()), Err(KvError::Failed { .. })), "it is no damage");
}

#[test]
fn an_older_spare_manifest_is_not_used() {
    let store = Store::new(8);
    for is_pointer in [true, false] {
        store.overwrite(&mut open(store.root()).unwrap(), FLUSHES + 1);
        let pointer = store.path(CONTENT).join("current");
        let manifest = store.path(CONTENT).join(format!("v{}", fs::read(&pointer).unwrap()[0]));
        fs::write(store.path(SPARE), store.intact[Path::new(SPARE)].as_ref().unwrap()).unwrap();
        fs::write(if is_pointer { pointer } else { manifest }, "").unwrap();
        assert!(matches!(CheckedStore::of(store.root()), Err(KvError::Damaged { .. })));
        store.restore();
    }
}

#[test]
fn the_remains_of_a_store_lack_only_its_damaged_tables() {
    let (store, scratch) = (Store::new(8), quick_directory());
    let (newest, _) = store.lengths(true).last().unwrap();
    remove(&store.path(newest));
    let before = files(store.root());
    let remains = Remains::open(store.root(), scratch.path(), true).unwrap();
    store.assert_values(&remains.engine, FLUSHES - 1, "without the newest table");
    assert_eq!(remains.tables, [store.path(newest)].into());
    assert!(files(store.root()) == before);
}

//! Keeps a list of checksums (`block_checksums.rs`) on disk for each table of a tree.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use lsm_tree::{AbstractTree as _, AnyTree, Table};

use super::{
    KvError,
    block_checksums::{BlockChecksums, CHECKSUMS},
    errors::{disk_damage, unreadable},
    removal::{Proof, remove_file},
};

/// The files with the lists of one tree, which are named after the numbers of their tables.
pub struct ChecksumFiles {
    folder: PathBuf,
    /// The tables that have a list, or are getting one.
    listed: Mutex<BTreeSet<u64>>,
}

impl ChecksumFiles {
    /// Takes each existing file for a valid list. The check before the opening
    /// (`recovery_check.rs`) has replaced those that do not fit their tables.
    pub fn open(tree: &Path) -> Self {
        let folder = tree.join(CHECKSUMS);
        let files = fs::read_dir(&folder).into_iter().flatten().flatten();
        let listed = files.filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
        Self { folder, listed: Mutex::new(listed) }
    }

    /// Writes the lists of new tables, and removes those of tables that are gone. It is called
    /// after each flush and merge. Fails if a new table is not as it was written.
    pub fn follow(&self, tree: &AnyTree) -> Result<(), KvError> {
        let mut listed = self.listed.lock().unwrap_or_else(PoisonError::into_inner);
        let version = tree.current_version();
        let ids = BTreeSet::from_iter(version.iter_tables().map(Table::id));
        let before = std::mem::replace(&mut *listed, ids.clone());
        // The tables are read without the lock, so that a flush does not wait while the result of a
        // merge is read.
        drop(listed);
        for id in before.difference(&ids) {
            // The next opening tries again.
            let _ = remove_file(&self.folder.join(id.to_string()), Proof::NotListed(&ids));
        }

        let mut result = Ok(());
        for table in version.iter_tables().filter(|table| !before.contains(&table.id())) {
            match verify(table) {
                Ok(checksums) => checksums.save(&table.path, table.checksum().into_u128()),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

/// Reads a whole table, compares it with the checksum in the manifest, and returns its list.
pub fn verify(table: &Table) -> Result<BlockChecksums, KvError> {
    let read = BlockChecksums::of_file(&table.path, table.checksum().into_u128());
    read.map_err(unreadable(&table.path))?
        .ok_or_else(|| disk_damage(&table.path, "a checksum does not match"))
}

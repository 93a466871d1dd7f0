//! Restores the damaged tables of an engine that cannot be opened, where that loses nothing.
//!
//! A flipped bit is corrected in place. A table whose entries are all sound is written again, since
//! its filter, its index and its trailer follow from them. The new table has a new number, so that
//! one change of the tree's *pointer*, the file that names its manifest, replaces the old table.
//! The next opening removes the old file.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{
    KvError, Span,
    block_checksums::BlockChecksums,
    blocks::{Entries, Inspection, inspect, restore_table, write_table},
    current_file::{generation_path, generations, replace_file, replace_file_through},
    errors::{disk_damage, io_failure},
    original_marks::marked,
    spare_manifest::{self, read_both, verify},
    tolerant_read::{Access, read_whole},
    tree_format::{
        CATALOG, KEYSPACES, ListedTable, TABLES, TREE_POINTER, decode_manifest, encode_pointer, with_table,
    },
};

/// Restores the tables of the engine in `directory`, which no process may have open. Returns their
/// number. A table that cannot be restored, or not be written, stays as it is.
///
/// # Errors
/// When `directory` cannot be read.
pub fn restore_tables(directory: &Path) -> Result<usize, KvError> {
    let numbers = generations(directory)?;
    // The generations that are only preserved (`originals.rs`) stay as they are.
    let marks = numbers.iter().filter_map(|number| marked(&generation_path(directory, *number)).ok());
    let originals = Vec::from_iter(marks.flatten());
    let mut restored = 0;
    for number in numbers.iter().filter(|number| !originals.contains(number)) {
        let keyspaces = generation_path(directory, *number).join(KEYSPACES);
        let trees = fs::read_dir(keyspaces).into_iter().flatten().flatten();
        // The catalog is rebuilt as a whole.
        for tree in trees.filter(|tree| tree.file_name() != CATALOG).map(|tree| tree.path()) {
            let Some(mut manifest) = Manifest::of(tree) else { continue };
            for table in decode_manifest(&manifest.bytes).unwrap_or_default() {
                if manifest.restore(&table) == Ok(true) {
                    restored += 1;
                }
            }
        }
    }
    Ok(restored)
}

/// The newest version of a tree.
struct Manifest {
    tree: PathBuf,
    version: u64,
    bytes: Vec<u8>,
}

impl Manifest {
    /// Reads the manifest, or its spare copy. `None` if neither is sound and known to be the
    /// newest.
    fn of(tree: PathBuf) -> Option<Self> {
        let read = |path: &Path| fs::read(path).ok();
        let pointer_and_manifest = match read_both(&tree, read) {
            Some(bytes) if verify(&bytes).is_some() => bytes,
            _ => {
                // `mend` writes nothing. It proves that the spare copy is of the newest version.
                spare_manifest::mend(&tree)?;
                read(&tree.join(spare_manifest::SPARE))?
            }
        };
        let verified = verify(&pointer_and_manifest)?;
        Some(Self { tree, version: verified.version, bytes: verified.manifest.to_vec() })
    }

    /// Returns whether the table was damaged, and is sound now.
    fn restore(&mut self, listed: &ListedTable) -> Result<bool, KvError> {
        let path = self.table_path(listed.id);
        if let Ok(Some(_)) = BlockChecksums::of_file(&path, listed.checksum) {
            return Ok(false);
        }

        let mut content = read_whole(&path, Access::Cached).map_err(io_failure("reading", &path))?;
        let checksums = BlockChecksums::load(&path, listed.checksum);
        let inspection = inspect(&mut content.bytes, listed.checksum, checksums.as_ref());
        let is_corrected = matches!(inspection, Inspection::Sound(_)) && content.error.is_none();
        if is_corrected && restore_table(&path, &content.bytes, listed.checksum).is_ok() {
            return Ok(true);
        }

        // The table cannot be corrected in place, so it is written again if no entry is lost.
        let remnant = inspection.into_remnant();
        let Entries { sound, lost } = remnant.entries(&content.bytes, Span::ALL);
        // Whether the sound blocks are known to be this table's.
        let is_own = remnant.is_trusted && remnant.table_id(&content.bytes).is_none_or(|id| id == listed.id);
        if !is_own || !lost.is_empty() || sound.is_empty() {
            return Ok(false);
        }

        let id = self.unused_id()?;
        let checksum = write_table(&self.table_path(id), id, sound)?;
        let bytes = with_table(&self.bytes, listed, id, checksum);
        self.replace(bytes.ok_or_else(|| disk_damage(&self.tree, "expected a list of tables, found none"))?)?;
        Ok(true)
    }

    fn unused_id(&self) -> Result<u64, KvError> {
        let folder = self.tree.join(TABLES);
        let files = fs::read_dir(&folder).map_err(io_failure("listing", &folder))?.flatten();
        let present = files.filter_map(|file| file.file_name().to_str()?.parse::<u64>().ok());
        let listed = decode_manifest(&self.bytes).unwrap_or_default().into_iter().map(|table| table.id);
        Ok(present.chain(listed).max().map_or(0, |last| last + 1))
    }

    /// Makes the next version the newest one, atomically and durably.
    fn replace(&mut self, bytes: Vec<u8>) -> Result<(), KvError> {
        let version = self.version + 1;
        // The usual temporary name, `v<n>.new`, would look like a manifest itself.
        replace_file_through(&self.tree.join("manifest.new"), &self.tree.join(format!("v{version}")), &bytes)
            .and_then(|()| replace_file(&self.tree.join(TREE_POINTER), &encode_pointer(version, &bytes)))
            .map_err(io_failure("writing", &self.tree))?;
        self.version = version;
        self.bytes = bytes;
        Ok(())
    }

    fn table_path(&self, id: u64) -> PathBuf {
        self.tree.join(TABLES).join(id.to_string())
    }
}

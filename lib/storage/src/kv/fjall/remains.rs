//! Opens what is left of a damaged engine, and leaves its directory as it is.
//!
//! The engine runs in a scratch directory, with copies of the small files and links to the large.
//! A table that keeps it from opening is written anew there, from its sound blocks.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::{
    CheckedStore, FjallKv, FjallOptions, FjallSnapshot, KvError, Space, Span,
    blocks::{data_bytes, has_holes, sound_entries, write_table},
    current_file::{generation_path, replace_file},
    errors::{damaged, failed},
    excision::by_space,
    memtable::Memtable,
    read_from_disk,
    recovery_check::OTHER_TABLE,
    separation, spare_manifest,
    tables::Tables,
    tree_format::{TREE_POINTER, decode_manifest, encode_pointer, with_checksum, without_table},
};
use crate::kv::{Direction, Reader as _};

/// What can be opened of a damaged engine.
#[doc(hidden)]
#[non_exhaustive]
pub struct Remains {
    /// It has no background threads. Its other damage is found as usual, when it is read.
    pub engine: FjallKv,
    /// The tables that kept it from opening.
    pub tables: BTreeSet<PathBuf>,
    /// Whether each of these may have had just the changes of one period. The caller must check.
    pub are_flushes: bool,
    /// Where these have lost entries, which are now missing, older, or back after their deletion.
    pub lost: Vec<(Space, Span)>,
}

impl Remains {
    /// Opens the content of `directory` in the empty directory `scratch`. Unless it `keeps_blocks`,
    /// it leaves out the whole of each table that is in the way.
    ///
    /// # Errors
    /// When it is unknown which tables count, or a file cannot be read or written.
    pub fn open(directory: &Path, scratch: &Path, keeps_blocks: bool) -> Result<Self, KvError> {
        let mut links = Vec::new();
        mirror(directory, scratch, &mut links).map_err(failed("copying", directory))?;
        let original = |path: &Path| path.strip_prefix(scratch).map(|name| directory.join(name)).ok();
        let (mut tables, mut lost, mut are_flushes) = (BTreeSet::new(), Vec::new(), true);
        let mut engine = loop {
            let (what, cause) = match open_with_metadata(scratch) {
                Ok(engine) => break engine,
                Err(KvError::Damaged { what, cause }) => (PathBuf::from(what), cause),
                Err(error) => return Err(error),
            };
            // The error of a read does not name its table.
            let is_broken = |table: &PathBuf| read_from_disk(table).is_ok_and(|mut it| has_holes(&mut it));
            let broken = match is_table(&what) {
                true => vec![what.clone()],
                false => links.iter().filter(|it| is_table(it) && is_broken(it)).cloned().collect(),
            };
            let mut has_changed = false;
            for (table, name) in broken.iter().filter_map(|table| Some((table, original(table)?))) {
                let Some(listed) = Listed::of(table) else { continue };
                // The blocks of another table are of no use, nor those that have failed before.
                let keeps_blocks = keeps_blocks && !cause.starts_with(OTHER_TABLE) && !tables.contains(&name);
                are_flushes &= listed.is_flush;
                lost.extend(replace_table(table, listed, keeps_blocks)?.iter().flat_map(by_space));
                tables.insert(name);
                has_changed = true;
            }
            if !has_changed {
                let what = original(&what).unwrap_or(what).display().to_string();
                return Err(KvError::Damaged { what, cause });
            }
        };
        if !tables.is_empty() {
            engine.adopt_values(directory)?;
        }
        Ok(Self { engine, tables, are_flushes, lost })
    }
}

impl FjallKv {
    /// Takes over all value files of the `original` directory, because their ledger may be lost.
    fn adopt_values(&mut self, original: &Path) -> Result<(), KvError> {
        let generation = self.state.tables().generation().clone();
        let from = generation_path(original, self.newest).join("values");
        if from.is_dir() {
            mirror(&from, generation.values().folder.path(), &mut Vec::new())
                .map_err(failed("copying", &from))?;
            generation.values().adopt_files()?;
            // An excision reads the ledger from the tables.
            separation::flush(&Tables::of(&generation), &Memtable::default(), &BTreeSet::new(), true)?;
            self.state.replace(FjallSnapshot::of(&generation));
        }
        Ok(())
    }
}

/// Opens an engine, and reads all that a store needs to start.
fn open_with_metadata(directory: &Path) -> Result<FjallKv, KvError> {
    let engine = CheckedStore::of(directory)?.open_with(FjallOptions::default(), true)?;
    for space in [Space::Lease, Space::Meta, Space::Count] {
        engine.scan(space, Span::ALL, Direction::Forward).try_for_each(|entry| entry.map(drop))?;
    }
    Ok(engine)
}

fn mirror(from: &Path, to: &Path, links: &mut Vec<PathBuf>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            mirror(&path, &copy, links)?;
        } else if from.ends_with("tables") || from.ends_with("values") {
            if !copy.is_symlink() {
                symlink(std::path::absolute(path)?, &copy)?;
            }
            links.push(copy);
        } else if path.extension().is_none_or(|extension| extension != "jnl") {
            replace_file(&copy, &fs::read(path)?)?;
        }
    }
    Ok(())
}

fn is_table(path: &Path) -> bool {
    path.parent().is_some_and(|tables| tables.ends_with("tables"))
}

/// Writes a table anew, or removes it from its tree. Returns the keys that it may have lost.
fn replace_table(table: &Path, listed: Listed<'_>, keeps_blocks: bool) -> Result<Vec<Span>, KvError> {
    let Listed { tree, version, manifest, id, checksum, .. } = listed;
    let all = Span { start: Bytes::from_static(&[0]), end: None };
    let mut bytes = if keeps_blocks { read_from_disk(table)? } else { Vec::new() };
    // Without a sound block behind the data, more of it may have followed.
    let length = data_bytes(&mut bytes).unwrap_or(bytes.len() + 1);
    bytes.resize(length, 0);
    let (entries, lost) = sound_entries(&mut bytes, all, |_| true);
    let changed = if entries.is_empty() {
        without_table(&manifest, id)
    } else {
        // It is a link to the original.
        fs::remove_file(table).map_err(failed("removing", table))?;
        with_checksum(&manifest, checksum, write_table(table, id, entries)?)
    };
    let manifest = changed.ok_or_else(|| damaged(tree, "expected a list of tables, found none"))?;
    replace_file(&tree.join(TREE_POINTER), &encode_pointer(version, &manifest))
        .and_then(|()| replace_file(&tree.join(format!("v{version}")), &manifest))
        .map_err(failed("writing", tree))?;
    Ok(lost)
}

/// A table in the manifest of its tree.
struct Listed<'a> {
    tree: &'a Path,
    version: u64,
    manifest: Vec<u8>,
    id: u64,
    checksum: u128,
    /// Whether it is on the level that flushes write to, or the only table.
    is_flush: bool,
}

impl<'a> Listed<'a> {
    fn of(table: &'a Path) -> Option<Self> {
        let (tree, id) = (table.parent()?.parent()?, table.file_name()?.to_str()?.parse().ok()?);
        if let Some((path, content, _)) = spare_manifest::mend(tree) {
            replace_file(&path, &content).ok()?;
        }
        let version = u64::from_le_bytes(*fs::read(tree.join(TREE_POINTER)).ok()?.first_chunk()?);
        let manifest = fs::read(tree.join(format!("v{version}"))).ok()?;
        let all = decode_manifest(&manifest)?;
        let listed = all.iter().find(|listed| listed.id == id)?;
        let is_flush = listed.level == 0 || all.len() == 1;
        Some(Self { tree, version, manifest, id, checksum: listed.checksum, is_flush })
    }
}

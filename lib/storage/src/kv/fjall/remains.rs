//! Opens what is left of a damaged engine, and leaves its directory as it is. This serves the
//! salvage of a stopped member.
//!
//! The engine runs in a scratch directory, with copies of the small files and links to the large.
//! A file that cannot be read becomes an empty one. A table that keeps the engine from opening is
//! written anew there from its sound blocks, or left out. The *manifest* of its tree, which lists
//! the tables with their checksums, is changed to match. Then the opening is tried again, until it
//! succeeds or no table is left to replace.

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::{
    CheckedStore, FjallKv, FjallOptions, FjallSnapshot, KvError, Space, Span,
    block_checksums::BlockChecksums,
    blocks::{Entries, inspect, write_table},
    current_file::{generation_path, generations, replace_file},
    errors::{disk_damage, io_failure},
    excision::by_space,
    generation::Totals,
    jobs::Scheduling,
    memtable::Memtable,
    original_marks::marked,
    removal::{Proof, remove_file},
    restoration::restore_tables,
    separation, spare_manifest,
    tables::Tables,
    tolerant_read::{Access, read_whole},
    tree_format::{TABLES, TREE_POINTER, decode_manifest, encode_pointer, with_checksum, without_table},
    value_set::VALUES,
};
use crate::kv::{Direction, Reader as _};

/// What can be opened of a damaged engine.
#[doc(hidden)]
#[non_exhaustive]
pub struct Remains {
    /// The engine, without background threads. Its other damage is found as usual, when it is read.
    pub engine: FjallKv,
    /// The tables that kept it from opening.
    pub tables: BTreeSet<PathBuf>,
    /// Whether each of these tables may be the result of a single flush. If such a table is also
    /// the newest, the engine without it is an older, whole state. This is only a hint: the caller
    /// must check that its log has all entries after that state.
    pub are_flushes: bool,
    /// The spans in which these tables have lost entries. A key there may be missing, have an older
    /// value, or be back after its deletion.
    pub lost: Vec<(Space, Span)>,
}

impl Remains {
    /// Opens the content of `directory` in the empty directory `scratch`. A table that keeps the
    /// engine from opening is left out whole, or with `keeps_blocks` only its damaged blocks are.
    ///
    /// # Errors
    /// When it is unknown which tables count, or `scratch` cannot be written.
    pub fn open(directory: &Path, scratch: &Path, keeps_blocks: bool) -> Result<Self, KvError> {
        let mut links = Vec::new();
        mirror(directory, scratch, &mut links).map_err(io_failure("copying", directory))?;
        restore_tables(scratch)?;
        // The path in `directory` for one in `scratch`, for the report.
        let real_path = |path: &Path| path.strip_prefix(scratch).map(|name| directory.join(name)).ok();
        let mut tables = BTreeSet::new();
        let mut lost = Vec::new();
        let mut are_flushes = true;
        let mut engine = loop {
            let (damaged_path, cause) = match open_with_metadata(scratch) {
                Ok(engine) => break engine,
                Err(KvError::Damaged { what, cause }) => (PathBuf::from(what), cause),
                Err(error) => return Err(error),
            };

            // The error of a read does not name its table, so then the checksums of all are tested.
            let broken = if is_table(&damaged_path) {
                vec![damaged_path.clone()]
            } else {
                broken_tables(&links, scratch)
            };

            let mut has_replaced_any = false;
            for (table, name) in broken.iter().filter_map(|table| Some((table, real_path(table)?))) {
                let Some(listed) = Listed::of(table) else { continue };
                // A table that fails again after it was written anew is left out whole.
                let keeps_blocks = keeps_blocks && !tables.contains(&name);
                are_flushes &= listed.is_flush;
                lost.extend(replace_table(table, listed, keeps_blocks)?.iter().flat_map(by_space));
                tables.insert(name);
                has_replaced_any = true;
            }
            if !has_replaced_any {
                let what = real_path(&damaged_path).unwrap_or(damaged_path).display().to_string();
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
    /// Takes over all value files of the `damaged_directory`. The ledger that lists them
    /// (`value_set.rs`) may have been lost with a table.
    fn adopt_values(&mut self, damaged_directory: &Path) -> Result<(), KvError> {
        let generation = self.state.tables().generation().clone();
        let from = generation_path(damaged_directory, self.format.live()).join(VALUES);
        if from.is_dir() {
            mirror(&from, generation.values().folder.path(), &mut Vec::new())
                .map_err(io_failure("copying", &from))?;
            generation.values().adopt_files()?;
            // The caller may find further damage, and its excision reads the ledger from the
            // tables. An empty flush writes the new ledger there.
            separation::flush(
                &Tables::of(&generation),
                &Memtable::default(),
                &BTreeSet::new(),
                Totals::Write,
            )?;
            self.state.replace(FjallSnapshot::of(&generation));
        }
        Ok(())
    }
}

/// Opens an engine, and reads all that a store needs to start.
fn open_with_metadata(directory: &Path) -> Result<FjallKv, KvError> {
    let engine = CheckedStore::of(directory)?.open_with(FjallOptions::default(), Scheduling::Manual)?;
    for space in [Space::Lease, Space::Meta, Space::Count] {
        for entry in engine.scan(space, Span::ALL, Direction::Forward) {
            entry?;
        }
    }
    Ok(engine)
}

/// Copies the small files of a directory, and links the large ones: the tables and the value files.
/// fjall's journals (`.jnl`) are left out. Adds the links to `links`.
fn mirror(from: &Path, to: &Path, links: &mut Vec<PathBuf>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    // What cannot be listed is left out. The opening reports it as missing if it needs it.
    for entry in fs::read_dir(from).into_iter().flatten().map_while(Result::ok) {
        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            mirror(&path, &copy, links)?;
        } else if from.ends_with(TABLES) || from.ends_with(VALUES) {
            if !copy.is_symlink() {
                symlink(std::path::absolute(path)?, &copy)?;
            }
            links.push(copy);
        } else if path.extension().is_none_or(|extension| extension != "jnl") {
            match fs::read(path) {
                Ok(content) => replace_file(&copy, &content)?,
                // It may be a directory, which a file in its place would keep from being made.
                Err(_) if entry.file_type().is_ok_and(|kind| kind.is_dir()) => fs::create_dir_all(&copy)?,
                Err(_) => replace_file(&copy, &[])?,
            }
        }
    }
    Ok(())
}

/// The tables among the `links` of the engine in `directory` that fail their checksums.
fn broken_tables(links: &[PathBuf], directory: &Path) -> Vec<PathBuf> {
    let live_tables = links.iter().filter(|link| is_table(link) && !is_in_original(link, directory));
    live_tables.filter(|table| is_broken(table)).cloned().collect()
}

fn is_broken(table: &Path) -> bool {
    let Some(listed) = Listed::of(table) else { return false };
    !matches!(BlockChecksums::of_file(table, listed.checksum), Ok(Some(_)))
}

fn is_table(path: &Path) -> bool {
    path.parent().is_some_and(|tables| tables.ends_with(TABLES))
}

/// Whether a file of the engine in `directory` belongs to a generation that is only preserved
/// (`originals.rs`), and whose damage is known.
fn is_in_original(path: &Path, directory: &Path) -> bool {
    let numbers = generations(directory).unwrap_or_default();
    let marks = numbers.iter().filter_map(|number| marked(&generation_path(directory, *number)).ok());
    marks.flatten().any(|original| path.starts_with(generation_path(directory, original)))
}

/// Writes a table anew, or removes it from its tree. Returns the keys that it may have lost.
fn replace_table(table: &Path, listed: Listed<'_>, keeps_blocks: bool) -> Result<Vec<Span>, KvError> {
    let Listed { tree, version, manifest, id, checksum, .. } = listed;
    let all_keys = Span { start: Bytes::from_static(&[0]), end: None };
    let mut bytes = if keeps_blocks {
        read_whole(table, Access::Cached).map_err(io_failure("reading", table))?.bytes
    } else {
        Vec::new()
    };

    let remnant =
        inspect(&mut bytes, checksum, BlockChecksums::load(table, checksum).as_ref()).into_remnant();
    let Entries { mut sound, mut lost } = remnant.entries(&bytes, all_keys.clone());
    // The file has the content of another table.
    if remnant.table_id(&bytes).is_some_and(|found| found != id) {
        sound.clear();
    }
    // Untrusted blocks may be of another time. They are better than none, so they are kept, but all
    // keys are reported as lost.
    if sound.is_empty() || !remnant.is_trusted {
        lost = vec![all_keys];
    }

    let new_manifest = if sound.is_empty() {
        without_table(&manifest, id)
    } else {
        // The table is a link to the damaged file, which must not be overwritten.
        remove_file(table, Proof::FollowsFromOthers).map_err(io_failure("removing", table))?;
        with_checksum(&manifest, checksum, write_table(table, id, sound)?)
    };

    let manifest = new_manifest.ok_or_else(|| disk_damage(tree, "expected a list of tables, found none"))?;
    replace_file(&tree.join(TREE_POINTER), &encode_pointer(version, &manifest))
        .and_then(|()| replace_file(&tree.join(format!("v{version}")), &manifest))
        .map_err(io_failure("writing", tree))?;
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
    /// Looks a table up in the manifest, after mending that if it can be mended. `None` if the
    /// manifest cannot be read, or does not list the table.
    fn of(table: &'a Path) -> Option<Self> {
        let tree = table.parent()?.parent()?;
        let id = table.file_name()?.to_str()?.parse().ok()?;
        if let Some(mended) = spare_manifest::mend(tree) {
            replace_file(&mended.path, &mended.content).ok()?;
        }

        let pointer = fs::read(tree.join(TREE_POINTER)).ok()?;
        let version = u64::from_le_bytes(*pointer.first_chunk()?);
        let manifest = fs::read(tree.join(format!("v{version}"))).ok()?;
        let all = decode_manifest(&manifest)?;
        let listed = all.iter().find(|listed| listed.id == id)?;
        let is_flush = listed.level == 0 || all.len() == 1;
        Some(Self { tree, version, manifest, id, checksum: listed.checksum, is_flush })
    }
}

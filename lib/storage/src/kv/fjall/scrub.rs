//! The scrubber, which finds damage before a client needs the data.
//!
//! A table is compared with the checksum that the manifest has for the whole file. A value file has
//! no checksums of its own: the scrubber collects them from the pointers, and then reads the files
//! in order. It reads past the page cache, which may have a sound copy of what the disk has lost.
//! Such a copy, or a table with its bits corrected (`blocks.rs`), is written back in place.
//!
//! A value file holds the *tails* of large values, and the tables have *pointers* to them. A *walk*
//! reads all pointers. They may not all fit into memory, so a *pass* of the scrubber checks the
//! tails in rounds, each with a walk of its own.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::{
    KvError, Space,
    blocks::{Inspection, inspect, restore_table},
    engine_state::EngineState,
    errors::{disk_damage, io_failure, unreadable},
    generation::Generation,
    liveness::Cursor,
    table_reader::TableReader,
    tables::Tables,
    tolerant_read::{Access, PIECE_BYTES, read, read_whole},
    value_pointer::{Extent, Pointer, Stored},
};

/// The approximate memory for each tail that a walk has collected. A walk takes as much memory as a
/// memtable, or half as much as the filters and indexes may take, if that is more.
const BYTES_PER_TAIL: u64 = 32;
/// In a large store a walk collects more, so that a pass needs at most so many further walks. They
/// then take 5 bytes of memory for each pointer.
const WALKS_MAX: usize = 8;
/// The entries that a walk reads between two pauses.
const STEP_ENTRIES: u64 = 4_096;
/// The bytes that each such entry adds to [`Scrubbed::bytes`].
const ENTRY_BYTES: u64 = 64;

/// The result of a pass of the scrubber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scrubbed {
    /// The number of bytes that were read.
    pub bytes: u64,
    /// The number of tables and values that were damaged.
    pub damaged: u64,
    /// Whether a damaged table has kept it from reading some values. The next pass reads them, once
    /// the damage is cut out.
    pub has_skipped_values: bool,
}

/// The bytes of a value in its file. Tails are ordered by file, and then by offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Tail {
    file: u64,
    offset: u64,
    bytes: u32,
    checksum: u32,
}

/// What the walk of a round has found.
struct Collected {
    /// The tails that the round checks.
    tails: BTreeSet<Tail>,
    /// The number of all pointers that the walk has seen.
    pointers: usize,
}

/// A callback that gets the result so far. It may pause, and returns whether to go on.
type Pace<'p> = &'p mut dyn FnMut(Scrubbed) -> bool;

struct Pass<'p> {
    state: &'p EngineState,
    pace: Pace<'p>,
    result: Scrubbed,
    /// Whether `pace` has asked to stop.
    is_ended: bool,
}

/// Reads all tables and all values in use.
pub fn scrub(state: &EngineState, pace: Pace<'_>) -> Result<Scrubbed, KvError> {
    let mut pass = Pass { state, pace, result: Scrubbed::default(), is_ended: false };
    pass.check_tables()?;
    pass.check_values(|_| true)?;
    Ok(pass.result)
}

/// Reads the values in use that these files have.
pub fn check_value_files(state: &EngineState, files: &BTreeSet<u64>, pace: Pace<'_>) -> Result<(), KvError> {
    let mut pass = Pass { state, pace, result: Scrubbed::default(), is_ended: false };
    pass.check_values(|file| files.contains(&file))
}

/// Writes a damaged table again if its content can be restored. Returns whether it is sound now.
pub fn mend(state: &EngineState, reader: &TableReader) -> bool {
    let path = &reader.table.path;
    let Ok(mut content) = read_whole(path, Access::Cached) else { return false };
    if content.error.is_some() {
        return false;
    }

    let Inspection::Sound(checksums) =
        inspect(&mut content.bytes, reader.file_checksum(), reader.checksums())
    else {
        return false;
    };
    if restore_table(path, &content.bytes, reader.file_checksum()).is_err() {
        return false;
    }

    checksums.save(path, reader.file_checksum());
    reader.trust(checksums);
    state.count_mended(1);
    true
}

impl Pass<'_> {
    /// Counts bytes that were read. Returns whether to go on.
    fn count(&mut self, bytes: u64) -> bool {
        self.result.bytes += bytes;
        self.is_ended = self.is_ended || !(self.pace)(self.result);
        !self.is_ended
    }

    fn check_tables(&mut self) -> Result<(), KvError> {
        // A table that is held during a pause would keep its space after a merge.
        let ids = Vec::from_iter(self.state.tables().readers().map(|reader| reader.table.id()));
        for id in ids {
            let tables = self.state.tables();
            let Some(reader) = tables.readers().find(|reader| reader.table.id() == id) else { continue };
            let length = self.check_table(tables.generation(), reader)?;
            drop(tables);
            if !self.count(length) {
                break;
            }
        }
        Ok(())
    }

    /// Reads a table from the disk itself, and mends it or notes its damage. Returns its length.
    fn check_table(&mut self, generation: &Generation, reader: &TableReader) -> Result<u64, KvError> {
        let path = &reader.table.path;
        let content = read_whole(path, Access::Direct).map_err(io_failure("reading", path))?;
        if content.error.is_some() || xxh3_128(&content.bytes) != reader.file_checksum() {
            self.result.damaged += 1;
            if !mend(self.state, reader) {
                let error = match content.error {
                    Some(error) => unreadable(path)(error),
                    None => disk_damage(path, "its checksum does not match"),
                };
                generation.found().note_table(Bytes::new(), error);
            }
        }
        Ok(content.bytes.len() as u64)
    }

    /// Reads the values in the files that are `wanted`, and notes the entries of the damaged ones.
    fn check_values(&mut self, is_wanted: impl Fn(u64) -> bool) -> Result<(), KvError> {
        let generation = Arc::clone(self.state.tables().generation());
        let memory = generation.table_bytes().max(generation.format().limits().pinned_bytes / 2);
        let mut tails_max = (memory / BYTES_PER_TAIL).max(1) as usize;
        drop(generation);
        // Each round checks the lowest tails behind this one, as many as fit into the memory.
        let mut last_checked = None;

        loop {
            let walked = Arc::downgrade(self.state.tables().generation());
            let Collected { tails, pointers } = self.collect_tails(&is_wanted, last_checked, tails_max)?;
            let damaged = self.check_tails(&Vec::from_iter(tails.iter().copied()), &walked)?;
            // The generation has changed since the walk, so this round is repeated.
            if !is_of_generation(&self.state.tables(), &walked) && !self.is_ended {
                continue;
            }
            if !damaged.is_empty() {
                self.note_entries_of(&damaged)?;
            }

            let is_last_round = tails.len() < tails_max;
            if is_last_round || self.is_ended {
                return Ok(());
            }
            last_checked = tails.last().copied();
            tails_max = tails_max.max(pointers / WALKS_MAX);
        }
    }

    /// Walks all pointers, and collects the lowest `tails_max` tails in the wanted files that are
    /// behind `last_checked`.
    fn collect_tails(
        &mut self,
        is_wanted: &impl Fn(u64) -> bool,
        last_checked: Option<Tail>,
        tails_max: usize,
    ) -> Result<Collected, KvError> {
        let is_unchecked = |tail: &Tail| last_checked.is_none_or(|last| *tail > last);
        let mut tails: BTreeSet<Tail> = BTreeSet::new();
        let mut pointers = 0;
        self.walk(|_, _, _, stored| {
            pointers += usize::from(stored.tail.is_some());
            for tail in tails_of(&stored).filter(|tail| is_wanted(tail.file) && is_unchecked(tail)) {
                let is_among_lowest =
                    tails.len() < tails_max || tails.last().is_some_and(|last| tail < *last);
                if is_among_lowest {
                    tails.insert(tail);
                }
                if tails.len() > tails_max {
                    tails.pop_last();
                }
            }
        })?;
        Ok(Collected { tails, pointers })
    }

    /// Notes the entries that point to these tails as damaged. The tails were collected without
    /// their keys, so this takes another walk.
    fn note_entries_of(&mut self, damaged: &BTreeSet<Tail>) -> Result<(), KvError> {
        self.walk(|tables, space, key, stored| {
            if tails_of(&stored).any(|tail| damaged.contains(&tail)) {
                // The read notes the entry.
                let _ = tables.value(space, key, stored);
            }
        })
    }

    /// Visits the entries that may have pointers. It ends early at a damaged table, which the next
    /// pass no longer meets.
    fn walk(&mut self, mut visit: impl FnMut(&Tables, Space, &[u8], Stored)) -> Result<(), KvError> {
        let mut cursor = Cursor::default();
        while !self.is_ended {
            let tables = self.state.tables();
            let mut entries = 0;
            let visit_entry = |space, key: &[u8], stored| {
                visit(&tables, space, key, stored);
                entries += 1;
                Ok(entries < STEP_ENTRIES)
            };
            // `true` says that the walk is done. Without value files it has nothing to find.
            let advanced =
                if tables.files().is_empty() { Ok(true) } else { cursor.advance(&tables, visit_entry) };
            let is_done = match advanced {
                Err(KvError::Damaged { .. }) => {
                    self.result.has_skipped_values = true;
                    true
                }
                is_done => is_done?,
            };

            drop(tables);
            if !self.count(entries * ENTRY_BYTES) || is_done {
                break;
            }
        }
        Ok(())
    }

    /// Reads the sorted `tails` from the disk, neighbours together, and restores damaged ones from
    /// the page cache. Returns those that stay damaged. `walked` is the generation in which the
    /// tails were collected.
    fn check_tails(
        &mut self,
        mut tails: &[Tail],
        walked: &Weak<Generation>,
    ) -> Result<BTreeSet<Tail>, KvError> {
        let mut damaged = BTreeSet::new();
        while let Some(&Tail { file, offset: start, .. }) = tails.first() {
            let near = tails.partition_point(|tail| tail.file == file && tail.offset < start + PIECE_BYTES);
            let (piece, rest) = tails.split_at(near);
            tails = rest;

            let tables = self.state.tables();
            if !tables.files().contains_key(&file) || !is_of_generation(&tables, walked) {
                continue;
            }
            let folder = &tables.generation().values().folder;
            let path = folder.file_path(file);
            let end = piece.iter().map(|tail| tail.place().end).max().unwrap_or(start);
            let bytes = read(&path, start..end, Access::Direct).map_err(io_failure("reading", &path))?.bytes;

            for tail in piece {
                if tail.matches(&bytes[(tail.offset - start) as usize..][..tail.bytes as usize]) {
                    continue;
                }
                self.result.damaged += 1;
                let cached =
                    read(&path, tail.place(), Access::Cached).map_err(io_failure("reading", &path))?.bytes;
                let is_restored = tail.matches(&cached)
                    && folder.restore(file, tail.offset, &cached, tail.checksum).is_ok();
                if !is_restored {
                    // A file that was deleted can still be read while it is open. It is closed, so
                    // that the read of the entry fails too, and notes the damage.
                    folder.close(file);
                    damaged.insert(*tail);
                }
            }
            drop(tables);
            if !self.count(bytes.len() as u64) {
                break;
            }
        }
        Ok(damaged)
    }
}

impl Tail {
    fn of(file: u64, extent: Extent) -> Self {
        Self { file, offset: extent.offset, bytes: extent.stored_bytes, checksum: extent.checksum }
    }

    fn place(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.bytes)
    }

    fn matches(&self, stored: &[u8]) -> bool {
        xxh3_64(stored) as u32 == self.checksum
    }
}

/// Whether the tables are of this generation. Another one has other files with the same numbers.
fn is_of_generation(tables: &Tables, generation: &Weak<Generation>) -> bool {
    Arc::as_ptr(tables.generation()) == generation.as_ptr()
}

/// The tail that an entry points to, and the one with which that was compressed.
fn tails_of(stored: &Stored) -> impl Iterator<Item = Tail> + use<> {
    let of_pointer = |pointer: Pointer| pointer.extents().map(move |extent| Tail::of(pointer.file, extent));
    stored.tail.into_iter().flat_map(of_pointer)
}

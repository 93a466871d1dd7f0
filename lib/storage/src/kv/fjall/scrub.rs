//! The scrubber, which finds damage before a client needs the data, and the examination of tables
//! after a read has failed.
//!
//! A table is compared with the checksum that the manifest has for the whole file. A value file has
//! no checksums of its own: the scrubber collects them from the pointers, and then reads the files
//! in order. It reads past the page cache, which may have a sound copy of what the disk has lost.
//! Such a copy, or a table with its bits corrected (`blocks.rs`), is written back in place.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    thread,
};

use bytes::Bytes;
use lsm_tree::{AbstractTree as _, Table};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::{
    BackgroundThreads, Findings, KvError, Space,
    blocks::{overwrite, sound_blocks},
    engine_state::EngineState,
    errors::damaged,
    generation::Generation,
    liveness::Cursor,
    tables::Tables,
    tolerant_read::{PIECE_BYTES, read},
    value_pointer::{Extent, Stored},
};

/// About the memory of a tail that a walk over the pointers has collected. A walk takes as much as
/// a memtable, or half as much as the filters and indexes may.
const BYTES_PER_TAIL: u64 = 32;
/// In a large store it collects more, so that a pass needs at most so many further walks. They then
/// take 5 bytes of memory for each pointer.
const WALKS_MAX: usize = 8;
/// The entries that a walk reads between two pauses.
const STEP_ENTRIES: u64 = 4_096;
/// What such an entry counts, in bytes.
const ENTRY_BYTES: u64 = 64;

/// The result of a pass of the scrubber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scrubbed {
    /// The bytes that were read.
    pub bytes: u64,
    /// The tables and values that were damaged.
    pub damaged: u64,
}

/// The file, offset, length and checksum of a tail.
type Tail = (u64, u64, u32, u32);

/// Is told the result so far. It may pause, and returns whether to go on.
type Pace<'p> = &'p mut dyn FnMut(Scrubbed) -> bool;

struct Pass<'p> {
    state: &'p EngineState,
    pace: Pace<'p>,
    result: Scrubbed,
    is_ended: bool,
}

/// Reads all tables and all values in use.
pub fn scrub(state: &EngineState, pace: Pace<'_>) -> Result<Scrubbed, KvError> {
    let mut pass = Pass { state, pace, result: Scrubbed::default(), is_ended: false };
    pass.check_tables()?;
    let generation = Arc::clone(state.tables().generation());
    let memory = generation.table_bytes().max(generation.format().limits().pinned_bytes / 2);
    let (mut after, mut tails_max) = (None, (memory / BYTES_PER_TAIL).max(1) as usize);
    drop(generation);
    loop {
        let (mut tails, walked) = (BTreeSet::new(), Arc::downgrade(state.tables().generation()));
        let mut pointers = 0;
        pass.walk(|_, _, _, stored| {
            pointers += usize::from(stored.tail.is_some());
            for tail in tails_of(&stored).filter(|tail| Some(*tail) > after) {
                if tails.len() < tails_max {
                    tails.insert(tail);
                } else if tails.last().is_some_and(|last| tail < *last) && tails.insert(tail) {
                    tails.pop_last();
                }
            }
        })?;
        let damaged = pass.check_tails(&Vec::from_iter(tails.iter().copied()), &walked)?;
        if !is_of(&state.tables(), &walked) && !pass.is_ended {
            continue;
        }
        if !damaged.is_empty() {
            pass.walk(|tables, space, key, stored| {
                if tails_of(&stored).any(|tail| damaged.contains(&tail)) {
                    // The read notes the entry.
                    let _ = tables.value(space, key, stored);
                }
            })?;
        }
        if tails.len() < tails_max || pass.is_ended {
            return Ok(pass.result);
        }
        (after, tails_max) = (tails.last().copied(), tails_max.max(pointers / WALKS_MAX));
    }
}

/// What the engine has found. Begins an examination if that is due, on a thread of its own unless
/// the engine is `manual`.
pub fn take_findings(state: &Arc<EngineState>, background: &mut BackgroundThreads, manual: bool) -> Findings {
    let generation = Arc::clone(state.tables().generation());
    if let Some(near) = generation.found().begin_examination() {
        let (state, examined) = (Arc::clone(state), Arc::clone(&generation));
        let run = move || examine(&state, &examined, &near);
        if manual {
            run();
        } else if let Ok(thread) = thread::Builder::new().name("synod-examine".to_owned()).spawn(run) {
            background.add(thread);
        } else {
            generation.found().end_examination();
        }
    }
    generation.found().take()
}

/// Looks for the tables that make reads fail, beginning with those that may have the key `near`.
fn examine(state: &EngineState, generation: &Generation, near: &Bytes) {
    let mut tables = tables_of(generation);
    tables.sort_by_key(|table| !table.metadata.key_range.contains_key(near));
    for table in tables.iter().take_while(|_| !generation.is_interrupted()) {
        // After a failure that is no damage, the next read asks for another examination.
        if read_table(table, false).is_ok_and(|bytes| !is_sound(table, &bytes))
            && mend(state, table) == Ok(false)
        {
            generation.found().note_broken(table.id());
        }
    }
    generation.found().end_examination();
}

/// The tables of the newest version, in the order in which a read looks into them.
pub fn tables_of(generation: &Generation) -> Vec<Table> {
    generation.tree().current_version().iter_tables().cloned().collect()
}

/// The content of a table, with zeros for what is missing or cannot be read.
pub fn read_table(table: &Table, is_direct: bool) -> Result<Vec<u8>, KvError> {
    read(&table.path, 0..table.path.metadata().map_or(0, |found| found.len()), is_direct)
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
        let ids = Vec::from_iter(tables_of(self.state.tables().generation()).iter().map(Table::id));
        for id in ids {
            let generation = Arc::clone(self.state.tables().generation());
            let Some(table) = tables_of(&generation).into_iter().find(|it| it.id() == id) else { continue };
            let bytes = read_table(&table, true)?;
            if !is_sound(&table, &bytes) {
                self.result.damaged += 1;
                // The examination looks at all tables, since an excision needs sound older ones.
                if !mend(self.state, &table)? {
                    let error = damaged(&table.path, "its checksum does not match");
                    generation.found().note_table(Bytes::new(), error);
                }
            }
            let length = bytes.len() as u64;
            drop((bytes, table, generation));
            if !self.count(length) {
                break;
            }
        }
        Ok(())
    }

    /// Visits the entries that may have pointers. It ends early at a damaged table, which the next
    /// pass no longer meets.
    fn walk(&mut self, mut visit: impl FnMut(&Tables, Space, &[u8], Stored)) -> Result<(), KvError> {
        let mut cursor = Cursor::default();
        while !self.is_ended {
            let (tables, mut entries) = (self.state.tables(), 0);
            let is_done = tables.files().is_empty()
                || match cursor.advance(&tables, |space, key, stored| {
                    visit(&tables, space, key, stored);
                    entries += 1;
                    Ok(entries < STEP_ENTRIES)
                }) {
                    Err(KvError::Damaged { .. }) => true,
                    is_done => is_done?,
                };
            drop(tables);
            if !self.count(entries * ENTRY_BYTES) || is_done {
                break;
            }
        }
        Ok(())
    }

    /// Returns the tails that are damaged, and that the page cache does not have either.
    fn check_tails(
        &mut self,
        mut tails: &[Tail],
        walked: &Weak<Generation>,
    ) -> Result<BTreeSet<Tail>, KvError> {
        let mut damaged = BTreeSet::new();
        let place = |(_, offset, bytes, _): &Tail| *offset..offset + u64::from(*bytes);
        while let Some(&(file, start, ..)) = tails.first() {
            let near = tails.partition_point(|tail| (tail.0, tail.1) < (file, start + PIECE_BYTES));
            let (piece, rest) = tails.split_at(near);
            let (tables, end) = (self.state.tables(), piece.iter().map(|tail| place(tail).end).max());
            tails = rest;
            if !tables.files().contains_key(&file) || !is_of(&tables, walked) {
                continue;
            }
            let path = tables.generation().values().folder.file_path(file);
            let bytes = read(&path, start..end.unwrap_or(start), true)?;
            for tail in piece {
                let is_sound = |bytes: &[u8]| xxh3_64(bytes) as u32 == tail.3;
                if is_sound(&bytes[(tail.1 - start) as usize..][..tail.2 as usize]) {
                    continue;
                }
                self.result.damaged += 1;
                let cached = read(&path, place(tail), false)?;
                if !is_sound(&cached) || overwrite(&path, tail.1, &cached).is_err() {
                    // A file that was deleted can still be read while it is open.
                    tables.generation().values().folder.close(file);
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

/// Another generation has other files with the same numbers.
fn is_of(tables: &Tables, generation: &Weak<Generation>) -> bool {
    Arc::as_ptr(tables.generation()) == generation.as_ptr()
}

fn tails_of(stored: &Stored) -> impl Iterator<Item = Tail> + use<> {
    let tail = |file, it: Extent| (file, it.offset, it.stored_bytes, it.checksum);
    stored.tail.into_iter().flat_map(move |pointer| pointer.extents().map(move |it| tail(pointer.file, it)))
}

fn is_sound(table: &Table, bytes: &[u8]) -> bool {
    xxh3_128(bytes) == table.checksum().into_u128()
}

/// Writes a damaged table again if its content can be restored. Returns whether it is sound now.
fn mend(state: &EngineState, table: &Table) -> Result<bool, KvError> {
    let mut bytes = read_table(table, false)?;
    sound_blocks(&mut bytes);
    let is_mended = is_sound(table, &bytes) && overwrite(&table.path, 0, &bytes).is_ok();
    state.count_mended(usize::from(is_mended));
    Ok(is_mended)
}

//! Finds out how much of each value file is in use, and chooses the files to empty.
//!
//! A value file holds the *tails* of large values, and the tables have *pointers* to them
//! (`value_pointer.rs`). A tail is *live* if an entry points to it, or if it is the *base* with
//! which a live one was compressed. The collector (`collector.rs`) runs the scan, and empties the
//! chosen files, its *victims*.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::{
    KvError, Space, successor,
    tables::{SEPARATED_SPACES, Tables},
    value_pointer::{Extent, Stored},
};

/// Once there are this many small files, their tails are moved together.
pub const SMALL_FILES_MAX: usize = 128;
/// A file is small below this fraction of a memtable.
const SMALL_FRACTION: u64 = 16;

/// A position in the entries that may have pointers.
#[derive(Clone, Default)]
pub struct Cursor {
    /// The number of spaces that are done.
    spaces: usize,
    /// The key at which the visit continues in the first space that is not done.
    next: Bytes,
}

impl Cursor {
    /// Visits the next entries of `tables` until `visit` returns false. Returns whether it has
    /// reached the end.
    pub fn advance(
        &mut self,
        tables: &Tables,
        mut visit: impl FnMut(Space, &[u8], Stored) -> Result<bool, KvError>,
    ) -> Result<bool, KvError> {
        while let Some(&space) = SEPARATED_SPACES.get(self.spaces) {
            let visit = |key: &[u8], entry| visit(space, key, Stored::decode(entry)?);
            if let Some(last) = tables.walk(space, &self.next, visit)? {
                self.next = successor(&last);
                return Ok(false);
            }
            *self = Self { spaces: self.spaces + 1, next: Bytes::new() };
        }
        Ok(true)
    }
}

/// Reads all pointers of one version of the tables, in steps.
///
/// A flush only copies pointers of this version or a later one, or makes them for a new file. So a
/// tail without a pointer in this version has none in any later one.
pub struct LivenessScan {
    tables: Arc<Tables>,
    cursor: Cursor,
    /// The live tails that were found so far, by the number of their file.
    marks: FxHashMap<u64, Marks>,
}

/// The tails of a file that have a pointer, or are the base of one that has.
#[derive(Default)]
struct Marks {
    /// A bit for each tail, in the order of the file, so that a shared tail counts once.
    seen: Vec<u64>,
    live_bytes: u64,
    uncompressed_bytes: u64,
}

/// A file, as a scan has found it.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub file: u64,
    /// Its length.
    pub bytes: u64,
    /// The stored bytes of the tails that are in use, at most `bytes`.
    pub live_bytes: u64,
    /// The length of the live tails before their compression.
    pub uncompressed_bytes: u64,
}

impl LivenessScan {
    /// Begins a scan. It also drops the pointers that the writer has noted for the next flush
    /// (`read_tails.rs`). One of them may come from an older version, and a flush that copied it
    /// could revive a tail that this scan finds dead.
    pub fn of(tables: Arc<Tables>) -> Self {
        tables.generation().values().read_tails.begin_scan(tables.version());
        Self { tables, cursor: Cursor::default(), marks: FxHashMap::default() }
    }

    /// Reads up to `entries_max` entries. After the last one, returns the usage of every file.
    pub fn advance(&mut self, entries_max: usize) -> Result<Option<Vec<Usage>>, KvError> {
        if !self.tables.files().is_empty() && !self.mark_next(entries_max)? {
            return Ok(None);
        }
        Ok(Some(self.tables.files().iter().map(|(file, bytes)| self.usage(*file, **bytes)).collect()))
    }

    /// Marks the tails of the next entries. Returns whether it has reached the end.
    fn mark_next(&mut self, entries_max: usize) -> Result<bool, KvError> {
        let mut entries = 0;
        self.cursor.advance(&self.tables, |_, _, stored| {
            if let Some(pointer) = stored.tail {
                let marks = self.marks.entry(pointer.file).or_default();
                for extent in pointer.extents() {
                    marks.mark(extent);
                }
            }
            entries += 1;
            Ok(entries < entries_max)
        })
    }

    fn usage(&self, file: u64, bytes: u64) -> Usage {
        let marks = self.marks.get(&file);
        // A salvage adopts a file at its present length, even if that has lost its end.
        let live_bytes = marks.map_or(0, |marks| marks.live_bytes).min(bytes);
        let uncompressed_bytes = marks.map_or(0, |marks| marks.uncompressed_bytes);
        Usage { file, bytes, live_bytes, uncompressed_bytes }
    }
}

impl Marks {
    fn mark(&mut self, extent: Extent) {
        let word = (extent.ordinal / u64::BITS) as usize;
        let bit = 1 << (extent.ordinal % u64::BITS);
        self.seen.resize(self.seen.len().max(word + 1), 0);
        if self.seen[word] & bit == 0 {
            self.seen[word] |= bit;
            self.live_bytes += u64::from(extent.stored_bytes);
            self.uncompressed_bytes += u64::from(extent.tail_bytes);
        }
    }
}

impl Usage {
    pub fn dead_bytes(&self) -> u64 {
        self.bytes - self.live_bytes
    }
}

/// Whether a file of this length is small beside memtables of `layer_bytes`.
pub fn is_small(bytes: u64, layer_bytes: u64) -> bool {
    bytes < layer_bytes / SMALL_FRACTION
}

/// The files whose live tails should move, together at most `room_bytes`. If `is_thorough`, these
/// are all files with dead tails. `layer_bytes` is the size of a memtable.
///
/// Otherwise only files that are at least half dead are chosen, so that a move writes less than it
/// frees. Waiting makes them emptier, so none is chosen while dead tails take less than half as
/// much space as live ones, plus two memtables. Small files are chosen too if there are many.
pub fn choose_victims(
    files: &[Usage],
    is_thorough: bool,
    layer_bytes: u64,
    mut room_bytes: u64,
) -> BTreeSet<u64> {
    let mut files = files.to_vec();
    // The emptiest files come first.
    files.sort_by_key(|usage| u128::from(usage.live_bytes) * 1_000 / u128::from(usage.bytes.max(1)));
    let dead_bytes_max = files.iter().map(|usage| usage.live_bytes).sum::<u64>() / 2 + 2 * layer_bytes;
    let mut dead_bytes: u64 = files.iter().map(Usage::dead_bytes).sum();
    // A move fills a memtable with uncompressed values. A file that is small only through their
    // compression would come out just as small, in every round.
    let is_truly_small = |usage: &Usage| is_small(usage.bytes.max(usage.uncompressed_bytes), layer_bytes);
    let has_many_small = files.iter().filter(|usage| is_truly_small(usage)).count() >= SMALL_FILES_MAX;

    let mut victims = BTreeSet::new();
    for usage in files {
        let is_half_dead = usage.dead_bytes() >= usage.live_bytes;
        let is_wanted = (dead_bytes > dead_bytes_max && is_half_dead)
            || (is_thorough && usage.dead_bytes() > 0)
            || (has_many_small && is_truly_small(&usage));
        if is_wanted && usage.live_bytes <= room_bytes {
            room_bytes -= usage.live_bytes;
            dead_bytes -= usage.dead_bytes();
            victims.insert(usage.file);
        }
    }
    victims
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(live: &[u64], is_thorough: bool, room_bytes: u64) -> Vec<u64> {
        let files: Vec<Usage> = live
            .iter()
            .zip(0..)
            .map(|(&live_bytes, file)| Usage { file, bytes: 100, live_bytes, uncompressed_bytes: live_bytes })
            .collect();
        choose_victims(&files, is_thorough, 0, room_bytes).into_iter().collect()
    }

    #[test]
    fn the_emptiest_files_are_chosen_until_little_is_dead() {
        assert_eq!(chosen(&[40, 10, 100, 100, 20], false, 1_000), [1, 4]);
        assert_eq!(chosen(&[100, 100, 10], false, 1_000), [0; 0], "little is dead");
        assert_eq!(chosen(&[60, 60, 60], false, 1_000), [0; 0], "a move would write more than it frees");
        assert_eq!(chosen(&[99, 100, 10], true, 1_000), [0, 2]);
        assert_eq!(chosen(&[99, 100, 10], true, 100), [2], "the other does not fit");
    }

    #[test]
    fn small_files_are_merged_unless_compression_has_made_them_small() {
        let layer_bytes = 1 << 20;
        for (uncompressed_bytes, expected) in [(300, SMALL_FILES_MAX), (layer_bytes, 0)] {
            let usage = |file| Usage { file, bytes: 100, live_bytes: 100, uncompressed_bytes };
            let files: Vec<Usage> = (0..SMALL_FILES_MAX as u64).map(usage).collect();
            assert_eq!(choose_victims(&files, false, layer_bytes, u64::MAX).len(), expected);
        }
    }
}

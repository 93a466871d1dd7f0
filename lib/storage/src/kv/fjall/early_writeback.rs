//! Starts to write tables to the disk while they are made, not only when they are complete.
//!
//! # Problem
//! fjall syncs a table when it is complete: megabytes at once. Clients wait for syncs of the log,
//! and the next one waits until the disk has written the table: 5 to 10 ms on a disk that serves
//! one request after the other.
//!
//! # How it works
//! Flushes and compactions count their written bytes here. After every [`PIECE_BYTES`], a request
//! makes the kernel begin writing the new parts of the newest tables. No thread waits for that, and
//! little is left for the sync. fjall does not say which files it writes, but it numbers them. If
//! that ever changes, no file will be found, and syncs will take longer again.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock, PoisonError},
};

use super::tree_format::{TRAILER_BYTES, Trailer};

/// Writeback begins after this many bytes.
pub const PIECE_BYTES: usize = 512 << 10;
/// The number of newest tables that are written out. A flush and a compaction each write one table
/// at a time.
const NEWEST: usize = 4;
/// The next table is looked for among so many numbers.
const GAP_MAX: u64 = 4;

/// Writes out the new tables of a keyspace.
#[derive(Debug, Default)]
pub struct EarlyWriteback {
    /// The folder of the tables, and those that are being written. Unset until `begin`.
    tables: OnceLock<(PathBuf, Mutex<Tables>)>,
}

#[derive(Debug, Default)]
struct Tables {
    /// The lowest number that the next table can have.
    next: u64,
    /// The tables that may still be growing, the oldest first.
    newest: Vec<NewTable>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NewTable {
    number: u64,
    /// The offset up to which its writeback has been requested.
    begun: u64,
}

impl EarlyWriteback {
    /// Sets the directory of the tree whose tables are written.
    pub fn begin(&self, keyspace: &Path) {
        let folder = keyspace.join("tables");
        let next = highest_number(&folder).unwrap_or_default();
        self.tables.get_or_init(|| (folder, Mutex::new(Tables { next, newest: Vec::new() })));
    }

    /// Counts `bytes` more, and begins a writeback if enough have gathered. `written` is the
    /// caller's count of the bytes since the last one.
    pub fn add_written(&self, written: &mut usize, bytes: usize) {
        *written += bytes;
        if *written >= PIECE_BYTES {
            *written = 0;
            if let Some((folder, tables)) = self.tables.get() {
                tables.lock().unwrap_or_else(PoisonError::into_inner).write_out(folder);
            }
        }
    }
}

impl Tables {
    /// Finds the tables that are being made, and begins the writeback of what is new in them.
    fn write_out(&mut self, folder: &Path) {
        self.find_new(folder);
        let new_bytes = self.write_new_parts(folder);
        if new_bytes == 0 {
            // Nothing was found to write. Small tables may have come and gone unnoticed, so that
            // the present one is further ahead than `find_new` looks.
            self.next = highest_number(folder).unwrap_or_default().max(self.next);
            self.find_new(folder);
            self.write_new_parts(folder);
        }
    }

    /// Adds the tables with the next numbers to `newest`, and keeps only the last `NEWEST`.
    fn find_new(&mut self, folder: &Path) {
        // Unused numbers leave gaps.
        let is_there = |number: &u64| folder.join(number.to_string()).exists();
        while let Some(found) = (self.next..self.next + GAP_MAX).find(is_there) {
            self.next = found + 1;
            self.newest.push(NewTable { number: found, begun: 0 });
        }
        let old = self.newest.len().saturating_sub(NEWEST);
        self.newest.drain(..old);
    }

    /// Begins the writeback of the new part of each table, and forgets the complete ones. Returns
    /// how many bytes there were to write.
    fn write_new_parts(&mut self, folder: &Path) -> u64 {
        let mut new_bytes = 0;
        self.newest.retain_mut(|NewTable { number, begun }| {
            let result = begin_writing_table(&folder.join(number.to_string()), *begun);
            // A table that is complete has no length here. One that cannot be opened was merged
            // away.
            let Ok(Some(length)) = result else { return false };
            new_bytes += length - *begun;
            *begun = length;
            true
        });
        new_bytes
    }
}

/// Begins the writeback of a table from the offset `begun` on, and returns its length. A table with
/// a trailer is complete, and fjall syncs it: then this does nothing, and returns `None`.
fn begin_writing_table(table: &Path, begun: u64) -> io::Result<Option<u64>> {
    let file = File::open(table)?;
    let mut end = [0; TRAILER_BYTES];
    let length = file.metadata()?.len().max(begun);
    file.read_at(&mut end, length.saturating_sub(TRAILER_BYTES as u64))?;
    if Trailer::decode(&end).is_some() {
        return Ok(None);
    }
    begin_writing_range(&file, begun, length - begun)?;
    Ok(Some(length))
}

/// Makes Linux begin to write a part of a file. Other systems write it at the next sync. The part
/// must not be on the disk yet, or Linux drops it from its cache.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn begin_writing_range(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    // In spite of its name, this advice makes the kernel write dirty pages, and does not drop them.
    #[cfg(target_os = "linux")]
    if let Some(bytes) = std::num::NonZeroU64::new(bytes) {
        rustix::fs::fadvise(file, offset, Some(bytes), rustix::fs::Advice::DontNeed)?;
    }
    Ok(())
}

fn highest_number(folder: &Path) -> io::Result<u64> {
    let numbers = fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    Ok(numbers.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use fjall::{Database, KeyspaceCreateOptions};

    use super::*;

    /// Fails if the engine names its tables in another way.
    #[test]
    fn most_of_a_table_is_on_its_way_before_it_is_complete() {
        const VALUE_BYTES: usize = 1_000;
        let directory = tempfile::tempdir().unwrap();
        let database = Database::builder(directory.path()).open().unwrap();
        let keyspace = database.keyspace("content", KeyspaceCreateOptions::default).unwrap();
        let pieces = EarlyWriteback::default();
        pieces.begin(keyspace.path());
        let newest = || {
            let (_, tables) = pieces.tables.get().unwrap();
            tables.lock().unwrap().newest.last().copied()
        };
        for _ in 0..2 {
            // Many small tables that are not counted, and are soon merged away.
            for key in 0..3 * GAP_MAX as u8 {
                let mut run = keyspace.start_ingestion().unwrap();
                run.write([key], [key]).unwrap();
                run.finish().unwrap();
            }
            keyspace.major_compact().unwrap();
            let before = highest_number(&keyspace.path().join("tables")).unwrap();
            let (mut run, mut written) = (keyspace.start_ingestion().unwrap(), 0);
            for key in 0..4_000_u32 {
                // Random enough that compression does not shrink it.
                let value: Vec<u8> = (0..VALUE_BYTES as u32)
                    .map(|index| (key ^ index).wrapping_mul(0x9e37_79b9).to_be_bytes()[0])
                    .collect();
                run.write(key.to_be_bytes(), value).unwrap();
                pieces.add_written(&mut written, VALUE_BYTES);
            }
            let NewTable { number, begun } = newest().unwrap();
            assert!(number > before, "table {number} is of the run before");
            assert!(begun > 3_000_000, "{begun} of 4,000,000 bytes");
            run.finish().unwrap();
            pieces.add_written(&mut written, PIECE_BYTES);
            assert_eq!(newest(), None, "a complete table must stay in the system's cache");
        }
    }
}

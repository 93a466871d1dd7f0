//! The value files of a generation, and the ledger that lists them.
//!
//! The ledger is an entry of the tree, so a flush changes it atomically with the pointers. A file
//! is durable before a ledger lists it, and is removed only after a durable ledger has left it out.
//! So no crash explains a listed file that is missing, and a file that is not listed is a leftover.
//!
//! ```text
//! ledger = converted (1) · released bytes (8) · dead bytes (8) · { file (8) · its bytes (8) }
//! ```
//!
//! A *pointer* is the part of a table's entry that names a value's place in a value file. A *scan*
//! is the collector's search for the files that still have pointers (`liveness.rs`). A file without
//! any passes from `files` through `unlisted` to `obsolete`, and is then removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::{Buf as _, BufMut as _};
use lsm_tree::SeqNo;

use super::{
    KvError,
    current_file::sync_directory,
    errors::{disk_damage, io_failure, unreadable},
    format::Format,
    read_tails::ReadTails,
    removal::Proof,
    value_file::Folder,
};

/// The name of the directory in a generation.
pub const VALUES: &str = "values";
const LEDGER_HEAD_BYTES: usize = 17;
const LEDGER_FILE_BYTES: usize = 16;

/// The length of each file, by its number. The `Arc` counts the file's users: it stays on disk
/// while a snapshot's list has a clone.
pub type Files = BTreeMap<u64, Arc<u64>>;

/// The value files of a generation.
pub struct ValueSet {
    pub folder: Folder,
    pub read_tails: ReadTails,
    ledger: Mutex<Ledger>,
}

/// The ledger in memory, as the next flush will record it. Only the thread that flushes changes it.
#[derive(Default)]
pub struct Ledger {
    /// Every file that the newest tables may point to.
    pub files: Arc<Files>,
    /// Whether all large values from format 3 have been moved from the tables to value files.
    pub is_converted: bool,
    /// An estimate of the bytes that have lost their last pointer since the last scan.
    pub released_bytes: u64,
    /// The bytes that had no pointer at the last scan.
    pub dead_bytes: u64,
    /// Files without pointers, which the durable ledger may still list.
    unlisted: Files,
    /// Files that only old snapshots need.
    obsolete: Files,
    /// The files of the flushes that have failed since the last good one.
    failed: Vec<FailedFile>,
    /// The number of the next new file. No number is used twice while the generation is open.
    next_number: u64,
    /// Whether the directory of the files is known to be durable.
    has_folder: bool,
}

/// A file of a flush that has failed.
struct FailedFile {
    number: u64,
    /// The sequence number of the tree's newest entry before that flush.
    newest_before: Option<SeqNo>,
}

impl ValueSet {
    /// Opens the set with the `encoded` ledger, if the tree has one, and changes no file. A listed
    /// file that is missing or too short costs only its values, when they are read.
    pub fn open(generation: &Path, encoded: Option<&[u8]>, format: &Arc<Format>) -> Result<Self, KvError> {
        let folder = Folder::new(generation.join(VALUES), format);
        let unknown = || disk_damage(generation, "expected a list of value files, found other bytes");
        let mut ledger = match encoded {
            Some(encoded) => Ledger::decode(encoded).ok_or_else(unknown)?,
            None => Ledger::default(),
        };
        // A listed file may be missing, and its number is still taken.
        ledger.next_number = ledger.files.keys().last().map_or(0, |last| last.saturating_add(1));
        Ok(Self { folder, read_tails: ReadTails::default(), ledger: Mutex::new(ledger) })
    }

    /// Removes the files that the ledger, which was just read, does not list.
    pub fn remove_unlisted(&self) -> Result<(), KvError> {
        let mut ledger = self.ledger();
        let listed = BTreeSet::from_iter(ledger.files.keys().copied());
        for number in numbers_in(self.folder.path())? {
            ledger.next_number = ledger.next_number.max(number.saturating_add(1));
            if !listed.contains(&number) {
                // The removal of a damaged file may fail, but it then only takes room.
                let _ = self.folder.remove(number, Proof::NotListed(&listed));
            }
        }
        Ok(())
    }

    /// Adds every file in the folder to the ledger.
    pub fn adopt_files(&self) -> Result<(), KvError> {
        let mut ledger = self.ledger();
        for number in numbers_in(self.folder.path())? {
            ledger.next_number = ledger.next_number.max(number.saturating_add(1));
            if !ledger.files.contains_key(&number) {
                ledger.add(number, self.folder.file_path(number).metadata().map_or(0, |found| found.len()));
            }
        }
        Ok(())
    }

    /// Locks the ledger. Its holder may wait for a sync of the tree, so only background work takes
    /// the lock.
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number for a new file, whose directory is durable.
    pub fn next_number(&self) -> Result<u64, KvError> {
        if !self.ledger().has_folder {
            let path = self.folder.path();
            fs::create_dir_all(path).map_err(io_failure("creating", path))?;
            if let Some(generation) = path.parent() {
                sync_directory(generation)?;
            }
        }
        let mut ledger = self.ledger();
        ledger.has_folder = true;
        let number = ledger.next_number;
        ledger.next_number += 1;
        Ok(number)
    }

    /// Removes up to `files_max` files that nothing needs any more. Returns how many.
    ///
    /// Readers do not remove them, because that takes milliseconds for each file.
    pub fn remove_obsolete(&self, files_max: usize) -> Result<usize, KvError> {
        let unused = |(number, bytes): (&u64, &Arc<u64>)| (Arc::strong_count(bytes) == 1).then_some(*number);
        let numbers: Vec<u64> = self.ledger().obsolete.iter().filter_map(unused).take(files_max).collect();
        if numbers.is_empty() {
            return Ok(0);
        }

        let listed = {
            let ledger = self.ledger();
            BTreeSet::from_iter(ledger.files.keys().chain(ledger.unlisted.keys()).copied())
        };
        for number in &numbers {
            let removed = self.folder.remove(*number, Proof::NotListed(&listed));
            // A file that cannot be removed is forgotten, so that it does not hold up the others.
            // The next opening tries again.
            self.ledger().obsolete.remove(number);
            removed.map_err(io_failure("removing", &self.folder.file_path(*number)))?;
        }
        Ok(numbers.len())
    }
}

impl Ledger {
    /// Adds a durable file, before any table points to it.
    pub fn add(&mut self, number: u64, bytes: u64) {
        Arc::make_mut(&mut self.files).insert(number, Arc::new(bytes));
    }

    /// Notes that the flush with this file has failed. `newest` is the sequence number of the
    /// tree's newest entry before it.
    pub fn note_failure(&mut self, number: u64, newest: Option<SeqNo>) {
        self.failed.push(FailedFile { number, newest_before: newest });
    }

    /// Makes the files of failed flushes obsolete, if those flushes began while `newest` was the
    /// sequence number of the tree's newest entry. The caller must know that it still is, and would
    /// be after a crash too.
    ///
    /// In its own generation, a ledger becomes durable only as an entry of a flush's table, and
    /// that table has a higher sequence number. So if `newest` still holds, no ledger since these
    /// files were added is durable, and no table points to them. They can therefore skip
    /// `unlisted`.
    pub fn discard_failed(&mut self, newest: Option<SeqNo>) {
        for file in self.failed.extract_if(.., |file| file.newest_before == newest) {
            self.obsolete.extend(Arc::make_mut(&mut self.files).remove_entry(&file.number));
        }
    }

    /// Leaves out a file to which no entry points any more.
    pub fn unlist(&mut self, number: u64) {
        self.unlisted.extend(Arc::make_mut(&mut self.files).remove_entry(&number));
    }

    /// The binary form, after `released_bytes` more have lost a pointer.
    pub fn encode(&self, released_bytes: u64) -> Vec<u8> {
        let mut out = Vec::with_capacity(LEDGER_HEAD_BYTES + LEDGER_FILE_BYTES * self.files.len());
        out.put_u8(u8::from(self.is_converted));
        out.put_u64_le(self.released_bytes + released_bytes);
        out.put_u64_le(self.dead_bytes);
        for (number, bytes) in self.files.iter() {
            out.put_u64_le(*number);
            out.put_u64_le(**bytes);
        }
        out
    }

    /// Records that the result of [`Ledger::encode`] is durable.
    pub fn mark_durable(&mut self, released_bytes: u64) {
        self.released_bytes += released_bytes;
        self.obsolete.append(&mut self.unlisted);
        self.failed.clear();
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let is_converted = bytes.try_get_u8().ok()? == 1;
        let released_bytes = bytes.try_get_u64_le().ok()?;
        let dead_bytes = bytes.try_get_u64_le().ok()?;
        let mut ledger = Self { is_converted, released_bytes, dead_bytes, ..Self::default() };
        while !bytes.is_empty() {
            let number = bytes.try_get_u64_le().ok()?;
            let file_bytes = bytes.try_get_u64_le().ok()?;
            ledger.add(number, file_bytes);
        }
        Some(ledger)
    }
}

/// The total length of the files.
pub fn bytes_of(files: &Files) -> u64 {
    files.values().map(|bytes| **bytes).sum()
}

/// The numbers of the files in a directory. Other names are left alone.
fn numbers_in(folder: &Path) -> Result<Vec<u64>, KvError> {
    if !folder.try_exists().map_err(unreadable(folder))? {
        return Ok(Vec::new());
    }
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder).map_err(unreadable(folder))? {
        let name = entry.map_err(unreadable(folder))?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.parse::<u64>().ok()));
    }
    Ok(numbers)
}

//! The files `outcomes.0` and `outcomes.1`, with the [`Outcomes`] of the entries that a start would
//! apply again.
//!
//! They are overwritten in turn, so a write that a power failure tears leaves the other one. A
//! member needs them only if its store is damaged after a crash, so it starts without them too.
//!
//! A member is an *only copy* if it has keys that no other member has. Only such a member syncs the
//! files. It does so at the first save that comes `SYNC_AFTER` or more after an unsynced write, and
//! turns to the other file only then. Any other member turns after each write.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use synod_database::codec::Codec;
use synod_database::node::Write;
use synod_database::replica::{Outcomes, Replica};
use synod_storage::kv::Kv;

use crate::checked_file;

const FILES: [&str; 2] = ["outcomes.0", "outcomes.1"];
/// The first byte of each file.
const VERSION: u8 = 1;
/// How long the outcomes of an only copy may stay in the page cache.
const SYNC_AFTER: Duration = Duration::from_millis(700);

/// The content of a file.
struct Saved {
    /// A number that is higher in the file that was written later.
    sequence: u64,
    /// The number of records in the log, if the member has stopped in order and applied no further
    /// entry.
    stopped_at: Option<u64>,
    outcomes: Outcomes,
}

impl Saved {
    /// The newer one of the sound files, with its place in [`FILES`].
    fn newest(directory: &Path) -> Option<(usize, Saved)> {
        let sound = FILES
            .iter()
            .enumerate()
            .filter_map(|(slot, name)| Some((slot, Saved::read(&directory.join(name))?)));
        sound.max_by_key(|(_, saved)| saved.sequence)
    }

    fn read(path: &Path) -> Option<Saved> {
        let content = fs::read_to_string(path).ok()?;
        let text = checked_file::verify(&content)?;
        let mut bytes = STANDARD.decode(text).ok()?.into();
        if u8::decode(&mut bytes)? != VERSION {
            return None;
        }
        let sequence = Codec::decode(&mut bytes)?;
        let stopped_at = Codec::decode(&mut bytes)?;
        Some(Saved { sequence, stopped_at, outcomes: Outcomes::decode(&mut bytes)? })
    }
}

/// Gives a replica the outcomes that were saved in the member's `directory`. `stopped_at` is the
/// number of the log's records, if the last life has ended in order with them.
pub(crate) fn recall<K: Kv>(
    replica: &mut Replica<K>,
    directory: &Path,
    log: &[Write],
    stopped_at: Option<u64>,
) {
    if let Some((_, saved)) = Saved::newest(directory) {
        let is_complete = stopped_at.is_some() && saved.stopped_at == stopped_at;
        replica.recall_outcomes(saved.outcomes, log, is_complete);
    }
}

/// The files of a running member.
pub struct OutcomesFile {
    directory: PathBuf,
    newest: Mutex<Outcomes>,
    /// Whether a write or a sync may be due.
    is_unsaved: AtomicBool,
    /// Whether the member is an only copy, which has no other way to learn the outcomes after a
    /// power failure.
    is_only_copy: AtomicBool,
    /// Held while writing, so that the replica never waits for the disk.
    written: Mutex<Written>,
}

/// What has been written to the files so far.
struct Written {
    /// The sequence number of the newest file.
    sequence: u64,
    /// The place in [`FILES`] of the file to write next. An only copy keeps writing the same file
    /// until it has synced it, so that the other one stays durable.
    slot: usize,
    /// The last content, without its sequence number.
    content: Vec<u8>,
    /// The time of the first write since the last sync, at an only copy.
    unsynced_since: Option<Instant>,
    /// For each file, whether the directory was synced after it, so that its name is durable.
    has_synced_names: [bool; 2],
    /// The member has ended, and its directory may belong to the next one.
    is_closed: bool,
}

impl OutcomesFile {
    /// The files in a member's `directory`, for a replica that has these outcomes.
    pub fn new(directory: &Path, outcomes: Outcomes) -> OutcomesFile {
        let found = Saved::newest(directory);
        let written = Written {
            sequence: found.as_ref().map_or(0, |(_, saved)| saved.sequence),
            slot: found.map_or(0, |(slot, _)| other_slot(slot)),
            content: Vec::new(),
            unsynced_since: None,
            has_synced_names: [false; 2],
            is_closed: false,
        };
        OutcomesFile {
            directory: directory.to_owned(),
            newest: Mutex::new(outcomes),
            is_unsaved: AtomicBool::new(true),
            is_only_copy: AtomicBool::new(false),
            written: Mutex::new(written),
        }
    }

    /// Takes the replica's newest outcomes, without writing them.
    pub fn follow(&self, outcomes: &Outcomes) {
        lock(&self.newest).follow(outcomes);
        self.is_unsaved.store(true, Ordering::Release);
    }

    /// Says whether the member has the only copy of some keys.
    pub fn set_only_copy(&self, is_only_copy: bool) {
        self.is_only_copy.store(is_only_copy, Ordering::Release);
    }

    /// Whether [`OutcomesFile::save`] may have something to do.
    pub fn is_unsaved(&self) -> bool {
        self.is_unsaved.load(Ordering::Acquire)
    }

    /// Writes the outcomes if they have changed, and syncs them if that is due.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn save(&self) -> io::Result<()> {
        self.save_with(None)
    }

    /// Writes the outcomes of a member that has stopped in order with so many `records` in its log.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn save_last(&self, records: u64) -> io::Result<()> {
        let saved = self.save_with(Some(records));
        self.close();
        saved
    }

    /// Nothing is written after this.
    pub fn close(&self) {
        lock(&self.written).is_closed = true;
    }

    fn save_with(&self, stopped_at: Option<u64>) -> io::Result<()> {
        let mut written = lock(&self.written);
        if written.is_closed {
            return Ok(());
        }
        // The flag is cleared first, so that outcomes which arrive meanwhile set it again.
        self.is_unsaved.store(false, Ordering::Release);
        let mut content = Vec::new();
        stopped_at.encode(&mut content);
        lock(&self.newest).encode(&mut content);
        let saved = self.write_and_sync(&mut written, content);
        if saved.is_err() || written.unsynced_since.is_some() {
            self.is_unsaved.store(true, Ordering::Release);
        }
        saved
    }

    fn write_and_sync(&self, written: &mut Written, content: Vec<u8>) -> io::Result<()> {
        let has_changed = content != written.content;
        let is_sync_due = written.unsynced_since.is_some_and(|since| since.elapsed() >= SYNC_AFTER);
        if !has_changed && !is_sync_due {
            return Ok(());
        }
        let mut options = fs::OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(self.directory.join(FILES[written.slot]))?;
        if has_changed {
            written.sequence += 1;
            let bytes = [&[VERSION], &written.sequence.to_bytes()[..], &content].concat();
            let text = checked_file::with_checksum(&STANDARD.encode(bytes));
            file.write_all_at(text.as_bytes(), 0)?;
            file.set_len(text.len() as u64)?;
            written.content = content;
        }
        if is_sync_due {
            self.sync(&file, written)?;
        } else if self.is_only_copy.load(Ordering::Acquire) {
            written.unsynced_since.get_or_insert_with(Instant::now);
        }
        let awaits_sync = written.unsynced_since.is_some();
        if !awaits_sync {
            written.slot = other_slot(written.slot);
        }
        Ok(())
    }

    /// Syncs `file`, which is the one at `written.slot`. Its first sync makes its name durable too.
    fn sync(&self, file: &fs::File, written: &mut Written) -> io::Result<()> {
        file.sync_data()?;
        if !written.has_synced_names[written.slot] {
            fs::File::open(&self.directory)?.sync_all()?;
            written.has_synced_names[written.slot] = true;
        }
        written.unsynced_since = None;
        Ok(())
    }
}

fn other_slot(slot: usize) -> usize {
    1 - slot
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_file_leaves_the_one_before() {
        let directory = tempfile::tempdir().unwrap();
        let stopped_at = || Saved::newest(directory.path()).map(|(_, saved)| saved.stopped_at);
        for records in [1, 2, 3] {
            OutcomesFile::new(directory.path(), Outcomes::default()).save_last(records).unwrap();
            assert_eq!(stopped_at(), Some(Some(records)));
        }
        fs::write(directory.path().join(FILES[0]), "torn").unwrap();
        assert_eq!(stopped_at(), Some(Some(2)));
    }
}

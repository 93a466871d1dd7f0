//! The file `outcomes`, with the [`Outcomes`] of the entries that a start would apply again.
//!
//! It is overwritten in place. A member needs it only if its store is damaged after a crash, so one
//! that is missing, torn or old is no error.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use synod_database::codec::Codec;
use synod_database::node::Write;
use synod_database::replica::{Outcomes, Replica};
use synod_storage::kv::Kv;

use crate::checked_file;

const FILE: &str = "outcomes";
/// The first byte.
const VERSION: u8 = 1;

/// The content of the file.
struct Saved {
    outcomes: Outcomes,
    /// The records in the log, if the member has stopped in order and applied no further entry.
    stopped_at: Option<u64>,
}

impl Saved {
    fn read(directory: &Path) -> Option<Saved> {
        let content = fs::read_to_string(directory.join(FILE)).ok()?;
        let mut bytes = STANDARD.decode(checked_file::verify(&content)?).ok()?.into();
        if u8::decode(&mut bytes)? != VERSION {
            return None;
        }
        let stopped_at = Codec::decode(&mut bytes)?;
        Some(Saved { outcomes: Outcomes::decode(&mut bytes)?, stopped_at })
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
    if let Some(saved) = Saved::read(directory) {
        let is_complete = stopped_at.is_some() && saved.stopped_at == stopped_at;
        replica.recall_outcomes(saved.outcomes, log, is_complete);
    }
}

/// The file of a running member.
pub struct OutcomesFile {
    path: PathBuf,
    newest: Mutex<Outcomes>,
    /// Held while writing, so that the replica never waits for the disk.
    written: Mutex<Written>,
}

#[derive(Default)]
struct Written {
    bytes: Vec<u8>,
    is_durable: bool,
    /// The member has ended, and its directory may belong to the next one.
    is_closed: bool,
}

impl OutcomesFile {
    /// The file in a member's `directory`, for a replica that has these outcomes.
    pub fn new(directory: &Path, outcomes: Outcomes) -> OutcomesFile {
        OutcomesFile { path: directory.join(FILE), newest: Mutex::new(outcomes), written: Mutex::default() }
    }

    /// Takes the replica's newest outcomes, without writing them.
    pub fn follow(&self, outcomes: &Outcomes) {
        lock(&self.newest).follow(outcomes);
    }

    /// Writes the outcomes if they have changed. With `syncs` they also survive a power failure.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, syncs: bool) -> io::Result<()> {
        self.write(None, syncs)
    }

    /// Writes the outcomes of a member that has stopped in order with so many `records` in its log.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save_last(&self, records: u64) -> io::Result<()> {
        self.write(Some(records), false)
    }

    /// Nothing is written after this.
    pub fn close(&self) {
        lock(&self.written).is_closed = true;
    }

    fn write(&self, stopped_at: Option<u64>, syncs: bool) -> io::Result<()> {
        let mut written = lock(&self.written);
        let mut bytes = vec![VERSION];
        stopped_at.encode(&mut bytes);
        lock(&self.newest).encode(&mut bytes);
        let has_changed = bytes != written.bytes;
        if written.is_closed || (!has_changed && (written.is_durable || !syncs)) {
            return Ok(());
        }
        let file =
            fs::OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&self.path)?;
        if has_changed {
            let text = checked_file::with_checksum(&STANDARD.encode(&bytes));
            let has_same_length = bytes.len() == written.bytes.len();
            written.bytes.clear();
            written.is_durable = false;
            file.write_all_at(text.as_bytes(), 0)?;
            if !has_same_length {
                file.set_len(text.len() as u64)?;
            }
            written.bytes = bytes;
        }
        if syncs {
            file.sync_data()?;
            written.is_durable = true;
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! Reads a member's log without changing it, also if it is damaged.
//!
//! The log is first read as a whole, with the checks of an opening. If that meets damage, it is
//! read again for its *remains*: the records that are still sound, perhaps with gaps between them.
//!
//! Each record has one write. Records are numbered from 1, so the number of the next record, less
//! one, is that of the last record, or 0 if there has been none.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use synod_database::guard::FoundLog;
use synod_database::node::Write;
use synod_storage::wal::directory::{Directory, DiskDirectory};
use synod_storage::wal::{CheckedLog, Log, LogError, RecordNumber, Remains, TornTail};

use crate::config::StartError;
use crate::log_compression::Decompressor;
use crate::log_inspection::InspectedDirectory;
use crate::padding;
use crate::read_retries::ReadRetries;

/// A log that was read. Its directory is locked while this value exists.
#[derive(Default)]
pub struct ReadLog {
    /// Its sound writes.
    pub found: FoundLog,
    /// The first read error, or else the first other damage.
    pub damage: Option<LogError>,
    /// The locked directory; `None` if there are no segments.
    pub(crate) directory: Option<Arc<dyn Directory>>,
    /// The log, ready to be opened; `None` if it cannot be opened as it is.
    pub(crate) checked: Option<CheckedLog>,
    /// An incomplete write at the end, which opening cuts off.
    pub(crate) torn: Option<TornTail>,
    /// Later segments that were left when an older copy was laid over the directory.
    pub(crate) leftovers: Vec<String>,
}

/// Reads what is sound of the log in a data directory.
///
/// # Errors
/// When its member runs, when a file cannot be read, or when another version has written it.
pub fn read_log(data_dir: &Path) -> Result<ReadLog, StartError> {
    let mut retries = ReadRetries::default();
    loop {
        let read = read_log_in(data_dir, DiskDirectory::open)?;
        let Some(error @ LogError::Io { .. }) = &read.damage else { return Ok(read) };
        // This call also makes the pause before the next attempt.
        let tries_again = retries.should_retry(error);
        if !tries_again {
            return Ok(read);
        }
    }
}

/// As [`read_log`], without any write, not even to the lock file. A file that cannot be read counts
/// as damaged.
///
/// # Errors
/// When its member runs, or when another version has written it.
pub(crate) fn inspect_log(data_dir: &Path) -> Result<ReadLog, StartError> {
    read_log_in(data_dir, InspectedDirectory::open)
}

fn read_log_in<D: Directory + 'static>(
    data_dir: &Path,
    open: fn(&Path) -> Result<D, LogError>,
) -> Result<ReadLog, StartError> {
    let path = data_dir.join("member").join("wal");
    let mut read = ReadLog::default();
    if !has_segments(&path) {
        return Ok(read);
    }
    let directory: Arc<dyn Directory> = Arc::new(open(&path)?);
    read.directory = Some(Arc::clone(&directory));
    match read.read_whole(&directory) {
        Err(StartError::Log(damage)) if damage.is_damage() => {
            read.damage = Some(damage);
            read.read_remains()?;
        }
        whole => whole?,
    }
    Ok(read)
}

impl ReadLog {
    /// Reads the log again as a damaged one, including the segments that opening it would recycle.
    /// It does nothing if the log was read so already.
    pub(crate) fn read_remains(&mut self) -> Result<(), StartError> {
        if self.found.is_damaged {
            return Ok(());
        }
        let Some(directory) = &self.directory else { return Ok(()) };
        let remains = Remains::read(&**directory)?;
        // Only one damage is reported, and a read error outranks any other. Wrong bytes stay wrong,
        // but a read error may pass. The caller has to learn of it, so that it waits and reads
        // again instead of giving those records up.
        self.damage = remains.read_error().or(self.damage.take());
        self.found = sound_writes(remains)?;
        self.checked = None;
        Ok(())
    }

    /// Its sound writes, and those in which a flipped bit can be corrected.
    pub(crate) fn corrected(&self) -> Result<FoundLog, StartError> {
        let Some(directory) = &self.directory else { return Ok(self.found.clone()) };
        sound_writes(Remains::read_corrected(&**directory)?)
    }

    fn read_whole(&mut self, directory: &Arc<dyn Directory>) -> Result<(), StartError> {
        let (checked, recovered) = Log::check(Arc::clone(directory))?;
        self.torn = recovered.torn().cloned();
        self.leftovers = recovered.leftovers().to_vec();
        self.found.records = Some(recovered.next_number().0 - 1);
        let mut decompressor = Decompressor::default();
        for record in recovered {
            let (number, bytes) = record?;
            let write = decompress(&mut decompressor, bytes).and_then(Write::decode);
            self.found.push(number.0, write.ok_or(StartError::Record { record: number.0 })?);
        }
        self.checked = Some(checked);
        Ok(())
    }
}

fn sound_writes(remains: Remains) -> Result<FoundLog, StartError> {
    let mut found = FoundLog::default();
    found.records = remains.next.map(|next| next.0 - 1);
    found.is_damaged = true;

    let mut decompressor = Decompressor::default();
    let mut expected = RecordNumber::FIRST;
    for (number, bytes) in remains.records {
        if number != expected {
            // A compressed record may refer to the missing ones, and is lost with them.
            decompressor = Decompressor::default();
        }
        expected = number.after(1);
        if let Some(write) = decompress(&mut decompressor, bytes) {
            let write = Write::decode(write).ok_or(StartError::Record { record: number.0 })?;
            found.push(number.0, write);
        }
    }
    Ok(found)
}

/// The write in a record, without padding and compression; `None` if it cannot be recovered.
fn decompress(decompressor: &mut Decompressor, record: Bytes) -> Option<Bytes> {
    decompressor.decompress(padding::unpad(record)?)
}

fn has_segments(directory: &Path) -> bool {
    let segment = |entry: io::Result<fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.path().extension().is_some_and(|extension| extension == "wal"))
    };
    fs::read_dir(directory).is_ok_and(|mut entries| entries.any(segment))
}

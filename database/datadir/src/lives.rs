//! The files in which a member keeps its [`Lives`] and the commit index for its next start.
//!
//! `lives` is replaced durably at each start, at an orderly stop, and before a new life of a peer
//! is admitted. `lives.copy` is written just before it, with the same content. `lives.recent` has
//! the numbers that change all the time, and is overwritten without a sync: a kill leaves it, and
//! after a power cut an older state is merely less exact. The files are separate from the log,
//! because they vouch for its length, and because programs that do not know them must still be able
//! to read it.
//!
//! The files are text: the bytes in Base64, and a checksum. Each version has added its fields at
//! the end, where older ones ignore them. A *sighting* is what this member has last seen of a peer,
//! and a member that has recovered is a new *incarnation* ([`synod_database::guard`]).

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_database::codec::Codec;
use synod_database::guard::{Condition, Guard, LogNote};
use synod_database::lives::{Life, Lives, REPLACE, Sighting};
use synod_database::raft::EntryId;
use synod_machine::NodeId;

use crate::config::{StartError, directory_error};
use crate::{checked_file, condition};

const FILE: &str = "lives";
const RECENT_FILE: &str = "lives.recent";
const COPY_FILE: &str = "lives.copy";
/// The first byte of each file.
const VERSION: u8 = 1;
/// The id that ends the list of peers in `lives.recent`. Older versions take what comes after it
/// for sightings of unknown members, and ignore it.
const NO_PEER: NodeId = NodeId(0);

/// The content of the files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LivesRecord {
    /// What decides whether this member or a peer has lost data.
    pub guard: Guard,
    /// An entry that is known to be committed.
    pub committed: EntryId,
    /// The number of records in the log when the last life ended in order, having shown nothing
    /// beyond `committed`; `None` if it did not end so. If the log has more, a program that does
    /// not know this file has run since.
    pub stopped_at: Option<u64>,
    /// How far the log has reached at least.
    pub log: Option<LogNote>,
    /// The directory was made from a snapshot.
    pub is_restored: bool,
    /// An older program has used the directory, and its operator may want to go back to that.
    pub is_upgraded: bool,
}

/// The record of a running member.
pub struct LivesFile {
    directory: PathBuf,
    record: Mutex<LivesRecord>,
    /// Held while writing, so that readers of `record` never wait for the disk.
    written: Mutex<Written>,
}

/// What is on the disk, so that writes which would change nothing are skipped.
#[derive(Default)]
struct Written {
    /// The lives of peers that are durable.
    peers: BTreeMap<NodeId, Life>,
    /// What the file of the condition says; `None` if that is not certain.
    condition: Option<Condition>,
    /// The last content of [`RECENT_FILE`].
    recent: Vec<u8>,
    /// The member has ended, and its directory may belong to the next one.
    is_closed: bool,
}

impl LivesRecord {
    /// The record of a directory that no member has run in.
    pub fn new(directory_id: u64) -> LivesRecord {
        LivesRecord { guard: Guard::new(Lives::new(directory_id)), ..LivesRecord::default() }
    }

    /// Reads the record of the directory with this id. A directory without one was written by an
    /// older program.
    pub fn read(directory: &Path, directory_id: u64) -> Result<LivesRecord, StartError> {
        let mut record = LivesRecord::read_lives(directory, directory_id)?;
        record.guard.condition = condition::read(directory, record.guard.condition)?;
        Ok(record)
    }

    /// The id of the directory, if its lives can be read.
    pub(crate) fn directory_id(directory: &Path) -> Option<u64> {
        let text = read_sound(directory).ok().flatten()?;
        let record = unpack(&text).and_then(LivesRecord::decode)?;
        Some(record.own_directory_id())
    }

    /// The id of the directory to which this record belongs.
    fn own_directory_id(&self) -> u64 {
        // This member's sighting of itself has the id, whatever number of records it is given.
        self.guard.lives.present(0).directory
    }

    fn read_lives(directory: &Path, directory_id: u64) -> Result<LivesRecord, StartError> {
        // If a member has lost both files, its peers regard it as an older copy, and it recovers.
        let Some(text) = read_sound(directory)? else {
            return Ok(LivesRecord { is_upgraded: true, ..LivesRecord::new(directory_id) });
        };
        let record = unpack(&text).and_then(LivesRecord::decode);
        let Some(mut record) = record.filter(|record| record.own_directory_id() == directory_id) else {
            let text = format!("it is of another directory or version; put the right one back, or {REPLACE}");
            return Err(directory_error(&directory.join(FILE))(io::Error::new(
                io::ErrorKind::InvalidData,
                text,
            )));
        };
        // Without the recent numbers the record is older, but still true.
        let recent = fs::read_to_string(directory.join(RECENT_FILE)).ok().and_then(|text| unpack(&text));
        if let Some(recent) = recent {
            record.merge_recent(recent);
        }
        Ok(record)
    }

    /// Replaces the file and its copy, durably. The condition has a file of its own too.
    pub fn write(&self, directory: &Path) -> Result<(), StartError> {
        let mut bytes = vec![VERSION];
        bytes.extend([self.stopped_at.is_some(), self.is_restored, self.is_upgraded].map(u8::from));
        self.committed.encode(&mut bytes);
        self.guard.lives.encode(&mut bytes);
        // Versions that cannot recover ignore the rest, and drop it.
        self.guard.incarnations.encode(&mut bytes);
        self.stopped_at.encode(&mut bytes);
        (self.log, self.guard.condition).encode(&mut bytes);
        encode_durable(self.log, &mut bytes);
        let text = STANDARD.encode(bytes);
        checked_file::write(directory, COPY_FILE, &text)?;
        checked_file::write(directory, FILE, &text)
    }

    /// Decodes what `write` has put behind the version, which `unpack` has removed.
    fn decode(mut bytes: Bytes) -> Option<LivesRecord> {
        // The flag for `stopped_at` is skipped, because the whole option comes later.
        bool::decode(&mut bytes)?;
        let is_restored = bool::decode(&mut bytes)?;
        let is_upgraded = bool::decode(&mut bytes)?;
        let (committed, lives) = Codec::decode(&mut bytes)?;

        // The file of an older version ends before one of these parts.
        let mut guard = Guard::new(lives);
        let mut stopped_at = None;
        let mut log = None;
        if !bytes.is_empty() {
            (guard.incarnations, stopped_at) = Codec::decode(&mut bytes)?;
        }
        if !bytes.is_empty() {
            (log, guard.condition) = Codec::decode(&mut bytes)?;
        }
        let log = with_durable(log, &mut bytes);
        Some(LivesRecord { guard, committed, stopped_at, log, is_restored, is_upgraded })
    }

    /// Takes a note of the log, if it counts more records than the last one.
    pub fn note_log(&mut self, note: Option<LogNote>) {
        if let Some(note) = note
            && self.log.is_none_or(|last| note.records > last.records)
        {
            self.log = Some(note);
        }
    }

    fn encode_recent(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        self.guard.lives.life().tag.encode(&mut bytes);
        self.committed.encode(&mut bytes);
        for (peer, seen) in self.guard.lives.sightings() {
            (*peer, *seen).encode(&mut bytes);
        }
        (NO_PEER, self.log).encode(&mut bytes);
        encode_durable(self.log, &mut bytes);
        bytes
    }

    /// Takes over the recent numbers, if they belong to the same life. The result exists only for
    /// `?`: where the bytes end or cannot be decoded, the numbers that were taken so far stay.
    fn merge_recent(&mut self, mut bytes: Bytes) -> Option<()> {
        let tag = u64::decode(&mut bytes)?;
        if tag != self.guard.lives.life().tag {
            return None;
        }
        self.committed = self.committed.max(EntryId::decode(&mut bytes)?);
        while let Some(peer) = NodeId::decode(&mut bytes).filter(|peer| *peer != NO_PEER) {
            self.guard.lives.advance(peer, Sighting::decode(&mut bytes)?);
        }
        let note = Codec::decode(&mut bytes)?;
        self.note_log(with_durable(note, &mut bytes));
        Some(())
    }
}

impl LivesFile {
    /// Begins a life, durably, on a log that has been given this many `records`.
    pub fn begin(directory: PathBuf, mut record: LivesRecord, records: u64) -> Result<LivesFile, StartError> {
        record.guard.begin(synod_transport::random(), records);
        record.stopped_at = None;
        // A sound member has no file of the condition. That of any other is written again, since it
        // may be damaged.
        let condition = (record.guard.condition == Condition::Sound).then_some(Condition::Sound);
        let written = Written { condition, ..Written::default() };
        let file = LivesFile { directory, record: Mutex::new(record), written: Mutex::new(written) };
        file.save()?;
        Ok(file)
    }

    /// Locks the record. A change of it is durable after [`LivesFile::save`].
    pub fn record(&self) -> MutexGuard<'_, LivesRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the whole record durable.
    pub fn save(&self) -> Result<(), StartError> {
        self.save_if(|_, _| true)
    }

    /// Makes the record durable if it has a life of this peer that the file lacks.
    pub fn save_life_of(&self, peer: NodeId) -> Result<(), StartError> {
        self.save_if(|record, written| {
            record.guard.lives.sightings().get(&peer).map(|sighting| &sighting.life)
                != written.peers.get(&peer)
        })
    }

    fn save_if(&self, is_due: impl FnOnce(&LivesRecord, &Written) -> bool) -> Result<(), StartError> {
        let mut written = self.written();
        if written.is_closed || !is_due(&self.record(), &written) {
            return Ok(());
        }
        let record = self.record().clone();
        // The order of the two files matters after a crash between them: a member must not be sound
        // without its new incarnation. So a sound member writes its record first, and any other
        // member writes its condition first.
        let is_sound = record.guard.condition == Condition::Sound;
        if is_sound {
            record.write(&self.directory)?;
        }
        if written.condition != Some(record.guard.condition) {
            written.condition = None;
            condition::write(&self.directory, record.guard.condition)?;
            written.condition = Some(record.guard.condition);
        }
        if !is_sound {
            record.write(&self.directory)?;
        }
        written.peers =
            record.guard.lives.sightings().iter().map(|(peer, seen)| (*peer, seen.life)).collect();
        Ok(())
    }

    /// Overwrites the recent numbers, if they have changed.
    pub fn save_recent(&self) -> io::Result<()> {
        let mut written = self.written();
        let recent = self.record().encode_recent();
        if written.is_closed || recent == written.recent {
            return Ok(());
        }
        let text = checked_file::with_checksum(&STANDARD.encode(&recent));
        let mut options = fs::OpenOptions::new();
        let file = options.write(true).create(true).mode(0o600).open(self.directory.join(RECENT_FILE))?;
        file.write_all_at(text.as_bytes(), 0)?;
        if recent.len() != written.recent.len() {
            file.set_len(text.len() as u64)?;
        }
        written.recent = recent;
        Ok(())
    }

    /// Nothing is written after this.
    pub fn close(&self) {
        self.written().is_closed = true;
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends a file with [`LogNote::durable`], where older versions ignore it.
fn encode_durable(note: Option<LogNote>, bytes: &mut Vec<u8>) {
    note.unwrap_or_default().durable.encode(bytes);
}

/// Completes a note from the end of its file. Older versions have written nothing there.
fn with_durable(note: Option<LogNote>, rest: &mut Bytes) -> Option<LogNote> {
    let mut note = note?;
    note.durable = EntryId::decode(rest).unwrap_or_default();
    Some(note)
}

/// The content of the file, or of its copy if it is damaged or missing.
fn read_sound(directory: &Path) -> Result<Option<String>, StartError> {
    for path in [FILE, COPY_FILE].map(|name| directory.join(name)) {
        match checked_file::read(&path).map_err(directory_error(&path))? {
            Some(text) if checked_file::verify(&text).is_some() => return Ok(Some(text)),
            Some(_) => tracing::warn!(file = %path.display(), "a file is damaged, and will be written again"),
            None => {}
        }
    }
    Ok(None)
}

/// The bytes of a file behind their version; `None` if it is damaged or of another version.
fn unpack(text: &str) -> Option<Bytes> {
    let text = checked_file::verify(text)?;
    let mut bytes = Bytes::from(STANDARD.decode(text).ok()?);
    (u8::decode(&mut bytes)? == VERSION).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use synod_database::raft::{Index, Term};

    use super::*;

    const COMMITTED: EntryId = EntryId { term: Term(2), index: Index(9) };

    fn begin(directory: &Path, record: LivesRecord) -> LivesFile {
        LivesFile::begin(directory.to_owned(), record, 0).unwrap()
    }

    #[test]
    fn recent_numbers_count_if_they_are_whole_and_of_the_same_life() {
        let directory = tempfile::tempdir().unwrap();
        let read = || LivesRecord::read(directory.path(), 7).unwrap();
        let file = begin(directory.path(), LivesRecord::new(7));
        let durable = read();
        file.record().committed = COMMITTED;
        file.save_recent().unwrap();
        assert_eq!(read(), *file.record());
        let recent = fs::read(directory.path().join(RECENT_FILE)).unwrap();
        fs::write(directory.path().join(RECENT_FILE), &recent[..recent.len() / 2]).unwrap();
        assert_eq!(read(), durable);
        fs::write(directory.path().join(RECENT_FILE), &recent).unwrap();
        begin(directory.path(), durable);
        assert_eq!(read().committed, EntryId::default());
    }

    #[test]
    fn older_versions_ignore_the_note_of_the_log_and_it_is_gone_when_they_have_run() {
        let directory = tempfile::tempdir().unwrap();
        let (file, mut note) = (begin(directory.path(), LivesRecord::new(7)), LogNote::default());
        note.records = 5;
        note.durable = COMMITTED;
        file.record().note_log(Some(note));
        file.save_recent().unwrap();
        assert_eq!(LivesRecord::read(directory.path(), 7).unwrap().log, Some(note));
        file.save().unwrap();
        assert_eq!(LivesRecord::read(directory.path(), 7).unwrap().log, Some(note));
        // An older version begins a life, and writes only the fields that it knows.
        let mut older = Lives::new(7);
        older.begin(1, 5);
        let bytes = [&[VERSION, 0, 0, 0], &(COMMITTED, older).to_bytes()[..]].concat();
        checked_file::write(directory.path(), FILE, &STANDARD.encode(bytes)).unwrap();
        assert_eq!(LivesRecord::read(directory.path(), 7).unwrap().log, None);
    }

    #[test]
    fn a_foreign_file_is_refused_and_a_damaged_one_is_replaced_by_its_copy() {
        let directory = tempfile::tempdir().unwrap();
        let read = || LivesRecord::read(directory.path(), 7).unwrap();
        assert!(read().is_upgraded);
        let mut record = LivesRecord::new(7);
        record.guard.condition = Condition::Recovering;
        let record = begin(directory.path(), record).record().clone();
        assert!(LivesRecord::read(directory.path(), 8).is_err());
        for path in [FILE, "condition"].map(|name| directory.path().join(name)) {
            let whole = fs::read(&path).unwrap();
            for at in 0..whole.len() {
                let mut flipped = whole.clone();
                flipped[at] ^= 1;
                fs::write(&path, flipped).unwrap();
                assert_eq!(read(), record, "byte {at} of {}", path.display());
            }
            fs::remove_file(&path).unwrap();
            assert_eq!(read(), record);
        }
    }
}

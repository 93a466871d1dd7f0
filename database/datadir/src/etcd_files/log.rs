//! Reads the log of an etcd: its owner, its last entry, and the requests that etcd's database file
//! may lack.
//!
//! The log is a directory of files `<number>-<index>.wal`. Each is a sequence of records: a length,
//! a protocol buffer, and zeros up to a multiple of 8. A record has a CRC-32C of the data of all
//! records so far. Files are allocated ahead of need, so their ends are zeros.

use std::fs;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use super::import::{ImportProgress, Observer, interrupted};
use super::request::{Entry, Request};
use crate::log_directory::is_etcd_segment;
use crate::restore_error::{RestoreError, file_error};

/// The kinds of records.
pub(super) const METADATA: i64 = 1;
pub(super) const ENTRY: i64 = 2;
pub(super) const STATE: i64 = 3;
pub(super) const CHECKSUM: i64 = 4;
pub(super) const SNAPSHOT: i64 = 5;
/// The term of the entries that name the first members. Leaders have later terms.
const FIRST_TERM: u64 = 1;
/// A disk writes so many bytes atomically.
const SECTOR_BYTES: usize = 512;
/// The size of the number before each record.
const PREFIX_BYTES: usize = 8;
/// The lower bits of that number are the length of the record.
const LENGTH_BITS: u32 = 56;
/// If this bit is set, the three bits above the length count the zeros behind the record.
const IS_PADDED: u64 = 1 << 63;
const PADDING_MASK: u64 = 0b111;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(int64, tag = "1")]
    pub kind: i64,
    #[prost(uint32, tag = "2")]
    pub checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(uint64, tag = "2")]
    pub cluster: u64,
}

/// Raft's durable state, without the vote.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HardState {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// Names a file `snap/<term>-<index>.snap`.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// The content of a log.
#[derive(Debug, Default)]
pub(super) struct EtcdLog {
    /// The member that wrote the log.
    pub member_id: u64,
    /// The member's cluster.
    pub cluster_id: u64,
    /// Whether a leader was ever elected. A member that was only restored has none.
    pub has_served: bool,
    /// The highest term that the member has seen.
    pub term: u64,
    /// The last entry that is known to be committed.
    pub committed: u64,
    /// The last entry; 0 if there is none.
    pub last: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// The log has all entries after this one.
    complete_after: u64,
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotMark>,
    /// The requests of entries, with their indexes in ascending order. Changes of keys, leases,
    /// users and alarms are left out up to the index that the database file has applied.
    pub requests: Vec<(u64, Request)>,
}

impl EtcdLog {
    /// Whether a directory has a log of an etcd.
    pub fn exists(directory: &Path) -> bool {
        let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name().to_str().is_some_and(is_etcd_segment))
    }

    /// Reads all files of a log. The database file has the entries up to `applied`. The observer
    /// gets no figures here, and can only interrupt.
    pub fn read(directory: &Path, applied: u64, observer: Observer<'_>) -> Result<Self, RestoreError> {
        let mut files = Vec::new();
        for entry in fs::read_dir(directory).map_err(file_error(directory))? {
            let entry = entry.map_err(file_error(directory))?;
            if entry.file_name().to_str().is_some_and(is_etcd_segment) {
                files.push(entry.path());
            }
        }
        // Their names begin with ascending numbers of one length.
        files.sort();
        let mut log = Self::default();
        for path in &files {
            if observer(ImportProgress::default()).is_break() {
                return Err(interrupted(path));
            }
            log.read_file(path, applied, Some(path) == files.last())?;
        }
        if log.member_id == 0 {
            return Err(damaged(directory, "it does not name its member"));
        }
        Ok(log)
    }

    /// Whether the log has no gap after `index`, and reaches the last entry that it knows as
    /// committed.
    pub fn continues(&self, index: u64) -> bool {
        let reaches_commit = self.committed <= self.last.max(index);
        let has_no_gap = self.last <= index || self.complete_after <= index;
        reaches_commit && has_no_gap
    }

    /// The requests of the entries after `index`.
    pub fn requests_after(&self, index: u64) -> impl Iterator<Item = &Request> {
        self.requests.iter().filter(move |(at, _)| *at > index).map(|(_, request)| request)
    }

    fn read_file(&mut self, path: &Path, applied: u64, is_last: bool) -> Result<(), RestoreError> {
        let file = Bytes::from(fs::read(path).map_err(file_error(path))?);
        let mut checksum = 0;
        let mut at = 0;
        while let Some(frame) = Frame::at(&file, at) {
            let broken = |found: &str| damaged(path, &format!("the record at byte {at} {found}"));
            let Some(record) = frame.record(&file, checksum) else {
                return match frame.flaw(&file, checksum) {
                    Flaw::Unwritten => Ok(()),
                    // A sector can be lost only from a write that was not synced, and etcd syncs an
                    // entry before it applies it. So this counts as a torn write only if all
                    // applied entries came before it.
                    Flaw::BlankSector if is_last && self.reaches(applied) => {
                        tracing::warn!(path = %path.display(), at, "ignored a torn write at the end of etcd's log");
                        Ok(())
                    }
                    Flaw::WrongLength => Err(broken("has a wrong length")),
                    Flaw::BlankSector | Flaw::WrongChecksum => Err(broken("does not fit its checksum")),
                };
            };
            checksum = record.checksum;
            self.note(record, applied).map_err(|error| broken(&format!("has unknown data: {error}")))?;
            at = frame.end();
        }
        Ok(())
    }

    /// Whether the records so far have the entry `index`, or a snapshot that includes it.
    fn reaches(&self, index: u64) -> bool {
        self.last >= index || self.snapshots.iter().any(|mark| mark.index >= index)
    }

    /// Adds what a record says to this summary.
    fn note(&mut self, record: Record, applied: u64) -> Result<(), prost::DecodeError> {
        match record.kind {
            METADATA => {
                let Metadata { member, cluster } = Metadata::decode(record.data)?;
                self.member_id = member;
                self.cluster_id = cluster;
            }
            STATE => {
                let HardState { term, commit } = HardState::decode(record.data)?;
                self.term = self.term.max(term);
                self.committed = commit;
            }
            SNAPSHOT => {
                let mark = SnapshotMark::decode(record.data)?;
                self.has_served |= mark.term > FIRST_TERM;
                self.snapshots.push(mark);
            }
            ENTRY => {
                let entry = Entry::decode(record.data)?;
                self.has_served |= entry.term > FIRST_TERM;
                self.term = self.term.max(entry.term);
                let before = entry.index.saturating_sub(1);
                // The entry leaves a gap, or begins before all that is known. Either way, the log
                // is complete from this entry on.
                if before > self.last || before < self.complete_after {
                    self.complete_after = before;
                }
                self.last = entry.index;
                self.last_term = entry.term;
                // An entry replaces all from its index on.
                let kept = self.requests.partition_point(|(index, _)| *index < entry.index);
                self.requests.truncate(kept);
                if let Some(request) = Request::decode(&entry, entry.index <= applied)? {
                    self.requests.push((entry.index, request));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The place of a record in its file, as its prefix gives it. It may reach beyond the file.
struct Frame {
    /// The offset of the record, behind the prefix.
    start: usize,
    length: usize,
    /// The number of zeros behind the record.
    padding: usize,
}

/// Why a frame has no sound record.
enum Flaw {
    /// The log ends here, or in a record that was being written when the machine failed.
    Unwritten,
    /// The frame has a sector of zeros, and data follows. A disk may lose any sector of a write
    /// that is not synced, and keep later ones.
    BlankSector,
    /// The prefix is damaged. No checksum covers it.
    WrongLength,
    WrongChecksum,
}

impl Frame {
    /// The frame whose prefix begins at `offset`; `None` at the end of the file.
    fn at(file: &[u8], offset: usize) -> Option<Frame> {
        let prefix = u64::from_le_bytes(*file.get(offset..)?.first_chunk::<PREFIX_BYTES>()?);
        let padding = if prefix & IS_PADDED != 0 { (prefix >> LENGTH_BITS) & PADDING_MASK } else { 0 };
        // A greater length reaches beyond the file just as well, and could overflow.
        let length = (prefix & ((1 << LENGTH_BITS) - 1)).min(file.len() as u64);
        Some(Frame { start: offset + PREFIX_BYTES, length: length as usize, padding: padding as usize })
    }

    /// The offset of the next prefix.
    fn end(&self) -> usize {
        self.start + self.length + self.padding
    }

    /// The record, if it is sound. `checksum` is that of the record before it.
    fn record(&self, file: &Bytes, checksum: u32) -> Option<Record> {
        // Damage to the count of zeros would leave the record sound, and misplace the next frame.
        let is_aligned = self.end().is_multiple_of(PREFIX_BYTES);
        if self.length == 0 || self.end() > file.len() || !is_aligned {
            return None;
        }
        let record = Record::decode(file.slice(self.start..self.start + self.length)).ok()?;
        // A record of the kind `CHECKSUM` only carries the checksum over from the file before.
        (record.kind == CHECKSUM || record.follows(checksum)).then_some(record)
    }

    /// Says why [`Frame::record`] has found none.
    fn flaw(&self, file: &[u8], checksum: u32) -> Flaw {
        let body = &file[self.start..];
        if self.length == 0 {
            // No record is empty. So this is the unused end of the file if only zeros follow, and a
            // lost sector if the zeros reach from the prefix to the end of a sector.
            let prefix = self.start - PREFIX_BYTES;
            let sector_end = self.start.next_multiple_of(SECTOR_BYTES).min(file.len());
            return if is_blank(body) {
                Flaw::Unwritten
            } else if prefix > 0 && is_blank(&file[prefix..sector_end]) {
                Flaw::BlankSector
            } else {
                Flaw::WrongLength
            };
        }
        // etcd syncs the first record of a file before it gives the file its name, so that one
        // cannot be torn. And if a record is sound when it is measured by its own fields, only its
        // prefix can be wrong.
        let is_first = self.start == PREFIX_BYTES;
        if is_first || Record::leading(body).is_some_and(|record| record.follows(checksum)) {
            return Flaw::WrongLength;
        }
        if self.end() > file.len() {
            return Flaw::Unwritten;
        }

        // A write that was cut off leaves the zeros of the file from some sector on.
        let last_sector = (self.start + self.length - 1) / SECTOR_BYTES * SECTOR_BYTES;
        if is_blank(&file[last_sector.max(self.start)..]) {
            Flaw::Unwritten
        } else if has_blank_sector(file, self.start..self.end()) {
            Flaw::BlankSector
        } else {
            Flaw::WrongChecksum
        }
    }
}

impl Record {
    /// The record with data at the start of `bytes`, measured by its own fields, without a prefix.
    fn leading(bytes: &[u8]) -> Option<Record> {
        // Each of the three fields begins with a tag of one byte and a varint. The last varint is
        // the length of the data.
        let mut rest = bytes;
        let mut varint = 0;
        for _ in 0..3 {
            rest = rest.get(1..)?;
            varint = prost::decode_length_delimiter(&mut rest).ok()?;
        }
        let length = (bytes.len() - rest.len()).checked_add(varint)?;
        Record::decode(bytes.get(..length)?).ok().filter(|record| !record.data.is_empty())
    }

    /// Whether its checksum continues that of the record before it.
    fn follows(&self, checksum: u32) -> bool {
        self.checksum == crc32c::crc32c_append(checksum, &self.data)
    }
}

/// Whether a part of a file has only zeros in one of the sectors that it touches.
fn has_blank_sector(file: &[u8], part: Range<usize>) -> bool {
    let first_bytes = part.len().min(SECTOR_BYTES - part.start % SECTOR_BYTES);
    let (first, others) = file[part].split_at(first_bytes);
    is_blank(first) || others.chunks(SECTOR_BYTES).any(is_blank)
}

fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

fn damaged(path: &Path, found: &str) -> RestoreError {
    let text = format!(
        "etcd's log is damaged: {found}. Check the disk, and use another member's data or a backup. To go on \
         without the last writes, run `synod snapshot restore` on member/snap/db with a new --data-dir"
    );
    file_error(path)(std::io::Error::new(std::io::ErrorKind::InvalidData, text))
}

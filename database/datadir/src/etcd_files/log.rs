//! Reads the log of an etcd: its owner, its last entry, and the requests that etcd's database file
//! may lack.
//!
//! The log is a directory of files `<number>-<index>.wal`. Each is a sequence of records: a length,
//! a protocol buffer, and zeros up to a multiple of 8. A record has a CRC-32C of the data of all
//! records so far. Files are allocated ahead of need, so their ends are zeros.

use std::fs;
use std::ops::Range;
use std::path::Path;

use bytes::{Buf as _, Bytes};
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
        let mut rest = file.clone();
        while let Some(prefix) = rest.first_chunk::<PREFIX_BYTES>() {
            let prefix = u64::from_le_bytes(*prefix);
            let padding = if prefix & IS_PADDED != 0 { (prefix >> LENGTH_BITS) & PADDING_MASK } else { 0 };
            let length = prefix & ((1 << LENGTH_BITS) - 1);
            if length == 0 || length + padding > (rest.len() - PREFIX_BYTES) as u64 {
                // The end, or a record that was being written when the machine failed.
                break;
            }

            let at = file.len() - rest.len();
            let start = at + PREFIX_BYTES;
            let broken = |found: &str| damaged(path, &format!("the record at byte {at} {found}"));
            rest.advance(PREFIX_BYTES);
            // A record of the kind `CHECKSUM` only carries the checksum over from the file before.
            let record = Record::decode(rest.split_to(length as usize)).ok().filter(|record| {
                record.kind == CHECKSUM || record.checksum == crc32c::crc32c_append(checksum, &record.data)
            });
            rest.advance(padding as usize);
            let Some(record) = record else {
                // A write that was cut off leaves the zeros of the file from some sector on.
                let last_sector = (start + length as usize - 1) / SECTOR_BYTES * SECTOR_BYTES;
                if file[last_sector.max(start)..].iter().all(|byte| *byte == 0) {
                    break;
                }
                // A disk may also lose any sector of a write, and keep later ones. That cannot be
                // the cause if etcd has applied a later entry, which it syncs first.
                let reaches_applied =
                    self.snapshots.iter().map(|mark| mark.index).fold(self.last, u64::max) >= applied;
                if is_last && reaches_applied && has_blank_sector(&file, start..file.len() - rest.len()) {
                    tracing::warn!(path = %path.display(), at, "ignored a torn write at the end of etcd's log");
                    break;
                }
                return Err(broken("does not fit its checksum"));
            };
            checksum = record.checksum;
            self.note(record, applied).map_err(|error| broken(&format!("has unknown data: {error}")))?;
        }
        Ok(())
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

/// Whether a part of a file has only zeros in one of the sectors that it touches.
fn has_blank_sector(file: &[u8], part: Range<usize>) -> bool {
    let first_bytes = part.len().min(SECTOR_BYTES - part.start % SECTOR_BYTES);
    let (first, others) = file[part].split_at(first_bytes);
    let is_blank = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
    is_blank(first) || others.chunks(SECTOR_BYTES).any(is_blank)
}

fn damaged(path: &Path, found: &str) -> RestoreError {
    let text = format!(
        "etcd's log is damaged: {found}. Check the disk, and use another member's data or a backup. To go on \
         without the last writes, run `synod snapshot restore` on member/snap/db with a new --data-dir"
    );
    file_error(path)(std::io::Error::new(std::io::ErrorKind::InvalidData, text))
}

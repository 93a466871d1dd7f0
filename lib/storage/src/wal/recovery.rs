//! Reads a log directory: finds the segments, checks that they fit together, and returns their
//! records.
//!
//! Opening reads the headers of all segments and the whole last segment, which has the end of the
//! log. Earlier segments are read and verified one at a time while the caller iterates. So recovery
//! holds one segment and the records of the last in memory, and reads each byte once.
//!
//! A segment is prepared in advance, as a new file or by recycling an old one, and is *begun* when
//! it gets its header. The *extent* names the first and the last segment of the log (`extent.rs`).
//! If one copy of the directory was laid over another, it tells the segments of the copy that came
//! last from the leftovers of the other.

use super::directory::{Directory, read_start, read_start_into};
use super::error::LogError;
use super::extent::{EXTENT_NAME, Extent};
use super::format::{
    BLOCK_BYTES, DATA_OFFSET, FORMAT_VERSION, Framer, HeaderDamage, RecordNumber, SEGMENT_BYTES_MAX,
    SegmentHeader,
};
use super::names::{PREPARING_NAME, leftover_name, segment_name, sequence_of};
use super::scan::{Corruption, Records, Scan, scan};
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;

/// The records that a log held when it was opened, oldest first.
///
/// Iterate to the end before the node continues. Damage in an earlier segment is found and reported
/// when the iteration reaches it, and nothing follows an error. While this value exists, the log
/// removes no segments.
#[derive(Debug)]
pub struct Recovered {
    directory: Arc<dyn Directory>,
    /// Segments that are not read yet, each with the first record number of the next one.
    waiting: VecDeque<(SegmentHeader, RecordNumber)>,
    /// The records of the last segment, which was read when the log was opened.
    last: VecDeque<(RecordNumber, Bytes)>,
    /// The bytes of the segment that was read last. All segments use this buffer in turn, because
    /// touching new memory takes longer than reading into it.
    buffer: Vec<u8>,
    /// The records in the buffer that are not returned yet.
    current: Option<Records>,
    /// The number of the oldest record.
    first: RecordNumber,
    /// The number after the last record.
    next: RecordNumber,
    torn: Option<TornTail>,
    /// Whether the last segment ends with the mark of a regular close.
    clean: bool,
    leftovers: Vec<String>,
    /// Shared with the log, which removes no segments while this second reference exists.
    _reading: Arc<()>,
}

/// The position at which a torn tail was cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The name of the segment file.
    pub file: String,
    /// The end of the valid records, in bytes.
    pub offset: u64,
}

impl Recovered {
    /// The number of the oldest record; if there is none, of the next one.
    #[must_use]
    pub fn first(&self) -> RecordNumber {
        self.first
    }

    /// The number after the last record, with which the log continues.
    #[must_use]
    pub fn next_number(&self) -> RecordNumber {
        self.next
    }

    /// Where the remains of unacknowledged writes, or old bytes, were cut, if there were any.
    #[must_use]
    pub fn torn(&self) -> Option<&TornTail> {
        self.torn.as_ref()
    }

    /// Whether the log was closed regularly. True for a new log.
    #[must_use]
    pub fn clean(&self) -> bool {
        self.clean
    }

    /// The files that hold later segments, which were set aside because an older copy of the log
    /// had been laid over them. The log does not need them.
    #[must_use]
    pub fn leftovers(&self) -> &[String] {
        &self.leftovers
    }

    /// Reads the last segment, and prepares to read the others. Also returns the offset at which
    /// the valid frames of the last segment end.
    pub(super) fn begin(
        directory: Arc<dyn Directory>,
        LogFiles { headers, later, .. }: &LogFiles,
        reading: Arc<()>,
    ) -> Result<(Recovered, usize), LogError> {
        let first = headers.first().map_or(RecordNumber::FIRST, |header| header.first);
        let waiting =
            headers.iter().zip(headers.iter().skip(1)).map(|(header, next)| (*header, next.first)).collect();
        let mut recovered = Recovered {
            directory,
            waiting,
            last: VecDeque::new(),
            buffer: Vec::new(),
            current: None,
            first,
            next: first,
            torn: None,
            clean: true,
            leftovers: later.iter().copied().map(leftover_name).collect(),
            _reading: reading,
        };

        let Some(header) = headers.last() else { return Ok((recovered, DATA_OFFSET)) };
        let found = load(&*recovered.directory, header, None, &mut recovered.buffer)?;
        let file = segment_name(header.sequence);
        recovered.next = found.next;
        recovered.clean = found.closed;
        recovered.torn = found.torn.then_some(TornTail { file, offset: found.end as u64 });
        recovered.current = Some(Records::new(header, found.next));
        recovered.last = std::iter::from_fn(|| recovered.next_in_buffer()).collect();
        Ok((recovered, found.end))
    }

    fn next_in_buffer(&mut self) -> Option<(RecordNumber, Bytes)> {
        let (number, payload) = self.current.as_mut()?.next(&self.buffer)?;
        Some((number, Bytes::copy_from_slice(payload)))
    }
}

impl Iterator for Recovered {
    type Item = Result<(RecordNumber, Bytes), LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(record) = self.next_in_buffer() {
                return Some(Ok(record));
            }
            let Some((header, continues_at)) = self.waiting.pop_front() else {
                return self.last.pop_front().map(Ok);
            };
            if let Err(error) = load(&*self.directory, &header, Some(continues_at), &mut self.buffer) {
                self.waiting.clear();
                self.last.clear();
                return Some(Err(error));
            }
            self.current = Some(Records::new(&header, continues_at));
        }
    }
}

/// Reads a segment into `bytes`, and verifies it. `continues_at` is the first record of the next
/// segment. With `None` this is the last one, which must still have its full size.
fn load(
    directory: &dyn Directory,
    header: &SegmentHeader,
    continues_at: Option<RecordNumber>,
    bytes: &mut Vec<u8>,
) -> Result<Scan, LogError> {
    let file = segment_name(header.sequence);
    directory
        .open_to_read(&file)
        .and_then(|opened| read_start_into(&*opened, SEGMENT_BYTES_MAX, bytes))
        .map_err(LogError::io(format!("reading {file}")))?;

    if continues_at.is_none() && bytes.len() as u64 != header.segment_bytes {
        let reason =
            format!("the last segment has {} bytes instead of {}", bytes.len(), header.segment_bytes);
        return Err(LogError::Unusable { file, offset: bytes.len() as u64, reason });
    }

    scan(bytes, header, continues_at).map_err(|Corruption { offset, record, evidence }| LogError::Corrupt {
        file,
        offset,
        record,
        evidence,
    })
}

/// The files in a log directory. A segment is named by its sequence number.
#[derive(Debug, Default)]
pub(super) struct LogFiles {
    /// The headers of the segments in use, oldest first.
    pub headers: Vec<SegmentHeader>,
    /// Segments that were never used, or whose records were forgotten.
    pub unused: Vec<u64>,
    /// Segments of a newer log, over which this one was copied.
    pub later: Vec<u64>,
    /// The first segment without a header since the last one in use.
    skipped: Option<u64>,
    /// The sequence numbers of spare files.
    pub spares: Vec<u64>,
    /// Whether the preparation of a segment was interrupted.
    pub preparing: bool,
    /// The highest sequence number in any name; 0 in an empty directory.
    pub highest: u64,
    /// What the file `EXTENT` says; `None` if it is missing or damaged.
    pub extent: Option<Extent>,
}

impl LogFiles {
    /// Reads the names and the headers of all segments, and refuses those that do not fit together.
    pub fn of(directory: &dyn Directory) -> Result<LogFiles, LogError> {
        let (mut files, segments) = LogFiles::list(directory)?;
        for sequence in segments {
            files.add(directory, sequence)?;
        }
        Ok(files)
    }

    /// Reads the names, and sorts out the segments outside the extent. Also returns the other
    /// segments, oldest first, which [`LogFiles::add`] has yet to examine.
    pub fn list(directory: &dyn Directory) -> Result<(LogFiles, Vec<u64>), LogError> {
        let names = directory.list().map_err(LogError::io("listing the log directory"))?;
        let sequences = |extension| {
            let mut found: Vec<u64> = names.iter().filter_map(|name| sequence_of(name, extension)).collect();
            found.sort_unstable();
            found
        };
        let mut segments = sequences("wal");
        let spares = sequences("spare");
        let highest = segments.last().max(spares.last()).copied().unwrap_or(0);
        let preparing = names.iter().any(|name| name == PREPARING_NAME);
        let mut files = LogFiles { spares, highest, preparing, ..LogFiles::default() };

        files.extent = Extent::read(directory).map_err(LogError::io(format!("reading {EXTENT_NAME}")))?;
        if let Some(extent) = files.extent {
            files.take_leftovers(directory, &extent, &mut segments);
        }
        Ok((files, segments))
    }

    /// Moves the segments outside the extent from `segments` to `unused` and `later`, as far as the
    /// extent can be trusted. The module above has the rules, under "One copy over another".
    fn take_leftovers(&mut self, directory: &dyn Directory, extent: &Extent, segments: &mut Vec<u64>) {
        let mut within =
            segments.iter().rev().filter(|sequence| (extent.first..=extent.last).contains(sequence));
        let Some(newest) = within.find_map(|sequence| header_of(directory, *sequence)) else { return };
        if newest.log_id != extent.log_id {
            return;
        }
        self.unused.extend(segments.extract_if(.., |sequence| *sequence < extent.first));

        let has_later = segments.last().is_some_and(|last| *last > extent.last);
        if !has_later {
            return;
        }
        // Only a segment that was not cut can be loaded as the last one.
        let Ok(found) = load(directory, &newest, None, &mut Vec::new()) else { return };
        // The log must really end within the extent: the extent's last segment is either closed, or
        // exists and was never begun.
        let is_end =
            if newest.sequence == extent.last { found.closed } else { segments.contains(&extent.last) };
        if is_end {
            self.later.extend(segments.extract_if(.., |sequence| *sequence > extent.last));
        }
    }

    /// Fails if records are missing before `next`, when the segment before it has seemed unused.
    /// That segment was then in use, and has lost its header.
    fn check_skipped(&self, directory: &dyn Directory, next: &SegmentHeader) -> Result<(), LogError> {
        let Some(skipped) = self.skipped else { return Ok(()) };
        let fits = match self.headers.last() {
            Some(previous) => load(directory, previous, Some(next.first), &mut Vec::new()).is_ok(),
            None => next.first == RecordNumber::FIRST,
        };
        if fits {
            return Ok(());
        }
        Err(unusable(skipped, 0, "its header is unreadable, but a later segment was written"))
    }

    /// Adds the next segment to those in use, or to the unused ones if it was never begun.
    pub fn add(&mut self, directory: &dyn Directory, sequence: u64) -> Result<(), LogError> {
        let file = segment_name(sequence);
        let start = directory
            .open_to_read(&file)
            .and_then(|opened| read_start(&*opened, DATA_OFFSET + BLOCK_BYTES))
            .map_err(LogError::io(format!("reading {file}")))?;
        match SegmentHeader::decode(&start) {
            Ok(header) if header.sequence == sequence => self.add_used(directory, header),
            Ok(header) if header.sequence > sequence => {
                Err(unusable(sequence, 0, "its header is of a later segment: the file has been renamed"))
            }
            Err(HeaderDamage::Version(found)) => {
                Err(LogError::Version { file, found, supported: FORMAT_VERSION })
            }
            // The file has no header, or that of its use before it was recycled.
            Ok(_) | Err(HeaderDamage::Unreadable) => self.add_unused(sequence, &start),
        }
    }

    /// Adds a segment that has its own header, if it fits to those before it.
    fn add_used(&mut self, directory: &dyn Directory, header: SegmentHeader) -> Result<(), LogError> {
        let sequence = header.sequence;
        if let Some(previous) = self.headers.last() {
            if previous.log_id != header.log_id {
                return Err(unusable(sequence, 0, "it belongs to another log than the segment before it"));
            }
            if previous.first > header.first {
                return Err(unusable(sequence, 0, "it begins before the segment that it follows"));
            }
        }
        self.check_skipped(directory, &header)?;
        self.skipped = None;
        self.headers.push(header);
        Ok(())
    }

    /// Adds a segment without a header of its own, as one that was never begun. It fails if its
    /// first bytes, `start`, show that it was used after all.
    fn add_unused(&mut self, sequence: u64, start: &[u8]) -> Result<(), LogError> {
        if start.len() < DATA_OFFSET + BLOCK_BYTES {
            return Err(unusable(sequence, start.len() as u64, "it is shorter than any segment"));
        }
        let was_used = match self.headers.last() {
            // The frame checksum includes the log and the sequence, so frames of an earlier use are
            // not valid here.
            Some(known) => Framer::new(known.log_id, sequence).decode(start, DATA_OFFSET).is_ok(),
            // The first segment of a log is never a recycled one, so it contains only zeros until
            // it is used.
            None => start.iter().any(|byte| *byte != 0),
        };
        if was_used {
            return Err(unusable(sequence, 0, "both copies of its header are damaged"));
        }
        self.unused.push(sequence);
        self.skipped.get_or_insert(sequence);
        Ok(())
    }
}

fn unusable(sequence: u64, offset: u64, reason: &str) -> LogError {
    LogError::Unusable { file: segment_name(sequence), offset, reason: reason.into() }
}

/// The header of a segment that was begun, if it can be read.
fn header_of(directory: &dyn Directory, sequence: u64) -> Option<SegmentHeader> {
    read_header(directory, sequence).ok()?
}

/// The header of a segment; `None` if its bytes are wrong.
pub(super) fn read_header(
    directory: &dyn Directory,
    sequence: u64,
) -> std::io::Result<Option<SegmentHeader>> {
    let start = read_start(&*directory.open_to_read(&segment_name(sequence))?, DATA_OFFSET)?;
    Ok(SegmentHeader::decode(&start).ok().filter(|header| header.sequence == sequence))
}

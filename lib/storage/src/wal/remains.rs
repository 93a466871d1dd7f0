//! Reads what is sound of a damaged log, and replaces such a log by a new one.
//!
//! A log is a series of *segments*: files that are named by their sequence numbers, and prepared at
//! their full size. A further file, the *extent*, names the segments that belong to the log.

use super::buffer::AlignedBuffer;
use super::directory::{Directory, File, read_start_into, write_blocks};
use super::error::{LogError, is_bad_sector};
use super::extent::Extent;
use super::format::{
    BLOCK_BYTES, FrameKind, Framer, RECORD_BYTES_MAX, RecordNumber, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
    SegmentHeader, frame_bytes,
};
use super::log::random_log_id;
use super::names::{PREPARING_NAME, segment_name, sequence_of};
use super::recovery::{LogFiles, read_header};
use super::scan::{Scan, correct_flipped_bits, sound_records};
use bytes::Bytes;
use std::io;

/// The sound records of a log that may be damaged.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Remains {
    /// The records, oldest first. Their numbers show what is missing between them.
    pub records: Vec<(RecordNumber, Bytes)>,
    /// The number after the last record that the log has had; `None` if that is not known, because
    /// the end of the log is damaged or missing.
    pub next: Option<RecordNumber>,
    unreadable: Option<Unreadable>,
}

/// A segment for which the system has given an error.
#[derive(Clone, Copy, Debug)]
struct Unreadable {
    sequence: u64,
    /// The system's number of the error.
    code: i32,
}

/// What is done about flipped bits before the records of a segment are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FlippedBits {
    Leave,
    Correct,
}

impl Remains {
    /// Reads a log directory, and changes nothing.
    ///
    /// # Errors
    /// [`LogError::Io`] if it cannot be read, and [`LogError::Version`] for another format.
    pub fn read(directory: &dyn Directory) -> Result<Remains, LogError> {
        Remains::read_with(directory, FlippedBits::Leave)
    }

    /// Like [`Remains::read`], but with the records that [`correct_flipped_bits`] restores. That is
    /// less certain than a checksum that matches, so prefer another copy.
    ///
    /// # Errors
    /// As [`Remains::read`].
    pub fn read_corrected(directory: &dyn Directory) -> Result<Remains, LogError> {
        Remains::read_with(directory, FlippedBits::Correct)
    }

    /// Reads all segments that have a valid header.
    fn read_with(directory: &dyn Directory, flipped_bits: FlippedBits) -> Result<Remains, LogError> {
        let (mut files, mut segments) = LogFiles::list(directory)?;
        // The segments before the extent are read too. The extent may be of a later time than the
        // segments, so they may still be needed.
        segments.splice(..0, files.unused.drain(..));

        let mut remains = Remains::default();
        let mut headers = remains.read_headers(directory, &segments);
        if headers.windows(2).any(|pair| pair[0].log_id != pair[1].log_id) {
            // The records of another log must never count, and only the extent knows which it is.
            headers.retain(|header| files.extent.is_some_and(|extent| extent.log_id == header.log_id));
        }

        let mut bytes = Vec::new();
        for (place, header) in headers.iter().enumerate() {
            let is_fully_read = remains.read_segment(directory, header.sequence, &mut bytes)?;
            let continues_at = headers.get(place + 1).map(|next| next.first);
            if flipped_bits == FlippedBits::Correct {
                correct_flipped_bits(&mut bytes, header, continues_at);
            }
            let found = sound_records(&bytes, header, continues_at);
            // This segment replaces any records that an earlier one has from its first number on.
            remains.records.retain(|(number, _)| *number < header.first);
            let copy = |(number, payload)| (number, Bytes::copy_from_slice(&bytes[payload]));
            remains.records.extend(found.records.into_iter().map(copy));

            // Each segment overwrites this, so the last one decides where the log ends.
            let end = found.end.filter(|end| is_fully_read && can_end_log(end, header, bytes.len()));
            remains.next = end.map(|end| end.next);
        }

        // A later segment without a valid header may be unused, or damaged. In the second case the
        // end of the log is not known.
        let last = headers.last().map_or(0, |header| header.sequence);
        files.headers = headers;
        for sequence in segments.into_iter().filter(|sequence| *sequence > last) {
            match files.add(directory, sequence) {
                Err(error) if error.is_damage() => remains.next = None,
                added => added?,
            }
        }
        Ok(remains)
    }

    /// The headers of those segments that have a valid one.
    fn read_headers(&mut self, directory: &dyn Directory, segments: &[u64]) -> Vec<SegmentHeader> {
        let mut headers = Vec::new();
        for &sequence in segments {
            match read_header(directory, sequence) {
                Ok(header) => headers.extend(header),
                Err(error) => self.note_error(sequence, error),
            }
        }
        headers
    }

    /// Reads a segment into `bytes`. Returns false if the disk has reported a bad sector.
    fn read_segment(
        &mut self,
        directory: &dyn Directory,
        sequence: u64,
        bytes: &mut Vec<u8>,
    ) -> Result<bool, LogError> {
        let file = segment_name(sequence);
        let bad_sector = directory
            .open_to_read(&file)
            .and_then(|opened| read_around_bad_sectors(&*opened, bytes))
            .map_err(LogError::io(format!("reading {file}")))?;
        let Some(error) = bad_sector else { return Ok(true) };
        self.note_error(sequence, error);
        Ok(false)
    }

    /// Remembers the first error that stands for damage of the disk.
    fn note_error(&mut self, sequence: u64, error: io::Error) {
        if self.unreadable.is_none() && is_bad_sector(&error) {
            self.unreadable = error.raw_os_error().map(|code| Unreadable { sequence, code });
        }
    }

    /// The first error that the system has given for a segment. If it passes, more may remain.
    pub fn read_error(&self) -> Option<LogError> {
        let Unreadable { sequence, code } = self.unreadable?;
        let operation = format!("reading {}", segment_name(sequence));
        Some(LogError::Io { operation, source: io::Error::from_raw_os_error(code) })
    }
}

/// Whether the end that `scan` has found in a file of `file_bytes` counts as the end of the log.
///
/// When a log is opened and has begun its next segment, it cuts the former one behind its
/// records. So if a file is shorter than it was prepared, a later segment may be missing. Its
/// end then counts only if it is not torn, and the file goes on beyond the place of such a cut.
fn can_end_log(scan: &Scan, header: &SegmentHeader, file_bytes: usize) -> bool {
    let has_prepared_size = file_bytes as u64 == header.segment_bytes;
    has_prepared_size || (!scan.torn && file_bytes > scan.end.next_multiple_of(BLOCK_BYTES))
}

/// Reads a segment, with zeros for the blocks that the disk cannot read. Returns the error of
/// these, if there are any.
fn read_around_bad_sectors(file: &dyn File, bytes: &mut Vec<u8>) -> io::Result<Option<io::Error>> {
    let first_error = match read_start_into(file, SEGMENT_BYTES_MAX, bytes) {
        Err(error) if is_bad_sector(&error) => error,
        read => return read.map(|()| None),
    };
    for (offset, block) in (0..).step_by(BLOCK_BYTES).zip(bytes.chunks_mut(BLOCK_BYTES)) {
        let read = match file.read_at(block, offset) {
            Err(error) if is_bad_sector(&error) => 0,
            read => read?,
        };
        block[read..].fill(0);
    }
    Ok(Some(first_error))
}

/// Replaces a log by one that has these records, from the number `first` on. After a crash the
/// directory has the old records or the new ones, though it may still count as damaged. Returns the
/// names under which the old segments are kept.
///
/// # Errors
/// [`LogError::Io`], and [`LogError::TooLarge`] if the records do not fit into the largest segment.
pub fn replace_damaged<P: AsRef<[u8]>>(
    directory: &dyn Directory,
    first: RecordNumber,
    payloads: &[P],
) -> Result<Vec<String>, LogError> {
    let (files, _) = LogFiles::list(directory)?;
    // The name of a segment that is missing stays free, in case it is put back.
    let sequence = files.highest.max(files.extent.map_or(0, |extent| extent.last)) + 1;
    let header = SegmentHeader { log_id: random_log_id(), sequence, first, segment_bytes: 0 };
    let segment = closed_segment(header, payloads)?;
    put_in_place(directory, &header, &segment).map_err(LogError::io("replacing the damaged log"))
}

/// Makes `segment` the only one of the log. Returns the new names of the others.
fn put_in_place(
    directory: &dyn Directory,
    header: &SegmentHeader,
    segment: &AlignedBuffer,
) -> io::Result<Vec<String>> {
    let mut old = Vec::from_iter(directory.list()?.iter().filter_map(|name| sequence_of(name, "wal")));
    old.sort_unstable();

    let file = directory.create(PREPARING_NAME)?;
    write_blocks(&*file, segment.bytes(), 0)?;
    file.sync()?;
    directory.rename(PREPARING_NAME, &segment_name(header.sequence))?;
    directory.sync()?;

    // From here on the new segment counts. The extent includes the old ones, or an opening would
    // recycle them.
    Extent { log_id: header.log_id, first: 0, last: header.sequence }.write(directory)?;
    directory.sync()?;

    let kept = Vec::from_iter(old.iter().map(|sequence| format!("{sequence:016x}.damaged")));
    for (sequence, name) in old.iter().zip(&kept) {
        directory.rename(&segment_name(*sequence), name)?;
    }
    directory.sync()?;
    Ok(kept)
}

/// A segment that is just large enough for these records.
fn closed_segment<P: AsRef<[u8]>>(
    mut header: SegmentHeader,
    payloads: &[P],
) -> Result<AlignedBuffer, LogError> {
    let next = header.first.after(payloads.len() as u64).0.to_le_bytes();
    let records = payloads.iter().map(|payload| (FrameKind::Record, payload.as_ref()));
    let framer = Framer::new(header.log_id, header.sequence);
    let mut bytes = header.encode();
    for (index, (kind, payload)) in (0..).zip(records.chain([(FrameKind::Closed, &next[..])])) {
        let end = bytes.len() + frame_bytes(payload.len());
        if payload.len() > RECORD_BYTES_MAX {
            return Err(LogError::TooLarge { bytes: payload.len(), bytes_max: RECORD_BYTES_MAX });
        }
        if end > SEGMENT_BYTES_MAX {
            return Err(LogError::TooLarge { bytes: end, bytes_max: SEGMENT_BYTES_MAX });
        }
        bytes.extend(framer.header(bytes.len(), kind, index, payload));
        bytes.extend(payload);
        bytes.resize(end, 0);
    }

    let mut segment = AlignedBuffer::zeroed(bytes.len().next_multiple_of(BLOCK_BYTES).max(SEGMENT_BYTES_MIN));
    segment.bytes_mut()[..bytes.len()].copy_from_slice(&bytes);
    // Only now the size is known, so the header is written once more.
    header.segment_bytes = segment.bytes().len() as u64;
    let header_blocks = header.encode();
    segment.bytes_mut()[..header_blocks.len()].copy_from_slice(&header_blocks);
    Ok(segment)
}

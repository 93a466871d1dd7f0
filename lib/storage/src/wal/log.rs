//! The log: appends and syncs records, and moves from segment to segment. Its rules are in the
//! module above.
//!
//! A *segment* is a file of a fixed size, with a header and then *frames*. A frame has a record or
//! a *mark*, which says that all records before some number were durable. By the marks, an opening
//! tells damage to a durable record from a write that a crash has torn.
//!
//! A record is first buffered in the *tail*, then written, then synced, and at last covered by a
//! mark. So three record numbers follow each other: `marked_to <= durable_to <= next`. A *pool*
//! supplies prepared files for new segments and *retires* old ones, which it removes or recycles.
//! The *extent* is a small file that names the oldest segment and the newest prepared one
//! (`extent.rs`).

use super::buffer::{AlignedBuffer, TailBuffer};
use super::directory::{Directory, DiskDirectory, File, write_blocks};
use super::error::{LogError, lacks_room};
use super::extent::Extent;
use super::format::{
    self, BLOCK_BYTES, DATA_OFFSET, END_RESERVE_BYTES, FrameKind, Framer, LogId, MARK_FRAME_BYTES,
    RecordNumber, SECTOR_BYTES, SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, SegmentHeader,
    frame_bytes,
};

use super::names::{leftover_name, segment_name, spare_name};
use super::recovery::{LogFiles, Recovered};
use super::removal::{self, RetiredSegment, UnneededFile};
use super::segment_pool::{SegmentPipeline, SegmentPool};
use crate::Progress;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The settings that a log is opened with. They may differ from one opening to the next.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The size of new segments: whole blocks, within the format's limits. A change takes effect
    /// with the next new segment.
    ///
    /// Creating a log writes a whole segment (16 MiB take some tens of milliseconds). Recovery
    /// holds one in memory. Up to `spares_max + 2` of them are on disk beside those with records.
    /// Twice the size gave 3 % more throughput under full load.
    pub segment_bytes: usize,
    /// The most used segments that are kept for recycling, as *spares*.
    pub spares_max: usize,
    /// Whether a thread prepares segments in advance. Otherwise they are prepared when they are
    /// needed, which is slower but deterministic.
    pub background: bool,
    /// The identity of a new log, by default a random one. An existing log keeps its own.
    pub log_id: Option<LogId>,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions { segment_bytes: SEGMENT_BYTES_DEFAULT, spares_max: 1, background: true, log_id: None }
    }
}

impl LogOptions {
    /// The largest payload of a record.
    #[must_use]
    pub fn record_bytes_max(&self) -> usize {
        format::record_bytes_max(self.segment_bytes)
    }

    /// The largest batch of an append, with [`frame_bytes`] for each record: the content of a
    /// segment.
    #[must_use]
    pub fn batch_bytes_max(&self) -> usize {
        format::batch_bytes_max(self.segment_bytes)
    }
}

/// When this much is buffered, it is written even without a sync, to limit the memory.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// Advice for the case that a write finds the disk full. The data on disk is intact, and the next
/// opening finds it.
const FREE_SPACE: &str = "; free space and start again: nothing that was acknowledged is lost";

/// An open write-ahead log. This value is its only writer.
#[derive(Debug)]
pub struct Log {
    directory: Arc<dyn Directory>,
    options: LogOptions,
    /// Prepares the next segment, and removes or recycles forgotten ones.
    pipeline: SegmentPipeline,
    /// All segments, oldest first; the last is the active one.
    segments: VecDeque<SegmentHeader>,
    /// The file of the active segment.
    file: Box<dyn File>,
    framer: Framer,
    tail: TailBuffer,
    /// The number that the next record gets.
    next: RecordNumber,
    /// All records before this one are synced. It is at most `next`.
    durable_to: RecordNumber,
    /// The record number in the last mark of the segment, or in its header.
    marked_to: RecordNumber,
    /// Whether something was written since the last sync.
    unsynced: bool,
    /// The first failure of a write or a sync. It is never cleared.
    failed: Option<Arc<str>>,
    /// [`Recovered`] has a second reference while it exists. As long as it does, no segment is
    /// removed.
    reading: Arc<()>,
    /// The progress of the thread that prepares and removes segments.
    preparation: Arc<Progress>,
}

/// A log that [`Log::check`] has read, and that is not open yet.
#[derive(Debug)]
pub struct CheckedLog {
    directory: Arc<dyn Directory>,
    files: LogFiles,
    /// The number after the last record.
    next: RecordNumber,
    /// The offset at which the valid frames of the last segment end.
    end: usize,
    reading: Arc<()>,
}

impl Log {
    /// Opens or creates the log in `path`, and returns its records.
    ///
    /// All returned records are durable, and a new segment has been begun.
    ///
    /// # Errors
    /// [`LogError::Locked`] if the directory is in use, [`LogError::Corrupt`],
    /// [`LogError::Unusable`] and [`LogError::Version`] if the log is not what was written,
    /// [`LogError::NoSegment`] if there is no room for a new segment.
    pub fn open(path: &Path, options: LogOptions) -> Result<(Log, Recovered), LogError> {
        Log::open_in(Arc::new(DiskDirectory::open(path)?), options)
    }

    /// Like [`Log::open`], in a directory that the caller provides and has locked.
    ///
    /// # Panics
    /// If the segment size is not a multiple of [`BLOCK_BYTES`], or exceeds the limits.
    pub fn open_in(directory: Arc<dyn Directory>, options: LogOptions) -> Result<(Log, Recovered), LogError> {
        let (checked, recovered) = Log::check(directory)?;
        Ok((Log::open_checked(checked, options)?, recovered))
    }

    /// The first half of [`Log::open_in`], which changes nothing. An owner that may still refuse
    /// the records reads them before the second half.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn check(directory: Arc<dyn Directory>) -> Result<(CheckedLog, Recovered), LogError> {
        let files = LogFiles::of(&*directory)?;
        let reading = Arc::new(());
        let (recovered, end) = Recovered::begin(directory.clone(), &files, reading.clone())?;
        Ok((CheckedLog { directory, files, next: recovered.next_number(), end, reading }, recovered))
    }

    /// The second half of [`Log::open_in`]: makes the records durable, tidies the directory and
    /// begins a new segment.
    ///
    /// # Errors
    /// As [`Log::open`].
    ///
    /// # Panics
    /// As [`Log::open_in`].
    pub fn open_checked(checked: CheckedLog, options: LogOptions) -> Result<Log, LogError> {
        let CheckedLog { directory, files, next, end, reading } = checked;
        let size = options.segment_bytes;
        let usable =
            size.is_multiple_of(BLOCK_BYTES) && (SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&size);
        assert!(usable, "a segment of {size} bytes is not whole blocks or out of the limits");

        // The last segment of the existing log, with its file.
        let previous = match files.headers.last() {
            Some(header) => Some((*header, open_durable(&*directory, header.sequence)?)),
            None => None,
        };
        let log_id = files.headers.last().map(|header| header.log_id).or(options.log_id);
        let header = SegmentHeader {
            log_id: log_id.unwrap_or_else(random_log_id),
            sequence: files.highest + 1,
            first: next,
            segment_bytes: size as u64,
        };
        let first = files.headers.first().unwrap_or(&header).sequence;
        let extent = Extent { log_id: header.log_id, first, last: header.sequence };

        let mut pool = create_pool(directory.clone(), &options, &files, extent)?;
        let file = pool.prepare(header.sequence).map_err(|source| LogError::NoSegment { source })?;
        write_header(&*file, &header).map_err(|source| {
            if lacks_room(&source) {
                LogError::NoSegment { source }
            } else {
                LogError::io(format!("beginning {}", segment_name(header.sequence)))(source)
            }
        })?;

        // From now on the new header says that the log continues behind the last record. The rest
        // of the old segment is not needed. It is cut off, and a segment without records is retired
        // as a whole.
        let mut segments: VecDeque<SegmentHeader> = files.headers.into();
        if let Some((old, old_file)) = previous {
            if let Some(empty) = RetiredSegment::if_empty(&old, next) {
                segments.pop_back();
                pool.retiring.push_back(empty);
            } else {
                let cut = end.next_multiple_of(BLOCK_BYTES) as u64;
                old_file.set_size(cut).map_err(LogError::io("cutting the last segment"))?;
            }
        }
        segments.push_back(header);
        Log::start(directory, options, pool, segments, file, reading)
    }

    /// Starts the log in a new segment, the last of `segments`.
    fn start(
        directory: Arc<dyn Directory>,
        options: LogOptions,
        pool: SegmentPool,
        segments: VecDeque<SegmentHeader>,
        file: Box<dyn File>,
        reading: Arc<()>,
    ) -> Result<Log, LogError> {
        let header = *segments.back().expect("a segment has just been begun");
        let preparation = pool.progress.clone();
        let mut pipeline = SegmentPipeline::start(pool, options.background)
            .map_err(LogError::io("starting the thread that prepares segments"))?;
        pipeline.request(header.sequence + 1);
        Ok(Log {
            directory,
            options,
            pipeline,
            segments,
            file,
            framer: Framer::new(header.log_id, header.sequence),
            tail: TailBuffer::new(DATA_OFFSET),
            next: header.first,
            durable_to: header.first,
            marked_to: header.first,
            unsynced: false,
            failed: None,
            reading,
            preparation,
        })
    }

    /// Appends a batch of records and returns their numbers. They are durable after the next
    /// [`Log::sync`].
    ///
    /// The batch is appended as a whole or not at all. It is buffered until a sync, or until enough
    /// is buffered. If the segment is full, this does I/O and syncs earlier records.
    ///
    /// # Errors
    /// [`LogError::TooLarge`] and [`LogError::NoSegment`]: nothing was appended and the log stays
    /// usable.
    /// [`LogError::Fatal`]: stop.
    pub fn append<P: AsRef<[u8]>>(&mut self, payloads: &[P]) -> Result<Range<RecordNumber>, LogError> {
        self.check_usable()?;
        let bytes = self.batch_bytes(payloads)?;
        let first = self.next;
        if payloads.is_empty() {
            return Ok(first..first);
        }
        if !self.fits(bytes) {
            self.roll()?;
        }

        if self.owes_mark() {
            self.push_mark(FrameKind::Mark);
        }
        let segment_first = self.active().first;
        for payload in payloads {
            let index = (self.next.0 - segment_first.0) as u32;
            self.push(FrameKind::Record, index, payload.as_ref());
            self.next = self.next.after(1);
        }
        self.assert_within_segment(END_RESERVE_BYTES);

        if self.tail.waiting_bytes() >= WAITING_BYTES_MAX {
            self.write()?;
        }
        Ok(first..self.next)
    }

    /// The bytes that stay free in the last block if frames of `bytes` are appended now. The next
    /// sync writes that block again, unless a longer record fills it. `None` if the segment has no
    /// room for that.
    #[must_use]
    pub fn room_in_block(&self, bytes: usize) -> Option<usize> {
        let end = self.tail.end() + usize::from(self.owes_mark()) * MARK_FRAME_BYTES + bytes;
        let room = end.next_multiple_of(BLOCK_BYTES) - end;
        self.fits(bytes + room).then_some(room)
    }

    /// Makes all records durable with one `fdatasync`. Returns the number of the next record.
    ///
    /// # Errors
    /// [`LogError::Fatal`]: records since the last successful sync may or may not be on disk, and
    /// the log cannot be used any more.
    pub fn sync(&mut self) -> Result<RecordNumber, LogError> {
        self.check_usable()?;
        self.write()?;
        self.sync_file()?;
        self.assert_all_durable();
        Ok(self.durable_to)
    }

    /// Records on disk that all synced records were acknowledged, so that damage to the last of
    /// them cannot be taken for a torn write. To be called when the log is idle. Costs a sync if
    /// there was one since the last mark.
    ///
    /// The marks extend into the next sector. So if the sector with the end of the last record is
    /// lost, a mark remains.
    pub fn settle(&mut self) -> Result<(), LogError> {
        self.sync()?;
        if self.marked_to < self.durable_to {
            // Marks are added until one begins in a sector without records.
            let records_end = self.tail.end().next_multiple_of(SECTOR_BYTES);
            let mut mark_start = 0;
            while mark_start < records_end {
                mark_start = self.tail.end();
                self.push_mark(FrameKind::Mark);
            }
            self.sync()?;
        }
        Ok(())
    }

    /// Settles the log, and records that it ends here. So the next opening does not have to search
    /// for more.
    pub fn close(mut self) -> Result<(), LogError> {
        self.settle()?;
        self.push_mark(FrameKind::Closed);
        self.sync()?;
        Ok(())
    }

    /// Removes segments that contain only records before `before`. The active segment stays, so
    /// some older records may remain, and a crash may restore others. Does nothing while recovered
    /// records are being read.
    pub fn forget(&mut self, before: RecordNumber) -> Result<(), LogError> {
        self.check_usable()?;
        if Arc::strong_count(&self.reading) > 1 {
            return Ok(());
        }
        // A segment's records end where those of the next one begin.
        let mut retired = Vec::new();
        while let Some(second) = self.segments.get(1)
            && let Some(oldest) = RetiredSegment::if_forgotten(&self.segments[0], second.first, before)
        {
            self.segments.pop_front();
            retired.push(oldest);
        }

        if !retired.is_empty() {
            self.pipeline.retire(retired, self.segments[0].sequence);
        }
        Ok(())
    }

    /// The number of the oldest record that is kept.
    #[must_use]
    pub fn first(&self) -> RecordNumber {
        self.segments.front().map_or(self.next, |segment| segment.first)
    }

    /// The number of the first record of the active segment. The records of a segment are removed
    /// together.
    #[must_use]
    pub fn segment_start(&self) -> RecordNumber {
        self.active().first
    }

    /// The number of the next record.
    #[must_use]
    pub fn next_number(&self) -> RecordNumber {
        self.next
    }

    /// All records before this number are durable.
    #[must_use]
    pub fn durable_to(&self) -> RecordNumber {
        self.durable_to
    }

    /// The number of segments in use.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.segments.len()
    }

    /// The options with which the log was opened.
    #[must_use]
    pub fn options(&self) -> &LogOptions {
        &self.options
    }

    /// The progress of the thread that prepares and removes segments.
    #[must_use]
    pub fn preparation(&self) -> &Arc<Progress> {
        &self.preparation
    }

    /// The directory with the segments. The log keeps it, and so its lock, until it is dropped.
    #[must_use]
    pub fn directory(&self) -> &Arc<dyn Directory> {
        &self.directory
    }

    fn active(&self) -> &SegmentHeader {
        self.segments.back().expect("a log always has an active segment")
    }

    /// Whether the active segment has room for frames of this size. It allows for a mark before
    /// them.
    fn fits(&self, bytes: usize) -> bool {
        self.tail.end() + MARK_FRAME_BYTES + bytes <= self.active().segment_bytes as usize - END_RESERVE_BYTES
    }

    /// Whether the next append begins with a mark: it is the first since a write, and records have
    /// become durable since the last mark (rule 2 in `mod.rs`).
    fn owes_mark(&self) -> bool {
        self.tail.waiting_bytes() == 0 && self.marked_to < self.durable_to
    }

    /// The bytes of the frames for these payloads. Fails if one of them or the batch is too large.
    fn batch_bytes<P: AsRef<[u8]>>(&self, payloads: &[P]) -> Result<usize, LogError> {
        let mut batch_bytes = 0;
        let bytes_max = self.options.record_bytes_max();
        for payload in payloads {
            let bytes = payload.as_ref().len();
            if bytes > bytes_max {
                return Err(LogError::TooLarge { bytes, bytes_max });
            }
            batch_bytes += frame_bytes(bytes);
        }

        let bytes_max = self.options.batch_bytes_max();
        if batch_bytes > bytes_max {
            return Err(LogError::TooLarge { bytes: batch_bytes, bytes_max });
        }
        Ok(batch_bytes)
    }

    /// Buffers a mark, or the frame that closes the log, with the present `durable_to`.
    fn push_mark(&mut self, kind: FrameKind) {
        // A scan refuses a segment with a mark that is ahead of the records before it.
        assert!(
            (self.marked_to..=self.next).contains(&self.durable_to),
            "expected a mark from record {} to {}, found {}",
            self.marked_to,
            self.next,
            self.durable_to
        );
        let index = (self.next.0 - self.active().first.0) as u32;
        self.push(kind, index, &self.durable_to.0.to_le_bytes());
        self.marked_to = self.durable_to;
    }

    fn push(&mut self, kind: FrameKind, index: u32, payload: &[u8]) {
        let header = self.framer.header(self.tail.end(), kind, index, payload);
        self.tail.push_frame(&header, payload, frame_bytes(payload.len()));
    }

    /// Writes the buffered frames to the file, without a sync.
    fn write(&mut self) -> Result<(), LogError> {
        if self.tail.waiting_bytes() == 0 {
            return Ok(());
        }
        // A write beyond the prepared blocks would need room on the disk, and a sync of metadata.
        self.assert_within_segment(0);
        let (blocks, offset) = self.tail.blocks();
        let written = write_blocks(&*self.file, blocks, offset);
        self.fatal_if("writing", written)?;
        self.tail.mark_written();
        self.unsynced = true;
        Ok(())
    }

    fn sync_file(&mut self) -> Result<(), LogError> {
        let waiting = self.tail.waiting_bytes();
        assert_eq!(
            waiting, 0,
            "expected all records to be written before a sync, found {waiting} bytes waiting"
        );
        if self.unsynced {
            let synced = self.file.sync();
            self.fatal_if("syncing", synced)?;
            self.unsynced = false;
            self.durable_to = self.next;
        }
        Ok(())
    }

    /// Begins the next segment. The records of the old one become durable before the new header, so
    /// that a new header proves that the old segment was complete.
    fn roll(&mut self) -> Result<(), LogError> {
        let sequence = self.active().sequence + 1;
        let file = self.pipeline.take(sequence).map_err(|source| LogError::NoSegment { source })?;
        self.write()?;
        self.sync_file()?;

        self.assert_all_durable();
        let segment_bytes = self.options.segment_bytes as u64;
        let header = SegmentHeader { sequence, first: self.next, segment_bytes, ..*self.active() };
        let begun = write_header(&*file, &header);
        self.fatal_if("beginning the segment after", begun)?;

        self.segments.push_back(header);
        self.file = file;
        self.framer = Framer::new(header.log_id, sequence);
        self.tail.go_on_at(DATA_OFFSET);
        self.marked_to = self.next;
        self.pipeline.request(sequence + 1);
        Ok(())
    }

    /// The frames must end at least `reserve_bytes` before the end of the active segment.
    fn assert_within_segment(&self, reserve_bytes: usize) {
        let end = self.tail.end();
        let end_max = self.active().segment_bytes as usize - reserve_bytes;
        assert!(end <= end_max, "expected frames up to offset {end_max}, found them up to {end}");
    }

    fn assert_all_durable(&self) {
        let Log { durable_to, next, .. } = self;
        assert!(
            durable_to == next,
            "expected the records before {next} to be durable, found those before {durable_to}"
        );
    }

    fn check_usable(&self) -> Result<(), LogError> {
        match &self.failed {
            Some(reason) => Err(LogError::Fatal { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    /// Turns an I/O error into a fatal one. The first ends the log forever.
    fn fatal_if(&mut self, operation: &str, outcome: io::Result<()>) -> Result<(), LogError> {
        outcome.map_err(|error| {
            let file = segment_name(self.active().sequence);
            let advice = if lacks_room(&error) { FREE_SPACE } else { "" };
            let reason: Arc<str> = format!("{operation} {file}: {error}{advice}").into();
            self.failed = Some(reason.clone());
            LogError::Fatal { reason }
        })
    }
}

/// Opens and syncs the last segment: after a crash its records may be readable but not durable, and
/// they are about to be used.
fn open_durable(directory: &dyn Directory, sequence: u64) -> Result<Box<dyn File>, LogError> {
    let name = segment_name(sequence);
    let file = directory.open_to_write(&name).map_err(LogError::io(format!("opening {name}")))?;
    file.sync().map_err(LogError::io(format!("syncing {name}")))?;
    Ok(file)
}

fn write_header(file: &dyn File, header: &SegmentHeader) -> io::Result<()> {
    let area = header.encode();
    let mut blocks = AlignedBuffer::zeroed(area.len());
    blocks.bytes_mut().copy_from_slice(&area);
    write_blocks(file, blocks.bytes(), 0)?;
    file.sync()
}

/// Makes the pool of segments from the files that are not in use.
fn create_pool(
    directory: Arc<dyn Directory>,
    options: &LogOptions,
    files: &LogFiles,
    extent: Extent,
) -> Result<SegmentPool, LogError> {
    let spares =
        gather_spares(&*directory, options, files).map_err(LogError::io("tidying the log directory"))?;

    let stop = Arc::new(AtomicBool::new(false));
    Ok(SegmentPool {
        directory,
        extent,
        segment_bytes: options.segment_bytes as u64,
        spares_max: options.spares_max,
        spares,
        retiring: VecDeque::new(),
        stop,
        progress: Arc::default(),
    })
}

/// Tidies the files that are not in use, and returns the names of those that are kept as spares. It
/// removes the other spares, and sets aside the segments that are left over from a newer copy of
/// the log. Unused segments are renamed first, so that none remains between segments in use.
fn gather_spares(
    directory: &dyn Directory,
    options: &LogOptions,
    files: &LogFiles,
) -> io::Result<Vec<String>> {
    if files.preparing {
        removal::remove(directory, UnneededFile::Preparing)?;
    }
    for sequence in &files.later {
        directory.rename(&segment_name(*sequence), &leftover_name(*sequence))?;
        // An opening recognizes these later segments only by the extent and the unused segments. So
        // each new name is durable before those change.
        directory.sync()?;
    }
    for sequence in &files.unused {
        directory.rename(&segment_name(*sequence), &spare_name(*sequence))?;
    }

    let mut spares = Vec::new();
    // A copy of the directory may have a file under both names.
    for sequence in files.spares.iter().chain(&files.unused).collect::<BTreeSet<_>>() {
        let name = spare_name(*sequence);
        let whole = directory.open_to_read(&name)?.size()? == options.segment_bytes as u64;
        // The opening is about to begin a segment, so it has use for one spare even if the options
        // allow none.
        if whole && spares.len() < options.spares_max.max(1) {
            spares.push(name);
        } else {
            removal::remove(directory, UnneededFile::Spare(*sequence))?;
        }
    }
    Ok(spares)
}

/// A random identity. The standard library's only source of randomness is the seed of its hash
/// tables, which gives 64 bits at a time.
pub(super) fn random_log_id() -> LogId {
    let draw = || u128::from(RandomState::new().build_hasher().finish());
    LogId(draw() << 64 | draw())
}

//! Prepares segments in advance, and removes or recycles old ones.
//!
//! Filling a segment with zeros takes a tenth of a second or more, and appends must not wait for
//! it. So a thread keeps the next segment ready. The `SegmentPool` does that work, and the
//! `SegmentPipeline` is the log's handle to it.
//!
//! A segment is named by its *sequence* number. It is *retired* when the log has forgotten its
//! records, and is then reused, made a spare or removed. A *spare* is a file of the right size that
//! waits to become a segment. The *extent* is a small file with the sequences of the log's oldest
//! segment and of the newest prepared one.
//!
//! The pool also does all other work on file names, by these rules:
//!
//! - A segment gets its final name only after its zeros are durable. So a file with that name can
//!   be overwritten safely.
//! - Segments are retired strictly oldest first, and each step is durable before the next begins.
//!   So after any crash the remaining segments are a suffix of the log. A failed step is tried
//!   again before any later one.
//! - A retired segment becomes a spare, up to a limit, so that no new one has to be filled with
//!   zeros. Its old frames cannot be mistaken for new ones, because their checksums cover the old
//!   sequence number.
//! - The newest retired segment keeps its name until the next segment is needed, and is then
//!   renamed to that one. Making a name durable costs as much as several syncs of records. The
//!   rename removes the oldest name and adds the newest, so one sync of the directory covers
//!   both changes.

use super::buffer::AlignedBuffer;
use super::directory::{Directory, File, write_blocks};
use super::extent::Extent;
use super::names::{PREPARING_NAME, segment_name, spare_name};
use super::removal::{self, RetiredSegment, UnneededFile};
use crate::Progress;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;

/// Zeros are written and synced in pieces of this size, so that syncs of the log do not wait long
/// behind them.
const ZERO_BYTES: usize = 1 << 20;
/// The number of retired segments that wait to be reused as the next one.
const RETIRED_KEPT: usize = 1;

/// The segment files that are not in use.
#[derive(Debug)]
pub(super) struct SegmentPool {
    pub directory: Arc<dyn Directory>,
    /// The content of the file `EXTENT`, which the pool keeps up to date.
    pub extent: Extent,
    pub segment_bytes: u64,
    pub spares_max: usize,
    /// The names of prepared files that are not in use.
    pub spares: Vec<String>,
    /// The retired segments that are still to be removed or recycled, oldest first.
    pub retiring: VecDeque<RetiredSegment>,
    /// Set when the log is dropped. Interrupts the preparation of a segment.
    pub stop: Arc<AtomicBool>,
    /// Shows that the work advances. Each task and each written piece of zeros counts as a step.
    pub progress: Arc<Progress>,
}

impl SegmentPool {
    /// Prepares the file of segment `sequence`: from a retired segment, from a spare, or else from
    /// new zeros.
    pub fn prepare(&mut self, sequence: u64) -> io::Result<Box<dyn File>> {
        let name = segment_name(sequence);
        let retired = self.reusable_segment();
        let source = match retired.as_ref().or(self.spares.last()) {
            Some(used) => used.clone(),
            None => {
                self.write_zeros()?;
                PREPARING_NAME.to_owned()
            }
        };

        // The extent must include the segment before a file has its name. See `Extent::last`.
        self.extent.last = sequence;
        self.extent.write(&*self.directory)?;
        if source != name {
            self.directory.rename(&source, &name)?;
        }

        if retired.is_some() {
            self.retiring.pop_front();
        } else {
            self.spares.retain(|spare| *spare != source);
        }

        self.directory.sync()?;
        self.directory.open_to_write(&name)
    }

    /// The name of the retired segment that can become the next one. It must have the right size,
    /// and be the only one. If there are several, the disposal of an older one has failed, and the
    /// newest must keep its name until that has succeeded.
    fn reusable_segment(&self) -> Option<String> {
        if self.retiring.len() != 1 {
            return None;
        }
        let name = segment_name(self.retiring[0].sequence());
        let size = self.directory.open_to_read(&name).and_then(|file| file.size()).ok()?;
        (size == self.segment_bytes).then_some(name)
    }

    fn write_zeros(&self) -> io::Result<()> {
        let written = self.write_zeros_to(PREPARING_NAME);
        if written.is_err() {
            // The file must not take space on a full disk. If this fails, the next attempt
            // truncates it.
            let _ = removal::remove(&*self.directory, UnneededFile::Preparing);
        }
        written
    }

    fn write_zeros_to(&self, name: &str) -> io::Result<()> {
        let file = self.directory.create(name)?;
        let zeros = AlignedBuffer::zeroed(ZERO_BYTES.min(self.segment_bytes as usize));
        let mut offset = 0;
        while offset < self.segment_bytes {
            if self.stop.load(Ordering::Relaxed) {
                return Err(io::Error::other("the log is closing"));
            }
            let piece = (self.segment_bytes - offset).min(ZERO_BYTES as u64) as usize;
            write_blocks(&*file, &zeros.bytes()[..piece], offset)?;
            file.sync()?;
            offset += piece as u64;
            self.progress.step();
        }
        Ok(())
    }

    /// Retires these segments. The log then begins with the segment `first`.
    fn forget(&mut self, segments: Vec<RetiredSegment>, first: u64) {
        self.extent.first = first;
        // An extent that begins too early does no harm, and the next segment writes it again.
        let _ = self.extent.write(&*self.directory);
        self.retiring.extend(segments);
        self.dispose_of_retired(RETIRED_KEPT);
    }

    /// Removes or recycles retired segments except the newest `keep`, until a step fails.
    fn dispose_of_retired(&mut self, keep: usize) {
        while self.retiring.len() > keep
            && let Some(segment) = self.retiring.front().copied()
        {
            if self.recycle_or_remove(segment).is_err() {
                return;
            }
            self.retiring.pop_front();
        }
    }

    /// Turns a segment into a spare or removes it, and makes that durable.
    fn recycle_or_remove(&mut self, segment: RetiredSegment) -> io::Result<()> {
        let name = segment_name(segment.sequence());
        let spare = spare_name(segment.sequence());
        let has_right_size = match self.directory.open_to_read(&name) {
            // An earlier attempt has removed the name, and could not make that durable.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.directory.sync(),
            file => file?.size()? == self.segment_bytes,
        };
        if has_right_size && self.spares.len() < self.spares_max {
            self.directory.rename(&name, &spare)?;
            self.spares.push(spare);
        } else {
            removal::remove(&*self.directory, UnneededFile::Retired(segment))?;
        }
        self.directory.sync()
    }
}

/// Work for the thread that prepares segments.
pub(super) enum Task {
    /// Prepare the segment with this sequence.
    Prepare(u64),
    /// Retire these segments. The log then begins with the segment `first`.
    Retire { segments: Vec<RetiredSegment>, first: u64 },
}

/// Gives the log its next segments. Prepares them in a thread, or when they are requested.
#[derive(Debug)]
pub(super) enum SegmentPipeline {
    /// A thread does the work.
    Background {
        /// Dropping the sender ends the thread.
        tasks: Option<mpsc::Sender<Task>>,
        prepared: mpsc::Receiver<io::Result<Box<dyn File>>>,
        stop: Arc<AtomicBool>,
        thread: Option<thread::JoinHandle<()>>,
        /// Whether a segment was asked for, and has not been received yet.
        requested: bool,
    },
    /// The caller's thread does the work. This is slower, but deterministic.
    Inline { pool: SegmentPool, prepared: Option<io::Result<Box<dyn File>>> },
}

impl SegmentPipeline {
    /// Starts the thread if `background` is set.
    pub fn start(mut pool: SegmentPool, background: bool) -> io::Result<SegmentPipeline> {
        if !background {
            return Ok(SegmentPipeline::Inline { pool, prepared: None });
        }

        let (tasks, incoming) = mpsc::channel();
        let (outgoing, prepared) = mpsc::channel();
        let stop = pool.stop.clone();

        let thread = thread::Builder::new().name("synod-wal".into()).spawn(move || {
            for task in incoming {
                pool.progress.set_work(true);
                match task {
                    Task::Prepare(sequence) => {
                        // This tries again what an earlier task has failed to dispose of.
                        pool.dispose_of_retired(RETIRED_KEPT);
                        // An error means that the log was dropped and does not need the segment.
                        let _ = outgoing.send(pool.prepare(sequence));
                    }
                    Task::Retire { segments, first } => pool.forget(segments, first),
                }
                pool.progress.step();
                pool.progress.set_work(false);
            }
            // The log is dropped, so no retired segment has to wait for its reuse.
            pool.dispose_of_retired(0);
        })?;

        Ok(SegmentPipeline::Background {
            tasks: Some(tasks),
            prepared,
            stop,
            thread: Some(thread),
            requested: false,
        })
    }

    /// Requests segment `sequence` in advance.
    pub fn request(&mut self, sequence: u64) {
        match self {
            SegmentPipeline::Inline { pool, prepared } => {
                pool.dispose_of_retired(RETIRED_KEPT);
                *prepared = Some(pool.prepare(sequence));
            }
            SegmentPipeline::Background { tasks: Some(tasks), requested, .. } => {
                *requested = tasks.send(Task::Prepare(sequence)).is_ok();
            }
            SegmentPipeline::Background { tasks: None, .. } => {}
        }
    }

    /// Returns segment `sequence`, which is the last one requested. Waits until it is ready. An
    /// error is returned once; the next call tries again.
    pub fn take(&mut self, sequence: u64) -> io::Result<Box<dyn File>> {
        let was_requested = self.is_requested();
        if !was_requested {
            self.request(sequence);
        }
        match self.receive() {
            // It was prepared some time ago. A disk that was full then may have room now.
            Err(_) if was_requested => {
                self.request(sequence);
                self.receive()
            }
            received => received,
        }
    }

    fn is_requested(&self) -> bool {
        match self {
            SegmentPipeline::Inline { prepared, .. } => prepared.is_some(),
            SegmentPipeline::Background { requested, .. } => *requested,
        }
    }

    fn receive(&mut self) -> io::Result<Box<dyn File>> {
        let died = || Err(io::Error::other("the thread that prepares segments has died"));
        match self {
            SegmentPipeline::Inline { prepared, .. } => prepared.take().unwrap_or_else(died),
            SegmentPipeline::Background { prepared, requested, .. } => {
                *requested = false;
                prepared.recv().unwrap_or_else(|_| died())
            }
        }
    }

    /// Retires segments, given oldest first. The log then begins with the segment `first`.
    pub fn retire(&mut self, segments: Vec<RetiredSegment>, first: u64) {
        match self {
            SegmentPipeline::Inline { pool, .. } => pool.forget(segments, first),
            SegmentPipeline::Background { tasks: Some(tasks), .. } => {
                // If the thread has died, the files stay until the log is opened again.
                let _ = tasks.send(Task::Retire { segments, first });
            }
            SegmentPipeline::Background { tasks: None, .. } => {}
        }
    }
}

impl Drop for SegmentPipeline {
    fn drop(&mut self) {
        if let SegmentPipeline::Background { tasks, stop, thread, .. } = self {
            stop.store(true, Ordering::Relaxed);
            *tasks = None;
            if let Some(thread) = thread.take() {
                // A panic of the thread was reported when it happened.
                let _ = thread.join();
            }
        }
    }
}

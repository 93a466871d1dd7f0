//! Records a member's steps for `Inspect/Record`.
//!
//! # How it works
//! The core and the tasks of clients append records to a buffer in memory. A task takes them from
//! there and sends them to the reader. Records name each frame by its [`FrameId`], so a reader of
//! several members can match every send with its receive.
//!
//! # Guarantees
//! - Without a recording, a step, a message and a request each cost the test of one flag.
//! - Nothing waits for the reader. A recording ends at its limits of time, records and bytes.
//! - Records have no passwords, hashes or tokens, and have values only on request ([`Words`]).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use synod_machine::SendId;
use synod_transport::{FrameId, NotSent};
use tokio::sync::mpsc;

use super::words::{Words, frame};
use crate::member_api::{Pieces, RequestError};
use crate::proto::inspect::departure::Outcome;
use crate::proto::inspect::record::Event;
use crate::proto::inspect::record_response::End;
use crate::proto::inspect::{Call, Departure, Record, RecordRequest, RecordResponse};

/// The limits of a recording.
const LENGTH_MAX: Duration = Duration::from_secs(30);
const RECORDS_MAX: u32 = 200_000;
const BYTES_MAX: usize = 64 << 20;
/// A response has about this many bytes at most.
const RESPONSE_BYTES: usize = 256 << 10;
/// How often new records are sent. A crash loses the records of this time.
const SEND_EVERY: Duration = Duration::from_millis(10);
/// Without records, a response after this time shows that the member lives.
const SILENCE_MAX: Duration = Duration::from_millis(250);
/// The time that a reader gets for the rest of a recording. Then another recording may begin.
const READER_PATIENCE: Duration = Duration::from_secs(10);

type Responses = mpsc::Sender<Result<Bytes, RequestError>>;

#[derive(Default)]
pub struct Recorder {
    is_on: AtomicBool,
    next_call: AtomicU64,
    /// The present recording. It stays after its end, until the reader has everything or has gone.
    recording: Mutex<Option<Recording>>,
}

struct Recording {
    began: Instant,
    length: Duration,
    words: Arc<Words>,
    records_left: u32,
    bytes_left: usize,
    unsent: VecDeque<Unsent>,
    /// Why it has ended, and how long after its beginning.
    end: Option<(End, Duration)>,
}

/// The encoded records of one response. Its other fields are appended when it is sent.
#[derive(Default)]
struct Unsent {
    bytes: BytesMut,
    /// The time of its last record.
    last: Duration,
}

impl Recorder {
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// The means to describe things in records; `None` while nobody records.
    pub fn words(&self) -> Option<Arc<Words>> {
        if !self.is_on() {
            return None;
        }
        self.lock().as_ref().map(|recording| Arc::clone(&recording.words))
    }

    /// Records a client's request. Returns the id for its answer, or `None` while nobody records.
    pub fn request(&self, kind: &str, text: &dyn Fn(&Words) -> String) -> Option<u64> {
        let text = text(&*self.words()?);
        let id = self.next_call.fetch_add(1, Ordering::Relaxed);
        self.add(Event::Request(Call { id, kind: kind.to_owned(), text }));
        Some(id)
    }

    pub fn answer(&self, id: u64, outcome: &str, text: String) {
        self.add(Event::Answer(Call { id, kind: outcome.to_owned(), text }));
    }

    /// Hands a message to the transport with `queue`, and records that. Returns whether it was
    /// queued. The time is taken before `queue`, since the frame may arrive before that returns.
    #[cold]
    pub fn depart(&self, id: SendId, queue: impl FnOnce() -> Result<FrameId, NotSent>) -> bool {
        let mut recording = self.lock();
        let now = Instant::now();
        let queued = queue();
        let outcome = match queued {
            Ok(_) => Outcome::Sent,
            Err(NotSent::Down | NotSent::UnknownPeer) => Outcome::LinkDown,
            Err(NotSent::Full | NotSent::TooLarge) => Outcome::Overflow,
        };
        let departure = Departure { message: id.0, outcome: outcome.into(), frame: queued.ok().map(frame) };
        self.append(&mut recording, now, Event::Departure(departure));
        queued.is_ok()
    }

    /// Records that a later message takes the place of one that has not left.
    pub fn replaced(&self, id: SendId) {
        if self.is_on() {
            self.add(Event::Departure(Departure {
                message: id.0,
                outcome: Outcome::Replaced.into(),
                frame: None,
            }));
        }
    }

    /// Records an event. The time is taken under the lock, so the records of all threads are in the
    /// order of their times.
    pub fn add(&self, event: Event) {
        let mut recording = self.lock();
        self.append(&mut recording, Instant::now(), event);
    }

    fn append(&self, recording: &mut Option<Recording>, now: Instant, event: Event) {
        let Some(recording) = recording else { return };
        let time = now - recording.began;
        self.end_if_at_limit(recording, time);
        if recording.end.is_some() {
            return;
        }

        if recording.unsent.back().is_none_or(|unsent| unsent.bytes.len() >= RESPONSE_BYTES) {
            recording.unsent.push_back(Unsent::default());
        }
        let Some(Unsent { bytes, last }) = recording.unsent.back_mut() else { return };
        // Encoded messages that are joined decode as one message with the fields of all.
        let records = vec![Record { time: time.as_nanos() as u64, event: Some(event) }];
        let bytes_before = bytes.len();
        RecordResponse { records, ..RecordResponse::default() }.encode(bytes).expect("the buffer grows");
        *last = time;
        recording.records_left -= 1;
        recording.bytes_left = recording.bytes_left.saturating_sub(bytes.len() - bytes_before);
        self.end_if_at_limit(recording, time);
    }

    /// Ends the recording if it has reached a limit. An earlier end keeps its reason and its time.
    fn end_if_at_limit(&self, recording: &mut Recording, time: Duration) {
        if time >= recording.length {
            recording.end.get_or_insert((End::Time, recording.length));
        } else if recording.records_left == 0 || recording.bytes_left == 0 {
            recording.end.get_or_insert((End::Full, time));
        }
        if recording.end.is_some() {
            self.is_on.store(false, Ordering::Relaxed);
        }
    }

    /// Begins a recording and a task that sends it, unless there is one. `on_begin` runs before
    /// that task starts.
    pub fn start(
        self: &Arc<Self>,
        request: &RecordRequest,
        words: Words,
        member_id: u64,
        on_begin: impl FnOnce(),
    ) -> Option<Pieces> {
        let reader = self.begin(request, words)?;
        on_begin();
        let (responses, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let patience = reader.length + READER_PATIENCE;
            let _ = tokio::time::timeout(patience, reader.send_all(member_id, &responses)).await;
            // A client that sees the end of the stream can begin another recording.
            drop(reader);
        });
        Some(receiver)
    }

    fn begin(self: &Arc<Self>, request: &RecordRequest, words: Words) -> Option<Reader> {
        let length = Duration::from_millis(request.milliseconds.into());
        let length = if length.is_zero() { LENGTH_MAX } else { length.min(LENGTH_MAX) };
        let mut recording = self.lock();
        if recording.is_some() {
            return None;
        }
        *recording = Some(Recording {
            began: Instant::now(),
            length,
            words: Arc::new(words),
            records_left: if request.records == 0 { RECORDS_MAX } else { request.records.min(RECORDS_MAX) },
            bytes_left: BYTES_MAX,
            unsent: VecDeque::new(),
            end: None,
        });
        self.is_on.store(true, Ordering::Relaxed);
        Some(Reader { recorder: Arc::clone(self), length })
    }

    fn lock(&self) -> MutexGuard<'_, Option<Recording>> {
        self.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes the records. Dropping it ends the recording.
struct Reader {
    recorder: Arc<Recorder>,
    length: Duration,
}

impl Reader {
    /// The oldest unsent records, and the other fields of their response.
    fn take(&self) -> (BytesMut, RecordResponse) {
        let mut recording = self.recorder.lock();
        let recording = recording.as_mut().expect("only its reader removes a recording");
        let now = recording.began.elapsed();
        self.recorder.end_if_at_limit(recording, now);
        let Unsent { bytes: records, last } = recording.unsent.pop_front().unwrap_or_default();
        // The response's time says up to when the reader has all records. Only the response with
        // the last records may announce the end.
        let (end, time) = if recording.unsent.is_empty() {
            recording.end.unwrap_or((End::None, now))
        } else {
            (End::None, last)
        };
        let response =
            RecordResponse { time: time.as_nanos() as u64, end: end.into(), ..RecordResponse::default() };
        (records, response)
    }

    async fn send_all(&self, member_id: u64, responses: &Responses) {
        let mut sent_at: Option<Instant> = None;
        while let Ok(room) = responses.reserve().await {
            let (mut bytes, response) = self.take();
            let is_last = response.end() != End::None;
            let has_more = bytes.len() >= RESPONSE_BYTES;
            if is_last || !bytes.is_empty() || sent_at.is_none_or(|at| at.elapsed() >= SILENCE_MAX) {
                RecordResponse { member_id, ..response }.encode(&mut bytes).expect("the buffer grows");
                room.send(Ok(bytes.freeze()));
                sent_at = Some(Instant::now());
            }
            if is_last {
                return;
            }
            if !has_more {
                tokio::time::sleep(SEND_EVERY).await;
            }
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut recording = self.recorder.lock();
        self.recorder.is_on.store(false, Ordering::Relaxed);
        let ended = recording.take();
        // The lock is released before the records are freed, because the core may wait for it.
        drop(recording);
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (node): A recording is bounded, and never waits for its reader.
    #[test]
    fn a_recording_that_nobody_reads_ends_at_its_limit() {
        let recorder = Arc::new(Recorder::default());
        let begin = || recorder.begin(&RecordRequest::default(), Words::new(Vec::new(), false));
        let request = || recorder.request("put", &|_| "k".repeat(1 << 20));
        assert_eq!(request(), None);
        let reader = begin().unwrap();
        assert!(begin().is_none(), "there is one recording at a time");
        assert_eq!(std::iter::from_fn(request).count(), BYTES_MAX >> 20);
        let ends: Vec<End> = (0..BYTES_MAX >> 20).map(|_| reader.take().1.end()).collect();
        assert_eq!(ends.iter().position(|end| *end == End::Full), Some(ends.len() - 1));
        drop(reader);
        drop(begin().expect("the first one has ended"));
        assert!(!recorder.is_on());
    }
}

//! The bounded queue of frames to one peer.
//!
//! Frames count against the bounds until they are written, not only while they are in the queue.
//! The queue is open while the link is up. Closing it drops all frames.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::FrameId;
use crate::counters::PeerCounters;

/// The time that a frame of this size takes to its peer is measured.
const LARGE_BYTES: usize = 64 * 1024;

/// Why a frame was dropped. The sender's protocol has to send it again if it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSent {
    /// There is no peer of this id.
    #[error("no such peer")]
    UnknownPeer,
    /// The link is down.
    #[error("the link to the peer is down")]
    Down,
    /// The queue is full.
    #[error("the queue to the peer is full")]
    Full,
    /// The frame exceeds [`crate::Limits::frame_bytes_max`].
    #[error("the frame is over the limit")]
    TooLarge,
}

/// Free room in the queue to a peer; none while the link is down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Credit {
    /// Bytes of payload.
    pub bytes: usize,
    /// Frames.
    pub frames: usize,
}

/// A frame's payload, in one or several parts. Large parts are sent without a copy.
#[derive(Clone, Debug)]
pub struct Payload(Parts);

#[derive(Clone, Debug)]
enum Parts {
    One(Bytes),
    Many(Vec<Bytes>),
}

impl Payload {
    /// The parts in order.
    pub fn parts(&self) -> &[Bytes] {
        match &self.0 {
            Parts::One(part) => std::slice::from_ref(part),
            Parts::Many(parts) => parts,
        }
    }

    /// Their total length in bytes.
    #[expect(clippy::len_without_is_empty, reason = "an empty payload is nothing special")]
    pub fn len(&self) -> usize {
        self.parts().iter().map(Bytes::len).sum()
    }
}

impl From<Bytes> for Payload {
    fn from(part: Bytes) -> Payload {
        Payload(Parts::One(part))
    }
}

impl From<Vec<Bytes>> for Payload {
    fn from(parts: Vec<Bytes>) -> Payload {
        Payload(Parts::Many(parts))
    }
}

#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<State>,
    filled: Notify,
    bytes_max: usize,
    frames_max: usize,
}

#[derive(Debug, Default)]
struct State {
    open: bool,
    /// The id of the next frame.
    next: FrameId,
    frames: VecDeque<Payload>,
    /// The payload of `frames`.
    waiting_bytes: usize,
    /// When each large one of `frames` was added.
    large_since: VecDeque<Instant>,
    /// Frames that were taken and are not written yet.
    writing_frames: usize,
    writing_bytes: usize,
    /// There is a writer.
    writing: bool,
    /// Another writer wanted to begin meanwhile.
    wanted: bool,
}

impl State {
    fn held_bytes(&self) -> usize {
        self.waiting_bytes + self.writing_bytes
    }

    fn held_frames(&self) -> usize {
        self.frames.len() + self.writing_frames
    }
}

impl Queue {
    pub(crate) fn new(bytes_max: usize, frames_max: usize) -> Queue {
        Queue { state: Mutex::default(), filled: Notify::new(), bytes_max, frames_max }
    }

    /// Appends a frame. The caller then has to flush or wake the link's task.
    pub(crate) fn push(&self, payload: Payload) -> Result<FrameId, NotSent> {
        let payload_bytes = payload.len();
        let mut state = self.lock();
        if !state.open {
            return Err(NotSent::Down);
        }
        if state.held_bytes() + payload_bytes > self.bytes_max || state.held_frames() >= self.frames_max {
            return Err(NotSent::Full);
        }
        state.frames.push_back(payload);
        state.waiting_bytes += payload_bytes;
        if payload_bytes >= LARGE_BYTES {
            state.large_since.push_back(Instant::now());
        }
        Ok(state.next.advance())
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.lock().frames.is_empty()
    }

    /// Since when the oldest large frame has been waiting.
    pub(crate) fn large_since(&self) -> Option<Instant> {
        self.lock().large_since.front().copied()
    }

    /// Wakes the link's task.
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Resolves after a [`Queue::wake`]. The queue may be empty by then.
    pub(crate) async fn woken(&self) {
        self.filled.notified().await;
    }

    /// Begins to write: moves frames to `out` until these have `batch_bytes_max`, but at least one.
    /// Returns `false` if there is another writer, which will check for more frames when it is
    /// done.
    pub(crate) fn begin(&self, batch_bytes_max: usize, out: &mut Vec<Payload>) -> bool {
        let mut state = self.lock();
        if state.writing {
            state.wanted = true;
            return false;
        }
        state.writing = true;
        let mut taken_bytes = 0;
        while taken_bytes < batch_bytes_max
            && let Some(payload) = state.frames.pop_front()
        {
            taken_bytes += payload.len();
            state.writing_frames += 1;
            if payload.len() >= LARGE_BYTES {
                state.large_since.pop_front();
            }
            out.push(payload);
        }
        state.waiting_bytes -= taken_bytes;
        state.writing_bytes += taken_bytes;
        true
    }

    /// Ends writing, after all taken frames were written. Returns whether there is more to write.
    pub(crate) fn finish(&self, counters: &PeerCounters) -> bool {
        let mut state = self.lock();
        counters.frames_sent.add(std::mem::take(&mut state.writing_frames));
        counters.bytes_sent.add(std::mem::take(&mut state.writing_bytes));
        state.writing = false;
        std::mem::take(&mut state.wanted) || !state.frames.is_empty()
    }

    /// Ends writing with some of the taken frames unwritten. Returns `true`: there is more to
    /// write.
    pub(crate) fn abort(&self) -> bool {
        let mut state = self.lock();
        (state.writing, state.wanted) = (false, false);
        true
    }

    /// Opens the queue for a new connection, whose first frame has this id.
    pub(crate) fn open(&self, first: FrameId) {
        let mut state = self.lock();
        (state.open, state.next) = (true, first);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().open
    }

    /// Drops all frames, and returns their number.
    pub(crate) fn close(&self) -> usize {
        let state = std::mem::take(&mut *self.lock());
        state.held_frames()
    }

    pub(crate) fn credit(&self) -> Credit {
        let state = self.lock();
        if !state.open {
            return Credit::default();
        }
        Credit { bytes: self.bytes_max - state.held_bytes(), frames: self.frames_max - state.held_frames() }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.lock().held_bytes()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No change can panic half-way.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(bytes: usize) -> Payload {
        Bytes::from(vec![0; bytes]).into()
    }

    #[test]
    fn room_returns_only_when_written() {
        let queue = Queue::new(100, 3);
        assert_eq!(queue.push(payload(1)), Err(NotSent::Down));
        assert_eq!(queue.credit(), Credit::default());
        queue.open(FrameId::default());
        assert!(queue.push(payload(60)).is_ok());
        assert_eq!(queue.push(payload(41)), Err(NotSent::Full));
        assert!(queue.push(payload(40)).is_ok());
        assert_eq!(queue.credit(), Credit { bytes: 0, frames: 1 });
        let mut taken = Vec::new();
        assert!(queue.begin(1, &mut taken));
        assert_eq!(taken.len(), 1);
        assert!(!queue.begin(1, &mut taken), "there is one writer at a time");
        assert_eq!(queue.push(payload(1)), Err(NotSent::Full), "what is being written still counts");
        let counters = PeerCounters::default();
        assert!(queue.finish(&counters), "there is more");
        assert_eq!((counters.frames_sent.get(), counters.bytes_sent.get()), (1, 60));
        assert!(queue.push(payload(60)).is_ok());
    }

    #[test]
    fn a_queue_that_is_never_empty_tells_the_wait_of_its_present_frames() {
        let queue = Queue::new(usize::MAX, 2);
        queue.open(FrameId::default());
        queue.push(payload(LARGE_BYTES)).unwrap();
        let between = Instant::now();
        queue.push(payload(LARGE_BYTES)).unwrap();
        assert!(queue.begin(1, &mut Vec::new()));
        assert!(queue.large_since().unwrap() >= between);
    }

    #[test]
    fn frames_are_bounded_too_and_closing_drops_all() {
        let queue = Queue::new(100, 2);
        queue.open(FrameId::default());
        assert!(queue.push(payload(0)).is_ok());
        assert!(queue.push(payload(0)).is_ok());
        assert_eq!(queue.push(payload(0)), Err(NotSent::Full));
        assert!(queue.begin(1, &mut Vec::new()));
        assert_eq!(queue.close(), 2);
        assert_eq!(queue.push(payload(0)), Err(NotSent::Down));
        queue.open(FrameId::default());
        assert_eq!(queue.credit(), Credit { bytes: 100, frames: 2 });
    }
}

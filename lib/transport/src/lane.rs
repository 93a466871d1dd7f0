//! One of the connections of a link, with its queues in both directions.
//!
//! Large frames can fill the buffers of both systems and of the network for seconds. So a link has
//! a second, *express* lane for small frames that must not wait behind them.
//!
//! A main lane on which nothing arrives at all is *stuck*, as on a path that loses many packets, or
//! all large ones. Small frames then wait in it too. Otherwise heartbeats would keep a leader in
//! place whose entries reach nobody.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::counters::PeerCounters;
use crate::direct_write::DirectWriter;
use crate::queue::Queue;
use crate::window::Window;
use crate::{FrameId, Limits, Timeouts};

/// The bounds of an express lane, as a share of the bytes of a main lane.
const EXPRESS_DIVISOR: usize = 16;
/// An express lane pings this many times less often, and tolerates silence this many times longer.
/// Pings cost an idle member much of its CPU time, and those of the main lane show that a peer is
/// gone.
const EXPRESS_PATIENCE: u32 = 6;
/// While frames are arriving, the receiver reports progress this many times per timeout for
/// silence.
pub(crate) const PROGRESS_DIVISOR: u32 = 50;
/// A lane is stuck when a ping is open and no pong has come for this share of that timeout, and a
/// round trip. TCP has repeated a lost packet by then.
const STUCK_DIVISOR: u32 = 10;
/// The most pings without a pong whose times are kept.
const PINGS_MAX: usize = 1_024;

pub(crate) fn express_timeouts(timeouts: &Timeouts) -> Timeouts {
    let [ping_interval, silence] =
        [timeouts.ping_interval, timeouts.silence].map(|it| it.saturating_mul(EXPRESS_PATIENCE));
    Timeouts { ping_interval, silence, ..*timeouts }
}

pub(crate) struct Lane {
    pub(crate) queue: Queue,
    pub(crate) direct: DirectWriter,
    pub(crate) window: Arc<Window>,
    /// Whether the next write should carry a ping.
    pub(crate) wants_ping: AtomicBool,
    pings: Mutex<Pings>,
    /// When a read has last ended inside a frame.
    last_part: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Pings {
    /// The times of the pings without a pong, the oldest first.
    open: VecDeque<Instant>,
    /// The time that the last answered one took, and when its pong came.
    last: Option<(Duration, Instant)>,
    /// When the last pong of any kind came.
    heard: Option<Instant>,
}

impl Lane {
    pub(crate) fn main(limits: &Limits) -> Lane {
        Lane::new(limits, 1)
    }

    pub(crate) fn express(limits: &Limits) -> Lane {
        Lane::new(limits, EXPRESS_DIVISOR)
    }

    fn new(limits: &Limits, divisor: usize) -> Lane {
        Lane {
            queue: Queue::new(limits.peer_queue_bytes_max / divisor, limits.peer_queue_frames_max),
            direct: DirectWriter::default(),
            window: Window::new(limits.peer_inbound_bytes_max.div_ceil(divisor)),
            wants_ping: AtomicBool::new(false),
            pings: Mutex::default(),
            last_part: Mutex::default(),
        }
    }

    /// Opens the lane for a new connection. `socket` is the one for direct writes.
    pub(crate) fn open(&self, socket: Option<Arc<TcpStream>>, first_frame: FrameId) {
        // A ping that was asked for while the last connection closed gets no pong.
        self.pings().open.clear();
        self.direct.open(socket);
        self.queue.open(first_frame);
    }

    /// Drops all frames, and returns their number.
    pub(crate) fn close(&self) -> usize {
        // This comes first: no caller may be writing when the queue drops its frames.
        self.direct.close();
        self.pings().open.clear();
        self.queue.close()
    }

    /// Writes what is queued.
    pub(crate) fn flush(&self, counters: &PeerCounters) {
        if self.queue.has_waiting() {
            self.direct.flush(&self.queue, counters);
        }
    }

    /// Notes a ping that follows the frames which were queued from `since` on.
    pub(crate) fn pinged(&self, since: Instant) {
        let open = &mut self.pings().open;
        if open.len() < PINGS_MAX {
            open.push_back(since);
        }
    }

    /// Has the link's task send a ping. It counts as open from now on, because that task may be
    /// blocked in a write.
    pub(crate) fn ping_soon(&self) {
        if self.queue.is_open() {
            self.pinged(Instant::now());
            self.wants_ping.store(true, Ordering::Release);
            self.queue.wake();
        }
    }

    /// Notes the pong of the ping with this time. Earlier pings may get none.
    pub(crate) fn ponged(&self, since: Instant) {
        let (now, mut pings) = (Instant::now(), self.pings());
        pings.open.retain(|open| *open > since);
        (pings.last, pings.heard) = (Some((now - since, now)), Some(now));
    }

    /// Notes a pong that only shows that the peer reads.
    pub(crate) fn progressed(&self) {
        self.pings().heard = Some(Instant::now());
    }

    /// Whether the peer has reported no progress for too long.
    pub(crate) fn is_stuck(&self, timeouts: &Timeouts, round_trip: impl FnOnce() -> Duration) -> bool {
        let pings = self.pings();
        let silence = pings.open.front().map(|since| pings.heard.unwrap_or(*since).max(*since).elapsed());
        drop(pings);
        let limit = timeouts.silence / STUCK_DIVISOR;
        silence.is_some_and(|silence| silence > limit && silence > limit + round_trip())
    }

    /// The round trip of the last ping, and the time since its pong.
    pub(crate) fn last_pong(&self) -> Option<(Duration, Duration)> {
        self.pings().last.map(|(took, at)| (took, at.elapsed()))
    }

    /// How long frames take from the queue to the peer at present, with the way back.
    pub(crate) fn transit(&self) -> Duration {
        let pings = self.pings();
        let under_way = pings.open.front().map(Instant::elapsed);
        under_way.max(pings.last.map(|(took, _)| took)).unwrap_or_default()
    }

    /// Notes that a part of a frame has arrived.
    pub(crate) fn part_arrived(&self) {
        *self.last_part.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    pub(crate) fn since_last_part(&self) -> Option<Duration> {
        self.last_part.lock().unwrap_or_else(PoisonError::into_inner).map(|at| at.elapsed())
    }

    fn pings(&self) -> MutexGuard<'_, Pings> {
        self.pings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

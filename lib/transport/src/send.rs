//! Sends on a lane that was dialed: writes frames and pings, and reads the pongs.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};

use crate::Timeouts;
use crate::batch::Batch;
use crate::connect::LinkError;
use crate::counters::PeerCounters;
use crate::frame::{Decoder, Kind, PING_BYTES};
use crate::lane::Lane;
use crate::receive::{ReceiveEnd, read_some};
use crate::socket::Stream;

/// Payload that is written at once.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// The state of one connection.
pub(crate) struct Sender<'a> {
    pub(crate) lane: &'a Lane,
    pub(crate) counters: &'a PeerCounters,
    pub(crate) timeouts: &'a Timeouts,
    /// How long the system may take no bytes.
    pub(crate) write_stall: Duration,
    /// When the link came up.
    pub(crate) begun: Instant,
}

impl Sender<'_> {
    /// Runs until the connection fails.
    pub(crate) async fn run(&self, stream: Stream) -> LinkError {
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            biased;
            error = self.read_pongs(reader) => LinkError::Lost(error),
            error = self.write_frames(writer) => LinkError::Write(error),
        }
    }

    /// Writes queued frames in batches, and pings. A ping follows each large frame too, so that
    /// its time on the way is known.
    async fn write_frames(&self, mut stream: impl AsyncWrite + Unpin) -> io::Error {
        let Lane { queue, direct, .. } = self.lane;
        // The batch is kept for its buffer.
        let mut spare = Batch::default();
        let mut taken = Vec::new();
        let ping = sleep_until(self.begun);
        tokio::pin!(ping);
        loop {
            let large_since = queue.large_since();
            if !queue.begin(BATCH_BYTES_MAX, &mut taken) {
                // A caller is writing, and wakes this task if there is more to do.
                queue.woken().await;
                continue;
            }
            let mut batch = match direct.take_rest() {
                rest if rest.is_empty() => std::mem::take(&mut spare),
                rest => rest,
            };
            taken.drain(..).for_each(|payload| batch.push(Kind::Data, payload.parts()));
            // The clock is read second: a ping must not be older than the request for it.
            let is_wanted = self.lane.wants_ping.swap(false, Ordering::Acquire);
            let now = Instant::now();
            let is_due = ping.deadline() <= now;
            // Only the pong of a ping with the present time answers one that was asked for.
            let is_now = is_wanted || (is_due && large_since.is_none());
            for since in large_since.into_iter().chain(is_now.then_some(now)) {
                let since = since.max(self.begun);
                batch.push(Kind::Ping, &[Bytes::copy_from_slice(&encode_age(since - self.begun))]);
                self.lane.pinged(since);
            }
            if is_due {
                // Both lanes ping at the same moments, which saves wake-ups at both ends.
                let next = ping.deadline() + self.timeouts.ping_interval;
                ping.as_mut().reset(if next > now { next } else { now + self.timeouts.ping_interval });
            }
            if !batch.is_empty() {
                match batch.write(&mut stream, self.write_stall).await {
                    Ok(writes) => self.counters.writes.add(writes),
                    Err(error) => return error,
                }
            }
            spare = batch;
            if !queue.finish(self.counters) {
                tokio::select! {
                    () = queue.woken() => {}
                    () = &mut ping => {}
                }
            }
        }
    }

    /// Reads the acceptor's pongs. The link ends when there are none for long, or when the stream
    /// ends.
    async fn read_pongs(&self, mut stream: impl AsyncRead + Unpin) -> ReceiveEnd {
        let mut decoder = Decoder::new(0);
        loop {
            match read_some(&mut stream, &mut decoder, self.timeouts).await {
                Ok(0) => return ReceiveEnd::Closed,
                Ok(_) => {}
                Err(ended) => return ended,
            }
            loop {
                match decoder.next() {
                    Ok(Some(frame)) => self.handle_pong(&frame.payload),
                    Ok(None) => break,
                    Err(error) => return error.into(),
                }
            }
        }
    }

    fn handle_pong(&self, payload: &[u8]) {
        let age = payload.try_into().map(|age| Duration::from_nanos(u64::from_le_bytes(age)));
        // A pong that names a time in the future only shows that the peer reads.
        match age.ok().filter(|age| *age <= self.begun.elapsed()) {
            Some(age) => self.lane.ponged(self.begun + age),
            None => self.lane.progressed(),
        }
    }
}

/// The time of a ping since the link came up. Overflows after 584 years.
fn encode_age(age: Duration) -> [u8; PING_BYTES] {
    (age.as_nanos() as u64).to_le_bytes()
}

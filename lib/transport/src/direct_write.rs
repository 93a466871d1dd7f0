//! Writes to an idle link on the caller's own thread.
//!
//! Passing a frame to the link's task means waking a thread. On an idle machine that takes longer
//! than everything else between two nodes. So if the link is idle and has no TLS, the caller makes
//! the system call itself. It never blocks: what the socket does not take at once is left to the
//! task. Only one of them writes at a time ([`Queue::begin`]), which keeps the frames in order.
//!
//! For single frames a system call each is best. A stream of frames is better left to the task,
//! which batches what is queued while it writes. The time since the last frame distinguishes them.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::batch::Batch;
use crate::counters::PeerCounters;
use crate::frame::Kind;
use crate::queue::{Payload, Queue};

/// The caller writes at most this much. Copying more would keep it from its other work.
const DIRECT_BYTES_MAX: usize = 64 * 1024;
/// Frames that follow each other within this time are a stream. It is as long as a few system
/// calls, so a caller with longer gaps can afford to write.
const STREAM_GAP: Duration = Duration::from_micros(10);

/// Any thread may use it. It has a socket while a link without TLS is up. Otherwise it leaves all
/// writes to the task.
#[derive(Debug, Default)]
pub(crate) struct DirectWriter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    socket: Option<Arc<TcpStream>>,
    last_flush: Option<Instant>,
    taken: Vec<Payload>,
    /// The rest of an incomplete write, which the task has to write first.
    batch: Batch,
}

impl DirectWriter {
    pub(crate) fn open(&self, socket: Option<Arc<TcpStream>>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = State { socket, ..State::default() };
    }

    /// After this returns, no caller is writing.
    pub(crate) fn close(&self) {
        self.open(None);
    }

    /// The rest of a caller's incomplete write. Only the current writer may take it
    /// ([`Queue::begin`]).
    pub(crate) fn take_rest(&self) -> Batch {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).batch)
    }

    /// Writes what is queued, or wakes the task to do so.
    pub(crate) fn flush(&self, queue: &Queue, counters: &PeerCounters) {
        let Ok(mut state) = self.0.try_lock() else { return queue.wake() };
        let State { socket: Some(socket), last_flush, taken, batch } = &mut *state else {
            return queue.wake();
        };
        let now = Instant::now();
        let streaming = last_flush.replace(now).is_some_and(|last| now - last < STREAM_GAP);
        if streaming || !batch.is_empty() || queue.large_since().is_some() {
            return queue.wake();
        }
        // Another writer checks the queue again before it stops.
        if !queue.begin(DIRECT_BYTES_MAX, taken) {
            return;
        }
        taken.iter().for_each(|payload| batch.push(Kind::Data, payload.parts()));
        taken.clear();
        // After an error the task gets the same one, and closes the link.
        counters.writes.add(batch.try_write(socket).unwrap_or(0));
        let more = if batch.is_empty() { queue.finish(counters) } else { queue.abort() };
        if more {
            queue.wake();
        }
    }
}

/// A socket that [`DirectWriter`] writes to as well.
pub(crate) struct SharedSocket(pub(crate) Arc<TcpStream>);

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(cx))?;
            match self.0.try_read(buffer.initialize_unfilled()) {
                Ok(read) => {
                    buffer.advance(read);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(cx))?;
            match self.0.try_write_vectored(slices) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Never called: the socket is closed by dropping it.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

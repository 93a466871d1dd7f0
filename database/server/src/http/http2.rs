//! One client's HTTP/2 connection, served by one task.
//!
//! # How it works
//! The task works in *rounds*. Each round writes what it can, reads once, handles everything that
//! was read, and takes the responses that are ready. A call that needs no waiting is answered right
//! away. All others go to the member together, at the end of the round ([`MemberApi::hold`]), and
//! wait in one set ([`Calls::pending`]), which wakes this task once for all that become ready
//! together. So the batches grow with the load, while the system calls and wake-ups per call become
//! fewer.
//!
//! # No lost wake-ups
//! The task sleeps only after a round in which nothing happened ([`Http2Connection::poll`], and
//! nowhere else). What can happen next, and what wakes the task for it:
//!
//! | event | woken by |
//! |---|---|
//! | the socket can take bytes | the socket: the round tried to write all that could be sent |
//! | the client sends something, or widens a window | the socket: the round read until there was nothing |
//! | a response, a watch output or a piece is ready | the pending set: the round polled it until nothing was ready |
//! | a slow client has read enough of a stream | nothing needs to: only a write makes that room, and a round that wrote is followed by another |
//! | the deadline of a call passes | the deadline timer: the round polled it last |
//! | the client has been silent for long | the keep-alive timer |
//!
//! While the output buffer is full ([`Connection::is_full`](synod_grpc::Connection::is_full))
//! nothing is read or taken from the pending set, and the task waits for the socket.
//!
//! # What a client can cost
//! The bounds of [`synod_grpc::limits`] and [`Limits`](crate::api::Limits). A client that reads no
//! responses stops its own streams
//! ([`Limits::send_buffer_bytes_max`](crate::api::Limits::send_buffer_bytes_max)); a silent one is
//! pinged. Work for a stream that was reset is dropped when it is done; the member bounds how long
//! that takes.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use synod_grpc::{Connection, Event, Wire};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::calls::{Calls, Completed};
use super::dispatch::Dispatch;
use crate::member_api::{Credentials, MemberApi};

/// Rounds in a row before other tasks get their turn.
const ROUNDS_MAX: u32 = 16;
/// How long a client may take to read the last bytes, which can say what it did wrong.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// An HTTP/2 connection with its calls.
pub struct Http2Connection<B: MemberApi, S> {
    pub(super) wire: Wire<S>,
    pub(super) calls: Calls<B>,
    /// The events that were read from the socket, and are not handled yet.
    events: VecDeque<Event>,
    /// Whether the client was told to go away, because the server stops or the member is stalled.
    is_stopping: bool,
    pub(super) keep_alive_timer: Pin<Box<Sleep>>,
    /// [`Wire::signs_of_life`] when the timer fired last.
    signs_seen: u64,
    /// Whether a ping was sent when the timer fired last.
    is_pinged: bool,
}

impl<B: MemberApi, S: AsyncRead + AsyncWrite + Unpin> Http2Connection<B, S> {
    /// Creates the server's side of a connection. `read` has the bytes that were already read from
    /// the stream. `credentials` are those of all calls that bring none of their own.
    pub fn new(dispatch: Arc<Dispatch<B>>, stream: S, read: BytesMut, credentials: Credentials) -> Self {
        let limits = &dispatch.edge.limits;
        let http = Connection::server(synod_grpc::Limits {
            streams_max: limits.streams_max,
            header_list_bytes_max: limits.header_bytes_max,
            stream_window_bytes: limits.stream_window_bytes,
            connection_window_bytes: limits.connection_window_bytes,
        });
        Http2Connection {
            wire: Wire::new(stream, http, read),
            keep_alive_timer: Box::pin(sleep(limits.keep_alive_interval)),
            calls: Calls::new(dispatch, credentials),
            events: VecDeque::new(),
            is_stopping: false,
            signs_seen: 0,
            is_pinged: false,
        }
    }

    /// Serves until the client leaves, breaks the protocol or stays silent, or until all calls are
    /// answered after the server's shutdown.
    ///
    /// # Errors
    /// The reason why the connection did not end cleanly.
    pub async fn run(mut self) -> io::Result<()> {
        let mut result = self.wire.receive(&mut self.events);
        if result.is_ok() {
            // The task needs no budget from tokio, because `ROUNDS_MAX` bounds what one poll does.
            result = tokio::task::unconstrained(std::future::poll_fn(|cx| self.poll(cx))).await;
        }
        let is_violation = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
        if result.is_ok() || is_violation {
            // The client may never read the last bytes.
            let _ = timeout(CLOSE_TIMEOUT, self.close(is_violation)).await;
        }
        result
    }

    /// Writes the remaining output, and shuts the stream down. `is_sending` says that the client
    /// may still be sending; its input is then read to the end.
    async fn close(mut self, is_sending: bool) -> io::Result<()> {
        std::future::poll_fn(|cx| self.wire.poll_write(cx)).await?;
        let mut stream = self.wire.into_stream();
        stream.shutdown().await?;
        // A socket that is closed with unread input resets the connection, and the client may lose
        // what was written to it.
        let mut ignored = [0; 4096];
        while is_sending && stream.read(&mut ignored).await? > 0 {}
        Ok(())
    }

    /// Runs rounds until one in which nothing happens, or yields after [`ROUNDS_MAX`]. It is ready
    /// when the connection has ended.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..ROUNDS_MAX {
            let mut happened = match self.wire.poll_write_once(cx)? {
                Poll::Ready(_) if self.is_stopping && self.wire.http.is_done() => return Poll::Ready(Ok(())),
                Poll::Ready(is_more) => is_more,
                Poll::Pending => false,
            };
            if !self.wire.http.is_full() {
                match self.wire.poll_read(cx, &mut self.events)? {
                    Poll::Ready(0) => return Poll::Ready(Ok(())),
                    Poll::Ready(_) => happened = true,
                    Poll::Pending => {}
                }
                happened |= self.handle_events(cx);
            }
            if !happened && self.poll_keep_alive(cx)?.is_pending() {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Handles what was read, then streams that have room again, then what is ready. Returns
    /// whether there was anything.
    fn handle_events(&mut self, cx: &mut Context<'_>) -> bool {
        let Http2Connection { wire, calls, events, .. } = self;
        let backend = Arc::clone(&calls.dispatch.edge.backend);
        // The member may batch the requests of this round, until this guard is dropped.
        let hold = Hold::new(&*backend);
        let mut happened = false;
        while let Some(event) = events.pop_front() {
            happened = true;
            calls.handle_event(&mut wire.http, event);
        }
        while let Some(stream) = wire.http.next_with_room() {
            happened = true;
            calls.resume(&mut wire.http, stream);
        }
        while !wire.http.is_full()
            && let Poll::Ready(Some(completed)) = calls.pending.poll_next_unpin(cx)
        {
            happened = true;
            if let Completed::Shutdown = completed {
                self.is_stopping = true;
                wire.http.go_away();
            }
            calls.handle_completed(&mut wire.http, completed);
        }
        self.is_stopping |= calls.is_sent_away;
        happened |= calls.poll_deadlines(&mut wire.http, cx);
        drop(hold);
        // The cache of encoded watch events lasts for one round.
        calls.encoded.clear();
        happened
    }

    /// Is ready when the timer has fired. It then pings a client that was silent since the last
    /// time, and fails if a client did not answer the last ping.
    fn poll_keep_alive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.keep_alive_timer.as_mut().poll(cx));
        let limits = &self.calls.dispatch.edge.limits;
        let signs = self.wire.signs_of_life();
        let is_silent = self.signs_seen == signs;
        self.signs_seen = signs;
        if is_silent && self.is_pinged {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client did not answer a ping",
            )));
        }

        // This resets the count of frames that request nothing, whose bound stops a flood of them.
        self.wire.http.tick();
        self.is_pinged = is_silent;
        let mut wait = limits.keep_alive_interval;
        if is_silent {
            self.wire.http.ping(*b"areyouok");
            wait = limits.keep_alive_timeout;
        }
        self.keep_alive_timer.as_mut().reset(Instant::now() + wait);
        Poll::Ready(Ok(()))
    }
}

/// Calls [`MemberApi::release`] when dropped.
struct Hold<'b, B: MemberApi>(&'b B);

impl<'b, B: MemberApi> Hold<'b, B> {
    fn new(backend: &'b B) -> Self {
        backend.hold();
        Hold(backend)
    }
}

impl<B: MemberApi> Drop for Hold<'_, B> {
    fn drop(&mut self) {
        self.0.release();
    }
}

//! Runs a connection on a tokio stream, with one buffer for reading and one for writing. It does
//! nothing unless it is polled.

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

use crate::connection::{Connection, Event};

/// The first size of the read buffer.
const READ_BYTES_MIN: usize = 4 * 1024;
/// Its largest size. It doubles whenever a read fills it.
const READ_BYTES_MAX: usize = 64 * 1024;
/// A larger output buffer is freed once it is written.
const OUTPUT_BYTES_KEPT: usize = 64 * 1024;

/// A connection with its stream.
#[derive(Debug)]
pub struct Wire<S> {
    stream: S,
    /// The connection.
    pub http: Connection,
    input: BytesMut,
    read_bytes: usize,
    /// Something was written and not flushed.
    unflushed: bool,
    /// The stream did not take all bytes.
    is_blocked: bool,
    /// How often the stream took bytes again after that.
    unblocked: u64,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// `input` was read from the stream before.
    pub fn new(stream: S, http: Connection, input: BytesMut) -> Self {
        Wire {
            stream,
            http,
            input,
            read_bytes: READ_BYTES_MIN,
            unflushed: false,
            is_blocked: false,
            unblocked: 0,
        }
    }

    /// Handles the bytes that were read before.
    ///
    /// # Errors
    /// See [`Wire::poll_read`].
    pub fn receive(&mut self, events: &mut VecDeque<Event>) -> io::Result<()> {
        self.http
            .receive(&mut self.input, events)
            .map_err(|failure| io::Error::new(io::ErrorKind::InvalidData, failure))
    }

    /// Reads once, and returns the number of bytes; 0 at the end of the stream.
    ///
    /// # Errors
    /// The stream's error, or `InvalidData` with a [`Failure`](crate::Failure). Then the output
    /// must still be written.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        events: &mut VecDeque<Event>,
    ) -> Poll<io::Result<usize>> {
        // Frames are handled as a whole, so the rest of one must fit.
        let lacking = self.http.wanted_bytes(&self.input).saturating_sub(self.input.len());
        self.input.reserve(self.read_bytes.max(lacking));
        let room = self.input.capacity() - self.input.len();
        let read = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(cx))?;
        if read == room {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        }
        if read > 0 {
            self.receive(events)?;
        }
        Poll::Ready(Ok(read))
    }

    /// Writes until nothing is left that can be sent now.
    ///
    /// # Errors
    /// The stream's.
    pub fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while ready!(self.poll_write_once(cx))? {}
        Poll::Ready(Ok(()))
    }

    /// Fills the output buffer and writes it. Ready once all of it is written, with whether there
    /// is more to send.
    ///
    /// # Errors
    /// The stream's.
    pub fn poll_write_once(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        self.http.drain();
        let output = self.http.output();
        while !output.is_empty() {
            let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(cx, output)? else {
                self.is_blocked = true;
                return Poll::Pending;
            };
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            output.advance(written);
            self.unflushed = true;
            self.unblocked += u64::from(std::mem::take(&mut self.is_blocked));
        }
        if self.unflushed {
            if output.capacity() > OUTPUT_BYTES_KEPT {
                *output = BytesMut::new();
            } else {
                output.clear();
            }
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(self.http.may_drain()))
    }

    /// Grows while the peer is alive: with received frames, and when the stream takes bytes again
    /// after it was blocked.
    pub fn signs_of_life(&self) -> u64 {
        self.http.frames() + self.unblocked
    }

    /// The stream, after the end of the connection.
    pub fn into_stream(self) -> S {
        self.stream
    }
}

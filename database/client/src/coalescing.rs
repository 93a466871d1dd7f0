//! Sends the head and the body of a small request in one packet.
//!
//! hyper queues a body only after the connection's task has taken the head. That task would write
//! the head at once, and the server would wake twice. So it first lets the other tasks run.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The type of a frame with the head of a request.
const HEADERS: u8 = 1;
/// The flags of a head that is complete and does not end its stream, so that a body follows.
const END_HEADERS: u8 = 4;

/// A stream of HTTP/2 that yields once before it writes a lone head.
pub struct Coalescing<S> {
    stream: S,
    /// Set from the yield until a write completes.
    has_yielded: bool,
}

impl<S> Coalescing<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, has_yielded: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if is_lone_head(buf) && !self.has_yielded {
            self.has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        if written.is_ready() {
            self.has_yielded = false;
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Whether the bytes are exactly one frame, with a complete head whose body is still to come.
fn is_lone_head(bytes: &[u8]) -> bool {
    // The header of a frame has its length in three bytes, its type, its flags and its stream.
    let [0, high, low, HEADERS, END_HEADERS, _, _, _, _, fields @ ..] = bytes else { return false };
    fields.len() == usize::from(u16::from_be_bytes([*high, *low]))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[test]
    fn only_a_lone_head_waits_and_only_once() {
        let head: &[u8] = &[0, 0, 1, HEADERS, END_HEADERS, 0, 0, 0, 1, 0x83];
        let (whole, mut stream) = (&[head, &[0; 9]].concat()[..], Coalescing::new(Vec::new()));
        let written =
            [whole, head, whole, head, head].map(|bytes| stream.write(bytes).now_or_never().is_some());
        assert_eq!(written, [true, false, true, false, true]);
        assert_eq!(stream.stream, [whole, whole, head].concat());
    }
}

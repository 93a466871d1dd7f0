//! Distinguishes HTTP/2 from HTTP/1.1 by a client's first bytes.
//!
//! HTTP/2 begins with a fixed preface, and no HTTP/1.1 request shares more than a few bytes of it.
//! So the protocol is known as soon as a byte differs, or the whole preface has come. The bytes are
//! replayed to the next reader.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use synod_grpc::frame::PREFACE;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The first byte of every TLS connection, and of no HTTP request.
pub const TLS_HANDSHAKE: u8 = 0x16;
/// The number of kept bytes at which [`Replay::poll_end`] stops reading ahead.
const AHEAD_BYTES_MAX: usize = 4 * 1024;

/// A connection of any kind. One type for all of them lets the compiler build HTTP once, and costs
/// an indirect call for each system call.
pub type Stream = Box<dyn Io>;

pub trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Io for S {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
}

/// Reads until the protocol is known; `None` if the client closes the connection before.
pub async fn sniff<S: AsyncRead + Unpin>(mut stream: S) -> io::Result<Option<(Protocol, Replay<S>)>> {
    let mut read = BytesMut::with_capacity(PREFACE.len());
    loop {
        let mut limited = (&mut stream).take((PREFACE.len() - read.len()) as u64);
        if limited.read_buf(&mut read).await? == 0 {
            return Ok(None);
        }
        let protocol = if read[..] == *PREFACE {
            Protocol::Http2
        } else if read[0] == TLS_HANDSHAKE {
            let why = "it speaks TLS, which this address does not: its endpoint must begin with http://";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        } else if !PREFACE.starts_with(&read) {
            Protocol::Http1
        } else {
            continue;
        };
        return Ok(Some((protocol, Replay { read, stream })));
    }
}

/// A stream whose first bytes were read already, and are read again.
pub struct Replay<S> {
    read: BytesMut,
    stream: S,
}

impl<S> Replay<S> {
    /// The stream, and the bytes that were read of it.
    pub fn into_parts(self) -> (S, BytesMut) {
        (self.stream, self.read)
    }

    /// The stream, for writing.
    pub fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Ready when the input has ended or failed. Bytes that come before are kept for the next read,
    /// which must be in the same task.
    pub fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()>
    where
        S: AsyncRead + Unpin,
    {
        if self.read.len() < AHEAD_BYTES_MAX {
            match ready!(pin!(self.stream.read_buf(&mut self.read)).poll(cx)) {
                Ok(0) | Err(_) => return Poll::Ready(()),
                Ok(_) => cx.waker().wake_by_ref(),
            }
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Replay<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read.has_remaining() {
            let length = self.read.len().min(buf.remaining());
            buf.put_slice(&self.read[..length]);
            self.read.advance(length);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The protocol that `sent` begins, and what is read after.
    fn sniffed(sent: &[u8]) -> Option<(Protocol, Vec<u8>)> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (protocol, mut replay) = sniff(sent).await.unwrap()?;
            let mut read = Vec::new();
            replay.read_to_end(&mut read).await.unwrap();
            Some((protocol, read))
        })
    }

    #[test]
    fn the_preface_means_http2_and_anything_else_http1_and_no_byte_is_lost() {
        let http2 = [PREFACE, b"frames"].concat();
        assert_eq!(sniffed(&http2), Some((Protocol::Http2, http2.clone())));
        for other in
            [&b"GET /health HTTP/1.1\r\n\r\n"[..], b"PRI * HTTP/2.0\r\n\r\nXX", b"PUT / HTTP/1.1\r\n"]
        {
            assert_eq!(sniffed(other), Some((Protocol::Http1, other.to_vec())));
        }
        let refused = futures_util::FutureExt::now_or_never(sniff(&b"\x16\x03"[..])).unwrap().err();
        assert_eq!(refused.unwrap().kind(), io::ErrorKind::InvalidData, "TLS is no request");
        for half in 0..PREFACE.len() {
            assert_eq!(sniffed(&PREFACE[..half]), None, "{half} bytes of the preface tell nothing");
        }
    }
}

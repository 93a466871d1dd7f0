//! Checks that the other end of a connection speaks HTTP/2.
//!
//! An accepted connection proves little: the kernel accepts connections for a process that hangs,
//! and ports of other services accept them too. A server's first frame is SETTINGS (RFC 9113,
//! section 3.4), and it is sent without a request. So a connection is ready when that frame has
//! arrived. Until then the server has read nothing, and the request can still go to another
//! endpoint. A member that is stalled sends GOAWAY instead, with the reason.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use synod_transport::explain_tls;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// Length of a frame's header.
const HEAD_BYTES: usize = 9;
/// Offset of the frame type in the header.
const TYPE_OFFSET: usize = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
/// The first two bytes of a TLS alert.
const TLS_ALERT: u8 = 21;
const TLS_MAJOR_VERSION: u8 = 3;
/// Where the reason begins in a GOAWAY frame, and the most bytes that are kept of one.
const REASON_BYTES: std::ops::Range<usize> = HEAD_BYTES + 8..512;

/// A stream whose first bytes are checked as they are read.
pub struct Http2Check<S> {
    stream: S,
    /// The first bytes from the server.
    received: Vec<u8>,
    /// Where the verdict goes; `None` once it is sent.
    result: Option<oneshot::Sender<Result<(), String>>>,
}

/// Wraps a stream. The receiver gets the result: whether the server speaks HTTP/2, or why not.
pub fn watch<S>(stream: S) -> (Http2Check<S>, oneshot::Receiver<Result<(), String>>) {
    let (result, receiver) = oneshot::channel();
    (Http2Check { stream, received: Vec::new(), result: Some(result) }, receiver)
}

impl<S> Http2Check<S> {
    /// Takes the result of a read, in which no bytes mean the end of the stream. Sends the verdict
    /// as soon as there is one.
    fn check(&mut self, read: Result<&[u8], &io::Error>) {
        let verdict = match read {
            Ok(bytes) => {
                self.received.extend(bytes.iter().take(REASON_BYTES.end - self.received.len()));
                if !bytes.is_empty() && self.received.len() < HEAD_BYTES {
                    return;
                }
                judge(&self.received)
            }
            // A server resets a connection that it closes with unread data.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => judge(&self.received),
            Err(error) => Err(explain_tls(error)),
        };
        if let Some(result) = self.result.take() {
            // The receiver may be gone.
            let _ = result.send(verdict);
        }
    }
}

/// tonic may give up before a whole frame header was read.
impl<S> Drop for Http2Check<S> {
    fn drop(&mut self) {
        if let Some(result) = self.result.take() {
            let _ = result.send(judge(&self.received));
        }
    }
}

/// Judges the first bytes. Fewer than a frame header means that no more will come.
fn judge(received: &[u8]) -> Result<(), String> {
    let problem = match received {
        [] => {
            "it closed the connection without a word: is this a URL for clients, and does it want https://?"
        }
        [b'H', b'T', b'T', b'P', ..] => "it speaks HTTP/1 and not gRPC: is this a URL for clients?",
        // A TLS alert: the answer to something that is not TLS.
        [TLS_ALERT, TLS_MAJOR_VERSION, ..] => {
            "it speaks TLS: write https:// before the endpoint, or name its authority with --cacert"
        }
        _ if received.len() >= HEAD_BYTES && received[TYPE_OFFSET] == SETTINGS => return Ok(()),
        _ if received.len() > REASON_BYTES.start && received[TYPE_OFFSET] == GOAWAY => {
            let reason = String::from_utf8_lossy(&received[REASON_BYTES.start..]);
            // The reason may name keys with escapes, which must stay as an operator has to type them.
            return Err(format!("it refuses the connection: {}", reason.replace(char::is_control, " ")));
        }
        _ => "it does not speak gRPC: is this a URL for clients?",
    };
    Err(problem.to_owned())
}

impl<S: AsyncRead + Unpin> AsyncRead for Http2Check<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if self.result.is_some()
            && let Poll::Ready(read) = &read
        {
            self.check(read.as_ref().map(|()| &buf.filled()[before..]));
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Http2Check<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

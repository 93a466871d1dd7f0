//! A minimal HTTP/2 client for behaviour that client libraries do not allow: it sends single
//! frames, and tracks the connection's flow control itself. It shares no code with the server's
//! HTTP/2, so that a mistake there is not repeated here.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::{Buf as _, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
/// The initial flow control window (RFC 9113, section 6.9.2).
const FIRST_WINDOW_BYTES: i64 = 65_535;
/// The largest window (RFC 9113, section 6.9.1).
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;
const INITIAL_WINDOW_SIZE: u16 = 4;
const ACKNOWLEDGED: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;
/// How long connecting may take.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// Kinds of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Data,
    Headers,
    /// RST_STREAM.
    Reset,
    /// An acknowledged PING.
    Pong,
    GoAway,
    /// Anything else. [`Http2`] has answered it if necessary.
    Other,
}

/// A frame that was received.
#[derive(Clone, Debug)]
pub struct Frame {
    pub kind: Kind,
    pub stream: u32,
    /// Whether it ends the stream.
    pub is_last: bool,
    /// Length of its payload.
    pub bytes: usize,
}

/// A connection.
#[derive(Debug)]
pub struct Http2 {
    socket: TcpStream,
    input: BytesMut,
    /// Size of the read buffer: idle clients use little memory.
    read_bytes: usize,
    next_stream: u32,
    /// The token that is sent with each call, unless it is empty.
    pub token: String,
    /// The connection's send window, in bytes. The windows of streams are not tracked.
    pub credit_bytes: i64,
}

impl Http2 {
    /// Connects. With `is_wide` the peer's windows are opened to their maximum at once. They are
    /// never updated.
    pub async fn connect(address: SocketAddr, is_wide: bool) -> anyhow::Result<Self> {
        let socket = tokio::time::timeout(CONNECT_MAX, TcpStream::connect(address)).await??;
        socket.set_nodelay(true)?;
        let mut first = PREFACE.to_vec();
        if is_wide {
            let [high, low] = INITIAL_WINDOW_SIZE.to_be_bytes();
            let setting = [&[high, low][..], &WINDOW_BYTES_MAX.to_be_bytes()].concat();
            first.extend(frame(4, 0, 0, &setting));
            let more = WINDOW_BYTES_MAX - u32::try_from(FIRST_WINDOW_BYTES).expect("it fits");
            first.extend(frame(8, 0, 0, &more.to_be_bytes()));
        } else {
            first.extend(frame(4, 0, 0, &[]));
        }
        let mut http = Self {
            socket,
            input: BytesMut::new(),
            read_bytes: if is_wide { 64 << 10 } else { 512 },
            next_stream: 1,
            token: String::new(),
            credit_bytes: FIRST_WINDOW_BYTES,
        };
        http.socket.write_all(&first).await?;
        Ok(http)
    }

    /// Begins a call and returns its stream.
    pub async fn call(&mut self, path: &str) -> anyhow::Result<u32> {
        let stream = self.next_stream;
        self.next_stream += 2;
        self.socket.write_all(&frame(1, END_HEADERS, stream, &head(path, &self.token))).await?;
        Ok(stream)
    }

    /// Sends one request on a stream and ends it.
    pub async fn ask(&mut self, stream: u32, request: &impl Message) -> anyhow::Result<()> {
        self.send(frame(0, END_STREAM, stream, &message(request))).await
    }

    /// Sends messages and resets the stream in one write, so that the peer sees both at once.
    pub async fn send_and_cancel(&mut self, stream: u32, messages: &[u8]) -> anyhow::Result<()> {
        let reset = frame(3, 0, stream, &CANCEL.to_be_bytes());
        self.credit_bytes -= i64::try_from(messages.len())?;
        self.send([frame(0, 0, stream, messages), reset].concat()).await
    }

    pub async fn ping(&mut self) -> anyhow::Result<()> {
        self.send(frame(6, 0, 0, &[0; 8])).await
    }

    async fn send(&mut self, bytes: Vec<u8>) -> anyhow::Result<()> {
        self.socket.write_all(&bytes).await.context("the connection broke")
    }

    /// The next frame. Settings and pings are acknowledged.
    pub async fn next(&mut self) -> anyhow::Result<Frame> {
        loop {
            if let Some((frame, answer)) = self.take() {
                if let Some(answer) = answer {
                    self.send(answer).await?;
                }
                return Ok(frame);
            }
            self.input.reserve(self.read_bytes);
            if self.socket.read_buf(&mut self.input).await? == 0 {
                bail!("the connection has ended");
            }
        }
    }

    /// Reads some bytes without parsing them.
    pub async fn read_some(&mut self) -> anyhow::Result<usize> {
        self.input.clear();
        self.input.reserve(self.read_bytes);
        Ok(self.socket.read_buf(&mut self.input).await?)
    }

    /// Resets the connection, so that data in flight is lost.
    pub fn drop_dead(self) {
        // If this fails, the connection is closed in the ordinary way.
        let _ = self.socket.set_zero_linger();
    }

    /// Parses a complete frame from the buffer. Returns it with its acknowledgement, if it needs
    /// one.
    fn take(&mut self) -> Option<(Frame, Option<Vec<u8>>)> {
        let head = self.input.get(..HEAD_BYTES)?;
        let bytes = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        let (kind, flags) = (head[3], head[4]);
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]) & WINDOW_BYTES_MAX;
        if self.input.len() < HEAD_BYTES + bytes {
            return None;
        }
        self.input.advance(HEAD_BYTES);
        let content = self.input.split_to(bytes).freeze();
        let is_first = flags & ACKNOWLEDGED == 0;
        let mut answer = None;
        let kind = match kind {
            0 => Kind::Data,
            1 => Kind::Headers,
            3 => Kind::Reset,
            4 if is_first => {
                answer = Some(frame(4, ACKNOWLEDGED, 0, &[]));
                Kind::Other
            }
            6 if is_first => {
                answer = Some(frame(6, ACKNOWLEDGED, 0, &content));
                Kind::Other
            }
            6 => Kind::Pong,
            7 => Kind::GoAway,
            8 if stream == 0 => {
                self.credit_bytes += i64::from(number(&content));
                Kind::Other
            }
            _ => Kind::Other,
        };
        let is_last = matches!(kind, Kind::Data | Kind::Headers) && flags & END_STREAM != 0;
        Some((Frame { kind, stream, is_last, bytes }, answer))
    }
}

/// Encodes a message with gRPC's length prefix.
pub fn message(message: &impl Message) -> Vec<u8> {
    let content = message.encode_to_vec();
    let length = u32::try_from(content.len()).expect("questions are short");
    [&[0][..], &length.to_be_bytes(), &content].concat()
}

fn number(content: &Bytes) -> u32 {
    content.get(..4).map_or(0, |bytes| u32::from_be_bytes(bytes.try_into().expect("four bytes")))
}

fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).expect("frames are short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// Encodes the header of a call with HPACK: entries of the static table where possible, and
/// uncompressed strings.
fn head(path: &str, token: &str) -> Vec<u8> {
    let text = |text: &str| {
        let length = u8::try_from(text.len()).expect("texts are short");
        [&[length], text.as_bytes()].concat()
    };
    let token = if token.is_empty() { Vec::new() } else { [vec![0x00], text("token"), text(token)].concat() };
    [
        // Indexed: ":method: POST", ":scheme: http".
        vec![0x83, 0x86],
        // Indexed names: ":path", ":authority", "content-type".
        [vec![0x04], text(path)].concat(),
        [vec![0x01], text("localhost")].concat(),
        [vec![0x0f, 0x10], text("application/grpc")].concat(),
        [vec![0x00], text("te"), text("trailers")].concat(),
        token,
    ]
    .concat()
}

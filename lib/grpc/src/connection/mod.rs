//! An HTTP/2 connection (RFC 9113) for gRPC, as a state machine.
//!
//! # How it works
//! [`Connection::receive`] turns received bytes into [`Event`]s. Responses and calls are written
//! into one buffer, [`Connection::output`]. The owner of the socket writes it after it has handled
//! all events, so all that is ready leaves in one write. Nothing blocks: data that exceeds a window
//! waits in its stream's queue, until [`Connection::drain`] finds room in the window and in the
//! buffer. Received data counts against our windows until [`Connection::release`], or the end of
//! its stream.
//!
//! # Guarantees
//! - The events do not depend on how the input is split into reads.
//! - No input causes a panic, or makes the connection hold more than [`Limits`], the
//!   constants of [`limits`](crate::limits) and the queues of the streams.
//! - Windows are respected in both directions (section 5.2), also when the peer changes them while
//!   streams are open (section 6.9.2).
//! - No bytes of the connection's window are lost, however its streams end. Each byte is free, or
//!   released and not announced yet, or held by an open stream. All streams end in
//!   `Connection::close`, which releases what they held.
//! - A message that fits into the windows is encoded straight into the output. Its header is a few
//!   bytes once its fields are in the compression tables.
//!
//! # Requirements
//! The owner releases each byte that it takes, and drops its state of a stream that was reset.
//! After a [`Failure`] it writes the output, which ends with GOAWAY, and closes the socket. It
//! calls [`Connection::tick`] every few seconds.
//!
//! # What it costs
//! A lookup in a tree of streams for each frame, and allocations only for messages that do not
//! arrive or leave in one piece.
//!
//! # Left out
//! Priorities (section 5.3, deprecated), server push (refused), compression of sent messages,
//! padding of sent frames, and any HTTP that probes do not need.

mod flood_guard;
mod receive;
mod send;
mod stream;

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};

use crate::frame::{self, Code, WINDOW_BYTES_DEFAULT, setting};
use crate::head::{Request, Response};
use crate::hpack::{Block, Decoder, Encoder};
use crate::limits::{Limits, OUTPUT_BYTES_MAX};
use crate::status::End;
use flood_guard::FloodGuard;
use receive::PartialBlock;
use stream::Stream;

pub use send::CallHead;

/// The id of a stream.
pub type StreamId = u32;

/// The payload of a PING after GOAWAY. When it is answered, the peer has seen the GOAWAY.
const GOAWAY_PING: [u8; 8] = *b"lastcall";

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It responds to calls.
    Server,
    /// It makes calls.
    Client,
}

/// Something that the peer has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The header of a request.
    Request {
        /// Its stream.
        stream: StreamId,
        /// The fields.
        request: Request,
        /// The peer's side of the stream has ended.
        ended: bool,
    },
    /// The header of a response.
    Response {
        /// Its stream.
        stream: StreamId,
        /// The fields.
        response: Response,
        /// The peer's side of the stream has ended.
        ended: bool,
    },
    /// Data of a stream. The owner has to release it with [`Connection::release`].
    Data {
        /// The stream.
        stream: StreamId,
        /// The bytes.
        data: Bytes,
        /// The peer's side of the stream has ended.
        ended: bool,
    },
    /// The trailer of a response.
    End {
        /// The stream.
        stream: StreamId,
        /// The end of the call, if the trailer has one.
        end: Option<End>,
    },
    /// A stream was reset, by the peer or because of its error.
    Reset {
        /// The stream.
        stream: StreamId,
        /// The reason.
        code: Code,
    },
    /// The response to our PING.
    Pong([u8; 8]),
    /// The peer accepts no more streams.
    GoAway {
        /// The last stream that it may have handled.
        last_stream: StreamId,
        /// The reason.
        code: Code,
    },
}

/// A protocol error of the peer that ends the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// The code that is sent to the peer.
    pub code: Code,
    /// The reason, for our log.
    pub reason: &'static str,
}

impl Failure {
    const fn protocol(reason: &'static str) -> Self {
        Failure { code: Code::PROTOCOL_ERROR, reason }
    }
}

/// One end of an HTTP/2 connection. The [module](self) describes its use.
#[derive(Debug)]
pub struct Connection {
    role: Role,
    limits: Limits,
    decoder: Decoder,
    encoder: Encoder,
    streams: BTreeMap<StreamId, Stream>,
    /// The highest stream that the peer has opened.
    last_peer_stream: StreamId,
    /// The next stream that we open.
    next_stream: StreamId,
    /// Bytes that we may send on all streams together.
    send_window: i64,
    /// Bytes that the peer may send on all streams together.
    receive_window: i64,
    /// Released bytes that were not announced to the peer.
    released: u32,
    /// The peer's settings.
    peer: Peer,
    /// An incomplete header block.
    partial: Option<PartialBlock>,
    /// Missing bytes of the preface.
    preface_left: usize,
    output: BytesMut,
    /// Streams with queued data, which take turns.
    waiting: VecDeque<StreamId>,
    /// See [`Connection::next_with_room`].
    with_room: Vec<StreamId>,
    /// The header blocks of every successful response.
    answer_head: Block,
    answer_end: Block,
    guard: FloodGuard,
    reads: u64,
    frames: u64,
    shutdown: Shutdown,
    failed: bool,
    /// The peer has acknowledged our settings.
    has_acknowledged: bool,
}

#[derive(Debug)]
struct Peer {
    stream_window_bytes: i64,
    streams_max: u32,
    /// Its first SETTINGS frame has arrived.
    has_settings: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    No,
    /// GOAWAY was sent. The peer may open more streams until it has seen that.
    Announced,
    /// The peer has seen it. No more streams are accepted.
    Acknowledged,
}

impl Connection {
    /// The server's end. The input begins with the client's preface.
    pub fn server(limits: Limits) -> Self {
        Connection::new(Role::Server, limits)
    }

    /// The client's end. The output begins with the preface.
    pub fn client(limits: Limits) -> Self {
        Connection::new(Role::Client, limits)
    }

    fn new(role: Role, limits: Limits) -> Self {
        let mut output = BytesMut::with_capacity(4 * 1024);
        let mut settings = vec![
            (setting::INITIAL_WINDOW_SIZE, limits.stream_window_bytes),
            (setting::MAX_HEADER_LIST_SIZE, limits.header_list_bytes_max),
        ];
        match role {
            Role::Server => settings.push((setting::MAX_CONCURRENT_STREAMS, limits.streams_max)),
            Role::Client => {
                output.extend_from_slice(frame::PREFACE);
                settings.push((setting::ENABLE_PUSH, 0));
            }
        }
        frame::put_settings(&mut output, &settings);
        let wider = limits.connection_window_bytes.saturating_sub(WINDOW_BYTES_DEFAULT);
        if wider > 0 {
            frame::put_number(&mut output, frame::kind::WINDOW_UPDATE, 0, wider);
        }
        Connection {
            role,
            decoder: Decoder::default(),
            encoder: Encoder::default(),
            streams: BTreeMap::new(),
            last_peer_stream: 0,
            next_stream: 1,
            send_window: WINDOW_BYTES_DEFAULT.into(),
            receive_window: i64::from(WINDOW_BYTES_DEFAULT) + i64::from(wider),
            released: 0,
            peer: Peer {
                stream_window_bytes: WINDOW_BYTES_DEFAULT.into(),
                streams_max: u32::MAX,
                has_settings: false,
            },
            partial: None,
            preface_left: if role == Role::Server { frame::PREFACE.len() } else { 0 },
            output,
            waiting: VecDeque::new(),
            with_room: Vec::new(),
            answer_head: Block::default(),
            answer_end: Block::default(),
            guard: FloodGuard::default(),
            reads: 0,
            frames: 0,
            shutdown: Shutdown::No,
            failed: false,
            has_acknowledged: false,
            limits,
        }
    }

    /// The bytes to be written. The owner removes them from the front.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    /// Whether the output is full. Then a server should read and answer nothing.
    pub fn is_full(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES_MAX
    }

    /// The number of received frames. While it grows, the peer is alive.
    pub fn frames(&self) -> u64 {
        self.frames
    }

    /// The number of open streams.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Whether a stream is open.
    pub fn has(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    /// Bytes of a stream that wait for room in a window or in the output.
    pub fn queued_bytes(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.queued_bytes)
    }

    /// Makes [`Connection::next_with_room`] return the stream once, as soon as fewer than `bytes`
    /// of it are queued.
    pub fn want_room(&mut self, id: StreamId, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.queued_bytes < bytes {
            self.with_room.push(id);
        } else {
            stream.room_wanted = Some(bytes);
        }
    }

    /// A stream that has the room that [`Connection::want_room`] requested.
    pub fn next_with_room(&mut self) -> Option<StreamId> {
        self.with_room.pop()
    }

    /// Received bytes that were not released. The connection's window is smaller by as much.
    pub fn held_bytes(&self) -> usize {
        let window = self.limits.connection_window_bytes.max(WINDOW_BYTES_DEFAULT);
        (i64::from(window) - i64::from(self.released) - self.receive_window).max(0) as usize
    }

    /// Whether another stream can be opened: there is an id left, and the peer allows it.
    pub fn may_open(&self) -> bool {
        self.next_stream <= u32::MAX >> 1
            && self.shutdown == Shutdown::No
            && self.streams.len() < self.peer.streams_max as usize
    }

    /// The owner calls this every few seconds. It resets the count of idle frames, see
    /// [`IDLE_FRAMES_MAX`](crate::limits::IDLE_FRAMES_MAX).
    pub fn tick(&mut self) {
        self.guard.worked();
    }

    /// Sends a PING. The response is an [`Event::Pong`].
    pub fn ping(&mut self, payload: [u8; 8]) {
        frame::put_ping(&mut self.output, 0, payload);
    }

    /// Accepts no more streams. Open ones may end (section 6.8).
    pub fn go_away(&mut self) {
        if self.shutdown == Shutdown::No && !self.failed {
            self.shutdown = Shutdown::Announced;
            frame::put_goaway(&mut self.output, u32::MAX >> 1, Code::NO_ERROR);
            frame::put_ping(&mut self.output, 0, GOAWAY_PING);
        }
    }

    /// Whether the shutdown is complete: the peer knows of [`Connection::go_away`], and no stream
    /// is open.
    pub fn is_done(&self) -> bool {
        self.shutdown == Shutdown::Acknowledged && self.streams.is_empty()
    }

    /// Until the peer knows our settings, it assumes windows of the default size (section 6.9.3).
    fn new_stream(&self) -> Stream {
        let default = if self.has_acknowledged { 0 } else { WINDOW_BYTES_DEFAULT };
        let window = self.limits.stream_window_bytes.max(default);
        Stream::new(self.peer.stream_window_bytes, window.into(), self.reads)
    }

    /// Removes a stream, and releases what it held of the connection's window. All streams end
    /// here.
    fn close(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.streams.remove(&id)?;
        self.release_connection(stream.held as usize);
        Some(stream)
    }

    fn fail(&mut self, code: Code) {
        if !std::mem::replace(&mut self.failed, true) {
            frame::put_goaway(&mut self.output, self.last_peer_stream, code);
        }
    }
}

//! An HTTP/2 client that works frame by frame. The test controls its windows, and it checks that
//! the server respects them.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use synod_grpc::Messages;
use synod_grpc::frame::{self, Head, PREFACE, WINDOW_BYTES_DEFAULT, flag, kind, setting};
use synod_grpc::hpack::Decoder;

use super::socket::Socket;

/// How wide a client opens its windows.
#[derive(Clone, Copy, Debug)]
pub enum Windows {
    /// The largest size, forever.
    Wide,
    /// This many bytes. They are opened again by [`Client::open_windows`].
    Narrow(u32),
}

pub struct Client {
    socket: Socket,
    input: BytesMut,
    decoder: Decoder,
    pub streams: BTreeMap<u32, Stream>,
    next_stream: u32,
    windows: Windows,
    /// Bytes that the server may send on the connection, and those received since the last update.
    window: i64,
    come: u32,
    /// Bytes that may be sent on the connection, and on a new stream.
    pub credit: i64,
    stream_credit: i64,
    /// The largest frame of data that is sent.
    pub frame_bytes_max: usize,
    /// Received pings.
    pub pings: u32,
    pub goes_away: bool,
}

/// A stream as the client sees it.
#[derive(Default)]
pub struct Stream {
    window: i64,
    come: u32,
    pub credit: i64,
    unsent: BytesMut,
    /// Messages that were passed to [`Client::send`].
    pub sent: usize,
    /// The stream ends after `unsent`.
    ends: bool,
    pub messages: Messages,
    /// Complete messages.
    pub received: Vec<Bytes>,
    /// gRPC's code, once the response has ended.
    pub status: Option<u32>,
    pub is_cancelled: bool,
}

impl Stream {
    /// Whether the server may send more.
    fn is_open(&self) -> bool {
        self.status.is_none() && !self.is_cancelled
    }
}

impl Client {
    pub fn new(socket: Socket, windows: Windows) -> Self {
        let mut begin = BytesMut::from(PREFACE);
        let (stream_window, wider) = match windows {
            Windows::Wide => (u32::MAX >> 1, (u32::MAX >> 1) - WINDOW_BYTES_DEFAULT),
            Windows::Narrow(bytes) => (bytes, 0),
        };
        frame::put_settings(&mut begin, &[(setting::INITIAL_WINDOW_SIZE, stream_window)]);
        if wider > 0 {
            frame::put_number(&mut begin, kind::WINDOW_UPDATE, 0, wider);
        }
        socket.send(&begin);
        Client {
            socket,
            input: BytesMut::new(),
            decoder: Decoder::default(),
            streams: BTreeMap::new(),
            next_stream: 1,
            windows,
            window: i64::from(WINDOW_BYTES_DEFAULT + wider),
            come: 0,
            credit: WINDOW_BYTES_DEFAULT.into(),
            stream_credit: WINDOW_BYTES_DEFAULT.into(),
            frame_bytes_max: frame::PAYLOAD_BYTES_MAX,
            pings: 0,
            goes_away: false,
        }
    }

    /// Calls a method.
    pub fn call(&mut self, path: &str) -> u32 {
        self.call_with(path, &[])
    }

    /// Calls a method with further header fields.
    pub fn call_with(&mut self, path: &str, fields: &[(&str, &str)]) -> u32 {
        // `:method POST` and `:scheme http` from the static table, then the path and the content
        // type.
        let mut block = BytesMut::from(&[0x83, 0x86, 0x04, path.len() as u8][..]);
        block.extend_from_slice(path.as_bytes());
        block.extend_from_slice(&[0x0f, 0x10, 16]);
        block.extend_from_slice(b"application/grpc");
        for (name, value) in fields {
            block.extend_from_slice(&[0, name.len() as u8]);
            block.extend_from_slice(name.as_bytes());
            block.extend_from_slice(&[value.len() as u8]);
            block.extend_from_slice(value.as_bytes());
        }
        let id = self.next_stream;
        self.next_stream += 2;
        self.frame(kind::HEADERS, flag::END_HEADERS, id, &block);
        let window = match self.windows {
            Windows::Wide => i64::from(u32::MAX >> 1),
            Windows::Narrow(bytes) => bytes.into(),
        };
        self.streams.insert(id, Stream { window, credit: self.stream_credit, ..Stream::default() });
        id
    }

    /// Sends messages on a stream, as soon as the server's windows allow it.
    pub fn send(&mut self, id: u32, messages: &[Vec<u8>], ends: bool) {
        let stream = self.streams.get_mut(&id).expect("it was opened");
        for message in messages {
            stream.unsent.extend_from_slice(&[0]);
            stream.unsent.extend_from_slice(&(message.len() as u32).to_be_bytes());
            stream.unsent.extend_from_slice(message);
        }
        stream.sent += messages.len();
        stream.ends |= ends;
        self.send_on();
    }

    /// Sends as much as the server's windows allow.
    pub fn send_on(&mut self) {
        let mut frames = BytesMut::new();
        for (id, stream) in &mut self.streams {
            while !stream.unsent.is_empty() {
                let room = self.credit.min(stream.credit).min(self.frame_bytes_max as i64);
                if room <= 0 {
                    break;
                }
                let data = stream.unsent.split_to(stream.unsent.len().min(room as usize));
                self.credit -= data.len() as i64;
                stream.credit -= data.len() as i64;
                let flags = if stream.ends && stream.unsent.is_empty() { flag::END_STREAM } else { 0 };
                Head { length: data.len(), kind: kind::DATA, flags, stream: *id }.write(&mut frames);
                frames.extend_from_slice(&data);
            }
        }
        self.socket.send(&frames);
    }

    /// Whether the server's windows delay something.
    pub fn is_held_up(&self) -> bool {
        self.streams.values().any(|stream| !stream.unsent.is_empty())
    }

    /// Resets a stream.
    pub fn cancel(&mut self, id: u32) {
        let stream = self.streams.get_mut(&id).expect("it was opened");
        if stream.is_open() {
            stream.is_cancelled = true;
            stream.unsent.clear();
            self.frame(kind::RST_STREAM, 0, id, &8_u32.to_be_bytes());
        }
    }

    pub fn ping(&mut self) {
        self.frame(kind::PING, 0, 0, &[7; 8]);
    }

    /// Opens the windows by as many bytes as were received.
    pub fn open_windows(&mut self) {
        if self.is_wide() {
            return;
        }
        let mut frames = BytesMut::new();
        let mut widen = |id, window: &mut i64, come: &mut u32| {
            if *come > 0 {
                *window += i64::from(*come);
                frame::put_number(&mut frames, kind::WINDOW_UPDATE, id, std::mem::take(come));
            }
        };
        widen(0, &mut self.window, &mut self.come);
        for (id, stream) in &mut self.streams {
            if stream.is_open() {
                widen(*id, &mut stream.window, &mut stream.come);
            }
        }
        self.socket.send(&frames);
    }

    /// Opens narrow windows to the largest size.
    pub fn widen(&mut self) {
        const WIDER: u32 = 1 << 30;
        if self.is_wide() {
            return;
        }
        let mut frames = BytesMut::new();
        self.window += i64::from(WIDER);
        frame::put_number(&mut frames, kind::WINDOW_UPDATE, 0, WIDER);
        for (id, stream) in self.streams.iter_mut().filter(|(_, stream)| stream.is_open()) {
            stream.window += i64::from(WIDER);
            frame::put_number(&mut frames, kind::WINDOW_UPDATE, *id, WIDER);
        }
        self.socket.send(&frames);
    }

    pub fn is_wide(&self) -> bool {
        matches!(self.windows, Windows::Wide)
    }

    /// Whether the server may send on a stream.
    pub fn takes(&self, stream: &Stream) -> bool {
        self.window > 0 && stream.window > 0
    }

    /// Handles received bytes.
    pub fn receive(&mut self) {
        self.input.extend_from_slice(&self.socket.receive());
        while let Some(head) = Head::read(&self.input)
            && self.input.len() >= frame::HEAD_BYTES + head.length
        {
            self.input.advance(frame::HEAD_BYTES);
            let payload = self.input.split_to(head.length).freeze();
            self.take(head, payload);
        }
        self.send_on();
    }

    fn take(&mut self, head: Head, payload: Bytes) {
        match head.kind {
            kind::DATA => {
                self.window -= head.length as i64;
                self.come += head.length as u32;
                let stream = self.streams.get_mut(&head.stream).expect("data of a stream that was opened");
                stream.window -= head.length as i64;
                stream.come += head.length as u32;
                assert!(self.window >= 0 && stream.window >= 0, "the server sends more than it may");
                stream.messages.push(payload);
                while let Some(message) = stream.messages.next(usize::MAX).expect("messages of gRPC") {
                    stream.received.push(message);
                }
            }
            kind::HEADERS => {
                let mut status = None;
                let read = |name: synod_grpc::hpack::Text<'_>, value: synod_grpc::hpack::Text<'_>| {
                    if name.bytes() == b"grpc-status" {
                        status = std::str::from_utf8(value.bytes()).unwrap().parse().ok();
                    }
                };
                self.decoder.decode(&payload, read).expect("a header block");
                let stream = self.streams.get_mut(&head.stream).expect("a head of a stream that was opened");
                assert_eq!(stream.status, None, "it has ended");
                assert_eq!(head.has(flag::END_STREAM), status.is_some(), "an answer ends with its status");
                stream.status = status;
            }
            kind::RST_STREAM => {
                // Without an error, the server needs no more of the request.
                assert_eq!(payload[..], [0; 4], "stream {} was given up", head.stream);
                self.streams.get_mut(&head.stream).expect("it was opened").unsent.clear();
            }
            kind::SETTINGS if !head.has(flag::ACK) => {
                let (settings, []) = payload.as_chunks::<6>() else { panic!("settings of six bytes") };
                for [_, identifier, value @ ..] in settings {
                    if u16::from(*identifier) == setting::INITIAL_WINDOW_SIZE {
                        let credit = i64::from(u32::from_be_bytes(*value));
                        for stream in self.streams.values_mut() {
                            stream.credit += credit - self.stream_credit;
                        }
                        self.stream_credit = credit;
                    }
                }
                self.frame(kind::SETTINGS, flag::ACK, 0, &[]);
            }
            kind::PING if !head.has(flag::ACK) => {
                self.pings += 1;
                self.frame(kind::PING, flag::ACK, 0, &payload);
            }
            kind::WINDOW_UPDATE => {
                let wider = i64::from(frame::number(&payload).expect("four bytes"));
                assert!(wider > 0, "a window is made wider by nothing");
                match self.streams.get_mut(&head.stream) {
                    Some(stream) => stream.credit += wider,
                    None => self.credit += wider,
                }
            }
            kind::GOAWAY => self.goes_away = true,
            _ => {}
        }
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let mut bytes = BytesMut::new();
        Head { length: payload.len(), kind, flags, stream }.write(&mut bytes);
        bytes.extend_from_slice(payload);
        self.socket.send(&bytes);
    }
}

//! Sending: calls, responses, and queued data.

use bytes::{Bytes, BytesMut};

use super::stream::Ending;
use super::{Connection, Role, StreamId};
use crate::frame::{self, Code, HEAD_BYTES, Head, PAYLOAD_BYTES_MAX, flag, kind};
use crate::hpack::{Block, Field};
use crate::limits::OUTPUT_BYTES_MAX;
use crate::message::PREFIX_BYTES;
use crate::status::percent_encode;

/// The header of every gRPC response.
const ANSWER_HEAD: fn() -> [Field<'static>; 2] =
    || [Field::again(":status", "200"), Field::again("content-type", "application/grpc")];
/// The trailer of a successful response.
const ANSWER_END: fn() -> [Field<'static>; 1] = || [Field::again("grpc-status", "0")];

/// The header of calls to one method. Reused, it takes a few bytes per call.
#[derive(Debug)]
pub struct CallHead {
    path: &'static str,
    scheme: &'static str,
    authority: String,
    user_agent: &'static str,
    /// The token; empty if there is none.
    token: String,
    requires_leader: bool,
    block: Block,
}

impl CallHead {
    /// `path` is the method's.
    pub fn new(path: &'static str, is_tls: bool, authority: &str, user_agent: &'static str) -> Self {
        let scheme = if is_tls { "https" } else { "http" };
        let (authority, token) = (authority.to_owned(), String::new());
        CallHead {
            path,
            scheme,
            authority,
            user_agent,
            token,
            requires_leader: false,
            block: Block::default(),
        }
    }

    /// Adds the field `token`, by which etcd knows a user.
    pub fn with_token(self, token: Option<String>) -> Self {
        CallHead { token: token.unwrap_or_default(), ..self }
    }

    /// Adds the field `hasleader`, by which a call requests a refusal while there is no leader.
    pub fn requiring_leader(self, requires_leader: bool) -> Self {
        CallHead { requires_leader, ..self }
    }
}

impl Connection {
    /// Sends a whole successful response, and returns the length of its message.
    pub fn answer(&mut self, stream: StreamId, encode: impl FnOnce(&mut BytesMut)) -> usize {
        self.begin_answer(stream);
        let bytes = self.message(stream, encode);
        self.finish(stream, 0, "");
        bytes
    }

    /// Sends the header of a response, unless it was sent before.
    pub fn begin_answer(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !std::mem::replace(&mut stream.has_head, true) {
            let at = reserve_head(&mut self.output);
            self.encoder.encode_again(&mut self.answer_head, &ANSWER_HEAD(), &mut self.output);
            fill_head(&mut self.output, at, kind::HEADERS, flag::END_HEADERS, id);
        }
    }

    /// Sends a message, which `encode` writes straight into the output. Returns its length with the
    /// prefix.
    pub fn message(&mut self, id: StreamId, encode: impl FnOnce(&mut BytesMut)) -> usize {
        let Some(stream) = self.streams.get_mut(&id) else { return 0 };
        let at = self.output.len();
        let body = at + HEAD_BYTES + PREFIX_BYTES;
        self.output.resize(body, 0);
        encode(&mut self.output);
        let bytes = self.output.len() - at - HEAD_BYTES;
        let length = (bytes - PREFIX_BYTES) as u32;
        self.output[at + HEAD_BYTES + 1..body].copy_from_slice(&length.to_be_bytes());
        let room = stream.send_window.min(self.send_window).min(PAYLOAD_BYTES_MAX as i64);
        if stream.queue.is_empty() && bytes as i64 <= room && at < OUTPUT_BYTES_MAX {
            stream.send_window -= bytes as i64;
            self.send_window -= bytes as i64;
            fill_head(&mut self.output, at, kind::DATA, 0, id);
            self.guard.worked();
            return bytes;
        }
        stream.queue(Bytes::copy_from_slice(&self.output[at + HEAD_BYTES..]));
        self.output.truncate(at);
        self.wait_for_turn(id);
        bytes
    }

    /// Sends a message whose end is shared with other streams. It is copied only if it fits into
    /// the output now. Returns its length with the prefix.
    pub fn shared_message(&mut self, id: StreamId, begin: &[u8], shared: &Bytes) -> usize {
        let Some(stream) = self.streams.get_mut(&id) else { return 0 };
        let length = begin.len() + shared.len();
        let bytes = (PREFIX_BYTES + length) as i64;
        let room = stream.send_window.min(self.send_window).min(PAYLOAD_BYTES_MAX as i64);
        if stream.queue.is_empty() && bytes <= room && self.output.len() < OUTPUT_BYTES_MAX {
            return self.message(id, |out| {
                out.extend_from_slice(begin);
                out.extend_from_slice(shared);
            });
        }
        let mut prefix = BytesMut::with_capacity(PREFIX_BYTES + begin.len());
        prefix.extend_from_slice(&[0]);
        prefix.extend_from_slice(&(length as u32).to_be_bytes());
        prefix.extend_from_slice(begin);
        stream.queue(prefix.freeze());
        stream.queue(shared.clone());
        self.wait_for_turn(id);
        bytes as usize
    }

    /// Begins a message of `bytes`. [`Connection::message_part`] must send all of them before
    /// anything else of the stream.
    pub fn begin_message(&mut self, id: StreamId, bytes: u32) {
        let mut prefix = [0; PREFIX_BYTES];
        prefix[1..].copy_from_slice(&bytes.to_be_bytes());
        self.message_part(id, Bytes::copy_from_slice(&prefix));
    }

    /// Sends the next part of such a message.
    pub fn message_part(&mut self, id: StreamId, part: Bytes) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.queue(part);
        self.wait_for_turn(id);
    }

    /// Sends the end of a response. Without a header before, it is the whole response.
    pub fn finish(&mut self, id: StreamId, code: u32, text: &str) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.ending.is_none() {
            stream.ending = Some(Ending::Status(code, percent_encode(text)));
        }
        if stream.queue.is_empty() { self.end(id) } else { self.wait_for_turn(id) }
    }

    /// Sends a response without gRPC.
    pub fn answer_plainly(&mut self, id: StreamId, status: &str, fields: &[(&str, &str)], body: Bytes) {
        if !self.streams.contains_key(&id) {
            return;
        }
        let last = if body.is_empty() { flag::END_STREAM } else { 0 };
        self.send_plain_head(id, status, fields, last);
        if body.is_empty() {
            self.ended(id);
        } else {
            self.message_part(id, body);
            self.end_data(id);
        }
    }

    /// Sends the header of a response without gRPC. Its data follows with
    /// [`Connection::message_part`], its end with [`Connection::end_data`].
    pub fn begin_plain_answer(&mut self, id: StreamId, status: &str, fields: &[(&str, &str)]) {
        if self.streams.contains_key(&id) {
            self.send_plain_head(id, status, fields, 0);
        }
    }

    fn send_plain_head(&mut self, id: StreamId, status: &str, fields: &[(&str, &str)], flags: u8) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.has_head = true;
        }
        let mut list = vec![Field::once(":status", status.as_bytes())];
        list.extend(fields.iter().map(|(name, value)| Field::once(name, value.as_bytes())));
        let at = reserve_head(&mut self.output);
        self.encoder.encode(&list, &mut self.output);
        fill_head(&mut self.output, at, kind::HEADERS, flag::END_HEADERS | flags, id);
    }

    /// Ends our side without a trailer: a client's request messages, or the data of a response
    /// without gRPC.
    pub fn end_data(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.has_ended) else { return };
        if stream.queue.is_empty() {
            let head = Head { length: 0, kind: kind::DATA, flags: flag::END_STREAM, stream: id };
            head.write(&mut self.output);
            self.ended(id);
        } else {
            stream.ending = Some(Ending::Plain);
        }
    }

    /// Calls a method and sends a message. `is_last` says that no more messages follow. Returns
    /// `None` if no stream can be opened now.
    pub fn call(
        &mut self,
        head: &mut CallHead,
        is_last: bool,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Option<StreamId> {
        if !self.may_open() {
            return None;
        }
        let id = self.next_stream;
        self.next_stream += 2;
        let mut stream = self.new_stream();
        stream.has_head = true;
        self.streams.insert(id, stream);
        let at = reserve_head(&mut self.output);
        let CallHead { path, scheme, authority, user_agent, token, requires_leader, block } = head;
        let mut fields = [
            Field::again(":method", "POST"),
            Field::again(":scheme", scheme),
            Field::again(":path", path),
            Field::again(":authority", authority),
            Field::again("te", "trailers"),
            Field::again("content-type", "application/grpc"),
            Field::again("user-agent", user_agent),
            Field::again("token", token),
            Field::again("hasleader", "true"),
        ];
        // The last two are optional.
        let last = fields.len() - 1;
        if token.is_empty() {
            fields.swap(last - 1, last);
        }
        let unused = usize::from(token.is_empty()) + usize::from(!*requires_leader);
        self.encoder.encode_again(block, &fields[..fields.len() - unused], &mut self.output);
        fill_head(&mut self.output, at, kind::HEADERS, flag::END_HEADERS, id);
        let data_at = self.output.len();
        self.message(id, encode);
        if is_last {
            self.end_plainly(id, data_at);
        }
        Some(id)
    }

    /// Ends our side of a stream after its last data. If that is in the output, it begins at `at`.
    fn end_plainly(&mut self, id: StreamId, at: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if self.output.len() > at {
            stream.has_ended = true;
            self.output[at + 4] |= flag::END_STREAM;
        } else {
            stream.ending = Some(Ending::Plain);
        }
    }

    /// Resets a stream.
    pub fn reset(&mut self, stream: StreamId, code: Code) {
        if self.close(stream).is_some() {
            frame::put_number(&mut self.output, kind::RST_STREAM, stream, code.0);
        }
    }

    /// Releases received bytes of a stream, so that the peer can send as many again. A window
    /// update is sent when half a window is released.
    pub fn release(&mut self, id: StreamId, bytes: usize) {
        // If the stream has ended, its bytes were released then.
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let bytes = stream.held.min(u32::try_from(bytes).unwrap_or(u32::MAX));
        stream.held -= bytes;
        stream.released += bytes;
        if stream.released > self.limits.stream_window_bytes / 2 && !stream.peer_has_ended {
            let released = std::mem::take(&mut stream.released);
            stream.receive_window += i64::from(released);
            frame::put_number(&mut self.output, kind::WINDOW_UPDATE, id, released);
        }
        self.release_connection(bytes as usize);
    }

    pub(super) fn release_connection(&mut self, bytes: usize) {
        self.released += bytes as u32;
        if self.released > self.limits.connection_window_bytes.max(frame::WINDOW_BYTES_DEFAULT) / 2 {
            let released = std::mem::take(&mut self.released);
            self.receive_window += i64::from(released);
            frame::put_number(&mut self.output, kind::WINDOW_UPDATE, 0, released);
        }
    }

    /// Moves queued data into the output, as far as there is room. The streams take turns.
    pub fn drain(&mut self) {
        for _ in 0..self.waiting.len() {
            if self.send_window <= 0 || self.is_full() {
                return;
            }
            let Some(id) = self.waiting.pop_front() else { return };
            if self.send_queued(id) {
                self.waiting.push_back(id);
            } else if let Some(stream) = self.streams.get_mut(&id) {
                stream.is_waiting = false;
            }
        }
    }

    /// Whether [`Connection::drain`] could move something.
    pub fn may_drain(&self) -> bool {
        !self.waiting.is_empty() && self.send_window > 0 && !self.is_full()
    }

    /// Adds a stream with queued data to the list of waiting streams.
    pub(super) fn wait_for_turn(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.wants_turn() {
            self.waiting.push_back(id);
        }
    }

    /// Sends frames of one stream's queue. Returns whether the stream needs another turn.
    fn send_queued(&mut self, id: StreamId) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        while let Some(first) = stream.queue.front_mut() {
            let room = stream.send_window.min(self.send_window).min(PAYLOAD_BYTES_MAX as i64);
            if stream.send_window <= 0 {
                // The next WINDOW_UPDATE adds it to the list again.
                return false;
            }
            if room <= 0 || self.output.len() >= OUTPUT_BYTES_MAX {
                return true;
            }
            let length = first.len().min(room as usize);
            let part = first.split_to(length);
            stream.send_window -= length as i64;
            stream.queued_bytes -= length;
            if stream.room_wanted.take_if(|bytes| stream.queued_bytes < *bytes).is_some() {
                self.with_room.push(id);
            }
            self.send_window -= length as i64;
            if first.is_empty() {
                stream.queue.pop_front();
            }
            let is_last = stream.queue.is_empty() && matches!(stream.ending, Some(Ending::Plain));
            let flags = if is_last { flag::END_STREAM } else { 0 };
            Head { length, kind: kind::DATA, flags, stream: id }.write(&mut self.output);
            self.output.extend_from_slice(&part);
            self.guard.worked();
        }
        if stream.ending.is_some() {
            self.end(id);
        }
        false
    }

    /// Ends our side, whose queue is empty.
    fn end(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let had_head = stream.has_head;
        if let Some(Ending::Status(code, text)) = stream.ending.take() {
            let at = reserve_head(&mut self.output);
            if code == 0 && had_head && text.is_empty() {
                self.encoder.encode_again(&mut self.answer_end, &ANSWER_END(), &mut self.output);
            } else {
                let code = code.to_string();
                let mut fields = Vec::with_capacity(4);
                if !had_head {
                    fields.extend(ANSWER_HEAD());
                }
                fields.push(Field::once("grpc-status", code.as_bytes()));
                if !text.is_empty() {
                    fields.push(Field::once("grpc-message", &text));
                }
                self.encoder.encode(&fields, &mut self.output);
            }
            fill_head(&mut self.output, at, kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, id);
        }
        self.ended(id);
    }

    /// Our side has ended.
    fn ended(&mut self, id: StreamId) {
        self.guard.served();
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.has_ended = true;
        if self.role == Role::Server {
            // After its response the server needs no more of the request (section 8.1).
            if !stream.peer_has_ended {
                self.reset(id, Code::NO_ERROR);
            }
            self.close(id);
        } else {
            self.close_if_ended(id);
        }
    }

    /// Removes a stream if both sides have ended. A client that has its response resets its own
    /// side.
    pub(super) fn close_if_ended(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        if !stream.peer_has_ended {
            return;
        }
        if stream.has_ended {
            self.close(id);
        } else if self.role == Role::Client {
            self.reset(id, Code::CANCEL);
        }
    }
}

/// Reserves room for a frame's head, and returns its position.
fn reserve_head(out: &mut BytesMut) -> usize {
    let at = out.len();
    out.resize(at + HEAD_BYTES, 0);
    at
}

/// Writes the head of the frame that begins at `at` and ends with the buffer.
fn fill_head(out: &mut BytesMut, at: usize, kind: u8, flags: u8, stream: StreamId) {
    let length = out.len() - at - HEAD_BYTES;
    out[at..at + HEAD_BYTES].copy_from_slice(&Head { length, kind, flags, stream }.bytes());
}

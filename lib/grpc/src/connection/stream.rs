//! The state of one stream.

use std::collections::VecDeque;

use bytes::Bytes;

/// A stream of which at least one side is open.
#[derive(Debug)]
pub struct Stream {
    /// Bytes that we may send. Negative after the peer has made its windows smaller.
    pub send_window: i64,
    /// Bytes that the peer may send.
    pub receive_window: i64,
    /// Received bytes that were not released. They count against the connection's window, too.
    pub held: u32,
    /// Released bytes that were not announced to the peer.
    pub released: u32,
    /// Data that waits for room in a window or in the output.
    pub queue: VecDeque<Bytes>,
    /// The bytes in `queue`.
    pub queued_bytes: usize,
    /// See [`Connection::want_room`](super::Connection::want_room).
    pub room_wanted: Option<usize>,
    /// How our side ends once the queue is empty.
    pub ending: Option<Ending>,
    /// Our header was sent.
    pub has_head: bool,
    /// Our side has ended.
    pub has_ended: bool,
    /// The peer's header has arrived.
    pub peer_has_head: bool,
    /// The peer's side has ended.
    pub peer_has_ended: bool,
    /// It is in the connection's list of waiting streams.
    pub is_waiting: bool,
    /// The number of the read that opened it.
    pub opened_in: u64,
}

/// How a side of a stream ends.
#[derive(Debug)]
pub enum Ending {
    /// The stream ends with the last data frame.
    Plain,
    /// The stream ends with a trailer: gRPC's code and encoded message.
    Status(u32, Vec<u8>),
}

impl Stream {
    pub fn new(send_window: i64, receive_window: i64, opened_in: u64) -> Self {
        Stream {
            send_window,
            receive_window,
            held: 0,
            released: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            room_wanted: None,
            ending: None,
            has_head: false,
            has_ended: false,
            peer_has_head: false,
            peer_has_ended: false,
            is_waiting: false,
            opened_in,
        }
    }

    /// Whether to add it to the connection's list of waiting streams. If so, marks it as added.
    pub fn wants_turn(&mut self) -> bool {
        let has_more = !self.queue.is_empty() && self.send_window > 0;
        has_more && !std::mem::replace(&mut self.is_waiting, true)
    }

    /// Queues data.
    pub fn queue(&mut self, data: Bytes) {
        if !data.is_empty() {
            self.queued_bytes += data.len();
            self.queue.push_back(data);
        }
    }
}

//! Large range responses, made while the client reads them.
//!
//! # Problem
//! A response with a million keys, built as the store's values, then as bytes, and kept until a
//! client has read it, takes several times the memory of the keys. A slow client holds it for as
//! long as it likes.
//!
//! # How it works
//! gRPC announces a message's length before its first byte. So a large range is read twice from one
//! view of the store: once to learn the length, then to encode it piece by piece, each when the
//! connection has room for it. The first [`KEPT_BYTES_MAX`] bytes are kept from the first reading,
//! as long as all responses together keep no more than [`ALL_KEPT_BYTES_MAX`]. A range that fits
//! into one piece is read once and sent at once. Other tasks get a turn between two pieces.
//!
//! A RangeStream call has a message for each piece, so it reads its range once and keeps nothing.
//!
//! # What it costs
//! At most [`KEPT_BYTES_MAX`] and three pieces, besides what waits in the connection
//! ([`Limits::send_buffer_bytes_max`](super::Limits::send_buffer_bytes_max)) and the view: until
//! the client has read the response, the view's data stays on disk and in memory, compacted or not.
//! Keys of other members are fetched for both readings, at one revision.
//!
//! # Left out
//! Responses that are sorted or filtered by anything but the key, and transactions. They are built
//! as a whole.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint};
use synod_storage::mvcc::{KeyValue, RangeCursor, RangePage, RangeRequest, RangeTotal};
use tokio::sync::mpsc;
use tonic::Status;

use super::encode;
use crate::member_api::{Pieces, RangeView, RequestError};
use crate::proto::etcdserverpb as pb;

/// The approximate size of a piece.
pub const PIECE_BYTES: usize = 256 << 10;
/// The most bytes of a response that are kept from the first reading.
pub const KEPT_BYTES_MAX: usize = 8 << 20;
/// The most bytes that all responses of this process keep together. Further bytes are read twice.
pub const ALL_KEPT_BYTES_MAX: usize = 256 << 20;
/// The empty piece that follows the last message of a stream. A task that panics only closes its
/// channel, and the client must not take the keys until then for the whole range.
pub(crate) const STREAM_END: Bytes = Bytes::new();
/// The number of the field of a [`pb::RangeStreamResponse`] that has a part of the response.
const STREAM_RESPONSE_FIELD: u32 = 1;

pub(crate) type PieceSender = mpsc::Sender<Result<Bytes, RequestError>>;

/// The message that answers a range request.
#[non_exhaustive]
pub enum RangeMessage {
    /// The response is small.
    Whole(Bytes),
    /// The response is built while it is sent.
    InPieces {
        /// Length of the message.
        bytes: u32,
        /// Its bytes.
        pieces: Pieces,
    },
}

/// The first pieces of a response, kept from the first reading.
struct Kept {
    pieces: VecDeque<Bytes>,
    /// The bytes that count against the bounds, which are those of all pieces but the first.
    bytes: usize,
    /// The sum of `bytes` over all responses.
    all: &'static AtomicUsize,
}

static ALL_KEPT_BYTES: AtomicUsize = AtomicUsize::new(0);

impl Kept {
    /// Keeps a piece if the bounds allow it; returns whether they do.
    fn keep(&mut self, piece_bytes: usize, piece: impl FnOnce() -> Bytes) -> bool {
        let has_room = |all: usize| {
            let fits = self.bytes + piece_bytes <= KEPT_BYTES_MAX && all + piece_bytes <= ALL_KEPT_BYTES_MAX;
            fits.then_some(all + piece_bytes)
        };
        let is_kept = self.all.try_update(Ordering::Relaxed, Ordering::Relaxed, has_room).is_ok();
        if is_kept {
            self.bytes += piece_bytes;
            self.pieces.push_back(piece());
        }
        is_kept
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Reads a range, and returns its response: whole if one piece has all keys, and otherwise as
/// pieces that a new task produces.
///
/// # Errors
/// The store's, or that the response is larger than any gRPC message can be.
///
/// # Panics
/// If the request is not pageable (`RangeRequest::is_pageable`).
pub async fn range(
    view: Box<dyn RangeView>,
    header: Option<pb::ResponseHeader>,
    request: RangeRequest,
) -> Result<RangeMessage, Status> {
    let mut out = BytesMut::new();
    encode::range_begin(header.as_ref(), &mut out);
    let range = RangeReader { view, request };
    let RangePage { kvs, mut next } = range.piece(&RangeCursor::default()).await?;
    encode::range_keys(&kvs, &mut out);
    if next.is_none() {
        out.extend_from_slice(&range.end(kvs.len()).await?);
        return Ok(RangeMessage::Whole(out.freeze()));
    }

    let mut keys = kvs.len();
    let mut bytes = out.len();
    let mut kept = Kept { pieces: VecDeque::from([out.freeze()]), bytes: 0, all: &ALL_KEPT_BYTES };
    // The second reading begins at `from`, after the last piece that is kept.
    let mut from = next.clone();
    // The kept pieces must be consecutive, so none is kept after the first that has no room.
    let mut keeps = true;
    while let Some(cursor) = next {
        tokio::task::yield_now().await;
        let piece = range.piece(&cursor).await?;
        let piece_bytes = encode::range_keys_bytes(&piece.kvs);
        keys += piece.kvs.len();
        bytes += piece_bytes;
        keeps = keeps && kept.keep(piece_bytes, || encoded(&piece, piece_bytes));
        if keeps {
            from.clone_from(&piece.next);
        }
        next = piece.next;
    }

    let end = range.end(keys).await?;
    bytes += end.len();
    let bytes = u32::try_from(bytes).map_err(|_| {
        let text = format!("grpc: trying to send message larger than max ({bytes} vs. {})", u32::MAX);
        Status::resource_exhausted(text)
    })?;
    let (sender, pieces) = mpsc::channel(1);
    tokio::spawn(range.send(kept, from, end, sender));
    Ok(RangeMessage::InPieces { bytes, pieces })
}

/// Sends a range as the messages of a RangeStream call, until the receiver is gone. Each piece is
/// read only once there is room for it.
pub(crate) async fn stream(
    view: Box<dyn RangeView>,
    header: Option<pb::ResponseHeader>,
    request: RangeRequest,
    messages: &PieceSender,
) -> Result<(), RequestError> {
    let range = RangeReader { view, request };
    let mut from = Some(RangeCursor::default());
    let mut keys = 0;
    while let Some(cursor) = from {
        let Ok(room) = messages.reserve().await else { break };
        let RangePage { kvs, next } = range.piece(&cursor).await?;
        keys += kvs.len();
        from = next;

        // Only the last message has the header and the count.
        let mut fields = BytesMut::new();
        if from.is_none() {
            encode::range_begin(header.as_ref(), &mut fields);
            fields.extend_from_slice(&range.end(keys).await?);
        }
        room.send(Ok(stream_message(&kvs, &fields)));
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// As [`stream`], for a response that was built as a whole. Once its keys are taken out, `answer`
/// encodes as the header and the count, which go into the last message.
pub(crate) async fn stream_whole(mut answer: encode::RangeAnswer, messages: &PieceSender) {
    let kvs = std::mem::take(&mut answer.response.kvs);
    // The index of the first key that is not sent yet, and the bytes from there on.
    let mut first = 0;
    let mut bytes = 0;
    for (index, kv) in kvs.iter().enumerate() {
        if bytes >= PIECE_BYTES {
            let Ok(room) = messages.reserve().await else { return };
            room.send(Ok(stream_message(&kvs[first..index], &[])));
            first = index;
            bytes = 0;
        }
        bytes += encode::range_keys_bytes(std::slice::from_ref(kv));
    }
    // The receiver may be gone.
    let _ = messages.send(Ok(stream_message(&kvs[first..], &answer.to_bytes()))).await;
}

/// A [`pb::RangeStreamResponse`] with these keys, and with other fields that are already encoded.
fn stream_message(kvs: &[KeyValue], fields: &[u8]) -> Bytes {
    let bytes = encode::range_keys_bytes(kvs) + fields.len();
    let mut out = BytesMut::with_capacity(1 + prost::length_delimiter_len(bytes) + bytes);
    encode_key(STREAM_RESPONSE_FIELD, WireType::LengthDelimited, &mut out);
    encode_varint(bytes as u64, &mut out);
    encode::range_keys(kvs, &mut out);
    out.extend_from_slice(fields);
    out.freeze()
}

fn encoded(piece: &RangePage, bytes: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(bytes);
    encode::range_keys(&piece.kvs, &mut out);
    out.freeze()
}

struct RangeReader {
    view: Box<dyn RangeView>,
    request: RangeRequest,
}

impl RangeReader {
    async fn piece(&self, cursor: &RangeCursor) -> Result<RangePage, RequestError> {
        self.view.fetch_piece(&self.request, cursor, PIECE_BYTES).await
    }

    /// The encoded fields after the keys. `keys` is the number of keys in all pieces.
    async fn end(&self, keys: usize) -> Result<Bytes, RequestError> {
        // If the pieces have all keys of the range, the store need not count them.
        let is_all = self.request.limit <= 0 && !self.request.count_only;
        let RangeTotal { count, more } = if is_all {
            RangeTotal { count: keys as i64, more: false }
        } else {
            self.view.fetch_total(&self.request).await?
        };
        let mut out = BytesMut::new();
        encode::range_end(more, count, &mut out);
        Ok(out.freeze())
    }

    /// Sends the kept pieces, then reads on at `from`, until the receiver is gone.
    async fn send(self, mut kept: Kept, mut from: Option<RangeCursor>, end: Bytes, pieces: PieceSender) {
        while let Some(piece) = kept.pieces.pop_front() {
            if pieces.send(Ok(piece)).await.is_err() {
                return;
            }
        }
        drop(kept);
        while let Some(cursor) = from {
            // The next piece is read only once there is room for it.
            let Ok(room) = pieces.reserve().await else { return };
            match self.piece(&cursor).await {
                Ok(piece) => {
                    room.send(Ok(encoded(&piece, encode::range_keys_bytes(&piece.kvs))));
                    from = piece.next;
                }
                Err(error) => {
                    room.send(Err(error));
                    return;
                }
            }
            tokio::task::yield_now().await;
        }
        // The receiver may be gone.
        let _ = pieces.send(Ok(end)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_answers_together_keep_no_more_than_their_bound() {
        static ALL: AtomicUsize = AtomicUsize::new(0);
        let keep_all = || {
            let mut kept = Kept { pieces: VecDeque::new(), bytes: 0, all: &ALL };
            while kept.keep(PIECE_BYTES, || Bytes::from_static(b"piece")) {}
            kept
        };
        let many: Vec<Kept> = (0..100).map(|_| keep_all()).collect();
        let bytes: usize = many.iter().map(|kept| kept.bytes).sum();
        assert!(bytes <= ALL_KEPT_BYTES_MAX, "{bytes} bytes are kept");
        assert_eq!(many[0].bytes, KEPT_BYTES_MAX, "an answer has a bound of its own");
        assert_eq!(many[99].bytes, 0, "the last ones are read twice");
        drop(many);
        assert_eq!(keep_all().bytes, KEPT_BYTES_MAX, "dropped bytes are free again");
    }
}

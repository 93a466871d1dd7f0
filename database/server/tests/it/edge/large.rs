//! Responses that are larger than the memory that they may take.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use prost::Message as _;
use synod_grpc::{CallHead, Connection, Event, Messages, StreamId};
use synod_server::api::range_pieces::{self, KEPT_BYTES_MAX, PIECE_BYTES, RangeMessage};
use synod_server::member_api::{Consistency, RangeView};
use synod_storage::mvcc::{KeyRange, RangeCursor, RangePage, RangeRequest, RangeTotal, StoreError};

use super::*;
use crate::cluster::support::merged;

const KEYS: usize = 1_100;
const KEYS_PER_TXN: usize = 50;
const VALUE_BYTES: usize = 16 << 10;
/// The size of all keys and values.
const ANSWER_BYTES: usize = KEYS * VALUE_BYTES;

async fn filled(server: &Server) -> Kv {
    let mut kv = server.kv().await.max_decoding_message_size(usize::MAX);
    let numbered = |number: usize| pb::PutRequest {
        value: vec![number as u8; VALUE_BYTES].into(),
        ..put(&format!("k/{number:05}"), "")
    };
    for first in (0..KEYS).step_by(KEYS_PER_TXN) {
        ok(kv.txn(put_all((first..first + KEYS_PER_TXN).map(numbered)))).await;
    }
    kv
}

/// A view that counts the pieces that are read.
struct Counted(Box<dyn RangeView>, Arc<AtomicUsize>);

impl RangeView for Counted {
    fn revision(&self) -> i64 {
        self.0.revision()
    }

    fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError> {
        self.0.range_total(request)
    }

    fn range_piece(
        &self,
        request: &RangeRequest,
        at: &RangeCursor,
        bytes: usize,
    ) -> Result<RangePage, StoreError> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.range_piece(request, at, bytes)
    }
}

/// A client that controls how much it reads.
struct Reader {
    socket: TcpStream,
    http: Connection,
    read: BytesMut,
    events: VecDeque<Event>,
}

impl Reader {
    async fn request(server: &Server, request: &pb::RangeRequest) -> (Reader, StreamId) {
        let socket = TcpStream::connect(server.address).await.unwrap();
        let mut http = Connection::client(synod_grpc::Limits::default());
        let mut head = CallHead::new("/etcdserverpb.KV/Range", false, "here", "test");
        let stream = http.call(&mut head, true, |out| request.encode(out).unwrap()).unwrap();
        (Reader { socket, http, read: BytesMut::new(), events: VecDeque::new() }, stream)
    }

    /// Writes the output, and reads until there are events.
    async fn turn(&mut self) -> Event {
        loop {
            let output = self.http.output().split();
            self.socket.write_all(&output).await.unwrap();
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            assert!(soon(self.socket.read_buf(&mut self.read)).await.unwrap() > 0, "the server hung up");
            self.http.receive(&mut self.read, &mut self.events).unwrap();
        }
    }

    /// Sends a ping and waits for the pong. By then the server has handled all that was sent
    /// before.
    async fn round_trip(&mut self, data: &mut Vec<Bytes>) {
        self.http.ping(*b"stillout");
        loop {
            match self.turn().await {
                Event::Pong(_) => return,
                Event::Data { data: more, .. } => data.push(more),
                _ => {}
            }
        }
    }
}

// Guarantee (api): A large response is produced only as fast as the client reads it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_answer_is_made_as_it_is_taken() {
    let server = Server::start().await;
    let mut kv = filled(&server).await;
    let (mut reader, stream) = Reader::request(&server, &prefix("k/")).await;
    let mut taken = Vec::new();
    // The server sends no more than the windows allow, however long the client waits.
    while taken.is_empty() {
        reader.round_trip(&mut taken).await;
    }
    for _ in 0..200 {
        reader.round_trip(&mut taken).await;
    }
    let sent = server.metrics.sent_bytes.get() as usize;
    assert!(sent < ANSWER_BYTES / 2, "{sent} bytes were made for a client that takes none");
    const { assert!(ANSWER_BYTES > 2 * KEPT_BYTES_MAX) };
    // The response does not have keys that are written meanwhile.
    kv.put(put("k/00000x", "late")).await.unwrap();

    let mut messages = Messages::default();
    for data in taken {
        reader.http.release(stream, data.len());
        messages.push(data);
    }
    let message = loop {
        match reader.turn().await {
            Event::Data { data, .. } => {
                reader.http.release(stream, data.len());
                messages.push(data);
            }
            Event::End { end, .. } => {
                assert_eq!(end.unwrap().code, 0);
                break messages.next(usize::MAX).unwrap().unwrap();
            }
            _ => {}
        }
    };
    messages.end().unwrap();
    let answer = pb::RangeResponse::decode(message).unwrap();
    assert_eq!((answer.kvs.len(), answer.count, answer.more), (KEYS, KEYS as i64, false));
    for (number, kv) in answer.kvs.iter().enumerate() {
        assert_eq!(kv.key, format!("k/{number:05}"));
        assert!(kv.value.len() == VALUE_BYTES && kv.value.iter().all(|byte| *byte == number as u8));
    }
    assert_eq!(answer.header.unwrap().revision, (KEYS / KEYS_PER_TXN) as i64 + 1);
}

// Guarantee (api): A large response shows the data of a single revision.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_old_revisions_and_who_goes_away() {
    let server = Server::start().await;
    let mut kv = filled(&server).await;
    let revision = ok(kv.put(put("k/00000", "newer"))).await.header.unwrap().revision;
    let page = pb::RangeRequest { limit: 1_050, ..prefix("k/") };
    let page = ok(kv.range(page)).await;
    assert_eq!((page.kvs.len(), page.count, page.more), (1_050, KEYS as i64, true));
    let old = pb::RangeRequest { revision: revision - 1, ..prefix("k/") };
    let old = ok(kv.range(old)).await;
    assert_eq!((old.kvs.len(), old.count, old.kvs[0].value.len()), (KEYS, KEYS as i64, VALUE_BYTES));
    let bare = pb::RangeRequest { keys_only: true, ..prefix("k/") };
    let bare = ok(kv.range(bare)).await;
    assert!(bare.kvs.len() == KEYS && bare.kvs.iter().all(|kv| kv.value.is_empty()));

    let reads = Arc::new(AtomicUsize::new(0));
    let view = server.handle().range_view(&KeyRange::all(), Consistency::Serializable).await.unwrap();
    let view = Counted(view, Arc::clone(&reads));
    let request = synod_server::api::convert::range_request(prefix("k/"));
    let response = range_pieces::range(Box::new(view), None, request).await.unwrap();
    let RangeMessage::InPieces { mut pieces, .. } = response else { panic!("expected pieces") };
    soon(pieces.recv()).await.unwrap().unwrap();
    drop(pieces);
    wait_until("the release of the view", async || Arc::strong_count(&reads) == 1).await;
    let (read, once) = (reads.load(Ordering::Relaxed), ANSWER_BYTES.div_ceil(PIECE_BYTES));
    assert!(read <= once + 3, "{read} pieces were read for a client that took one of {once}");
}

// Guarantee (api): The messages of RangeStream add up to the response of Range, at one revision.
#[tokio::test]
async fn a_streamed_range_equals_the_whole_one() {
    let server = Server::start().await;
    let (mut kv, all) = (filled(&server).await, || prefix("k/"));
    for request in [
        pb::RangeRequest { limit: 100, ..all() },
        pb::RangeRequest { revision: 3, serializable: true, ..all() },
        pb::RangeRequest { keys_only: true, limit: KEYS as i64, ..all() },
        pb::RangeRequest { count_only: true, ..all() },
        get("k/00007"),
        get("none"),
        prefix("none"),
        pb::RangeRequest { sort_target: pb::range_request::SortTarget::Mod.into(), ..all() },
        pb::RangeRequest { sort_target: pb::range_request::SortTarget::Value.into(), limit: 3, ..all() },
    ] {
        let whole = ok(kv.range(request.clone())).await;
        assert!(merged(kv.range_stream(request.clone()).await).await.unwrap() == whole, "{request:?}");
    }
    let sorted = pb::RangeRequest { sort_order: 2, ..all() };
    for (request, text) in [
        (sorted, "custom sort orders"),
        (pb::RangeRequest { sort_order: 1, sort_target: 2, ..all() }, "custom sort orders"),
        (pb::RangeRequest { min_mod_revision: 2, ..all() }, "revision filters"),
        (pb::RangeRequest { revision: 1 << 40, ..all() }, "future revision"),
        (get(""), "key is not provided"),
    ] {
        let status = merged(kv.range_stream(request).await).await.unwrap_err();
        assert!(status.message().ends_with(text), "{status}");
    }

    let (mut whole, mut stream) = (ok(kv.range(all())).await, soon(kv.range_stream(all())).await.unwrap());
    let first = next(stream.get_mut()).await.range_response.unwrap();
    assert!(first.encoded_len() < 2 * PIECE_BYTES);
    ok(server.kv().await.put(put("k/99999", "later"))).await;
    whole.kvs.drain(..first.kvs.len());
    assert!(merged(Ok(stream)).await.unwrap() == whole);
}

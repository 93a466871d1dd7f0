//! Watch: ids, order, refusals, filters, splitting, progress, slow clients.

use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;
use synod_server::proto::mvccpb::event::EventType;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::*;

/// A watch stream, and a client for changes.
struct Watching {
    server: Server,
    ask: mpsc::Sender<pb::WatchRequest>,
    answers: Streaming<pb::WatchResponse>,
    kv: Kv,
}

impl Watching {
    async fn start() -> Self {
        Watching::on(Server::start().await).await
    }

    async fn on(server: Server) -> Self {
        let channel = server.channel().await;
        let (ask, asked) = mpsc::channel(64);
        let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(1 << 30);
        let answers = ok(client.watch(ReceiverStream::new(asked))).await;
        Watching { server, ask, answers, kv: Kv::new(channel) }
    }

    async fn send(&self, union: RequestUnion) {
        self.ask.send(pb::WatchRequest { request_union: Some(union) }).await.unwrap();
    }

    async fn create(&self, request: pb::WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request)).await;
    }

    async fn next(&mut self) -> pb::WatchResponse {
        next(&mut self.answers).await
    }

    async fn created(&mut self, request: pb::WatchCreateRequest) -> i64 {
        self.create(request).await;
        let answer = self.next().await;
        assert!(answer.created && !answer.canceled, "{answer:?}");
        answer.watch_id
    }

    async fn put(&mut self, key: &'static str, value: &'static str) -> i64 {
        ok(self.kv.put(put(key, value))).await.header.unwrap().revision
    }

    async fn delete(&mut self, key: &'static str) {
        self.kv.delete_range(pb::DeleteRangeRequest { key: key.into(), ..Default::default() }).await.unwrap();
    }
}

fn on(key: &'static str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.into(), ..Default::default() }
}

fn with_id(watch_id: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { watch_id, ..on("a") }
}

fn under(key: &'static str) -> pb::WatchCreateRequest {
    let range = prefix(key);
    pb::WatchCreateRequest { key: range.key, range_end: range.range_end, ..Default::default() }
}

fn refusal(answer: &pb::WatchResponse) -> &str {
    assert!(answer.created && answer.canceled, "{answer:?}");
    assert_eq!(answer.watch_id, -1);
    &answer.cancel_reason
}

#[tokio::test]
async fn identities_count_from_zero_and_a_taken_one_is_refused() {
    let mut watching = Watching::start().await;
    assert_eq!(watching.created(on("a")).await, 0);
    assert_eq!(watching.created(on("a")).await, 1);
    assert_eq!(watching.created(with_id(2)).await, 2);
    assert_eq!(watching.created(on("a")).await, 3, "the next free one");
    assert_eq!(watching.created(with_id(-1)).await, -1);
    watching.create(with_id(2)).await;
    assert_eq!(refusal(&watching.next().await), "mvcc: duplicate watch ID provided on the WatchStream");
    watching.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 2 })).await;
    let canceled = watching.next().await;
    assert!(canceled.canceled && !canceled.created && canceled.cancel_reason.is_empty());
    assert_eq!(watching.created(with_id(2)).await, 2, "it is free again");
}

// Guarantee (api): A watch id can be reused as soon as the client has requested the watch's
// cancellation.
#[tokio::test]
async fn an_identity_is_free_as_soon_as_the_end_of_its_watch_was_asked_for() {
    let mut watching = Watching::start().await;
    let named = |key| pb::WatchCreateRequest { watch_id: 5, ..on(key) };
    watching.created(named("a")).await;
    let cancel = || RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 5 });
    // Without waiting for responses.
    for key in ["b", "c"] {
        watching.send(cancel()).await;
        watching.create(named(key)).await;
    }
    watching.create(named("d")).await;
    for _ in 0..2 {
        let ended = watching.next().await;
        assert_eq!((ended.watch_id, ended.created, ended.canceled), (5, false, true), "the one before");
        let begun = watching.next().await;
        assert_eq!((begun.watch_id, begun.created, begun.canceled), (5, true, false), "its successor");
    }
    assert_eq!(refusal(&watching.next().await), "mvcc: duplicate watch ID provided on the WatchStream");
    for key in ["a", "b", "c"] {
        watching.put(key, "v").await;
    }
    let answer = watching.next().await;
    assert_eq!((answer.watch_id, &answer.events[0].kv.as_ref().unwrap().key[..]), (5, &b"c"[..]));
    assert_eq!(watching.server.metrics.watchers.get(), 1);
}

#[tokio::test]
async fn an_empty_range_is_refused_in_turn_and_the_stream_goes_on() {
    let mut watching = Watching::start().await;
    watching.create(on("a")).await;
    watching.create(pb::WatchCreateRequest { range_end: "b".into(), ..on("b") }).await;
    watching.create(pb::WatchCreateRequest { range_end: "a".into(), ..on("b") }).await;
    watching.create(on("c")).await;
    assert_eq!(watching.next().await.watch_id, 0);
    assert_eq!(refusal(&watching.next().await), "mvcc: watcher range is empty");
    assert_eq!(refusal(&watching.next().await), "mvcc: watcher range is empty");
    assert_eq!(watching.next().await.watch_id, 1);
    let all = pb::WatchCreateRequest { range_end: "\0".into(), ..on("b") };
    assert_eq!(watching.created(all).await, 2, "an end of one zero byte is every key from there on");
}

// Guarantee (api): A watch receives its creation response before any event.
#[tokio::test]
async fn events_follow_the_creation_with_headers_and_what_was_asked_for() {
    let mut watching = Watching::start().await;
    watching.put("k/a", "1").await;
    let plain = watching.created(under("k/")).await;
    let with_prev = watching.created(pb::WatchCreateRequest { prev_kv: true, ..under("k/") }).await;
    watching.put("k/a", "2").await;
    watching.delete("k/a").await;
    let mut seen = Vec::new();
    while seen.len() < 4 {
        let answer = watching.next().await;
        assert_eq!(answer.header.unwrap().member_id, watching.server.header(0).member_id);
        for event in answer.events {
            seen.push((answer.watch_id, event.r#type(), event.kv.unwrap(), event.prev_kv));
        }
    }
    for (id, prev) in [(plain, false), (with_prev, true)] {
        let mine: Vec<_> = seen.iter().filter(|(of, ..)| *of == id).collect();
        let (_, kind, kv, before) = mine[0];
        assert_eq!((*kind, &kv.value[..], kv.mod_revision, kv.version), (EventType::Put, &b"2"[..], 3, 2));
        assert_eq!(before.as_ref().map(|kv| &kv.value[..]), prev.then_some(&b"1"[..]));
        let (_, kind, kv, before) = mine[1];
        assert_eq!((*kind, &kv.key[..], kv.mod_revision), (EventType::Delete, &b"k/a"[..], 4));
        assert_eq!(
            (kv.value.len(), kv.version, kv.create_revision),
            (0, 0, 0),
            "a deletion has no more than that"
        );
        assert_eq!(before.as_ref().map(|kv| &kv.value[..]), prev.then_some(&b"2"[..]));
    }
}

// Guarantee (api): A watch can start at a past or a future revision.
#[tokio::test]
async fn a_start_revision_is_history_or_a_promise() {
    let mut watching = Watching::start().await;
    for value in ["1", "2", "3"] {
        watching.put("a", value).await;
    }
    let past = watching.created(pb::WatchCreateRequest { start_revision: 3, ..on("a") }).await;
    let mut revisions = Vec::new();
    while revisions.len() < 2 {
        let answer = watching.next().await;
        assert_eq!(answer.watch_id, past);
        revisions.extend(answer.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
    }
    assert_eq!(revisions, [3, 4]);
    let future = watching.created(pb::WatchCreateRequest { start_revision: 6, ..on("b") }).await;
    let now = watching.created(on("b")).await;
    watching.put("b", "at 5").await;
    watching.put("b", "at 6").await;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let answer = watching.next().await;
        seen.extend(
            answer.events.iter().map(|event| (answer.watch_id, event.kv.as_ref().unwrap().mod_revision)),
        );
    }
    seen.sort_unstable();
    assert_eq!(seen, [(future, 6), (now, 5), (now, 6)]);
}

// Guarantee (api): A watch that starts at a compacted revision is cancelled with the compaction
// revision.
#[tokio::test]
async fn a_compacted_start_is_created_then_canceled_with_the_compacted_revision() {
    let mut watching = Watching::start().await;
    for value in ["1", "2", "3"] {
        watching.put("a", value).await;
    }
    watching.kv.compact(pb::CompactionRequest { revision: 3, physical: false }).await.unwrap();
    let late = watching.created(pb::WatchCreateRequest { start_revision: 2, ..on("a") }).await;
    let canceled = watching.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.created), (late, true, false));
    assert_eq!((canceled.compact_revision, canceled.cancel_reason.as_str()), (3, ""));
    assert_eq!(canceled.header.unwrap().revision, 0);
    let exact = watching.created(pb::WatchCreateRequest { start_revision: 3, ..on("a") }).await;
    assert_eq!(watching.next().await.watch_id, exact, "exactly the compacted revision is watchable");
}

#[tokio::test]
async fn a_negative_start_is_refused_as_compacted() {
    let mut watching = Watching::start().await;
    watching.create(pb::WatchCreateRequest { start_revision: -1, ..on("a") }).await;
    assert_eq!(refusal(&watching.next().await), "etcdserver: mvcc: required revision has been compacted");
    assert_eq!(watching.created(on("a")).await, 0, "the stream goes on");
}

#[tokio::test]
async fn filters_leave_out_puts_or_deletions() {
    let mut watching = Watching::start().await;
    let filtered = |filter: FilterType| pb::WatchCreateRequest { filters: vec![filter.into()], ..on("a") };
    let deletions = watching.created(filtered(FilterType::Noput)).await;
    let puts = watching.created(filtered(FilterType::Nodelete)).await;
    watching.put("a", "1").await;
    watching.delete("a").await;
    let first = watching.next().await;
    assert_eq!((first.watch_id, first.events[0].r#type()), (puts, EventType::Put));
    let second = watching.next().await;
    assert_eq!((second.watch_id, second.events[0].r#type()), (deletions, EventType::Delete));
}

// Guarantee (api): The events of one revision arrive together, unless the client allows fragments.
#[tokio::test]
async fn a_revision_comes_whole_unless_it_is_large_and_may_be_split() {
    let mut watching = Watching::start().await;
    let whole = watching.created(under("k")).await;
    let split = watching.created(pb::WatchCreateRequest { fragment: true, ..under("k") }).await;
    // Only a single revision can exceed the limit, so this needs one large transaction.
    let large = put_all((0..7).map(|n| put_bytes(&format!("k{n}"), 200_000)));
    ok(watching.kv.txn(large.clone())).await;
    // With previous values each event is twice as large.
    let with_prev = pb::WatchCreateRequest { prev_kv: true, fragment: true, watch_id: 9, ..under("k") };
    let answers = [watching.next().await, watching.next().await];
    assert!(answers.iter().all(|answer| answer.events.len() == 7 && !answer.fragment), "1.4 MB is not split");
    assert!(
        answers.iter().any(|answer| answer.watch_id == whole) && answers.iter().any(|a| a.watch_id == split)
    );
    watching.created(with_prev).await;
    ok(watching.kv.txn(large)).await;
    let mut parts = Vec::new();
    while parts.last().is_none_or(|part: &pb::WatchResponse| part.fragment) {
        let answer = watching.next().await;
        if answer.watch_id == 9 {
            parts.push(answer);
        }
    }
    assert_eq!(parts.iter().map(|part| part.events.len()).collect::<Vec<_>>(), [5, 2]);
    assert_eq!(parts.iter().map(|part| part.fragment).collect::<Vec<_>>(), [true, false]);
    assert!(parts.iter().all(|part| part.header.as_ref().unwrap().revision == 3));
}

#[tokio::test]
async fn progress_is_sent_on_request_for_the_whole_stream() {
    let mut watching = Watching::start().await;
    watching.created(on("a")).await;
    let revision = watching.put("elsewhere", "v").await;
    watching.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
    let progress = watching.next().await;
    assert_eq!((progress.watch_id, progress.events.len()), (-1, 0));
    assert_eq!(progress.header.unwrap().revision, revision);
    assert!(!progress.created && !progress.canceled);
}

#[tokio::test]
async fn an_idle_watch_gets_the_progress_notifications_that_it_requested() {
    let options = Options { watch_progress_interval: Duration::from_millis(20), ..Options::default() };
    let mut watching = Watching::on(Server::with(options).await).await;
    watching.created(on("a")).await;
    let notified = watching.created(pb::WatchCreateRequest { progress_notify: true, ..on("a") }).await;
    let progress = watching.next().await;
    assert_eq!((progress.watch_id, progress.events.len()), (notified, 0));
    assert_eq!(progress.header.unwrap().revision, 1);
}

// Guarantee (hostile): The number of watches per stream is limited.
#[tokio::test]
async fn a_stream_has_so_many_watches_and_no_more() {
    let limits = Limits { watches_per_stream_max: 2, ..Limits::default() };
    let mut watching = Watching::on(Server::with_limits(limits).await).await;
    watching.created(on("a")).await;
    watching.created(on("a")).await;
    watching.create(on("a")).await;
    assert_eq!(refusal(&watching.next().await), "synod: too many watches on one stream");
    assert_eq!(watching.server.metrics.watchers.get(), 2);
}

// Guarantee (api): A watch client that stops reading uses bounded memory and loses no events.
#[tokio::test]
async fn a_client_that_does_not_read_holds_a_bounded_amount_and_loses_nothing() {
    let limits = Limits { send_buffer_bytes_max: 64 * 1024, ..Limits::default() };
    let mut watching = Watching::on(Server::with_limits(limits).await).await;
    watching.created(under("k")).await;
    let count = 200_i64;
    for _ in 0..count {
        ok(watching.kv.put(put_bytes("k", 20_000))).await;
    }
    let sent = watching.server.metrics.sent_bytes.get();
    assert!(sent < 3_000_000, "of 4 MB of events {sent} bytes were sent to a client that does not read");
    let mut next = 2;
    while next < 2 + count {
        for event in watching.next().await.events {
            assert_eq!(event.kv.unwrap().mod_revision, next, "in order, without gap or repetition");
            next += 1;
        }
    }
}

//! KV: validation and its errors, headers, transactions, limits.

use pb::request_op::Request;
use pb::response_op::Response;
use synod_server::member_api::RequestError;

use tonic::codec::CompressionEncoding;

use super::*;

async fn start() -> (Server, Kv) {
    let server = Server::start().await;
    let kv = server.kv().await;
    (server, kv)
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn put_op(key: &'static str) -> pb::RequestOp {
    op(Request::RequestPut(put(key, "v")))
}

fn delete_op(key: &'static str, end: &'static str) -> pb::RequestOp {
    op(Request::RequestDeleteRange(pb::DeleteRangeRequest {
        key: key.into(),
        range_end: end.into(),
        prev_kv: false,
    }))
}

fn nested(success: Vec<pb::RequestOp>, failure: Vec<pb::RequestOp>) -> pb::RequestOp {
    op(Request::RequestTxn(pb::TxnRequest { compare: vec![], success, failure }))
}

fn success(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}

// Guarantee (api): Each response header gives the cluster, the member, the revision and the term.
#[tokio::test]
async fn headers_tell_who_answered_at_which_revision_and_term() {
    let (server, mut kv) = start().await;
    let (first, expected) = (ok(kv.put(put("a", "1"))).await.header.unwrap(), server.header(2));
    assert_eq!(first, expected, "an empty store is at 1, the first put at 2");
    let nothing =
        kv.delete_range(pb::DeleteRangeRequest { key: "x".into(), ..Default::default() }).await.unwrap();
    assert_eq!(nothing.into_inner().header.unwrap().revision, 2, "deleting nothing changes nothing");
    kv.put(put("a", "2")).await.unwrap();
    let old = ok(kv.range(pb::RangeRequest { revision: 2, ..get("a") })).await;
    assert_eq!(old.header.unwrap().revision, 3, "the current revision, not the one asked for");
    assert_eq!(old.kvs[0].value, "1");
}

// Guarantee (api): Malformed requests fail with etcd's error codes and messages, checked in etcd's
// order.
#[tokio::test]
async fn malformed_requests_are_refused_in_etcds_order_and_words() {
    let (_server, mut kv) = start().await;
    assert_refused(kv.range(get("")).await, errors::EMPTY_KEY);
    assert_refused(kv.put(put("", "v")).await, errors::EMPTY_KEY);
    assert_refused(kv.delete_range(pb::DeleteRangeRequest::default()).await, errors::EMPTY_KEY);
    assert_refused(kv.range(pb::RangeRequest { sort_order: 9, ..get("") }).await, errors::EMPTY_KEY);
    assert_refused(
        kv.range(pb::RangeRequest { sort_order: 9, ..get("a") }).await,
        errors::INVALID_SORT_OPTION,
    );
    assert_refused(
        kv.range(pb::RangeRequest { sort_target: -1, ..get("a") }).await,
        errors::INVALID_SORT_OPTION,
    );
    let both = pb::PutRequest { ignore_value: true, ignore_lease: true, lease: 7, ..put("a", "v") };
    assert_refused(kv.put(both.clone()).await, errors::VALUE_PROVIDED);
    assert_refused(kv.put(pb::PutRequest { value: Bytes::new(), ..both }).await, errors::LEASE_PROVIDED);
    let missing = pb::PutRequest { ignore_value: true, ..put("a", "") };
    assert_refused(kv.put(missing).await, errors::KEY_NOT_FOUND);
    assert_refused(kv.put(pb::PutRequest { lease: 99, ..put("a", "v") }).await, errors::LEASE_NOT_FOUND);
}

#[tokio::test]
async fn ranges_have_every_option() {
    let (_server, mut kv) = start().await;
    for (key, value) in [("k/a", "3"), ("k/b", "1"), ("k/c", "2"), ("z", "0")] {
        kv.put(put(key, value)).await.unwrap();
    }
    kv.put(put("k/b", "1")).await.unwrap();
    let keys =
        |response: pb::RangeResponse| -> Vec<Bytes> { response.kvs.into_iter().map(|kv| kv.key).collect() };
    let all = ok(kv.range(prefix("k/"))).await;
    assert_eq!((all.count, all.more, all.kvs.len()), (3, false, 3));
    assert_eq!((all.kvs[1].create_revision, all.kvs[1].mod_revision, all.kvs[1].version), (3, 6, 2));
    let page = ok(kv.range(pb::RangeRequest { limit: 2, ..prefix("k/") })).await;
    assert_eq!((page.count, page.more, page.kvs.len()), (3, true, 2));
    let sorted = pb::RangeRequest {
        sort_order: pb::range_request::SortOrder::Descend.into(),
        sort_target: pb::range_request::SortTarget::Value.into(),
        ..prefix("k/")
    };
    assert_eq!(keys(ok(kv.range(sorted)).await), ["k/a", "k/c", "k/b"]);
    let counted = kv.range(pb::RangeRequest { count_only: true, limit: 1, ..prefix("k/") }).await.unwrap();
    let counted = counted.into_inner();
    assert_eq!((counted.count, counted.more, counted.kvs.len()), (3, false, 0));
    let bare = ok(kv.range(pb::RangeRequest { keys_only: true, ..prefix("k/") })).await;
    assert!(bare.kvs.iter().all(|kv| kv.value.is_empty() && kv.mod_revision > 0));
    let recent = ok(kv.range(pb::RangeRequest { min_mod_revision: 4, ..prefix("k/") })).await;
    assert_eq!((recent.count, recent.kvs.len()), (3, 2), "the count ignores the bounds");
    let created = ok(kv.range(pb::RangeRequest { max_create_revision: 3, ..prefix("k/") })).await;
    assert_eq!(keys(created), ["k/a", "k/b"]);
    let zero = Bytes::from_static(b"\0");
    let everything = pb::RangeRequest { key: zero.clone(), range_end: zero, ..Default::default() };
    assert_eq!(ok(kv.range(everything)).await.count, 4);
}

#[tokio::test]
async fn a_revision_is_readable_between_the_compacted_one_and_the_newest() {
    let (_server, mut kv) = start().await;
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.unwrap();
    }
    kv.compact(pb::CompactionRequest::default()).await.expect("nothing was compacted yet");
    kv.compact(pb::CompactionRequest { revision: 3, physical: true }).await.unwrap();
    assert_refused(kv.compact(pb::CompactionRequest::default()).await, errors::COMPACTED);
    let compact = |revision| pb::CompactionRequest { revision, physical: false };
    let at = |revision| pb::RangeRequest { revision, ..get("a") };
    assert_refused(kv.range(at(2)).await, errors::COMPACTED);
    assert_eq!(ok(kv.range(at(3))).await.kvs[0].value, "2");
    assert_refused(kv.range(at(9)).await, errors::FUTURE_REVISION);
    assert_refused(kv.compact(compact(3)).await, errors::COMPACTED);
    assert_refused(kv.compact(compact(9)).await, errors::FUTURE_REVISION);
}

#[tokio::test]
async fn a_transaction_has_one_revision_and_bare_headers_within() {
    let (_server, mut kv) = start().await;
    let txn = pb::TxnRequest {
        compare: vec![pb::Compare {
            key: "a".into(),
            target: pb::compare::CompareTarget::Mod.into(),
            target_union: Some(pb::compare::TargetUnion::ModRevision(0)),
            ..Default::default()
        }],
        success: vec![put_op("a"), nested(vec![put_op("b")], vec![]), op(Request::RequestRange(prefix("a")))],
        failure: vec![op(Request::RequestRange(get("a")))],
    };
    let first = ok(kv.txn(txn.clone())).await;
    assert!(first.succeeded);
    assert_eq!(first.header.as_ref().unwrap().revision, 2);
    let bare = Some(pb::ResponseHeader { revision: 2, ..Default::default() });
    let responses: Vec<_> = first.responses.into_iter().filter_map(|op| op.response).collect();
    let [Response::ResponsePut(put), Response::ResponseTxn(inner), Response::ResponseRange(range)] =
        &responses[..]
    else {
        panic!("expected a put, a transaction and a range, found {responses:?}");
    };
    assert_eq!(put.header, bare);
    assert_eq!((inner.header, inner.succeeded), (Some(pb::ResponseHeader::default()), true));
    assert_eq!(range.kvs[0].mod_revision, 2, "it sees the put before it");
    let second = ok(kv.txn(txn)).await;
    assert!(!second.succeeded);
    assert_eq!(second.header.unwrap().revision, 2, "the branch that ran only read");
}

// Guarantee (hostile): The operations of a transaction are counted as in etcd.
#[tokio::test]
async fn transactions_are_counted_by_their_longest_list_and_nested_ones_by_what_is_left() {
    let (_server, mut kv) = start().await;
    let puts = |count| put_all((0..count).map(|n| put(&format!("k{n}"), ""))).success;
    kv.txn(success(puts(128))).await.unwrap();
    assert_refused(kv.txn(success(puts(129))).await, errors::TOO_MANY_OPERATIONS);
    kv.txn(success(vec![nested(puts(127), vec![])])).await.unwrap();
    assert_refused(kv.txn(success(vec![nested(puts(128), vec![])])).await, errors::TOO_MANY_OPERATIONS);
    let compares = vec![pb::Compare { key: "a".into(), ..Default::default() }; 129];
    assert_refused(
        kv.txn(pb::TxnRequest { compare: compares, ..Default::default() }).await,
        errors::TOO_MANY_OPERATIONS,
    );
}

#[tokio::test]
async fn malformed_transactions_are_refused_before_they_run() {
    let (_server, mut kv) = start().await;
    let comparing = |compare| pb::TxnRequest { compare: vec![compare], ..Default::default() };
    for (txn, error) in [
        (success(vec![put_op("a"), put_op("a")]), errors::DUPLICATE_KEY),
        (success(vec![delete_op("a", "c"), put_op("b")]), errors::DUPLICATE_KEY),
        (
            pb::TxnRequest { failure: vec![put_op("a"), put_op("a")], ..Default::default() },
            errors::DUPLICATE_KEY,
        ),
        (success(vec![nested(vec![put_op("a")], vec![]), put_op("a")]), errors::DUPLICATE_KEY),
        (success(vec![pb::RequestOp { request: None }]), errors::KEY_NOT_FOUND),
        (success(vec![put_op(""), put_op("a"), put_op("a")]), errors::EMPTY_KEY),
        (comparing(pb::Compare::default()), errors::EMPTY_KEY),
        (
            comparing(pb::Compare { key: "a".into(), target: 77, ..Default::default() }),
            errors::UNKNOWN_COMPARE,
        ),
    ] {
        assert_refused(kv.txn(txn).await, error);
    }
    assert_eq!(ok(kv.range(get("a"))).await.header.unwrap().revision, 1, "nothing ran");
    // These are allowed: both branches of a nested transaction write the same key, and deletes
    // overlap.
    kv.txn(success(vec![nested(vec![put_op("a")], vec![put_op("a")])])).await.unwrap();
    kv.txn(success(vec![delete_op("a", "c"), delete_op("b", "d")])).await.unwrap();
}

// Guarantee (hostile): The size limits for requests are the same as in etcd.
#[tokio::test]
async fn a_request_may_have_so_many_bytes_and_a_message_a_little_more() {
    let (_server, mut kv) = start().await;
    kv.put(put_bytes("a", 1_500_000)).await.unwrap();
    // The key and the fields' tags take 7 bytes, and etcd's envelope 17.
    kv.put(put_bytes("a", 1_572_864 - 24)).await.unwrap();
    assert_refused(kv.put(put_bytes("a", 1_572_864 - 23)).await, errors::REQUEST_TOO_LARGE);
    let status = kv.put(put_bytes("a", 2_200_000)).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(status.message(), "grpc: received message larger than max (2200008 vs. 2097152)");
    kv.put(put_bytes("a", 10)).await.unwrap();
}

// Guarantee (api): Only serializable reads are served without contacting other members.
#[tokio::test]
async fn only_serializable_reads_do_without_the_other_members() {
    let (mut server, mut kv) = start().await;
    kv.put(put("a", "1")).await.unwrap();
    server.lose_leader().await;
    let local = pb::RangeRequest { serializable: true, ..get("a") };
    assert_eq!(ok(kv.range(local.clone())).await.kvs.len(), 1);
    assert!(!succeeds_at_once(kv.range(get("a"))).await);
    let read = |request| success(vec![op(Request::RequestRange(request))]);
    kv.txn(read(local)).await.unwrap();
    assert!(!succeeds_at_once(kv.txn(read(get("a")))).await);
    assert!(!succeeds_at_once(kv.txn(pb::TxnRequest::default())).await);
}

// Guarantee (api): Requests that the node rejects fail with etcd's error codes and messages.
#[test]
fn what_the_node_refuses_has_etcds_code_and_text() {
    for (refusal, error) in [
        (RequestError::NoLeader, errors::NO_LEADER),
        (RequestError::LeaderChanged, errors::LEADER_CHANGED),
        (RequestError::Timeout, errors::TIMEOUT),
        (RequestError::TooManyRequests, errors::TOO_MANY_REQUESTS),
        (RequestError::NoSpace, errors::NO_SPACE),
        (RequestError::Stopped, errors::STOPPED),
        (RequestError::Corrupt, errors::CORRUPT),
        (RequestError::RequestTooLarge, errors::REQUEST_TOO_LARGE),
    ] {
        assert_refused(Err::<(), _>(refusal.into()), error);
    }
}

#[tokio::test]
async fn compressed_requests_are_served() {
    let server = Server::start().await;
    let channel = server.channel().await;
    let mut kv = Kv::new(channel.clone()).send_compressed(CompressionEncoding::Gzip);
    kv.put(put_bytes("a", 1_000_000)).await.unwrap();
    let found = ok(kv.range(get("a"))).await;
    assert_eq!(found.kvs[0].value, vec![7; 1_000_000]);
    let bomb = kv.put(put_bytes("a", 10_000_000)).await.unwrap_err();
    let text = "grpc: received message after decompression larger than max (10000008 vs. 2097152)";
    assert_eq!((bomb.code(), bomb.message()), (Code::ResourceExhausted, text));

    let mut watch = WatchClient::new(channel.clone()).send_compressed(CompressionEncoding::Gzip);
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = pb::watch_request::RequestUnion::CreateRequest(create);
    let requests = tokio_stream::iter([pb::WatchRequest { request_union: Some(create) }]);
    let requests = requests.chain(tokio_stream::pending());
    let mut watched = ok(watch.watch(requests)).await;
    assert!(next(&mut watched).await.created);

    let mut lease = LeaseClient::new(channel).send_compressed(CompressionEncoding::Gzip);
    let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id: 99 }]);
    let mut renewed = ok(lease.lease_keep_alive(requests)).await;
    assert_eq!(next(&mut renewed).await.id, 99);
}

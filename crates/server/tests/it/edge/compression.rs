//! Clients that compress their requests.

use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use tokio_stream::StreamExt as _;
use tonic::Code;
use tonic::codec::CompressionEncoding;

use super::support::Running;
use super::*;

#[tokio::test]
async fn compressed_requests_are_served() {
    let running = Running::start();
    let channel = running.channel().await;
    let mut kv = Kv::new(channel.clone()).send_compressed(CompressionEncoding::Gzip);
    let value = |bytes: usize| pb::PutRequest { value: vec![7; bytes].into(), ..put("a", "") };
    kv.put(value(1_000_000)).await.unwrap();
    let found = kv.range(get("a")).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value, vec![7; 1_000_000]);
    let bomb = kv.put(value(10_000_000)).await.unwrap_err();
    let text = "grpc: received message after decompression larger than max (10000008 vs. 2097152)";
    assert_eq!((bomb.code(), bomb.message()), (Code::ResourceExhausted, text));

    let mut watch = WatchClient::new(channel.clone()).send_compressed(CompressionEncoding::Gzip);
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = pb::watch_request::RequestUnion::CreateRequest(create);
    let requests = tokio_stream::iter([pb::WatchRequest { request_union: Some(create) }]);
    let requests = requests.chain(tokio_stream::pending());
    let mut watched = watch.watch(requests).await.unwrap().into_inner();
    assert!(watched.message().await.unwrap().unwrap().created);

    let mut lease = LeaseClient::new(channel).send_compressed(CompressionEncoding::Gzip);
    let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id: 99 }]);
    let mut renewed = lease.lease_keep_alive(requests).await.unwrap().into_inner();
    assert_eq!(renewed.message().await.unwrap().unwrap().id, 99);
}

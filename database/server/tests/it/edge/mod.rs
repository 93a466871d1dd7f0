//! The client port over real sockets, in front of one real member: the behaviour that etcd's
//! clients rely on, and the cost of a hostile client.

mod decode;
mod gateway;
mod hostile;
mod http1;
mod kv;
mod large;
mod lease;
mod listeners;
mod lock;
mod member;
mod probes;
mod stubs;
mod support;
mod tls;
mod watch;
mod websocket;

use std::time::Duration;

use bytes::Bytes;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use serde_json::{Value, json};
use synod_server::api::{Limits, errors};
use synod_server::http::{Access, Listener, Options, Scope};
use synod_server::member_api::MemberApi as _;
use synod_server::metrics::Metrics;
use synod_server::proto::etcdserverpb as pb;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_stream::StreamExt as _;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use self::support::{Server, listener};
use crate::cluster::support::{Cluster, Kv, assert_refused, get, ok, put, soon, wait_for, wait_until};

/// A request for all keys with a prefix, which must not end with 0xff.
fn prefix(prefix: &str) -> pb::RangeRequest {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    pb::RangeRequest { range_end: end.into(), ..get(prefix) }
}

/// A put of a value with this many bytes.
fn put_bytes(key: &str, bytes: usize) -> pb::PutRequest {
    pb::PutRequest { value: vec![7; bytes].into(), ..put(key, "") }
}

/// A transaction of puts.
fn put_all(puts: impl Iterator<Item = pb::PutRequest>) -> pb::TxnRequest {
    let operation = |put| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
    pb::TxnRequest { success: puts.map(operation).collect(), ..Default::default() }
}

/// The next message of a stream.
async fn next<T>(stream: &mut Streaming<T>) -> T {
    soon(stream.message()).await.unwrap().expect("the stream goes on")
}

async fn until(condition: impl Fn() -> bool) {
    wait_until("a condition", async || condition()).await;
}

/// Waits until this many keys have a prefix.
async fn until_keys(kv: &mut Kv, name: &str, count: i64) {
    wait_until("a number of keys", async || ok(kv.range(prefix(name))).await.count == count).await;
}

/// Whether a call succeeds soon. A member without a leader keeps it waiting for seconds.
async fn succeeds_at_once<T>(call: impl Future<Output = Result<T, Status>>) -> bool {
    matches!(tokio::time::timeout(Duration::from_millis(100), call).await, Ok(Ok(_)))
}

fn names(names: &[&str]) -> Option<std::collections::BTreeSet<String>> {
    Some(names.iter().map(ToString::to_string).collect())
}

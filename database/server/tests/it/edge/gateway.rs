//! The JSON gateway, over HTTP/1.1 and HTTP/2. The expected responses are those of etcd 3.5.16.

use std::net::SocketAddr;

use ::http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::*;

#[derive(Clone, Copy, Debug)]
pub enum Version {
    Http1,
    Http2,
}

async fn send(
    address: SocketAddr,
    version: Version,
    method: Method,
    path: &str,
    body: impl Into<Bytes>,
) -> Response<Incoming> {
    send_with(address, version, method, path, &[("host", "x")], body).await
}

pub async fn send_with(
    address: SocketAddr,
    version: Version,
    method: Method,
    path: &str,
    fields: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Response<Incoming> {
    let uri = format!("http://{address}{path}");
    let request = Request::builder().method(method).uri(uri);
    let request = fields.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let request = request.body(Full::new(body.into()));
    let (request, stream) = (request.unwrap(), TokioIo::new(TcpStream::connect(address).await.unwrap()));
    match version {
        Version::Http1 => {
            let (mut client, connection) = http1::handshake(stream).await.unwrap();
            tokio::spawn(connection);
            soon(client.send_request(request)).await.unwrap()
        }
        Version::Http2 => {
            let (mut client, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
            tokio::spawn(connection);
            soon(client.send_request(request)).await.unwrap()
        }
    }
}

/// The status and the body of a response.
async fn post(address: SocketAddr, version: Version, path: &str, body: &Value) -> (StatusCode, Value) {
    let response = send(address, version, Method::POST, path, body.to_string()).await;
    assert_eq!(response.headers()["content-type"], "application/json");
    assert_eq!(response.headers()["access-control-allow-origin"], "*");
    let status = response.status();
    let body = soon(response.into_body().collect()).await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).expect("a JSON body"))
}

/// The next line of a streaming response.
async fn line(response: &mut Response<Incoming>) -> Value {
    let frame = soon(response.frame()).await.expect("another frame").unwrap();
    serde_json::from_slice(&frame.into_data().expect("data")).expect("a JSON object a line")
}

fn header_of(server: &Server, revision: i64) -> Value {
    let header = server.header(revision);
    json!({
        "cluster_id": header.cluster_id.to_string(),
        "member_id": header.member_id.to_string(),
        "revision": revision.to_string(),
        "raft_term": header.raft_term.to_string(),
    })
}

/// The status of a read of the key `a`, with further header fields.
pub async fn range_with(address: SocketAddr, version: Version, fields: &[(&str, &str)]) -> StatusCode {
    let (fields, body) = ([&[("host", "x")], fields].concat(), r#"{"key":"YQ==","serializable":true}"#);
    send_with(address, version, Method::POST, "/v3/kv/range", &fields, body).await.status()
}

#[tokio::test]
async fn requests_and_responses_have_etcds_forms() {
    for version in [Version::Http1, Version::Http2] {
        let server = Server::start().await;
        let header = |revision| header_of(&server, revision);
        let first = json!({ "key": "YQ==", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "MQ==" });
        let second = json!({ "key": "YQ==", "create_revision": "2", "mod_revision": "3", "version": "2", "value": "Mg==" });
        let absent = json!([{ "target": "CREATE", "key": "YQ==", "createRevision": 0 }]);
        let get = json!([{ "request_range": { "key": "YQ==" } }]);
        let exchanges = [
            ("kv/put", json!({ "key": "YQ==", "value": "MQ==" }), json!({ "header": header(2) })),
            (
                "kv/put",
                json!({ "key": "YQ==", "value": "Mg==", "prevKv": true }),
                json!({ "header": header(3), "prev_kv": first }),
            ),
            (
                "kv/range",
                json!({ "key": "YQ==", "limit": "1", "sort_order": "DESCEND", "unknown": 7 }),
                json!({ "header": header(3), "kvs": [second], "count": "1" }),
            ),
            (
                "kv/txn",
                json!({ "compare": absent, "failure": get }),
                json!({ "header": header(3), "responses": [
                    { "response_range": { "header": { "revision": "3" }, "kvs": [second], "count": "1" } },
                ] }),
            ),
            (
                "lease/grant",
                json!({ "TTL": 60, "ID": "77" }),
                json!({ "header": header(3), "ID": "77", "TTL": "60" }),
            ),
            ("kv/lease/leases", json!({}), json!({ "header": header(3), "leases": [{ "ID": "77" }] })),
        ];
        for (path, request, expected) in exchanges {
            let found = post(server.address, version, &format!("/v3/{path}"), &request).await;
            assert_eq!(found, (StatusCode::OK, expected), "{path} {request} over {version:?}");
        }
        let (_, beta) = post(server.address, version, "/v3beta/kv/range", &json!({ "key": "YQ==" })).await;
        assert_eq!(beta["count"], "1");
    }
}

#[tokio::test]
async fn errors_have_a_code_and_a_text() {
    let server = Server::start().await;
    let cases = [
        ("/v3/kv/range", json!({}), 400, 3, "etcdserver: key is not provided"),
        ("/v3/lease/revoke", json!({ "ID": 9 }), 404, 5, "etcdserver: requested lease not found"),
        ("/v3/nothing", json!({}), 404, 5, "Not Found"),
    ];
    for (path, request, status, code, text) in cases {
        let found = post(server.address, Version::Http1, path, &request).await;
        let expected = json!({ "error": text, "message": text, "code": code });
        assert_eq!(found, (StatusCode::from_u16(status).unwrap(), expected), "{path} {request}");
    }
    let large = "x".repeat(5 << 20);
    for wrong in ["{\"key\":", "[]", "nonsense", &large, "{\"key\":7}", "{\"key\":\"%%\"}"] {
        let body = wrong.to_owned();
        let response = send(server.address, Version::Http2, Method::POST, "/v3/kv/range", body).await;
        assert_eq!(response.status(), 400, "{wrong:.20}");
    }
    for wrong in ["{\"create_request\":", "[]", "{\"create_request\":{\"key\":7}}"] {
        let response = send(server.address, Version::Http1, Method::POST, "/v3/watch", wrong).await;
        assert_eq!(response.status(), 400, "{wrong}");
    }
    let got = send(server.address, Version::Http1, Method::GET, "/v3/kv/range", "").await;
    assert_eq!(got.status(), 501);
    let asked = send(server.address, Version::Http1, Method::OPTIONS, "/v3/kv/range", "").await;
    assert_eq!(asked.status(), 200);
    assert!(asked.headers().contains_key("access-control-allow-methods"));
}

#[tokio::test]
async fn requests_hold_a_bounded_amount() {
    let limits = Limits { partial_request_bytes_max: 300_000, ..Limits::default() };
    let server = Server::with_limits(limits).await;
    let stream = TokioIo::new(TcpStream::connect(server.address).await.unwrap());
    let (mut client, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let mut put = async |value_bytes: usize| {
        let body = json!({ "key": "YQ==", "value": "A".repeat(value_bytes) }).to_string();
        let uri = format!("http://{}/v3/kv/put", server.address);
        let request = Request::builder().method(Method::POST).uri(uri).body(Full::new(Bytes::from(body)));
        soon(client.send_request(request.unwrap())).await.map(|response| response.status())
    };
    assert!(put(400_000).await.is_err(), "expected a reset");
    for _ in 0..3 {
        assert_eq!(put(200_000).await.expect("what was taken is given back"), StatusCode::OK);
    }
}

#[tokio::test]
async fn a_huge_request_is_refused_before_its_body_comes() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let server = Server::with_limits(Limits::default()).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let head =
        "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 100000000000\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = String::new();
    soon(stream.read_to_string(&mut response)).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 400") && response.contains("request is too large"), "{response}");
}

#[tokio::test]
async fn each_request_of_a_stream_gets_a_line() {
    let server = Server::start().await;
    server.grant([77]).await;
    let header = |revision| header_of(&server, revision);
    for version in [Version::Http1, Version::Http2] {
        let body = r#"{"ID":"77"} {"ID":78}"#;
        let mut response = send(server.address, version, Method::POST, "/v3/lease/keepalive", body).await;
        let renewed = json!({ "result": { "header": header(1), "ID": "77", "TTL": "60" } });
        assert_eq!(line(&mut response).await, renewed, "over {version:?}");
        assert_eq!(line(&mut response).await, json!({ "result": { "header": header(1), "ID": "78" } }));
        assert!(soon(response.frame()).await.is_none(), "the stream ends with its requests");
    }
}

#[tokio::test]
async fn a_watch_goes_on_until_its_client_leaves() {
    let server = Server::start().await;
    let mut kv = server.kv().await;
    for (version, revision) in [(Version::Http1, 2), (Version::Http2, 3)] {
        let body = json!({ "create_request": { "key": "YQ==" } }).to_string();
        let mut response = send(server.address, version, Method::POST, "/v3/watch", body).await;
        let created = json!({ "result": { "header": header_of(&server, revision - 1), "created": true } });
        assert_eq!(line(&mut response).await, created, "over {version:?}");
        kv.put(put("a", "1")).await.unwrap();
        let told = line(&mut response).await;
        assert_eq!(told["result"]["events"][0]["kv"]["mod_revision"], revision.to_string(), "{told}");
        assert_eq!(server.metrics.watchers.get(), 1);
        drop(response);
        until(|| server.metrics.watchers.get() == 0).await;
    }
}

#[tokio::test]
async fn a_client_that_hangs_up_while_waiting_for_a_lock_leaves_the_line() {
    let server = Server::start().await;
    let mut kv = server.kv().await;
    let body = |lease: u32| json!({ "name": "bA==", "lease": lease });
    server.grant([1, 2]).await;
    let (_, held) = post(server.address, Version::Http1, "/v3/lock/lock", &body(1)).await;
    assert_eq!(held, json!({ "header": header_of(&server, 2), "key": "bC8x" }));
    for version in [Version::Http1, Version::Http2] {
        let (address, body) = (server.address, body(2).to_string());
        let waiting = tokio::spawn(send(address, version, Method::POST, "/v3/lock/lock", body));
        until_keys(&mut kv, "l/", 2).await;
        waiting.abort();
        until_keys(&mut kv, "l/", 1).await;
        let (fields, body) = ([("host", "x"), ("grpc-timeout", "20m")], r#"{"name":"bA==","lease":2}"#);
        let late = send_with(address, version, Method::POST, "/v3/lock/lock", &fields, body).await;
        assert_eq!(late.status(), 504, "a deadline ends the wait too");
        until_keys(&mut kv, "l/", 1).await;
    }
}

#[tokio::test]
async fn header_fields_become_the_metadata_of_the_call() {
    let mut server = Server::start().await;
    let token = server.enable_auth().await;
    server.lose_leader().await;
    let root = ("Authorization", token.as_str());
    let cases: [(&[_], u16); _] = [
        (&[], 400),
        (&[root], 200),
        (&[("Grpc-Metadata-Token", &token)], 200),
        (&[("Grpc-Metadata-Authorization", &token)], 200),
        (&[root, ("Grpc-Metadata-hasleader", "true")], 503),
        (&[root, ("Grpc-Timeout", "1M")], 200),
        (&[root, ("Grpc-Timeout", "1n")], 504),
        (&[root, ("Grpc-Timeout", "1s")], 400),
    ];
    for version in [Version::Http1, Version::Http2] {
        for (fields, status) in cases {
            assert_eq!(
                range_with(server.address, version, fields).await,
                status,
                "{fields:?} over {version:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_deadline_ends_a_watch() {
    let server = Server::start().await;
    let (fields, body) = ([("host", "x"), ("grpc-timeout", "100m")], r#"{"create_request":{"key":"YQ=="}}"#);
    let response = send_with(server.address, Version::Http1, Method::POST, "/v3/watch", &fields, body).await;
    let lines = soon(response.into_body().collect()).await.unwrap().to_bytes();
    let last: Value = serde_json::from_str(str::from_utf8(&lines).unwrap().lines().last().unwrap()).unwrap();
    assert_eq!((&last["error"]["code"], &last["error"]["http_code"]), (&json!(4), &json!(504)), "{last}");
    until(|| server.metrics.watchers.get() == 0).await;
}

#[tokio::test]
async fn a_lowered_limit_on_streams_holds_for_all_calls_together() {
    let limits = Limits { streams_max: 1, ..Limits::default() };
    let server = Server::with_limits(limits).await;
    let range =
        async |timeout| range_with(server.address, Version::Http1, &[("grpc-timeout", timeout)]).await;
    let body = r#"{"create_request":{"key":"YQ=="}}"#;
    let watch = send(server.address, Version::Http1, Method::POST, "/v3/watch", body).await;
    assert_eq!(range("50m").await, 504);
    drop(watch);
    assert_eq!(range("1M").await, 200);
}

#[tokio::test]
async fn web_pages_may_read_every_path() {
    let server = Server::start().await;
    let paths =
        [("/version", 200), ("/health", 200), ("/metrics", 200), ("/debug/vars", 200), ("/nothing", 404)];
    for (path, status) in paths {
        for (method, status) in [(Method::GET, status), (Method::OPTIONS, 200)] {
            let response = send(server.address, Version::Http1, method.clone(), path, "").await;
            assert_eq!(response.status(), status, "{method} {path}");
            assert_eq!(response.headers()["access-control-allow-origin"], "*", "{method} {path}");
        }
    }
}

#[tokio::test]
async fn the_debug_variables_name_the_leader() {
    let server = Server::start().await;
    let response = send(server.address, Version::Http2, Method::GET, "/debug/vars", "").await;
    let variables: Value = serde_json::from_slice(&response.collect().await.unwrap().to_bytes()).unwrap();
    let status =
        json!({ "id": "1", "term": server.header(0).raft_term, "lead": "1", "raftState": "StateLeader" });
    assert_eq!(variables["raft.status"], status);
}

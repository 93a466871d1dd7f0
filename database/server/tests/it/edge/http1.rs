//! HTTP/1.1 as simple programs speak it.

use super::*;

/// Sends requests, closes the sending side as `nc -N` does, and reads to the end.
async fn exchange(server: &Server, requests: &str) -> String {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(requests.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut responses = String::new();
    soon(stream.read_to_string(&mut responses)).await.unwrap();
    responses
}

fn post(path: &str, body: &str) -> String {
    format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

// Guarantee (api): A client that closes its sending side still receives the response.
#[tokio::test]
async fn a_client_that_closes_its_sending_side_is_answered() {
    let server = Server::start().await;
    let put = post("/v3/kv/put", r#"{"key":"YQ=="}"#);
    let cases = [
        ("GET /health HTTP/1.0\r\n\r\n".to_owned(), r#""health":"true""#),
        (put.clone(), r#""revision":"2""#),
        (put.repeat(2), r#""revision":"4""#),
        (post("/v3/lease/keepalive", r#"{"ID":1}{"ID":2}"#), r#""ID":"2""#),
        (post("/v3/kv/range", "{}"), r#"{"error":"etcdserver: key is not provided","code":3,"message":"#),
        (put[..put.len() - 1].to_owned(), "unexpected EOF"),
    ];
    for (requests, expected) in cases {
        let responses = exchange(&server, &requests).await;
        assert!(responses.contains(expected), "expected {expected} for {requests}, found {responses:?}");
    }
}

#[tokio::test]
async fn a_watch_ends_when_its_client_leaves_after_sending_more() {
    let server = Server::start().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(post("/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#).as_bytes()).await.unwrap();
    until(|| server.metrics.watchers.get() == 1).await;
    stream.write_all(b"\r\n").await.unwrap();
    stream.shutdown().await.unwrap();
    until(|| server.metrics.watchers.get() == 0).await;
}

#[tokio::test]
async fn invalid_requests_are_refused_with_the_reason() {
    let server = Server::start().await;
    let upgrade = "/v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n";
    let cases = [
        ("GET /version HTTP/1.1\r\n".to_owned(), "400", "one Host header"),
        ("GET /version HTTP/1.1\r\nHost: x\r\nHost: y\r\n".to_owned(), "400", "one Host header"),
        ("GET /v2/keys/a HTTP/1.0\r\n".to_owned(), "404", "API of etcd 2"),
        ("POST /debug/vars HTTP/1.0\r\n".to_owned(), "405", "Allow: GET"),
        (format!("POST {upgrade}"), "405", "method GET"),
        (format!("GET {upgrade}Sec-WebSocket-Version: 13\r\n"), "400", "Sec-WebSocket-Key"),
        (
            format!("GET {upgrade}Sec-WebSocket-Version: 8\r\nSec-WebSocket-Key: eA==\r\n"),
            "400",
            "Sec-Websocket-Version: 13",
        ),
    ];
    for (request, status, expected) in cases {
        let response = exchange(&server, &format!("{request}\r\n")).await;
        assert!(response[9..].starts_with(status) && response.contains(expected), "{request}: {response}");
    }
}

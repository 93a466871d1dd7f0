//! The JSON gateway over WebSockets. The responses were compared with those of etcd 3.5.16.

use std::sync::Arc;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use synod_server::api::{Limits, errors};
use synod_server::http::{Access, Listener, Options, Scope};
use synod_server::metrics::Metrics;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::gateway::until;
use super::support::{Running, soon};
use super::*;

const WATCH: &str = r#"{"create_request":{"key":"YQ=="}}"#;
const RANGE: &str = r#"{"key":"YQ=="}"#;

/// A client.
pub struct Socket<S>(WebSocketStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Socket<S> {
    /// Returns the head of the response too. `fields` are lines of the request.
    pub async fn shake_hands(mut stream: S, path: &str, fields: &str) -> (String, Socket<S>) {
        // The key and its answer are the example of RFC 6455.
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: db:2379\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{fields}\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(soon(stream.read_u8()).await.unwrap().into());
        }
        assert_eq!(head.starts_with("HTTP/1.1 101"), head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        (head, Socket(WebSocketStream::from_raw_socket(stream, Role::Client, None).await))
    }

    async fn send(&mut self, message: impl Into<Message>) {
        soon(self.0.send(message.into())).await.unwrap();
    }

    async fn message(&mut self) -> Message {
        soon(self.0.next()).await.expect("another message").unwrap()
    }

    async fn receive(&mut self) -> Value {
        match self.message().await {
            Message::Text(text) => serde_json::from_str(&text).unwrap(),
            other => panic!("expected text, found {other:?}"),
        }
    }

    pub async fn ask(&mut self, request: &str) -> Value {
        self.send(request).await;
        self.receive().await
    }

    async fn closing_code(&mut self) -> u16 {
        match self.message().await {
            Message::Close(Some(frame)) => frame.code.into(),
            other => panic!("expected a closing frame, found {other:?}"),
        }
    }
}

async fn open_with(running: &Running, path: &str, fields: &str) -> (String, Socket<TcpStream>) {
    Socket::shake_hands(TcpStream::connect(running.address).await.unwrap(), path, fields).await
}

async fn open(running: &Running, path: &str) -> Socket<TcpStream> {
    let (head, socket) = open_with(running, path, "").await;
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    socket
}

#[tokio::test]
async fn watches_are_created_and_cancelled_on_one_socket() {
    let running = Running::start();
    let mut kv = Kv::new(running.channel().await);
    let mut socket = open(&running, "/v3/watch").await;
    assert_eq!(socket.ask(WATCH).await["result"]["created"], true);
    let second = socket.ask(r#"{"create_request":{"key":"Yg=="}}"#).await;
    assert_eq!(second["result"]["watch_id"], "1");
    kv.put(put("b", "1")).await.unwrap();
    assert_eq!(socket.receive().await["result"]["events"][0]["kv"]["key"], "Yg==");
    assert_eq!(socket.ask(r#"{"cancel_request":{"watch_id":1}}"#).await["result"]["canceled"], true);
    socket.0.close(None).await.unwrap();
    assert_eq!(socket.message().await, Message::Close(None));
    until(|| running.metrics.watchers.get() == 0).await;
}

#[tokio::test]
async fn a_unary_call_gets_its_response_or_its_error_and_is_closed() {
    let running = Running::start();
    let cases = [
        ("/v3/lease/grant", r#"{"ID":7,"TTL":60}"#, "/TTL", json!("60")),
        ("/v3beta/kv/range", RANGE, "/header/revision", json!("1")),
        ("/v3/kv/range", "{}", "/message", json!("etcdserver: key is not provided")),
        ("/v3/kv/range", "nonsense", "/code", json!(3)),
        ("/v3/watch", "nonsense", "/error/grpc_code", json!(3)),
        ("/v3/nothing", "{}", "/code", json!(5)),
    ];
    for (path, request, pointer, expected) in cases {
        let mut socket = open(&running, path).await;
        let response = socket.ask(request).await;
        assert_eq!(response.pointer(pointer), Some(&expected), "{path} {request}: {response}");
        assert_eq!(socket.closing_code().await, 1000);
    }
}

#[tokio::test]
async fn requests_may_be_split_or_joined_and_pings_are_answered_between_them() {
    let running = Running::start();
    let mut socket = open(&running, "/v3/lease/keepalive").await;
    socket.send(Message::Frame(Frame::message(r#"{"ID""#, OpCode::Data(Data::Text), false))).await;
    socket.send(Message::Ping("there?".into())).await;
    assert_eq!(socket.message().await, Message::Pong("there?".into()));
    socket.send(Message::Frame(Frame::message(":1}", OpCode::Data(Data::Continue), true))).await;
    socket.send(Message::binary(r#"{"ID":2} {"ID":3} {"#)).await;
    socket.send(r#""ID":4}"#).await;
    for id in ["1", "2", "3", "4"] {
        assert_eq!(socket.receive().await["result"]["ID"], id);
    }
}

/// The requests exceed the window of the call several times.
#[tokio::test]
async fn requests_flow_again_when_the_service_has_room() {
    let limits = Limits { stream_window_bytes: 65_535, ..Limits::default() };
    let running = Running::start_with(Options { limits, ..Options::default() }, None);
    let mut socket = open(&running, "/v3/watch").await;
    let create = json!({ "create_request": { "key": "A".repeat(200_000) } }).to_string();
    socket.send(create.repeat(8)).await;
    for _ in 0..8 {
        assert_eq!(socket.receive().await["result"]["created"], true);
    }
}

#[tokio::test]
async fn a_client_that_vanishes_stops_waiting_for_leadership() {
    let running = Running::start();
    let mut kv = Kv::new(running.channel().await);
    let campaign = |lease: u32| json!({ "name": "ZQ==", "lease": lease, "value": "dg==" }).to_string();
    for lease in [1, 2] {
        open(&running, "/v3/lease/grant").await.ask(&json!({ "ID": lease, "TTL": 60 }).to_string()).await;
    }
    let mut observer = open(&running, "/v3/election/observe").await;
    observer.send(r#"{"name":"ZQ=="}"#).await;
    open(&running, "/v3/election/campaign").await.ask(&campaign(1)).await;
    assert_eq!(observer.receive().await["result"]["kv"]["value"], "dg==");
    let mut second = open(&running, "/v3/election/campaign").await;
    // The further messages must not hide that the client has left.
    for _ in 0..5 {
        second.send(campaign(2)).await;
    }
    gateway::until_keys(&mut kv, "e/", 2).await;
    drop(second);
    gateway::until_keys(&mut kv, "e/", 1).await;
}

#[tokio::test]
async fn an_oversized_or_malformed_message_closes_the_socket_with_the_reason() {
    let limits = Limits { request_bytes_max: 500, message_overhead_bytes_max: 0, ..Limits::default() };
    let running = Running::start_with(Options { limits, ..Options::default() }, None);
    let mut socket = open(&running, "/v3/kv/put").await;
    assert_eq!(socket.ask(&" ".repeat(1_001)).await["message"], "etcdserver: request is too large");
    assert_eq!(socket.closing_code().await, 1009);
    let unmasked = [0x81, 2, b'{', b'}'];
    let not_utf8 = [0x81, 0x81, 0, 0, 0, 0, 0xff];
    for (frame, code) in [(&unmasked[..], 1002), (&not_utf8[..], 1007)] {
        let mut socket = open(&running, "/v3/watch").await;
        socket.0.get_mut().write_all(frame).await.unwrap();
        assert_eq!(socket.closing_code().await, code);
    }
}

#[tokio::test]
async fn sockets_are_closed_at_shutdown() {
    let mut running = Running::start();
    let (mut watch, mut idle) = (open(&running, "/v3/watch").await, open(&running, "/v3/kv/put").await);
    watch.ask(WATCH).await;
    running.stop();
    assert_eq!(watch.receive().await["error"]["message"], errors::STOPPED.text);
    assert_eq!((watch.closing_code().await, idle.closing_code().await), (1001, 1001));
    drop((watch, idle));
    soon(running.serving.take().unwrap()).await.unwrap();
}

#[tokio::test]
async fn the_token_may_be_a_subprotocol_a_header_or_the_cookie_of_an_own_page() {
    let running = Running::start();
    running.memory.set(|state| state.is_guarded = true);
    let cases = [
        ("Sec-WebSocket-Protocol: Bearer, a.1\r\nCookie: token=other\r\n", Some("a.1")),
        ("Sec-WebSocket-Protocol: Bearer,a.1\r\n", Some("a.1")),
        ("Sec-WebSocket-Protocol: chat, a.1\r\n", None),
        ("Authorization: a.1\r\n", Some("a.1")),
        ("Cookie: my_token=other; token=a.1\r\n", Some("a.1")),
        ("Cookie: token=a.1\r\nOrigin: http://db:2379\r\n", Some("a.1")),
        ("Cookie: token=a.1\r\nOrigin: http://db:8080\r\n", None),
    ];
    for (fields, token) in cases {
        let (head, mut socket) = open_with(&running, "/v3/kv/range", fields).await;
        assert_eq!(head.contains("Sec-Websocket-Protocol: Bearer\r\n"), fields.contains("Bearer"), "{head}");
        socket.ask(RANGE).await;
        let shown = running.memory.credentials.lock().unwrap().pop().expect("the client was identified");
        assert_eq!(shown.token, token.map(Bytes::from), "{fields}");
    }
}

#[tokio::test]
async fn a_handshake_is_refused_for_other_origins_hosts_and_paths() {
    let set = |name: &str| Some([name.to_owned()].into());
    let pages = Access { origins: set("https://ui"), ..Access::default() };
    let cases = [
        (&pages, "/v3/watch", "", 101),
        (&pages, "/v3/watch", "Origin: https://ui\r\n", 101),
        (&pages, "/v3/watch", "Origin: http://db:2379\r\n", 101),
        (&pages, "/v3/watch", "Origin: https://other\r\n", 403),
        (&pages, "/v3/watch", "Origin: null\r\n", 403),
        (&Access::default(), "/v3/watch", "Origin: https://other\r\n", 101),
        (&Access::default(), "/version", "", 200),
        (&Access { hosts: set("n1"), ..Access::default() }, "/v3/watch", "", 421),
        (&Access { has_gateway: false, ..Access::default() }, "/v3/watch", "", 404),
    ];
    for (access, path, fields, status) in cases {
        let listener = Listener::bind("127.0.0.1:0".parse().unwrap(), None).unwrap();
        let listener = listener.restricted(Scope::All, Arc::new(access.clone()));
        let running = Running::start_on(vec![listener], Options::default(), Metrics::new());
        let (head, _) = open_with(&running, path, fields).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{access:?} {path} {fields}: {head}");
    }
}

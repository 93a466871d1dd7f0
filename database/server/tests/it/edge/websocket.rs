//! The JSON gateway over WebSockets. The responses were compared with those of etcd 3.5.16.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::SinkExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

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

async fn open_with(address: SocketAddr, path: &str, fields: &str) -> (String, Socket<TcpStream>) {
    Socket::shake_hands(TcpStream::connect(address).await.unwrap(), path, fields).await
}

async fn open(server: &Server, path: &str) -> Socket<TcpStream> {
    let (head, socket) = open_with(server.address, path, "").await;
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    socket
}

#[tokio::test]
async fn watches_are_created_and_cancelled_on_one_socket() {
    let server = Server::start().await;
    let mut kv = server.kv().await;
    let mut socket = open(&server, "/v3/watch").await;
    assert_eq!(socket.ask(WATCH).await["result"]["created"], true);
    let second = socket.ask(r#"{"create_request":{"key":"Yg=="}}"#).await;
    assert_eq!(second["result"]["watch_id"], "1");
    kv.put(put("b", "1")).await.unwrap();
    assert_eq!(socket.receive().await["result"]["events"][0]["kv"]["key"], "Yg==");
    assert_eq!(socket.ask(r#"{"cancel_request":{"watch_id":1}}"#).await["result"]["canceled"], true);
    socket.0.close(None).await.unwrap();
    assert_eq!(socket.message().await, Message::Close(None));
    until(|| server.metrics.watchers.get() == 0).await;
}

#[tokio::test]
async fn a_unary_call_gets_its_response_or_its_error_and_is_closed() {
    let server = Server::start().await;
    let cases = [
        ("/v3/lease/grant", r#"{"ID":7,"TTL":60}"#, "/TTL", json!("60")),
        ("/v3beta/kv/range", RANGE, "/header/revision", json!("1")),
        ("/v3/kv/range", "{}", "/message", json!("etcdserver: key is not provided")),
        ("/v3/kv/range", "nonsense", "/code", json!(3)),
        ("/v3/watch", "nonsense", "/error/grpc_code", json!(3)),
        ("/v3/nothing", "{}", "/code", json!(5)),
    ];
    for (path, request, pointer, expected) in cases {
        let mut socket = open(&server, path).await;
        let response = socket.ask(request).await;
        assert_eq!(response.pointer(pointer), Some(&expected), "{path} {request}: {response}");
        assert_eq!(socket.closing_code().await, 1000);
    }
}

#[tokio::test]
async fn requests_may_be_split_or_joined_and_pings_are_answered_between_them() {
    let server = Server::start().await;
    let mut socket = open(&server, "/v3/lease/keepalive").await;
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
    let server = Server::with_limits(limits).await;
    let mut socket = open(&server, "/v3/watch").await;
    let create = json!({ "create_request": { "key": "A".repeat(200_000) } }).to_string();
    socket.send(create.repeat(8)).await;
    for _ in 0..8 {
        assert_eq!(socket.receive().await["result"]["created"], true);
    }
}

// Guarantee (api): A call ends when its WebSocket closes.
#[tokio::test]
async fn a_client_that_vanishes_stops_waiting_for_leadership() {
    let server = Server::start().await;
    let mut kv = server.kv().await;
    let campaign = |lease: u32| json!({ "name": "ZQ==", "lease": lease, "value": "dg==" }).to_string();
    server.grant([1, 2]).await;
    let mut observer = open(&server, "/v3/election/observe").await;
    observer.send(r#"{"name":"ZQ=="}"#).await;
    open(&server, "/v3/election/campaign").await.ask(&campaign(1)).await;
    assert_eq!(observer.receive().await["result"]["kv"]["value"], "dg==");
    let mut second = open(&server, "/v3/election/campaign").await;
    // The further messages must not hide that the client has left.
    for _ in 0..5 {
        second.send(campaign(2)).await;
    }
    until_keys(&mut kv, "e/", 2).await;
    drop(second);
    until_keys(&mut kv, "e/", 1).await;
}

#[tokio::test]
async fn an_oversized_or_malformed_message_closes_the_socket_with_the_reason() {
    let limits = Limits { request_bytes_max: 500, message_overhead_bytes_max: 0, ..Limits::default() };
    let server = Server::with_limits(limits).await;
    let mut socket = open(&server, "/v3/kv/put").await;
    assert_eq!(socket.ask(&" ".repeat(1_001)).await["message"], "etcdserver: request is too large");
    assert_eq!(socket.closing_code().await, 1009);
    let unmasked = [0x81, 2, b'{', b'}'];
    let not_utf8 = [0x81, 0x81, 0, 0, 0, 0, 0xff];
    for (frame, code) in [(&unmasked[..], 1002), (&not_utf8[..], 1007)] {
        let mut socket = open(&server, "/v3/watch").await;
        socket.0.get_mut().write_all(frame).await.unwrap();
        assert_eq!(socket.closing_code().await, code);
    }
}

#[tokio::test]
async fn sockets_are_closed_at_shutdown() {
    let mut server = Server::start().await;
    let (mut watch, mut idle) = (open(&server, "/v3/watch").await, open(&server, "/v3/kv/put").await);
    watch.ask(WATCH).await;
    let stopping = server.stop();
    assert_eq!(watch.receive().await["error"]["message"], errors::STOPPED.text);
    assert_eq!((watch.closing_code().await, idle.closing_code().await), (1001, 1001));
    drop((watch, idle));
    soon(stopping).await.unwrap();
}

// Guarantee (tls): A web page from another origin cannot use the token in a cookie.
#[tokio::test]
async fn the_token_may_be_a_subprotocol_a_header_or_the_cookie_of_an_own_page() {
    let server = Server::start().await;
    let token = server.enable_auth().await;
    let cases = [
        ("Sec-WebSocket-Protocol: Bearer, TOKEN\r\nCookie: token=other\r\n", true),
        ("Sec-WebSocket-Protocol: Bearer,TOKEN\r\n", true),
        ("Sec-WebSocket-Protocol: chat, TOKEN\r\n", false),
        ("Authorization: TOKEN\r\n", true),
        ("Cookie: my_token=other; token=TOKEN\r\n", true),
        ("Cookie: token=TOKEN\r\nOrigin: http://db:2379\r\n", true),
        ("Cookie: token=TOKEN\r\nOrigin: http://db:8080\r\n", false),
    ];
    for (fields, is_taken) in cases {
        let (head, mut socket) =
            open_with(server.address, "/v3/kv/range", &fields.replace("TOKEN", &token)).await;
        assert_eq!(head.contains("Sec-Websocket-Protocol: Bearer\r\n"), fields.contains("Bearer"), "{head}");
        let error = if is_taken { Value::Null } else { json!(errors::USER_EMPTY.text) };
        assert_eq!(socket.ask(RANGE).await["message"], error, "{fields}");
    }
}

#[tokio::test]
async fn a_handshake_is_refused_for_other_origins_hosts_and_paths() {
    let pages = Access { origins: names(&["https://ui"]), ..Access::default() };
    let cases = [
        (&pages, "/v3/watch", "", 101),
        (&pages, "/v3/watch", "Origin: https://ui\r\n", 101),
        (&pages, "/v3/watch", "Origin: http://db:2379\r\n", 101),
        (&pages, "/v3/watch", "Origin: https://other\r\n", 403),
        (&pages, "/v3/watch", "Origin: null\r\n", 403),
        (&Access::default(), "/v3/watch", "Origin: https://other\r\n", 101),
        (&Access::default(), "/version", "", 200),
        (&Access { hosts: names(&["n1"]), ..Access::default() }, "/v3/watch", "", 421),
        (&Access { has_gateway: false, ..Access::default() }, "/v3/watch", "", 404),
    ];
    let listeners = cases.map(|(access, ..)| listener(None).restricted(Scope::All, Arc::new(access.clone())));
    let addresses = listeners.each_ref().map(|listener| listener.address().unwrap());
    let _server = Server::on(listeners.into(), Options::default(), Metrics::new()).await;
    for ((access, path, fields, status), address) in cases.into_iter().zip(addresses) {
        let (head, _) = open_with(address, path, fields).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{access:?} {path} {fields}: {head}");
    }
}

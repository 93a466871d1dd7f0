//! Gateway calls over WebSockets (RFC 6455), as in etcd: one socket carries one call.
//!
//! The client's messages together are the request body, and each response is a text message. The
//! server closes the socket when the call ends; a client that closes it cancels the call.

use std::pin::pin;
use std::time::Duration;

use ::http::{HeaderMap, HeaderName, Method, Response, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::stream::{Stream, once, poll_fn};
use futures_util::{SinkExt as _, StreamExt as _};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use synod_api::Kind;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::metadata::Metadata;
use super::{Gateway, find, json};
use crate::api::errors;
use crate::http::door::Door;
use crate::http::plain::{Body, text, with_header};
use crate::member_api::MemberApi;

/// Appended to the client's key for the answer (RFC 6455, section 1.3).
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const VERSION: &str = "13";
/// Scripts in browsers cannot set header fields, so they offer this subprotocol and then the token.
const BEARER: &str = "Bearer";
/// The read buffer of an idle socket.
const READ_BYTES: usize = 4 * 1024;
/// How long a client may take to read the closing frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a request asks for an upgrade to a WebSocket.
pub fn is_requested(headers: &HeaderMap) -> bool {
    let lists = |name, word: &str| items(headers, name, ',').any(|item| item.eq_ignore_ascii_case(word));
    lists(header::CONNECTION, "upgrade") && lists(header::UPGRADE, "websocket")
}

/// Answers the opening handshake: with status 101, or with a refusal.
pub fn handshake(method: &Method, headers: &HeaderMap) -> Response<Body> {
    if method != Method::GET {
        return text(StatusCode::METHOD_NOT_ALLOWED, "Expected the method GET for a WebSocket.\n");
    }
    let has_version = items(headers, header::SEC_WEBSOCKET_VERSION, ',').any(|version| version == VERSION);
    let key = match headers.get(header::SEC_WEBSOCKET_KEY) {
        Some(key) if has_version && !key.is_empty() => key,
        _ => {
            let expected = "Expected Sec-WebSocket-Version: 13 and a Sec-WebSocket-Key.\n";
            let refusal = text(StatusCode::BAD_REQUEST, expected);
            return with_header(refusal, header::SEC_WEBSOCKET_VERSION, VERSION);
        }
    };

    let accept = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), KEY_SUFFIX].concat()));
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::UPGRADE, "websocket")
        .header(header::CONNECTION, "Upgrade")
        .header(header::SEC_WEBSOCKET_ACCEPT, accept);
    if items(headers, header::SEC_WEBSOCKET_PROTOCOL, ',').next() == Some(BEARER) {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, BEARER);
    }
    response.body(Body::default()).expect("the fields are valid")
}

/// Serves the call of a socket. `path` and `headers` are those of its handshake.
pub async fn serve<B: MemberApi>(
    gateway: &Gateway<B>,
    path: &str,
    headers: &HeaderMap,
    stream: impl AsyncRead + AsyncWrite + Unpin,
) {
    let bytes_max = Some(json::request_bytes_max(&gateway.dispatch.edge.limits));
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BYTES)
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
    let (requests, mut input) = mpsc::channel(1);
    let input = Box::pin(poll_fn(move |cx| input.poll_recv(cx)));
    let metadata = metadata(&gateway.door, headers);
    let responses = once(gateway.call(path, metadata, None, input)).flat_map(|answer| answer.into_stream());
    let ended = relay(gateway, &mut socket, requests, responses).await;
    let closed = tokio::time::timeout(CLOSE_TIMEOUT, close(socket, path, ended)).await;
    if let Ok(Err(error)) = closed {
        tracing::debug!(%error, "a client's WebSocket failed");
    }
}

/// Passes messages between the socket and the call. Returns the code to close with when the call
/// has ended or the server stops, and `None` if the client has closed the socket.
async fn relay<B: MemberApi>(
    gateway: &Gateway<B>,
    socket: &mut WebSocketStream<impl AsyncRead + AsyncWrite + Unpin>,
    requests: mpsc::Sender<Bytes>,
    responses: impl Stream<Item = String>,
) -> Result<Option<CloseCode>, Error> {
    let mut responses = pin!(responses);
    let signals = &gateway.dispatch.edge.signals;
    // Nothing more is read until the call has taken this message.
    let mut held: Option<Bytes> = None;
    let mut has_request = false;
    loop {
        tokio::select! {
            response = responses.next() => match response {
                Some(response) => socket.send(Message::text(response)).await?,
                None if *signals.stopping.borrow() => return Ok(Some(CloseCode::Away)),
                None => return Ok(Some(CloseCode::Normal)),
            },
            message = socket.next(), if held.is_none() => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => held = Some(message.into_data()),
                Some(Message::Close(_)) | None => return Ok(None),
                // The library queues a pong for each ping. Without this wait, the pongs for a
                // client that does not read would pile up.
                Some(_) => socket.flush().await?,
            },
            room = requests.reserve(), if held.is_some() => {
                if let (Some(request), Ok(room)) = (held.take(), room) {
                    room.send(request);
                    has_request = true;
                }
            }
            // The call begins with the first request. From then on, it ends by itself at a
            // shutdown.
            () = signals.stopped(), if !has_request => return Ok(Some(CloseCode::Away)),
        }
    }
}

/// Sends the closing frame, or answers that of the client. `ended` is the result of [`relay`].
async fn close(
    mut socket: WebSocketStream<impl AsyncRead + AsyncWrite + Unpin>,
    path: &str,
    ended: Result<Option<CloseCode>, Error>,
) -> Result<(), Error> {
    let frame = match ended {
        Ok(code) => code.map(|code| (code, "")),
        Err(Error::Capacity(_)) => {
            let is_stream = find(path).is_some_and(|method| method.kind() != Kind::Unary);
            let refusal = super::Answer::refusal_of_call(&errors::REQUEST_TOO_LARGE.status(), is_stream);
            socket.send_all(&mut refusal.into_stream().map(|refusal| Ok(Message::text(refusal)))).await?;
            Some((CloseCode::Size, errors::REQUEST_TOO_LARGE.text))
        }
        Err(Error::Utf8(_)) => Some((CloseCode::Invalid, "expected UTF-8 in a text message")),
        Err(Error::Protocol(_)) => Some((CloseCode::Protocol, "expected masked frames as in RFC 6455")),
        Err(error) => return Err(error),
    };
    match frame {
        Some((code, reason)) => socket.close(Some(CloseFrame { code, reason: reason.into() })).await?,
        None => socket.flush().await?,
    }
    // A socket that is closed with unread input resets the connection, and the client may lose the
    // last responses.
    let stream = socket.get_mut();
    stream.shutdown().await?;
    tokio::io::copy(stream, &mut tokio::io::sink()).await?;
    Ok(())
}

/// The metadata of a handshake, whose token may also be a subprotocol or the cookie `token`.
fn metadata(door: &Door, headers: &HeaderMap) -> Metadata {
    let mut metadata = Metadata::read(headers);
    let mut protocols = items(headers, header::SEC_WEBSOCKET_PROTOCOL, ',');
    let offered = if protocols.next() == Some(BEARER) { protocols.next() } else { None };
    // A browser adds the cookie for any page, and a foreign page must not act in the user's name.
    let cookie = if door.is_foreign_page(headers) {
        None
    } else {
        items(headers, header::COOKIE, ';').find_map(|cookie| cookie.strip_prefix("token="))
    };
    let token = |token: &str| Bytes::copy_from_slice(token.trim_matches('"').as_bytes());
    metadata.token = offered.map(token).or(metadata.token).or(cookie.map(token));
    metadata
}

/// The items of a list, from all fields of that name.
fn items(headers: &HeaderMap, name: HeaderName, separator: char) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(move |list| list.split(separator)).map(str::trim)
}

//! One client's HTTP/1.1 connection, which may become a WebSocket.
//!
//! # Clients that close their sending side
//! Probes such as `nc -N` do that after their request, and wait for the response. A client that has
//! left looks the same until something is written to it. So the end of the input cancels only calls
//! that may wait forever, such as a watch or a lock; all other requests are answered.

use std::convert::Infallible;
use std::future::{poll_fn, ready};
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use ::http::header::{HOST, UPGRADE};
use ::http::{Request, Response, StatusCode, Version};
use futures_util::{FutureExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::gateway::{self, Gateway, websocket};
use super::plain::{self, Body, PlainCall};
use super::routes;
use super::sniff::{Replay, Stream};
use crate::member_api::MemberApi;

/// Bytes that may be buffered for the head of a request.
const BUFFER_BYTES_MAX: usize = 64 * 1024;
/// The time that a connection may take from one request to the end of the next one's head, in
/// multiples of [`Limits::head_timeout`](crate::api::Limits::head_timeout). Many clients poll every
/// ten seconds.
const IDLE_HEAD_TIMEOUTS: u32 = 12;

/// The state that a connection shares with its requests.
struct Session<B: MemberApi> {
    gateway: Gateway<B>,
    /// Whether the latest request may wait forever.
    is_open_ended: AtomicBool,
    /// The handshake of a WebSocket, once it is accepted.
    upgrade: Mutex<Option<(OnUpgrade, PlainCall)>>,
}

/// Serves until the client leaves, or until the open request is answered after the shutdown.
///
/// # Errors
/// The reason why the connection did not end cleanly.
pub async fn serve<B: MemberApi>(gateway: Gateway<B>, stream: Replay<Stream>) -> hyper::Result<()> {
    let edge = &gateway.dispatch.edge;
    let mut stopped = pin!(edge.signals.stopped());
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(edge.limits.head_timeout * IDLE_HEAD_TIMEOUTS)
        .max_buf_size(BUFFER_BYTES_MAX)
        .half_close(true)
        // Go writes names in title case, and scripts search for `Content-Length` and the like.
        .title_case_headers(true);

    let session =
        Arc::new(Session { gateway, is_open_ended: AtomicBool::new(false), upgrade: Mutex::new(None) });
    let shared = Arc::clone(&session);
    let service = service_fn(move |request| {
        let request: Request<Incoming> = request;
        shared.is_open_ended.store(gateway::is_open_ended(request.uri().path()), Ordering::Relaxed);
        respond(Arc::clone(&shared), request).map(Ok::<_, Infallible>).boxed()
    });

    let stream = SharedStream(Arc::new(Mutex::new(stream)));
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream.clone()), service).with_upgrades());
    let mut has_left = poll_fn(|cx| {
        // Only the connection changes the flag, and it is polled just before this.
        if session.is_open_ended.load(Ordering::Relaxed) {
            lock(&stream.0).poll_end(cx)
        } else {
            Poll::Pending
        }
    });
    let mut is_stopping = false;
    loop {
        tokio::select! {
            biased;
            ended = &mut connection => break ended?,
            () = &mut has_left => return Ok(()),
            () = &mut stopped, if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    }

    // After the status 101, hyper ends its connection and gives the stream back.
    let upgrade = lock(&session.upgrade).take();
    if let Some((upgrade, call)) = upgrade {
        let stream = TokioIo::new(upgrade.await?);
        // Boxed, so that other connections do not carry its state.
        Box::pin(websocket::serve(&session.gateway, call.uri.path(), &call.headers, stream)).await;
    }
    Ok(())
}

async fn respond<B: MemberApi>(session: Arc<Session<B>>, request: Request<Incoming>) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    // RFC 9112, section 3.2.
    if head.version == Version::HTTP_11 && head.headers.get_all(HOST).iter().count() != 1 {
        return plain::text(StatusCode::BAD_REQUEST, "Expected one Host header in a request of HTTP/1.1.\n");
    }
    let upgrade = head.extensions.remove::<OnUpgrade>();
    if upgrade.is_none() {
        // HTTP/1.0 has no upgrades.
        head.headers.remove(UPGRADE);
    }
    let input = body.into_data_stream().take_while(|data| ready(data.is_ok()));
    let input = input.filter_map(|data| ready(data.ok()));
    let call = PlainCall { method: head.method, uri: head.uri, headers: head.headers };
    let response = routes::respond(&session.gateway, &call, Box::pin(input)).await;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        *lock(&session.upgrade) = upgrade.map(|upgrade| (upgrade, call));
    }
    response
}

/// A stream that hyper uses while its task also watches for the end of the input.
#[derive(Clone)]
struct SharedStream(Arc<Mutex<Replay<Stream>>>);

impl AsyncRead for SharedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(cx, buf)
    }
}

impl AsyncWrite for SharedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(lock(&self.0).get_mut()).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(lock(&self.0).get_mut()).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.0).get_mut().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(lock(&self.0).get_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(lock(&self.0).get_mut()).poll_shutdown(cx)
    }
}

/// Only the task of the connection takes these locks, and a panic ends that task.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! Accepts HTTP/1.1 connections, with or without TLS, and bounds their number and their time.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use synod_transport::Reloadable;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::routes::Service;

/// Further connections wait in the listener's queue. This leaves room for the node's own files
/// under the usual limit of 1024.
const CONNECTIONS_MAX: usize = 512;
/// No more of an unfinished head is read. The longest key and the longest context fit.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// A connection is closed when no request has begun on it during one such period. That also ends a
/// client that is too slow to send its request or to take the response.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The time that the last request of a connection gets.
const GRACE: Duration = Duration::from_secs(7);
/// The pause after a failed `accept`, which usually means that too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 22;
const NOT_TLS: &str = "HTTP/1.1 426 Upgrade Required\r\nUpgrade: TLS/1.2, HTTP/1.1\r\nConnection: close\r\n\
                       Content-Length: 29\r\n\r\nexpected TLS; use `https://`\n";

/// Serves until `stop` changes, and then until all connections have ended.
pub async fn accept(
    listener: TcpListener,
    tls: Option<Reloadable<TlsAcceptor>>,
    service: Arc<Service>,
    mut stop: watch::Receiver<()>,
) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            _ = stop.changed() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                let tls = tls.as_ref().map(Reloadable::current);
                connections.spawn(open(stream, tls, Arc::clone(&service), stop.clone()));
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn open(
    stream: TcpStream,
    tls: Option<Arc<TlsAcceptor>>,
    service: Arc<Service>,
    stop: watch::Receiver<()>,
) {
    // It fails only if the client has left.
    let _ = stream.set_nodelay(true);
    let Some(tls) = tls else { return converse(stream, service, stop).await };
    // A failed handshake is not logged: its client is told why.
    if let Ok(Some(stream)) = timeout(GRACE, secure(stream, &tls)).await {
        converse(stream, service, stop).await;
    }
}

async fn secure(mut stream: TcpStream, tls: &TlsAcceptor) -> Option<TlsStream<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await.ok()?;
    if first == [HANDSHAKE] {
        return tls.accept(stream).await.ok();
    }
    stream.write_all(NOT_TLS.as_bytes()).await.and(stream.shutdown().await).ok()?;
    // Closing with unread bytes would reset the connection, and the client would miss the answer.
    tokio::io::copy(&mut stream.take(HEAD_BYTES_MAX as u64), &mut tokio::io::sink()).await.ok().and(None)
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    service: Arc<Service>,
    mut stop: watch::Receiver<()>,
) {
    let is_used = AtomicBool::new(false);
    let respond = service_fn(|request| async {
        is_used.store(true, Relaxed);
        Ok::<_, Infallible>(service.respond(request).await)
    });
    let mut http = http1::Builder::new();
    http.max_buf_size(HEAD_BYTES_MAX).title_case_headers(true).half_close(true).writev(false);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), respond));
    let idle = async {
        sleep(IDLE_MAX).await;
        while is_used.swap(false, Relaxed) {
            sleep(IDLE_MAX).await;
        }
    };
    tokio::select! {
        // A client that leaves in the middle of a request is no fault of the server.
        _ = connection.as_mut() => return,
        () = idle => {}
        _ = stop.changed() => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = timeout(GRACE, connection).await;
}

//! A client's connection: the TLS handshake, then HTTP/2 or HTTP/1.1 until it ends or the server
//! stops.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ::http::Request;
use ::http::header::{AUTHORIZATION, HOST, ORIGIN};
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::{InvalidMessage, ServerConfig};
use synod_transport::{Reloadable, common_name};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::dispatch::Dispatch;
use super::door::Door;
use super::http2::Http2Connection;
use super::sniff::{Protocol, Replay, TLS_HANDSHAKE, sniff};
use super::{plain, stopped, tune};
use crate::backend::{Backend, Credentials};

/// Bytes that may be buffered for the head of an HTTP/1.1 request.
const HTTP1_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// How many times [`Limits::head_timeout`](crate::api::Limits::head_timeout) an HTTP/1.1 connection
/// may take from one request to the end of the next one's head. Many clients ask every ten seconds.
const IDLE_HEAD_TIMEOUTS: u32 = 12;

pub struct ClientConnection<B: Backend> {
    pub dispatch: Arc<Dispatch<B>>,
    pub tls: Option<Arc<Reloadable<ServerConfig>>>,
    pub door: Door,
    pub client: IpAddr,
    pub stopping: watch::Receiver<bool>,
    /// Whether the name in its certificate is a user's.
    pub certificate_users: bool,
}

impl<B: Backend> ClientConnection<B> {
    pub async fn run(mut self, stream: TcpStream) {
        tune(&stream);
        let dispatch = Arc::clone(&self.dispatch);
        let metrics = &dispatch.edge.metrics;
        metrics.connections.inc();
        if self.door.accepts_plain && !begins_with_tls(&stream, dispatch.edge.limits.head_timeout).await {
            (self.tls, self.door.is_tls) = (None, false);
        }
        match self.tls.as_ref().map(|tls| TlsAcceptor::from(tls.current())) {
            None => self.serve(stream, None).await,
            Some(tls) => match timeout(dispatch.edge.limits.handshake_timeout, accept(tls, stream)).await {
                Ok(Ok(Some(stream))) => {
                    let name = self.user_name(&stream);
                    self.serve(stream, name).await;
                }
                Ok(Ok(None)) => {}
                Ok(Err(error)) => self.refused(&explain(&error)),
                Err(_) => self.refused("the TLS handshake took too long"),
            },
        }
        metrics.connections.dec();
    }

    /// A socket of the file system.
    pub async fn run_file(self, stream: UnixStream) {
        let dispatch = Arc::clone(&self.dispatch);
        let metrics = &dispatch.edge.metrics;
        metrics.connections.inc();
        let mut name = None;
        // One type for both, so that all of HTTP is compiled once more and not twice.
        let stream: Result<Box<dyn Stream>, String> =
            match self.tls.as_ref().map(|tls| TlsAcceptor::from(tls.current())) {
                None => Ok(Box::new(stream)),
                Some(tls) => {
                    match timeout(dispatch.edge.limits.handshake_timeout, tls.accept(stream)).await {
                        Ok(Ok(stream)) => {
                            name = self.user_name(&stream);
                            Ok(Box::new(stream))
                        }
                        Ok(Err(error)) => Err(explain(&error)),
                        Err(_) => Err("the TLS handshake took too long".to_owned()),
                    }
                }
            };
        match stream {
            Ok(stream) => self.serve(stream, name).await,
            Err(why) => self.refused(&why),
        }
        metrics.connections.dec();
    }

    async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        self,
        stream: S,
        common_name: Option<Arc<str>>,
    ) {
        match timeout(self.dispatch.edge.limits.head_timeout, sniff(stream)).await {
            Ok(Ok(Some((Protocol::Http2, stream)))) => self.serve_http2(stream, common_name).await,
            Ok(Ok(Some((Protocol::Http1, stream)))) => self.serve_http1(stream).await,
            // A check whether the port is open is not an error.
            Ok(Ok(None)) => {}
            Ok(Err(error)) => self.refused(&error.to_string()),
            Err(_) => self.refused("no request came"),
        }
    }

    async fn serve_http2<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        self,
        stream: Replay<S>,
        common_name: Option<Arc<str>>,
    ) {
        let (stream, read) = stream.into_parts();
        let credentials = Credentials { token: None, common_name };
        let connection = Http2Connection::new(Arc::clone(&self.dispatch), stream, read, credentials);
        match connection.behind(self.door.clone()).run().await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => self.refused(&error.to_string()),
            Err(error) => tracing::debug!(%error, "a client's HTTP/2 connection ended badly"),
            Ok(()) => {}
        }
    }

    async fn serve_http1<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(mut self, stream: Replay<S>) {
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(self.dispatch.edge.limits.head_timeout * IDLE_HEAD_TIMEOUTS)
            .max_buf_size(HTTP1_BUFFER_BYTES_MAX);
        let (dispatch, door) = (Arc::clone(&self.dispatch), self.door.clone());
        let service = service_fn(move |request: Request<Incoming>| {
            let (head, body) = request.into_parts();
            let input = body.into_data_stream().take_while(|data| ready(data.is_ok()));
            let input = input.filter_map(|data| ready(data.ok()));
            let call = plain::PlainCall {
                method: head.method,
                uri: head.uri,
                host: head.headers.get(HOST).and_then(|host| Some(host.to_str().ok()?.to_owned())),
                origin: head.headers.get(ORIGIN).cloned(),
                token: head.headers.get(AUTHORIZATION).map(|token| Bytes::copy_from_slice(token.as_bytes())),
            };
            let response = plain::respond(Arc::clone(&dispatch), door.clone(), call, Box::pin(input));
            response.map(Ok::<_, Infallible>)
        });
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
        let ended = tokio::select! {
            ended = &mut connection => ended,
            () = stopped(&mut self.stopping) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a client's HTTP/1.1 connection ended badly");
        }
    }

    /// The user that the client's certificate names.
    fn user_name<S>(&self, stream: &TlsStream<S>) -> Option<Arc<str>> {
        let (_, session) = stream.get_ref();
        let chain = session.peer_certificates().filter(|_| self.certificate_users)?;
        common_name(chain.first()?).map(Arc::from)
    }

    fn refused(&self, why: &str) {
        self.dispatch.edge.metrics.connections_failed.inc();
        self.dispatch.refusals.log(self.client, why);
    }
}

/// A connection of any kind.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Does the handshake; `None` if the client closes the connection before it has sent anything, as
/// checks do whether the port is open.
async fn accept(tls: TlsAcceptor, stream: TcpStream) -> io::Result<Option<TlsStream<TcpStream>>> {
    match stream.peek(&mut [0]).await {
        Ok(1) => tls.accept(stream).await.map(Some),
        _ => Ok(None),
    }
}

/// Whether the first byte is that of a TLS handshake. A client that stays silent has none.
async fn begins_with_tls(stream: &TcpStream, limit: Duration) -> bool {
    let mut first = [0];
    matches!(timeout(limit, stream.peek(&mut first)).await, Ok(Ok(1))) && first == [TLS_HANDSHAKE]
}

/// Why a handshake failed. Where the library's error does not help, this says what to do.
fn explain(error: &io::Error) -> String {
    let reason = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    match reason {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "it does not speak TLS: its endpoint must begin with https://".to_owned()
        }
        _ => error.to_string(),
    }
}

//! A client's connection: the TLS handshake, then HTTP/2 or HTTP/1.1 until it ends or the server
//! stops.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::{InvalidMessage, ServerConfig};
use synod_transport::{Reloadable, common_name, explain_tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::dispatch::Dispatch;
use super::door::Door;
use super::gateway::Gateway;
use super::http2::Http2Connection;
use super::sniff::{Protocol, Replay, TLS_HANDSHAKE, sniff};
use super::{http1, tune};
use crate::backend::{Backend, Credentials};

pub struct ClientConnection<B: Backend> {
    pub dispatch: Arc<Dispatch<B>>,
    pub tls: Option<Arc<Reloadable<ServerConfig>>>,
    pub door: Door,
    pub client: IpAddr,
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

    async fn serve_http1<S: Stream + 'static>(self, stream: Replay<S>) {
        // One type for all streams, so that HTTP/1.1 and WebSockets are compiled once.
        let stream = stream.map(|stream| Box::new(stream) as Box<dyn Stream>);
        if let Err(error) = http1::serve(Gateway { dispatch: self.dispatch, door: self.door }, stream).await {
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
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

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
        _ => explain_tls(error),
    }
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_system_probes_a_silent_client() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        tune(&stream);
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(30));
    }
}

//! A client's connection: the TLS handshake, then HTTP/2 or HTTP/1.1 until it ends or the server
//! stops.
//!
//! A stalled member *sheds* its clients if the other members can serve without it. It then turns
//! new HTTP/2 connections away, so that gRPC clients go elsewhere, but still answers over HTTP/1.1.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::{InvalidMessage, ServerConfig};
use socket2::{SockRef, TcpKeepalive};
use synod_transport::{Reloadable, common_name, explain_tls};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::dispatch::Dispatch;
use super::door::Door;
use super::gateway::Gateway;
use super::http2::Http2Connection;
use super::listener::Accepted;
use super::sniff::{Protocol, Replay, Stream, TLS_HANDSHAKE, sniff};
use super::{http1, routes};
use crate::member_api::{Credentials, MemberApi};

/// Finds clients whose machine has vanished, within 90 s. HTTP/1.1 has no pings for that.
const TCP_KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

/// The settings with which one accepted connection is served.
pub struct ClientConnection<B: MemberApi> {
    pub dispatch: Arc<Dispatch<B>>,
    pub tls: Option<Arc<Reloadable<ServerConfig>>>,
    /// This connection's copy of the settings of its listener.
    pub door: Door,
    pub client: IpAddr,
    /// Whether the common name in the client's certificate is its user.
    pub certificate_users: bool,
}

impl<B: MemberApi> ClientConnection<B> {
    /// Serves the connection until it ends, and counts it in the metrics.
    pub async fn run(mut self, socket: Accepted) {
        self.dispatch.edge.metrics.connections.inc();
        let served = self.serve(socket).await;
        let metrics = &self.dispatch.edge.metrics;
        if let Err(reason) = served {
            metrics.connections_failed.inc();
            self.dispatch.refusals.log(self.client, &reason);
        }
        metrics.connections.dec();
    }

    /// Serves the connection. The error is the reason why it is refused, for the log. A client that
    /// only checks whether the port is open causes no error.
    async fn serve(&mut self, socket: Accepted) -> Result<(), String> {
        let dispatch = Arc::clone(&self.dispatch);
        let limits = &dispatch.edge.limits;
        let health = &dispatch.edge.metrics.health;
        if let Accepted::Tcp(stream) = &socket {
            tune(stream);
            if self.door.accepts_plain && !begins_with_tls(stream, limits.head_timeout).await {
                self.tls = None;
                self.door.is_tls = false;
            }
        }

        let opened = timeout(limits.handshake_timeout, self.open(socket)).await;
        let opened =
            opened.map_err(|_| "the TLS handshake took too long")?.map_err(|error| explain(&error))?;
        let Some((stream, credentials)) = opened else { return Ok(()) };

        let sniffed = timeout(limits.head_timeout, sniff(stream)).await.map_err(|_| "no request came")?;
        // Through this copy, all calls of the connection are recorded under its client.
        let own = Arc::new(dispatch.for_client(self.client, credentials.common_name.as_deref()));
        let gateway = Gateway { dispatch: own, door: self.door.clone() };
        match sniffed.map_err(|error| error.to_string())? {
            Some((Protocol::Http2, stream)) if self.turns_away() => {
                let _ = timeout(limits.head_timeout, turn_away(stream, &health.shedding_reason())).await;
            }
            Some((Protocol::Http2, stream)) => return serve_http2(gateway, stream, credentials).await,
            Some((Protocol::Http1, stream)) => {
                if let Err(error) = http1::serve(gateway, stream).await {
                    tracing::debug!(%error, "a client's HTTP/1.1 connection failed");
                }
            }
            None => {}
        }
        Ok(())
    }

    /// Whether a new HTTP/2 connection is refused, because the member sheds its clients.
    fn turns_away(&self) -> bool {
        self.door.serves_grpc() && !self.door.is_in_process && self.dispatch.edge.metrics.health.is_shedding()
    }

    /// Does the TLS handshake, if there is one. Returns `None` if a TCP client closes the
    /// connection before it has begun the handshake.
    async fn open(&self, socket: Accepted) -> io::Result<Option<(Stream, Credentials)>> {
        let stream: Stream = match socket {
            Accepted::Tcp(stream) => {
                if self.tls.is_some() && !matches!(stream.peek(&mut [0]).await, Ok(1)) {
                    return Ok(None);
                }
                Box::new(stream)
            }
            Accepted::File(stream) => Box::new(stream),
        };
        let Some(tls) = &self.tls else { return Ok(Some((stream, Credentials::default()))) };
        let mut config = tls.current();
        if self.turns_away() {
            // HTTP/2 becomes the last choice. Probes and collectors of metrics offer both
            // protocols, so they get HTTP/1.1 and are served. gRPC clients offer only HTTP/2.
            Arc::make_mut(&mut config).alpn_protocols.sort_by_key(|protocol| protocol == b"h2");
        }
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let (_, session) = stream.get_ref();
        let chain = if self.certificate_users { session.peer_certificates() } else { None };
        let common_name = chain.and_then(|chain| common_name(chain.first()?)).map(Arc::from);
        Ok(Some((Box::new(stream), Credentials { token: None, common_name })))
    }
}

/// Serves gRPC calls and other requests over HTTP/2. Only a violation of the protocol is an error.
async fn serve_http2<B: MemberApi>(
    gateway: Gateway<B>,
    stream: Replay<Stream>,
    credentials: Credentials,
) -> Result<(), String> {
    let (stream, read) = stream.into_parts();
    let mut connection = Http2Connection::new(Arc::clone(&gateway.dispatch), stream, read, credentials);
    connection.calls.serves_grpc = gateway.door.serves_grpc();
    let gateway = Arc::new(gateway);
    connection.calls.responder = Some(Arc::new(move |call, input| {
        let gateway = Arc::clone(&gateway);
        Box::pin(async move { routes::respond(&gateway, &call, input).await })
    }));
    match connection.run().await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(error.to_string()),
        Err(error) => tracing::debug!(%error, "a client's HTTP/2 connection failed"),
        Ok(()) => {}
    }
    Ok(())
}

/// Closes an HTTP/2 connection before it is ready. A client that got the server's settings would
/// take this member for a sound one, and send it a share of its requests.
async fn turn_away(stream: Replay<Stream>, reason: &str) -> io::Result<()> {
    const GOAWAY: u8 = 7;
    // The last stream and the error code are 0.
    let payload = [&[0; 8], reason.as_bytes()].concat();
    // A frame's head has the length (3 bytes), the type, the flags and the stream (4 bytes).
    let [_, length @ ..] = (payload.len() as u32).to_be_bytes();
    let (mut stream, _) = stream.into_parts();
    stream.write_all(&[&length[..], &[GOAWAY, 0, 0, 0, 0, 0], &payload].concat()).await?;
    stream.shutdown().await?;
    // A socket that is closed with unread input resets the connection, and the reason may be lost.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

/// Sets `TCP_NODELAY`, so that small responses do not wait for more to send, and TCP keep-alive, so
/// that a watch does not outlive its client.
fn tune(stream: &TcpStream) {
    let tuned =
        stream.set_nodelay(true).and_then(|()| SockRef::from(stream).set_tcp_keepalive(&TCP_KEEP_ALIVE));
    if let Err(error) = tuned {
        tracing::debug!(%error, "cannot set the options of a client's socket");
    }
}

/// Whether the first byte is that of a TLS handshake; `false` if none comes within `limit`.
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

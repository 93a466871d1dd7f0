//! One connection of the proxy. HTTP/2 is passed on to a member byte by byte. For HTTP/1, only
//! requests for metrics and health are passed on, in rewritten form.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use synod_transport::Reloadable;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
    copy_bidirectional,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::forwarding::{Members, Protocol};

/// The time limit for a handshake, for the head of a request, and for an answer over HTTP/1.
const PATIENCE: Duration = Duration::from_secs(30);
const HEAD_BYTES_MAX: u64 = 64 << 10;
const HTTP2_FIRST_LINE: &str = "PRI * HTTP/2.0\r\n";

/// The handler of a listener's connections.
#[derive(Clone)]
pub struct Relay {
    pub members: Arc<Members>,
    /// The TLS configuration towards clients; `None` if they use no TLS.
    pub tls: Option<Arc<Reloadable<ServerConfig>>>,
    /// False for the listener of metrics, whose clients must not reach the keys.
    pub passes_grpc: bool,
}

impl Relay {
    pub async fn serve(self, client: TcpStream) {
        // Both sides learn of the end by themselves, so an error is only worth a line for
        // debugging.
        if let Err(error) = self.handshake_and_relay(client).await {
            tracing::debug!(%error, "a connection of the proxy has failed");
        }
    }

    async fn handshake_and_relay(&self, client: TcpStream) -> io::Result<()> {
        let Some(tls) = &self.tls else { return self.relay(client).await };
        let mut config = tls.current();
        // This listener speaks only HTTP/1, so the handshake must not agree on HTTP/2.
        if !self.passes_grpc {
            Arc::make_mut(&mut config).alpn_protocols = vec![b"http/1.1".to_vec()];
        }
        let client = timeout(PATIENCE, TlsAcceptor::from(config).accept(client)).await??;
        self.relay(client).await
    }

    async fn relay(&self, client: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut client = BufReader::new(client);
        let head = timeout(PATIENCE, read_head(&mut client)).await??;
        let is_grpc = self.passes_grpc && head.starts_with(HTTP2_FIRST_LINE);
        if !is_grpc {
            let answered = timeout(PATIENCE, self.answer(&head, &mut client)).await;
            client.shutdown().await?;
            return answered?;
        }
        let Some((mut member, _)) = self.members.connect(Protocol::Http2).await else { return Ok(()) };
        // The head is the beginning of HTTP/2's preface, which the member needs too.
        member.write_all(head.as_bytes()).await?;
        copy_bidirectional(&mut client, &mut member).await.map(drop)
    }

    /// Answers one HTTP/1 request. The member is asked with HTTP/1.0, so that its answer ends with
    /// its connection, and can be copied without being parsed.
    async fn answer(&self, head: &str, client: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let refusal = |status: &str| format!("HTTP/1.0 {status}\r\nContent-Length: 0\r\n\r\n");
        let Some(target) = permitted_target(head) else {
            return client.write_all(refusal("404 Not Found").as_bytes()).await;
        };
        let Some((mut member, host)) = self.members.connect(Protocol::Http1).await else {
            return client.write_all(refusal("503 Service Unavailable").as_bytes()).await;
        };
        member.write_all(format!("GET {target} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await?;
        member.flush().await?;
        tokio::io::copy(&mut member, client).await.map(drop)
    }
}

/// Reads up to the first empty line, which the preface of HTTP/2 has too.
async fn read_head(client: &mut BufReader<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut limited = client.take(HEAD_BYTES_MAX);
    let mut head = String::new();
    while !head.ends_with("\n\r\n") && !head.ends_with("\n\n") {
        if limited.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}

/// The path and query to request from a member, if the request is for metrics or health.
fn permitted_target(head: &str) -> Option<&str> {
    let target = head.strip_prefix("GET ")?.split_ascii_whitespace().next()?;
    match target.split('?').next()? {
        "/metrics" | "/health" => Some(target),
        "/proxy/health" => target.strip_prefix("/proxy"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_metrics_and_health_are_passed_on() {
        for (line, expected) in [
            ("GET /metrics HTTP/1.1", Some("/metrics")),
            ("GET /health?serializable=true HTTP/1.1", Some("/health?serializable=true")),
            ("GET /proxy/health HTTP/1.1", Some("/health")),
            ("GET /metrics/../v3/kv/range HTTP/1.1", None),
            ("POST /v3/kv/range HTTP/1.1", None),
            ("PRI * HTTP/2.0", None),
        ] {
            assert_eq!(permitted_target(&format!("{line}\r\nHost: a\r\n\r\n")), expected, "{line}");
        }
    }
}

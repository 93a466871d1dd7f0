//! A stream over TCP or a socket of the file system, with or without TLS.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

/// Ends the connection to a machine that has vanished within 75 s. A quiet watch would otherwise
/// wait forever.
const KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(15))
    .with_interval(Duration::from_secs(15))
    .with_retries(4);

/// An open connection of any kind.
pub type Stream = Box<dyn Socket>;

pub trait Socket: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Debug + Send + Unpin> Socket for S {}

/// Connects to `path` if there is one, else to `host:port`, with a TLS handshake if there is a
/// configuration for it. The certificate must be for `server_name`, or else for the host.
pub async fn open(
    authority: &str,
    path: Option<&Path>,
    tls: Option<&Arc<ClientConfig>>,
    server_name: Option<&str>,
) -> io::Result<Stream> {
    let stream: Stream = match path {
        Some(path) => Box::new(UnixStream::connect(path).await?),
        None => Box::new(dial(authority).await?),
    };
    let Some(config) = tls else { return Ok(stream) };
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    let host = server_name.unwrap_or(host.trim_start_matches('[').trim_end_matches(']')).to_owned();
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::clone(config));
    Ok(Box::new(connector.connect(name, stream).await?))
}

/// Makes a connection send small messages at once, and notice a peer that has vanished.
///
/// # Errors
/// If the system refuses an option.
pub fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEP_ALIVE)
}

async fn dial(authority: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(authority).await?;
    configure_socket(&stream)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_to_a_member_has_keep_alive() {
        let member = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let stream = dial(&member.local_addr().expect("an address").to_string()).await.expect("it listens");
        assert!(SockRef::from(&stream).keepalive().expect("an option"));
    }
}

//! A stream over TCP or a socket of the file system, with or without TLS.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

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
        None => {
            let stream = TcpStream::connect(authority).await?;
            stream.set_nodelay(true)?;
            Box::new(stream)
        }
    };
    let Some(config) = tls else { return Ok(stream) };
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    let host = server_name.unwrap_or(host.trim_start_matches('[').trim_end_matches(']')).to_owned();
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::clone(config));
    Ok(Box::new(connector.connect(name, stream).await?))
}

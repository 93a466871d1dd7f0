//! Listening sockets, for peers and for clients: TCP by Go's rules, and Unix domain sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener, UnixStream};

/// Connections that the system keeps until they are accepted.
const BACKLOG_CONNECTIONS: i32 = 4_096;

/// A connection, with or without TLS.
pub(crate) type Stream = Box<dyn Duplex>;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// Options of listening TCP sockets. Begin with the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SocketOptions {
    /// Whether other sockets with this option may bind the same port (`SO_REUSEPORT`).
    pub reuse_port: bool,
}

/// The sockets for peers beyond [`Config::listen`](crate::Config::listen), and the options of
/// those. Begin with the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListenOptions {
    /// The options of the TCP sockets.
    pub sockets: SocketOptions,
    /// The paths of Unix domain sockets without TLS.
    pub plain_files: Vec<PathBuf>,
    /// The paths of Unix domain sockets with TLS.
    pub tls_files: Vec<PathBuf>,
}

/// Binds `address`; port 0 picks a free one. Must be called within a runtime.
///
/// As in Go, `0.0.0.0` and `[::]` both stand for all addresses of both families, or for those of
/// IPv4 on a machine without IPv6.
///
/// # Errors
/// The system's.
pub fn bind_tcp(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    if !address.ip().is_unspecified() {
        return bind_exactly(address, options);
    }
    let port = address.port();
    let error = match bind_exactly((Ipv6Addr::UNSPECIFIED, port).into(), options) {
        Err(error) => error,
        both => return both,
    };
    let is_taken = error.kind() == io::ErrorKind::AddrInUse;
    if is_taken && address.is_ipv6() {
        return Err(error);
    }
    let listener = bind_exactly((Ipv4Addr::UNSPECIFIED, port).into(), options)?;
    if is_taken {
        tracing::warn!(%address, "listening with IPv4 only: another socket has the port for IPv6");
    }
    Ok(listener)
}

fn bind_exactly(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // The system's default may be the opposite (`net.ipv6.bindv6only`).
        socket.set_only_v6(false)?;
    }
    // A restarted member can bind its port at once, though old connections linger in the system.
    socket.set_reuse_address(true)?;
    if options.reuse_port {
        socket.set_reuse_port(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG_CONNECTIONS)?;
    TcpListener::from_std(socket.into())
}

/// A listening Unix domain socket. Dropping it removes its file.
#[derive(Debug)]
pub struct FileListener {
    socket: UnixListener,
    path: PathBuf,
}

impl FileListener {
    /// Binds `path`, and replaces a socket that a dead process has left there. Must be called
    /// within a runtime.
    ///
    /// # Errors
    /// The system's, also if the path is another kind of file or a socket in use.
    pub fn bind(path: &Path) -> io::Result<FileListener> {
        let is_socket = std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
        if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
            std::fs::remove_file(path)?;
        }
        Ok(FileListener { socket: UnixListener::bind(path)?, path: path.to_owned() })
    }

    /// The next connection.
    ///
    /// # Errors
    /// The system's.
    pub async fn accept(&self) -> io::Result<UnixStream> {
        Ok(self.socket.accept().await?.0)
    }

    /// The path that was bound.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for FileListener {
    fn drop(&mut self) {
        // The next start replaces a file that cannot be removed now.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, TcpStream};

    use super::*;

    fn bind(ip: impl Into<IpAddr>, port: u16, reuse_port: bool) -> io::Result<(TcpListener, u16)> {
        let listener = bind_tcp((ip.into(), port).into(), SocketOptions { reuse_port })?;
        let port = listener.local_addr()?.port();
        Ok((listener, port))
    }

    #[tokio::test]
    async fn both_unspecified_addresses_accept_both_families() {
        let has_ipv6 = bind(Ipv6Addr::LOCALHOST, 0, false).is_ok();
        for ip in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
            let (_listener, port) = bind(ip, 0, false).unwrap();
            assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok(), "{ip}");
            assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6, "{ip}");
        }
    }

    #[tokio::test]
    async fn a_port_is_shared_only_on_request() {
        let (_first, port) = bind(Ipv4Addr::LOCALHOST, 0, true).unwrap();
        assert!(bind(Ipv4Addr::LOCALHOST, port, true).is_ok());
        for ip in [Ipv4Addr::LOCALHOST, Ipv4Addr::UNSPECIFIED] {
            assert_eq!(bind(ip, port, false).unwrap_err().kind(), io::ErrorKind::AddrInUse, "{ip}");
        }
    }

    #[tokio::test]
    async fn only_the_socket_of_a_dead_process_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let listener = FileListener::bind(&path).unwrap();
        assert_eq!(FileListener::bind(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(listener);
        assert!(!path.exists());
        std::fs::write(&path, "data").unwrap();
        assert!(FileListener::bind(&path).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), b"data");
    }
}

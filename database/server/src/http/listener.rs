//! Listening sockets: TCP, sockets of the file system, and connections within the process.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use synod_transport::{FileListener, Reloadable, SocketOptions, bind_tcp};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::{Mutex, mpsc};

use super::door::{Access, Door, Scope};

/// A bound socket, with its certificates.
pub struct Listener {
    socket: ListeningSocket,
    pub(super) tls: Option<Arc<Reloadable<ServerConfig>>>,
    pub(super) door: Door,
}

enum ListeningSocket {
    Tcp(TcpListener),
    File(FileListener),
    InProcess(Mutex<mpsc::UnboundedReceiver<UnixStream>>),
}

/// Opens connections to a [`Listener::in_process`].
#[derive(Clone, Debug)]
pub struct InProcess(mpsc::UnboundedSender<UnixStream>);

impl InProcess {
    /// Opens a connection. Must be called within a runtime.
    ///
    /// # Errors
    /// The system's; [`io::ErrorKind::ConnectionRefused`] if the listener is gone.
    pub fn connect(&self) -> io::Result<UnixStream> {
        let (client, server) = UnixStream::pair()?;
        self.0.send(server).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(client)
    }
}

/// An accepted connection.
pub(super) enum Accepted {
    Tcp(TcpStream),
    /// A connection at a socket of the file system, or from within this process.
    File(UnixStream),
}

impl Listener {
    /// Binds `address`; port 0 picks a free one, and `0.0.0.0` and `[::]` accept both families.
    /// Must be called within a runtime.
    ///
    /// # Errors
    /// The system's, with the address.
    pub fn bind(address: SocketAddr, tls: Option<Arc<Reloadable<ServerConfig>>>) -> io::Result<Listener> {
        Listener::bind_with(address, SocketOptions::default(), tls)
    }

    /// As [`Listener::bind`], with options for the socket.
    ///
    /// # Errors
    /// As [`Listener::bind`].
    pub fn bind_with(
        address: SocketAddr,
        options: SocketOptions,
        tls: Option<Arc<Reloadable<ServerConfig>>>,
    ) -> io::Result<Listener> {
        let socket = bind_tcp(address, options).map_err(|error| explain(&error, &address))?;
        Ok(Listener::new(ListeningSocket::Tcp(socket), tls))
    }

    /// Binds a socket of the file system. A file that a dead process has left is replaced. Must be
    /// called within a runtime.
    ///
    /// # Errors
    /// The system's, with the path.
    pub fn bind_file(path: &Path, tls: Option<Arc<Reloadable<ServerConfig>>>) -> io::Result<Listener> {
        let socket = FileListener::bind(path).map_err(|error| explain(&error, &path.display()))?;
        Ok(Listener::new(ListeningSocket::File(socket), tls))
    }

    /// A listener without an address, which only this process can reach. Its clients have no
    /// certificate, so only a token can name their user.
    pub fn in_process() -> (Listener, InProcess) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Listener::new(ListeningSocket::InProcess(Mutex::new(receiver)), None), InProcess(sender))
    }

    fn new(socket: ListeningSocket, tls: Option<Arc<Reloadable<ServerConfig>>>) -> Listener {
        let is_in_process = matches!(socket, ListeningSocket::InProcess(_));
        Listener { socket, door: Door { is_tls: tls.is_some(), is_in_process, ..Door::default() }, tls }
    }

    /// Serves some requests only, and restricts those without gRPC.
    #[must_use]
    pub fn restricted(mut self, scope: Scope, access: Arc<Access>) -> Listener {
        self.door = Door { scope, access, ..self.door };
        self
    }

    /// Serves connections without TLS beside those with it, recognized by their first byte. It
    /// has no effect on a socket of the file system.
    #[must_use]
    pub fn accepting_plain(mut self) -> Listener {
        self.door.accepts_plain = true;
        self
    }

    /// Answers to IP addresses and to names without a dot, beside those in [`Access::hosts`].
    #[must_use]
    pub fn accepting_local_names(mut self) -> Listener {
        self.door.accepts_local_names = true;
        self
    }

    /// The bound address.
    ///
    /// # Errors
    /// The system's error; [`io::ErrorKind::Unsupported`] for a socket without a port.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match &self.socket {
            ListeningSocket::Tcp(socket) => socket.local_addr(),
            ListeningSocket::File(_) | ListeningSocket::InProcess(_) => {
                Err(io::ErrorKind::Unsupported.into())
            }
        }
    }

    /// The next connection, and the address of its client. A client without TCP is on this machine,
    /// and gets the loopback address.
    pub(super) async fn accept(&self) -> io::Result<(Accepted, IpAddr)> {
        match &self.socket {
            ListeningSocket::Tcp(socket) => {
                let (stream, address) = socket.accept().await?;
                Ok((Accepted::Tcp(stream), address.ip().to_canonical()))
            }
            ListeningSocket::File(socket) => {
                Ok((Accepted::File(socket.accept().await?), Ipv4Addr::LOCALHOST.into()))
            }
            ListeningSocket::InProcess(streams) => {
                let Some(stream) = streams.lock().await.recv().await else {
                    // Every `InProcess` has been dropped, so no connection can come.
                    return std::future::pending().await;
                };
                Ok((Accepted::File(stream), Ipv4Addr::LOCALHOST.into()))
            }
        }
    }
}

fn explain(error: &io::Error, address: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
}

//! The steps of every outgoing connection: the socket, TLS, and the answer to the hello.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use crate::Address;
use crate::direct_write::SharedSocket;
use crate::hello::{ANSWER_BYTES, Answer, Hello, HelloError, Refusal, Versions};
use crate::peer::{DirectSocket, Peer};
use crate::receive::ReceiveEnd;
use crate::socket::Stream;
use crate::tls::{Tls, TlsError, server_name};
use crate::tls_errors::explain_tls;

/// Why there is no link.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("cannot connect within {0:?}")]
    ConnectTimeout(Duration),
    #[error("TLS handshake: {}", explain_tls(.0))]
    TlsHandshake(io::Error),
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error("handshake: {}", explain_tls(.0))]
    Handshake(io::Error),
    #[error("handshake not finished within {0:?}")]
    HandshakeTimeout(Duration),
    #[error("handshake: {0}")]
    Hello(#[from] HelloError),
    #[error("handshake: the answer is not to our question, or not from the peer")]
    WrongAnswer,
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error("not admitted: {0}")]
    Greeting(String),
    #[error("the peer was removed")]
    Removed,
    #[error("connection lost: {0}")]
    Lost(#[from] ReceiveEnd),
    #[error("connection lost: the peer takes no bytes: {0}")]
    Write(io::Error),
    #[error("connection given up: the peer's addresses have changed")]
    Moved,
    #[error("connection given up: the peer has restarted")]
    Restarted,
    #[error("connection given up: the peer answers only through another member")]
    Detoured,
    #[error("detour given up: the peer can be reached directly again")]
    Reachable(usize),
}

/// A connection before TLS.
pub(crate) enum Socket {
    Tcp(TcpStream),
    File(UnixStream),
    Tunnel(Stream),
}

impl Socket {
    pub(crate) fn into_stream(self) -> Stream {
        match self {
            Socket::Tcp(tcp) => Box::new(tcp),
            Socket::File(file) => Box::new(file),
            Socket::Tunnel(stream) => stream,
        }
    }
}

pub(crate) async fn open(address: &Address, limit: Duration) -> Result<Socket, LinkError> {
    let opening = async {
        if let Some(path) = address.path() {
            return UnixStream::connect(path).await.map(Socket::File);
        }
        let tcp = TcpStream::connect((address.host.as_str(), address.port)).await?;
        tcp.set_nodelay(true)?;
        Ok(Socket::Tcp(tcp))
    };
    timeout(limit, opening).await.map_err(|_| LinkError::ConnectTimeout(limit))?.map_err(LinkError::Connect)
}

/// Connects without a handshake.
pub(crate) async fn connect_stream(
    tls: Option<&Tls>,
    address: &Address,
    limit: Duration,
) -> Result<Stream, LinkError> {
    let socket = open(address, limit).await?;
    Ok(secure(tls, socket, address).await?.stream)
}

/// A connection, with its socket for direct writes if it is TCP without TLS.
pub(crate) struct Connected {
    pub stream: Stream,
    pub socket: DirectSocket,
}

pub(crate) async fn secure(
    tls: Option<&Tls>,
    socket: Socket,
    address: &Address,
) -> Result<Connected, LinkError> {
    let mut stream: Stream = match socket {
        Socket::Tcp(tcp) if tls.is_none() => {
            let socket = Arc::new(tcp);
            return Ok(Connected {
                stream: Box::new(SharedSocket(Arc::clone(&socket))),
                socket: Some(socket),
            });
        }
        socket => socket.into_stream(),
    };
    if let Some(tls) = tls {
        let name = server_name(&address.certified_host())?;
        stream = Box::new(tls.connector.connect(name, stream).await.map_err(LinkError::TlsHandshake)?);
    }
    Ok(Connected { stream, socket: None })
}

/// Reads an answer that accepts the hello.
pub(crate) async fn read_answer(
    peer: &Peer,
    hello: &Hello,
    stream: &mut Stream,
) -> Result<Answer, LinkError> {
    let mut bytes = [0; ANSWER_BYTES];
    stream.read_exact(&mut bytes).await.map_err(LinkError::Handshake)?;
    let answer = Answer::decode(&bytes)?;
    if (answer.hello_instance, answer.hello_attempt) != (hello.instance, hello.attempt) {
        return Err(LinkError::WrongAnswer);
    }
    match answer.verdict {
        Err(refusal) => {
            peer.counters.refusals_received.add(1);
            Err(LinkError::Refused(refusal))
        }
        Ok(version)
            if answer.from == peer.id
                && hello.versions.common(Versions { min: version, max: version }).is_some() =>
        {
            Ok(answer)
        }
        Ok(_) => Err(LinkError::WrongAnswer),
    }
}

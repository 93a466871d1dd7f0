//! Connections beside a link, in version 3 of the handshake: its express lane, and detours.
//!
//! They begin like a link, with a [`Hello`] and an [`Answer`], but with other magic bytes and no
//! greetings. The acceptor admits an express lane or a tunnel only from a process whose link it has
//! admitted.
//!
//! A *detour* is a link whose connections pass through a tunnel at a third member. That member only
//! copies bytes. TLS, the hello and the greetings are between the two ends, as on a direct link.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::connect::{LinkError, open, read_answer};
use crate::frame::CHUNK_BYTES;
use crate::hello::{Hello, Refusal};
use crate::peer::Peer;
use crate::shared::Shared;
use crate::socket::Stream;

/// What a connection beside a link is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The express lane of the link that has the same attempt.
    Express,
    /// A tunnel to the member that the hello names.
    Tunnel,
    /// Only shows that the member can be reached.
    Check,
}

impl Purpose {
    pub(crate) fn magic(self) -> [u8; 8] {
        match self {
            Purpose::Express => *b"synod-ex",
            Purpose::Tunnel => *b"synod-tu",
            Purpose::Check => *b"synod-ch",
        }
    }

    pub(crate) fn of(magic: [u8; 8]) -> Option<Purpose> {
        [Purpose::Express, Purpose::Tunnel, Purpose::Check].into_iter().find(|it| it.magic() == magic)
    }
}

/// Sends a hello for this purpose to `acceptor`, and reads the answer.
pub(crate) async fn request(
    acceptor: &Peer,
    purpose: Purpose,
    hello: &Hello,
    stream: &mut Stream,
) -> Result<(), LinkError> {
    stream.write_all(&hello.encode_as(purpose.magic())).await.map_err(LinkError::Handshake)?;
    stream.flush().await.map_err(LinkError::Handshake)?;
    read_answer(acceptor, hello, stream).await.map(drop)
}

/// The far end of a tunnel.
pub(crate) struct Tunnel {
    stream: Stream,
    _permit: OwnedSemaphorePermit,
}

impl Tunnel {
    /// Connects to the member that a peer's hello names. `None` if that fails.
    pub(crate) async fn open(shared: &Shared, hello: &Hello) -> Result<Option<Tunnel>, Refusal> {
        let from = shared.peer(hello.from).ok_or(Refusal::UnknownMember)?;
        let target = shared.peer(hello.to).ok_or(Refusal::WrongMember)?;
        if !from.is_admitted(hello.instance) {
            return Err(Refusal::UnknownMember);
        }
        // The dialer's TLS expects the member's first address.
        let address = target.addresses.borrow().first().cloned();
        let Some((address, permit)) = address.zip(Arc::clone(&shared.tunnels).try_acquire_owned().ok())
        else {
            return Ok(None);
        };
        let socket = open(&address, shared.config.timeouts.connect).await.ok();
        Ok(socket.map(|socket| Tunnel { stream: socket.into_stream(), _permit: permit }))
    }

    /// Copies bytes in both directions, until an end closes or one direction stands still. The
    /// pings of the link inside keep both moving.
    pub(crate) async fn run(self, near: Stream, silence: Duration) -> io::Error {
        let (from_near, to_near) = tokio::io::split(near);
        let (from_far, to_far) = tokio::io::split(self.stream);
        let copied = tokio::select! {
            copied = copy(from_near, to_far, silence) => copied,
            copied = copy(from_far, to_near, silence) => copied,
        };
        copied.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    silence: Duration,
) -> io::Result<()> {
    let mut buffer = BytesMut::with_capacity(CHUNK_BYTES);
    while timeout(silence, from.read_buf(&mut buffer)).await?? > 0 {
        to.write_all(&buffer).await?;
        to.flush().await?;
        buffer.clear();
    }
    Ok(())
}

//! The greetings that two peers exchange in version 2 of the handshake.
//!
//! A hello has a fixed size, and proves only an id. With a [`Greeter`], the layer above shows each
//! peer a message of its own and judges the peer's, in both directions, before any frame passes.
//! A peer without a greeter speaks version 1, and is admitted by its hello alone.
//!
//! After the acceptor's answer, the dialer sends its greeting, then the acceptor its own. Each is a
//! length, a CRC-32 and the bytes. If the acceptor's greeter agrees, a second answer follows with
//! the final verdict; otherwise the connection is closed.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::socket::Stream;

/// The first version of the handshake with greetings.
pub(crate) const GREETING_VERSION: u16 = 2;
/// The longest greeting.
const GREETING_BYTES_MAX: u32 = 1 << 20;

/// The part of the layer above in a handshake. See [`crate::Transport::start_with_greeter`].
pub trait Greeter: Send + Sync + 'static {
    /// The greeting for a peer: from 1 byte to 1 MiB. It must not block.
    fn greet(&self, peer: u64) -> Bytes;

    /// Judges a peer's greeting. It may wait for a disk. The peer may be unknown to the transport
    /// so far; its next attempt is admitted if it has been added by then.
    ///
    /// # Errors
    /// The reason for a refusal, for the log.
    fn judge(&self, peer: u64, greeting: Bytes) -> Result<(), String>;
}

/// Runs [`Greeter::judge`] on a thread that may block.
pub(crate) async fn judge(greeter: &Arc<dyn Greeter>, peer: u64, greeting: Bytes) -> Result<(), String> {
    let greeter = Arc::clone(greeter);
    let judged = tokio::task::spawn_blocking(move || greeter.judge(peer, greeting)).await;
    judged.map_err(|error| format!("its greeting was not judged: {error}"))?
}

pub(crate) async fn read_greeting(stream: &mut Stream) -> io::Result<Bytes> {
    read_message(stream, GREETING_BYTES_MAX).await
}

/// Writes bytes after their length and checksum.
pub(crate) async fn write_message(stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
    let mut message = Vec::with_capacity(8 + bytes.len());
    message.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    message.extend_from_slice(&crc32fast::hash(bytes).to_le_bytes());
    message.extend_from_slice(bytes);
    stream.write_all(&message).await?;
    stream.flush().await
}

/// Reads the bytes of [`write_message`], and nothing behind them.
pub(crate) async fn read_message(stream: &mut Stream, bytes_max: u32) -> io::Result<Bytes> {
    let damaged = |text: &str| io::Error::new(io::ErrorKind::InvalidData, text.to_owned());
    let length = stream.read_u32_le().await?;
    let checksum = stream.read_u32_le().await?;
    if length == 0 || length > bytes_max {
        return Err(damaged("no member answers there"));
    }
    // The buffer grows with the bytes that arrive, whatever the length claims.
    let mut bytes = Vec::new();
    stream.take(length.into()).read_to_end(&mut bytes).await?;
    if bytes.len() != length as usize || crc32fast::hash(&bytes) != checksum {
        return Err(damaged("the answer is damaged"));
    }
    Ok(bytes.into())
}

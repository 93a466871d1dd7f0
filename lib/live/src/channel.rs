//! How the host of a live run and its processes talk.
//!
//! Each process has a stream for its orders, as its standard input. All reports go to one datagram
//! socket, so that they have one order, in which a cause comes before its effect. A datagram
//! arrives whole or not at all, even if its sender is killed.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;
use synod_sim::Encoded;
use synod_sim::live::Launch;

/// Some systems take no longer datagrams than this on a Unix socket.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 2048;
/// A part of a report has its node and a mark before it.
const PART_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - 16;

/// The first frame that a process gets. It answers with its address.
#[derive(Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub launch: Launch,
    pub scenario: String,
    pub folder: PathBuf,
    pub secret: [u8; 32],
}

/// The later frames.
#[derive(Serialize, Deserialize)]
pub(crate) enum Frame {
    Peer(NodeId, SocketAddr),
    Order(Encoded),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Datagram {
    Part(NodeId, Encoded),
    LastPart(NodeId, Encoded),
    /// The host has killed the node's process, and sent this after its last report.
    Killed(NodeId),
}

/// `Instant` has the same source, but cannot be compared between processes.
pub(crate) fn clock() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("the monotonic clock is not negative")
}

pub(crate) fn reports_path(folder: &Path) -> PathBuf {
    folder.join("reports")
}

pub(crate) fn data_path(folder: &Path, node: NodeId) -> PathBuf {
    folder.join(node.to_string())
}

pub(crate) fn write_frame(mut stream: impl Write, value: &impl Serialize) -> io::Result<()> {
    let encoded = Encoded::of(value);
    stream.write_all(&[&(encoded.bytes().len() as u32).to_le_bytes(), encoded.bytes()].concat())
}

pub(crate) fn read_frame<T: DeserializeOwned>(mut stream: impl Read) -> io::Result<T> {
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    stream.read_exact(&mut length)?;
    stream.take(u32::from_le_bytes(length).into()).read_to_end(&mut bytes)?;
    Encoded::from(bytes).decode().ok_or_else(|| io::ErrorKind::InvalidData.into())
}

pub(crate) fn send_report(socket: &UnixDatagram, node: NodeId, report: &Encoded) -> io::Result<()> {
    let mut parts = report.bytes().chunks(PART_BYTES_MAX).peekable();
    while let Some(part) = parts.next() {
        let kind = if parts.peek().is_some() { Datagram::Part } else { Datagram::LastPart };
        send(socket, &kind(node, part.to_vec().into()))?;
    }
    Ok(())
}

pub(crate) fn send(socket: &UnixDatagram, datagram: &Datagram) -> io::Result<()> {
    use rustix::io::Errno;
    loop {
        match socket.send(Encoded::of(datagram).bytes()) {
            // Where Linux waits for room, other systems report that there is none.
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOBUFS | Errno::INTR)) => {
                std::thread::yield_now()
            }
            sent => return sent.map(drop),
        }
    }
}

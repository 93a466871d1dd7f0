//! Numbered messages over TCP. The dialer sends messages, and the acceptor acknowledges them.
//!
//! The numbers belong to a pair of processes and not to a connection, so a message that is resent
//! after a broken connection arrives only once.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_machine::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::encoding::VALUE_BYTES_MAX;
use crate::links::{Links, Queue};
use crate::packet::{Header, Life, OVERHEAD_BYTES_MAX};

const CONNECTIONS_MAX: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The dialer closes a connection without acknowledgements after this time, plus the time that its
/// queue takes at the rate below. The acceptor waits for as long as the fullest queue takes.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const BYTES_PER_SECOND_MIN: usize = 50_000;
const ACCEPTOR_SILENCE_MAX: Duration = Duration::from_secs(900);
const WRITE_BYTES: usize = 256 << 10;

fn put_frame(out: &mut Vec<u8>, packet: &[u8]) {
    out.extend((packet.len() as u32).to_be_bytes());
    out.extend_from_slice(packet);
}

fn frame(links: &Links, to: NodeId, header: Header) -> Vec<u8> {
    let mut out = Vec::new();
    put_frame(&mut out, &links.cipher.seal(to, header, &[]));
    out
}

async fn read_frame(
    links: &Links,
    stream: &mut (impl AsyncRead + Unpin),
    payload_bytes_max: usize,
) -> io::Result<(NodeId, Header, Vec<u8>)> {
    let length = stream.read_u32().await? as usize;
    if length > payload_bytes_max + OVERHEAD_BYTES_MAX {
        return Err(refuse(links));
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await?;
    let (from, header, payload) = links.cipher.open(&mut packet).ok_or_else(|| refuse(links))?;
    Ok((from, header, payload.to_vec()))
}

fn refuse(links: &Links) -> io::Error {
    links.count("packets refused", 1);
    ErrorKind::InvalidData.into()
}

pub(crate) async fn accept(links: Arc<Links>, listener: TcpListener) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        let Ok((stream, source)) = listener.accept().await else {
            // The process may be out of files, which can pass.
            links.count("connections not accepted", 1);
            sleep(RETRY_MIN).await;
            continue;
        };
        let links = Arc::clone(&links);
        tokio::spawn(async move {
            // The dialer opens another connection if it needs one.
            let _ = receive(&links, stream, source).await;
            drop(place);
        });
    }
}

async fn receive(links: &Links, stream: TcpStream, source: SocketAddr) -> io::Result<Infallible> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    let hello = timeout(HANDSHAKE_TIMEOUT, read_frame(links, &mut stream, 0)).await??;
    let (peer, Header::Hello { life, port }, _) = hello else { return Err(refuse(links)) };
    links.heard(peer, SocketAddr::new(source.ip(), port));
    let (lives, mut unacknowledged) = ((life, links.life), 0);
    loop {
        // One acknowledgement covers all messages that have arrived together. Under a steady load
        // the buffer is hardly ever empty.
        if stream.buffer().is_empty() || unacknowledged >= WRITE_BYTES {
            unacknowledged = 0;
            let next = *links.state().expected.entry((peer, life)).or_default();
            stream.write_all(&frame(links, peer, Header::Ack { lives, next })).await?;
        }
        let read = timeout(ACCEPTOR_SILENCE_MAX, read_frame(links, &mut stream, VALUE_BYTES_MAX));
        let (number, message) = match read.await?? {
            (from, Header::Numbered { lives: between, number }, message)
                if (from, between) == (peer, lives) =>
            {
                (number, message)
            }
            _ => return Err(refuse(links)),
        };
        unacknowledged += message.len() + OVERHEAD_BYTES_MAX;
        let room = links.reserve(&message).await;
        // An older connection may still carry the same messages.
        let mut state = links.state();
        let expected = state.expected.entry((peer, life)).or_default();
        if number == *expected {
            *expected += 1;
            links.deliver((peer, message, room));
        }
    }
}

/// Sends the queue of one peer.
pub(crate) struct Dialer {
    links: Arc<Links>,
    peer: NodeId,
    /// The peer's process, and the number that the first message in the queue has for it.
    position: Option<(Life, u64)>,
    /// How many messages of the queue have been written to that process.
    written: AtomicUsize,
}

impl Dialer {
    pub(crate) async fn run(links: Arc<Links>, peer: NodeId) {
        let mut dialer = Dialer { links, peer, position: None, written: AtomicUsize::new(0) };
        let (filled, mut pause) = (dialer.queue(|queue| Arc::clone(&queue.filled)), RETRY_MIN);
        loop {
            while dialer.queue(|queue| queue.messages.is_empty()) {
                filled.notified().await;
            }
            if dialer.links.address(peer).is_none() {
                dialer.links.ask_for(peer);
            }
            sleep(if dialer.links.address(peer).is_none() { pause } else { Duration::ZERO }).await;
            if let Ok(Ok(connection)) = timeout(HANDSHAKE_TIMEOUT, dialer.connect()).await {
                pause = RETRY_MIN;
                let _ = dialer.converse(connection, &filled).await;
            } else if !dialer.links.is_reliable && pause == RETRY_MAX {
                // The messages would be outdated when the peer returns. A new task asks the peer
                // for its position.
                let lost = dialer.links.state().queues.remove(&peer).map_or(0, |queue| queue.messages.len());
                return dialer.links.count("messages dropped for an unreachable peer", lost as u64);
            }
            sleep(pause).await;
            pause = RETRY_MAX.min(pause * 2);
        }
    }

    fn queue<T>(&self, act: impl FnOnce(&mut Queue) -> T) -> T {
        act(self.links.state().queues.get_mut(&self.peer).expect("a dialer has a queue"))
    }

    async fn connect(&mut self) -> io::Result<TcpStream> {
        let (links, peer) = (&*self.links, self.peer);
        let address = links.address(peer).ok_or(ErrorKind::NotFound)?;
        links.tried(peer);
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // The peer learns this node's address from the connection.
        if !links.listen.ip().is_unspecified() && links.listen.is_ipv4() == address.is_ipv4() {
            socket.bind(SocketAddr::new(links.listen.ip(), 0))?;
        }
        let mut stream = socket.connect(address).await?;
        stream.set_nodelay(true)?;
        stream
            .write_all(&frame(links, peer, Header::Hello { life: links.life, port: links.listen.port() }))
            .await?;
        let (life, next) = self.read_ack(&mut stream).await?;
        links.state().doubts.remove(&peer);
        let written = self.written.load(Relaxed);
        let done = match self.position {
            Some((known, first)) if known == life => {
                next.checked_sub(first).ok_or_else(|| refuse(links))? as usize
            }
            // The peer's last process may have taken these, so they must not be sent again.
            _ => written,
        };
        self.queue(|queue| queue.remove(done));
        self.written.store(written.saturating_sub(done), Relaxed);
        self.position = Some((life, next));
        Ok(stream)
    }

    async fn read_ack(&self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(Life, u64)> {
        match read_frame(&self.links, stream, 0).await? {
            (from, Header::Ack { lives, next }, _) if (from, lives.0) == (self.peer, self.links.life) => {
                Ok((lives.1, next))
            }
            _ => Err(refuse(&self.links)),
        }
    }

    /// Sends messages and takes acknowledgements until the connection ends.
    async fn converse(&mut self, stream: TcpStream, filled: &Notify) -> io::Result<Infallible> {
        let (life, first) = self.position.expect("a connection has a position");
        let (reader, mut writer) = stream.into_split();
        // Counted from `first`. Both halves run in one task, so they never see each other halfway.
        let (sent, acknowledged) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let send = async {
            loop {
                let (mut out, lives) = (Vec::new(), (self.links.life, life));
                self.queue(|queue| {
                    for message in queue.messages.range(sent.load(Relaxed) - acknowledged.load(Relaxed)..) {
                        let number = first + sent.fetch_add(1, Relaxed) as u64;
                        let header = Header::Numbered { lives, number };
                        put_frame(&mut out, &self.links.cipher.seal(self.peer, header, message));
                        if out.len() >= WRITE_BYTES {
                            break;
                        }
                    }
                });
                self.written.fetch_max(sent.load(Relaxed) - acknowledged.load(Relaxed), Relaxed);
                if out.is_empty() {
                    filled.notified().await;
                }
                writer.write_all(&out).await?;
            }
        };
        let listen = async {
            let mut reader = BufReader::new(reader);
            loop {
                let slowest = self.queue(|queue| queue.bytes) / BYTES_PER_SECOND_MIN;
                let limit = SILENCE_MAX + Duration::from_secs(slowest as u64);
                let (acker, next) = timeout(limit, self.read_ack(&mut reader)).await??;
                if acker != life {
                    return Err(refuse(&self.links));
                }
                // It may be ahead of this connection, if an older one has delivered late.
                let count = (next.saturating_sub(first) as usize).min(sent.load(Relaxed));
                let new = count.saturating_sub(acknowledged.fetch_max(count, Relaxed));
                self.written.fetch_sub(new, Relaxed);
                self.queue(|queue| queue.remove(new));
            }
        };
        let ended = tokio::select! { ended = send => ended, ended = listen => ended };
        self.position = Some((life, first + acknowledged.into_inner() as u64));
        ended
    }
}

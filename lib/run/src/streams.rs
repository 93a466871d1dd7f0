//! Numbered messages over TCP. The dialer sends messages, and the acceptor acknowledges them.
//!
//! The numbers belong to a pair of processes and not to a connection, so a message that is resent
//! after a broken connection arrives only once.
//!
//! A message stays in the dialer's queue until it is acknowledged. Suppose that the messages 7, 8
//! and 9 have been written when a connection breaks. If the next connection reaches the same
//! process, and that expects 9, then 7 and 8 leave the queue, and 9 is sent again. If it reaches a
//! new process of the peer, all three are dropped, because the old one may have taken them.
//!
//! A connection begins with `Hello` and `Ack`, whose one byte of payload says whether the sender
//! has a guard. The first release neither sends nor reads that byte. If both ends have guards, each
//! then sends its greeting. If both have sent the byte, the dialer sends `Here`, and its packets
//! have envelopes (`packet.rs`).
//!
//! A *frame* is a packet with its length in front. A *life* is one process of a node.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_machine::NodeId;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::encoding::{VALUE_BYTES_MAX, decode, encode};
use crate::links::{Arrival, Links, Queue, unmapped};
use crate::monitor::Warning;
use crate::packet::{ENVELOPE_BYTES_MAX, Envelope, Header, Life, Lives, OVERHEAD_BYTES_MAX, Packet};

const CONNECTIONS_MAX: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The dialer closes a connection without acknowledgements after this time, plus the time that its
/// queue takes at [`BYTES_PER_SECOND_MIN`].
const SILENCE_MAX: Duration = Duration::from_secs(10);
const BYTES_PER_SECOND_MIN: usize = 50_000;
/// The acceptor closes a silent connection after this time, which suffices for the fullest queue.
const ACCEPTOR_SILENCE_MAX: Duration = Duration::from_secs(900);
/// How long an acknowledgement may wait. Nothing but room in a queue depends on an acknowledgement,
/// so one can cover many messages.
const ACK_DELAY: Duration = Duration::from_millis(20);
/// The bytes after which the dialer ends one write, and the acceptor acknowledges at once.
const WRITE_BYTES: usize = 256 << 10;
const GREETING_BYTES_MAX: usize = 64 << 10;
/// The pause between tries to greet a peer for which no message waits. It can be long, because the
/// peer greets this node when it starts.
const GREETING_RETRY: Duration = Duration::from_secs(5);

/// The wait before a connection is closed whose sender the guard does not admit.
const NOT_ADMITTED_PAUSE: Duration = Duration::from_millis(100);
const READ_BUFFER_BYTES: usize = 64 << 10;
/// The payload of a connection's first packet, if its sender has a guard.
const WITH_GUARD: [u8; 1] = [1];
const WITHOUT_GUARD: [u8; 1] = [0];

fn put_frame(out: &mut Vec<u8>, packet: &[u8]) {
    out.extend((packet.len() as u32).to_be_bytes());
    out.extend_from_slice(packet);
}

fn enveloped_frame(links: &Links, to: NodeId, header: Header, payload: &[u8]) -> Vec<u8> {
    frame(links, to, header, Some(links.envelope(Some(to))), payload)
}

fn frame(links: &Links, to: NodeId, header: Header, envelope: Option<Envelope>, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_frame(&mut out, &links.cipher.seal(to, header, envelope, payload));
    out
}

/// Reads one packet. The limit on its length allows for the largest overhead, so the one byte of a
/// connection's first packet passes even if `payload_bytes_max` is 0.
async fn read_frame(
    links: &Links,
    stream: &mut (impl AsyncRead + Unpin),
    payload_bytes_max: usize,
) -> io::Result<Packet<Vec<u8>>> {
    let length = stream.read_u32().await? as usize;
    if length > payload_bytes_max + OVERHEAD_BYTES_MAX + ENVELOPE_BYTES_MAX {
        return Err(refused());
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await?;
    let Packet { from, header, envelope, payload } = links.cipher.open(&mut packet).ok_or_else(refused)?;
    Ok(Packet { from, header, envelope, payload: payload.to_vec() })
}

/// The payload of a connection's first packets.
fn opening(links: &Links) -> [u8; 1] {
    if links.gate.is_some() { WITH_GUARD } else { WITHOUT_GUARD }
}

/// Exchanges the greetings, if both ends have guards, and notes whether the peer reads envelopes.
/// `theirs` is the payload of its first packet.
async fn greet(
    links: &Links,
    peer: NodeId,
    theirs: &[u8],
    stream: &mut (impl AsyncRead + AsyncWriteExt + Unpin),
) -> io::Result<()> {
    if let Some(gate) = &links.gate
        && theirs == WITH_GUARD
    {
        let own = encode(&gate.greeting(peer), Vec::new());
        stream.write_all(&enveloped_frame(links, peer, Header::Greeting, &own)).await?;
        let packet = timeout(HANDSHAKE_TIMEOUT, read_frame(links, stream, GREETING_BYTES_MAX)).await??;
        let is_greeting = matches!(packet.header, Header::Greeting) && packet.from == peer;
        if !is_greeting {
            return Err(refused());
        }
        let greeting = decode(&packet.payload).ok_or_else(refused)?;
        if !gate.meet(peer, &greeting, &links.monitor).await {
            return Err(ErrorKind::PermissionDenied.into());
        }
    }
    links.state().reads_envelopes.insert(peer, !theirs.is_empty());
    Ok(())
}

/// The error for a packet that is damaged, foreign, oversized or unexpected.
fn refused() -> io::Error {
    ErrorKind::InvalidData.into()
}

/// Counts a refused packet, if that is why a connection has ended.
fn note_end(links: &Links, other: SocketAddr, error: &io::Error) {
    if error.kind() == ErrorKind::InvalidData {
        links.monitor.refuse(other.ip());
    }
}

pub(crate) async fn accept(links: Arc<Links>, listener: TcpListener) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        let Ok((mut stream, source)) = listener.accept().await else {
            // The process may be out of files, which can pass.
            links.monitor.count("connections not accepted", 1);
            sleep(RETRY_MIN).await;
            continue;
        };
        let links = Arc::clone(&links);
        tokio::spawn(async move {
            // The dialer opens another connection if it needs one.
            let Err(error) = receive(&links, &mut stream, unmapped(source)).await;
            note_end(&links, source, &error);
            drop(place);
        });
    }
}

/// The acceptor's side of one connection. It ends only with an error.
async fn receive(links: &Links, stream: &mut TcpStream, source: SocketAddr) -> io::Result<Infallible> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
    let caller = answer_hello(links, &mut stream, source).await?;
    receive_messages(links, &mut stream, caller).await
}

/// The dialer of a connection, as the acceptor knows it.
#[derive(Clone, Copy)]
struct Caller {
    peer: NodeId,
    lives: Lives,
}

/// The frame that tells the caller which message is expected next.
fn ack_frame(links: &Links, Caller { peer, lives }: Caller, payload: &[u8]) -> Vec<u8> {
    let next = *links.state().expected.entry((peer, lives.dialer)).or_default();
    let envelope = None;
    frame(links, peer, Header::Ack { lives, next }, envelope, payload)
}

/// The acceptor's side of the handshake.
async fn answer_hello(
    links: &Links,
    stream: &mut BufReader<&mut TcpStream>,
    source: SocketAddr,
) -> io::Result<Caller> {
    let hello = timeout(HANDSHAKE_TIMEOUT, read_frame(links, stream, 0)).await??;
    let Header::Hello { life, port } = hello.header else { return Err(refused()) };
    let peer = hello.from;
    // The peer is reached at the port on which it listens, not at that of this connection.
    let source = SocketAddr::new(source.ip(), port);
    let caller = Caller { peer, lives: Lives { dialer: life, acceptor: links.life } };
    if links.is_misdirected(hello.envelope, source) {
        return Err(ErrorKind::NotFound.into());
    }

    stream.write_all(&ack_frame(links, caller, &opening(links))).await?;
    greet(links, peer, &hello.payload, stream).await?;
    let sends_envelopes = !hello.payload.is_empty();
    if sends_envelopes {
        // This packet has the envelope that `Hello` may lack.
        let here = timeout(ACCEPTOR_SILENCE_MAX, read_frame(links, stream, 0)).await??;
        links.heard(peer, source, here.envelope);
        links.note_version(peer, here.envelope);
    } else {
        links.heard(peer, source, None);
    }
    Ok(caller)
}

/// Delivers and acknowledges the caller's messages until the connection ends.
async fn receive_messages(
    links: &Links,
    stream: &mut BufReader<&mut TcpStream>,
    caller: Caller,
) -> io::Result<Infallible> {
    let Caller { peer, lives } = caller;
    // The bytes that were received since the last acknowledgement.
    let mut unacknowledged = 0;
    let mut ack_due = Instant::now();
    loop {
        // An acknowledgement is sent when it is due, or if nothing more arrives until then. Under a
        // steady load there is always more to read, so the timeout alone would never pass.
        let is_due = unacknowledged >= WRITE_BYTES || Instant::now() >= ack_due;
        if unacknowledged > 0 {
            let acknowledges_now = is_due || timeout_at(ack_due, stream.fill_buf()).await.is_err();
            if acknowledges_now {
                unacknowledged = 0;
                stream.write_all(&ack_frame(links, caller, &[])).await?;
            }
        }

        let read = timeout(ACCEPTOR_SILENCE_MAX, read_frame(links, stream, VALUE_BYTES_MAX));
        let Packet { from, header, envelope, payload: message } = read.await??;
        let number = match header {
            Header::Numbered { lives: between, number } if from == peer && between == lives => number,
            _ => return Err(refused()),
        };
        if !links.admits(peer, envelope) {
            // This node's guard still waits for other members, or another life of the peer has
            // greeted since. The dialer sends the message again.
            sleep(NOT_ADMITTED_PAUSE).await;
            return Err(ErrorKind::PermissionDenied.into());
        }
        if unacknowledged == 0 {
            ack_due = Instant::now() + ACK_DELAY;
        }
        unacknowledged += message.len() + OVERHEAD_BYTES_MAX;

        let room = links.reserve(&message).await;
        links.note_version(peer, envelope);
        let is_readable = links.can_read(envelope);
        // An older connection may still carry the same messages, so only the expected number
        // counts.
        let mut state = links.state();
        let expected = state.expected.entry((peer, lives.dialer)).or_default();
        if number == *expected {
            *expected += 1;
            state.heard_at = Some(std::time::Instant::now());
            if is_readable {
                links.deliver(Arrival { from: peer, message: Some(message), room });
            }
        }
    }
}

/// Sends the queue of one peer.
pub(crate) struct Dialer {
    links: Arc<Links>,
    peer: NodeId,
    /// `None` until the first connection is open.
    position: Option<Position>,
    /// How many messages at the front of the queue have been written to the process in `position`,
    /// on any connection.
    written: AtomicUsize,
    /// Whether that process reads envelopes.
    is_enveloped: bool,
}

/// The peer's process, and the number that the first message in the queue has for it.
#[derive(Clone, Copy)]
struct Position {
    life: Life,
    first: u64,
}

/// An acknowledgement from the peer's process `life`, which expects the message `next`.
struct Ack {
    life: Life,
    next: u64,
    payload: Vec<u8>,
}

impl Dialer {
    /// Dials the peer whenever a message or a greeting waits, with growing pauses after failures.
    pub(crate) async fn run(links: Arc<Links>, peer: NodeId) {
        let mut dialer =
            Dialer { links, peer, position: None, written: AtomicUsize::new(0), is_enveloped: false };
        let filled = dialer.queue(|queue| Arc::clone(&queue.filled));
        let mut pause = RETRY_MIN;
        loop {
            while dialer.queue(|queue| queue.messages.is_empty() && !queue.is_greeting_due) {
                filled.notified().await;
            }
            if dialer.links.address(peer).is_none() {
                dialer.links.ask_for(peer);
                sleep(pause).await;
            }
            let was_opened = dialer.dial(&filled).await;
            if was_opened {
                pause = RETRY_MIN;
            }

            // The pause reaches its maximum after about a second of failed attempts.
            let is_unreachable = pause == RETRY_MAX;
            if is_unreachable {
                let has_only_greeting = dialer.queue(|queue| queue.messages.is_empty());
                if has_only_greeting {
                    dialer.put_off_greeting(&filled).await;
                    continue;
                }
                dialer.links.monitor.warn("connections not opened", Warning::Unreachable(peer));
                if !dialer.links.style.is_reliable {
                    dialer.drop_queue();
                    return;
                }
            }
            sleep(pause).await;
            pause = RETRY_MAX.min(pause * 2);
        }
    }

    /// Waits after a greeting has not reached the peer. The greeting is given up for a node whose
    /// address was only learned, which may have left for good.
    async fn put_off_greeting(&self, filled: &Notify) {
        let is_configured = self.links.state().configured.contains_key(&self.peer);
        if !is_configured {
            self.queue(|queue| queue.is_greeting_due = false);
        }
        let _ = timeout(GREETING_RETRY, filled.notified()).await;
    }

    /// Drops the messages, which would be outdated when the peer returns. The next message gets a
    /// new queue and a new task, which learns the next number from the peer.
    fn drop_queue(&self) {
        let lost = self.links.state().queues.remove(&self.peer).map_or(0, |queue| queue.messages.len());
        self.links.monitor.count("messages dropped for an unreachable peer", lost as u64);
    }

    fn queue<T>(&self, act: impl FnOnce(&mut Queue) -> T) -> T {
        act(self.links.state().queues.get_mut(&self.peer).expect("a dialer has a queue"))
    }

    /// Uses one connection until it ends. Returns whether it could be opened.
    async fn dial(&mut self, filled: &Notify) -> bool {
        let Some(address) = self.links.address(self.peer) else { return false };
        let stream = match self.connect(address).await {
            Ok(stream) => stream,
            Err(error) => {
                note_end(&self.links, address, &error);
                return false;
            }
        };
        self.queue(|queue| queue.is_greeting_due = false);
        self.links.monitor.clear(Warning::Unreachable(self.peer));
        let Err(error) = self.converse(stream, filled).await;
        note_end(&self.links, address, &error);
        true
    }

    /// Opens a connection and makes the handshake. Then it removes the messages from the queue that
    /// must not be sent again.
    async fn connect(&mut self, address: SocketAddr) -> io::Result<TcpStream> {
        let links = &*self.links;
        let peer = self.peer;
        links.tried(peer);
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // The peer learns this node's address from the connection.
        if !links.listen.ip().is_unspecified() && links.listen.is_ipv4() == address.is_ipv4() {
            socket.bind(SocketAddr::new(links.listen.ip(), 0))?;
        }
        let mut stream = timeout(HANDSHAKE_TIMEOUT, socket.connect(address)).await??;
        stream.set_nodelay(true)?;

        let hello = Header::Hello { life: links.life, port: links.listen.port() };
        let envelope = links.style.discovers.then(|| links.envelope(Some(peer)));
        stream.write_all(&frame(links, peer, hello, envelope, &opening(links))).await?;
        let Ack { life, next, payload: theirs } =
            timeout(HANDSHAKE_TIMEOUT, self.read_ack(&mut stream)).await??;
        greet(links, peer, &theirs, &mut stream).await?;
        self.is_enveloped = !theirs.is_empty();
        if self.is_enveloped {
            stream.write_all(&enveloped_frame(links, peer, Header::Here, &[])).await?;
        }
        links.state().doubted_addresses.remove(&peer);

        let written = self.written.load(Relaxed);
        // The number of messages that leave the front of the queue.
        let done = match self.position {
            Some(known) if known.life == life => next.checked_sub(known.first).ok_or_else(refused)? as usize,
            // The peer's last process may have taken these, so they must not be sent again.
            _ => written,
        };
        self.queue(|queue| queue.remove(done));
        self.written.store(written.saturating_sub(done), Relaxed);
        self.position = Some(Position { life, first: next });
        Ok(stream)
    }

    async fn read_ack(&self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Ack> {
        let Packet { from, header, payload, .. } = read_frame(&self.links, stream, 0).await?;
        match header {
            Header::Ack { lives, next } if from == self.peer && lives.dialer == self.links.life => {
                Ok(Ack { life: lives.acceptor, next, payload })
            }
            _ => Err(refused()),
        }
    }

    /// Sends messages and takes acknowledgements until the connection ends.
    async fn converse(&mut self, stream: TcpStream, filled: &Notify) -> io::Result<Infallible> {
        let Position { life, first } = self.position.expect("a connection has a position");
        let (reader, mut writer) = stream.into_split();
        // The messages that this connection has sent, and those that are acknowledged, counted from
        // `first`. Both halves run in one task, so they never see each other halfway.
        let sent = AtomicUsize::new(0);
        let acknowledged = AtomicUsize::new(0);
        let in_flight = || sent.load(Relaxed) - acknowledged.load(Relaxed);

        let send = async {
            let lives = Lives { dialer: self.links.life, acceptor: life };
            loop {
                let mut out = Vec::new();
                let envelope = self.is_enveloped.then(|| self.links.envelope(Some(self.peer)));
                self.queue(|queue| {
                    for message in queue.messages.range(in_flight()..) {
                        let number = first + sent.fetch_add(1, Relaxed) as u64;
                        let header = Header::Numbered { lives, number };
                        put_frame(&mut out, &self.links.cipher.seal(self.peer, header, envelope, message));
                        if out.len() >= WRITE_BYTES {
                            break;
                        }
                    }
                });
                self.written.fetch_max(in_flight(), Relaxed);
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
                let ack = timeout(limit, self.read_ack(&mut reader)).await??;
                if ack.life != life {
                    return Err(refused());
                }
                // The acknowledgement may be ahead of this connection, if an older one has
                // delivered late.
                let count = (ack.next.saturating_sub(first) as usize).min(sent.load(Relaxed));
                let before = acknowledged.fetch_max(count, Relaxed);
                let new = count.saturating_sub(before);
                self.written.fetch_sub(new, Relaxed);
                self.queue(|queue| queue.remove(new));
                // This entry is removed when the peer's guard drops a datagram, and messages then
                // go by stream (`links.rs`). An acknowledgement shows that the guard admits this
                // life, so the entry is put back, and datagrams may be used again.
                self.links.state().reads_envelopes.insert(self.peer, self.is_enveloped);
            }
        };

        let ended = tokio::select! { ended = send => ended, ended = listen => ended };
        self.position = Some(Position { life, first: first + acknowledged.into_inner() as u64 });
        ended
    }
}

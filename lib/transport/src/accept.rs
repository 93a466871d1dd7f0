//! Accepts connections, and admits those whose hello is that of a peer.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use crate::dialer_host::{OtherHost, check_dialer};
use crate::greeting::{self, read_greeting, write_message};
use crate::hello::{Answer, HELLO_BYTES, Hello, HelloError, MAGIC_HELLO, Refusal, SIDE_VERSION};
use crate::introduction;
use crate::log_throttle::LogThrottle;
use crate::panics::catch_panic;
use crate::peer::{Admission, Peer};
use crate::receive::{Inbound, receive};
use crate::shared::Shared;
use crate::side::{Purpose, Tunnel};
use crate::socket::{FileListener, Stream};
use crate::tls_errors::explain_tls;

/// The wait after a failed accept. Usually there are no free file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// Failed handshakes are logged at most this often, whatever the error: strangers can choose it.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// How the requests begin that an etcd sends to its peers, in HTTP for paths below `/raft`.
const REQUESTS_OF_ETCD: [[u8; 8]; 2] = [*b"GET /raf", *b"POST /ra"];

#[derive(Debug, thiserror::Error)]
enum HandshakeError {
    #[error("TLS handshake: {}", explain_tls(.0))]
    TlsHandshake(io::Error),
    #[error("{0}")]
    OtherHost(#[from] OtherHost),
    #[error(
        "the peer is an etcd, and etcd and Synod cannot be mixed in one cluster: move all members at once, \
         as docs/operate/from-etcd.md describes"
    )]
    Etcd,
    #[error("an HTTP client has asked for a path that this port does not have")]
    NoDocument,
    #[error("handshake: {0}")]
    Io(#[from] io::Error),
    #[error("handshake: {0}")]
    Hello(#[from] HelloError),
    #[error("handshake not finished within {0:?}")]
    Timeout(Duration),
    #[error("handshake failed because of a bug: {0}")]
    Panic(String),
    #[error("refused member {from:x} of cluster {cluster:x}, which wanted member {to:x}: {refusal:?}")]
    Refused { from: u64, cluster: u64, to: u64, refusal: Refusal },
    #[error("refused member {from:x}: {reason}")]
    Greeting { from: u64, reason: String },
}

/// The pending handshakes of all listeners.
#[derive(Debug)]
pub(crate) struct Handshakes {
    pending: Mutex<Pending>,
    log: Mutex<LogThrottle>,
}

#[derive(Debug, Default)]
struct Pending {
    next_id: u64,
    /// The tasks by id, so the oldest is first.
    tasks: BTreeMap<u64, AbortHandle>,
}

impl Handshakes {
    pub(crate) fn new() -> Handshakes {
        Handshakes { pending: Mutex::default(), log: Mutex::new(LogThrottle::new(LOG_INTERVAL)) }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`LogThrottle::admit`].
    fn admit_log(&self) -> Option<u64> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner).admit("")
    }

    /// Ends a handshake; returns `false` if it was evicted before.
    fn finish(&self, id: u64) -> bool {
        self.pending().tasks.remove(&id).is_some()
    }
}

/// A socket on which peers are accepted.
pub(crate) enum Listener {
    Tcp(TcpListener),
    File(FileListener),
}

impl Listener {
    async fn accept(&self, is_plain: bool) -> io::Result<Incoming> {
        match self {
            Listener::Tcp(socket) => {
                let (tcp, mut remote) = socket.accept().await?;
                // It fails only if the connection is lost already, which the handshake reports.
                let _ = tcp.set_nodelay(true);
                remote.set_ip(remote.ip().to_canonical());
                Ok(Incoming {
                    stream: Box::new(tcp),
                    remote: remote.to_string(),
                    origin: Some(remote.ip()),
                    is_plain,
                })
            }
            Listener::File(socket) => {
                let stream = Box::new(socket.accept().await?);
                Ok(Incoming { stream, remote: socket.path().display().to_string(), origin: None, is_plain })
            }
        }
    }
}

/// An accepted connection before its handshake.
struct Incoming {
    stream: Stream,
    /// Where it comes from, for the log.
    remote: String,
    /// `None` for a Unix domain socket.
    origin: Option<IpAddr>,
    is_plain: bool,
}

/// What a connection begins with.
enum Opening {
    Hello(Hello, Option<Purpose>),
    /// The question of a joining node.
    Question,
    /// The first bytes of an HTTP GET.
    Get([u8; 8]),
}

/// What a connection is, once its handshake has ended.
enum Accepted {
    /// It has had its answer.
    Answered,
    Lane {
        stream: Stream,
        peer: Arc<Peer>,
        admitted: Admission,
        is_express: bool,
    },
    Tunnel(Stream, Tunnel),
}

/// Runs until the task is aborted.
pub(crate) async fn accept_all(
    shared: Arc<Shared>,
    handshakes: Arc<Handshakes>,
    listener: Listener,
    is_plain: bool,
) {
    loop {
        match listener.accept(is_plain).await {
            Ok(incoming) => start_handshake(&shared, &handshakes, incoming),
            Err(error) => {
                shared.accept_counters.errors.add(1);
                if let Some(suppressed) = handshakes.admit_log() {
                    warn!(%error, suppressed, "cannot accept peer connections");
                }
                sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

fn start_handshake(shared: &Arc<Shared>, handshakes: &Arc<Handshakes>, incoming: Incoming) {
    shared.accept_counters.connections.add(1);
    // The lock is held while spawning, so that the task cannot finish before it is registered.
    let mut pending = handshakes.pending();
    let id = pending.next_id;
    pending.next_id += 1;
    let task = serve(Arc::clone(shared), Arc::clone(handshakes), incoming, id);
    let Some(handle) = shared.spawn_essential("receiving from a peer", task) else { return };
    pending.tasks.insert(id, handle);
    if pending.tasks.len() > shared.config.limits.handshakes_max
        && let Some((_, oldest)) = pending.tasks.pop_first()
    {
        oldest.abort();
        shared.accept_counters.evicted.add(1);
    }
}

async fn serve(shared: Arc<Shared>, handshakes: Arc<Handshakes>, incoming: Incoming, id: u64) {
    let remote = incoming.remote.clone();
    let limit = shared.config.timeouts.handshake;
    // Anybody can begin a handshake, so a panic in it ends only its connection.
    let outcome = match timeout(limit, catch_panic(shake_hands(&shared, incoming))).await {
        Ok(ended) => ended.unwrap_or_else(|panic| Err(HandshakeError::Panic(panic))),
        Err(_) => Err(HandshakeError::Timeout(limit)),
    };
    if !handshakes.finish(id) {
        return;
    }
    match outcome {
        Ok(Accepted::Answered) => debug!(%remote, "answered a question"),
        Ok(Accepted::Tunnel(stream, tunnel)) => {
            let ended =
                tunnel.run(stream, crate::lane::express_timeouts(&shared.config.timeouts).silence).await;
            debug!(%remote, %ended, "tunnel for a peer ended");
        }
        Ok(Accepted::Lane { mut stream, peer, admitted, is_express }) => {
            debug!(peer = format_args!("{:x}", peer.id), %remote, "peer connected");
            let ended = receive(&shared, &mut stream, Inbound { peer: &peer, admitted, is_express }).await;
            debug!(peer = format_args!("{:x}", peer.id), %remote, %ended, "connection from peer ended");
        }
        Err(error) => {
            let counter = match error {
                HandshakeError::Refused { .. } | HandshakeError::Greeting { .. } => {
                    &shared.accept_counters.refusals_sent
                }
                _ => &shared.accept_counters.handshakes_failed,
            };
            counter.add(1);
            if let Some(suppressed) = handshakes.admit_log() {
                warn!(%remote, %error, suppressed, "rejected connection on peer endpoint");
            }
        }
    }
}

async fn shake_hands(shared: &Shared, incoming: Incoming) -> Result<Accepted, HandshakeError> {
    let (mut stream, certificate): (Stream, _) = match shared.tls().filter(|_| !incoming.is_plain) {
        None => (incoming.stream, None),
        Some(tls) => {
            let stream = tls.acceptor.accept(incoming.stream).await.map_err(HandshakeError::TlsHandshake)?;
            let chain = stream.get_ref().1.peer_certificates().filter(|_| tls.checks_dialer_host);
            let certificate = chain.and_then(<[_]>::first).cloned();
            (Box::new(stream), certificate)
        }
    };
    let opening = read_opening(&mut stream).await?;
    // A removed member has no address here any more. It is refused anyway, and must learn why.
    let is_removed = matches!(opening, Opening::Hello(hello, _) if is_removed(shared, hello.from));
    if let Some((certificate, origin)) = certificate.zip(incoming.origin).filter(|_| !is_removed) {
        check_host(shared, &certificate, origin).await?;
    }
    let (hello, purpose) = match opening {
        Opening::Hello(..) if !shared.config.introduction.takes_links => return Ok(Accepted::Answered),
        Opening::Hello(hello, purpose) => (hello, purpose),
        Opening::Question => {
            introduction::answer(&mut stream, &shared.config.introduction).await?;
            return Ok(Accepted::Answered);
        }
        Opening::Get(start) => {
            let documents = shared.config.introduction.documents.as_ref().ok_or(HelloError::Magic)?;
            let is_found = introduction::answer_http(&mut stream, &start, documents).await?;
            return is_found.then_some(Accepted::Answered).ok_or(HandshakeError::NoDocument);
        }
    };
    if let Some(purpose) = purpose {
        return accept_beside(shared, purpose, hello, stream).await;
    }
    let version = judge(shared, &hello);
    if let Some(greeter) = version.ok().and_then(|version| shared.greeter_for(version)) {
        answer(shared, &hello, version, &mut stream).await?;
        let theirs = read_greeting(&mut stream).await?;
        write_message(&mut stream, &greeter.greet(hello.from)).await?;
        let judged = greeting::judge(greeter, hello.from, theirs).await;
        judged.map_err(|reason| HandshakeError::Greeting { from: hello.from, reason })?;
    }
    let verdict = version.and_then(|version| admit(shared, &hello, version));
    answer(shared, &hello, verdict.as_ref().map_err(|refusal| *refusal).and(version), &mut stream).await?;
    match verdict {
        Ok((peer, admitted)) => Ok(Accepted::Lane { stream, peer, admitted, is_express: false }),
        Err(refusal) => refuse(hello, refusal, stream).await,
    }
}

async fn check_host(
    shared: &Shared,
    certificate: &CertificateDer<'_>,
    origin: IpAddr,
) -> Result<(), OtherHost> {
    let addresses: Vec<_> = {
        let peers = shared.peers.read().unwrap_or_else(PoisonError::into_inner);
        peers.values().flat_map(|link| link.peer.addresses.borrow().clone()).collect()
    };
    check_dialer(certificate, origin, &addresses).await
}

fn is_removed(shared: &Shared, member: u64) -> bool {
    shared.removed.read().unwrap_or_else(PoisonError::into_inner).contains(&member)
}

/// Closes a connection whose refusal has been written.
async fn refuse(hello: Hello, refusal: Refusal, mut stream: Stream) -> Result<Accepted, HandshakeError> {
    stream.shutdown().await?;
    let Hello { from, cluster, to, .. } = hello;
    Err(HandshakeError::Refused { from, cluster, to, refusal })
}

/// Answers the hello of a connection [beside a link](crate::side).
async fn accept_beside(
    shared: &Shared,
    purpose: Purpose,
    hello: Hello,
    mut stream: Stream,
) -> Result<Accepted, HandshakeError> {
    // The hello of a tunnel names its far end.
    let to = if purpose == Purpose::Tunnel { shared.config.member } else { hello.to };
    let has_version =
        |version| if version >= SIDE_VERSION { Ok(version) } else { Err(Refusal::UnsupportedVersion) };
    let mut verdict = judge(shared, &Hello { to, ..hello }).and_then(has_version);
    let (mut lane, mut tunnel) = (None, None);
    match purpose {
        Purpose::Express if verdict.is_ok() => {
            let peer = shared.peer(hello.from).ok_or(Refusal::UnknownMember);
            match peer.and_then(|peer| Ok((peer.admit_express(hello.instance, hello.attempt)?, peer))) {
                Ok(admitted) => lane = Some(admitted),
                Err(refusal) => verdict = Err(refusal),
            }
        }
        Purpose::Tunnel if verdict.is_ok() => match Tunnel::open(shared, &hello).await {
            Ok(None) => return Ok(Accepted::Answered),
            Ok(opened) => tunnel = opened,
            Err(refusal) => verdict = Err(refusal),
        },
        _ => {}
    }
    answer(shared, &hello, verdict, &mut stream).await?;
    match (verdict, lane, tunnel) {
        (Err(refusal), ..) => refuse(hello, refusal, stream).await,
        (_, Some((admitted, peer)), _) => Ok(Accepted::Lane { stream, peer, admitted, is_express: true }),
        (.., Some(tunnel)) => Ok(Accepted::Tunnel(stream, tunnel)),
        _ => Ok(Accepted::Answered),
    }
}

async fn answer(
    shared: &Shared,
    hello: &Hello,
    verdict: Result<u16, Refusal>,
    stream: &mut Stream,
) -> io::Result<()> {
    let answer = Answer {
        versions: shared.versions(),
        from: shared.config.member,
        instance: shared.config.instance,
        hello_instance: hello.instance,
        hello_attempt: hello.attempt,
        verdict,
    };
    stream.write_all(&answer.encode()).await?;
    stream.flush().await
}

/// Fails as soon as the magic bytes are wrong: a stranger that speaks another protocol may never
/// send a whole hello.
async fn read_opening(stream: &mut Stream) -> Result<Opening, HandshakeError> {
    let mut bytes = [0; HELLO_BYTES];
    let (magic, rest) = bytes.split_first_chunk_mut::<8>().expect("a hello is longer than its magic");
    stream.read_exact(magic).await?;
    if *magic == introduction::MAGIC_QUESTION {
        return Ok(Opening::Question);
    }
    if REQUESTS_OF_ETCD.contains(magic) {
        return Err(HandshakeError::Etcd);
    }
    if magic.starts_with(b"GET /") {
        return Ok(Opening::Get(*magic));
    }
    let (magic, purpose) = (*magic, Purpose::of(*magic));
    if magic != MAGIC_HELLO && purpose.is_none() {
        return Err(HelloError::Magic.into());
    }
    stream.read_exact(rest).await?;
    Ok(Opening::Hello(Hello::decode_as(magic, &bytes)?, purpose))
}

/// The version to speak, unless the hello alone is a reason for a refusal.
fn judge(shared: &Shared, hello: &Hello) -> Result<u16, Refusal> {
    let version = shared.versions().common(hello.versions).ok_or(Refusal::UnsupportedVersion)?;
    if hello.cluster != shared.config.cluster {
        return Err(Refusal::WrongCluster);
    }
    if hello.to != shared.config.member {
        return Err(Refusal::WrongMember);
    }
    if is_removed(shared, hello.from) {
        return Err(Refusal::Removed);
    }
    Ok(version)
}

fn admit(shared: &Shared, hello: &Hello, version: u16) -> Result<(Arc<Peer>, Admission), Refusal> {
    let peer = shared.peer(hello.from).ok_or(Refusal::UnknownMember)?;
    let is_greeted = shared.greeter_for(version).is_some();
    if !is_greeted && shared.config.homes.of(hello.from).is_some_and(|home| home != hello.home) {
        return Err(Refusal::OtherHome);
    }
    let admitted = peer.admit(hello.instance, hello.attempt)?;
    Ok((peer, admitted))
}

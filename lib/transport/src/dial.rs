//! Keeps the outgoing link to one peer: dials, does the handshake, and dials again when a
//! connection fails.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::backoff::Backoff;
use crate::connect::{Connected, LinkError, Socket, connect_stream, open, read_answer, secure};
use crate::greeting::{self, read_greeting, write_message};
use crate::hello::{Answer, Hello, Refusal, SIDE_VERSION};
use crate::lane::express_timeouts;
use crate::log_throttle::LogThrottle;
use crate::peer::Peer;
use crate::receive::ReceiveEnd;
use crate::send::Sender;
use crate::shared::Shared;
use crate::side::{self, Purpose};
use crate::socket::Stream;
use crate::{Address, FrameId, Timeouts};

/// The same error of a peer is logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the task is aborted.
pub(crate) async fn keep_link(shared: Arc<Shared>, peer: Arc<Peer>) {
    let Timeouts { backoff_min, backoff_max, .. } = shared.config.timeouts;
    let mut backoff = Backoff::new(backoff_min, backoff_max);
    let mut log = LogThrottle::new(LOG_INTERVAL);
    let mut route = Route { turn: 0, helper: None };
    for attempt in 0.. {
        let begun = Instant::now();
        let mut detour = peer.detour.subscribe();
        let via = detour.borrow_and_update().map(|via| shared.peer(via));
        let error = match via {
            None => tokio::select! {
                error = dial(&shared, &peer, route) => error,
                _ = detour.changed() => LinkError::Detoured,
            },
            Some(None) => LinkError::Removed,
            // A helper opens its tunnel to the first address.
            Some(Some(ref helper)) => tokio::select! {
                error = dial(&shared, &peer, Route { turn: 0, helper: Some((helper, attempt)) }) => error,
                turn = until_reachable(&shared, &peer) => LinkError::Reachable(turn),
            },
        };
        route.turn = match error {
            LinkError::Reachable(turn) => turn,
            _ => route.turn + usize::from(via.is_none()),
        };
        if via.is_some() {
            peer.detour.send_replace(None);
        }
        if matches!(error, LinkError::Detoured | LinkError::Reachable(_)) {
            debug!(peer = format_args!("{:x}", peer.id), %error, "dialing the peer again");
            continue;
        }
        if begun.elapsed() > backoff_max {
            backoff.reset();
        }
        let is_foreign = matches!(error, LinkError::Refused(Refusal::WrongCluster));
        let error = error.to_string();
        if let Some(suppressed) = log.admit(&error) {
            if is_foreign {
                // Start scripts wait for this field with etcd's value.
                warn!(peer = format_args!("{:x}", peer.id), error = "cluster ID mismatch", "refused by peer");
            }
            let addresses =
                peer.addresses.borrow().iter().map(Address::to_string).collect::<Vec<_>>().join(",");
            warn!(peer = format_args!("{:x}", peer.id), addresses, %error, suppressed, "no link to peer");
        }
        peer.set_error(error);
        tokio::select! {
            () = sleep(backoff.next_wait()) => {}
            () = peer.dial_now.notified() => {}
        }
    }
}

/// A member that opens a tunnel, and the turn that chooses its address.
type Helper<'a> = Option<(&'a Peer, usize)>;

/// How one attempt connects.
#[derive(Clone, Copy)]
struct Route<'a> {
    /// Chooses the peer's address.
    turn: usize,
    helper: Helper<'a>,
}

fn address_of(peer: &Peer, turn: usize) -> Option<Address> {
    let addresses = peer.addresses.borrow();
    turn.checked_rem(addresses.len()).map(|index| addresses[index].clone())
}

/// Connects once, and runs the link until it ends.
async fn dial(shared: &Shared, peer: &Peer, route: Route<'_>) -> LinkError {
    let mut addresses = peer.addresses.subscribe();
    let connecting = async {
        let Some(address) = address_of(peer, route.turn) else {
            peer.set_error("no address is known".to_owned());
            std::future::pending().await
        };
        connect(shared, peer, &address, route.helper).await.map(|link| (address, link))
    };
    let connected = tokio::select! {
        connected = connecting => connected,
        _ = addresses.changed() => Err(LinkError::Moved),
    };
    let (address, link) = match connected {
        Ok(connected) => connected,
        Err(error) => return error,
    };
    let id = format!("{:x}", peer.id);
    if let Some((helper, _)) = route.helper {
        let via = format!("{:x}", helper.id);
        warn!(peer = %id, %address, %via, "the peer is reached only through another member: check the network");
    } else {
        // Start scripts wait for these words of etcd.
        let kind = if address.path().is_some() { "Unix" } else { "TCP" };
        info!(peer = %id, %address, "established {kind} streaming connection with remote peer");
    }
    // The link outlasts a change of addresses: operators announce them first, and restart the peer
    // afterwards.
    run_link(shared, peer, link).await
}

/// The connections of a link, after their handshakes.
struct Link {
    main: Connected,
    express: Option<Connected>,
    answer: Answer,
}

async fn connect(
    shared: &Shared,
    peer: &Peer,
    address: &Address,
    helper: Helper<'_>,
) -> Result<Link, LinkError> {
    peer.counters.dials.add(1);
    let (limit, tls) = (shared.config.timeouts.handshake, shared.tls_to(address));
    let (socket, hello) = (reach(shared, peer, address, helper).await?, hello_to(shared, peer));
    let (main, answer) = within(limit, async {
        let mut main = secure(tls.as_deref(), socket, address).await?;
        shake_hands(shared, peer, &hello, &mut main.stream).await.map(|answer| (main, answer))
    })
    .await?;
    if !answer.verdict.is_ok_and(|version| version >= SIDE_VERSION) {
        return Ok(Link { main, express: None, answer });
    }
    let socket = reach(shared, peer, address, helper).await?;
    within(limit, async {
        let mut express = secure(tls.as_deref(), socket, address).await?;
        side::request(peer, Purpose::Express, &hello, &mut express.stream).await?;
        Ok(Link { main, express: Some(express), answer })
    })
    .await
}

async fn within<T>(
    limit: Duration,
    handshake: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    timeout(limit, handshake).await.map_err(|_| LinkError::HandshakeTimeout(limit))?
}

/// Opens a connection to a peer's address, or a tunnel to it.
async fn reach(
    shared: &Shared,
    peer: &Peer,
    address: &Address,
    helper: Helper<'_>,
) -> Result<Socket, LinkError> {
    let Timeouts { connect, handshake, .. } = shared.config.timeouts;
    let Some((helper, turn)) = helper else { return open(address, connect).await };
    let address = address_of(helper, turn).ok_or(LinkError::Moved)?;
    within(connect + handshake, async {
        let mut stream = connect_stream(shared.tls_to(&address).as_deref(), &address, connect).await?;
        side::request(helper, Purpose::Tunnel, &hello_to(shared, peer), &mut stream).await?;
        Ok(Socket::Tunnel(stream))
    })
    .await
}

fn hello_to(shared: &Shared, peer: &Peer) -> Hello {
    Hello {
        versions: shared.versions(),
        cluster: shared.config.cluster,
        from: shared.config.member,
        to: peer.id,
        home: shared.config.home,
        instance: shared.config.instance,
        attempt: shared.next_attempt(),
    }
}

async fn shake_hands(
    shared: &Shared,
    peer: &Peer,
    hello: &Hello,
    stream: &mut Stream,
) -> Result<Answer, LinkError> {
    let report = |error: &LinkError| {
        if let LinkError::Refused(refusal) = error {
            peer.refused(*refusal, &*shared.deliver);
        }
    };
    stream.write_all(&hello.encode()).await.map_err(LinkError::Handshake)?;
    stream.flush().await.map_err(LinkError::Handshake)?;
    let mut answer = read_answer(peer, hello, stream).await.inspect_err(report)?;
    let greeter = answer.verdict.ok().and_then(|version| shared.greeter_for(version));
    if let Some(greeter) = greeter {
        write_message(stream, &greeter.greet(peer.id)).await.map_err(LinkError::Handshake)?;
        let theirs = read_greeting(stream).await.map_err(LinkError::Handshake)?;
        greeting::judge(greeter, peer.id, theirs).await.map_err(LinkError::Greeting)?;
        answer = read_answer(peer, hello, stream).await.inspect_err(report)?;
    }
    peer.is_greeted.store(greeter.is_some(), Ordering::Relaxed);
    Ok(answer)
}

/// The link is up while this runs.
async fn run_link(shared: &Shared, peer: &Peer, link: Link) -> LinkError {
    let Link { main, express, answer } = link;
    let mut admitted = peer.admitted.subscribe();
    let restarted = async {
        // A restarted peer dials us while we still have a connection to its old process, whose end
        // we have not noticed.
        while admitted.changed().await.is_ok() {
            if admitted.borrow_and_update().instance != answer.instance {
                return;
            }
        }
    };
    let first_frame = FrameId::first(answer.hello_instance, answer.hello_attempt);
    let (express_stream, express_socket) = express.map(|express| (express.stream, express.socket)).unzip();
    let timeouts = &shared.config.timeouts;
    // The system wakes a writer only when much of its buffer is free, which takes long on a thin
    // link. A peer with an express lane sends pongs for as long as it reads, so these decide.
    let write_stall = if express_stream.is_some() { Duration::MAX } else { timeouts.write_stall };
    let Some(_up) = peer.link_up((main.socket, express_socket), first_frame, &*shared.deliver) else {
        return LinkError::Removed;
    };
    let sender =
        Sender { lane: &peer.main, counters: &peer.counters, timeouts, write_stall, begun: Instant::now() };
    let express_sender = Sender { lane: &peer.express, timeouts: &express_timeouts(timeouts), ..sender };
    let end = tokio::select! {
        biased;
        Some(error) = async { Some(express_sender.run(express_stream?).await) } => error,
        error = sender.run(main.stream) => error,
        () = restarted => LinkError::Restarted,
    };
    let stalled = match &end {
        LinkError::Lost(ReceiveEnd::Silent(_) | ReceiveEnd::Stalled(_)) => true,
        LinkError::Write(error) => error.kind() == io::ErrorKind::TimedOut,
        _ => false,
    };
    peer.counters.stalls.add(usize::from(stalled));
    debug!(peer = format_args!("{:x}", peer.id), end = %end, "link to peer is down");
    end
}

/// Resolves when a peer that is reached by a detour answers directly again, with the turn of that
/// address.
async fn until_reachable(shared: &Shared, peer: &Peer) -> usize {
    let Timeouts { connect, handshake, backoff_max, .. } = shared.config.timeouts;
    let mut turn = 0;
    loop {
        sleep(backoff_max).await;
        turn += 1;
        let Some(address) = address_of(peer, turn) else { continue };
        let check = async {
            let mut stream = connect_stream(shared.tls_to(&address).as_deref(), &address, connect).await?;
            side::request(peer, Purpose::Check, &hello_to(shared, peer), &mut stream).await
        };
        if let Ok(Ok(())) = timeout(connect + handshake, check).await {
            return turn;
        }
    }
}

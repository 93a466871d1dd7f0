//! The public handle of a transport.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::accept::{Handshakes, Listener, accept_all};
use crate::config::ConfigError;
use crate::counters::Counts;
use crate::dial::keep_link;
use crate::peer::Peer;
use crate::queue::{Credit, NotSent, Payload};
use crate::shared::{Link, Shared};
use crate::socket::{FileListener, ListenOptions, bind_tcp};
use crate::tls::{Tls, TlsError};
use crate::{Address, Config, Delivery, FrameId, Greeter, LinkState, PeerAddresses};

/// Why a transport cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An invalid setting.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An invalid TLS file or setting.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An address cannot be bound.
    #[error("cannot listen for peers{}: {source}", on(address))]
    Listen {
        /// The address; `0.0.0.0:0` for a Unix domain socket, whose path is in `source`.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
}

/// Stands for a Unix domain socket in [`StartError::Listen`].
const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

fn on(address: &SocketAddr) -> String {
    if *address == NO_ADDRESS { String::new() } else { format!(" on {address}") }
}

/// The links of one node to its peers. All methods can be called from any thread, and never wait
/// for the network.
///
/// Dropping it ends all links soon. To wait for that, use [`Transport::shutdown`].
pub struct Transport {
    shared: Arc<Shared>,
    local_addresses: Vec<SocketAddr>,
}

impl Transport {
    /// Listens for peers and dials them, on `runtime`.
    ///
    /// `deliver` is called by I/O tasks. It may send, but must not block or panic, call
    /// [`Transport::set_peers`] or [`Transport::counts`], or drop the transport.
    ///
    /// # Errors
    /// [`StartError`]: nothing was started.
    pub fn start(
        config: Config,
        deliver: impl Fn(Delivery) + Send + Sync + 'static,
        runtime: &Handle,
    ) -> Result<Transport, StartError> {
        Transport::start_listening(config, &ListenOptions::default(), None, deliver, runtime)
    }

    /// As [`Transport::start`], with a greeter that judges each peer that has one, too. For these
    /// peers it takes the place of [`Config::homes`].
    ///
    /// # Errors
    /// As [`Transport::start`].
    pub fn start_with_greeter(
        config: Config,
        greeter: Arc<dyn Greeter>,
        deliver: impl Fn(Delivery) + Send + Sync + 'static,
        runtime: &Handle,
    ) -> Result<Transport, StartError> {
        Transport::start_listening(config, &ListenOptions::default(), Some(greeter), deliver, runtime)
    }

    /// As [`Transport::start`] or [`Transport::start_with_greeter`], with further sockets and with
    /// options for the sockets.
    ///
    /// # Errors
    /// As [`Transport::start`].
    pub fn start_listening(
        mut config: Config,
        options: &ListenOptions,
        greeter: Option<Arc<dyn Greeter>>,
        deliver: impl Fn(Delivery) + Send + Sync + 'static,
        runtime: &Handle,
    ) -> Result<Transport, StartError> {
        config.check()?;
        let tls = config.tls.as_ref().map(|files| Tls::read(files, &config.tls_options)).transpose()?;
        let listeners = listen(&config, options, runtime)?;
        let address = |(listener, _): &(Listener, bool)| match listener {
            Listener::Tcp(socket) => socket.local_addr().ok(),
            Listener::File(_) => None,
        };
        let local_addresses = listeners.iter().filter_map(address).collect();
        let peers = std::mem::take(&mut config.peers);
        let shared = Arc::new(Shared::new(config, tls, greeter, deliver, runtime));
        let handshakes = Arc::new(Handshakes::new());
        for (listener, is_plain) in listeners {
            let accepting = accept_all(Arc::clone(&shared), Arc::clone(&handshakes), listener, is_plain);
            shared.spawn_essential("accepting peers", accepting);
        }
        let transport = Transport { shared, local_addresses };
        transport.set_peers(peers);
        Ok(transport)
    }

    /// The addresses it listens on, with the ports that the system picked.
    pub fn local_addresses(&self) -> &[SocketAddr] {
        &self.local_addresses
    }

    /// Queues a frame, and writes it: at once if the link is idle, else with other queued frames.
    ///
    /// # Errors
    /// [`NotSent`]: the frame was dropped, and counted.
    pub fn send(&self, peer: u64, payload: impl Into<Payload>) -> Result<(), NotSent> {
        let (peer, _) = self.enqueue(peer, payload.into())?;
        peer.flush();
        Ok(())
    }

    /// Queues a frame, to be written with others by the call of [`Transport::flush`] that must
    /// follow.
    ///
    /// # Errors
    /// The errors of [`Transport::send`].
    pub fn queue(&self, peer: u64, payload: impl Into<Payload>) -> Result<(), NotSent> {
        self.enqueue(peer, payload.into()).map(drop)
    }

    /// As [`Transport::queue`], and returns the id that the receiver finds in the frame's
    /// [`Permit`](crate::Permit).
    ///
    /// # Errors
    /// The errors of [`Transport::send`].
    pub fn queue_with_id(&self, peer: u64, payload: impl Into<Payload>) -> Result<FrameId, NotSent> {
        self.enqueue(peer, payload.into()).map(|(_, id)| id)
    }

    /// As [`Transport::queue_with_id`], for a small frame that should not wait behind large ones.
    /// It may overtake any frame that was queued before it. It is an ordinary frame on a link to an
    /// older program, when many such frames wait, and when the ordinary frames have made no
    /// progress for a tenth of [`Timeouts::silence`](crate::Timeouts::silence).
    ///
    /// # Errors
    /// The errors of [`Transport::send`].
    pub fn queue_urgent(&self, peer: u64, payload: impl Into<Payload>) -> Result<FrameId, NotSent> {
        let payload = payload.into();
        let express =
            self.shared.peer(peer).filter(|_| payload.len() <= self.shared.config.limits.frame_bytes_max);
        let round_trip = |peer: &Peer| peer.express.last_pong().map(|(took, _)| took).unwrap_or_default();
        let express =
            express.filter(|peer| !peer.main.is_stuck(&self.shared.config.timeouts, || round_trip(peer)));
        let queued = express.and_then(|peer| peer.express.queue.push(payload.clone()).ok());
        queued.map_or_else(|| self.queue_with_id(peer, payload), Ok)
    }

    /// Pings all peers behind the ordinary frames, so that a link that delivers nothing is noticed
    /// sooner. Call this when an answer is overdue.
    pub fn ping_soon(&self) {
        for peer in self.links().into_keys().filter_map(|id| self.shared.peer(id)) {
            peer.main.ping_soon();
        }
    }

    /// How long large frames take from the queue to a peer at present, with the way back.
    pub fn transit(&self, peer: u64) -> Duration {
        self.shared.peer(peer).map(|peer| peer.main.transit()).unwrap_or_default()
    }

    /// Whether the connection on which a peer sends is open.
    pub fn is_connected_from(&self, peer: u64) -> bool {
        self.shared.peer(peer).is_some_and(|peer| peer.incoming.load(Ordering::Relaxed) > 0)
    }

    /// The time since bytes have last arrived from a peer that did not complete their frame.
    pub fn since_last_part(&self, peer: u64) -> Option<Duration> {
        self.shared.peer(peer)?.main.since_last_part()
    }

    /// Dials a peer through the member `via`, in place of the present link. All three need a
    /// greeter. The detour ends when it fails, or when the peer can be reached directly again,
    /// which is tried every [`Timeouts::backoff_max`](crate::Timeouts::backoff_max). Until then a
    /// further call has no effect.
    pub fn detour(&self, peer: u64, via: u64) {
        if let Some(peer) = self.shared.peer(peer).filter(|peer| peer.id != via)
            && peer.detour.send_if_modified(|detour| detour.is_none() && detour.replace(via).is_none())
        {
            peer.dial_now.notify_one();
        }
    }

    /// Writes what is queued for a peer: on this thread if the link is idle.
    pub fn flush(&self, peer: u64) {
        if let Some(peer) = self.shared.peer(peer) {
            peer.flush();
        }
    }

    /// Free room in the queue to a peer; none if the link is down or the peer unknown.
    pub fn credit(&self, peer: u64) -> Credit {
        self.shared.peer(peer).map(|peer| peer.main.queue.credit()).unwrap_or_default()
    }

    /// Whether the last link to a peer began with greetings.
    pub fn is_greeted(&self, peer: u64) -> bool {
        self.shared.peer(peer).is_some_and(|peer| peer.is_greeted.load(Ordering::Relaxed))
    }

    /// Replaces the peers. Links to removed peers are closed without a report, and their next hello
    /// is refused. New addresses of a peer are dialed as soon as it has no link. This node itself
    /// may be among them, and is ignored.
    pub fn set_peers(&self, peers: impl IntoIterator<Item = PeerAddresses>) {
        let mut map = self.shared.peers.write().unwrap_or_else(PoisonError::into_inner);
        let mut next = BTreeMap::new();
        for addresses in peers {
            let id = addresses.id;
            if id == self.shared.config.member || next.contains_key(&id) {
                continue;
            }
            let link = match map.get(&id) {
                Some(link) => {
                    link.peer.addresses.send_if_modified(|current| {
                        let changed = *current != addresses.addresses;
                        *current = addresses.addresses;
                        changed
                    });
                    Link::clone(link)
                }
                None => {
                    let peer = Peer::new(addresses, &self.shared.config.limits);
                    let dialing = keep_link(Arc::clone(&self.shared), Arc::clone(&peer));
                    Link { peer, dialer: self.shared.spawn_essential("dialing a peer", dialing) }
                }
            };
            next.insert(id, link);
        }
        let removed: Vec<Link> =
            map.iter().filter(|(id, _)| !next.contains_key(id)).map(|(_, link)| link.clone()).collect();
        *map = next;
        drop(map);
        removed.iter().for_each(Link::remove);
    }

    /// Replaces the addresses at which peers are reached without TLS. It counts from the next
    /// connection on.
    pub fn set_plain_peers(&self, addresses: BTreeSet<Address>) {
        *self.shared.plain_peers.write().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    /// Replaces the members that were removed for good. Their hello is refused with that reason.
    pub fn set_removed(&self, members: impl IntoIterator<Item = u64>) {
        let mut removed = self.shared.removed.write().unwrap_or_else(PoisonError::into_inner);
        *removed = members.into_iter().collect();
    }

    /// All counters.
    pub fn counts(&self) -> Counts {
        // The map's lock is released first: `deliver` runs under a peer's lock, and may need the
        // map to send.
        let peers: Vec<Arc<Peer>> = {
            let map = self.shared.peers.read().unwrap_or_else(PoisonError::into_inner);
            map.values().map(|link| Arc::clone(&link.peer)).collect()
        };
        Counts {
            peers: peers.iter().map(|peer| (peer.id, peer.counts())).collect(),
            accept: self.shared.accept_counters.read(),
        }
    }

    /// The link to each peer. Unlike [`Transport::counts`], this does not wait for a delivery.
    pub fn links(&self) -> BTreeMap<u64, LinkState> {
        let map = self.shared.peers.read().unwrap_or_else(PoisonError::into_inner);
        map.iter().map(|(id, link)| (*id, link.peer.link_state())).collect()
    }

    /// Resolves with the reason if a task of the transport panics. The transport then closes all
    /// its sockets, and its owner should end too.
    pub fn failure(&self) -> impl Future<Output = String> + Send + 'static {
        let mut failure = self.shared.failure.subscribe();
        async move {
            match failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()) {
                Some(reason) => reason,
                None => std::future::pending().await,
            }
        }
    }

    /// Ends all links. Nothing is delivered after this call. When the future resolves, all sockets
    /// are closed.
    pub fn shutdown(self) -> impl Future<Output = ()> + Send + 'static {
        let tasks = self.shared.end();
        async move {
            if let Some(mut tasks) = tasks {
                tasks.shutdown().await;
            }
        }
    }

    fn enqueue(&self, peer: u64, payload: Payload) -> Result<(Arc<Peer>, FrameId), NotSent> {
        let peer = self.shared.peer(peer).ok_or(NotSent::UnknownPeer)?;
        let queued = if payload.len() > self.shared.config.limits.frame_bytes_max {
            Err(NotSent::TooLarge)
        } else {
            peer.main.queue.push(payload)
        };
        match queued {
            Ok(id) => return Ok((peer, id)),
            Err(NotSent::Full) => peer.counters.frames_dropped_full.add(1),
            Err(NotSent::TooLarge) => peer.counters.frames_dropped_large.add(1),
            Err(NotSent::Down | NotSent::UnknownPeer) => peer.counters.frames_dropped_down.add(1),
        }
        queued.map(|id| (peer, id))
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        drop(self.shared.end());
    }
}

/// Binds all sockets, and returns with each whether it is without TLS.
fn listen(
    config: &Config,
    options: &ListenOptions,
    runtime: &Handle,
) -> Result<Vec<(Listener, bool)>, StartError> {
    let _inside = runtime.enter();
    let mut listeners = Vec::new();
    for &address in &config.listen {
        let socket =
            bind_tcp(address, options.sockets).map_err(|source| StartError::Listen { address, source })?;
        listeners.push((Listener::Tcp(socket), config.tls_options.plain_listeners.contains(&address)));
    }
    for (paths, is_plain) in [(&options.plain_files, true), (&options.tls_files, false)] {
        for path in paths {
            let socket = FileListener::bind(path).map_err(|error| StartError::Listen {
                address: NO_ADDRESS,
                source: io::Error::new(error.kind(), format!("{}: {error}", path.display())),
            })?;
            listeners.push((Listener::File(socket), is_plain));
        }
    }
    Ok(listeners)
}

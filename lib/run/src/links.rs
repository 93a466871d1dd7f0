//! The links of a node: its address book, its datagrams, and the queues of its streams. The driver
//! shares them with the tasks that serve the sockets. The streams themselves are in `streams.rs`.
//!
//! A peer's address is *configured* or *learned*, and a configured one has priority. A node learns
//! addresses from the packets that it receives, and by asking its peers (`Where` and `At`). A
//! *seed* is an address to begin with. A node that *discovers* asks its seeds who they are (`Who`
//! and `Here`). A learned address that is tried and stays silent is in *doubt*: the peers are then
//! asked for it, and only then may their answer replace it.
//!
//! A small message travels in a UDP datagram if it can. All others wait in the peer's `Queue`,
//! and travel on a stream.
//!
//! An [`Envelope`] is an optional part of a packet. The first release cannot read it, so a node
//! sends one only to peers that are known to read it. A *life* is one process of a node. The
//! [`Gate`] is the node's guard, which admits a peer's messages only after a greeting on a stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use synod_machine::{Credit, NodeId};
use tokio::net::UdpSocket;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use crate::encoding::VALUE_BYTES_MAX;
use crate::gate::Gate;
use crate::monitor::{Monitor, Warning};
use crate::packet::{Cipher, ENVELOPE_BYTES_MAX, Envelope, Header, Life, OVERHEAD_BYTES_MAX, Packet, Stamp};

/// The largest message in a datagram, so that common networks need not split the packet.
const DATAGRAM_BYTES_MAX: usize = 1200;
/// The bytes that may wait for one peer, and those that may wait for the machine.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// The number of known peers that are asked for an address.
const ASKED_MAX: usize = 3;
/// A learned address is asked for again when its node has not answered for this long.
const DOUBT_AFTER: Duration = Duration::from_secs(2);

/// An input for the machine.
pub(crate) struct Arrival {
    pub from: NodeId,
    /// The encoded message, or `None` if the peer has sent `Here`, which becomes an `Input::Link`.
    pub message: Option<Vec<u8>>,
    /// Its room in the machine's queue, which it holds until it is dropped. A node's message to
    /// itself takes none.
    pub room: Option<OwnedSemaphorePermit>,
}

/// The settings of a node's links.
#[derive(Clone, Copy, Default)]
pub(crate) struct Style {
    /// Whether the messages for a peer are kept even while it is unreachable, as reliable or FIFO
    /// links need.
    pub is_reliable: bool,
    /// Whether all messages travel on streams.
    pub is_ordered: bool,
    /// Whether all nodes of the group find each other through seeds, and so read envelopes.
    pub discovers: bool,
    /// The version of this node's messages.
    pub version: u32,
    /// The oldest version that this node reads.
    pub oldest_version: u32,
}

pub(crate) struct Links {
    pub me: NodeId,
    pub life: Life,
    pub listen: SocketAddr,
    pub cipher: Cipher,
    pub monitor: Monitor,
    pub style: Style,
    pub gate: Option<Gate>,
    socket: UdpSocket,
    arrivals: mpsc::UnboundedSender<Arrival>,
    /// The free bytes in `arrivals`.
    room: Arc<Semaphore>,
    /// Names each peer whose stream needs a task.
    dials: mpsc::UnboundedSender<NodeId>,
    state: Mutex<State>,
}

/// New links, with the receiving ends of their channels.
pub(crate) struct OpenedLinks {
    pub links: Arc<Links>,
    /// The inputs for the machine.
    pub arrivals: mpsc::UnboundedReceiver<Arrival>,
    /// The peers whose streams need a task.
    pub dials: mpsc::UnboundedReceiver<NodeId>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The queues of the peers that have a task which dials them.
    pub queues: BTreeMap<NodeId, Queue>,
    /// The number of the next message that is expected on a stream from each life of a peer.
    pub expected: BTreeMap<(NodeId, Life), u64>,
    pub configured: BTreeMap<NodeId, SocketAddr>,
    pub learned: BTreeMap<NodeId, SocketAddr>,
    /// The learned addresses that the configuration has given, to be tried again.
    pub seeds: BTreeMap<NodeId, SocketAddr>,
    /// The address at which this node wants to be reached, if that is not the source of its
    /// packets.
    pub advertised: Option<SocketAddr>,
    /// Whether each peer reads envelopes, as far as a stream has shown.
    pub reads_envelopes: BTreeMap<NodeId, bool>,
    /// The version of the latest message from each peer.
    pub versions: BTreeMap<NodeId, u32>,
    /// When another node was last heard.
    pub heard_at: Option<Instant>,
    /// Whether this node has received its own `Who`, so that one of its seeds is its own address.
    pub is_own_seed: bool,
    /// The peers that were heard since silent ones were last forgotten.
    pub recent: BTreeSet<NodeId>,
    /// Whether `learned` has changed since it was last given to the disk.
    pub has_learned: bool,
    /// The peers whose learned address has been tried, and has not answered since.
    pub doubted_addresses: BTreeMap<NodeId, Doubt>,
    /// The peer that was heard last.
    pub last_heard: Option<NodeId>,
}

/// A learned address that has been tried without an answer.
pub(crate) struct Doubt {
    /// The time of the first try, or of the last question to the peers.
    since: Instant,
    /// Whether peers were asked for a better address.
    was_asked: bool,
}

/// The messages for a peer that it has not acknowledged.
#[derive(Default)]
pub(crate) struct Queue {
    pub messages: VecDeque<Vec<u8>>,
    /// The sum of the [`weight`] of the messages.
    pub bytes: usize,
    /// Wakes the peer's task, when there is a message, a greeting to make or a new address.
    pub filled: Arc<Notify>,
    /// Whether a stream is to be opened for the greetings of the guards, even without a message.
    pub is_greeting_due: bool,
}

impl Queue {
    /// Removes the first `count` messages.
    pub(crate) fn remove(&mut self, count: usize) {
        let count = count.min(self.messages.len());
        self.bytes -= self.messages.drain(..count).map(|message| weight(&message)).sum::<usize>();
    }
}

/// The room that a message takes in a queue. Empty messages take room too.
fn weight(message: &[u8]) -> usize {
    message.len() + OVERHEAD_BYTES_MAX
}

/// Turns an IPv4-mapped IPv6 address into the plain IPv4 one. A socket on `[::]` shows an IPv4
/// source in a form that nodes with only IPv4 cannot use.
pub(crate) fn unmapped(mut source: SocketAddr) -> SocketAddr {
    source.set_ip(source.ip().to_canonical());
    source
}

/// The address at which the sender of a packet wants to be reached.
fn advertised_or(envelope: Option<Envelope>, source: SocketAddr) -> SocketAddr {
    envelope.and_then(|envelope| envelope.advertised).unwrap_or(source)
}

/// The version of a packet's message, which is 0 without an envelope.
fn version_of(envelope: Option<Envelope>) -> u32 {
    envelope.map_or(0, |envelope| envelope.version)
}

impl Links {
    /// Makes the links and their channels. The caller starts the tasks that serve the sockets.
    pub(crate) fn open(
        me: NodeId,
        life: Life,
        cipher: Cipher,
        socket: UdpSocket,
        listen: SocketAddr,
        style: Style,
        gate: Option<Gate>,
        state: State,
    ) -> OpenedLinks {
        let (arrivals, arrived) = mpsc::unbounded_channel();
        let (dials, dialed) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        let state = Mutex::new(state);
        let monitor = Monitor::default();
        let links =
            Links { me, life, listen, cipher, monitor, style, gate, socket, arrivals, room, dials, state };
        OpenedLinks { links: Arc::new(links), arrivals: arrived, dials: dialed }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("expected that no task of the links has panicked")
    }

    pub(crate) fn address(&self, peer: NodeId) -> Option<SocketAddr> {
        let state = self.state();
        state.configured.get(&peer).or_else(|| state.learned.get(&peer)).copied()
    }

    /// All learned addresses, if one has changed since the last call.
    pub(crate) fn newly_learned(&self) -> Option<BTreeMap<NodeId, SocketAddr>> {
        let mut state = self.state();
        if !state.has_learned {
            return None;
        }
        state.has_learned = false;
        Some(state.learned.clone())
    }

    /// Notes a sign of life. `source` is the peer's address, unless it advertises another.
    pub(crate) fn heard(&self, peer: NodeId, source: SocketAddr, envelope: Option<Envelope>) {
        let address = advertised_or(envelope, source);
        let mut state = self.state();
        if !state.configured.contains_key(&peer) && state.learned.get(&peer) != Some(&address) {
            state.learned.insert(peer, address);
            state.has_learned = true;
            if self.style.discovers {
                // An earlier node had this address, and would be remembered for ever.
                state.learned.retain(|other, known| *other == peer || *known != address);
            }
        }
        state.doubted_addresses.remove(&peer);
        state.recent.insert(peer);
        state.last_heard = Some(peer);
        state.heard_at = Some(Instant::now());
    }

    /// Forgets the peers that were not heard since the last call. Their addresses can be asked for.
    pub(crate) fn forget_silent(&self) {
        let state = &mut *self.state();
        let recent = std::mem::take(&mut state.recent);
        state.learned.retain(|peer, _| recent.contains(peer));
        state.doubted_addresses.retain(|peer, _| recent.contains(peer));
        state.versions.retain(|peer, _| recent.contains(peer));
        state.reads_envelopes.retain(|peer, _| recent.contains(peer));
    }

    /// Learns an address by hearsay. It may be old, so it replaces only one that does not answer.
    fn hear_of(&self, node: NodeId, address: SocketAddr) {
        let mut state = self.state();
        let is_doubted = state.doubted_addresses.get(&node).is_some_and(|doubt| doubt.was_asked);
        if is_doubted || !state.learned.contains_key(&node) {
            let before = state.learned.insert(node, address);
            if before != Some(address) {
                state.has_learned = true;
            }
        }
        if let Some(queue) = state.queues.get(&node) {
            queue.filled.notify_one();
        }
    }

    /// The envelope of a packet that is sent now.
    pub(crate) fn envelope(&self, to: Option<NodeId>) -> Envelope {
        let stamp = self.gate.as_ref().map(|gate| Stamp { life: self.life, records: gate.records() });
        Envelope { to, version: self.style.version, advertised: self.state().advertised, stamp }
    }

    /// Whether the guard admits the sender of a message. A sender without a guard cannot be judged,
    /// and is admitted.
    pub(crate) fn admits(&self, peer: NodeId, envelope: Option<Envelope>) -> bool {
        let Some(gate) = &self.gate else { return true };
        let Some(stamp) = envelope.and_then(|envelope| envelope.stamp) else { return true };
        gate.admits(peer, stamp)
    }

    /// Notes the version of a peer's messages, and warns if the machine cannot read them.
    pub(crate) fn note_version(&self, peer: NodeId, envelope: Option<Envelope>) {
        let version = version_of(envelope);
        self.state().versions.insert(peer, version);
        if !self.can_read(envelope) {
            self.monitor.warn("messages of an old version", Warning::OldVersion(peer, version));
        }
    }

    /// Whether the machine can read a message with this envelope.
    pub(crate) fn can_read(&self, envelope: Option<Envelope>) -> bool {
        version_of(envelope) >= self.style.oldest_version
    }

    /// Makes the guards of this node and a peer greet each other, if they have not done so.
    pub(crate) fn greet(&self, peer: NodeId) {
        if peer != self.me && self.has_yet_to_meet(peer) {
            let mut state = self.state();
            let queue = self.queue(&mut state, peer);
            queue.is_greeting_due = true;
            queue.filled.notify_one();
        }
    }

    /// Whether this node has a guard that has not accepted the peer in this life.
    fn has_yet_to_meet(&self, peer: NodeId) -> bool {
        self.gate.as_ref().is_some_and(|gate| !gate.has_met(peer))
    }

    /// The queue for a peer. A new one gets a task that dials.
    fn queue<'a>(&self, state: &'a mut State, peer: NodeId) -> &'a mut Queue {
        state.queues.entry(peer).or_insert_with(|| {
            let _ = self.dials.send(peer);
            Queue::default()
        })
    }

    /// Notes that something is sent to a peer's address. A learned one may be that of an earlier
    /// process, so the other peers are asked for it if it stays without an answer.
    pub(crate) fn tried(&self, peer: NodeId) {
        let mut state = self.state();
        if state.configured.contains_key(&peer) {
            return;
        }
        let doubt = state
            .doubted_addresses
            .entry(peer)
            .or_insert_with(|| Doubt { since: Instant::now(), was_asked: false });
        if doubt.since.elapsed() >= DOUBT_AFTER {
            *doubt = Doubt { since: Instant::now(), was_asked: true };
            // Hearsay may have replaced the right address of a seed that was not up yet.
            if let Some(seed) = state.seeds.get(&peer).copied() {
                state.learned.insert(peer, seed);
            }
            drop(state);
            self.ask_for(peer);
        }
    }

    /// Asks some peers for the address of a node. The peer that spoke last has probably named the
    /// node, and so knows it.
    pub(crate) fn ask_for(&self, wanted: NodeId) {
        let asked: Vec<_> = {
            let state = self.state();
            let known = state
                .configured
                .keys()
                .chain(state.learned.keys())
                .filter(|peer| ![self.me, wanted].contains(peer));
            state.last_heard.iter().chain(known.take(ASKED_MAX)).copied().collect()
        };
        for peer in asked {
            if let Some(address) = self.address(peer) {
                self.send_control(peer, address, Header::Where(wanted));
            }
        }
    }

    /// Sends a message without waiting. One that cannot be sent is dropped and counted.
    pub(crate) fn send(&self, to: NodeId, message: Vec<u8>) {
        if message.len() > VALUE_BYTES_MAX {
            self.monitor.warn("messages too large to send", Warning::TooLarge(to));
            return;
        }
        if to == self.me {
            // The driver is the receiver, and is running.
            let _ = self.arrivals.send(Arrival { from: to, message: Some(message), room: None });
            return;
        }

        let fits_datagram = !self.style.is_ordered && message.len() <= DATAGRAM_BYTES_MAX;
        if fits_datagram
            && let Some(address) = self.address(to)
            && let Some(is_enveloped) = self.uses_envelopes(to)
        {
            self.tried(to);
            let envelope = is_enveloped.then(|| self.envelope(Some(to)));
            self.send_datagram(address, &self.cipher.seal(to, Header::Datagram, envelope, &message));
            return;
        }
        let mut state = self.state();
        let queue = self.queue(&mut state, to);
        if queue.bytes + weight(&message) > QUEUE_BYTES_MAX {
            drop(state);
            self.monitor.warn("messages dropped at a full link", Warning::FullLink(to));
            return;
        }
        queue.bytes += weight(&message);
        queue.messages.push_back(message);
        queue.filled.notify_one();
    }

    /// Whether a datagram for a peer has an envelope. `None` if a stream has to be opened first.
    fn uses_envelopes(&self, peer: NodeId) -> Option<bool> {
        let state = self.state();
        match (&self.gate, self.style) {
            (None, Style { discovers: true, .. }) => Some(true),
            // An envelope would say nothing: there is no guard, version or advertised address.
            (None, Style { version: 0, .. }) if state.advertised.is_none() => Some(false),
            _ => state.reads_envelopes.get(&peer).copied(),
        }
    }

    /// Sends a datagram that has only a header.
    fn send_control(&self, to: NodeId, address: SocketAddr, header: Header) {
        let envelope = self.style.discovers.then(|| self.envelope(Some(to)));
        self.send_datagram(address, &self.cipher.seal(to, header, envelope, &[]));
    }

    /// Sends a packet to whichever node has this address.
    pub(crate) fn call_out(&self, address: SocketAddr, header: Header) {
        self.send_datagram(address, &self.cipher.seal(self.me, header, Some(self.envelope(None)), &[]));
    }

    fn send_datagram(&self, mut address: SocketAddr, packet: &[u8]) {
        if self.listen.is_ipv6()
            && let IpAddr::V4(ip) = address.ip()
        {
            // Only Linux takes a plain IPv4 address on an IPv6 socket.
            address.set_ip(ip.to_ipv6_mapped().into());
        }
        match self.socket.try_send_to(packet, address) {
            Ok(bytes) => self.monitor.count("bytes sent in datagrams", bytes as u64),
            Err(_) => self.monitor.count("datagrams not sent", 1),
        }
    }

    /// Waits until the machine's queue has room for a message.
    pub(crate) async fn reserve(&self, message: &[u8]) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.room).acquire_many_owned(weight(message) as u32).await.ok()
    }

    pub(crate) fn deliver(&self, arrival: Arrival) {
        // Without a receiver the node is stopping.
        let _ = self.arrivals.send(arrival);
    }

    /// Waits until the socket is known to be writable. Before that, datagrams would be dropped.
    pub(crate) async fn ready(&self) -> std::io::Result<()> {
        self.socket.writable().await
    }

    pub(crate) async fn receive_datagrams(self: Arc<Self>) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX + OVERHEAD_BYTES_MAX + ENVELOPE_BYTES_MAX];
        loop {
            // Some systems report here that an earlier datagram has found no receiver.
            let Ok((length, source)) = self.socket.recv_from(&mut buffer).await else { continue };
            match self.cipher.open(&mut buffer[..length]) {
                Some(packet) => self.on_datagram(packet, unmapped(source)).await,
                None => self.monitor.refuse(source.ip()),
            }
        }
    }

    async fn on_datagram(&self, packet: Packet<&[u8]>, source: SocketAddr) {
        let Packet { from, header, envelope, payload } = packet;
        if self.is_misdirected(envelope, source) {
            return;
        }
        match header {
            Header::Datagram if self.style.is_ordered => self.monitor.refuse(source.ip()),
            Header::Datagram if !self.admits(from, envelope) => self.call_out(source, Header::Ungreeted),
            Header::Datagram => self.on_message(from, source, envelope, payload).await,
            Header::Where(node) => {
                if let Some(address) = self.address(node) {
                    self.send_control(from, source, Header::At(node, address));
                }
            }
            Header::At(node, address) => self.hear_of(node, address),
            Header::Ungreeted => {
                // The next message then travels on a stream, on which the guards greet each other.
                self.state().reads_envelopes.remove(&from);
            }
            // A node is often among its own seeds.
            Header::Who | Header::Here if from == self.me => self.state().is_own_seed = true,
            Header::Who => {
                self.learn_address(from, source, envelope);
                self.call_out(source, Header::Here);
                self.greet(from);
            }
            Header::Here => {
                self.learn_address(from, source, envelope);
                let room = self.reserve(&[]).await;
                self.deliver(Arrival { from, message: None, room });
                self.greet(from);
            }
            _ => self.monitor.refuse(source.ip()),
        }
    }

    /// Passes the message of an admitted peer to the machine, unless its version is too old.
    async fn on_message(&self, from: NodeId, source: SocketAddr, envelope: Option<Envelope>, payload: &[u8]) {
        self.heard(from, source, envelope);
        if envelope.is_none() && self.uses_envelopes(from) == Some(true) {
            // The peer may have gone back to the first release. The next stream will show that.
            self.state().reads_envelopes.remove(&from);
        }
        self.note_version(from, envelope);
        if self.can_read(envelope) {
            let message = Some(payload.to_vec());
            let room = self.reserve(payload).await;
            self.deliver(Arrival { from, message, room });
        }
    }

    /// Learns the address of a peer that has sent `Who` or `Here`.
    fn learn_address(&self, from: NodeId, source: SocketAddr, envelope: Option<Envelope>) {
        // If the guard has accepted one life of the peer and does not admit this one, this may be a
        // copy of a node that still runs. It must not take over that node's address before the
        // guards have met, so its address counts only as hearsay. If the guard has accepted no life
        // of the peer since this node started, there is no such address to protect.
        if self.admits(from, envelope) || self.has_yet_to_meet(from) {
            self.heard(from, source, envelope);
        } else {
            self.hear_of(from, advertised_or(envelope, source));
        }
    }

    /// Whether a packet is for another node. If the group discovers, its sender is then told who
    /// has this address now.
    pub(crate) fn is_misdirected(&self, envelope: Option<Envelope>, sender: SocketAddr) -> bool {
        let receiver = envelope.and_then(|envelope| envelope.to);
        if receiver.is_none_or(|receiver| receiver == self.me) {
            return false;
        }
        if self.style.discovers {
            self.call_out(advertised_or(envelope, sender), Header::Here);
        } else {
            self.monitor.refuse(sender.ip());
        }
        true
    }
}

impl Credit for Links {
    fn bytes(&self, peer: NodeId) -> usize {
        QUEUE_BYTES_MAX - self.state().queues.get(&peer).map_or(0, |queue| queue.bytes)
    }
}

//! The links of a node: its address book, its datagrams, and the queues of its streams.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use synod_machine::{Credit, NodeId};
use tokio::net::UdpSocket;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use crate::encoding::VALUE_BYTES_MAX;
use crate::monitor::{Monitor, Warning};
use crate::packet::{Cipher, Header, Life, OVERHEAD_BYTES_MAX, random};

/// The largest message in a datagram, so that common networks need not split the packet.
const DATAGRAM_BYTES_MAX: usize = 1200;
/// The bytes that may wait for one peer, and those that may wait for the machine.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// The number of known peers that are asked for an address.
const ASKED_MAX: usize = 3;
/// A learned address is asked for again when its node has not answered for this long.
const DOUBT_AFTER: Duration = Duration::from_secs(2);

/// A message for the machine. It holds its room in the queue until it is dropped.
pub(crate) type Arrival = (NodeId, Vec<u8>, Option<OwnedSemaphorePermit>);

pub(crate) struct Links {
    pub me: NodeId,
    pub life: Life,
    pub listen: SocketAddr,
    pub cipher: Cipher,
    pub monitor: Monitor,
    /// Whether the machine needs reliable or FIFO links.
    pub is_reliable: bool,
    socket: UdpSocket,
    arrivals: mpsc::UnboundedSender<Arrival>,
    room: Arc<Semaphore>,
    /// Names each peer whose stream needs a task.
    dials: mpsc::UnboundedSender<NodeId>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The queues of the peers that have a task.
    pub queues: BTreeMap<NodeId, Queue>,
    /// The number of the next message from each process.
    pub expected: BTreeMap<(NodeId, Life), u64>,
    pub configured: BTreeMap<NodeId, SocketAddr>,
    pub learned: BTreeMap<NodeId, SocketAddr>,
    has_learned: bool,
    /// Since when each learned address has been tried without an answer, and whether peers were
    /// asked for a better one.
    pub doubts: BTreeMap<NodeId, (Instant, bool)>,
    last_heard: Option<NodeId>,
}

/// The messages for a peer that it has not acknowledged.
#[derive(Default)]
pub(crate) struct Queue {
    pub messages: VecDeque<Vec<u8>>,
    pub bytes: usize,
    pub filled: Arc<Notify>,
}

impl Queue {
    pub(crate) fn remove(&mut self, count: usize) {
        let count = count.min(self.messages.len());
        self.bytes -= self.messages.drain(..count).map(|message| weight(&message)).sum::<usize>();
    }
}

/// Empty messages take room too.
fn weight(message: &[u8]) -> usize {
    message.len() + OVERHEAD_BYTES_MAX
}

impl Links {
    pub(crate) fn new(
        (me, cipher, is_reliable): (NodeId, Cipher, bool),
        (socket, listen): (UdpSocket, SocketAddr),
        configured: BTreeMap<NodeId, SocketAddr>,
        learned: BTreeMap<NodeId, SocketAddr>,
    ) -> (Arc<Links>, mpsc::UnboundedReceiver<Arrival>, mpsc::UnboundedReceiver<NodeId>) {
        let ((arrivals, arrived), (dials, dialed)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (life, room) = (Life::from_le_bytes(random()), Arc::new(Semaphore::new(QUEUE_BYTES_MAX)));
        let (has_learned, monitor) = (!learned.is_empty(), Monitor::default());
        let state = Mutex::new(State { configured, learned, has_learned, ..State::default() });
        let links =
            Links { me, life, listen, cipher, monitor, is_reliable, socket, arrivals, room, dials, state };
        (Arc::new(links), arrived, dialed)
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
        std::mem::take(&mut state.has_learned).then(|| state.learned.clone())
    }

    pub(crate) fn heard(&self, peer: NodeId, address: SocketAddr) {
        let mut state = self.state();
        if !state.configured.contains_key(&peer) {
            state.has_learned |= state.learned.insert(peer, address) != Some(address);
        }
        state.doubts.remove(&peer);
        state.last_heard = Some(peer);
    }

    /// Notes a try of a peer's address. A learned one may be that of an earlier process.
    pub(crate) fn tried(&self, peer: NodeId) {
        let mut state = self.state();
        if state.configured.contains_key(&peer) {
            return;
        }
        let doubt = state.doubts.entry(peer).or_insert_with(|| (Instant::now(), false));
        if doubt.0.elapsed() >= DOUBT_AFTER {
            *doubt = (Instant::now(), true);
            drop(state);
            self.ask_for(peer);
        }
    }

    /// Asks for an address. The peer that spoke last has probably named the node, and so knows it.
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
                self.send_datagram(peer, address, Header::Where(wanted), &[]);
            }
        }
    }

    /// Sends a message without waiting. One that cannot be sent is dropped and counted.
    pub(crate) fn send(&self, to: NodeId, message: Vec<u8>) {
        if message.len() > VALUE_BYTES_MAX {
            return self.monitor.warn("messages too large to send", Warning::TooLarge(to));
        }
        if to == self.me {
            // The driver is the receiver, and is running.
            let _ = self.arrivals.send((to, message, None));
            return;
        }
        let fits = !self.is_reliable && message.len() <= DATAGRAM_BYTES_MAX;
        if let Some(address) = self.address(to).filter(|_| fits) {
            self.tried(to);
            return self.send_datagram(to, address, Header::Datagram, &message);
        }
        let mut state = self.state();
        let queue = state.queues.entry(to).or_insert_with(|| {
            let _ = self.dials.send(to);
            Queue::default()
        });
        if queue.bytes + weight(&message) > QUEUE_BYTES_MAX {
            drop(state);
            return self.monitor.warn("messages dropped at a full link", Warning::FullLink(to));
        }
        queue.bytes += weight(&message);
        queue.messages.push_back(message);
        queue.filled.notify_one();
    }

    fn send_datagram(&self, to: NodeId, address: SocketAddr, header: Header, payload: &[u8]) {
        match self.socket.try_send_to(&self.cipher.seal(to, header, payload), address) {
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

    /// Until the socket is known to be writable, datagrams would be dropped.
    pub(crate) async fn ready(&self) -> std::io::Result<()> {
        self.socket.writable().await
    }

    pub(crate) async fn receive_datagrams(self: Arc<Self>) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX + OVERHEAD_BYTES_MAX];
        loop {
            // Some systems report here that an earlier datagram has found no receiver.
            let Ok((length, source)) = self.socket.recv_from(&mut buffer).await else { continue };
            let Some((from, header, payload)) = self.cipher.open(&mut buffer[..length]) else {
                self.monitor.refuse(source.ip());
                continue;
            };
            match header {
                Header::Datagram if !self.is_reliable => {
                    self.heard(from, source);
                    self.deliver((from, payload.to_vec(), self.reserve(payload).await));
                }
                Header::Where(node) => {
                    if let Some(address) = self.address(node) {
                        self.send_datagram(from, source, Header::At(node, address), &[]);
                    }
                }
                Header::At(node, address) => {
                    let mut state = self.state();
                    // Hearsay may be old, so it replaces only an address that does not answer.
                    let is_doubted = state.doubts.get(&node).is_some_and(|(_, was_asked)| *was_asked);
                    if is_doubted || !state.learned.contains_key(&node) {
                        state.has_learned |= state.learned.insert(node, address) != Some(address);
                    }
                    state.queues.get(&node).inspect(|queue| queue.filled.notify_one());
                }
                _ => self.monitor.refuse(source.ip()),
            }
        }
    }
}

impl Credit for Links {
    fn bytes(&self, peer: NodeId) -> usize {
        QUEUE_BYTES_MAX - self.state().queues.get(&peer).map_or(0, |queue| queue.bytes)
    }
}

//! Carries a node's packets between its sockets and its machine.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use md5::{Digest as _, Md5};
use synod_cli_support::{Failure, note};
use synod_machine::{Action, Input, RequestId};
use synod_run::{BlockingDatagrams, Datagram, Datagrams, Recording, Stepper};
use tokio::sync::Notify;
use tracing::{info, warn};

use crate::address::{Server, own_address, socket_for};
use crate::machine::keys::Keys;
use crate::machine::packet::{Invalid, PACKET_BYTES_MAX, Packet};
use crate::machine::upstream::Upstream;
use crate::machine::{CLIENT, Config, Event, Found, Message, Node, server_id, server_index};

/// The pause after a name was not found. It doubles from the first of these to the second.
const LOOK_UP_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(32)];

/// A node with its sockets. Each socket for clients has a thread, which steps the node itself.
pub struct Network(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// Tells [`Network::turn`] of new events and timers, and of the end of a thread.
    changed: Notify,
}

pub struct State {
    pub stepper: Stepper<Node>,
    /// The events that the caller has not taken yet.
    pub events: Vec<Event>,
    keys: Keys,
    /// Each server has a socket on a random port (RFC 9109), once it has an address.
    servers: Vec<Option<(SocketAddr, Datagrams)>>,
    /// The server whose socket was read last.
    turn: usize,
    /// The packets that never reached the machine or the network.
    dropped: BTreeMap<&'static str, u64>,
    out: Vec<u8>,
}

/// The socket on which a packet has arrived.
#[derive(Clone, Copy)]
enum Side<'s> {
    Server(usize),
    Clients(&'s BlockingDatagrams),
}

impl Network {
    /// Starts a node. Without `servers` its reference is the system's clock, within `wall_error`.
    pub fn start(
        config: Config,
        (servers, keys): (&[Server], Keys),
        listening: Vec<UdpSocket>,
        wall_error: Duration,
        recording: Option<Recording>,
    ) -> Result<Network, Failure> {
        let failed = |error| Failure::internal(format!("cannot open a socket: {error}"));
        let (mut sockets, mut upstreams) = (Vec::new(), Vec::new());
        for (index, server) in servers.iter().enumerate() {
            let mac = server.key.and_then(|key| keys.mac(key));
            let opened = server.address.and_then(|address| match open(index, address) {
                Ok((socket, found)) => Some(((address, socket), found)),
                Err(reason) => {
                    note!("Note: {reason}");
                    None
                }
            });
            let (socket, found) = opened.unzip();
            sockets.push(socket);
            upstreams.push(match found {
                // A query is in no loop.
                Some(Found { id, my_id, .. }) => {
                    Upstream::new(mac, id, my_id.filter(|_| config.query.is_none()))
                }
                None => Upstream::unresolved(mac),
            });
        }
        let state = State {
            stepper: Stepper::start(Node::new(config, upstreams), wall_error, recording),
            events: Vec::new(),
            keys,
            servers: sockets,
            turn: 0,
            dropped: BTreeMap::new(),
            out: Vec::new(),
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Notify::new() });
        for socket in listening {
            let (socket, listener) =
                (BlockingDatagrams::new(socket).map_err(failed)?, Listener(shared.clone()));
            let thread =
                thread::Builder::new().name("synod-ntp".to_owned()).spawn(move || listener.serve(socket));
            thread.map_err(|error| Failure::internal(format!("cannot start a thread: {error}")))?;
        }
        Ok(Network(shared))
    }

    /// Keeps looking for the servers that have no address yet. Each gets a thread, because the
    /// resolver may take long to give up on a name.
    pub fn find(&self, servers: &[Server]) -> Result<(), Failure> {
        for (index, server) in
            servers.iter().enumerate().filter(|(index, _)| self.state().servers[*index].is_none())
        {
            let (shared, server, runtime) =
                (self.0.clone(), server.clone(), tokio::runtime::Handle::current());
            let thread = thread::Builder::new().name("synod-resolve".to_owned()).spawn(move || {
                let _runtime = runtime.enter();
                shared.find(index, &server);
            });
            thread.map_err(|error| Failure::internal(format!("cannot start a thread: {error}")))?;
        }
        Ok(())
    }

    /// The node. No client is answered while the result lives.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.state()
    }

    /// Waits for a timer, an event or a server's packet, and handles it. It may be cancelled.
    pub async fn turn(&self) {
        let deadline = self.state().stepper.deadline();
        let timer = async {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = poll_fn(|cx| self.state().poll_servers(cx)) => {}
            () = timer => {}
            () = self.0.changed.notified() => {}
        }
        self.state().fire();
        // A flood keeps a socket ready, and signals are only noticed between two polls.
        tokio::task::coop::consume_budget().await;
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("expected a node that runs, found one whose thread has panicked")
    }

    fn find(&self, index: usize, server: &Server) {
        let ([mut pause, longest], mut told) = (LOOK_UP_PAUSES, String::new());
        loop {
            match server.look_up().and_then(|found| self.state().attach(index, server, &found)) {
                Ok(address) => break info!("{} has the address {address}", server.name),
                Err(reason) if reason == told => {}
                Err(reason) => {
                    warn!("{reason}; going on without it, and trying again");
                    told = reason;
                }
            }
            thread::sleep(pause);
            pause = longest.min(2 * pause);
        }
        self.changed.notify_one();
    }
}

/// Answers the clients of one socket. If it panics, it wakes [`Network::turn`], which panics too.
struct Listener(Arc<Shared>);

impl Listener {
    fn serve(self, mut socket: BlockingDatagrams) {
        let mut buffer = vec![0; PACKET_BYTES_MAX];
        loop {
            let received = socket.receive(&mut buffer);
            let mut state = self.0.state();
            let before = (state.stepper.deadline(), state.events.len());
            match received {
                Ok(datagram) => state.receive(Side::Clients(&socket), &datagram, &buffer),
                Err(_) => state.count_dropped("packets not received"),
            }
            if before != (state.stepper.deadline(), state.events.len()) {
                self.0.changed.notify_one();
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.changed.notify_one();
    }
}

impl State {
    /// The machine's counters, and those of dropped packets.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.stepper.counters().iter().chain(&self.dropped).map(|(name, count)| (*name, *count))
    }

    /// Writes the trace, if there is one.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let written = self.stepper.recording().take().map_or(Ok(()), Recording::finish);
        written.map_err(|error| Failure::internal(format!("cannot write the trace: {error}")))
    }

    /// Begins to ask a server, at one of the addresses that were found for it.
    fn attach(&mut self, index: usize, server: &Server, found: &[SocketAddr]) -> Result<SocketAddr, String> {
        let taken: Vec<_> = self.servers.iter().flatten().map(|(address, _)| *address).collect();
        let address = server.choose(found, &taken)?;
        let (socket, command) = open(index, address)?;
        self.servers[index] = Some((address, socket));
        self.stepper.step(Input::Command { id: RequestId(0), command });
        self.carry_out(None);
        Ok(address)
    }

    fn poll_servers(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut buffer = [0; PACKET_BYTES_MAX];
        for _ in 0..self.servers.len() {
            self.turn = (self.turn + 1) % self.servers.len();
            let Some((_, socket)) = &mut self.servers[self.turn] else { continue };
            match socket.poll_receive(cx, &mut buffer) {
                Poll::Ready(Ok(datagram)) => self.receive(Side::Server(self.turn), &datagram, &buffer),
                Poll::Ready(Err(_)) => self.count_dropped("packets not received"),
                Poll::Pending => continue,
            }
            return Poll::Ready(());
        }
        Poll::Pending
    }

    fn fire(&mut self) {
        self.stepper.fire();
        self.carry_out(None);
    }

    fn receive(&mut self, side: Side<'_>, datagram: &Datagram, buffer: &[u8]) {
        let is_expected = |packet: &Packet| match side {
            Side::Server(index) => self.servers[index].as_ref().is_some_and(|(server, _)| {
                packet.is_answer && (server.ip(), server.port()) == (datagram.from.ip(), datagram.from.port())
            }),
            Side::Clients(_) => !packet.is_answer,
        };
        let packet = match Packet::decode(&buffer[..datagram.bytes], &self.keys) {
            Ok(packet) if is_expected(&packet) => packet,
            Ok(_) | Err(Invalid::Malformed) => return self.count_dropped("malformed or foreign packets"),
            Err(Invalid::Unauthentic) => return self.count_dropped("packets with a wrong key"),
        };
        let source = datagram.from.ip();
        let (from, cause) = match (side, self.stepper.recording()) {
            (Side::Server(index), _) => (server_id(index), None),
            (Side::Clients(socket), recording) => {
                let lane = recording.as_mut().map(|recording| recording.lane(&format!("client {source}")));
                (lane.unwrap_or(CLIENT), Some((socket, datagram)))
            }
        };
        self.stepper
            .step(Input::Receive { from, message: Message { packet, source, waited: datagram.waited } });
        self.carry_out(cause);
    }

    fn carry_out(&mut self, cause: Option<(&BlockingDatagrams, &Datagram)>) {
        while let Some(action) = self.stepper.next_action() {
            match action {
                Action::Send { to, message: Message { packet, .. }, .. } => {
                    packet.encode(&self.keys, &mut self.out);
                    let sent = match cause.filter(|_| packet.is_answer) {
                        Some((socket, request)) => {
                            let (found, most) = (self.out.len(), request.bytes);
                            assert!(
                                found <= most,
                                "expected an answer of at most {most} bytes, found {found}"
                            );
                            socket.answer(request, &self.out)
                        }
                        None => {
                            let server = server_index(to).and_then(|index| self.servers[index].as_ref());
                            let (address, socket) = server.expect("requests go to servers with an address");
                            socket.send(*address, &self.out)
                        }
                    };
                    if sent.is_err() {
                        self.count_dropped("packets not sent");
                    }
                }
                Action::Emit(event) => self.events.push(event),
                _ => {}
            }
        }
    }

    fn count_dropped(&mut self, name: &'static str) {
        *self.dropped.entry(name).or_default() += 1;
    }
}

/// Opens the socket for a server. It is not connected, so that it survives a change of this host's
/// address.
fn open(index: usize, address: SocketAddr) -> Result<(Datagrams, Found), String> {
    let socket = socket_for(address).and_then(Datagrams::new);
    let socket = socket.map_err(|error| format!("cannot open a socket for {address}: {error}"))?;
    // All nodes of one host have the same loopback address.
    let mine = own_address(address).filter(|mine| !mine.is_loopback());
    Ok((socket, Found { index, id: reference_id(address.ip()), my_id: mine.map(reference_id) }))
}

/// How a packet names the server that its sender follows (RFC 5905, section 7.3).
fn reference_id(address: IpAddr) -> [u8; 4] {
    match address {
        IpAddr::V4(address) => address.octets(),
        IpAddr::V6(address) => Md5::digest(address.octets()).as_chunks().0[0],
    }
}

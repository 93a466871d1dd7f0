//! Carries a node's packets between its sockets and its machine.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use md5::{Digest as _, Md5};
use synod_cli_support::Failure;
use synod_machine::{Action, Input};
use synod_run::{BlockingDatagrams, Datagram, Datagrams, Recording, Stepper};
use tokio::sync::Notify;

use crate::address::{Server, own_address, socket_for};
use crate::machine::keys::Keys;
use crate::machine::packet::{Invalid, PACKET_BYTES_MAX, Packet};
use crate::machine::upstream::Upstream;
use crate::machine::{CLIENT, Config, Event, Message, Node, server_id, server_index};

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
    /// Each server has a socket on a random port (RFC 9109).
    servers: Vec<(SocketAddr, Datagrams)>,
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
        for Server { address, key, .. } in servers {
            // It is not connected, so that it survives a change of this host's address.
            sockets.push((*address, socket_for(*address).and_then(Datagrams::new).map_err(failed)?));
            // All nodes of one host have the same loopback address, and a query is in no loop.
            let mine = own_address(*address).filter(|mine| !mine.is_loopback() && config.query.is_none());
            let mac = key.and_then(|key| keys.mac(key));
            upstreams.push(Upstream::new(mac, reference_id(address.ip()), mine.map(reference_id)));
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

    fn poll_servers(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut buffer = [0; PACKET_BYTES_MAX];
        for _ in 0..self.servers.len() {
            self.turn = (self.turn + 1) % self.servers.len();
            match self.servers[self.turn].1.poll_receive(cx, &mut buffer) {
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
            Side::Server(index) => {
                let (server, _) = self.servers[index];
                packet.is_answer && (server.ip(), server.port()) == (datagram.from.ip(), datagram.from.port())
            }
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
                            let (address, socket) =
                                &self.servers[server_index(to).expect("requests go to servers")];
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

/// How a packet names the server that its sender follows (RFC 5905, section 7.3).
fn reference_id(address: IpAddr) -> [u8; 4] {
    match address {
        IpAddr::V4(address) => address.octets(),
        IpAddr::V6(address) => Md5::digest(address.octets()).as_chunks().0[0],
    }
}

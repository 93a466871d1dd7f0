//! Carries a node's packets between its sockets and its machine.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::task::Poll;
use std::time::Duration;

use md5::{Digest as _, Md5};
use synod_machine::{Action, Input};
use synod_process::Failure;
use synod_run::{Datagram, Datagrams, Recording, Stepper};

use crate::address::{Server, own_address, socket_for};
use crate::machine::keys::Keys;
use crate::machine::packet::{Invalid, PACKET_BYTES_MAX, Packet};
use crate::machine::upstream::Upstream;
use crate::machine::{CLIENT, Config, Event, Message, Node, server_id, server_index};

/// The packets that are taken from one socket before the others and the timers get their turn.
const BATCH_MAX: usize = 64;

/// A node with its sockets.
pub struct Network {
    pub stepper: Stepper<Node>,
    /// The events that the caller has not taken yet.
    pub events: Vec<Event>,
    keys: Keys,
    /// One socket for each server, on a random port (RFC 9109), and then those for clients.
    sockets: Vec<Datagrams>,
    servers: Vec<SocketAddr>,
    /// The socket that was read last.
    turn: usize,
    /// The packets that never reached the machine or the network.
    dropped: BTreeMap<&'static str, u64>,
    buffer: Vec<u8>,
    out: Vec<u8>,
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
            sockets.push(socket_for(*address).map_err(failed)?);
            // All nodes of one host have the same loopback address, and a query is in no loop.
            let mine = own_address(*address).filter(|mine| !mine.is_loopback() && config.query.is_none());
            let mac = key.and_then(|key| keys.mac(key));
            upstreams.push(Upstream::new(mac, reference_id(address.ip()), mine.map(reference_id)));
        }
        let sockets = sockets.into_iter().chain(listening).map(Datagrams::new);
        Ok(Network {
            sockets: sockets.collect::<Result<_, _>>().map_err(failed)?,
            stepper: Stepper::start(Node::new(config, upstreams), wall_error, recording),
            events: Vec::new(),
            keys,
            servers: servers.iter().map(|server| server.address).collect(),
            turn: 0,
            dropped: BTreeMap::new(),
            buffer: vec![0; PACKET_BYTES_MAX],
            out: Vec::new(),
        })
    }

    /// Waits for a timer or for packets, and handles them. It may be cancelled.
    pub async fn turn(&mut self) {
        let deadline = self.stepper.deadline();
        let timer = async {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
                None => std::future::pending().await,
            }
        };
        let arrival = poll_fn(|cx| {
            for _ in 0..self.sockets.len() {
                self.turn = (self.turn + 1) % self.sockets.len();
                if let Poll::Ready(received) = self.sockets[self.turn].poll_receive(cx, &mut self.buffer) {
                    return Poll::Ready(received.ok());
                }
            }
            Poll::Pending
        });
        let mut next = tokio::select! {
            biased;
            arrival = arrival => arrival,
            () = timer => None,
        };
        for handled in 1..=BATCH_MAX {
            let Some(datagram) = next.take() else { break };
            self.receive(&datagram);
            if handled < BATCH_MAX {
                next = self.sockets[self.turn].try_receive(&mut self.buffer).ok().flatten();
            }
        }
        self.stepper.fire();
        self.carry_out(None);
        // A flood keeps a socket ready, and signals are only noticed between two polls.
        tokio::task::coop::consume_budget().await;
    }

    /// The machine's counters, and those of dropped packets.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.stepper.counters().iter().chain(&self.dropped).map(|(name, count)| (*name, *count))
    }

    /// Writes the trace, if there is one.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let written = self.stepper.recording().take().map_or(Ok(()), Recording::finish);
        written.map_err(|error| Failure::internal(format!("cannot write the trace: {error}")))
    }

    fn receive(&mut self, datagram: &Datagram) {
        let server = self.servers.get(self.turn);
        let is_expected = |packet: &Packet| match server {
            Some(server) => {
                packet.is_answer && (server.ip(), server.port()) == (datagram.from.ip(), datagram.from.port())
            }
            None => !packet.is_answer,
        };
        let packet = match Packet::decode(&self.buffer[..datagram.bytes], &self.keys) {
            Ok(packet) if is_expected(&packet) => packet,
            Ok(_) | Err(Invalid::Malformed) => return self.count_dropped("malformed or foreign packets"),
            Err(Invalid::Unauthentic) => return self.count_dropped("packets with a wrong key"),
        };
        let source = datagram.from.ip();
        let from = match self.stepper.recording() {
            _ if server.is_some() => server_id(self.turn),
            Some(recording) => recording.lane(&format!("client {source}")),
            None => CLIENT,
        };
        self.stepper
            .step(Input::Receive { from, message: Message { packet, source, waited: datagram.waited } });
        self.carry_out(Some(datagram));
    }

    fn carry_out(&mut self, cause: Option<&Datagram>) {
        while let Some(action) = self.stepper.next_action() {
            match action {
                Action::Send { to, message: Message { packet, .. }, .. } => {
                    packet.encode(&self.keys, &mut self.out);
                    let sent = match cause.filter(|_| packet.is_answer) {
                        Some(request) => {
                            let (found, most) = (self.out.len(), request.bytes);
                            assert!(
                                found <= most,
                                "expected an answer of at most {most} bytes, found {found}"
                            );
                            self.sockets[self.turn].answer(request, &self.out)
                        }
                        None => {
                            let index = server_index(to).expect("requests go to servers");
                            self.sockets[index].send(self.servers[index], &self.out)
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

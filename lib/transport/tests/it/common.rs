//! A node for tests: a transport on a loopback port, with a record of its deliveries.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rcgen::KeyPair;
use synod_test_support::Wait;
use synod_transport::{Config, Delivery, Greeter, PeerAddresses, PeerCounts, Permit, Transport};
use tokio::runtime::Runtime;

/// The timeout of all waits.
pub const PATIENCE: Duration = Duration::from_secs(20);
pub const CLUSTER: u64 = 0xc1;

pub fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// A new key on the curve that most certificates use. rcgen's default is P-384.
pub fn p256_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

/// The deliveries in order.
#[derive(Default)]
pub struct Seen {
    pub frames: Vec<(u64, Bytes)>,
    pub links: Vec<(u64, bool)>,
    /// Peers that refused this node for good.
    pub refused: Vec<u64>,
    /// Kept while `keep_permits`.
    pub permits: Vec<Permit>,
    pub keep_permits: bool,
}

impl Seen {
    /// Whether the link to a peer is up.
    pub fn up(&self, peer: u64) -> bool {
        self.links.iter().rev().find(|(id, _)| *id == peer).is_some_and(|(_, up)| *up)
    }

    pub fn downs(&self, peer: u64) -> usize {
        self.links.iter().filter(|link| **link == (peer, false)).count()
    }
}

#[derive(Default)]
pub struct Inbox {
    pub seen: Mutex<Seen>,
    changed: Condvar,
}

pub struct Node {
    pub transport: Transport,
    pub inbox: Arc<Inbox>,
    pub address: SocketAddr,
}

impl Node {
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.inbox.seen.lock().unwrap()
    }

    pub fn start(runtime: &Runtime, config: Config) -> Node {
        Node::start_with(runtime, config, None)
    }

    pub fn start_with(runtime: &Runtime, config: Config, greeter: Option<Arc<dyn Greeter>>) -> Node {
        let inbox = Arc::new(Inbox::default());
        let sink = Arc::clone(&inbox);
        let deliver = move |delivery| {
            let mut seen = sink.seen.lock().unwrap();
            match delivery {
                Delivery::Frame { from, bytes, permit } => {
                    seen.frames.push((from, bytes));
                    if seen.keep_permits {
                        seen.permits.push(permit);
                    }
                }
                Delivery::Up { peer } => seen.links.push((peer, true)),
                Delivery::Down { peer } => seen.links.push((peer, false)),
                Delivery::Disowned { peer } | Delivery::Removed { peer } => seen.refused.push(peer),
            }
            sink.changed.notify_all();
        };
        let transport = match greeter {
            Some(greeter) => Transport::start_with_greeter(config, greeter, deliver, runtime.handle()),
            None => Transport::start(config, deliver, runtime.handle()),
        };
        let transport = transport.unwrap();
        let address = transport.local_addresses()[0];
        Node { transport, inbox, address }
    }

    /// Waits until the deliveries satisfy `condition`.
    #[track_caller]
    pub fn until<T>(&self, what: &str, mut condition: impl FnMut(&mut Seen) -> Option<T>) -> T {
        let deadline = Instant::now() + PATIENCE;
        let mut seen = self.seen();
        loop {
            if let Some(value) = condition(&mut seen) {
                return value;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            let counts = || self.transport.counts();
            assert!(!left.is_zero(), "expected {what}; links {:?}, counts {:#?}", seen.links, counts());
            seen = self.inbox.changed.wait_timeout(seen, left).unwrap().0;
        }
    }

    #[track_caller]
    pub fn until_up(&self, peer: u64) {
        self.until(&format!("peer {peer} up"), |seen| seen.up(peer).then_some(()));
    }

    #[track_caller]
    pub fn until_down(&self, peer: u64, times: usize) {
        self.until(&format!("peer {peer} down {times} times"), |seen| {
            (seen.downs(peer) >= times).then_some(())
        });
    }

    /// Waits for this many frames, and returns the payloads of all.
    #[track_caller]
    pub fn until_frames(&self, count: usize) -> Vec<Bytes> {
        self.until(&format!("{count} frames"), |seen| (seen.frames.len() >= count).then_some(()));
        self.seen().frames.iter().map(|(_, bytes)| bytes.clone()).collect()
    }

    pub fn counts(&self, peer: u64) -> PeerCounts {
        self.transport.counts().peers[&peer].clone()
    }
}

/// Polls a condition. There is no pause, because some conditions send frames until a queue is full.
#[track_caller]
pub fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    match Wait::up_to(PATIENCE).pausing(Duration::ZERO).retry(|| condition().ok_or(())) {
        Ok(value) => value,
        Err(()) => panic!("expected {what}"),
    }
}

pub fn loopback() -> Vec<SocketAddr> {
    vec!["127.0.0.1:0".parse().unwrap()]
}

pub fn config(member: u64) -> Config {
    Config::new(CLUSTER, member, loopback())
}

/// For a node whose port nobody else may get after its end.
pub fn config_with_own_port(member: u64) -> Config {
    let port = synod_test_support::free_ports(1).unwrap()[0];
    Config::new(CLUSTER, member, vec![([127, 0, 0, 1], port).into()])
}

pub fn peer(id: u64, address: SocketAddr) -> PeerAddresses {
    PeerAddresses { id, addresses: vec![address.into()] }
}

/// Nodes 1, 2, … with links between all of them.
pub fn cluster(runtime: &Runtime, configs: Vec<Config>) -> BTreeMap<u64, Node> {
    let nodes: BTreeMap<u64, Node> =
        configs.into_iter().map(|config| (config.member, Node::start(runtime, config))).collect();
    for node in nodes.values() {
        node.transport.set_peers(nodes.iter().map(|(id, node)| peer(*id, node.address)));
    }
    for (id, node) in &nodes {
        nodes.keys().filter(|other| *other != id).for_each(|other| node.until_up(*other));
    }
    nodes
}

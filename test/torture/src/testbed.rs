//! The test bed of a run: the members with their networks, disks and proxies.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use synod_load::Rng;
use synod_test_cluster::{Cluster, Place, Program};
use synod_test_support::free_ports;

use crate::background;
use crate::connection::Login;
use crate::disks::Disks;
use crate::fault::FaultKind;
use crate::journal::Shared;
use crate::network::Cuts;
use crate::proxy;

/// The usual number of members.
pub const MEMBERS: usize = 3;
/// The usual number of members with shards.
pub const MEMBERS_WITH_SHARDS: usize = 6;
/// Further members are observers.
pub const VOTERS_MAX: usize = 5;
/// The port of a proxy in a member's own network is the member's port plus this.
const PROXY_PORTS: u16 = 10_000;
/// The peer port to which a member in a network of its own moves is its first one plus this.
const MOVED_PORTS: u16 = 1_000;
/// The command prefix of the members. It sets the usual soft limit of 1,024 open files, which
/// members may raise, and ignores the signal for files that are too large, so that writes fail with
/// an error instead.
const WRAPPER: &[&str] = &["sh", "-c", r#"ulimit -S -n 1024; trap '' XFSZ; exec "$@""#, "sh"];

/// The size of a test bed.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The members that found the cluster.
    pub members: usize,
    /// Their machines, and those for members that join later.
    pub machines: usize,
}

/// The test bed.
#[derive(Debug)]
pub struct Testbed {
    pub shared: Shared,
    /// The members, which are not started yet.
    pub cluster: Cluster,
    /// For each machine the endpoints for clients: the member's own, then its proxy's.
    pub endpoints: Vec<Vec<String>>,
    /// The network, if it can be cut.
    pub cuts: Option<Cuts>,
    /// The members' disks, if they have some of their own.
    pub disks: Option<Disks>,
    /// The faults that cannot be injected here, with the reasons.
    pub left_out: Vec<String>,
}

impl Testbed {
    /// Creates the test bed below a directory, in the members' own networks if there are any.
    pub fn new(
        program: &Program,
        directory: &Path,
        size: Size,
        kinds: &[FaultKind],
        network: Option<Cuts>,
        seed: u64,
    ) -> anyhow::Result<Self> {
        let mut places = match &network {
            Some(network) => network.places(),
            None => Place::on_loopback(size.machines)?,
        };
        let mut endpoints: Vec<Vec<String>> =
            places.iter().map(|place| vec![format!("http://{}", place.client)]).collect();
        let free = free_ports(places.len() * 3)?;
        let (for_moves, for_proxies) = free.split_at(places.len());
        let shared = Shared::new(Vec::new());
        if kinds.contains(&FaultKind::Proxy) {
            let proxies = start_proxies(&mut places, for_proxies, &shared, seed)?;
            endpoints.iter_mut().zip(proxies).for_each(|(endpoints, proxy)| endpoints.push(proxy));
        }
        for (place, free) in places.iter_mut().zip(for_moves) {
            let port = if place.namespace.is_some() { place.peer.port() + MOVED_PORTS } else { *free };
            place.other_peer = Some((SocketAddr::new(place.peer.ip(), port), None));
        }
        let mut cluster = Cluster::new(program, directory, places);
        cluster.members.iter_mut().skip(size.members).for_each(|spare| spare.is_member = false);
        cluster.wrapper = WRAPPER.iter().map(Into::into).collect();
        let mut left_out = Vec::new();
        let disks = if kinds.iter().any(|kind| kind.needs_disk()) {
            // Only a process in the members' network has a mount namespace of its own.
            let disks = match &network {
                Some(_) => Disks::make(directory, cluster.members.len()),
                None => Err(anyhow::anyhow!("this needs root")),
            };
            disks
                .map_err(|error| left_out.push(format!("members have no disks of their own: {error:#}")))
                .ok()
        } else {
            None
        };
        if let Some(disks) = &disks {
            for (index, member) in cluster.members.iter_mut().enumerate() {
                member.data = disks.data(index);
            }
        }
        let present = cluster.present().into_iter().flat_map(|index| endpoints[index].clone());
        shared.set_endpoints(present.collect());
        let cuts = network.filter(|_| kinds.contains(&FaultKind::Cut));
        Ok(Self { shared, cluster, endpoints, cuts, disks, left_out })
    }

    /// Starts the clients that are not judged. Idle clients are left out if this process may not
    /// open so many connections.
    pub fn start_background_clients(
        &mut self,
        kinds: &mut Vec<FaultKind>,
        user: Login,
        seed: u64,
    ) -> anyhow::Result<()> {
        let members = self.cluster.members.iter().map(|member| (member.name.clone(), member.place.client));
        let members: Vec<_> = members.collect();
        let is_rude = kinds.contains(&FaultKind::RudeClients);
        let shared = self.shared.as_user(kinds.contains(&FaultKind::Users).then_some(user));
        if kinds.contains(&FaultKind::IdleClients) {
            let Err(error) = background::start(shared.clone(), members.clone(), true, is_rude, seed) else {
                return Ok(());
            };
            self.left_out.push(format!("{error:#}"));
            kinds.retain(|kind| *kind != FaultKind::IdleClients);
        }
        if is_rude { background::start(shared, members, false, true, seed) } else { Ok(()) }
    }
}

/// Starts a proxy before each member's client port, and one before the third member's peer port.
/// Returns the proxies' client URLs.
fn start_proxies(
    places: &mut [Place],
    free: &[u16],
    shared: &Shared,
    seed: u64,
) -> anyhow::Result<Vec<String>> {
    let mut endpoints = Vec::new();
    for (index, place) in places.iter_mut().enumerate() {
        let before = |address: SocketAddr, free: u16| match place.namespace {
            Some(_) => SocketAddr::new(address.ip(), address.port() + PROXY_PORTS),
            None => SocketAddr::from((Ipv4Addr::LOCALHOST, free)),
        };
        let (client, peer) = (before(place.client, free[index * 2]), before(place.peer, free[index * 2 + 1]));
        let mut routes = vec![(client, place.client)];
        if index == MEMBERS - 1 {
            routes.push((peer, place.peer));
            place.advertised_peer = Some(peer);
        }
        proxy::start(routes, place.namespace.clone(), shared.clone(), Rng::new(seed, 5_000 + index as u64))?;
        endpoints.push(format!("http://{client}"));
    }
    Ok(endpoints)
}

//! Host names, and the seeds that a node keeps asking. A *seed* is an address at which some node of
//! the group may run. Each name has a task that resolves it again and again, because addresses
//! change.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_machine::NodeId;
use tokio::task::JoinSet;

use crate::links::Links;
use crate::monitor::Warning;
use crate::packet::Header;

/// The pause between two lookups of a name doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A node warns when it has heard nobody for this long.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How often an anonymous node forgets the peers that it has not heard since the last time.
const FORGET_EVERY: Duration = Duration::from_secs(3600);
/// The most addresses of one name that are asked.
const ADDRESSES_MAX: usize = 32;

/// Addresses of the form `HOST:PORT`.
#[derive(Clone, Default)]
pub(crate) struct Names {
    pub peers: BTreeMap<NodeId, String>,
    pub seeds: Vec<String>,
    /// The name at which the others reach this node.
    pub advertised: Option<String>,
    /// Whether ids are new at each start, so that silent nodes can be forgotten.
    pub is_anonymous: bool,
}

impl Names {
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut names = self.peers.values().chain(&self.seeds).chain(&self.advertised);
        match names.find(|name| !is_host_and_port(name)) {
            Some(name) => Err(format!("expected HOST:PORT, such as node1:7000, found `{name}`")),
            None => Ok(()),
        }
    }

    /// The advertised address, if its name has one yet.
    pub(crate) fn advertised(&self, listen: SocketAddr) -> Result<Option<SocketAddr>, String> {
        let Some(name) = &self.advertised else { return Ok(None) };
        match name.to_socket_addrs().ok().and_then(|found| usable(found, listen).first().copied()) {
            Some(address) if address.ip().is_unspecified() || address.port() == 0 => {
                Err(format!("cannot advertise `{name}`: expected an address that others can reach"))
            }
            found => Ok(found),
        }
    }
}

fn is_host_and_port(name: &str) -> bool {
    let Some((host, port)) = name.rsplit_once(':') else { return false };
    !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
}

/// The addresses that a node which listens on `listen` can use, the preferred one first. A node has
/// one socket, so all addresses must be of its family. One on `[::]` has both families. It prefers
/// IPv4, as a peer does that listens on a name.
fn usable(found: impl Iterator<Item = SocketAddr>, listen: SocketAddr) -> Vec<SocketAddr> {
    let has_both = listen.is_ipv6() && listen.ip().is_unspecified();
    let mut usable =
        Vec::from_iter(found.filter(|address| has_both || address.is_ipv4() == listen.is_ipv4()));
    usable.sort_by_key(SocketAddr::is_ipv6);
    usable.truncate(ADDRESSES_MAX);
    usable
}

/// Whose address a name stands for.
#[derive(Clone, Copy)]
enum Owner {
    /// This node, which advertises the name.
    Me,
    Peer(NodeId),
    /// A seed. `is_only` says that the node has no other.
    Seed {
        is_only: bool,
    },
}

/// Looks up all names again and again, each by itself, since a lookup can take long.
pub(crate) async fn follow(links: Arc<Links>, names: Names) {
    let is_only = names.seeds.len() == 1;
    let mut tasks = JoinSet::new();
    for (peer, name) in names.peers.into_iter().filter(|(peer, _)| *peer != links.me) {
        tasks.spawn(follow_one(Arc::clone(&links), Owner::Peer(peer), name));
    }
    if let Some(name) = names.advertised {
        tasks.spawn(follow_one(Arc::clone(&links), Owner::Me, name));
    }
    for name in names.seeds {
        tasks.spawn(follow_one(Arc::clone(&links), Owner::Seed { is_only }, name));
    }
    if names.is_anonymous {
        tasks.spawn(async move {
            loop {
                tokio::time::sleep(FORGET_EVERY).await;
                links.forget_silent();
            }
        });
    }
    tasks.join_all().await;
}

/// Resolves one name for ever. The order of its addresses may change with each lookup, so a known
/// address stays as long as it is among them.
async fn follow_one(links: Arc<Links>, owner: Owner, name: String) {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    // Until the socket is known to be writable, datagrams would be dropped.
    let _ = links.ready().await;
    loop {
        let found = tokio::net::lookup_host(name.as_str()).await.into_iter().flatten();
        let found = usable(found, links.listen);
        match (owner, found.first()) {
            (Owner::Me, Some(address)) => {
                let mut state = links.state();
                if state.advertised.is_none_or(|known| !found.contains(&known)) {
                    state.advertised = Some(*address);
                }
            }
            (Owner::Peer(peer), Some(address)) => {
                if links.address(peer).is_none_or(|known| !found.contains(&known)) {
                    links.state().configured.insert(peer, *address);
                }
                links.greet(peer);
            }
            (Owner::Me, None) => links.monitor.warn("names not resolved", Warning::Unresolved(links.me)),
            (Owner::Peer(peer), None) => links.monitor.warn("names not resolved", Warning::Unresolved(peer)),
            (Owner::Seed { is_only }, _) => ask_seed(&links, &found, is_only, began),
        }
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// Asks who listens at the addresses of a seed, and warns while no other node is heard. The silence
/// counts from `began` until the first one is.
fn ask_seed(links: &Links, addresses: &[SocketAddr], is_only_seed: bool, began: Instant) {
    for address in addresses {
        links.call_out(*address, Header::Who);
    }
    let silence = links.state().heard_at.unwrap_or(began).elapsed();
    // A node that is its only seed expects no other answer.
    let is_alone = || is_only_seed && links.state().is_own_seed;
    if silence > SILENCE_MAX && !is_alone() {
        links.monitor.warn("seeds without an answer", Warning::NoSeedAnswers);
    } else {
        links.monitor.clear(Warning::NoSeedAnswers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_both_families_prefers_and_reports_plain_ipv4() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let [six, four] = ["[::1]:7", "127.0.0.1:7"].map(address);
        let found = |listen| usable([six, four].into_iter(), address(listen));
        assert_eq!(["[::]:1", "[::1]:1", "0.0.0.0:1"].map(found), [vec![four, six], vec![six], vec![four]]);
        assert_eq!([address("[::ffff:127.0.0.1]:7"), six].map(crate::links::unmapped), [four, six]);
    }
}

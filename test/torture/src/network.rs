//! A network namespace for each member, so that its network can be cut.
//!
//! Each namespace has one address. A bridge in a further namespace, the hub, connects them. This
//! program starts itself again in the hub, so nothing is added to the machine's own network: the
//! addresses exist inside these namespaces only. The links have an MTU of 1,500 bytes, as Ethernet
//! has. The loopback interface has 65,536, which hides bugs in how streams are split.
//!
//! # How the network is cut
//! - *Alone*: the member's interface is down. Its connections are not reset; packets are lost.
//! - *One way*: a route in the member's namespace drops what it sends to another member. A route in
//!   both directions cuts the link between two members, while the third still reaches both.
//!
//! Only in the second way can clients still reach a member that is cut off from the others. That
//! reveals reads which an old leader should not answer.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;
use rustix::thread::{LinkNameSpaceType, gettid, move_into_link_name_space};
use synod_test_cluster::Place;
use synod_test_cluster::command::{output, words};

/// Prefix of all namespaces that this program creates.
const NAME: &str = "synod-torture-";
/// The addresses are 10.197.83.1 and so on, inside the namespaces only.
const NETWORK: [u8; 3] = [10, 197, 83];
const HUB_HOST: u8 = 254;
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

/// The namespaces. Dropping it removes them.
#[derive(Debug)]
pub struct Network {
    id: u32,
    members: usize,
}

impl Network {
    /// Creates the hub and a namespace for each member. A thread can have one such network at a
    /// time. Needs root.
    pub fn make(members: usize) -> anyhow::Result<Self> {
        sweep()?;
        let network = Self { id: gettid().as_raw_nonzero().get().unsigned_abs(), members };
        network.build().context("the network namespaces cannot be made (this needs root and iproute2)")?;
        Ok(network)
    }

    /// For the process in the hub: the network that its parent has created and will remove.
    pub fn inside(id: u32, members: usize) -> Cuts {
        Cuts { network: std::mem::ManuallyDrop::new(Self { id, members }), open: Vec::new() }
    }

    /// The number by which the process in the hub finds the network.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The name of the hub's namespace.
    pub fn hub(&self) -> String {
        format!("{NAME}{}-hub", self.id)
    }

    fn name(&self, member: usize) -> String {
        format!("{NAME}{}-m{}", self.id, member + 1)
    }

    fn build(&self) -> anyhow::Result<()> {
        let hub = self.hub();
        ip(&format!("netns add {hub}"))?;
        let at = |namespace: &str, commands: &[&str]| {
            commands.iter().try_for_each(|command| ip(&format!("-n {namespace} {command}")))
        };
        let own = format!("address add {}/24 dev bridge", address(HUB_HOST));
        at(&hub, &["link set lo up", "link add name bridge type bridge", &own, "link set dev bridge up"])?;
        for member in 0..self.members {
            let (name, port) = (self.name(member), format!("port{}", member + 1));
            ip(&format!("netns add {name}"))?;
            let cable = format!("link add {port} type veth peer name eth0 netns {name}");
            at(&hub, &[&cable, &format!("link set {port} master bridge up")])?;
            let own = format!("address add {}/24 dev eth0", address(host(member)));
            at(&name, &["link set lo up", &own, "link set eth0 up"])?;
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let names = (0..self.members).map(|member| self.name(member)).chain([self.hub()]);
        for name in names {
            // Fails if it was never created.
            let _ = ip(&format!("netns delete {name}"));
        }
    }
}

/// The current cuts of the network.
#[derive(Debug)]
pub struct Cuts {
    // Not dropped: the parent removes it.
    network: std::mem::ManuallyDrop<Network>,
    open: Vec<Cut>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// A member is cut off from all others, clients included.
    Alone(usize),
    /// Messages from the first member to the second are lost.
    OneWay(usize, usize),
}

impl Cuts {
    /// Where the members run.
    pub fn places(&self) -> Vec<Place> {
        let place = |member| {
            let at = |port| SocketAddr::from((address(host(member)), port));
            Place { namespace: Some(self.network.name(member)), ..Place::at(at(CLIENT_PORT), at(PEER_PORT)) }
        };
        (0..self.network.members).map(place).collect()
    }

    pub fn make(&mut self, cut: Cut) -> anyhow::Result<()> {
        if self.open.contains(&cut) {
            return Ok(());
        }
        self.change(cut, true)?;
        self.open.push(cut);
        Ok(())
    }

    /// Moves a device from the hub to a member, whose packets to the other members then enter it.
    pub fn divert(&self, member: usize, device: &str) -> anyhow::Result<()> {
        let (name, own) = (self.network.name(member), address(host(member)));
        ip(&format!("-n {} link set {device} netns {name}", self.network.hub()))?;
        ip(&format!("-n {name} address add {own}/32 dev {device}"))?;
        ip(&format!("-n {name} link set {device} txqueuelen 5000 up"))?;
        let others = (0..self.network.members).filter(|other| *other != member);
        others
            .map(|other| address(host(other)))
            .try_for_each(|to| ip(&format!("-n {name} route add {to}/32 dev {device}")))
    }

    /// Ends all cuts.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        while let Some(cut) = self.open.pop() {
            self.change(cut, false)?;
        }
        Ok(())
    }

    pub fn any(&self) -> bool {
        !self.open.is_empty()
    }

    fn change(&self, cut: Cut, make: bool) -> anyhow::Result<()> {
        let (state, verb) = if make { ("down", "add") } else { ("up", "delete") };
        ip(&match cut {
            Cut::Alone(member) => format!("-n {} link set port{} {state}", self.network.hub(), member + 1),
            Cut::OneWay(from, to) => {
                format!("-n {} route {verb} blackhole {}/32", self.network.name(from), address(host(to)))
            }
        })
    }
}

/// Moves this thread into a network namespace.
pub fn enter(namespace: &str) -> anyhow::Result<()> {
    let file = std::fs::File::open(Path::new("/run/netns").join(namespace))?;
    let network = Some(LinkNameSpaceType::Network);
    move_into_link_name_space(std::os::fd::AsFd::as_fd(&file), network).context(namespace.to_owned())
}

fn host(member: usize) -> u8 {
    u8::try_from(member + 1).expect("a test cluster has few members")
}

fn address(host: u8) -> Ipv4Addr {
    let [a, b, c] = NETWORK;
    Ipv4Addr::new(a, b, c, host)
}

/// Removes the namespaces of processes that were killed before they could do so.
fn sweep() -> anyhow::Result<()> {
    for name in output(&mut words("ip netns list"))?.split_whitespace() {
        if maker_of(name).is_some_and(|id| !Path::new("/proc").join(id.to_string()).exists()) {
            // Another thread or process may be removing it too.
            let _ = ip(&format!("netns delete {name}"));
        }
    }
    Ok(())
}

/// The id of the thread that created a namespace, from the namespace's name.
fn maker_of(name: &str) -> Option<u32> {
    name.strip_prefix(NAME)?.split_once('-')?.0.parse().ok()
}

fn ip(arguments: &str) -> anyhow::Result<()> {
    output(&mut words(&format!("ip {arguments}"))).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_tells_who_made_it() {
        assert_eq!(maker_of("synod-torture-4711-m1"), Some(4711));
        assert_eq!(maker_of("synod-torture-x-m1"), None);
        assert_eq!(maker_of("somebody-elses"), None);
    }
}

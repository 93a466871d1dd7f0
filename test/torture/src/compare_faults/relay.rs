//! Carries the IP packets between members, and delays, slows or loses them.
//!
//! Each member's routes to the others lead into a TUN device. So TCP reacts as on a real link, with
//! slow start and repeated packets, which a proxy would hide. Many kernels for virtual machines
//! lack netem, which does the same.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use synod_test_cluster::Cluster;
use tun_tap::{Iface, Mode};

use crate::network::Cuts;

/// A link with a rate drops a packet that would wait for longer, as a router does.
const QUEUE_MAX: Duration = Duration::from_millis(100);
/// The most packets on their way over one link: 24 MB.
const UNDER_WAY_MAX: usize = 16_384;
const PACKET_BYTES_MAX: usize = 1_500;

/// The properties of a link, in each direction.
#[derive(Clone, Copy)]
pub struct Shape {
    pub delay: Duration,
    pub bytes_per_second: Option<u32>,
    pub is_lost: bool,
}

impl Shape {
    pub const PLAIN: Shape = Shape { delay: Duration::ZERO, bytes_per_second: None, is_lost: false };

    /// When a packet arrives, if it does. `free_at` is the time at which the link has sent the
    /// earlier ones.
    fn arrival(self, now: Instant, bytes: usize, free_at: &mut Instant) -> Option<Instant> {
        if self.is_lost || *free_at > now + QUEUE_MAX {
            return None;
        }
        let seconds = self.bytes_per_second.map_or(0.0, |rate| bytes as f64 / f64::from(rate));
        *free_at = now.max(*free_at) + Duration::from_secs_f64(seconds);
        Some(*free_at + self.delay)
    }
}

/// The shapes of all links, by sender and receiver.
pub struct Relay(Vec<Vec<Arc<Mutex<Shape>>>>);

/// One direction between two members.
struct Link {
    to: IpAddr,
    shape: Arc<Mutex<Shape>>,
    free_at: Instant,
    under_way: mpsc::SyncSender<(Instant, Vec<u8>)>,
}

impl Relay {
    /// Takes over the members' traffic. Its threads end when their namespaces are removed.
    pub fn start(cluster: &Cluster, cuts: &Cuts) -> anyhow::Result<Relay> {
        let open = |member| {
            let device =
                Iface::without_packet_info("relay", Mode::Tun).context("cannot open /dev/net/tun")?;
            cuts.divert(member, device.name()).map(|()| Arc::new(device))
        };
        let devices = (0..cluster.members.len()).map(open).collect::<anyhow::Result<Vec<_>>>()?;
        let mut shapes = Vec::new();
        for device in &devices {
            let links = cluster.members.iter().zip(devices.iter().cloned()).map(|(member, target)| {
                let (under_way, packets) = mpsc::sync_channel(UNDER_WAY_MAX);
                thread::spawn(move || deliver(packets, &target));
                let shape = Arc::new(Mutex::new(Shape::PLAIN));
                Link { to: member.place.peer.ip(), shape, free_at: Instant::now(), under_way }
            });
            let links: Vec<Link> = links.collect();
            shapes.push(links.iter().map(|link| Arc::clone(&link.shape)).collect());
            let device = Arc::clone(device);
            thread::spawn(move || collect(&device, links));
        }
        Ok(Relay(shapes))
    }

    /// Shapes both directions between two members.
    pub fn shape(&self, one: usize, other: usize, shape: Shape) {
        for link in [&self.0[one][other], &self.0[other][one]] {
            *link.lock().expect("no thread panics") = shape;
        }
    }
}

/// Puts a member's packets on their links.
fn collect(device: &Iface, mut links: Vec<Link>) {
    let mut buffer = [0; PACKET_BYTES_MAX];
    while let Ok(length) = device.recv(&mut buffer) {
        let packet = &buffer[..length];
        let Some(link) = links.iter_mut().find(|link| Some(link.to) == destination(packet)) else { continue };
        let shape = *link.shape.lock().expect("no thread panics");
        if let Some(at) = shape.arrival(Instant::now(), length, &mut link.free_at) {
            // A full link loses the packet.
            let _ = link.under_way.try_send((at, packet.to_vec()));
        }
    }
}

fn deliver(packets: mpsc::Receiver<(Instant, Vec<u8>)>, device: &Iface) {
    for (at, packet) in packets {
        thread::sleep(at.saturating_duration_since(Instant::now()));
        // A device that refuses the packet has lost it.
        let _ = device.send(&packet);
    }
}

/// The receiver of an IPv4 packet.
fn destination(packet: &[u8]) -> Option<IpAddr> {
    let address: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then(|| Ipv4Addr::from(address).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thin_link_spaces_packets_and_drops_what_its_queue_cannot_hold() {
        let shape = Shape { delay: Duration::from_millis(5), bytes_per_second: Some(25_000), is_lost: false };
        let now = Instant::now();
        let mut free_at = now;
        let arrivals =
            [(); 4].map(|()| shape.arrival(now, 1_000, &mut free_at).map(|at| (at - now).as_millis()));
        assert_eq!(arrivals, [Some(45), Some(85), Some(125), None]);
        assert_eq!(Shape { is_lost: true, ..Shape::PLAIN }.arrival(now, 1, &mut now.clone()), None);
    }
}

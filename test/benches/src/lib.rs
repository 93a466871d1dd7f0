//! What the benchmarks share. `docs/reference/runtime-benchmarks.md` has their results.

use std::net::{Ipv4Addr, SocketAddr};

pub use synod_trial::load::cpu_time;

/// A result with any error.
pub type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Addresses on the loopback interface that nothing else uses.
pub fn free_addresses(count: usize) -> Outcome<Vec<SocketAddr>> {
    // The first port of each block of `free_ports` is taken for UDP.
    let ports = synod_test_support::free_ports(count * 2)?.into_iter();
    let addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    Ok(addresses.filter(|address| std::net::UdpSocket::bind(address).is_ok()).take(count).collect())
}

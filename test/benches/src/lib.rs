//! What the benchmarks share. `docs/reference/runtime-benchmarks.md` has their results.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// A result with any error.
pub type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Addresses on the loopback interface that nothing else uses.
pub fn free_addresses(count: usize) -> Outcome<Vec<SocketAddr>> {
    // The first port of each block of `free_ports` is taken for UDP.
    let ports = synod_test_support::free_ports(count * 2)?.into_iter();
    let addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    Ok(addresses.filter(|address| std::net::UdpSocket::bind(address).is_ok()).take(count).collect())
}

/// The CPU time of a process, in steps of 10 ms. This works only on Linux.
pub fn cpu_time(process: u32) -> Outcome<Duration> {
    let status = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    let fields = status.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: Result<u64, _> = fields.skip(11).take(2).map(str::parse::<u64>).sum();
    Ok(Duration::from_millis(10 * ticks?))
}

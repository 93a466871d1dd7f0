//! Free ports for tests that start members: a port must be known before its member listens, and
//! stay free while the member is down.
//!
//! The ports are divided into blocks. A process *claims* a block by binding the UDP port of its
//! first number, which leaves the TCP ports free. The system gives that port to one socket only,
//! and takes it back when the process ends. So test programs that run side by side never get the
//! same port. `xtask/browser/support.js` claims its ports in the same way.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

/// Above the well-known ports and below those that Linux gives to outgoing connections. One of
/// these would take the port of a member that is down.
const PORTS: Range<u16> = 15_000..32_000;
/// The ports of a block. Each claim takes a file descriptor.
const BLOCK: u16 = 20;
const BLOCKS: u16 = (PORTS.end - PORTS.start) / BLOCK;

/// Finds `count` consecutive free ports of the loopback interface, the first of them even. No
/// other call returns them while this process runs, neither here nor in another process.
///
/// # Errors
///
/// There are none, or `count` is above 1,000.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    static CLAIMS: Mutex<Option<Claims>> = Mutex::new(None);
    let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    claims.get_or_insert_with(|| Claims::new(std::process::id())).take(count)
}

/// The blocks of one process.
struct Claims {
    sockets: Vec<UdpSocket>,
    /// Claimed ports that are yet to be handed out.
    unused: Range<u16>,
    next_block: u16,
}

impl Claims {
    /// Processes begin at different blocks, which keeps the search short.
    fn new(process_id: u32) -> Claims {
        let next_block = u16::try_from(process_id % u32::from(BLOCKS)).expect("it is below a u16");
        Claims { sockets: Vec::new(), unused: 0..0, next_block }
    }

    fn take(&mut self, count: usize) -> io::Result<Vec<u16>> {
        let step = u16::try_from(count).ok().filter(|count| (1..=1_000).contains(count));
        let step =
            step.ok_or_else(|| io::Error::other(format!("expected 1 to 1000 ports, found {count}")))?;
        let step = step.next_multiple_of(2);
        for _ in 0..BLOCKS {
            while self.unused.len() >= usize::from(step) {
                let ports = self.unused.start..self.unused.start + step;
                self.unused.start = ports.end;
                if ports.clone().all(is_free) {
                    return Ok(ports.take(count).collect());
                }
            }
            self.claim_next_block();
        }
        Err(io::Error::other(format!("no {count} neighbouring ports are free in {PORTS:?}")))
    }

    /// Skips the block if another process has it.
    fn claim_next_block(&mut self) {
        let first = PORTS.start + self.next_block * BLOCK;
        self.next_block = (self.next_block + 1) % BLOCKS;
        if let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
            self.sockets.push(socket);
            let start = if self.unused.end == first { self.unused.start } else { first };
            self.unused = start..first + BLOCK;
        }
    }
}

/// Whether a member could listen on the port. The probe itself does not listen: a child that
/// another thread is starting holds a copy of it for a moment, and would keep the member out.
fn is_free(port: u16) -> bool {
    let bind = |probe: Socket| {
        probe.set_reuse_address(true)?;
        probe.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
    };
    Socket::new(Domain::IPV4, Type::STREAM, None).and_then(bind).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn free_ports_are_neighbours_and_differ() {
        // Every block is the first one once, for two processes that run side by side.
        for process_id in (0..u32::from(BLOCKS)).chain([u32::MAX]) {
            let mut processes = [Claims::new(process_id), Claims::new(process_id)];
            let mut all = BTreeSet::new();
            for count in [1, 6, 3, 27] {
                for process in &mut processes {
                    let ports = process.take(count).expect("there are some");
                    assert_eq!((ports.len(), ports[0] % 2), (count, 0));
                    assert!(ports.windows(2).all(|pair| pair[0] + 1 == pair[1]), "neighbours: {ports:?}");
                    assert!(ports.iter().all(|port| PORTS.contains(port)), "{ports:?}");
                    assert!(ports.iter().all(|port| all.insert(*port)), "{ports:?} were handed out before");
                }
            }
        }
        assert!([0, 1_001, usize::MAX].into_iter().all(|count| free_ports(count).is_err()));
    }

    #[test]
    fn a_port_on_which_another_program_listens_is_left_out() {
        let mut claims = Claims::new(std::process::id());
        let port = claims.take(2).expect("there are some")[0];
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 1)).expect("it is free");
        claims.unused.start = port;
        assert_ne!(claims.take(2).expect("there are some")[0], port);
    }
}

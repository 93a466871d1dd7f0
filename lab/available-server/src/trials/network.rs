//! Relays between processes on loopback, which can be partitioned without privileges.
//!
//! A partition drops datagrams and stalls streams, and tells nobody. Unlike a real one, it lets a
//! new connection open before it stalls.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use synod_cli_support::Failure;
use synod_trial::relay::{self, Shaping};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;

use super::process::cannot;

/// The address of a process while it runs. Its port may belong to anyone afterwards.
pub type Place = Arc<watch::Sender<Option<SocketAddr>>>;
/// The ids of the two ends of a link.
type Ends = (u64, u64);

/// The relays end with the runtime.
#[derive(Clone, Default)]
pub struct Network {
    /// The ids on one side of the partition.
    apart: Arc<watch::Sender<BTreeSet<u64>>>,
}

impl Network {
    pub fn partition(&self, side: impl IntoIterator<Item = u64>) {
        self.apart.send_replace(side.into_iter().collect());
    }

    pub fn heal(&self) {
        self.partition([]);
    }

    /// Opens a port that leads to `target`. Without `ends` it is for members of the database, which
    /// have one address for all their peers, and name both ends when they connect.
    pub async fn relay(&self, ends: Option<Ends>, target: Place) -> Result<SocketAddr, Failure> {
        let mut bound = bind().await;
        // A port that is free for TCP may be taken for UDP.
        for _ in 0..20 {
            bound = if bound.is_ok() { break } else { bind().await };
        }
        let (address, listener, socket) = bound.map_err(cannot("open a relay"))?;
        if let Some(ends) = ends {
            tokio::spawn(self.clone().pass_datagrams(socket, ends, Arc::clone(&target)));
        }
        let network = self.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(network.clone().connect(stream, ends, Arc::clone(&target)));
            }
        });
        Ok(address)
    }

    async fn pass_datagrams(self, socket: UdpSocket, ends: Ends, target: Place) {
        let mut buffer = [0; 2048];
        loop {
            let Ok((length, source)) = socket.recv_from(&mut buffer).await else { continue };
            // An answer to the relay's own port must not be sent back to where it came from.
            let target = target.borrow().filter(|target| *target != source);
            if let Some(target) = target.filter(|_| passes(&self.apart.borrow(), ends)) {
                // Datagrams may be lost.
                let _ = socket.send_to(&buffer[..length], target).await;
            }
        }
    }

    async fn connect(self, mut near: TcpStream, ends: Option<Ends>, target: Place) -> io::Result<()> {
        let mut first = Vec::new();
        let ends = match ends {
            Some(ends) => ends,
            None => read_hello(&mut near, &mut first).await?,
        };
        self.until_open(ends).await;
        let target = target.borrow().ok_or(io::ErrorKind::NotConnected)?;
        let mut far = TcpStream::connect(target).await?;
        far.write_all(&first).await?;
        relay::join((near, far), Shaping::default(), |_| self.until_open(ends)).await
    }

    async fn until_open(&self, ends: Ends) {
        // It cannot fail, since `self` has the sender.
        let _ = self.apart.subscribe().wait_for(|apart| passes(apart, ends)).await;
    }
}

fn passes(apart: &BTreeSet<u64>, (from, to): Ends) -> bool {
    apart.contains(&from) == apart.contains(&to)
}

async fn bind() -> io::Result<(SocketAddr, TcpListener, UdpSocket)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    Ok((address, listener, UdpSocket::bind(address).await?))
}

/// Reads the beginning of a hello of `lib/transport/src/hello.rs`: its kind, the versions, the
/// cluster and the two ids. A member that starts may ask for an introduction instead, without ids.
async fn read_hello(stream: &mut TcpStream, bytes: &mut Vec<u8>) -> io::Result<Ends> {
    bytes.resize(8, 0);
    stream.read_exact(bytes).await?;
    if bytes == b"synod-qu" {
        return Ok((0, 0));
    }
    bytes.resize(20, 0);
    stream.read_exact(&mut bytes[8..]).await?;
    let (from, to) = (stream.read_u64_le().await?, stream.read_u64_le().await?);
    bytes.extend([from, to].into_iter().flat_map(u64::to_le_bytes));
    Ok((from, to))
}

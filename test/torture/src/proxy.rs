//! A TCP proxy that passes streams on in other pieces and at other times, as networks, load
//! balancers and busy machines do.
//!
//! Each connection is shaped in one way for its whole life. Order and content are preserved, and
//! when one side closes or breaks, so does the other.
//!
//! The proxy runs on a thread of its own. That thread can enter a member's network namespace, so
//! that cuts of the network affect the proxy's connections too.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use synod_load::Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::journal::Shared;
use crate::network::enter;

/// Most bytes in flight in one direction.
const UNDER_WAY_BYTES_MAX: usize = 1 << 20;
/// Size of the read buffer.
const READ_BYTES_MAX: usize = 64 << 10;

/// How a connection is shaped.
#[derive(Clone, Copy, Debug)]
struct Shaping {
    /// Delay of each byte.
    delay: Duration,
    /// Everything within such an interval is sent together.
    gather: Duration,
    /// Size of the largest write.
    piece_bytes_max: usize,
}

/// Forwards connections from the first address of each route to the second, until the process
/// exits.
pub fn start(
    routes: Vec<(SocketAddr, SocketAddr)>,
    namespace: Option<String>,
    shared: Shared,
    rng: Rng,
) -> anyhow::Result<()> {
    let (ready, is_ready) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("proxy".to_owned());
    thread.spawn(move || {
        let begin = || {
            if let Some(namespace) = &namespace {
                enter(namespace)?;
            }
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let listen = async |from| TcpListener::bind(from).await.with_context(|| format!("{from}"));
            let mut listeners = Vec::new();
            for (from, to) in routes {
                listeners.push((runtime.block_on(listen(from))?, to));
            }
            anyhow::Ok((runtime, listeners))
        };
        match begin() {
            Ok((runtime, listeners)) => {
                // Fails only if the run has ended.
                let _ = ready.send(Ok(()));
                runtime.block_on(serve(listeners, shared, rng));
            }
            Err(error) => drop(ready.send(Err(error))),
        }
    })?;
    is_ready.recv().context("the proxy's thread ended")?.context("a proxy cannot be set up")
}

async fn serve(listeners: Vec<(TcpListener, SocketAddr)>, shared: Shared, mut rng: Rng) {
    let mut tasks = tokio::task::JoinSet::new();
    for (listener, to) in listeners {
        let (shared, mut rng) = (shared.clone(), Rng::new(rng.below(u64::MAX), 1));
        tasks.spawn(async move {
            loop {
                // Fails if too many files are open. Wait until some are closed.
                let Ok((from, _)) = listener.accept().await else {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    continue;
                };
                shared.count("connections through proxies");
                let (shaping, rng) = (Shaping::choose(&mut rng), Rng::new(rng.below(u64::MAX), 1));
                tokio::spawn(join(from, to, shaping, shared.clone(), rng));
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Connects two streams until one of them ends.
async fn join(from: TcpStream, to: SocketAddr, shaping: Shaping, shared: Shared, rng: Rng) {
    let Ok(to) = TcpStream::connect(to).await else { return };
    if from.set_nodelay(true).is_err() || to.set_nodelay(true).is_err() {
        return;
    }
    let ((from_reads, from_writes), (to_reads, to_writes)) = (from.into_split(), to.into_split());
    // An error on one side ends both directions. When one direction ends, the other continues.
    let _ = tokio::try_join!(
        pass(from_reads, to_writes, shaping, &shared, rng.clone()),
        pass(to_reads, from_writes, shaping, &shared, rng)
    );
}

impl Shaping {
    fn choose(rng: &mut Rng) -> Self {
        let none = Self { delay: Duration::ZERO, gather: Duration::ZERO, piece_bytes_max: usize::MAX };
        match rng.below(4) {
            0 => Self { piece_bytes_max: rng.pick(&[1, 7, 100, 1_400]), ..none },
            1 => Self { delay: rng.milliseconds(1, 40), ..none },
            2 => Self { gather: rng.milliseconds(2, 30), ..none },
            _ => Self {
                delay: rng.milliseconds(1, 20),
                gather: rng.milliseconds(1, 10),
                piece_bytes_max: 1_400,
            },
        }
    }
}

/// Forwards one direction to its end.
async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    shaping: Shaping,
    shared: &Shared,
    mut rng: Rng,
) -> std::io::Result<()> {
    let mut waiting: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut waiting_bytes = 0;
    let mut ended = false;
    loop {
        let due = waiting.front().map(|(due, _)| *due);
        if ended && due.is_none() {
            return to.shutdown().await;
        }
        let mut buffer = Vec::with_capacity(READ_BYTES_MAX);
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let (_, bytes) = waiting.pop_front().expect("the first was looked at");
                waiting_bytes -= bytes.len();
                write(&mut to, &bytes, shaping.piece_bytes_max, &mut rng).await?;
            }
            read = from.read_buf(&mut buffer), if !ended && waiting_bytes < UNDER_WAY_BYTES_MAX => {
                ended = read? == 0;
                shared.journal().add("bytes through proxies", buffer.len() as u64);
                waiting_bytes += buffer.len();
                let now = Instant::now();
                match waiting.back_mut() {
                    // The last piece has not been sent yet: append to it.
                    Some((due, last)) if now + shaping.delay < *due => {
                        last.extend_from_slice(&buffer);
                    }
                    _ if buffer.is_empty() => {}
                    _ => waiting.push_back((now + shaping.delay + shaping.gather, buffer)),
                }
            }
        }
    }
}

/// Writes in pieces of random sizes.
async fn write(
    to: &mut OwnedWriteHalf,
    mut bytes: &[u8],
    piece_bytes_max: usize,
    rng: &mut Rng,
) -> std::io::Result<()> {
    /// Only the beginning of a long buffer is cut into small pieces. It has the frame headers, and
    /// the rest would take too long.
    const CUT_BYTES_MAX: usize = 1 << 10;
    let mut cut = 0;
    while !bytes.is_empty() {
        let most = if cut < CUT_BYTES_MAX { piece_bytes_max } else { usize::MAX }.min(bytes.len());
        let (piece, rest) = bytes.split_at(1 + rng.index(most));
        to.write_all(piece).await?;
        cut += piece.len();
        bytes = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends bytes through a shaped connection to an echo server.
    async fn echoed(shaping: Shaping, sent: &[u8]) -> Vec<u8> {
        let (front, back) = (listener().await, listener().await);
        let (at, to) = (front.local_addr().unwrap(), back.local_addr().unwrap());
        tokio::spawn(async move {
            let (from, _) = front.accept().await.unwrap();
            join(from, to, shaping, Shared::new(Vec::new()), Rng::new(1, 1)).await;
        });
        tokio::spawn(async move {
            let (mut peer, _) = back.accept().await.unwrap();
            let (mut reads, mut writes) = peer.split();
            tokio::io::copy(&mut reads, &mut writes).await.unwrap();
            writes.shutdown().await.unwrap();
        });
        let (mut reads, mut writes) = TcpStream::connect(at).await.unwrap().into_split();
        let mut found = Vec::new();
        let send = async {
            writes.write_all(sent).await.unwrap();
            writes.shutdown().await.unwrap();
        };
        tokio::join!(send, async { reads.read_to_end(&mut found).await.unwrap() });
        found
    }

    async fn listener() -> TcpListener {
        TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).await.unwrap()
    }

    #[tokio::test]
    async fn whatever_is_done_to_a_stream_its_bytes_arrive_in_order() {
        let sent: Vec<u8> = (0..3_000_000_u32).map(|number| (number % 251) as u8).collect();
        let mut rng = Rng::new(7, 1);
        for _ in 0..8 {
            let shaping = Shaping::choose(&mut rng);
            assert!(echoed(shaping, &sent).await == sent, "{shaping:?} changes what it passes on");
        }
    }
}

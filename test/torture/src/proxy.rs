//! A TCP proxy that shapes each connection in a random way.
//!
//! The proxy runs on a thread of its own. That thread can enter a member's network namespace, so
//! that cuts of the network affect the proxy's connections too.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use synod_load::Rng;
use synod_trial::relay::{self, Shaping};
use tokio::net::{TcpListener, TcpStream};

use crate::journal::Shared;
use crate::network::enter;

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
                tokio::spawn(join(from, to, choose_shaping(&mut rng), shared.clone()));
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

async fn join(from: TcpStream, to: SocketAddr, shaping: Shaping, shared: Shared) -> std::io::Result<()> {
    let count = |bytes| {
        shared.journal().add("bytes through proxies", bytes as u64);
        std::future::ready(())
    };
    relay::join((from, TcpStream::connect(to).await?), shaping, count).await
}

fn choose_shaping(rng: &mut Rng) -> Shaping {
    let none = Shaping { piece_bytes_max: Some(usize::MAX), seed: rng.below(u64::MAX), ..Shaping::default() };
    match rng.below(4) {
        0 => Shaping { piece_bytes_max: Some(rng.pick(&[1, 7, 100, 1_400])), ..none },
        1 => Shaping { delay: rng.milliseconds(1, 40), ..none },
        2 => Shaping { gather: rng.milliseconds(2, 30), ..none },
        _ => Shaping {
            delay: rng.milliseconds(1, 20),
            gather: rng.milliseconds(1, 10),
            piece_bytes_max: Some(1_400),
            ..none
        },
    }
}

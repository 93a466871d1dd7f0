//! Clients whose answers are not judged: many idle ones, and some that misbehave.
//!
//! They run on a thread of their own until this process exits. The protocol allows everything that
//! they do, so members must keep serving all other clients, and free what belonged to those that
//! left. Bugs that only such a client can notice are reported by the client itself.

mod http2;
mod rude;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use synod_load::Rng;

use crate::journal::Shared;
use http2::Http2;
pub use rude::longest_pause;

/// Idle clients per member: more than the default limit of open files on most systems.
const IDLE_EACH: usize = 1_100;
/// Files that this process needs for everything else.
const OWN_FILES: u64 = 2_000;

/// Starts the clients for members with these names and addresses. Fails if this process may not
/// open so many connections.
pub fn start(
    shared: Shared,
    members: Vec<(String, SocketAddr)>,
    is_idle: bool,
    is_rude: bool,
    seed: u64,
) -> anyhow::Result<()> {
    let idle_each = if is_idle { IDLE_EACH } else { 0 };
    raise_files((idle_each * members.len()) as u64 + OWN_FILES)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut seeds = Rng::new(seed, 10_000);
    let mut rng = || Rng::new(seeds.below(u64::MAX), 1);
    for (name, address) in members {
        for _ in 0..idle_each {
            runtime.spawn(idle(address, shared.clone(), rng()));
        }
        if is_rude {
            runtime.spawn(rude::cancel(name, address, shared.clone(), rng()));
            runtime.spawn(rude::stop_reading(address, shared.clone(), rng()));
            runtime.spawn(rude::leave(address, shared.clone(), rng()));
        }
    }
    let run = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("crowd".to_owned()).spawn(run)?;
    Ok(())
}

/// Holds a connection open, answers pings and settings, and sends no request.
async fn idle(address: SocketAddr, shared: Shared, mut rng: Rng) {
    static CONNECTED: AtomicU64 = AtomicU64::new(0);
    loop {
        tokio::time::sleep(rng.milliseconds(0, 2_500)).await;
        let Ok(mut http) = Http2::connect(address, false).await else { continue };
        // The member has accepted the client when it sends its settings.
        if http.next().await.is_err() {
            continue;
        }
        shared.journal().raise("idle clients at once", CONNECTED.fetch_add(1, Ordering::Relaxed) + 1);
        while http.next().await.is_ok() {}
        CONNECTED.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Raises this process's limit of open files to at least `count`.
fn raise_files(count: u64) -> anyhow::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= count) {
        return Ok(());
    }
    let maximum = limit.maximum.map(|maximum| maximum.max(count));
    let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(count), maximum });
    raised.with_context(|| format!("idle clients need {count} open files, but the limit is {limit:?}"))
}

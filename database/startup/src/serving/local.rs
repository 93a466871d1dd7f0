//! The members that run in this process, as the pages reach them. In a development cluster the
//! pages can crash one member at a time, which restarts after a few seconds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, pending};
use synod_cli_support::{Failure, note};
use synod_server::engine::MemberHandle;
use synod_server::member_api::MemberApi as _;
use synod_server::serve::Running;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use super::{Shutdown, Stop, Threads};
use crate::config::ServeConfig;

/// How long a crashed member stays down.
pub const DOWNTIME: Duration = Duration::from_secs(5);
/// The wait before a failed restart is tried again.
const RESTART_RETRY: Duration = Duration::from_millis(500);
/// Failed restarts after which the user is told. The first may only find a file still locked.
const QUIET_RESTARTS: u32 = 4;

/// Handles to the running members. They act for an anonymous client, never for the member.
#[derive(Default)]
pub struct LocalMembers {
    /// The handles, by member id.
    backends: Mutex<BTreeMap<u64, MemberHandle>>,
    /// Whether the member that crashed last had no users. This stands for the whole cluster while
    /// no member runs.
    was_open: AtomicBool,
}

impl LocalMembers {
    /// Keeps a handle to a member that has started. Fails if the keys of `--auth-token` are
    /// invalid.
    pub fn add(&self, config: &ServeConfig, member: &Running) -> Result<(), Failure> {
        let backend = member.handle().for_clients(super::auth_options(config)?);
        self.lock().insert(config.member_id, backend);
        Ok(())
    }

    fn remove(&self, id: u64) {
        let mut backends = self.lock();
        if let Some(backend) = backends.remove(&id) {
            self.was_open.store(!backend.has_users(), Ordering::Relaxed);
        }
    }

    /// Drops the handles, so that the members can close their files when they stop.
    pub fn clear(&self) {
        self.was_open.store(false, Ordering::Relaxed);
        self.lock().clear();
    }

    /// The running members. A handle keeps its member's files open, so it must not be kept long.
    pub fn backends(&self) -> Vec<MemberHandle> {
        self.lock().values().cloned().collect()
    }

    /// Whether the cluster is known to have no users, so that the pages need no login.
    pub fn is_open(&self) -> bool {
        let backends = self.lock();
        if backends.is_empty() {
            return self.was_open.load(Ordering::Relaxed);
        }
        // A member that is new or behind is guarded, because it may not know of the users yet. So
        // at least one member must be sure.
        backends.values().all(|backend| !backend.has_users())
            && backends.values().any(|backend| !backend.is_guarded())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, MemberHandle>> {
        self.backends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Requests crashes from [`supervise`].
pub struct Crasher {
    orders: mpsc::UnboundedSender<Order>,
    /// Its one permit is held until the crashed member runs again.
    turn: Arc<Semaphore>,
}

/// The right to crash one member.
pub struct Turn(OwnedSemaphorePermit);

/// The crashes that were requested.
pub struct Orders(mpsc::UnboundedReceiver<Order>);

struct Order {
    member: u64,
    turn: Turn,
}

impl Crasher {
    /// The two ends of a channel. The orders go to [`supervise`].
    pub fn new() -> (Crasher, Orders) {
        let (orders, receiver) = mpsc::unbounded_channel();
        (Crasher { orders, turn: Arc::new(Semaphore::new(1)) }, Orders(receiver))
    }

    /// `None` while a member is down, or about to be.
    pub fn turn(&self) -> Option<Turn> {
        Arc::clone(&self.turn).try_acquire_owned().ok().map(Turn)
    }

    /// Whether a member is down, or about to be.
    pub fn is_busy(&self) -> bool {
        self.turn.available_permits() == 0
    }

    /// Crashes a member. Returns `false` if the cluster is shutting down.
    pub fn crash(&self, member: u64, turn: Turn) -> bool {
        self.orders.send(Order { member, turn }).is_ok()
    }
}

/// Crashes and restarts members on request, until the process receives a signal to stop or a member
/// fails. `members` then has those that still run.
pub async fn supervise(
    configs: &[ServeConfig],
    threads: Threads,
    members: &mut Vec<(String, Running)>,
    local: &LocalMembers,
    Orders(mut orders): Orders,
    shutdown: &Shutdown,
) -> Stop {
    // The restart of the member that is down. It never resolves while all members run.
    let mut restarting: LocalBoxFuture<'_, (&ServeConfig, Running, Turn)> = pending().boxed_local();
    loop {
        tokio::select! {
            stop = super::until_stopped(members, shutdown) => return stop,
            Some(Order { member, turn }) = orders.recv() => {
                let Some(config) = configs.iter().find(|config| config.member_id == member) else { continue };
                let Some(index) = members.iter().position(|(name, _)| *name == config.name) else { continue };
                local.remove(member);
                let (_, running) = members.remove(index);
                // Dropping a member ends it as a crash would, and waits for its threads.
                let crashed = tokio::task::spawn_blocking(move || drop(running));
                let back_at = Instant::now() + DOWNTIME;
                restarting = Box::pin(async move {
                    let _ = crashed.await;
                    tokio::time::sleep_until(back_at).await;
                    (config, restart(config, threads).await, turn)
                });
            }
            (config, running, Turn(permit)) = &mut restarting => {
                restarting = pending().boxed_local();
                let added = local.add(config, &running);
                members.push((config.name.clone(), running));
                if let Err(failure) = added {
                    return Stop::Failed(config.name.clone(), failure.message.unwrap_or_default());
                }
                drop(permit);
            }
        }
    }
}

/// Starts a member, and tries again for as long as that fails, as when its ports or its files are
/// taken. The others keep serving.
async fn restart(config: &ServeConfig, threads: Threads) -> Running {
    let mut failures = 0;
    loop {
        match super::start(config, threads).await {
            Ok(running) => return running,
            Err(failure) if failures == QUIET_RESTARTS => {
                note!("Note: {}. The start is tried again", failure.message.unwrap_or_default());
            }
            Err(_) => {}
        }
        failures = failures.saturating_add(1);
        tokio::time::sleep(RESTART_RETRY).await;
    }
}

//! The state that the tasks of a transport share.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};

use crate::counters::AcceptCounters;
use crate::greeting::{GREETING_VERSION, Greeter};
use crate::hello::SIDE_VERSION;
use crate::panics::catch_panic;
use crate::peer::{Deliver, Peer};
use crate::reloadable::Reloadable;
use crate::tls::Tls;
use crate::{Address, Config, Delivery, Versions};

/// The most tunnels through one member: those of a member that has lost its links to 63 others.
const TUNNELS_MAX: usize = 256;

pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) deliver: Box<Deliver>,
    pub(crate) greeter: Option<Arc<dyn Greeter>>,
    pub(crate) accept_counters: AcceptCounters,
    tls: Option<Reloadable<Tls>>,
    pub(crate) peers: RwLock<BTreeMap<u64, Link>>,
    /// Members that were removed for good.
    pub(crate) removed: RwLock<BTreeSet<u64>>,
    /// Where peers are reached without TLS.
    pub(crate) plain_peers: RwLock<BTreeSet<Address>>,
    /// A permit for each tunnel through this node.
    pub(crate) tunnels: Arc<Semaphore>,
    attempts: AtomicU64,
    /// `None` once the transport has ended.
    tasks: Mutex<Option<JoinSet<()>>>,
    /// Why it has ended by itself.
    pub(crate) failure: watch::Sender<Option<String>>,
    runtime: Handle,
}

/// A peer and the task that keeps the link to it.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) peer: Arc<Peer>,
    pub(crate) dialer: Option<AbortHandle>,
}

impl Link {
    pub(crate) fn remove(&self) {
        self.peer.remove();
        if let Some(dialer) = &self.dialer {
            dialer.abort();
        }
    }
}

impl Shared {
    pub(crate) fn new(
        mut config: Config,
        tls: Option<Reloadable<Tls>>,
        greeter: Option<Arc<dyn Greeter>>,
        deliver: impl Fn(Delivery) + Send + Sync + 'static,
        runtime: &Handle,
    ) -> Shared {
        let plain_peers = std::mem::take(&mut config.plain_peers);
        Shared {
            config,
            deliver: Box::new(deliver),
            greeter,
            accept_counters: AcceptCounters::default(),
            tls,
            peers: RwLock::default(),
            removed: RwLock::default(),
            plain_peers: RwLock::new(plain_peers),
            tunnels: Arc::new(Semaphore::new(TUNNELS_MAX)),
            attempts: AtomicU64::new(0),
            tasks: Mutex::new(Some(JoinSet::new())),
            failure: watch::Sender::new(None),
            runtime: runtime.clone(),
        }
    }

    /// The versions of the handshake that this transport speaks.
    pub(crate) fn versions(&self) -> Versions {
        match self.greeter {
            Some(_) => Versions { max: SIDE_VERSION, ..Versions::SPOKEN },
            None => Versions::SPOKEN,
        }
    }

    /// The greeter, if this version of the handshake has greetings.
    pub(crate) fn greeter_for(&self, version: u16) -> Option<&Arc<dyn Greeter>> {
        self.greeter.as_ref().filter(|_| version >= GREETING_VERSION)
    }

    pub(crate) fn peer(&self, id: u64) -> Option<Arc<Peer>> {
        let peers = self.peers.read().unwrap_or_else(PoisonError::into_inner);
        peers.get(&id).map(|link| Arc::clone(&link.peer))
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        self.tls.as_ref().map(Reloadable::current)
    }

    /// TLS for dialing an address; `None` for a plain one.
    pub(crate) fn tls_to(&self, address: &Address) -> Option<Arc<Tls>> {
        let plain = self.plain_peers.read().unwrap_or_else(PoisonError::into_inner);
        if plain.contains(address) { None } else { self.tls() }
    }

    pub(crate) fn next_attempt(&self) -> u64 {
        self.attempts.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts a task whose panic ends the transport, which would otherwise lack a link for good.
    /// Returns `None` once the transport has ended.
    pub(crate) fn spawn_essential(
        self: &Arc<Self>,
        doing: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<AbortHandle> {
        let (shared, task) = (Arc::clone(self), catch_panic(task));
        let task = async move {
            if let Err(panic) = task.await {
                shared.fail(format!("{doing}: {panic}"));
            }
        };
        let mut tasks = self.tasks();
        let tasks = tasks.as_mut()?;
        // Frees tasks that have ended.
        while tasks.try_join_next().is_some() {}
        Some(tasks.spawn_on(task, &self.runtime))
    }

    /// Ends the transport. The first reason counts.
    fn fail(&self, reason: String) {
        self.failure.send_modify(|failure| _ = failure.get_or_insert(reason));
        drop(self.end());
    }

    /// Stops all deliveries, and returns the tasks. Dropping them aborts them.
    pub(crate) fn end(&self) -> Option<JoinSet<()>> {
        let tasks = self.tasks().take();
        let peers = std::mem::take(&mut *self.peers.write().unwrap_or_else(PoisonError::into_inner));
        peers.values().for_each(Link::remove);
        tasks
    }

    fn tasks(&self) -> MutexGuard<'_, Option<JoinSet<()>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

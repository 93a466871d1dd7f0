//! A member with its client port. `synod serve` runs one, `synod dev` several.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use rustls::ServerConfig;
use synod_transport::{Reloadable, TlsOptions};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::engine::{
    AutoCompaction, Member, MemberConfig, MemberHandle, MemberOptions, StartError, auto_compact,
};
use crate::http::{self, Listener};
use crate::metrics::Metrics;

/// The configuration of a member and its client port.
pub struct ServeOptions {
    /// What the member needs apart from its client port.
    pub member: MemberConfig,
    /// The addresses for clients, each with its TLS configuration.
    pub clients: Vec<(SocketAddr, Option<Arc<Reloadable<ServerConfig>>>)>,
    /// How clients are served.
    pub edge: http::Options,
    /// Which revisions are compacted automatically.
    pub auto_compaction: AutoCompaction,
}

/// Why a member or its client port does not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// An address is in use, or not this machine's.
    #[error("{0}; stop the program that uses it, or listen elsewhere (--listen-client-urls)")]
    Listen(#[source] io::Error),
    /// The member does not start.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// A running member with its client port. Dropping it without [`Running::stop`] ends it at once, as
/// a crash would.
pub struct Running {
    member: Member,
    addresses: Vec<SocketAddr>,
    metrics: Arc<Metrics>,
    /// The signal that ends the client port, when it is sent or dropped.
    stop: oneshot::Sender<()>,
    /// The task that serves the client port.
    edge: JoinHandle<()>,
    compactor: Compactor,
}

/// Aborts the compaction task when dropped.
struct Compactor(JoinHandle<()>);

impl Drop for Compactor {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    /// Binds the ports, starts the member and serves its clients.
    ///
    /// # Errors
    /// [`ServeError`]; nothing keeps running.
    pub async fn start(options: ServeOptions) -> Result<Running, ServeError> {
        Running::start_with(options, TlsOptions::default(), Vec::new(), Metrics::new()).await
    }

    /// As [`Running::start`], with further settings for TLS between peers, with listeners besides
    /// [`ServeOptions::clients`], and with metrics that were prepared.
    ///
    /// # Errors
    /// As [`Running::start`].
    pub async fn start_with(
        options: ServeOptions,
        peer_tls: TlsOptions,
        listeners: Vec<Listener>,
        metrics: Metrics,
    ) -> Result<Running, ServeError> {
        let member_options = MemberOptions { peer_tls, ..MemberOptions::default() };
        Running::start_with_options(options, member_options, listeners, metrics).await
    }

    /// As [`Running::start_with`], with further settings of the member.
    ///
    /// # Errors
    /// As [`Running::start`].
    pub async fn start_with_options(
        options: ServeOptions,
        member_options: MemberOptions,
        mut listeners: Vec<Listener>,
        metrics: Metrics,
    ) -> Result<Running, ServeError> {
        let ServeOptions { member, clients, edge, auto_compaction } = options;
        for (address, tls) in clients {
            listeners.push(Listener::bind(address, tls).map_err(ServeError::Listen)?);
        }
        let addresses = listeners.iter().filter_map(|listener| listener.address().ok()).collect();
        let runtime = Handle::current();
        let metrics = Arc::new(metrics);
        let member_metrics = Arc::clone(&metrics);
        // Opening a store reads the disk, which must not block this runtime.
        let start = move || Member::start_with_options(member, member_options, member_metrics, &runtime);
        let started = tokio::task::spawn_blocking(start).await;
        let member = started.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;

        let (stop, stopping) = oneshot::channel();
        let backend = Arc::new(member.handle().for_clients(edge.auth.clone()));
        let compacting = auto_compact(member.handle(), auto_compaction);
        let compactor = Compactor(tokio::spawn(member.essential("compacting history", compacting)));
        let serving = serve_member(listeners, backend, Arc::clone(&metrics), edge, stopping);
        let edge = tokio::spawn(member.essential("serving clients", serving));
        Ok(Running { member, addresses, metrics, stop, edge, compactor })
    }

    /// The addresses for clients, with the ports that the system picked.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The metrics, and the health of the member's parts.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// The API's handle to the member.
    pub fn handle(&self) -> MemberHandle {
        self.member.handle()
    }

    /// Resolves with the reason when the member has failed; never if it is stopped cleanly.
    pub fn failure(&self) -> impl Future<Output = String> + Send + 'static {
        self.member.failure()
    }

    /// Hands over leadership, ends the client port, and makes the store durable.
    pub async fn stop(self) {
        let Running { member, stop, edge, compactor, .. } = self;
        drop(compactor);
        member.hand_over().await;
        let _ = stop.send(());
        // This takes at most `Limits::shutdown_grace`.
        let _ = edge.await;
        member.stop().await;
    }
}

/// Serves a member's clients until the sender of `stopping` is used or dropped.
///
/// The body of an async function is compiled in every crate that awaits it. This function is not
/// async and is never inlined, so the client port is compiled once, in this crate.
#[inline(never)]
fn serve_member(
    listeners: Vec<Listener>,
    backend: Arc<MemberHandle>,
    metrics: Arc<Metrics>,
    options: http::Options,
    stopping: oneshot::Receiver<()>,
) -> BoxFuture<'static, ()> {
    Box::pin(http::serve(listeners, backend, metrics, options, stopping.map(drop)))
}

//! The client port: gRPC over HTTP/2, and probes over HTTP/1.1 or HTTP/2, on one socket, with or
//! without TLS.
//!
//! A connection is a task: the TLS handshake, a look at the first bytes (`sniff`), then HTTP. A
//! request goes straight from HTTP to its service (`dispatch`), with no layers between.
//!
//! The services' shared state is the [`Edge`]. The member behind them is their *backend*. A
//! listener's settings are its *door* (`door`), and a request without gRPC is called *plain*
//! (`plain`, `routes`).
//!
//! # What a hostile client can cost
//! Until its protocol is known, a connection costs a task and a few bytes, for a bounded time
//! ([`Limits::handshake_timeout`], [`Limits::head_timeout`]). After that it costs what [`Limits`]
//! lists, at no other client's expense. A connection that sends half a frame is pinged and closed.
//! One that resets streams faster than they are served is closed by HTTP/2's own bounds. Of many
//! large requests that are begun and never completed, the latest are refused. Connections beyond
//! [`Limits::connections_max`] are closed at once.
//!
//! # Shutdown
//! No more connections are accepted, streaming calls end with "server stopped", and open requests
//! have [`Limits::shutdown_grace`] to end.

mod calls;
mod connection;
mod counters;
mod dispatch;
mod door;
mod gateway;
mod http1;
mod http2;
mod io_threads;
mod listener;
mod methods;
mod plain;
mod probes;
mod routes;
mod sniff;
#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::api::{Edge, Limits, Signals};
use crate::engine::AuthOptions;
use crate::member_api::MemberApi;
use crate::metrics::Metrics;
use connection::ClientConnection;
use dispatch::Dispatch;
use io_threads::IoThreads;
use listener::Accepted;

pub use door::{Access, Scope};
pub use listener::{InProcess, Listener};

/// The wait after a failed accept: the system may lack files or memory for another connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Election timeouts without a leader after which streams that require one end, as in etcd.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;

/// How clients are served.
#[derive(Clone, Debug)]
pub struct Options {
    /// Bounds on clients.
    pub limits: Limits,
    /// The node's election timeout. Streams that require a leader end after a few of them without
    /// one.
    pub election_timeout: Duration,
    /// How often an idle watch is sent its progress, if its client requested that.
    pub watch_progress_interval: Duration,
    /// Threads that serve connections, the runtime's included.
    pub threads: NonZeroUsize,
    /// The authentication settings for clients.
    pub auth: AuthOptions,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            limits: Limits::default(),
            election_timeout: Duration::from_secs(1),
            watch_progress_interval: Duration::from_secs(600),
            threads: NonZeroUsize::MIN,
            auth: AuthOptions::default(),
        }
    }
}

/// Serves clients until `shutdown` resolves. Returns when the last connection is closed, or
/// [`Limits::shutdown_grace`] is over.
///
/// # Panics
/// When the task of a listener panics. A panic in a connection ends only that connection.
pub async fn serve<B: MemberApi>(
    listeners: Vec<Listener>,
    backend: Arc<B>,
    metrics: Arc<Metrics>,
    options: Options,
    shutdown: impl Future<Output = ()> + Send,
) {
    let (stop, stopping) = watch::channel(false);
    let (set_leaderless, leaderless) = watch::channel(false);
    let edge = Arc::new(Edge {
        backend: Arc::clone(&backend),
        watch_progress_interval: options.watch_progress_interval,
        metrics,
        signals: Signals { stopping, leaderless },
        limits: options.limits,
    });
    let permits = Arc::new(Semaphore::new(edge.limits.connections_max.min(Semaphore::MAX_PERMITS)));
    let threads = Arc::new(IoThreads::new(options.threads));
    // The watchdog checks these threads too.
    edge.metrics.health.io_threads().extend(threads.started());
    let dispatch = Arc::new(Dispatch::new(edge));

    let mut accepting = JoinSet::new();
    for mut listener in listeners {
        // In etcd the gateway is one gRPC client, so a lowered limit on streams holds for all its
        // calls together.
        let streams_max = dispatch.edge.limits.streams_max;
        let is_lowered = streams_max < Limits::default().streams_max;
        listener.door.gateway_calls = is_lowered.then(|| Arc::new(Semaphore::new(streams_max as usize)));
        let acceptor = Acceptor {
            listener,
            dispatch: Arc::clone(&dispatch),
            permits: Arc::clone(&permits),
            threads: Arc::clone(&threads),
            certificate_users: options.auth.certificate_users,
        };
        accepting.spawn(acceptor.run());
    }

    tokio::select! {
        () = shutdown => {}
        () = watch_leader(backend.as_ref(), options.election_timeout, &set_leaderless) => {}
        // Before the stop, only a panic ends an acceptor. Nobody would listen in its place.
        Some(Err(ended)) = accepting.join_next() => {
            if let Ok(panic) = ended.try_into_panic() {
                std::panic::resume_unwind(panic);
            }
        }
    }
    stop.send_replace(true);
    while accepting.join_next().await.is_some() {}
}

/// Accepts the connections of one listener.
struct Acceptor<B: MemberApi> {
    listener: Listener,
    dispatch: Arc<Dispatch<B>>,
    /// Each open connection holds a permit. All listeners share them.
    permits: Arc<Semaphore>,
    threads: Arc<IoThreads>,
    /// Whether the common name in a client's certificate is its user; see [`AuthOptions`].
    certificate_users: bool,
}

impl<B: MemberApi> Acceptor<B> {
    /// Accepts until the server stops, then waits for the connections to end.
    async fn run(self) {
        let Acceptor { listener, dispatch, permits, threads, certificate_users } = self;
        let mut connections = JoinSet::new();
        loop {
            let (stream, address) = tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a client's connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                },
                Some(_) = connections.join_next() => continue,
                () = dispatch.edge.signals.stopped() => break,
            };

            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                dispatch.edge.metrics.connections_refused.inc();
                dispatch.refusals.log(address, "there are too many connections");
                continue;
            };
            let connection = ClientConnection {
                dispatch: Arc::clone(&dispatch),
                tls: listener.tls.clone(),
                door: listener.door.clone(),
                client: address,
                certificate_users,
            };
            let serve = |socket| async move {
                connection.run(socket).await;
                drop(permit);
            };
            match stream {
                Accepted::Tcp(stream) => {
                    threads.spawn(stream, &mut connections, |stream| serve(Accepted::Tcp(stream)))
                }
                // A connection over a Unix socket stays on this runtime.
                file => {
                    connections.spawn(serve(file));
                }
            }
        }

        drop(listener);
        let grace = dispatch.edge.limits.shutdown_grace;
        let all = async { while connections.join_next().await.is_some() {} };
        if tokio::time::timeout(grace, all).await.is_err() {
            tracing::warn!(?grace, "closing connections whose requests did not end within the grace period");
        }
    }
}

/// Sets `leaderless` while there has been no leader for [`LEADERLESS_TIMEOUTS_MAX`] election
/// timeouts. Never ends.
async fn watch_leader<B: MemberApi>(
    backend: &B,
    election_timeout: Duration,
    leaderless: &watch::Sender<bool>,
) {
    let mut leaderless_timeouts = 0;
    loop {
        crate::ticks::next(election_timeout).await;
        let lacks_leader = backend.has_joined() && backend.position().leader.is_none();
        leaderless_timeouts = if lacks_leader { leaderless_timeouts + 1 } else { 0 };
        let is_lost = leaderless_timeouts >= LEADERLESS_TIMEOUTS_MAX;
        // The connections are notified at every tick while the flag is set, and not only at the
        // first. A leader may have come and gone between two ticks, and streams may have begun
        // under it.
        leaderless.send_if_modified(|published| {
            let was_lost = *published;
            *published = is_lost;
            was_lost || is_lost
        });
    }
}

//! The state that all services share.

use std::sync::Arc;
use std::time::Duration;

use synod_database::auth::Caller;
use tokio::sync::watch;
use tonic::Status;

use super::errors::auth_error_status;
use super::limits::Limits;
use crate::member_api::{MemberApi, Read, RequestError};
use crate::metrics::Metrics;
use crate::proto::etcdserverpb::ResponseHeader;

/// The state that all services share.
pub struct Edge<B> {
    /// The database node.
    pub backend: Arc<B>,
    /// Bounds on clients.
    pub limits: Limits,
    /// How often an idle watch is sent its progress, if its client requested that. A jitter of up
    /// to a tenth is added.
    pub watch_progress_interval: Duration,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// The conditions that end streaming calls.
    pub signals: Signals,
}

/// Conditions that end streaming calls.
#[derive(Clone, Debug)]
pub struct Signals {
    /// Whether the server is stopping.
    pub stopping: watch::Receiver<bool>,
    /// Whether there has been no leader for long. That ends the streams that require one.
    pub leaderless: watch::Receiver<bool>,
}

impl Signals {
    /// Resolves when the server stops.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stopping = self.stopping.clone();
        async move {
            // An error means that the sender is gone, and the server with it.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        }
    }
}

impl<B: MemberApi> Edge<B> {
    /// A copy whose backend acts for a caller, or `self` if the backend does not support users.
    pub fn for_caller(self: Arc<Self>, caller: Caller) -> Arc<Self> {
        let backend = self.backend.for_caller(caller);
        self.with_backend(backend)
    }

    /// A copy with another backend, or `self` for `None`.
    pub(crate) fn with_backend(self: Arc<Self>, backend: Option<B>) -> Arc<Self> {
        let Some(backend) = backend else { return self };
        Arc::new(Edge {
            backend: Arc::new(backend),
            limits: self.limits.clone(),
            watch_progress_interval: self.watch_progress_interval,
            metrics: Arc::clone(&self.metrics),
            signals: self.signals.clone(),
        })
    }

    /// Fails unless the caller may do everything, or authentication is disabled. It waits for all
    /// changes of users that were acknowledged before.
    ///
    /// # Errors
    /// Permission denied, and the backend's errors.
    pub async fn check_root(&self) -> Result<(), Status> {
        if !self.backend.is_guarded() {
            return Ok(());
        }
        let state = self.backend.users().await?.response;
        state.rights(&self.backend.caller()).and_then(|rights| rights.all()).map_err(auth_error_status)
    }

    /// Whether streams that require a leader end. The signal stays set until its next periodic
    /// update, so this also checks that there is still no leader.
    pub(crate) fn is_leaderless(&self) -> bool {
        *self.signals.leaderless.borrow() && self.backend.position().leader.is_none()
    }

    /// The header of a response at `revision`.
    pub fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let identity = self.backend.identity();
        let own = || (identity.cluster_id, self.backend.position().term);
        // During a move, clients see the cluster id and the term of the source.
        let (cluster_id, raft_term) = self.backend.shown_cluster().unwrap_or_else(own);
        Some(ResponseHeader { cluster_id, member_id: identity.member_id, revision, raft_term })
    }

    /// The header with the newest revision, for a response that is not about a particular one.
    pub fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.backend.position().revision)
    }

    /// Splits a result into its header and the rest.
    pub fn read<T>(&self, read: Read<T>) -> (Option<ResponseHeader>, T) {
        (self.header(read.revision), read.response)
    }
}

/// Whether the call is to fail, instead of waiting, while there is no leader.
pub fn requires_leader(request: &synod_grpc::Request) -> bool {
    request.field("hasleader") == Some(b"true")
}

/// The status for a bug: the outcome of an operation is of another kind than the operation.
pub fn mismatch() -> Status {
    Status::from(RequestError::Internal("the outcome is of another kind than its operation".to_owned()))
}

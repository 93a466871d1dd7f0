//! Hands requests to the services.
//!
//! What holds for all RPCs alike is checked here, before the request message is read: whether the
//! client requires a leader, and whether a learner serves the method.

use std::pin::Pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use prost::Message;
use synod_database::auth::Caller;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::AbortHandle;
use tonic::Status;

use super::methods::{Method, MethodCounters};
use super::refusals::Refusals;
use crate::api::encode::RangeAnswer;
use crate::api::large_range::{Pieces, RangeMessage};
use crate::api::{
    AuthService, ClientGone, ClusterService, Edge, ElectionService, HealthService, KvService, LeaseService,
    LockService, MaintenanceService, Observer, errors, requires_leader,
};
use crate::backend::{Backend, Credentials, KEYS_AT_ONCE_MAX, Need};
use crate::proto::etcdserverpb as pb;
use crate::proto::v3electionpb::LeaderRequest;

/// Calls that wait in line for a lock or for leadership, or observe an election. Each takes a task
/// and a watch, and may take them for as long as its client likes.
const LINE_CALLS_MAX: usize = 65_536;

/// An encoded response message.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send>>;

/// The response to a range request that may be large.
pub type RangeFuture = Pin<Box<dyn Future<Output = Result<RangeMessage, Status>> + Send>>;

/// What has become of a call.
pub enum Dispatched {
    /// It needed no waiting: a read of this member's own state, or an invalid request.
    Ready(Result<RangeAnswer, Status>),
    Pending(ResponseFuture),
    LargeRange(RangeFuture, AbortOnDrop),
    /// It may wait for as long as its client does. Dropping the sender says that the client is gone.
    InLine(ResponseFuture, oneshot::Sender<()>),
}

/// Ends a task that nobody waits for any more.
pub struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The services, and what all connections share.
pub struct Dispatch<B: Backend> {
    pub edge: Arc<Edge<B>>,
    pub counters: Arc<MethodCounters>,
    pub health: HealthService,
    pub refusals: Refusals,
    /// One for each of [`LINE_CALLS_MAX`].
    line_permits: Arc<Semaphore>,
}

impl<B: Backend> Dispatch<B> {
    pub fn new(edge: Arc<Edge<B>>) -> Self {
        Dispatch {
            counters: Arc::new(MethodCounters::new(&edge.metrics)),
            health: HealthService(edge.signals.clone()),
            refusals: Refusals::default(),
            line_permits: Arc::new(Semaphore::new(LINE_CALLS_MAX)),
            edge,
        }
    }

    /// Why a call is refused whatever its request message says. The order is etcd's.
    pub fn refusal(&self, method: Method, request: &synod_grpc::Request) -> Option<Status> {
        let position = self.edge.backend.position();
        if position.is_learner && method.is_refused_by_learners() {
            return Some(errors::LEARNER.status());
        }
        let version = request.field("client-api-version");
        if version.is_some_and(|version| std::str::from_utf8(version).is_err()) {
            return Some(errors::INVALID_CLIENT_API_VERSION.status());
        }
        self.edge.metrics.rpc.count_client(version, method.is_stream());
        (requires_leader(request) && position.leader.is_none()).then(|| errors::NO_LEADER.status())
    }

    /// What a call of a method may use. `credentials` are there while users count.
    pub fn access(&self, method: Method, credentials: Option<Credentials>) -> Access<B> {
        let login = credentials.map(|found| {
            let need = method.need_of(&found);
            (found, need)
        });
        Access { edge: Arc::clone(&self.edge), login }
    }

    /// Calls a method with one request message and one response message.
    pub fn call(&self, method: Method, message: Bytes, credentials: Option<Credentials>) -> Dispatched {
        let access = self.access(method, credentials);
        if method == Method::Range {
            return range(access, &message);
        }
        macro_rules! call {
            ($service:ident . $method:ident) => {
                unary(message, |request| async move { $service(access.edge().await?).$method(request).await })
            };
        }
        match method {
            Method::Lock => {
                return self.in_line(message, |request, client| async move {
                    LockService(access.edge().await?).lock(request, client).await
                });
            }
            Method::Campaign => {
                return self.in_line(message, |request, client| async move {
                    ElectionService(access.edge().await?).campaign(request, client).await
                });
            }
            _ => {}
        }
        Dispatched::Pending(match method {
            Method::Put => call!(KvService.put),
            Method::Txn => call!(KvService.txn),
            Method::DeleteRange => call!(KvService.delete_range),
            Method::Compact => call!(KvService.compact),
            Method::LeaseGrant => call!(LeaseService.lease_grant),
            Method::LeaseRevoke => call!(LeaseService.lease_revoke),
            Method::LeaseTimeToLive => call!(LeaseService.lease_time_to_live),
            Method::LeaseLeases => call!(LeaseService.lease_leases),
            Method::Status => call!(MaintenanceService.status),
            Method::Alarm => call!(MaintenanceService.alarm),
            Method::Defragment => call!(MaintenanceService.defragment),
            Method::Hash => call!(MaintenanceService.hash),
            Method::HashKv => call!(MaintenanceService.hash_kv),
            Method::MoveLeader => call!(MaintenanceService.move_leader),
            Method::Downgrade => call!(MaintenanceService.downgrade),
            Method::MemberList => call!(ClusterService.member_list),
            Method::MemberAdd => call!(ClusterService.member_add),
            Method::MemberRemove => call!(ClusterService.member_remove),
            Method::MemberUpdate => call!(ClusterService.member_update),
            Method::MemberPromote => call!(ClusterService.member_promote),
            Method::AuthEnable => call!(AuthService.auth_enable),
            Method::AuthDisable => call!(AuthService.auth_disable),
            Method::AuthStatus => call!(AuthService.auth_status),
            Method::Authenticate => call!(AuthService.authenticate),
            Method::UserAdd => call!(AuthService.user_add),
            Method::UserGet => call!(AuthService.user_get),
            Method::UserList => call!(AuthService.user_list),
            Method::UserDelete => call!(AuthService.user_delete),
            Method::UserChangePassword => call!(AuthService.user_change_password),
            Method::UserGrantRole => call!(AuthService.user_grant_role),
            Method::UserRevokeRole => call!(AuthService.user_revoke_role),
            Method::RoleAdd => call!(AuthService.role_add),
            Method::RoleGet => call!(AuthService.role_get),
            Method::RoleList => call!(AuthService.role_list),
            Method::RoleDelete => call!(AuthService.role_delete),
            Method::RoleGrantPermission => call!(AuthService.role_grant_permission),
            Method::RoleRevokePermission => call!(AuthService.role_revoke_permission),
            Method::Unlock => call!(LockService.unlock),
            Method::Proclaim => call!(ElectionService.proclaim),
            Method::Leader => call!(ElectionService.leader),
            Method::Resign => call!(ElectionService.resign),
            Method::HealthCheck => {
                let health = HealthService(self.edge.signals.clone());
                unary(message, |request| async move { health.check(request).await })
            }
            Method::Range
            | Method::Watch
            | Method::LeaseKeepAlive
            | Method::Snapshot
            | Method::Lock
            | Method::Campaign
            | Method::Observe
            | Method::HealthWatch => {
                let status = Status::internal(format!("synod: {method:?} has not one answer"));
                Box::pin(std::future::ready(Err(status)))
            }
        })
    }

    /// Calls a method that may wait for long, in a task of its own. If the client goes away, the task
    /// cleans up before it ends.
    fn in_line<Q, A, F>(
        &self,
        message: Bytes,
        service: impl FnOnce(Q, ClientGone) -> F + Send + 'static,
    ) -> Dispatched
    where
        Q: Message + Default + Send,
        A: Message,
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let Ok(permit) = Arc::clone(&self.line_permits).try_acquire_owned() else {
            return Dispatched::Ready(Err(errors::TOO_MANY_REQUESTS.status()));
        };
        let (client, client_gone) = oneshot::channel();
        let response = unary(message, |request| service(request, client_gone));
        let task = tokio::spawn(async move {
            let response = response.await;
            drop(permit);
            response
        });
        let response = async move { task.await.unwrap_or_else(|error| Err(task_failed(&error))) };
        Dispatched::InLine(Box::pin(response), client)
    }

    /// Observes an election. The messages are made as they are taken. `caller` is there while users
    /// count.
    pub fn observe(&self, message: &Bytes, caller: Option<Caller>) -> Result<(Pieces, AbortOnDrop), Status> {
        let request: LeaderRequest = decode(message)?;
        let permit = Arc::clone(&self.line_permits).try_acquire_owned();
        let permit = permit.map_err(|_| errors::TOO_MANY_REQUESTS.status())?;
        let (observer, messages) = Observer::new();
        let edge = Arc::clone(&self.edge);
        let service = ElectionService(match caller {
            None => edge,
            Some(caller) => edge.for_caller(caller),
        });
        let task = tokio::spawn(async move {
            service.observe(request, observer).await;
            drop(permit);
        });
        Ok((messages, AbortOnDrop(task.abort_handle())))
    }

    /// Handles one request message of a LeaseKeepAlive call.
    pub fn renew(&self, message: Bytes) -> ResponseFuture {
        let edge = Arc::clone(&self.edge);
        unary(message, |request| async move { LeaseService(edge).renew(request).await })
    }
}

/// # Errors
/// Internal, as in Go's gRPC.
pub fn decode<M: Message + Default>(message: &Bytes) -> Result<M, Status> {
    M::decode(message.clone())
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

fn unary<Q, A, F>(message: Bytes, service: impl FnOnce(Q) -> F + Send + 'static) -> ResponseFuture
where
    Q: Message + Default,
    A: Message,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    Box::pin(async move {
        let response = service(decode(&message)?);
        drop(message);
        Ok(response.await?.encode_to_vec().into())
    })
}

/// The services' state for one call.
pub struct Access<B> {
    edge: Arc<Edge<B>>,
    /// What the client shows, and what it needs to be.
    login: Option<(Credentials, Need)>,
}

impl<B: Backend> Access<B> {
    /// # Errors
    /// When the client is not who it needs to be.
    pub async fn edge(self) -> Result<Arc<Edge<B>>, Status> {
        let Access { edge, login } = self;
        let Some((credentials, need)) = login else { return Ok(edge) };
        let caller = edge.backend.identify(credentials, need).await?;
        Ok(edge.for_caller(caller))
    }
}

fn range<B: Backend>(access: Access<B>, message: &Bytes) -> Dispatched {
    let request: pb::RangeRequest = match decode(message) {
        Ok(request) => request,
        Err(status) => return Dispatched::Ready(Err(status)),
    };
    if is_large(&request) {
        let task = tokio::spawn(async move { KvService(access.edge().await?).range_at_large(request).await });
        let abort = AbortOnDrop(task.abort_handle());
        let response = async move { task.await.unwrap_or_else(|error| Err(task_failed(&error))) };
        return Dispatched::LargeRange(Box::pin(response), abort);
    }
    // A serializable read waits for nothing. Should a backend wait all the same, it is asked again:
    // a read may be done twice.
    if request.serializable
        && access.login.is_none()
        && let Some(response) = KvService(Arc::clone(&access.edge)).range(request.clone()).now_or_never()
    {
        return Dispatched::Ready(response);
    }
    let response = async move {
        let response = KvService(access.edge().await?).range(request).await?;
        let mut out = BytesMut::new();
        response.encode(&mut out);
        Ok(out.freeze())
    };
    Dispatched::Pending(Box::pin(response))
}

fn task_failed(error: &tokio::task::JoinError) -> Status {
    Status::internal(format!("synod: the request failed: {error}"))
}

/// Whether a read may take long enough to delay other calls of its connection. A task of its own
/// does it then.
fn is_large(request: &pb::RangeRequest) -> bool {
    !request.range_end.is_empty() && !(1..=KEYS_AT_ONCE_MAX).contains(&request.limit)
}

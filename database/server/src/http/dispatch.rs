//! Hands the gRPC requests of an HTTP/2 connection ([`calls`](super::calls)) to the services.
//!
//! The checks that all methods share come before the request message is read: whether the client
//! requires a leader, and whether a learner serves the method.
//!
//! Once the message has arrived, a call takes its permits, waits until its user (the *caller*) is
//! known, and runs its handler. The argument `caller` is `None` if no user has to be found, as
//! while authentication is disabled. Each call is *recorded* in an [`Entry`] of its client's
//! account, for `synod top`, the log of refusals and the audit log ([`crate::accounting`]).

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use synod_api::{Kind, RpcMethod};
use synod_database::auth::Caller;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinHandle};
use tonic::{Code, Status};

use super::counters::MethodCounters;
use super::methods::{self, ResponseFuture, WaitingClient, decode, encode};
use crate::accounting::{Entry, Refusals};
use crate::api::encode::RangeAnswer;
use crate::api::range_pieces::RangeMessage;
use crate::api::{Edge, ElectionService, KvService, LEADERS_MAX, LeaseService, errors, requires_leader};
use crate::member_api::{Credentials, KEYS_AT_ONCE_MAX, MOVE_CLIENT, MemberApi, Pieces};
use crate::proto::etcdserverpb as pb;

/// The most calls that may wait *in line* (for a lock, for leadership or for a scrub) or observe an
/// election. Each takes a task and usually a watch, and may keep them for as long as its client
/// likes.
const LINE_CALLS_MAX: usize = 65_536;
/// The bytes of all large requests that wait for their responses. The node bounds its changes, but
/// a read waits here with its message, and so does any request while the core is busy.
const WAITING_BYTES_MAX: usize = 512 << 20;
/// The size from which a request is large. Smaller requests are bounded only by their number.
const LARGE_REQUEST_BYTES: usize = 4 << 10;

/// Resolves with the user of a call.
pub type CallerFuture = BoxFuture<'static, Result<Caller, Status>>;

/// The response of a unary call that was handed to its service.
pub enum Dispatched {
    /// A read of this member's own state, which needed no waiting. The connection ends the entry
    /// when it knows the size of the encoded response.
    Ready(RangeAnswer, Option<Entry>),
    /// The connection's own task polls the response.
    Pending(ResponseFuture),
    /// A task of its own reads the range.
    LargeRange(BoxFuture<'static, Result<RangeMessage, Status>>, AbortOnDrop),
    /// A task of its own waits, for as long as its client does. Dropping the sender ends the wait.
    InLine(ResponseFuture, oneshot::Sender<()>),
}

/// Ends a task that is no longer awaited.
pub struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The state that all connections share. Each connection has a copy, whose backend knows its
/// client.
pub struct Dispatch<B: MemberApi> {
    pub edge: Arc<Edge<B>>,
    pub counters: Arc<MethodCounters>,
    /// The log of refused connections.
    pub refusals: Arc<Refusals>,
    /// A permit for each of the [`LINE_CALLS_MAX`].
    line_permits: Arc<Semaphore>,
    /// A permit for each of the [`WAITING_BYTES_MAX`].
    pub(super) byte_permits: Arc<Semaphore>,
}

impl<B: MemberApi> Dispatch<B> {
    pub fn new(edge: Arc<Edge<B>>) -> Self {
        Dispatch {
            counters: Arc::new(MethodCounters::new(&edge.metrics)),
            refusals: Arc::default(),
            line_permits: Arc::new(Semaphore::new(LINE_CALLS_MAX)),
            byte_permits: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
            edge,
        }
    }

    /// The copy for the client at an address, with the name in its certificate.
    pub fn for_client(&self, address: IpAddr, name: Option<&str>) -> Self {
        Dispatch {
            edge: Arc::clone(&self.edge).with_backend(self.edge.backend.for_client(address, name)),
            counters: Arc::clone(&self.counters),
            refusals: Arc::clone(&self.refusals),
            line_permits: Arc::clone(&self.line_permits),
            byte_permits: Arc::clone(&self.byte_permits),
        }
    }

    /// Records a call that has failed before its service got it.
    pub fn reject(&self, method: RpcMethod, status: &Status) {
        if let Some(account) = self.edge.backend.account() {
            account.reject(method, status);
        }
    }

    /// Begins the record of a call whose response is a stream.
    pub fn begin_stream(&self, method: RpcMethod, request: &Bytes, caller: Option<Caller>) -> Option<Entry> {
        begin(&self.edge_of(caller), method, request).map(Entry::untimed)
    }

    /// Makes the checks that need no request message, in etcd's order.
    pub fn admit(&self, method: RpcMethod, request: &synod_grpc::Request) -> Result<(), Status> {
        // Before the position: a member that has not joined may not even know that it has a vote.
        if requires_leader(request) && !self.edge.backend.has_joined() {
            return Err(errors::NOT_JOINED.status());
        }
        let position = self.edge.backend.position();
        if position.is_learner && !methods::is_served_by_learners(method) {
            return Err(errors::LEARNER.status());
        }
        let version = request.field("client-api-version");
        if version.is_some_and(|version| std::str::from_utf8(version).is_err()) {
            return Err(errors::INVALID_CLIENT_API_VERSION.status());
        }
        // Such a client is a member of a cluster that follows this one. `shown_cluster` is `Some`
        // while this cluster has a move of its own under way.
        let is_follower = version.is_some_and(|version| version.starts_with(MOVE_CLIENT.as_bytes()));
        if is_follower && self.edge.backend.shown_cluster().is_some() {
            return Err(Status::failed_precondition(
                "synod: this cluster follows another one itself; finish that move first",
            ));
        }
        self.edge.metrics.rpc.count_client(version, method.kind() != Kind::Unary);
        if requires_leader(request) && position.leader.is_none() {
            return Err(errors::NO_LEADER.status());
        }
        Ok(())
    }

    /// Finds the user of a call, and fails if that user may not call the method.
    pub fn identify(&self, method: RpcMethod, credentials: Credentials) -> CallerFuture {
        let backend = Arc::clone(&self.edge.backend);
        Box::pin(async move {
            let status = match methods::identify(&*backend, method, credentials.clone()).await {
                Ok(caller) => return Ok(caller),
                Err(error) => Status::from(error),
            };
            // The user may be known, and only lack the role root. The refusal is then recorded
            // under that user's name.
            let is_denied = status.code() == Code::PermissionDenied;
            let caller = if is_denied { backend.identify_now(credentials).await.ok() } else { None };
            let named = caller.and_then(|caller| backend.for_caller(caller));
            if let Some(account) = named.as_ref().unwrap_or(&backend).account() {
                account.reject(method, &status);
            }
            Err(status)
        })
    }

    /// Waits for the caller, and resolves with the services' state whose backend acts for it.
    fn edge_for(
        &self,
        caller: Option<CallerFuture>,
    ) -> impl Future<Output = Result<Arc<Edge<B>>, Status>> + use<B> {
        let edge = Arc::clone(&self.edge);
        async move {
            match caller {
                None => Ok(edge),
                Some(caller) => Ok(edge.for_caller(caller.await?)),
            }
        }
    }

    /// Calls a method with one request and one response, in the connection's own task.
    pub fn unary(
        &self,
        method: RpcMethod,
        handler: fn(Arc<Edge<B>>, Bytes) -> ResponseFuture,
        message: Bytes,
        caller: Option<CallerFuture>,
    ) -> Result<Dispatched, Status> {
        let permit = self.byte_permit(&message)?;
        let edge = self.edge_for(caller);
        Ok(Dispatched::Pending(Box::pin(async move {
            let _permit = permit;
            let edge = edge.await?;
            recorded(begin_change(&edge, method, &message)?, handler(edge, message)).await
        })))
    }

    /// Calls a method that [earlier versions](methods::is_for_status) of Synod's commands call
    /// without a user. Credentials that name no user are not refused.
    pub fn for_status(&self, method: RpcMethod, message: Bytes, credentials: Credentials) -> Dispatched {
        let edge = Arc::clone(&self.edge);
        Dispatched::Pending(Box::pin(async move {
            let is_user = methods::identify(&*edge.backend, method, credentials).await.is_ok();
            let entry = begin(&edge, method, &message);
            recorded(entry, methods::answer_for_status(edge, method, message, is_user)).await
        }))
    }

    /// Calls a method that may wait for long, in a task of its own. If the client goes away, the
    /// task cleans up before it ends.
    pub fn in_line(
        &self,
        method: RpcMethod,
        handler: fn(Arc<Edge<B>>, Bytes, WaitingClient) -> ResponseFuture,
        message: Bytes,
        deadline: Option<tokio::time::Instant>,
        caller: Option<CallerFuture>,
    ) -> Result<Dispatched, Status> {
        let permits = (self.line_permit()?, self.byte_permit(&message)?);
        let edge = self.edge_for(caller);
        let (client, gone) = oneshot::channel();
        let task = tokio::spawn(async move {
            let _permits = permits;
            let edge = edge.await?;
            let entry = begin_change(&edge, method, &message)?.map(Entry::untimed);
            recorded(entry, handler(edge, message, WaitingClient { gone, deadline })).await
        });
        Ok(Dispatched::InLine(join(task), client))
    }

    /// Reads a range: a large one in a task of its own, and a small one at once if that is
    /// possible.
    pub fn range(&self, message: Bytes, caller: Option<CallerFuture>) -> Result<Dispatched, Status> {
        let permit = self.byte_permit(&message)?;
        let request: pb::RangeRequest = decode(message.clone())?;
        if is_large(&request) {
            let edge = self.edge_for(caller);
            let task = tokio::spawn(async move {
                let _permit = permit;
                let edge = edge.await?;
                let entry = begin(&edge, RpcMethod::Range, &message);
                let response = KvService(edge).range_in_pieces(request).await;
                if let Some(entry) = entry {
                    entry.end_sized(response.as_ref().map(|response| match response {
                        RangeMessage::Whole(whole) => whole.len(),
                        RangeMessage::InPieces { bytes, .. } => *bytes as usize,
                    }));
                }
                response
            });
            let abort = AbortOnDrop(task.abort_handle());
            return Ok(Dispatched::LargeRange(join(task), abort));
        }

        // A serializable read waits for nothing. If a backend waits anyway, the read is repeated
        // below, which does no harm.
        if request.serializable
            && caller.is_none()
            && let Some(response) = KvService(Arc::clone(&self.edge)).range(request.clone()).now_or_never()
        {
            return Ok(Dispatched::Ready(response?, begin(&self.edge, RpcMethod::Range, &message)));
        }

        let edge = self.edge_for(caller);
        Ok(Dispatched::Pending(Box::pin(async move {
            let _permit = permit;
            let service = KvService(edge.await?);
            let entry = begin(&service.0, RpcMethod::Range, &message);
            recorded(entry, service.range(request).map(|response| Ok(response?.to_bytes()))).await
        })))
    }

    /// Reads a range for a RangeStream call. The messages are made as they are taken.
    pub fn range_stream(
        &self,
        message: Bytes,
        caller: Option<Caller>,
    ) -> Result<(Pieces, AbortOnDrop), Status> {
        let permit = self.byte_permit(&message)?;
        let (sender, messages) = mpsc::channel(1);
        let read = KvService(self.edge_of(caller)).range_stream(decode(message)?, sender)?;
        // The task keeps the permit until the range is read.
        let task = tokio::spawn(read.map(move |()| drop(permit)));
        Ok((messages, AbortOnDrop(task.abort_handle())))
    }

    /// As [`Self::edge_for`], for a caller that is known already.
    fn edge_of(&self, caller: Option<Caller>) -> Arc<Edge<B>> {
        caller.map_or_else(|| Arc::clone(&self.edge), |caller| Arc::clone(&self.edge).for_caller(caller))
    }

    /// Observes an election. The messages are made as they are taken.
    pub fn observe(&self, message: Bytes, caller: Option<Caller>) -> Result<(Pieces, AbortOnDrop), Status> {
        let permit = (self.line_permit()?, self.byte_permit(&message)?);
        let request = decode(message)?;
        let (observer, messages) = mpsc::channel(LEADERS_MAX);
        let service = ElectionService(self.edge_of(caller));
        let task = tokio::spawn(async move {
            service.stream_leaders(request, observer).await;
            drop(permit);
        });
        Ok((messages, AbortOnDrop(task.abort_handle())))
    }

    /// Handles one request message of a LeaseKeepAlive call.
    pub fn renew(&self, message: Bytes, credentials: &Credentials) -> ResponseFuture {
        let identify = || self.identify(RpcMethod::LeaseKeepAlive, credentials.clone());
        let edge = self.edge_for(self.edge.backend.is_guarded().then(identify));
        Box::pin(async move {
            let service = LeaseService(edge.await?);
            let entry = begin(&service.0, RpcMethod::LeaseKeepAlive, &message);
            recorded(entry, async { encode(service.renew(decode(message)?).await) }).await
        })
    }

    /// Takes a request's share of [`WAITING_BYTES_MAX`], or fails if too little is left. A small
    /// request needs no share, and gets `None`.
    pub fn byte_permit(&self, message: &Bytes) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if message.len() < LARGE_REQUEST_BYTES {
            return Ok(None);
        }
        let bytes = u32::try_from(message.len().min(WAITING_BYTES_MAX)).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.byte_permits).try_acquire_many_owned(bytes);
        permit.map(Some).map_err(|_| errors::TOO_MANY_REQUESTS.status())
    }

    fn line_permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        Arc::clone(&self.line_permits).try_acquire_owned().map_err(|_| errors::TOO_MANY_REQUESTS.status())
    }
}

/// Begins the record of a call, if the backend keeps any.
fn begin<B: MemberApi>(edge: &Edge<B>, method: RpcMethod, request: &Bytes) -> Option<Entry> {
    edge.backend.account().map(|account| Arc::clone(account).begin(method, request))
}

/// Begins the record of a call that may be a change. It refuses a change while the audit log is
/// required and cannot be written.
fn begin_change<B: MemberApi>(
    edge: &Edge<B>,
    method: RpcMethod,
    request: &Bytes,
) -> Result<Option<Entry>, Status> {
    if let Some(account) = edge.backend.account() {
        account.check_audit(method, request)?;
    }
    Ok(begin(edge, method, request))
}

/// Awaits a response, and ends the call's record with it.
async fn recorded(
    entry: Option<Entry>,
    response: impl Future<Output = Result<Bytes, Status>>,
) -> Result<Bytes, Status> {
    let response = response.await;
    if let Some(entry) = entry {
        entry.end(response.as_ref());
    }
    response
}

/// The result of a task. A panic in the task becomes an internal error of the call.
fn join<T: Send + 'static>(task: JoinHandle<Result<T, Status>>) -> BoxFuture<'static, Result<T, Status>> {
    let failed = |error| Err(Status::internal(format!("synod: the request failed: {error}")));
    Box::pin(task.map(move |joined| joined.unwrap_or_else(failed)))
}

/// Whether a read may take long enough to delay other calls of its connection. A task of its own
/// does it then. A `limit` of 0 means no limit.
fn is_large(request: &pb::RangeRequest) -> bool {
    !request.range_end.is_empty() && !(1..=KEYS_AT_ONCE_MAX).contains(&request.limit)
}

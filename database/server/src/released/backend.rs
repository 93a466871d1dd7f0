//! The former interface between the services and a member; see [`member_api`](crate::member_api).

#![allow(missing_docs, reason = "the items of `member_api` have them")]

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_database::auth::{AuthChange, AuthError, AuthState};
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{
    KeyRange, LeaseId, Operation, RangeCursor, RangePage, RangeRequest, RangeResponse, RangeTotal, Revision,
    StoreError, TxnRequest, TxnResponse, View,
};
use tokio::sync::mpsc;

use crate::metrics::Metrics;
use crate::proto::inspect::RecordRequest;
use crate::proto::shards::{ListRequest, ListResponse};
use crate::proto::summary::Link;

pub use crate::member_api::{
    Alarm, AlarmKind, Applied, Caller, Consistency, Credentials, HashKv, Identity, KEYS_AT_ONCE_MAX,
    LeaseTimeToLive, ListedMember, Member, MembershipAction, MembershipRefusal, Need, Position, Read,
    STREAM_OUTPUTS_MAX, SnapshotFormat, Status, WATCH_CREATIONS_MAX, WatchControl, WatchControls,
    WatchCreate, WatchEnd, WatchId, WatchOutput, WatchStream, shard_map,
};

pub(super) type Pieces = mpsc::Receiver<Result<Bytes, BackendError>>;

/// The return type of an asynchronous method with this value.
macro_rules! future {
    ($value:ty) => { impl Future<Output = Result<$value, BackendError>> + Send };
}

/// A member. Each type that implements this also is a [`MemberApi`](crate::member_api::MemberApi).
#[deprecated(note = "use `member_api::MemberApi`")]
#[allow(unused_variables, reason = "the defaults ignore their arguments")]
pub trait Backend: Send + Sync + 'static {
    fn identity(&self) -> Identity;
    fn position(&self) -> Position;
    fn hold(&self) {}
    fn release(&self) {}
    fn propose(&self, operation: Operation) -> future!(Applied);
    fn range(&self, request: RangeRequest, consistency: Consistency) -> future!(Read<RangeResponse>);
    fn frozen(&self, consistency: Consistency) -> future!(Box<dyn Frozen>);
    fn frozen_range(&self, range: &KeyRange, consistency: Consistency) -> future!(Box<dyn Frozen>) {
        self.frozen(consistency)
    }
    fn read_txn(&self, request: TxnRequest, consistency: Consistency) -> future!(Read<TxnResponse>);
    fn compaction_finished(&self, revision: Revision) -> future!(());
    fn watch_stream(&self) -> WatchStream;
    fn lease_keep_alive(&self, id: LeaseId) -> future!(Option<i64>);
    fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> future!(Option<LeaseTimeToLive>);
    fn leases(&self) -> future!(Vec<LeaseId>);
    fn members(&self, consistency: Consistency) -> future!(Vec<Member>);
    fn change_members(&self, action: MembershipAction) -> future!(Vec<Member>) {
        async { Err(BackendError::Unsupported("a change of the members")) }
    }
    fn status(&self) -> future!(Status);
    fn hash(&self) -> future!(Read<u32>);
    fn hash_kv(&self, revision: Revision) -> future!(HashKv);
    fn observers(&self) -> Vec<u64> {
        Vec::new()
    }
    fn move_leader(&self, target: u64) -> future!(()) {
        async { Err(BackendError::Unsupported("moving the leader")) }
    }
    fn copy(&self) -> Result<Pieces, BackendError> {
        Err(BackendError::Unsupported("a copy of the store"))
    }
    fn snapshot(&self, format: SnapshotFormat) -> Result<Pieces, BackendError> {
        self.copy()
    }
    fn defragment(&self) -> future!(()) {
        async { Err(BackendError::Unsupported("defragmentation")) }
    }
    fn measure(&self, metrics: &Metrics) {}
    fn inspect(&self) -> future!(String) {
        async { Err(BackendError::Unsupported("a description of the member")) }
    }
    fn record(&self, request: &RecordRequest) -> Result<Pieces, BackendError> {
        Err(BackendError::Unsupported("a recording"))
    }
    fn list_shards(&self, request: ListRequest) -> future!(ListResponse) {
        async { Err(BackendError::Unsupported("a list of shards")) }
    }
    fn cut_keys(&self, span: Span, pieces: usize) -> future!(Vec<Bytes>) {
        async { Err(BackendError::Unsupported("cutting a range")) }
    }
    fn plan_shards(&self, plan: shard_map::Plan) -> future!(()) {
        async { Err(BackendError::Unsupported("a plan for shards")) }
    }
    fn is_guarded(&self) -> bool {
        false
    }
    fn identify(&self, credentials: Credentials, need: Need) -> future!(Caller) {
        async { Ok(Caller::Nobody) }
    }
    fn for_caller(&self, caller: Caller) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }
    fn caller(&self) -> Caller {
        Caller::Nobody
    }
    fn check_watch(&self, range: &KeyRange) -> Result<(), BackendError> {
        Ok(())
    }
    fn users(&self) -> future!(Read<Arc<AuthState>>) {
        async { Err(BackendError::Unsupported("a list of users")) }
    }
    fn change_users(&self, change: AuthChange) -> future!(()) {
        async { Err(BackendError::Unsupported("a change of users")) }
    }
    fn hash_password(&self, password: String) -> future!(Bytes) {
        async { Err(BackendError::Unsupported("a password")) }
    }
    fn log_in(&self, name: String, password: String) -> future!(String) {
        async { Err(AuthError::NotEnabled.into()) }
    }
    fn probe(&self, consistency: Consistency) -> future!(()) {
        async move {
            let range = KeyRange::all();
            let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
            self.range(request, consistency).await.map(drop)
        }
    }
    fn count_keys(&self) -> future!(i64) {
        async move {
            let request =
                RangeRequest { range: KeyRange::all(), count_only: true, ..RangeRequest::default() };
            Ok(self.range(request, Consistency::Serializable).await?.response.count)
        }
    }
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> future!(()) {
        async { Err(BackendError::Unsupported("an alarm")) }
    }

    // No release had these. They let a `MemberBackend` serve exactly as its `MemberHandle` does.
    #[doc(hidden)]
    fn identify_now(&self, credentials: Credentials) -> future!(Caller) {
        self.identify(credentials, Need::User)
    }
    #[doc(hidden)]
    fn links(&self) -> Vec<Link> {
        Vec::new()
    }
    #[doc(hidden)]
    fn losses(&self) -> Vec<String> {
        Vec::new()
    }
}

#[deprecated(note = "use `member_api::RangeView`")]
pub trait Frozen: Send + Sync {
    fn revision(&self) -> Revision;
    fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError>;
    fn range_piece(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError>;
    fn fetch_total<'f>(
        &'f self,
        request: &'f RangeRequest,
    ) -> BoxFuture<'f, Result<RangeTotal, BackendError>> {
        Box::pin(async move { Ok(self.range_total(request)?) })
    }
    fn fetch_piece<'f>(
        &'f self,
        request: &'f RangeRequest,
        cursor: &'f RangeCursor,
        bytes_max: usize,
    ) -> BoxFuture<'f, Result<RangePage, BackendError>> {
        Box::pin(async move { Ok(self.range_piece(request, cursor, bytes_max)?) })
    }
}

impl<S: Reader + Send + Sync> Frozen for Arc<View<S>> {
    fn revision(&self) -> Revision {
        View::revision(self)
    }

    fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError> {
        View::range_total(self, request)
    }

    fn range_piece(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError> {
        View::range_page(self, request, cursor, bytes_max)
    }
}

#[deprecated(note = "use `member_api::RequestError`")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackendError {
    #[error("the member knows of no leader")]
    NoLeader,
    #[error("the member is not the leader")]
    NotLeader,
    #[error("the leader changed while the request was under way")]
    LeaderChanged,
    #[error("the request timed out")]
    Timeout,
    #[error("the request timed out, perhaps because the leader failed before")]
    TimeoutLeaderFailed,
    #[error("the request timed out, perhaps because a connection was lost")]
    TimeoutConnectionLost,
    #[error("the member is too far behind or too busy")]
    TooManyRequests,
    #[error("the member is stopping")]
    Stopped,
    #[error("the request is too large for the log")]
    RequestTooLarge,
    #[error("the space quota is used up")]
    NoSpace,
    #[error("replicas differ")]
    Corrupt,
    #[error("too few members are healthy")]
    Unhealthy,
    #[error("a learner does not serve this request")]
    Learner,
    #[error("leadership cannot go to that member")]
    BadLeaderTransferee,
    #[error("the change of the members is refused: {0:?}")]
    Membership(MembershipRefusal),
    #[error(
        "member {0} runs an older version of the program, which does not know changes of the members: upgrade it first"
    )]
    Outdated(String),
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Internal(String),
}

impl From<MembershipRefusal> for BackendError {
    fn from(refusal: MembershipRefusal) -> BackendError {
        BackendError::Membership(refusal)
    }
}

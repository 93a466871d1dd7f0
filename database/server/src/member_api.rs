//! The interface between the API's services and a member, which the services call their *backend*.
//! Keys, leases, watches and users have the store's types. Recordings, links and the list of shards
//! have those of the protocol's messages.
//!
//! Services call it from many tasks at once. A call resolves when the operation has taken effect,
//! or with the reason why it has not. An operation whose call was dropped, as when a client goes
//! away, may still take effect.
//!
//! # Reads
//! A [`Consistency::Linearizable`] read sees every write that any member acknowledged before the
//! read began. A serializable one sees some prefix of the history, and needs no leader. In a
//! divided keyspace both need a member that holds the keys.
//!
//! # Watches
//! [`MemberApi::watch_stream`] opens the stream of one client: controls go in, outputs come out.
//! The service chooses the watch ids, unique within the stream, and refuses what is wrong with the
//! request itself. The backend guarantees the order:
//! - [`WatchOutput::Created`] is a watch's first output, and watches are created in the order of
//!   their requests;
//! - events come by revision, without gaps or repetitions, and all events of one revision and watch
//!   are in one output;
//! - nothing follows [`WatchOutput::Canceled`], after which the id may be used again;
//! - progress at revision r comes after every event up to r of the watches that it is about.
//!
//! While a client does not read, the service takes no outputs. So **the backend must never block on
//! them while it holds anything that others need**. It produces as many as are allowed
//! ([`WatchControls::taken`] reports those that were taken), remembers each watch's position, and
//! continues from history later. The service bounds the controls in progress. Thus a slow client
//! costs at most [`STREAM_OUTPUTS_MAX`] outputs, whose events are shared. Dropping the stream ends
//! its watches.
//!
//! # Users
//! A backend acts for one [`Caller`], and checks that caller's permissions for keys and leases.
//! While [`MemberApi::is_guarded`], each call of a client gets a backend of its own:
//! [`MemberApi::identify`] finds the caller, and [`MemberApi::for_caller`] binds it.

mod backups;
mod diagnosis;
mod error;
mod moves;

use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_database::auth::{AuthError, AuthState, UserChange};
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{
    KeyRange, LeaseId, Operation, Outcome, RangeCursor, RangePage, RangeRequest, RangeResponse, RangeTotal,
    Revision, StoreError, TxnRequest, TxnResponse, View,
};
use tokio::sync::mpsc;

pub use self::backups::BackupApi;
pub use self::diagnosis::DiagnosisApi;
pub use self::error::RequestError;
pub use self::moves::MoveApi;
use crate::accounting::Account;
use crate::metrics::Metrics;
use crate::proto::inspect::RecordRequest;
use crate::proto::load::SizesResponse;
use crate::proto::shards::{ListRequest, ListResponse};
use crate::version::EtcdVersion;

pub use crate::figures::{Identity, Position, Status};
pub use synod_database::auth::Caller;
pub use synod_database::shard_map;
pub use synod_database::watch::{
    STREAM_OUTPUTS_MAX, WatchControl, WatchCreate, WatchEnd, WatchId, WatchOutput,
};
pub use synod_database::{Consistency, ListedMember, MembershipAction, MembershipRefusal};

/// The most keys of a range that is read on the connection's own thread. It delays the connection's
/// other calls by a tolerable time only.
pub const KEYS_AT_ONCE_MAX: i64 = 1_000;
/// Watch creations of one stream that may be in progress.
pub const WATCH_CREATIONS_MAX: usize = 128;
/// A member that calls the source of its move sends this and its cluster id as its
/// `client-api-version`.
pub(crate) const MOVE_CLIENT: &str = "synod-move";

/// A snapshot, a recording or a large response, piece by piece. An error ends it.
pub type Pieces = mpsc::Receiver<Result<Bytes, RequestError>>;

/// What the services ask of a member. The services call such a value their backend.
#[allow(unused_variables, reason = "the defaults ignore their arguments")]
pub trait MemberApi: Send + Sync + 'static {
    /// Never changes while the process runs.
    fn identity(&self) -> Identity;

    /// The member's present state. It is part of every response, so this must be cheap and must not
    /// block.
    fn position(&self) -> Position;

    /// The cluster id and the term that the headers of responses show during a move, in place of
    /// the member's own; `None` if no move is under way.
    #[doc(hidden)]
    fn shown_cluster(&self) -> Option<(u64, u64)> {
        None
    }

    /// Whether [`MemberApi::range_view`] works. It does not while etcd answers all reads.
    #[doc(hidden)]
    fn has_range_views(&self) -> bool {
        true
    }

    /// The member's part in live migrations and standbys, if it has one.
    #[doc(hidden)]
    fn moves(&self) -> Option<&dyn MoveApi> {
        None
    }

    /// A backend for the client at an address, with the name in its certificate; `None` if it does
    /// not tell clients apart.
    #[doc(hidden)]
    fn for_client(&self, address: IpAddr, name: Option<&str>) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// The member's part in continuous backups, if it has one.
    #[doc(hidden)]
    fn backups(&self) -> Option<&dyn BackupApi> {
        None
    }

    /// The member's scrubber, and what the member knows of its own troubles.
    #[doc(hidden)]
    fn diagnosis(&self) -> Option<&dyn DiagnosisApi> {
        None
    }

    /// The account that records this backend's calls; `None` unless it comes from `for_client`.
    #[doc(hidden)]
    fn account(&self) -> Option<&Arc<Account>> {
        None
    }

    /// The sizes of the keys with a prefix in this member's store.
    #[doc(hidden)]
    fn sizes(&self, prefix: Bytes) -> impl Future<Output = Result<SizesResponse, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a count of sizes")) }
    }

    /// Whether the member has had a leader since its start, and has caught up with it. Until then
    /// the lack of a leader says nothing about the cluster.
    fn has_joined(&self) -> bool {
        true
    }

    /// Resolves when the member [has joined](MemberApi::has_joined), or after a few seconds.
    fn wait_to_join(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Checks that the member's revision is not older than one that it has shown to clients before
    /// it restarted. It may wait for a few seconds.
    ///
    /// # Errors
    /// [`RequestError::NotJoined`] if the member cannot tell yet.
    fn check_revision(&self) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Ok(()) }
    }

    /// Allows the backend to batch the calls that follow, until [`MemberApi::release`]. The caller
    /// releases soon, and waits for nothing in between.
    fn hold(&self) {}

    /// Ends [`MemberApi::hold`].
    fn release(&self) {}

    /// Proposes an operation, and resolves once this member has applied it.
    ///
    /// # Errors
    /// [`RequestError::Store`] when the store refused the operation. [`RequestError::NoLeader`],
    /// [`RequestError::TooManyRequests`] and [`RequestError::NoSpace`] when it was not proposed.
    /// After any other error it may still take effect.
    fn propose(&self, operation: Operation) -> impl Future<Output = Result<Applied, RequestError>> + Send;

    /// As [`MemberApi::propose`], for the grant of a lease with an id that no lease has had.
    ///
    /// # Errors
    /// Those of [`MemberApi::propose`].
    fn grant_new_id(
        &self,
        id: LeaseId,
        ttl_seconds: i64,
    ) -> impl Future<Output = Result<Applied, RequestError>> + Send {
        self.propose(Operation::LeaseGrant { id, ttl_seconds })
    }

    /// Reads keys.
    fn range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Read<RangeResponse>, RequestError>> + Send;

    /// A view of the store, for a range that is read piece by piece.
    fn range_view(
        &self,
        range: &KeyRange,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Box<dyn RangeView>, RequestError>> + Send;

    /// Evaluates a transaction that only reads; it needs no entry in the log.
    fn read_txn(
        &self,
        request: TxnRequest,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Read<TxnResponse>, RequestError>> + Send;

    /// Resolves once this member has removed the history below `revision`, whose compaction it has
    /// applied.
    fn compaction_finished(
        &self,
        revision: Revision,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Opens a watch stream.
    fn watch_stream(&self) -> WatchStream;

    /// Renews a lease for its full time to live, and returns that in seconds; `None` if there is no
    /// such lease. Only the leader can do this, so a follower forwards the request.
    fn lease_keep_alive(&self, id: LeaseId)
    -> impl Future<Output = Result<Option<i64>, RequestError>> + Send;

    /// A lease's times, and its keys if `keys` is set; `None` if there is no such lease, or it has
    /// expired.
    fn lease_time_to_live(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> impl Future<Output = Result<Option<LeaseTimeToLive>, RequestError>> + Send;

    /// Every lease; those that expire first come first, as far as this member knows.
    fn leases(&self) -> impl Future<Output = Result<Vec<LeaseId>, RequestError>> + Send;

    /// The members, by ascending id.
    fn members(
        &self,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Vec<Member>, RequestError>> + Send;

    /// Changes the membership, and resolves with all members once this one has applied that.
    ///
    /// # Errors
    /// [`RequestError::Membership`] when the change would be unwise or makes no sense.
    /// [`RequestError::Outdated`] while a member runs a program that does not know such changes.
    fn change_members(
        &self,
        action: MembershipAction,
    ) -> impl Future<Output = Result<Vec<Member>, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a change of the members")) }
    }

    /// This member's sizes and log positions.
    fn status(&self) -> impl Future<Output = Result<Status, RequestError>> + Send;

    /// A hash of this member's keys and leases.
    fn hash(&self) -> impl Future<Output = Result<Read<u32>, RequestError>> + Send;

    /// A hash of all keys up to `revision`; 0 or less for the newest. Members with the same
    /// compacted revision have the same hash.
    fn hash_kv(&self, revision: Revision) -> impl Future<Output = Result<HashKv, RequestError>> + Send;

    /// The version of etcd that the member reports.
    fn etcd_version(&self) -> EtcdVersion {
        EtcdVersion::default()
    }

    /// The ids of the members that answer all requests and have no vote, ascending.
    fn observers(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Sentences for the operator: that this member recovers from a loss of data, and what to do
    /// if the cluster cannot repair itself.
    fn losses(&self) -> Vec<String> {
        Vec::new()
    }

    /// Hands leadership to `target`, and resolves once it leads.
    fn move_leader(&self, target: u64) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("moving the leader")) }
    }

    /// A snapshot of this member's store, piece by piece, made as the pieces are received.
    ///
    /// # Errors
    /// When too many snapshots are in progress, or the store cannot be read.
    fn snapshot(&self, format: SnapshotFormat) -> Result<Pieces, RequestError> {
        Err(RequestError::Unsupported("a copy of the store"))
    }

    /// As [`MemberApi::snapshot`], without the keys of some shards. These are named by their
    /// *ranks*, their positions in the shard map. `planned` is the log index of that map's last
    /// plan.
    ///
    /// # Errors
    /// Also when there has been another plan.
    fn snapshot_without(
        &self,
        format: SnapshotFormat,
        planned: u64,
        ranks: &[usize],
    ) -> Result<Pieces, RequestError> {
        Err(RequestError::Unsupported("a copy of some shards"))
    }

    /// Returns the space of removed data to the file system, and resolves when that is done.
    fn defragment(&self) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("defragmentation")) }
    }

    /// Updates the metrics that are only measured on demand.
    fn measure(&self, metrics: &Metrics) {}

    /// The measurements of the links to the other members.
    fn links(&self) -> Vec<crate::proto::summary::Link> {
        Vec::new()
    }

    /// The member's state as a JSON object, for the pages. It does not wait for a stalled part.
    fn inspect(&self) -> impl Future<Output = Result<String, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a description of the member")) }
    }

    /// Records the member's steps, as encoded responses. Dropping the receiver ends the recording.
    ///
    /// # Errors
    /// [`RequestError::TooManyRequests`] during another recording.
    fn record(&self, request: &RecordRequest) -> Result<Pieces, RequestError> {
        Err(RequestError::Unsupported("a recording"))
    }

    /// The shard map, with this member's figures for each shard.
    fn list_shards(
        &self,
        request: ListRequest,
    ) -> impl Future<Output = Result<ListResponse, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a list of shards")) }
    }

    /// The keys that cut a span into at most `pieces` pieces of about equal size.
    ///
    /// # Errors
    /// [`ShardError::NotHeld`](shard_map::ShardError::NotHeld) if this member lacks keys of it.
    fn cut_keys(
        &self,
        span: Span,
        pieces: usize,
    ) -> impl Future<Output = Result<Vec<Bytes>, RequestError>> + Send {
        async { Err(RequestError::Unsupported("cutting a range")) }
    }

    /// The keys at the `pieces - 1` places that divide the bytes of a span evenly, with
    /// repetitions.
    ///
    /// # Errors
    /// As [`MemberApi::cut_keys`].
    fn sample_keys(
        &self,
        span: Span,
        pieces: usize,
    ) -> impl Future<Output = Result<Vec<Bytes>, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a sample of a range")) }
    }

    /// Sets the mode of the planner if one is given, and returns the mode.
    fn auto_mode(
        &self,
        mode: Option<shard_map::AutoMode>,
    ) -> impl Future<Output = Result<shard_map::AutoMode, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a planner for shards")) }
    }

    /// Gives up the keys of a shard that is lost, and resolves once this member has applied that.
    ///
    /// # Errors
    /// [`ShardError::NotLost`](shard_map::ShardError::NotLost) if a reachable member holds it.
    fn abandon_shard(
        &self,
        order: shard_map::Abandonment,
    ) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("giving up a shard")) }
    }

    /// What operators have decided about members and shards.
    fn intents(
        &self,
        consistency: Consistency,
    ) -> impl Future<Output = Result<shard_map::Intents, RequestError>> + Send {
        async { Err(RequestError::Unsupported("an intent for shards")) }
    }

    /// Changes the [intents](MemberApi::intents), and resolves once this member has applied that.
    ///
    /// # Errors
    /// [`RequestError::Unsupported`] while a member runs a version without them.
    fn change_intents(
        &self,
        change: shard_map::IntentChange,
    ) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("an intent for shards")) }
    }

    /// This member's view of the replicas and of the planner; `None` in an undivided keyspace.
    fn outlook(&self) -> Option<crate::proto::summary::Outlook> {
        None
    }

    /// Proposes a plan for the shards, and resolves once this member has applied it.
    fn plan_shards(&self, plan: shard_map::Plan) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("a plan for shards")) }
    }

    /// Whether calls have to be identified, because authentication is enabled or about to be, or
    /// because the member is new or may be behind, and does not know yet.
    fn is_guarded(&self) -> bool {
        false
    }

    /// Finds the user of a client.
    ///
    /// # Errors
    /// [`RequestError::Auth`] if the user is unknown, or does not meet `need`.
    fn identify(
        &self,
        credentials: Credentials,
        need: Need,
    ) -> impl Future<Output = Result<Caller, RequestError>> + Send {
        async { Ok(Caller::Nobody) }
    }

    /// As [`MemberApi::identify`] for any user, but by the users that the node knows now: it does
    /// not wait to catch up. This is for calls that describe a node that may have no leader.
    ///
    /// # Errors
    /// As [`MemberApi::identify`].
    fn identify_now(
        &self,
        credentials: Credentials,
    ) -> impl Future<Output = Result<Caller, RequestError>> + Send {
        self.identify(credentials, Need::User)
    }

    /// A backend of this node that acts for a caller; `None` if it does not know of users.
    fn for_caller(&self, caller: Caller) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// The caller that this backend acts for.
    fn caller(&self) -> Caller {
        Caller::Nobody
    }

    /// Checks that the caller may watch these keys.
    ///
    /// # Errors
    /// [`RequestError::Auth`] if it may not.
    fn check_watch(&self, range: &KeyRange) -> Result<(), RequestError> {
        Ok(())
    }

    /// Checks that a token that has identified a stream is still valid.
    ///
    /// # Errors
    /// [`RequestError::Auth`] if it has expired.
    fn check_token(&self, token: &Bytes) -> Result<(), RequestError> {
        Ok(())
    }

    /// The users and roles, after all changes that were acknowledged before.
    fn users(&self) -> impl Future<Output = Result<Read<Arc<AuthState>>, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a list of users")) }
    }

    /// Changes users or roles, if the caller may.
    fn change_users(&self, change: UserChange) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("a change of users")) }
    }

    /// The hash of a password, for [`MemberApi::change_users`].
    fn hash_password(&self, password: String) -> impl Future<Output = Result<Bytes, RequestError>> + Send {
        async { Err(RequestError::Unsupported("a password")) }
    }

    /// Exchanges a password for a token.
    fn log_in(
        &self,
        name: String,
        password: String,
    ) -> impl Future<Output = Result<String, RequestError>> + Send {
        async { Err(AuthError::NotEnabled.into()) }
    }

    /// Whether clients can log in with Kerberos tickets.
    fn takes_tickets(&self) -> bool {
        false
    }

    /// Exchanges a Kerberos ticket for a token. `offer` is the value of an `Authorization` field.
    fn negotiate(&self, offer: &str) -> impl Future<Output = Result<Negotiated, RequestError>> + Send {
        async { Err(AuthError::NotEnabled.into()) }
    }

    /// Checks that reads work. It needs no permission, and ignores alarms.
    fn probe(&self, consistency: Consistency) -> impl Future<Output = Result<(), RequestError>> + Send {
        async move {
            let range = KeyRange::all();
            let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
            self.range(request, consistency).await.map(drop)
        }
    }

    /// The number of keys in this member's store, for its metrics. It needs no permission.
    fn count_keys(&self) -> impl Future<Output = Result<i64, RequestError>> + Send {
        async move {
            let request =
                RangeRequest { range: KeyRange::all(), count_only: true, ..RangeRequest::default() };
            Ok(self.range(request, Consistency::Serializable).await?.response.count)
        }
    }

    /// The raised alarms.
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// Raises or lowers an alarm, and resolves once this member has applied that.
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::Unsupported("an alarm")) }
    }
}

/// A view of the store. While it exists, the data that it shows stays on disk and in memory.
///
/// In a divided keyspace it may stand for keys of other members. Then only the methods that fetch
/// succeed.
pub trait RangeView: Send + Sync {
    /// The newest revision.
    fn revision(&self) -> Revision;

    /// As [`View::range_total`].
    ///
    /// # Errors
    /// As [`View::range_total`].
    fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError>;

    /// As [`View::range_piece`].
    ///
    /// # Errors
    /// As [`View::range_piece`].
    fn range_piece(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError>;

    /// As [`RangeView::range_total`], also for keys that other members hold.
    fn fetch_total<'f>(
        &'f self,
        request: &'f RangeRequest,
    ) -> BoxFuture<'f, Result<RangeTotal, RequestError>> {
        Box::pin(async move { Ok(self.range_total(request)?) })
    }

    /// As [`RangeView::range_piece`], also for keys that other members hold.
    fn fetch_piece<'f>(
        &'f self,
        request: &'f RangeRequest,
        cursor: &'f RangeCursor,
        bytes_max: usize,
    ) -> BoxFuture<'f, Result<RangePage, RequestError>> {
        Box::pin(async move { Ok(self.range_piece(request, cursor, bytes_max)?) })
    }
}

impl<S: Reader + Send + Sync> RangeView for Arc<View<S>> {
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

/// A login with a Kerberos ticket (RFC 4559).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Negotiated {
    /// The user that the ticket's principal stands for.
    pub user: String,
    /// A token, as from [`MemberApi::log_in`].
    pub token: String,
    /// The value of `WWW-Authenticate` that proves the member to the client.
    pub reply: String,
}

impl Negotiated {
    /// The name of the scheme in HTTP.
    pub const SCHEME: &str = "Negotiate";
    /// The challenge after a refused offer: SPNEGO's `reject` (RFC 4178, section 4.2.2). The bare
    /// scheme would make some clients, such as Go's gokrb5, try again without end.
    pub const REJECTION: &str = "Negotiate oQcwBaADCgEC";

    /// Whether the value of an `Authorization` field has this scheme.
    pub fn is_offer(field: &str) -> bool {
        field.split_once(' ').is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case(Self::SCHEME))
    }
}

/// The beginning of the text of a [`RequestError::Refused`] that is about a ticket.
pub(crate) const TICKET_REFUSED: &str = "synod: the Kerberos login is refused";

/// A client's proof of its user. A token takes precedence over a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    /// A token from [`MemberApi::log_in`].
    pub token: Option<Bytes>,
    /// The common name in the client's certificate, if certificates identify users.
    pub common_name: Option<Arc<str>>,
}

/// The user that a call needs, besides permissions for its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Any client may call it.
    Nothing,
    /// Any user may call it.
    User,
    /// Only a user with the role `root` may call it.
    Root,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The store's revision right after it.
    pub revision: Revision,
    /// The outcome, of the same kind as the operation.
    pub outcome: Outcome,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read<T> {
    /// The store's newest revision, not the requested one.
    pub revision: Revision,
    /// The result.
    pub response: T,
}

/// The watches of one client's stream.
pub struct WatchStream {
    /// Takes the client's requests.
    pub controls: Box<dyn WatchControls>,
    /// Ends when the member stops.
    pub outputs: mpsc::UnboundedReceiver<WatchOutput>,
}

/// Takes the controls of a watch stream. Dropping it ends the watches.
pub trait WatchControls: Send {
    /// Sends a control without blocking; returns `false` when the member has stopped.
    fn ask(&mut self, control: WatchControl) -> bool;

    /// Reports that an output with events was taken.
    fn taken(&mut self) {}

    /// As [`WatchControls::taken`], with the number of the output's events.
    fn taken_events(&mut self, _events: usize) {
        self.taken();
    }
}

/// A lease's times and keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseTimeToLive {
    /// The time until it expires.
    pub remaining_seconds: i64,
    /// Its full time to live.
    pub granted_seconds: i64,
    /// The attached keys in order, if requested.
    pub keys: Vec<bytes::Bytes>,
}

/// One member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Never 0.
    pub id: u64,
    /// Empty until it has started.
    pub name: String,
    /// Where other members reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it; empty until it has started.
    pub client_urls: Vec<String>,
    /// Whether it is a learner; `false` for an observer.
    pub is_learner: bool,
}

/// A hash of the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashKv {
    /// The store's hash of 64 bits, folded to the 32 of etcd's API.
    pub hash: u32,
    /// The store's newest revision.
    pub revision: Revision,
    /// The newest revision in the hash.
    pub hash_revision: Revision,
    /// The revision at which history was last compacted; 0 if it never was.
    pub compacted: Revision,
}

/// A raised alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// The member that it is about.
    pub member_id: u64,
    /// The trouble that it reports.
    pub kind: AlarmKind,
}

/// The trouble that an alarm reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmKind {
    /// The space quota is used up.
    NoSpace,
    /// Replicas differ.
    Corrupt,
}

/// Which kind of file a snapshot is, and so which tools can restore it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotFormat {
    /// etcd's format, which its own tools restore.
    #[default]
    Etcd,
    /// Synod's format, which takes less time and no extra memory.
    Synod,
}

impl fmt::Display for AlarmKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AlarmKind::NoSpace => "NOSPACE",
            AlarmKind::Corrupt => "CORRUPT",
        })
    }
}

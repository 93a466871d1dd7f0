//! The client of the cluster that this one follows during a [move](synod_database::moving). It
//! decides nothing but which member to ask.
//!
//! [`Etcd`] implements the trait `Source` for both kinds of source: etcd in a live migration, and
//! the primary of a standby. A primary has one further call, the *exchange*, which carries all
//! requests that only a standby makes. The *patience* is the usual timeout of a call.
//!
//! Most calls use one *shared* connection, which prefers the source's leader. A hash and a snapshot
//! open one of their own, which prefers a follower. The *copy* is this cluster's copy of the
//! source's data. A *checked* connection is refused if it leads to another cluster id than the one
//! that the move has recorded.

mod clients;
mod connection;
mod convert;
mod counting;
mod saved_copy;
mod snapshot;
mod spool;
mod watches;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::auth_client::AuthClient;
use synod_api::etcdserverpb::cluster_client::ClusterClient;
use synod_api::etcdserverpb::full_maintenance_client::FullMaintenanceClient as MaintenanceClient;
use synod_api::etcdserverpb::kv_client::KvClient;
use synod_api::etcdserverpb::lease_client::LeaseClient;
use synod_api::moving::moving_client::MovingClient;
use synod_api::moving::{ExchangeRequest, ExchangeResponse};
use synod_database::auth::AuthVersion;
use synod_database::codec::Codec;
use synod_database::move_state::{MoveState, Phase};
use synod_database::moving::{
    Exchange, Executed, MoveError, Primary, Snapshot, Source, SourceHash, SourceStatus,
};
use synod_datadir::MemberConfig;
use synod_storage::mvcc::{
    LeaseId, Operation, Outcome, RangeRequest, RangeResponse, Revision, StoreError, TxnRequest, TxnResponse,
};
use tonic::Code;

use self::connection::{Connection, Connections, Prefer};
pub use self::connection::{Dial, DialError, FollowOptions, Login};
pub use self::saved_copy::SavedFile;
pub use self::spool::FileSpool;
pub use self::watches::pass_on;
use crate::api::errors;
use crate::member_api::{LeaseTimeToLive, Read};

/// Multiples of the usual patience. `LONG` is for a client's request, and `VERY_LONG` for a hash of
/// the whole store or a page of history on a slow link.
const USUAL: u32 = 1;
const LONG: u32 = 3;
const VERY_LONG: u32 = 200;
/// `execute_in_order` stops sending after the patience divided by this.
const SENDING_FRACTION: u32 = 30;
/// The longest wait after each transaction in `execute_in_order`. On a slow link, this time between
/// two transactions keeps their order well enough.
const GAP_MAX: std::time::Duration = std::time::Duration::from_millis(2);

/// Makes a call on a connection, by default the shared one, with a multiple of the usual patience.
macro_rules! call {
    ($etcd:expr, $Client:ident.$method:ident($request:expr)) => {
        call!($etcd, &$etcd.connections.shared_checked().await?, USUAL, $Client.$method($request))
    };
    ($etcd:expr, $connection:expr, $times:expr, $Client:ident.$method:ident($request:expr)) => {{
        let connection: &Arc<Connection> = $connection;
        let mut client = $Client::new(connection.transport()).max_decoding_message_size(usize::MAX);
        let limit = $etcd.connections.patience * $times;
        $etcd
            .connections
            .answer(connection, limit, Box::pin(client.$method($request)))
            .await
            .map(|response| response.into_inner())
    }};
}

/// The client of the source, also if that is a Synod.
pub struct Etcd {
    connections: Connections,
    /// The directory into which the source's snapshots are downloaded.
    directory: PathBuf,
    /// The number of watches that this cluster's leader has at the source: 1 while the source
    /// leads, and otherwise 0.
    own_watches: AtomicI64,
    /// Whether the copy has authentication enabled.
    is_guarded: AtomicBool,
    is_standby: AtomicBool,
    /// The id of the move; 0 until that has begun.
    move_id: AtomicU32,
    /// The highest revision and term in the source's answers.
    seen_revision: AtomicI64,
    seen_term: AtomicU64,
}

impl Etcd {
    pub fn new(options: FollowOptions, config: &MemberConfig) -> Etcd {
        Etcd {
            is_standby: AtomicBool::new(options.is_standby),
            move_id: AtomicU32::new(0),
            connections: Connections::new(options, config),
            directory: config.data_dir.clone(),
            own_watches: AtomicI64::new(0),
            is_guarded: AtomicBool::new(false),
            seen_revision: AtomicI64::new(0),
            seen_term: AtomicU64::new(0),
        }
    }

    pub fn options(&self) -> &FollowOptions {
        &self.connections.options
    }

    /// Takes over a new state of the move. `is_guarded` says whether the copy has authentication
    /// enabled.
    pub fn follow(&self, state: &MoveState, is_guarded: bool) {
        self.is_guarded.store(is_guarded, Ordering::Relaxed);
        if self.connections.cluster_id.swap(state.cluster_id, Ordering::Relaxed) != state.cluster_id {
            // The term of the former source means nothing under the new id.
            self.seen_term.store(0, Ordering::Relaxed);
        }
        self.own_watches.store(state.phase.source_leads().into(), Ordering::Relaxed);
        if state.phase != Phase::Idle {
            self.is_standby.store(state.is_standby, Ordering::Relaxed);
            self.move_id.store(state.id, Ordering::Relaxed);
        }
    }

    pub fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Relaxed)
    }

    /// A request of a standby that changes nothing.
    fn question(&self) -> Exchange {
        Exchange::of(self.move_id.load(Ordering::Relaxed))
    }

    /// Makes an exchange with a primary. `patience` is a multiple of the usual one. The answer
    /// comes with a header like those of etcd's responses.
    async fn exchange_at(
        &self,
        to: &Arc<Connection>,
        patience: u32,
        request: Exchange,
    ) -> Result<(pb::ResponseHeader, Primary), MoveError> {
        let request = ExchangeRequest { exchange: request.to_bytes() };
        let other_version =
            || MoveError::Obstacle("--standby needs a Synod of this version as its primary".to_owned());
        let response =
            call!(self, to, patience, MovingClient.exchange(request)).map_err(|error| match error {
                MoveError::Rejected(code, _) if code == Code::Unimplemented as i32 => other_version(),
                MoveError::Rejected(_, text) => {
                    MoveError::Obstacle(text.trim_start_matches("synod: ").to_owned())
                }
                error => error,
            })?;
        let ExchangeResponse { primary, cluster_id, raft_term } = response;
        let primary = Primary::from_bytes(primary).ok_or_else(other_version)?;
        Ok((pb::ResponseHeader { cluster_id, member_id: 0, revision: primary.revision, raft_term }, primary))
    }

    pub fn seen_revision(&self) -> Revision {
        self.seen_revision.load(Ordering::Relaxed)
    }

    pub fn seen_term(&self) -> u64 {
        self.seen_term.load(Ordering::Relaxed)
    }

    /// Notes the revision and the term of an answer, unless it is from another cluster. Returns the
    /// revision.
    fn see(&self, header: Option<pb::ResponseHeader>) -> Revision {
        let pb::ResponseHeader { cluster_id, revision, raft_term, .. } = header.unwrap_or_default();
        if cluster_id == self.connections.cluster_id.load(Ordering::Relaxed) {
            self.seen_revision.fetch_max(revision, Ordering::Relaxed);
            self.seen_term.fetch_max(raft_term, Ordering::Relaxed);
        }
        revision
    }

    pub async fn range(&self, request: &RangeRequest) -> Result<Read<RangeResponse>, MoveError> {
        let found = call!(
            self,
            &self.connections.shared_checked().await?,
            LONG,
            KvClient.range(convert::range_request(request))
        )?;
        Ok(Read { revision: self.see(found.header), response: convert::range_response(found) })
    }

    pub async fn txn(&self, request: &TxnRequest) -> Result<Read<TxnResponse>, MoveError> {
        // In etcd a transaction with nothing but comparisons is serializable, so the member must be
        // brought up to date first.
        let found =
            call!(self, &self.current_member().await?, LONG, KvClient.txn(convert::txn_request(request)))?;
        Ok(Read { revision: self.see(found.header), response: convert::txn_response(found) })
    }

    /// The state of a lease, with its keys if `keys` is set; `None` if the lease has ended.
    pub async fn time_to_live(&self, id: LeaseId, keys: bool) -> Result<Option<LeaseTimeToLive>, MoveError> {
        let found = call!(self, LeaseClient.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys }))?;
        self.see(found.header);
        let lease = LeaseTimeToLive {
            remaining_seconds: found.ttl,
            granted_seconds: found.granted_ttl,
            keys: found.keys,
        };
        Ok((found.granted_ttl > 0).then_some(lease))
    }

    /// The shared connection, after its member has made a linearizable read.
    pub async fn current_member(&self) -> Result<Arc<Connection>, MoveError> {
        let connection = self.connections.shared_checked().await?;
        self.revision_at(&connection).await?;
        Ok(connection)
    }

    /// Makes a linearizable read at the member of a connection, and returns its revision.
    async fn revision_at(&self, connection: &Arc<Connection>) -> Result<Revision, MoveError> {
        let header = if self.is_standby() {
            // A fenced primary refuses other linearizable reads.
            let (header, _) = self.exchange_at(connection, USUAL, self.question()).await?;
            Some(header)
        } else {
            call!(self, connection, USUAL, KvClient.range(probe(0)))?.header
        };
        if header.is_some_and(|header| header.raft_term > connection.status.raft_term) {
            // There was an election since the connection was opened. The next one goes to the new
            // leader.
            self.connections.forget(connection);
        }
        Ok(self.see(header))
    }

    async fn send(&self, to: &Arc<Connection>, operation: &Operation) -> Result<Executed, MoveError> {
        let (header, outcome) = match *operation {
            Operation::Put(ref request) => {
                let response = call!(self, to, LONG, KvClient.put(convert::put_request(request)))?;
                (response.header, Outcome::Put(convert::put_response(response)))
            }
            Operation::Delete(ref request) => {
                let response =
                    call!(self, to, LONG, KvClient.delete_range(convert::delete_request(request)))?;
                (response.header, Outcome::Delete(convert::delete_response(response)))
            }
            Operation::Txn(ref request) => {
                let response = call!(self, to, LONG, KvClient.txn(convert::txn_request(request)))?;
                (response.header, Outcome::Txn(convert::txn_response(response)))
            }
            Operation::Compact { revision } => {
                let request = pb::CompactionRequest { revision, physical: false };
                let response = call!(self, to, LONG, KvClient.compact(request))?;
                (response.header, Outcome::Compact)
            }
            Operation::LeaseGrant { id, ttl_seconds: ttl } => {
                let response =
                    call!(self, to, LONG, LeaseClient.lease_grant(pb::LeaseGrantRequest { ttl, id }))?;
                (response.header, Outcome::LeaseGrant { id: response.id, ttl_seconds: response.ttl })
            }
            Operation::LeaseRevoke { id } => {
                let response =
                    call!(self, to, LONG, LeaseClient.lease_revoke(pb::LeaseRevokeRequest { id }))?;
                (response.header, Outcome::LeaseRevoke)
            }
        };
        Ok(Executed { revision: self.see(header), outcome })
    }

    /// Infers the state of authentication from the source's list of users. `None` if it has users,
    /// unless it turns out to have enabled authentication while the copy has not.
    async fn infer_users_version(&self) -> Result<Option<AuthVersion>, MoveError> {
        let users = call!(self, AuthClient.user_list(pb::AuthUserListRequest {}))?.users;
        if users.is_empty() {
            return Ok(Some(AuthVersion::default()));
        }
        if self.is_guarded.load(Ordering::Relaxed) {
            return Ok(None);
        }
        // Only a login shows that authentication was enabled. An empty one fails in any case, but
        // with this error only if it is enabled.
        let login = call!(self, AuthClient.authenticate(pb::AuthenticateRequest::default()));
        let enabled = login.is_err_and(|error| error.to_string().contains(errors::AUTH_FAILED.text));
        Ok(enabled.then_some(AuthVersion { enabled, revision: 0 }))
    }
}

impl Source for Etcd {
    type History = snapshot::History;
    type Watch = watches::Feed;

    async fn connect(&self) -> Result<(), MoveError> {
        self.connections.shared_checked().await.map(drop)
    }

    async fn status(&self) -> Result<SourceStatus, MoveError> {
        let status = call!(
            self,
            &self.connections.shared_unchecked().await?,
            USUAL,
            MaintenanceClient.status(pb::StatusRequest {})
        )?;
        let pb::ResponseHeader { cluster_id, revision, .. } = status.header.unwrap_or_default();
        Ok(SourceStatus {
            cluster_id,
            term: status.raft_term,
            revision,
            has_alarms: !status.errors.is_empty(),
        })
    }

    async fn revision(&self) -> Result<Revision, MoveError> {
        match self.revision_at(&self.connections.shared_checked().await?).await {
            // The connection or its token may have ended while it was not used.
            Err(error) if error.is_unsent() => {
                self.revision_at(&self.connections.shared_checked().await?).await
            }
            result => result,
        }
    }

    async fn is_compacted(&self, revision: Revision) -> Result<bool, MoveError> {
        match call!(self, KvClient.range(probe(revision))) {
            // A revision in the future has this code too, so the text decides.
            Err(MoveError::Rejected(code, text)) if code == Code::OutOfRange as i32 => {
                Ok(text == errors::COMPACTED.text)
            }
            result => result.map(|_| false),
        }
    }

    async fn execute(&self, operation: &Operation) -> Result<Executed, MoveError> {
        self.send(&self.connections.shared_if_open()?, operation).await.map_err(as_store_error)
    }

    /// etcd reorders the calls that it reads together, so there is a wait after each *group*, a run
    /// of equal transactions. The wait ends with the group's first answer, or after [`GAP_MAX`] for
    /// each transaction in it.
    ///
    /// After a single transaction, the answer to a serializable read ends it too. That read keeps
    /// two calls apart, and is quick because it needs no sync. It would overtake part of a larger
    /// group, so it is not used there.
    async fn execute_in_order(&self, operations: &[Operation]) -> Vec<Result<Executed, MoveError>> {
        let to = match self.connections.shared_if_open() {
            Ok(connection) => connection,
            Err(error) => return vec![Err(error)],
        };
        let mut sent = FuturesOrdered::new();
        let mut results = Vec::new();
        // No further group is sent after this time. The caller gets fewer results then.
        let deadline = tokio::time::Instant::now() + self.connections.patience / SENDING_FRACTION;
        let quick_read = || async {
            call!(self, &to, USUAL, KvClient.range(pb::RangeRequest { serializable: true, ..probe(0) }))
        };
        // A read is sent only when it is polled, which is in the wait after a single transaction.
        let mut separator = std::pin::pin!(quick_read());
        'sending: for group in operations.chunk_by(PartialEq::eq) {
            // The number of transactions before this group, and so the position of its first
            // result.
            let group_start = results.len() + sent.len();
            for operation in group {
                sent.push_back(self.send(&to, operation));
            }
            let is_last_group = group_start + group.len() == operations.len();
            if is_last_group {
                break;
            }

            // The wait after the group. Results come in the order of sending, so those of earlier
            // groups may come first.
            let until = tokio::time::Instant::now() + GAP_MAX * group.len() as u32;
            while results.len() <= group_start {
                tokio::select! {
                    biased;
                    Some(result) = sent.next() => results.push(result),
                    _ = &mut separator, if group.len() == 1 => {
                        separator.set(quick_read());
                        break;
                    }
                    () = tokio::time::sleep_until(until) => break,
                }
                // A result has come. If it has failed or changed nothing, the comparisons of the
                // later groups would fail too.
                let has_changed = matches!(results.last(), Some(Ok(executed)) if executed.branch().is_some());
                if !has_changed {
                    break 'sending;
                }
            }
            let is_past_deadline = !deadline.elapsed().is_zero();
            if is_past_deadline {
                break;
            }
        }
        results.extend(sent.collect::<Vec<_>>().await);
        results
    }

    async fn leases(&self) -> Result<BTreeSet<LeaseId>, MoveError> {
        let found = call!(
            self,
            &self.current_member().await?,
            USUAL,
            LeaseClient.lease_leases(pb::LeaseLeasesRequest {})
        )?;
        Ok(found.leases.into_iter().map(|lease| lease.id).collect())
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<(i64, Vec<Bytes>)>, MoveError> {
        let with_keys = true;
        Ok(self.time_to_live(id, with_keys).await?.map(|lease| (lease.granted_seconds, lease.keys)))
    }

    async fn lease_seconds(&self, id: LeaseId) -> Result<Option<i64>, MoveError> {
        let with_keys = false;
        Ok(self.time_to_live(id, with_keys).await?.map(|lease| lease.granted_seconds))
    }

    async fn renew(&self, ids: &[LeaseId]) -> Result<Vec<Option<i64>>, MoveError> {
        let requests: Vec<_> = ids.iter().map(|id| pb::LeaseKeepAliveRequest { id: *id }).collect();
        let connections = &self.connections;
        let connection = &connections.shared_checked().await?;
        let mut stream = call!(
            self,
            connection,
            USUAL,
            LeaseClient.lease_keep_alive(futures_util::stream::iter(requests))
        )?;
        let mut seconds = Vec::with_capacity(ids.len());
        while let Some(response) =
            connections.answer(connection, connections.patience, stream.message()).await?
        {
            self.see(response.header);
            seconds.push((response.ttl > 0).then_some(response.ttl));
        }
        if seconds.len() != ids.len() {
            return Err(MoveError::Unavailable("etcd has not answered all renewals".to_owned()));
        }
        Ok(seconds)
    }

    async fn alarms(&self) -> Result<Vec<u64>, MoveError> {
        let alarms = call!(self, MaintenanceClient.alarm(pb::AlarmRequest::default()))?.alarms;
        Ok(alarms.into_iter().map(|alarm| alarm.member_id).collect())
    }

    async fn set_fence(&self, member_id: u64, is_raised: bool) -> Result<(), MoveError> {
        let action = if is_raised { AlarmAction::Activate } else { AlarmAction::Deactivate };
        let request =
            pb::AlarmRequest { action: action.into(), member_id, alarm: pb::AlarmType::Corrupt.into() };
        call!(self, MaintenanceClient.alarm(request)).map(drop)
    }

    async fn hash(&self) -> Result<SourceHash, MoveError> {
        // A member's writes wait while it hashes. At a follower, that delays none of this cluster's
        // requests, which go to the leader.
        let follower = &self.connections.open(Prefer::Follower).await?;
        if self.is_standby() {
            let mut request = self.question();
            request.wants_hash = true;
            let (header, Primary { hash, revision, compacted, .. }) =
                self.exchange_at(follower, VERY_LONG, request).await?;
            return Ok(SourceHash { cluster_id: header.cluster_id, hash, revision, compacted });
        }
        // This read only brings the follower up to date.
        self.revision_at(follower).await?;
        let found =
            call!(self, follower, VERY_LONG, MaintenanceClient.hash_kv(pb::HashKvRequest { revision: 0 }))?;
        let pb::ResponseHeader { cluster_id, revision, .. } = found.header.unwrap_or_default();
        // Older versions of etcd leave `hash_revision` out.
        let revision = if found.hash_revision > 0 { found.hash_revision } else { revision };
        Ok(SourceHash { cluster_id, hash: found.hash, revision, compacted: found.compact_revision.max(0) })
    }

    async fn users_version(&self) -> Result<Option<AuthVersion>, MoveError> {
        match call!(self, AuthClient.auth_status(pb::AuthStatusRequest {})) {
            // etcd 3.4 lacks this method.
            Err(MoveError::Rejected(code, _)) if code == Code::Unimplemented as i32 => {
                self.infer_users_version().await
            }
            found => {
                found.map(|found| Some(AuthVersion { enabled: found.enabled, revision: found.auth_revision }))
            }
        }
    }

    async fn snapshot(&self) -> Result<Snapshot<Self::History>, MoveError> {
        let follower = self.connections.open(Prefer::Follower).await?;
        self.connections.check(&follower)?;
        self.revision_at(&follower).await?;
        snapshot::download(&self.connections, follower, self.directory.clone()).await
    }

    async fn watch(&self, from: Revision) -> Result<Self::Watch, MoveError> {
        let connection = self.current_member().await?;
        let feed = watches::Feed::open(connection.separate().await?, from, self.is_standby());
        self.connections.answer(&connection, self.connections.patience, feed).await
    }

    async fn exchange(&self, request: Exchange) -> Result<Primary, MoveError> {
        let patience = if request.wants_history() {
            VERY_LONG
        } else if request.has_steps() {
            LONG
        } else {
            USUAL
        };
        // A *sign of life* only shows that this standby leads, so it may go to any cluster at the
        // address. A primary that was restored has another id, and must learn of its standby all
        // the same.
        let to = if request.is_sign_of_life() {
            self.connections.shared_unchecked().await?
        } else {
            self.connections.shared_checked().await?
        };
        let (_, primary) = self.exchange_at(&to, patience, request).await?;
        Ok(primary)
    }

    /// The signs that the source still has other clients than this cluster, as lines for the
    /// operator. They come from its members' metrics, which also count this cluster's own watch.
    async fn other_clients(&self) -> Result<Vec<String>, MoveError> {
        let named = &self.options().members;
        let mut lines = Vec::new();
        let all = call!(self, ClusterClient.member_list(pb::MemberListRequest::default()))?.members.len();
        if all > named.len() {
            lines.push(format!("--follow names only {} of etcd's {all} members", named.len()));
        }

        let observations: Vec<_> =
            named.iter().map(|member| clients::observe(&**member, &self.connections.version)).collect();
        let found = try_join_all(observations).await?;
        let own = self.own_watches.load(Ordering::Relaxed);
        // Some versions of etcd leave streams out of their metrics. This cluster's watch may be one
        // of those, so then it explains none of the counted ones.
        let own_counted = if found.iter().any(|traffic| traffic.misses_streams) { 0 } else { own };
        let watches: i64 = found.iter().map(|traffic| traffic.all_watches).sum();
        let has_foreign_watches = watches > own_counted;
        for (member, traffic) in named.iter().zip(found) {
            lines.extend(traffic.lines);
            if has_foreign_watches && traffic.doubtful_watches > 0 {
                let name = member.name();
                let remark = if own > 0 { ", of which one may be Synod's" } else { "" };
                lines.push(format!("{name}: open watch streams: {}{remark}", traffic.doubtful_watches));
            }
        }
        Ok(lines)
    }
}

/// Turns the source's refusals that callers act on into errors of the store. They are recognized by
/// their texts, which have no numbers, so the numbers in the result mean nothing.
fn as_store_error(error: MoveError) -> MoveError {
    let compacted = StoreError::Compacted { requested: 1, compacted: 1 };
    let text = error.to_string();
    for known in [compacted, StoreError::LeaseNotFound(0), StoreError::LeaseExists(0)] {
        if errors::store_status(known.clone()).message() == text {
            return MoveError::Store(known);
        }
    }
    error
}

/// The cheapest read: a linearizable one if `revision` is 0, or else a serializable one at that
/// revision.
fn probe(revision: Revision) -> pb::RangeRequest {
    pb::RangeRequest {
        key: "\0".into(),
        count_only: true,
        revision,
        serializable: revision > 0,
        ..Default::default()
    }
}

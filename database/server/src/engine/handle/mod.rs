//! A member's side of the API: [`MemberApi`] on top of the *core*, the thread that steps the node,
//! and the store.
//!
//! Changes go to the core. Reads wait for the core only if they must be linearizable, and are done
//! by the caller, on the view of the store that was published last. If that view lacks some of
//! their keys, the replica gathers the answer.
//!
//! During a move, another cluster (the *source*) may have to answer, and this cluster's keys are a
//! *copy* of the source's. A method whose name ends with `_in_move` chooses between the two
//! clusters. One that ends with `_here` acts in this cluster.

mod alarms;
mod auth;
mod backups;
mod calls;
mod commands;
mod description;
mod diagnosis;
mod gather;
mod joining;
mod leadership;
mod leases;
mod members;
mod move_host;
mod moving;
mod pages;
mod primary;
mod reads;
mod recovery;
mod repair_wait;
mod shards;
mod sizes;
mod snapshots;
mod sums;
mod watches;

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use synod_database::auth::{AuthError, AuthState, Caller, Rights, UserChange};
use synod_database::change::Change;
use synod_database::moving::front::IdOrigin;
use synod_database::node::{Command, Refusal, Reply};
use synod_database::query::fold_hash as fold;
use synod_database::shard_map::{Abandonment, AutoMode, IntentChange, Intents, Plan, ShardChange};
use synod_database::{MemberChange, MembershipAction, Query};
use synod_datadir::{MemberConfig, StoreView};
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{
    KeyRange, LeaseId, Operation, RangeRequest, RangeResponse, Revision, StoreError, TxnRequest, TxnResponse,
};
use synod_transport::Transport;

use self::calls::{Call, MeasuredRange};
use self::gather::GatheredRange;
pub(crate) use self::move_host::MoveHost;
pub(crate) use self::reads::{ReadCost, read_view};
pub use self::snapshots::hash_file;
pub use self::sums::answer_questions;
use super::auth::AuthOptions;
use super::background;
use super::inspect::Words;
use super::state::Shared;
use super::state::clients::ClientResponse;
use super::state::inputs::CoreInput;
use super::state::shards::HeldView;
use crate::accounting::Account;
use crate::member_api::{
    Alarm, AlarmKind, Applied, BackupApi, Consistency, Credentials, DiagnosisApi, HashKv, Identity,
    LeaseTimeToLive, Member, MemberApi, MoveApi, Need, Pieces, Position, RangeView, Read, RequestError,
    SnapshotFormat, Status, WatchStream,
};
use crate::metrics::{Metrics, signed};
use crate::proto::inspect::RecordRequest;
use crate::proto::load::SizesResponse;
use crate::proto::shards::{ListRequest, ListResponse};
use crate::version::EtcdVersion;

/// The least size that the status reports.
const EMPTY_STORE_BYTES: u64 = 4_096;
/// How long a defragmentation waits for the removal of compacted history.
const SWEEP_TIME_MAX: Duration = Duration::from_secs(60);

/// A handle to a running member.
#[derive(Clone)]
pub struct MemberHandle {
    /// The caller that this handle acts for.
    pub(crate) caller: Caller,
    /// The account of its client, if it serves a connection.
    account: Option<Arc<Account>>,
    pub(crate) auth: Arc<AuthOptions>,
    pub(crate) config: Arc<MemberConfig>,
    pub(crate) shared: Arc<Shared>,
    /// Weak, so that connections that are still served do not keep the peer port after the member's
    /// end.
    pub(crate) transport: Weak<Transport>,
}

impl MemberHandle {
    /// The handle for the member's own purposes, which may do everything.
    pub(crate) fn for_member(
        config: Arc<MemberConfig>,
        shared: Arc<Shared>,
        transport: Weak<Transport>,
    ) -> MemberHandle {
        MemberHandle {
            caller: Caller::Member,
            account: None,
            auth: Arc::default(),
            config,
            shared,
            transport,
        }
    }

    /// The handle for anonymous clients.
    pub fn for_clients(self, auth: AuthOptions) -> MemberHandle {
        self.shared.auth.set_token_ttl(auth.token_ttl);
        MemberHandle { caller: Caller::Nobody, auth: Arc::new(auth), ..self }
    }

    /// Begins the [`Call`] that measures and records a request. For a request of the member itself,
    /// that does nothing.
    fn begin_call<S: Deref<Target = Shared>>(&self, shared: S, begin: impl FnOnce(S) -> Call<S>) -> Call<S> {
        if self.caller == Caller::Member {
            Call::ignored(shared)
        } else {
            begin(shared).of(self.account.clone())
        }
    }

    /// Resolves when the member answers linearizable reads, or has stopped.
    pub async fn ready(&self) {
        // A reply is a refusal, so the read is tried again. Success is `ReadAllowed`.
        while let Some(ClientResponse::Reply(_)) = self.ask(read_index()).await {}
    }

    /// Whether authentication is enabled or about to be, as far as this member knows.
    pub fn has_users(&self) -> bool {
        self.shared.auth.is_guarded()
    }

    /// Resolves when the member has stopped, and takes no more steps.
    pub async fn stopped(&self) {
        self.shared.clients.closed().await;
    }

    /// Waits until the published view is as fresh as `consistency` demands.
    pub(crate) async fn wait_for(&self, consistency: Consistency) -> Result<(), RequestError> {
        if consistency == Consistency::Serializable {
            return Ok(());
        }
        if self.shared.recovery.is_recovering() {
            // A recovery may take long, so the clients should go to another member at once.
            return Err(RequestError::NotJoined);
        }
        // A successful read also shows that this member is up to date, unless it has lost its
        // leader or was paused meanwhile. Either begins a new epoch.
        let epoch = self.shared.freshness.epoch();
        match self.ask(read_index()).await {
            Some(ClientResponse::ReadAllowed) => {
                self.shared.freshness.confirm(epoch);
                Ok(())
            }
            Some(ClientResponse::Reply(Reply::Refused(refusal))) => {
                self.shared.metrics.read_indexes_failed.inc();
                if matches!(refusal, Refusal::TimedOut { .. }) {
                    self.shared.metrics.slow_read_indexes.inc();
                }
                Err(refused(refusal))
            }
            Some(ClientResponse::Reply(_)) => Err(unexpected_reply()),
            None => Err(RequestError::Stopped),
        }
    }

    /// A view of the store that is as fresh as `consistency` demands.
    async fn view(&self, consistency: Consistency) -> Result<Arc<StoreView>, RequestError> {
        self.wait_for(consistency).await?;
        Ok(self.shared.view()?)
    }

    /// The view for a client's read, if `check` finds that the caller's rights permit the read. An
    /// error ends `call`.
    async fn view_for<S: Deref<Target = Shared>>(
        &self,
        call: &mut Call<S>,
        consistency: Consistency,
        check: impl FnOnce(Rights<'_>) -> Result<(), AuthError>,
    ) -> Result<HeldView, RequestError> {
        let view = self.wait_for(consistency).await.and_then(|()| {
            call.has_view();
            if consistency == Consistency::Linearizable {
                self.check_fence()?;
            }
            let held = self.shared.held_view()?;
            self.check_copy(&held.view)?;
            self.permit(&held.view, check)?;
            Ok(held)
        });
        view.inspect_err(|error| call.end_read(Err(error)))
    }

    /// Reads the store, where that needs no permission for keys.
    async fn read<T: Send + 'static>(
        &self,
        consistency: Consistency,
        cost: ReadCost,
        read: impl FnOnce(&StoreView) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<Read<T>, RequestError> {
        read_view(self.view(consistency).await?, cost, read).await
    }
}

impl MemberApi for MemberHandle {
    fn identity(&self) -> Identity {
        Identity { cluster_id: self.config.cluster_id, member_id: self.config.member_id }
    }

    fn position(&self) -> Position {
        let raft = self.shared.raft_status();
        // Without a usable copy the source answers reads, so clients have seen its revisions.
        let at_source = if self.shared.moving.lacks_copy() { self.source().seen_revision() } else { 0 };
        Position {
            revision: self.shared.store.revision().max(at_source),
            term: raft.term,
            leader: raft.leader.map(|leader| leader.0),
            is_learner: raft.lacks_vote && self.shared.members.is_learner(),
        }
    }

    fn shown_cluster(&self) -> Option<(u64, u64)> {
        if !self.shared.moving.is_active() {
            return None;
        }
        let state = self.shared.moving.state.borrow();
        // A client may know the term of a new leader of etcd before the log does.
        let term = state.term.max(self.source().seen_term());
        // Before the move's first phase, its state does not have the source's id.
        let cluster_id = if state.epoch > 0 { state.cluster_id } else { self.config.cluster_id };
        Some((cluster_id, term))
    }

    fn has_range_views(&self) -> bool {
        !self.shared.moving.lacks_copy()
    }

    fn moves(&self) -> Option<&dyn MoveApi> {
        Some(self)
    }

    fn has_joined(&self) -> bool {
        self.shared.freshness.was_confirmed()
    }

    async fn wait_to_join(&self) {
        self.wait_unless_recovering().await;
    }

    async fn check_revision(&self) -> Result<(), RequestError> {
        self.vouch_for_revision().await
    }

    fn hold(&self) {
        self.shared.batcher.hold();
    }

    fn release(&self) {
        let inputs = self.shared.batcher.release();
        if !inputs.is_empty() {
            self.shared.submit_batched(inputs);
        }
    }

    fn propose(&self, operation: Operation) -> impl Future<Output = Result<Applied, RequestError>> + Send {
        if self.shared.moving.is_active() {
            self.propose_in_move(operation, IdOrigin::Client).left_future()
        } else {
            self.propose_here(operation).right_future()
        }
    }

    async fn grant_new_id(&self, id: LeaseId, ttl_seconds: i64) -> Result<Applied, RequestError> {
        let operation = Operation::LeaseGrant { id, ttl_seconds };
        if self.shared.moving.is_active() {
            self.propose_in_move(operation, IdOrigin::Member).await
        } else {
            self.propose_here(operation).await
        }
    }

    async fn range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Read<RangeResponse>, RequestError> {
        self.read_range(request, consistency).await
    }

    async fn range_view(
        &self,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<Box<dyn RangeView>, RequestError> {
        self.shared.alarms.check_read()?;
        let asks_source = self.shared.moving.is_active() && consistency == Consistency::Linearizable;
        // The copy has ceased to be usable since the caller checked `has_range_views`. A client
        // tries again after this error.
        if asks_source && !self.wait_for_source().await? {
            return Err(RequestError::LeaderChanged);
        }
        let mut call =
            self.begin_call(Arc::clone(&self.shared), |shared| Call::range(shared, range, consistency));
        let held = self.view_for(&mut call, consistency, |rights| rights.read(range)).await?;
        self.shared.metrics.ranges.inc();
        if held.holds(range) {
            return Ok(Box::new(MeasuredRange::new(held.view, call, Arc::clone(&self.shared))));
        }
        self.shared.metrics.passed_on.inc();
        Ok(Box::new(GatheredRange::new(self.clone(), held.view.revision(), consistency, call).await?))
    }

    async fn read_txn(
        &self,
        request: TxnRequest,
        consistency: Consistency,
    ) -> Result<Read<TxnResponse>, RequestError> {
        self.read_transaction(request, consistency).await
    }

    async fn compaction_finished(&self, revision: Revision) -> Result<(), RequestError> {
        self.command(Command::AwaitCompaction(revision)).await.map(drop)
    }

    fn watch_stream(&self) -> WatchStream {
        let stream = watches::open(&self.shared);
        // A member whose keys are corrupt ends all streams, and so the new one too.
        if self.shared.alarms.facts().refuses_watches() {
            self.shared.clients.end_watches();
        }
        // The stream is registered before this check. So if the copy becomes stale just after it,
        // the stream ends with all others.
        if self.shared.moving.lacks_copy() { self.watch_at_source() } else { stream }
    }

    async fn lease_keep_alive(&self, id: LeaseId) -> Result<Option<i64>, RequestError> {
        self.check_fence()?;
        if self.is_restricted() {
            // Boxed, so that it does not enlarge the future of every renewal.
            Box::pin(self.permit_renewal(id)).await?;
        }
        if self.shared.moving.is_active() { self.renew_in_move(id).await } else { self.renew_here(id).await }
    }

    async fn lease_time_to_live(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Result<Option<LeaseTimeToLive>, RequestError> {
        self.check_fence()?;
        if self.shared.moving.is_active() {
            self.time_to_live_in_move(id, keys).await
        } else {
            self.time_to_live_here(id, keys).await
        }
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() { self.leases_in_move().await } else { self.list_leases().await }
    }

    async fn members(&self, consistency: Consistency) -> Result<Vec<Member>, RequestError> {
        self.wait_for(consistency).await?;
        Ok(self.shared.members.state().all(&self.config))
    }

    async fn change_members(&self, action: MembershipAction) -> Result<Vec<Member>, RequestError> {
        self.check_users_are_known()?;
        self.change_list(action).await
    }

    async fn status(&self) -> Result<Status, RequestError> {
        let raft = self.shared.raft_status();
        // Tools divide by the size, and an empty etcd has a few pages too.
        let store_bytes = self.shared.store.size_bytes().max(EMPTY_STORE_BYTES);
        Ok(Status {
            committed_index: raft.committed,
            applied_index: raft.applied,
            store_bytes,
            store_bytes_in_use: store_bytes,
            quota_bytes: self.config.quota_bytes,
        })
    }

    async fn hash(&self) -> Result<Read<u32>, RequestError> {
        let began = Instant::now();
        let hash = self
            .read(Consistency::Serializable, ReadCost::Slow, |view| view.hash_content().map(fold))
            .await?;
        self.shared.metrics.hash_seconds.observe(began.elapsed().as_secs_f64());
        Ok(hash)
    }

    async fn hash_kv(&self, revision: Revision) -> Result<HashKv, RequestError> {
        // In etcd, the hash of a revision stays the same when history is compacted at that
        // revision. So this member repeats the hash that it has answered before, if any.
        if revision == self.shared.store.compacted()
            && let Some(hash) = self.shared.hashes.before_compaction(revision)
        {
            return Ok(HashKv { revision: self.shared.store.revision(), ..hash });
        }
        let began = Instant::now();
        let read = match self.shared.held_view()? {
            HeldView { view, held: None } => {
                read_view(view, ReadCost::Slow, move |view| view.hash_kv(revision)).await?
            }
            _ => self.hash_all_shards(revision).await?,
        };
        self.shared.metrics.hash_kv_seconds.observe(began.elapsed().as_secs_f64());
        let found = read.response;
        let hash = HashKv {
            hash: fold(found.hash),
            revision: read.revision,
            hash_revision: found.revision,
            compacted: found.compacted,
        };
        if revision > 0 {
            self.shared.hashes.add(hash);
        }
        Ok(hash)
    }

    fn snapshot(&self, format: SnapshotFormat) -> Result<Pieces, RequestError> {
        self.begin_snapshot(format, None)
    }

    fn snapshot_without(
        &self,
        format: SnapshotFormat,
        planned: u64,
        ranks: &[usize],
    ) -> Result<Pieces, RequestError> {
        self.begin_snapshot(format, Some((planned, ranks)))
    }

    async fn defragment(&self) -> Result<(), RequestError> {
        // Scripts compact, defragment and disarm the alarm, and then expect room. If the sweep
        // takes too long, the defragmentation only frees less.
        let swept = self.compaction_finished(self.shared.store.compacted());
        let _ = tokio::time::timeout(SWEEP_TIME_MAX, swept).await;

        // Defragmentations run one after another. A second one then finds little to do.
        let permit = Arc::clone(&self.shared.store.defragmentation).acquire_owned().await;
        let permit = permit.map_err(|_| RequestError::Stopped)?;
        let metrics = Arc::clone(&self.shared.metrics);
        let work = self.shared.store.defragmentation_with(permit, metrics, &self.config.data_dir);
        let Some(result) = background::run("synod-defrag", work).await? else {
            return Err(RequestError::Internal("defragmentation failed".to_owned()));
        };
        result.map_err(|error| RequestError::Internal(error.to_string()))
    }

    fn measure(&self, metrics: &Metrics) {
        let compacted = self.shared.store.compacted();
        metrics.compact_revision.set(if compacted == 0 { -1 } else { compacted });
        let store = &self.shared.store;
        metrics.engine_bytes.set(signed(store.views.size_bytes().max(store.space.files_bytes())));
        metrics.engine_live_bytes.set(signed(self.shared.store.views.live_bytes()));
        // Format 4 keeps large values in files of their own.
        metrics.store_format.set(if self.shared.store.views.separates_values() { 4 } else { 3 });
        metrics.store_converting.set(i64::from(self.shared.store.views.is_converting()));
        metrics.auth_revision.set(signed(self.shared.auth.state().version().revision));
        metrics.log_kept.set(signed(self.shared.raft_status().kept_entries));
        metrics.pending_events.set(signed(self.shared.watch_backlogs.total()));
        if let Some(transport) = self.transport.upgrade() {
            metrics.observe_peers(self.config.member_id, &transport.counts());
        }
        metrics.backup_age.set(self.oldest_age().map_or(-1, |age| signed(age.as_secs())));
        let silence = self.shared.review_writers().iter().map(|writer| writer.silence_seconds).max();
        metrics.backup_silence.set(silence.map_or(-1, signed));
        metrics.observe_links(&self.links());
        self.measure_members(metrics);
        self.measure_troubles(metrics);
    }

    fn links(&self) -> Vec<crate::proto::summary::Link> {
        let measurements = self.shared.measurements().clone();
        self.transport.upgrade().map(|transport| measurements.describe(&transport)).unwrap_or_default()
    }

    async fn inspect(&self) -> Result<String, RequestError> {
        Ok(self.describe_member().await)
    }

    fn record(&self, request: &RecordRequest) -> Result<Pieces, RequestError> {
        let words = Words::new(self.names(), request.values);
        // A recording begins with the node's state, which only the core can add.
        let record_state = || {
            self.shared.core.enqueue([CoreInput::RecordState]);
        };
        let recording = self.shared.recorder.start(request, words, self.config.member_id, record_state);
        recording.ok_or(RequestError::TooManyRequests)
    }

    fn alarms(&self) -> Vec<Alarm> {
        let facts = self.shared.alarms.facts();
        let known = facts.cluster().alarms.iter().filter_map(|alarm| {
            let kind = match alarm.kind {
                synod_database::AlarmKind::NoSpace => AlarmKind::NoSpace,
                synod_database::AlarmKind::Corrupt => AlarmKind::Corrupt,
                _ => return None,
            };
            Some(Alarm { member_id: alarm.member.0, kind })
        });
        known.collect()
    }

    async fn set_alarm(&self, alarm: Alarm, raised: bool) -> Result<(), RequestError> {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => synod_database::AlarmKind::NoSpace,
            AlarmKind::Corrupt => synod_database::AlarmKind::Corrupt,
        };
        let alarm = synod_database::Alarm { member: NodeId(alarm.member_id), kind };
        let change = if raised { MemberChange::Raise(alarm) } else { MemberChange::Lower(alarm) };
        let command = match &self.caller {
            Caller::Member => Command::Propose(Change::Cluster(None, change)),
            caller => Command::Propose(Change::Cluster(Some(caller.clone()), change)),
        };
        match self.command(command).await {
            Err(RequestError::Outdated(_)) => {
                Err(RequestError::Unsupported("an alarm, while a member is down or of an older version,"))
            }
            result => result.map(drop),
        }
    }

    fn etcd_version(&self) -> EtcdVersion {
        self.shared.etcd_version
    }

    fn observers(&self) -> Vec<u64> {
        self.shared.members.state().observers().into_iter().map(|id| id.0).collect()
    }

    fn losses(&self) -> Vec<String> {
        self.describe_recovery()
    }

    async fn move_leader(&self, target: u64) -> Result<(), RequestError> {
        self.command(Command::Transfer(NodeId(target))).await.map(drop)
    }

    fn is_guarded(&self) -> bool {
        // A member that is new or behind cannot know whether authentication is enabled. The order
        // matters: the users are published before the member counts as caught up.
        self.shared.members.is_new() || self.shared.freshness.may_be_behind() || self.shared.auth.is_guarded()
    }

    async fn identify(&self, credentials: Credentials, need: Need) -> Result<Caller, RequestError> {
        self.identify_client(credentials, need).await
    }

    async fn identify_now(&self, credentials: Credentials) -> Result<Caller, RequestError> {
        self.identify_by_known_users(credentials, Need::User).await
    }

    fn for_caller(&self, caller: Caller) -> Option<Self> {
        let account = match (&self.account, &caller) {
            (Some(account), Caller::User { name, .. }) => Some(Arc::new(account.of_user(name))),
            (account, _) => account.clone(),
        };
        Some(MemberHandle { caller, account, ..self.clone() })
    }

    fn for_client(&self, address: IpAddr, name: Option<&str>) -> Option<Self> {
        let account = self.shared.accounts.open(address);
        let account = name.map(|name| account.of_user(name)).unwrap_or(account);
        Some(MemberHandle { account: Some(Arc::new(account)), ..self.clone() })
    }

    fn backups(&self) -> Option<&dyn BackupApi> {
        Some(self)
    }

    fn diagnosis(&self) -> Option<&dyn DiagnosisApi> {
        Some(self)
    }

    fn account(&self) -> Option<&Arc<Account>> {
        self.account.as_ref()
    }

    async fn sizes(&self, prefix: Bytes) -> Result<SizesResponse, RequestError> {
        self.report_sizes(&prefix).await
    }

    fn caller(&self) -> Caller {
        self.caller.clone()
    }

    fn check_watch(&self, range: &KeyRange) -> Result<(), RequestError> {
        self.permit_watch(range)
    }

    fn check_token(&self, token: &Bytes) -> Result<(), RequestError> {
        self.permit_token(token)
    }

    async fn users(&self) -> Result<Read<Arc<AuthState>>, RequestError> {
        let view = self.view(Consistency::Linearizable).await?;
        Ok(Read { revision: view.revision(), response: self.shared.auth.state_of(&view)? })
    }

    async fn change_users(&self, change: UserChange) -> Result<(), RequestError> {
        self.check_users_are_known()?;
        self.propose_users(Change::Users(self.caller.clone(), change)).await
    }

    async fn hash_password(&self, password: String) -> Result<Bytes, RequestError> {
        self.hash_new(password).await
    }

    async fn log_in(&self, name: String, password: String) -> Result<String, RequestError> {
        self.log_in_client(name, password).await
    }

    fn takes_tickets(&self) -> bool {
        self.shared.auth.kerberos.get().is_some()
    }

    async fn negotiate(&self, offer: &str) -> Result<crate::member_api::Negotiated, RequestError> {
        self.log_in_with_ticket(offer).await
    }

    async fn probe(&self, consistency: Consistency) -> Result<(), RequestError> {
        self.shared.metrics.ranges.inc();
        self.wait_for(consistency).await?;
        if consistency == Consistency::Linearizable {
            self.check_fence()?;
            if self.shared.moving.is_active() {
                self.wait_for_source().await?;
            }
        }
        // Only keys that this member holds are read, so that its health does not depend on the
        // shards of others.
        let held = self.shared.held_view()?;
        if let Some(range) = held.ranges().into_iter().next() {
            held.view.range(&RangeRequest { range, limit: 1, keys_only: true, ..Default::default() })?;
        }
        Ok(())
    }

    async fn count_keys(&self) -> Result<i64, RequestError> {
        Ok(self.shared.held_view()?.count_keys()?)
    }

    async fn list_shards(&self, request: ListRequest) -> Result<ListResponse, RequestError> {
        self.describe_shards(request).await
    }

    async fn cut_keys(&self, span: Span, pieces: usize) -> Result<Vec<Bytes>, RequestError> {
        self.read_span(span, move |view, span| view.cut_keys(span, pieces)).await
    }

    async fn sample_keys(&self, span: Span, pieces: usize) -> Result<Vec<Bytes>, RequestError> {
        self.read_span(span, move |view, span| Ok(view.census(span, Vec::new())?.quantiles(span, pieces)))
            .await
    }

    async fn auto_mode(&self, mode: Option<AutoMode>) -> Result<AutoMode, RequestError> {
        self.use_auto_mode(mode).await
    }

    async fn abandon_shard(&self, order: Abandonment) -> Result<(), RequestError> {
        self.propose_abandonment(order).await
    }

    async fn intents(&self, consistency: Consistency) -> Result<Intents, RequestError> {
        self.wait_for(consistency).await?;
        Ok(Intents::of(&*self.shared.held_view()?.view)?)
    }

    async fn change_intents(&self, change: IntentChange) -> Result<(), RequestError> {
        self.check_users_are_known()?;
        self.propose_shards(ShardChange::Intend(Box::new(change))).await
    }

    fn outlook(&self) -> Option<crate::proto::summary::Outlook> {
        self.describe_outlook()
    }

    async fn plan_shards(&self, plan: Plan) -> Result<(), RequestError> {
        self.check_users_are_known()?;
        self.propose_shards(ShardChange::Plan(plan)).await
    }
}

/// The command that asks for a linearizable read. The core answers it with `ReadAllowed` once the
/// published view shows all that was acknowledged before.
fn read_index() -> Command {
    Command::Read { query: Query::Revision, consistency: Consistency::Linearizable }
}

/// The error for a command that the node has refused.
pub(crate) fn refused(refusal: Refusal) -> RequestError {
    match refusal {
        Refusal::TimedOut { leader_known: true } => RequestError::Timeout,
        Refusal::TimedOut { leader_known: false } => RequestError::TimeoutLeaderFailed,
        Refusal::Overloaded => RequestError::TooManyRequests,
        Refusal::BadTarget => RequestError::BadLeaderTransferee,
        Refusal::NotLeader => RequestError::NotLeader,
        Refusal::Outdated(member) => RequestError::Outdated(format!("{:x}", member.0)),
        Refusal::Moving => RequestError::Moving,
        Refusal::TooLarge => RequestError::RequestTooLarge,
        _ => unexpected_reply(),
    }
}

/// The error for a bug. The client gets it, and the member does not panic.
pub(crate) fn unexpected_reply() -> RequestError {
    RequestError::Internal("the member's reply is of another kind than its command".to_owned())
}

//! A member's part in alarms and in comparing the replicas' keys, done by a task.
//!
//! The task acts whenever the cluster's state changes. It logs alarms, hashes this member's keys
//! for a comparison, and starts comparisons on the leader. It raises this member's NOSPACE alarm,
//! and lowers it once the store has room again. etcd leaves lowering to the operator. Here a store
//! shrinks by itself when history is compacted, so nothing would be gained by refusing writes.
//! `alarm disarm` works as in etcd.
//!
//! Beside the regular comparisons there is one after each start of a member that finds keys, and
//! after each change of the members: restores, forced starts and copies make replicas differ.
//!
//! In a divided keyspace each member counts and hashes the shards that it holds.
//!
//! A member with corrupt keys serves neither reads nor writes, and hands over leadership, since
//! followers that lag get the leader's store. Its votes and its log are sound, so it stays in
//! consensus.

use std::sync::Arc;
use std::time::Duration;

use synod_database::auth::{AuthChange, Caller};
use synod_database::{Alarm, AlarmKind, ClusterState, Command, Comparison, Level, MemberChange};
use synod_machine::NodeId;
use synod_storage::mvcc::{Operation, Revision};
use tokio::time::{Instant, sleep_until};

use super::background;
use super::requests::MemberBackend;
use crate::backend::BackendError;

/// How often replicas are compared by default.
pub const COMPARE_EVERY: Duration = Duration::from_secs(600);
/// The first comparison raises the cluster's format level. After that no member can go back to an
/// older version, so there is a day to do so after an upgrade.
const FIRST_COMPARISON_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The wait before a comparison out of turn, so that members that start together share one.
const COMPARE_SOON_AFTER: Duration = Duration::from_secs(2);
/// Comparisons take at most one part in this many of a member's time.
const COMPARING_SHARE: u32 = 200;
/// How often a member checks whether its store is full, or has room again.
const CHECK_SPACE_EVERY: Duration = Duration::from_secs(1);
/// A store that was full has room again below this share of the quota. At the quota itself the
/// alarm would come and go.
const ROOM_PERCENT: u64 = 90;

/// A measurement of the store.
#[derive(Clone, Copy)]
struct StoreSize {
    size_bytes: u64,
    compacted: Revision,
}

/// The member's task; runs until it stops.
pub async fn run(backend: MemberBackend) {
    let me = NodeId(backend.config.member_id);
    let alarms = &backend.shared.alarms;
    let (mut changes, mut interval) = (alarms.state.subscribe(), alarms.compare_every.subscribe());
    let mut wanted = alarms.comparison_wanted.subscribe();

    let mut last_state: Arc<ClusterState> = Arc::default();
    // The store when NOSPACE was raised. `None` if that was before the start, after which the quota
    // may be a larger one.
    let mut full_store = None;
    let mut had_no_space = alarms.state().alarms.contains(&Alarm { member: me, kind: AlarmKind::NoSpace });
    let (mut hashed, mut hashing_time, mut compared_at) = (None, Duration::ZERO, Instant::now());
    loop {
        let state = Arc::clone(&changes.borrow_and_update());
        log_changes(&backend, &last_state, &state);
        let began_at = |state: &ClusterState| state.comparison.as_ref().map(|comparison| comparison.at);
        if began_at(&state) != began_at(&last_state) {
            alarms.comparison_wanted.send_if_modified(|wanted| wanted.take().is_some());
        }
        let own = |kind| Alarm { member: me, kind };
        let is_raised = |kind| state.alarms.contains(&own(kind));
        if is_raised(AlarmKind::Corrupt) && !last_state.alarms.contains(&own(AlarmKind::Corrupt)) {
            backend.send_watchers_away();
        }
        if is_raised(AlarmKind::Corrupt) && backend.leads() {
            backend.hand_over_to_any().await;
        }
        let has_no_space = is_raised(AlarmKind::NoSpace);
        if !std::mem::replace(&mut had_no_space, has_no_space) && has_no_space {
            full_store = Some(backend.measure_store().await);
        }
        if !has_no_space && backend.lacks_space(0) {
            // No client waits for the refusal.
            let _ = backend.claim_space(0).await;
        }
        if backend.shared.shards.state().lacks_room {
            // The copied keys may fit once they are written.
            backend.measure_store().await;
        }
        if has_no_space && backend.has_room(full_store).await {
            backend.change(MemberChange::Lower(own(AlarmKind::NoSpace))).await;
        }
        if let Some(comparison) = &state.comparison
            && hashed != Some(comparison.at)
            && !comparison.hashes.contains_key(&me)
        {
            hashed = Some(comparison.at);
            let began = Instant::now();
            if let Some(hashes) = backend.hash_for(comparison).await {
                backend.propose_for_state(hashes).await;
            }
            hashing_time = began.elapsed();
        }
        let default = if state.level < Level::ALARMS { FIRST_COMPARISON_AFTER } else { COMPARE_EVERY };
        let every = interval.borrow_and_update().unwrap_or(default);
        let compare_at = compared_at + every.max(hashing_time * COMPARING_SHARE);
        let compares = !every.is_zero() && backend.others().next().is_some();
        if compares && compare_at <= Instant::now() {
            compared_at = Instant::now();
            if backend.leads() {
                backend.change(MemberChange::Compare).await;
            }
            last_state = state;
            continue;
        }
        let soon = wanted.borrow_and_update().filter(|_| compares).map(|since| since + COMPARE_SOON_AFTER);
        if soon.is_some_and(|soon| soon <= Instant::now()) {
            // The request is repeated until it begins: a member may not have sent its level yet.
            alarms.compare_soon();
            backend.change(MemberChange::Compare).await;
            last_state = state;
            continue;
        }
        let checks_often = backend.config.quota_bytes > 0 || is_raised(AlarmKind::Corrupt);
        last_state = state;
        let next = [compares.then_some(compare_at), checks_often.then(|| Instant::now() + CHECK_SPACE_EVERY)];
        let next = next.into_iter().flatten().chain(soon).min();
        let timer = async {
            match next {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = changes.changed() => {}
            _ = interval.changed() => {}
            _ = wanted.changed() => {}
            _ = timer => {}
        }
    }
}

impl MemberBackend {
    /// Sets how often replicas are compared while this member leads; zero for never.
    pub fn compare_every(&self, every: Duration) {
        self.shared.alarms.compare_every.send_replace(Some(every));
    }

    /// Whether the store would reach its quota if it grew by `cost_bytes`.
    pub(super) fn lacks_space(&self, cost_bytes: u64) -> bool {
        self.config.quota_bytes > 0 && self.shared.size_bytes() + cost_bytes >= self.config.quota_bytes
    }

    /// Whether an operation may make the store of a member with the alarm NOSPACE grow. An alarm
    /// that names no member counts for all.
    pub(super) fn fills_full_member(&self, operation: &Operation) -> bool {
        let members = self.shared.members.state();
        let is_member = |id| members.configuration.members().any(|member| member == id);
        let fills = |member| !is_member(member) || self.shared.shards.may_grow(member, operation);
        let alarms = &self.shared.alarms.state().alarms;
        alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace && fills(alarm.member))
    }

    /// Measures the store again for a change that seems not to fit.
    ///
    /// # Errors
    /// Fails if it does not fit. This member's NOSPACE alarm is raised first, as in etcd.
    pub(super) async fn claim_space(&self, cost_bytes: u64) -> Result<(), BackendError> {
        self.measure_store().await;
        if !self.lacks_space(cost_bytes) {
            return Ok(());
        }
        let member = NodeId(self.config.member_id);
        // No member would lower the alarm of a removed member.
        if !self.shared.members.state().list.as_ref().is_some_and(|list| list.is_former(member)) {
            self.change(MemberChange::Raise(Alarm { member, kind: AlarmKind::NoSpace })).await;
        }
        Err(BackendError::NoSpace)
    }

    /// Whether a store that was full has room again. One large request raises the alarm far below
    /// the quota, so the store must also have been compacted since, or have shrunk.
    async fn has_room(&self, full: Option<StoreSize>) -> bool {
        let now = self.measure_store().await;
        let is_well_below = |bytes: u64| now.size_bytes < bytes / 100 * ROOM_PERCENT;
        let quota = self.config.quota_bytes;
        let has_changed = |full: StoreSize| now.compacted != full.compacted || is_well_below(full.size_bytes);
        (quota == 0 || is_well_below(quota)) && full.is_none_or(has_changed)
    }

    /// Changes take more room in memory than on disk, so they are written first.
    async fn measure_store(&self) -> StoreSize {
        let compacted = self.shared.compacted();
        let _ = self.command(Command::Persist).await;
        StoreSize { size_bytes: self.shared.size_bytes(), compacted }
    }

    /// Ends the watch streams of a corrupt member, whose events may be wrong, so that their clients
    /// go to the others. A member that is alone keeps them, as in etcd: it applies no changes.
    pub(super) fn send_watchers_away(&self) {
        if self.others().next().is_some() {
            self.shared.clients.end_watches();
        }
    }

    async fn change(&self, change: MemberChange) {
        self.propose_for_state(Command::Member(change)).await;
    }

    /// Proposes a change of the cluster's state. If it fails, the task will try again.
    async fn propose_for_state(&self, change: Command) {
        match self.command(change.clone()).await {
            Ok(_) | Err(BackendError::Stopped) => {}
            Err(error) => {
                tracing::debug!(?change, %error, "the change of the cluster's state was not accepted")
            }
        }
    }

    /// The command with the hashes of this member's keys as of the comparison; `None` if history
    /// was compacted since, or the store cannot be read.
    async fn hash_for(&self, comparison: &Comparison) -> Option<Command> {
        let held = self.shared.held_view().ok()?;
        let (at, revision, compacted) = (comparison.at, comparison.revision, comparison.compacted);
        if held.view.compacted() != compacted {
            return None;
        }
        let hash = move || {
            if held.held.is_some() {
                let sums = held.sums_for(at, compacted, revision)?;
                return Some(Command::Auth(Caller::Member, AuthChange::Compared { at, sums }));
            }
            Some(Command::Member(MemberChange::Compared { at, hash: held.view.hash_kv(revision).ok()?.hash }))
        };
        background::run("synod-compare", hash).await.ok()??
    }
}

fn log_changes(backend: &MemberBackend, before: &ClusterState, now: &ClusterState) {
    let describe = |member: NodeId| backend.shared.members.state().describe(&backend.config, member.0);
    for Alarm { member, kind } in now.alarms.difference(&before.alarms) {
        match kind {
            AlarmKind::NoSpace if backend.shared.shards.state().map.is_divided() => tracing::warn!(
                "alarm NOSPACE: the store of {} has reached its quota, and its shards accept no puts. Move shards to other members, or delete keys and compact history",
                describe(*member)
            ),
            AlarmKind::NoSpace => tracing::warn!(
                "alarm NOSPACE: the store of {} has reached its quota, and no member accepts puts. Delete keys and compact history",
                describe(*member)
            ),
            AlarmKind::Corrupt if member.0 == 0 => tracing::error!(
                "alarm CORRUPT: the members' keys differ, and there is no majority to decide which are right: no member accepts changes"
            ),
            AlarmKind::Corrupt => tracing::error!(
                "alarm CORRUPT: the keys of {} differ from those of the others, and it answers no clients",
                describe(*member)
            ),
            _ => tracing::warn!("alarm {kind:?} of {}", describe(*member)),
        }
    }
    for Alarm { member, kind } in before.alarms.difference(&now.alarms) {
        tracing::info!("alarm {kind:?} of {} is lowered", describe(*member));
    }
}

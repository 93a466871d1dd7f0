//! The replica at one node: its store, sessions and watches.
//!
//! It does its jobs in order, and answers the clients of its node. Everything except the watches is
//! in the store: it is written in one batch with the data, and snapshots include it. So a replica
//! that starts from its engine, or from another replica's snapshot, continues as if it had applied
//! every entry itself.
//!
//! Clients, watchers and the node are notified of a change only after readers can see it.

// The parts, each of which knows only those above it:
// - `outcomes`: what the entries did that a crash would repeat;
// - `state`: the store, and what the entries of the log change in it;
// - `persistence`, `pace` and `reports`: what is durable, and how far the peers have come;
// - `impairment`: the work that waits because the store is damaged;
// - `base`: these with the watches, which all further parts work on;
// - `savepoint`: what is taken back when an entry meets damage;
// - `sharding`: the work in a divided keyspace;
// - `apply` and `snapshots`: the two ways in which the state advances;
// - `replacement` and `repairs`: the repair of the store from other members.
mod apply;
mod base;
mod batch;
mod config;
mod force;
mod impairment;
mod offers;
mod outcomes;
mod pace;
mod persistence;
mod repairs;
mod replacement;
mod replay;
mod reports;
mod restore;
mod savepoint;
mod sharding;
mod snapshots;
mod state;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_machine::{Mono, NodeId, Output, RequestId, Worker};
use synod_raft::{EntryId, Index, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{RangeRequest, Revision, StoreError, Sweep, View};

use self::base::Base;
use self::repairs::Repairs;
use self::sharding::Sharding;
use self::snapshots::Snapshots;
use crate::auth::AuthState;
use crate::move_state::MoveState;
use crate::node::{Done, Job, Node, Reply, StartState, Write};
use crate::quota::{DiskSpace, Quota, Usage};
use crate::session::Sessions;
use crate::shard_map::{
    Assessment, AutoMode, Condition, CopyProgress, Intents, Obstacles, Reason, Report, ShardLoad, ShardMap,
    SpanSet, Step,
};
use crate::{Answer, Attributes, ClusterState, ListedMember, MemberList, Query, query};

pub use self::config::{ReplicaConfig, ShardingConfig};
#[doc(hidden)]
pub use self::force::last_entry;
pub use self::force::{ForceRefusal, Survivor};
#[doc(hidden)]
pub use self::outcomes::Outcomes;
pub use self::repairs::DamageReport;
pub use self::replay::Replayed;
pub use self::restore::{Founding, Importing, Repetition, Restored, Restoring};
pub use self::tally::Tally;

/// So many entries are applied again by the known bug `apply_again_after_restart`.
const ENTRIES_APPLIED_AGAIN: u64 = 3;

/// The state of the database at one node. It is the [`Worker`] of a [`Node`].
///
/// Its work panics when the engine fails: a replica that cannot write must stop. Damage is no
/// failure, and is repaired from the other members.
pub struct Replica<K: Kv> {
    base: Base<K>,
    sharding: Box<Sharding>,
    snapshots: Snapshots<K>,
    repairs: Box<Repairs<K>>,
    awaiting_compaction: Vec<AwaitedCompaction>,
}

/// A request that is answered when the history below a revision has been removed.
struct AwaitedCompaction {
    id: RequestId,
    revision: Revision,
}

impl<K: Kv> Replica<K> {
    /// Opens the replica in an engine. An empty engine is at the cluster's beginning.
    ///
    /// # Errors
    /// When the engine cannot be read, or has data that this version did not write.
    pub fn open(config: ReplicaConfig, engine: K) -> Result<Self, StoreError> {
        Ok(Replica {
            base: Base::open(config, engine)?,
            sharding: Box::default(),
            snapshots: Snapshots::default(),
            repairs: Box::default(),
            awaiting_compaction: Vec::new(),
        })
    }

    /// Applies the entries of the log `saved` up to `committed`, an entry that was once known to be
    /// committed. Call this before [`Replica::start_state`].
    ///
    /// # Panics
    /// When the engine fails.
    pub fn replay(&mut self, saved: &[Write], committed: EntryId) -> Replayed {
        replay::replay(&mut self.base, &mut self.sharding, saved, committed)
    }

    /// Takes the [`Replica::outcomes`] that an earlier life has saved beside the log `saved`. They
    /// are complete if it has applied no further entry. Call this before [`Replica::replay`].
    #[doc(hidden)]
    pub fn recall_outcomes(&mut self, outcomes: Outcomes, saved: &[Write], is_complete: bool) {
        replay::recall_outcomes(&mut self.base, outcomes, saved, is_complete);
    }

    /// The outcomes of the entries that are not durable in the store, for the driver to save.
    #[doc(hidden)]
    pub fn outcomes(&self) -> &Outcomes {
        &self.base.state.outcomes.recorded
    }

    /// Whether no other member has some of this one's keys.
    #[doc(hidden)]
    pub fn has_only_copy(&self) -> bool {
        let me = self.node();
        let is_alone = self.point().configuration.members().all(|member| member == me);
        let mut shards = self.shard_map().shards.iter();
        is_alone || (self.is_divided() && shards.any(|shard| shard.replicas.iter().eq([&me])))
    }

    /// Replays the log into a damaged store that no other member will repair. A single voter
    /// applies its whole log. It ends before an entry whose first outcome it cannot find, and
    /// returns the number of changes that are left out for this.
    ///
    /// # Errors
    /// When the engine fails.
    #[doc(hidden)]
    pub fn replay_last_copy(&mut self, saved: &[Write], committed: EntryId) -> Result<usize, StoreError> {
        replay::replay_last_copy(&mut self.base, &mut self.sharding, saved, committed)
    }

    /// The state from which the node starts.
    ///
    /// # Errors
    /// When the engine cannot be read.
    pub fn start_state(&self) -> Result<StartState, StoreError> {
        let state = &self.base.state;
        let mut applied = state.point.clone();
        if state.config.flaws.apply_again_after_restart {
            applied.index = Index(applied.index.0.saturating_sub(ENTRIES_APPLIED_AGAIN));
        }
        let level = state.cluster.own.level;
        let boot = state.sessions.boot(self.node());
        Ok(StartState { applied, leases: state.leases()?, level, boot })
    }

    /// The writes that make this member the only voter of its cluster, when they are appended to
    /// its log `saved` while it is down. Also returns their last entry, which counts as committed.
    /// `members` are the members that it knows, itself included. The `survivors` of a divided
    /// keyspace stay as observers.
    ///
    /// All entries of the log stay, committed or not, so that nothing is lost which this member
    /// has.
    ///
    /// # Errors
    /// When keys or committed changes would be lost, or when two clusters could arise.
    pub fn force(
        &self,
        saved: &[Write],
        members: BTreeMap<NodeId, ListedMember>,
        survivors: &BTreeMap<NodeId, Survivor>,
    ) -> Result<(Vec<Write>, EntryId), ForceRefusal> {
        force::check(&self.base.state, saved, &members.keys().copied().collect(), survivors)?;
        Ok(force::writes(&self.base.state, saved, members, survivors))
    }

    /// As [`Replica::force`], without any check or survivor. A divided keyspace may lose keys.
    pub(crate) fn force_unchecked(
        &self,
        saved: &[Write],
        members: BTreeMap<NodeId, ListedMember>,
    ) -> (Vec<Write>, EntryId) {
        force::writes(&self.base.state, saved, members, &BTreeMap::new())
    }

    /// Returns the engine, for a simulated crash.
    pub fn into_engine(self) -> K {
        self.base.state.store.into_engine()
    }

    /// The member whose clients this replica answers.
    pub fn node(&self) -> NodeId {
        self.base.state.config.me
    }

    /// A snapshot of the store for readers, which later entries do not change.
    pub fn view(&self) -> View<K::Snapshot> {
        self.base.state.store.view()
    }

    /// Answers a query from the current state.
    pub fn answer(&self, query: &Query) -> (Revision, Result<Answer, StoreError>) {
        query::answer(&self.view(), query)
    }

    /// The newest revision of the store.
    pub fn revision(&self) -> Revision {
        self.base.state.store.revision()
    }

    /// The store's compacted revision: the oldest that can be read.
    pub fn compacted(&self) -> Revision {
        self.base.state.store.compacted()
    }

    /// The last entry that was applied.
    pub fn point(&self) -> &SnapshotMeta {
        &self.base.state.point
    }

    /// The sessions, to compare replicas.
    pub fn sessions(&self) -> &Sessions {
        &self.base.state.sessions
    }

    /// The users and roles as of the last applied entry.
    pub fn auth(&self) -> &AuthState {
        &self.base.state.auth
    }

    /// The state of the move from another cluster. Each change makes a new one.
    #[doc(hidden)]
    pub fn move_state(&self) -> &Arc<MoveState> {
        &self.base.state.moving
    }

    /// The format level, the alarms and the comparison of replicas.
    pub fn cluster(&self) -> &ClusterState {
        &self.base.state.cluster.own
    }

    /// The list of members; `None` if it never changed since the cluster was founded.
    pub fn member_list(&self) -> Option<&MemberList> {
        self.base.state.cluster.list()
    }

    /// The attributes that the members have published.
    pub fn attributes(&self) -> &BTreeMap<NodeId, Attributes> {
        self.base.state.cluster.attributes()
    }

    /// A number that changes whenever the list, the attributes or the applied configuration may
    /// have changed.
    pub fn members_changed(&self) -> u64 {
        self.base.state.cluster.members_changed
    }

    /// Whether a change that this member proposed before its start can still take effect. The
    /// first change of the present start ends that.
    pub(crate) fn admits_old_changes(&self) -> bool {
        let state = &self.base.state;
        state.boot > 1 && state.sessions.boot(state.config.me) < state.boot
    }

    /// The size of the engine's data in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.base.state.store.size_bytes()
    }

    /// The size of the store that a quota counts, in bytes: see
    /// [`Store::quota_bytes`](synod_storage::mvcc::Store::quota_bytes).
    pub fn quota_bytes(&self) -> u64 {
        self.base.state.store.quota_bytes()
    }

    /// The present usage of the store.
    pub fn usage(&self) -> Usage {
        self.base.state.usage()
    }

    /// Whether the store is so close to its quota, or the disk so full, that this
    /// member takes no further shards.
    pub fn lacks_room_for_copies(&self) -> bool {
        self.base.state.lacks_room_for_copies()
    }

    /// The damage of the store, and the progress of its repair.
    pub fn damage(&self) -> DamageReport {
        self.repairs.report(&self.base)
    }

    /// Whether the store has damage, or an entry waits for its repair.
    pub fn is_damaged(&self) -> bool {
        self.base.state.store.is_damaged() || self.base.impairment.stalled.is_some()
    }

    /// The engine, for simulated damage.
    #[doc(hidden)]
    pub fn engine(&self) -> &K {
        self.base.state.store.engine()
    }

    /// The engine, for simulated damage that has to change it.
    #[doc(hidden)]
    pub fn engine_mut(&mut self) -> &mut K {
        self.base.state.store.engine_mut()
    }

    /// The number of watches that are behind.
    pub fn watches_behind(&self) -> usize {
        self.base.hub.behind()
    }

    /// Whether compacted history, or the keys of a large deletion, are still being removed.
    pub fn is_compacting(&self) -> bool {
        self.base.state.compacting
    }

    /// Whether the engine is making something durable. [`Worker::idle`] reports when it is done.
    pub fn is_persisting(&self) -> bool {
        self.base.persistence.is_under_way()
    }

    /// The counts of what was applied since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.base.state.tally)
    }

    /// The number of versions that compaction has removed since the last call.
    pub fn take_swept_versions(&mut self) -> u64 {
        self.base.state.store.take_swept_versions()
    }

    /// The shards and their replicas as of the last applied entry.
    pub fn shard_map(&self) -> &ShardMap {
        &self.base.state.map
    }

    /// Whether some member may lack some shard.
    pub fn is_divided(&self) -> bool {
        self.base.state.map.is_divided()
    }

    /// The keys that this member holds.
    pub fn held_keys(&self) -> &SpanSet {
        self.base.state.holdings.held()
    }

    /// The last entry that is durable in the store, and the keys that this member held there.
    pub fn persisted_keys(&self) -> (Index, &SpanSet) {
        let persisted = &self.base.state.holdings.persisted;
        (persisted.index, &persisted.held)
    }

    /// Whether the keys of shards that this member has given up are still being removed.
    pub fn is_clearing(&self) -> bool {
        self.base.state.holdings.is_clearing()
    }

    /// The shards that this member is copying now.
    pub fn copy_progress(&self) -> Vec<CopyProgress> {
        self.sharding.copies.progress()
    }

    /// Stops or continues requesting pages of copies.
    pub fn suspend_copies(&mut self, is_suspended: bool) {
        self.sharding.copies.is_suspended = is_suspended;
    }

    /// Whether this member has heard from another lately. Meaningful in a divided keyspace only.
    pub fn is_in_touch(&self, member: NodeId) -> bool {
        self.base.reports.is_in_touch(&self.base.state, member)
    }

    /// The condition of a member for the shards that it holds. Meaningful in a divided keyspace only.
    pub fn condition_of(&self, member: NodeId) -> Condition {
        self.base.reports.condition(&self.base.state, member)
    }

    /// The condition of a member as a replica of the shard with this rank.
    ///
    /// # Panics
    /// If the map has no such shard.
    pub fn condition_for(&self, member: NodeId, rank: usize) -> Condition {
        self.base.reports.condition_for(&self.base.state, member, &self.shard_map().span(rank))
    }

    /// Whether no running member holds the shard with this rank, as far as this member and its peers
    /// know.
    ///
    /// # Panics
    /// If the map has no such shard.
    pub fn is_lost(&self, rank: usize) -> bool {
        self.base.reports.is_lost(&self.base.state, rank)
    }

    /// Whether this member has lost touch with all replicas of a shard that the leader still reaches.
    pub fn is_cut_off(&self) -> bool {
        self.base.reports.load_of(self.node()).is_some_and(|load| load.is_cut_off)
    }

    /// The zones of the members that have one. Meaningful in a divided keyspace only.
    pub fn zones(&self) -> BTreeMap<NodeId, String> {
        self.base.reports.zones(&self.base.state)
    }

    /// Calls
    /// [`Store::set_version_cache_bytes`](synod_storage::mvcc::Store::set_version_cache_bytes).
    pub fn set_version_cache_bytes(&mut self, bytes: usize) {
        self.base.state.store.set_version_cache_bytes(bytes);
    }

    /// If [`Worker::idle`] would remove compacted changes now, limits its steps to so many changes,
    /// and returns the size of the next. So a driver with a clock can bound their time.
    #[doc(hidden)]
    pub fn limit_sweep(&mut self, changes_max: usize) -> Option<usize> {
        if !self.base.may_sweep() {
            return None;
        }
        self.base.sweep_changes_max = changes_max;
        Some(changes_max.min(self.base.state.config.compact_step_changes))
    }

    /// Changes [`ReplicaConfig::zone`].
    pub fn set_zone(&mut self, zone: String) {
        self.base.state.config.zone = zone;
    }

    /// Changes [`PlannerConfig::replace_after`](crate::shard_map::PlannerConfig::replace_after).
    pub fn set_replace_after(&mut self, time: Duration) {
        self.base.state.config.sharding.planner.replace_after = time;
    }

    /// The bytes that the quota counts for each shard in this store, by rank. `None` while the
    /// keyspace is whole, and until they are counted after a start, a split or a merge.
    pub fn shard_bytes(&self) -> Option<Vec<u64>> {
        self.sharding.planning.sizes.bytes(&self.base.state)
    }

    /// The figures that sound replicas have reported for each shard since the last plan, by rank.
    pub fn shard_loads(&self) -> Vec<Option<ShardLoad>> {
        sharding::planning::shard_loads(&self.base)
    }

    /// The steps that the planner may take.
    pub fn auto_mode(&self) -> AutoMode {
        self.base.state.auto
    }

    /// The planner's next step, if this member leads.
    pub fn next_step(&self) -> Option<&Step> {
        self.sharding.planning.next.as_ref().filter(|step| step.plan.after == self.shard_map().planned)
    }

    /// What keeps the planner from further steps, if this member leads.
    #[doc(hidden)]
    pub fn obstacles(&self) -> &Obstacles {
        &self.sharding.planning.obstacles
    }

    /// The leader's view of the members, and its advice; `None` at other members.
    #[doc(hidden)]
    pub fn assessment(&self) -> Option<&Assessment> {
        self.sharding.planning.assessment.as_ref()
    }

    /// Tells the planner and the copies of shards how much space the disk has.
    pub fn set_disk(&mut self, disk: DiskSpace) {
        self.base.state.disk = disk;
    }

    /// The decisions of operators about members and shards.
    pub fn intents(&self) -> &Intents {
        &self.base.state.intents
    }

    /// The share of its quota that the shards of each member in touch take, in percent.
    #[doc(hidden)]
    pub fn fills(&self) -> BTreeMap<NodeId, u64> {
        let fill = |id| {
            let load = self.base.reports.load_of(id)?;
            if !self.is_in_touch(id) {
                return None;
            }
            let bytes = load.shards.iter().map(|(_, shard)| shard.bytes).fold(0, u64::saturating_add);
            let percent = bytes.saturating_mul(100).checked_div(load.quota_bytes)?;
            Some((id, percent))
        };
        self.point().configuration.members().filter_map(fill).collect()
    }

    /// The step that this member's planner has taken since the last call.
    pub fn take_last_step(&mut self) -> Option<Reason> {
        self.sharding.planning.planner.taken.take()
    }

    /// The last report of another member.
    pub fn report_of(&self, member: NodeId) -> Option<&Report> {
        self.base.reports.of(member)
    }

    /// Whether this member is a replica of a shard that it does not have on disk, and can expect to
    /// get from another replica. That is so after a lost disk, or after a long absence.
    pub fn is_restoring_shards(&self) -> bool {
        let me = self.node();
        let (_, held) = self.persisted_keys();
        let mut own = self.shard_map().iter().filter(|(_, shard)| shard.replicas.contains(&me));
        own.any(|(span, shard)| {
            let may_hold = |id: &NodeId| self.report_of(*id).is_none_or(|report| report.held.covers(&span));
            !held.covers(&span) && shard.replicas.iter().filter(|id| **id != me).any(may_hold)
        })
    }

    /// Whether [`Worker::idle`] has something to do now.
    pub fn has_idle_work(&self) -> bool {
        self.base.may_sweep()
            || self.base.may_clear()
            || self.repairs.has_work()
            || (self.base.state.store.is_counting() && !self.base.impairment.pauses_upkeep)
            || self.base.may_take_census()
            || !self.awaiting_compaction.is_empty()
            || self.base.may_catch_up()
            || self.sharding.has_idle_work(&self.base.state)
    }

    pub(crate) fn quota(&self) -> Quota {
        self.base.state.quota()
    }

    /// Changes [`ReplicaConfig::sharding`].
    pub(crate) fn set_sharding(&mut self, config: ShardingConfig) {
        self.base.state.set_sharding(config);
    }
}

impl<K: Kv> Worker<Node> for Replica<K> {
    fn work(&mut self, now: Mono, job: Job, out: &mut Output<Node>) {
        let Replica { base, sharding, .. } = self;
        // These jobs may let a copy go on, and so end its pause.
        let concerns_copies = matches!(
            job,
            Job::ReadPage { .. }
                | Job::DoubtfulLeaseKeys { .. }
                | Job::BackupPage { .. }
                | Job::ShardTick { .. }
                | Job::ShardMessages { .. }
                | Job::Link { .. }
        );
        match job {
            Job::Apply { boot, entries } => {
                if let Some(entries) = sharding.copies.queue_during_pause(entries) {
                    apply::apply(base, sharding, boot, entries, out);
                }
            }
            Job::Read { id, query, consistency } if !base.state.can_answer(&query) => {
                sharding.reads.gather(&mut base.state, id, query, consistency, out)
            }
            Job::Read { id, query, .. } => {
                let (revision, answer) = query::answer(&base.state.store.view(), &query);
                out.reply(id, Reply::Read { revision, answer });
            }
            Job::ReadPage { id, span, revision, limit, keys_only, consistency } => {
                let request = RangeRequest { revision, limit, keys_only, ..RangeRequest::default() };
                sharding.reads.gather_page(&base.state, id, span, request, consistency, out);
            }
            Job::DoubtfulLeaseKeys { id, lease, caller, writes } => {
                sharding.reads.gather_doubtful_keys(&base.state, id, lease, caller, writes, out);
            }
            Job::BackupPage { id, span, cursor, compacted, until } => {
                sharding.backups.fetch(base, &mut sharding.calls, id, span, cursor, compacted, until)
            }
            Job::Watch { stream, control } => base.watch(stream, control, out),
            Job::WatchTaken { stream, outputs } => {
                base.impairment.pauses_watches = false;
                base.hub.taken(stream, outputs)
            }
            Job::WatchClosed { stream } => base.hub.close(stream),
            Job::AwaitCompaction { id, revision } => {
                self.awaiting_compaction.push(AwaitedCompaction { id, revision })
            }
            Job::Persist { id } => {
                base.persist(out);
                if let Some(id) = id {
                    out.reply(id, Reply::Completed);
                }
            }
            Job::Snapshot(job) => {
                if matches!(job, synod_raft::Job::Install { .. }) {
                    self.repairs.replacement.yield_to_leader(now);
                }
                self.snapshots.work(base, sharding, job, out)
            }
            Job::LastBoot => out.done(Done::LastBoot(base.state.sessions.boot(base.state.config.me))),
            Job::ShardTick { leader, is_log_large } => sharding.tick(base, leader, is_log_large, out),
            Job::ShardMessages { from, messages } => sharding.receive(base, from, &messages, out),
            Job::Link { peer, up } => sharding.link(base, peer, up, out),
            // Every job ends with a step of the repair.
            Job::Repair => {}
            Job::Offer { id, offer } => {
                let receipt = self.repairs.take_offer(base, &offer, out);
                out.reply(id, Reply::Receipt(receipt.map(Box::new)));
            }
            Job::RepairMessage { from, message } => self.repairs.receive(now, base, from, message, out),
        }

        self.repairs.step(now, base, sharding, &mut self.snapshots, out);
        if concerns_copies {
            advance_copies(base, sharding, out);
        }
        if base.state.map.is_divided() {
            sharding.finish_job(base, out);
        }
    }

    /// Feeds watches that are behind, removes compacted changes and dropped shards, counts the
    /// store's size, and checks what has become durable.
    fn idle(&mut self, now: Mono, out: &mut Output<Node>) -> bool {
        let Replica { base, sharding, .. } = self;
        base.note_persisted(out);
        let mut more = base.state.map.is_divided() && sharding.idle(base, out);
        if base.may_catch_up() {
            more |= base.catch_up_watches(out);
        }
        if base.may_sweep() {
            more |= base.sweep(out);
        }
        if base.may_clear() {
            if base.clear(out) == Sweep::Done {
                sharding.copies.review(&base.state);
            }
            more |= base.may_clear();
        }
        if !base.impairment.pauses_upkeep {
            let counted = base.state.store.count_step(base.state.config.compact_step_changes);
            more |= base.impairment.upkeep(counted) == Some(Sweep::Unfinished);
        }

        let applied = base.state.point.index;
        let was_damaged = base.state.store.is_damaged();
        more |= self.repairs.step(now, base, sharding, &mut self.snapshots, out);
        // The end of a repair begins another count of the store's size.
        more |= was_damaged && !base.state.store.is_damaged();
        if base.state.map.is_divided() && base.state.point.index > applied {
            sharding.finish_job(base, out);
        }

        if !base.state.compacting {
            let sweepable = sharding.sweep_delay.sweepable();
            for awaited in self.awaiting_compaction.extract_if(.., |awaited| awaited.revision <= sweepable) {
                out.reply(awaited.id, Reply::Completed);
            }
        }
        more
    }
}

/// Lets the copies of shards go on, and applies the entries that have waited whenever a pause ends.
fn advance_copies<K: Kv>(base: &mut Base<K>, sharding: &mut Sharding, out: &mut Output<Node>) {
    while sharding.copies.advance(base, &mut sharding.calls, out) {
        apply::resume(base, sharding, out);
        if sharding.copies.is_reviewed() {
            break;
        }
    }
}

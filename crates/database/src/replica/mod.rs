//! The replica of one group at one node: its store, sessions and watches.
//!
//! It does its jobs in order, and answers the clients of its node. Everything except the watches is
//! in the store ([`metadata`]): it is written in one batch with the data, and snapshots include it
//! ([`snapshots`]). So a replica that starts from its engine, or from another replica's snapshot,
//! continues as if it had applied every entry itself.
//!
//! Clients, watchers and the node are notified of a change only after readers can see it.

mod force;
mod guard;
mod leases;
mod members;
pub(crate) mod metadata;
mod quota;
mod recovery;
mod restore;
mod sharding;
mod snapshots;
mod tally;

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::{NodeId, Output, RequestId};
use synod_raft::{self as raft, Index, Payload, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{
    Event, Events, Installer, KeyRange, Operation, Outcome, RANGE_TOMBSTONE_KEYS_MIN, Revision, Store,
    StoreError, Sweep, View,
};

use crate::auth::{AuthChange, AuthState, Caller};
use crate::level::{exit_with, too_new};
use crate::maintenance::Quota;
use crate::proposal::{Change, ChangeName, Envelope};
use crate::routing::{ROUTER, ToNode, ToReplica};
use crate::session::{INTERNAL, Sessions};
use crate::watch::{Hub, HubOutput, WatchControl};
use crate::{
    Applied, Attributes, ClusterState, Done, Flaws, GroupBoot, GroupId, Job, Level, MemberList, Node, Reply,
    query,
};

use self::leases::seconds;
use self::metadata::{META_CLUSTER, META_MEMBERS, META_MEMBERSHIP, META_POINT, META_SESSIONS};
use crate::codec::{decode_stored, unknown_version};

pub use self::force::{ForceRefusal, Survivor};
pub use self::metadata::{member_list_of, members_of};
pub use self::recovery::Replayed;
pub use self::restore::{Founding, Importing, Restored, Restoring};
pub use self::sharding::{ShardFlaw, ShardingConfig, held_keys_of};
pub(crate) use self::sharding::{are_quick, describe};
pub use self::tally::Tally;

/// The most watch outputs that are read from history before other jobs have their turn.
const CATCH_UP_OUTPUTS_MAX: usize = 64;
/// After this number of steps, a sweep waits until the engine has made them durable. Otherwise it
/// would produce changes faster than the engine writes them, and clients' changes would wait. If it
/// waited more often, the engine would have to merge many small tables.
const SWEEP_STEPS_MAX: u32 = 64;
/// The steps that a sweep takes while the engine makes something durable. Under load it always
/// does, and a sweep that only waited would let compacted history fill the quota.
const SWEEP_STEPS_WHILE_PERSISTING: u32 = 16;
/// A step that expands a range tombstone counts as this number of steps: it writes keys, and
/// possibly their versions, while other steps only remove entries.
const EXPANSION_STEPS: u32 = 8;

/// The configuration of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The node of this replica, whose clients it answers.
    pub me: NodeId,
    /// The group of this replica.
    pub group: GroupId,
    /// The number of applied entries after which the engine is requested to make them durable.
    /// Until then the log keeps them.
    pub persist_entries: u64,
    /// The same limit in bytes of entries.
    pub persist_bytes: usize,
    /// The number of compacted changes that one idle step removes.
    pub compact_step_changes: usize,
    /// From this number of keys on, a deletion writes a range tombstone. All replicas of a group
    /// need the same number, for as long as the group exists; tests use a small one.
    #[doc(hidden)]
    pub marked_keys_min: u64,
    /// The size of a snapshot's chunk in bytes.
    pub chunk_bytes: usize,
    /// The group's first members.
    pub bootstrap: raft::Configuration,
    /// Known bugs, switched on by tests.
    #[doc(hidden)]
    pub flaws: Flaws,
}

impl ReplicaConfig {
    /// The defaults for a group that began with these members.
    pub fn new(me: NodeId, group: GroupId, bootstrap: raft::Configuration) -> Self {
        ReplicaConfig {
            me,
            group,
            persist_entries: 10_000,
            persist_bytes: 8 << 20,
            compact_step_changes: 1_000,
            marked_keys_min: RANGE_TOMBSTONE_KEYS_MIN,
            chunk_bytes: 1 << 20,
            bootstrap,
            flaws: Flaws::default(),
        }
    }
}

/// The state of one group at one node.
pub struct Replica<K: Kv> {
    config: ReplicaConfig,
    store: Store<K>,
    point: SnapshotMeta,
    sessions: Sessions,
    members: BTreeMap<NodeId, Attributes>,
    list: Option<MemberList>,
    /// Counts changes of the members: of the list, of attributes and of the configuration.
    members_changed: u64,
    cluster: ClusterState,
    quota: Quota,
    auth: AuthState,
    hub: Hub,
    sharding: Box<sharding::Sharding>,
    /// The node's boot number, which its group passes on. Clients wait for the proposals of this
    /// boot.
    boot: u64,
    unpersisted: Unpersisted,
    /// The state that the engine is making durable: its sequence number and the last applied entry.
    persisting: Option<(u64, SnapshotMeta)>,
    outgoing: BTreeMap<NodeId, (SnapshotMeta, View<K::Snapshot>)>,
    incoming: Option<(SnapshotMeta, Installer<K::Staging>)>,
    /// Transfers of snapshots that the engine has failed since the last that succeeded.
    failed_transfers: u32,
    awaiting_compaction: Vec<(RequestId, Revision)>,
    compacting: bool,
    /// Steps of the sweep that are not being made durable yet.
    sweep_steps: u32,
    tally: Tally,
}

/// The facts about earlier boots that a node needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remembered {
    /// The format level that is needed to read the group's log.
    pub level: Level,
    /// The last boot of the node that changed something.
    pub boot: u64,
}

/// The changes of a revision, for watches.
enum RevisionEvents {
    Now(Vec<Event>),
    /// A range tombstone deleted keys of this range. The history has the events later.
    Later(KeyRange),
}

/// The results of the entries that reach the engine together.
#[derive(Default)]
struct Batch {
    /// Whether there are watches. Otherwise no events are collected.
    is_watched: bool,
    /// The revision before the batch.
    published: Revision,
    /// The version of the list of members before the batch.
    list_version: Option<Index>,
    applied: Applied,
    revisions: Vec<(Revision, RevisionEvents)>,
    replies: Vec<(RequestId, Reply)>,
    /// The transactions on a divided keyspace whose callers lacked a permission.
    denied: Vec<ChangeName>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Unpersisted {
    entries: u64,
    bytes: usize,
}

impl<K: Kv> Replica<K> {
    /// Opens the replica in an engine. An empty engine is at the group's beginning.
    ///
    /// # Errors
    /// When the engine cannot be read, or has data that this version did not write.
    pub fn open(config: ReplicaConfig, engine: K) -> Result<Self, StoreError> {
        let mut store = Store::open(engine)?;
        store.set_range_tombstone_keys_min(config.marked_keys_min);
        let mut replica = Replica {
            point: SnapshotMeta { configuration: config.bootstrap.clone(), ..SnapshotMeta::default() },
            config,
            store,
            sessions: Sessions::default(),
            members: BTreeMap::new(),
            list: None,
            members_changed: 1,
            cluster: ClusterState::default(),
            quota: Quota::default(),
            auth: AuthState::default(),
            hub: Hub::default(),
            sharding: Box::default(),
            boot: 0,
            unpersisted: Unpersisted::default(),
            persisting: None,
            outgoing: BTreeMap::new(),
            incoming: None,
            failed_transfers: 0,
            awaiting_compaction: Vec::new(),
            compacting: true,
            sweep_steps: 0,
            tally: Tally::default(),
        };
        replica.load()?;
        Ok(replica)
    }

    /// The state from which the group starts.
    ///
    /// # Errors
    /// When the engine cannot be read.
    pub fn boot(&self) -> Result<GroupBoot, StoreError> {
        let mut applied = self.point.clone();
        if self.config.flaws.apply_again_after_restart {
            applied.index = Index(applied.index.0.saturating_sub(3));
        }
        Ok(GroupBoot { applied, leases: self.leases()? })
    }

    /// The facts about earlier boots that the node needs besides [`Replica::boot`].
    pub fn remembered(&self) -> Remembered {
        Remembered { level: self.cluster.level, boot: self.sessions.boot(self.config.me) }
    }

    /// The cluster's own state.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// The node of this replica.
    pub fn node(&self) -> NodeId {
        self.config.me
    }

    /// A view of the store.
    pub fn view(&self) -> View<K::Snapshot> {
        self.store.view()
    }

    /// The newest revision of the store.
    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    /// The store's compacted revision: the oldest that can be read.
    pub fn compacted(&self) -> Revision {
        self.store.compacted()
    }

    /// The last entry that was applied.
    pub fn point(&self) -> &SnapshotMeta {
        &self.point
    }

    /// The sessions, to compare replicas.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Returns the engine, for a simulated crash.
    pub fn into_engine(self) -> K {
        self.store.into_engine()
    }

    /// The size of the engine's data in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.store.size_bytes()
    }

    /// The size of the store that a quota counts, in bytes: see [`Store::quota_bytes`].
    pub fn quota_bytes(&self) -> u64 {
        self.store.quota_bytes()
    }

    /// The number of watches that are behind.
    pub fn watches_behind(&self) -> usize {
        self.hub.behind()
    }

    /// Whether compacted history, or the keys of a large deletion, are still being removed.
    pub fn is_compacting(&self) -> bool {
        self.compacting
    }

    /// The counts of what was applied since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    /// The number of versions that compaction has removed since the last call.
    pub fn take_swept_versions(&mut self) -> u64 {
        self.store.take_swept_versions()
    }

    /// Does one job.
    ///
    /// # Panics
    /// When the engine fails. A replica that cannot write must stop.
    pub fn work(&mut self, job: Job, out: &mut Output<Node>) {
        match job {
            Job::Apply { boot, entries, .. } => self.apply_or_queue(boot, entries, out),
            Job::Read { group, id, query } if !self.can_answer(&query) => {
                self.gather(id, query, group == ROUTER, out)
            }
            Job::Read { id, query, .. } => {
                let (revision, answer) = self.answer(&query);
                out.reply(id, Reply::Read { revision, answer });
            }
            Job::Watch { stream, control, .. } => self.watch(stream, control, out),
            Job::WatchTaken { stream, outputs, .. } => self.hub.taken(stream, outputs),
            Job::WatchClosed { stream, .. } => self.hub.close(stream),
            Job::AwaitCompaction { id, revision, .. } => self.awaiting_compaction.push((id, revision)),
            Job::Persist { id, .. } => {
                self.persist(out);
                if let Some(id) = id {
                    out.reply(id, Reply::Completed);
                }
            }
            Job::Snapshot { group: ROUTER, .. } => {
                self.routed(ToReplica::of(&job).expect("the node has encoded it"), out)
            }
            Job::Snapshot { job, .. } => self.snapshot(job, out),
        }
        self.finish_routing(out);
    }

    /// Whether the engine is making something durable. [`Replica::idle`] reports when it is done.
    pub fn is_persisting(&self) -> bool {
        self.persisting.is_some()
    }

    /// Whether [`Replica::idle`] has something to do now.
    pub fn has_idle_work(&self) -> bool {
        self.may_sweep()
            || self.may_clear()
            || self.store.is_counting()
            || !self.awaiting_compaction.is_empty()
            || self.hub.wants_history()
            || self.has_fetches_to_continue()
    }

    /// Does work that can wait: feeds watches that are behind, removes compacted changes and
    /// dropped shards, counts the store's size, and checks what has become durable. Returns whether
    /// there is more to do.
    pub fn idle(&mut self, out: &mut Output<Node>) -> bool {
        self.note_persisted(out);
        let mut more = self.is_divided() && self.continue_watches(out);
        if self.hub.wants_history() {
            let view = self.store.view();
            let mut outputs = HubOutput::new();
            more |= self.hub.catch_up(&view, CATCH_UP_OUTPUTS_MAX, &mut outputs);
            reply_to_watches(outputs, out);
        }
        if self.may_sweep() {
            let had_tombstones = self.store.has_range_tombstones();
            let sweep = expect_engine(self.store.compact_step(self.config.compact_step_changes));
            self.compacting = sweep == Sweep::Unfinished;
            self.sweep_steps += if had_tombstones { EXPANSION_STEPS } else { 1 };
            // Watches may have waited for the events of a range tombstone.
            more |= had_tombstones && self.hub.wants_history();
            if self.sweep_steps >= SWEEP_STEPS_MAX && self.persisting.is_none() {
                self.begin_persist(out);
            }
            more |= self.may_sweep();
        }
        if self.may_clear() {
            self.clear_step(out);
            more |= self.may_clear();
        }
        more |= expect_engine(self.store.count_step(self.config.compact_step_changes)) == Sweep::Unfinished;
        if !self.compacting {
            let sweepable = self.sweepable();
            for (id, _) in self.awaiting_compaction.extract_if(.., |(_, revision)| *revision <= sweepable) {
                out.reply(id, Reply::Completed);
            }
        }
        more
    }

    fn may_sweep(&self) -> bool {
        self.compacting && (self.persisting.is_none() || self.sweep_steps < SWEEP_STEPS_WHILE_PERSISTING)
    }

    /// Answers a query from the current state.
    pub fn answer(&self, query: &crate::Query) -> (Revision, Result<crate::Answer, StoreError>) {
        query::answer(&self.view(), query)
    }

    fn apply(&mut self, boot: u64, entries: Vec<raft::Entry>, out: &mut Output<Node>) {
        if std::mem::replace(&mut self.boot, boot) != boot {
            self.report_list(out);
            let recorded = self.recorded_leases();
            if !recorded.checkpoints.is_empty() {
                out.done(Done::Applied { group: self.config.group, applied: recorded });
            }
        }
        let (applied, again) = (self.point.index, self.config.flaws.apply_again_after_restart);
        let mut entries = entries.into_iter().filter(|entry| entry.index > applied || again).peekable();
        while let Some(first) = entries.next() {
            if self.is_blocked_compaction(&first) {
                self.send_deferred_events(out);
            }
            let list_version = self.list.as_ref().map(|list| list.version);
            let (is_watched, published) = (self.hub.watches() > 0, self.store.revision());
            let mut batch = Batch { is_watched, published, list_version, ..Batch::default() };
            self.apply_entry(first, &mut batch);
            // A batch ends before a compaction that could remove events which watches still need.
            while let Some(entry) =
                entries.next_if(|entry| !(batch.is_watched && self.is_blocked_compaction(entry)))
            {
                self.apply_entry(entry, &mut batch);
            }
            self.finish_batch(batch, out);
        }
    }

    /// Whether an entry is a compaction, while range tombstones have events that are not written.
    fn is_blocked_compaction(&self, entry: &raft::Entry) -> bool {
        let is_compaction =
            |envelope: Envelope| matches!(envelope.change.operation(), Some(Operation::Compact { .. }));
        self.store.has_range_tombstones() && Envelope::of(entry).is_some_and(is_compaction)
    }

    fn apply_entry(&mut self, entry: raft::Entry, batch: &mut Batch) {
        let raft::Entry { term, index, payload } = entry;
        let SnapshotMeta { index: last, term: last_term, .. } = self.point;
        assert!(
            (index == last.next() && term >= last_term) || self.config.flaws.apply_again_after_restart,
            "expected {} to be applied next, of {last_term} or later, found {index} of {term}",
            last.next()
        );
        self.unpersisted.entries += 1;
        (self.point.index, self.point.term) = (index, term);
        match payload {
            Payload::Noop => {}
            Payload::Configuration(configuration) => {
                self.point.configuration = configuration;
                self.members_changed += 1;
            }
            Payload::Command(bytes) => self.apply_command(index, bytes, batch),
        }
    }

    fn apply_command(&mut self, index: Index, bytes: Bytes, batch: &mut Batch) {
        let size = bytes.len();
        self.unpersisted.bytes += size;
        let level = Envelope::peek_level(&bytes);
        if level > Level::NEWEST {
            exit_with(too_new(&format!("the entry at {index}"), level));
        }
        let envelope = Envelope::decode(bytes).expect("a committed entry holds an envelope");
        if level > self.cluster.level {
            self.cluster.level = level;
            // Persist soon, so that an older program refuses the store at its start.
            self.unpersisted.entries = self.config.persist_entries;
        }
        if self.is_divisible(&envelope) {
            return self.apply_divided(index, size, envelope, batch);
        }
        if !self.sessions.admit(&envelope) {
            return;
        }
        let reply = self.change(index, envelope.origin, envelope.change, batch);
        if (envelope.origin, envelope.boot) == (self.config.me, self.boot) {
            batch.applied.sequences.push(envelope.sequence);
            batch.replies.push((RequestId(envelope.sequence), reply));
        }
    }

    /// Writes a batch to the engine, and then notifies clients, watches and the group.
    fn finish_batch(&mut self, batch: Batch, out: &mut Output<Node>) {
        self.flush();
        // Replies follow the flush: a client must be able to read the revision in its reply.
        for (id, reply) in batch.replies {
            out.reply(id, reply);
        }
        if self.is_divided() {
            self.sort_watches(batch.published);
            // A leader judges removals by the map that it has when the entry is applied.
            self.report_status(out);
            for (origin, boot, sequence) in batch.denied {
                out.done(ToNode::Denied { origin, boot, sequence }.into_done());
            }
        }
        let mut outputs = HubOutput::new();
        for (revision, events) in &batch.revisions {
            match events {
                RevisionEvents::Now(events) => self.hub.publish(*revision, events, &mut outputs),
                RevisionEvents::Later(range) => self.hub.publish_later(*revision, range),
            }
        }
        reply_to_watches(outputs, out);
        // The list comes first: a leader acts on the list that it has when the entry is applied.
        if self.list.as_ref().map(|list| list.version) != batch.list_version {
            self.report_list(out);
        }
        let applied = Applied { index: self.point.index, ..batch.applied };
        out.done(Done::Applied { group: self.config.group, applied });
        self.note_persisted(out);
        let Unpersisted { entries, bytes } = self.unpersisted;
        let due = entries >= self.config.persist_entries || bytes >= self.config.persist_bytes;
        if due && self.persisting.is_none() {
            self.begin_persist(out);
        }
    }

    /// Expands range tombstones if watches wait for their events, and sends these.
    fn send_deferred_events(&mut self, out: &mut Output<Node>) {
        if !self.hub.has_deferred() {
            return;
        }
        while self.store.has_range_tombstones() {
            expect_engine(self.store.compact_step(self.config.compact_step_changes));
        }
        let view = self.store.view();
        let mut outputs = HubOutput::new();
        while self.hub.catch_up(&view, CATCH_UP_OUTPUTS_MAX, &mut outputs) {}
        reply_to_watches(outputs, out);
    }

    /// Requests that the engine makes everything so far durable, without waiting.
    fn begin_persist(&mut self, out: &mut Output<Node>) {
        self.note_persisting_holdings();
        self.persisting = Some((expect_engine(self.store.begin_persist()), self.point.clone()));
        self.unpersisted = Unpersisted::default();
        self.sweep_steps = 0;
        self.note_persisted(out);
    }

    fn change(&mut self, index: Index, origin: NodeId, change: Change, batch: &mut Batch) -> Reply {
        match change {
            Change::Publish(attributes) => {
                self.publish(attributes);
                Reply::Completed
            }
            Change::Membership(change) => self.change_members(index, change),
            Change::Member(change) => {
                self.change_cluster(index, origin, change);
                Reply::Completed
            }
            Change::Auth(caller, change @ (AuthChange::Membership(_) | AuthChange::Alarm(_))) => {
                if let Err(error) = self.auth.rights(&caller).and_then(|rights| rights.all()) {
                    return Reply::Denied(error);
                }
                self.change(index, origin, Change::Auth(caller, change).without_caller(), batch)
            }
            Change::Auth(caller, AuthChange::Shards(change)) => {
                match self.auth.rights(&caller).and_then(|it| it.all()) {
                    Ok(()) => self.change_shards(index, change),
                    Err(error) => Reply::Denied(error),
                }
            }
            Change::Auth(_, AuthChange::Compared { at, sums }) => self.compare_shards(origin, at, &sums),
            Change::Auth(caller, AuthChange::Votes(change)) => self.change_votes(index, &caller, change),
            Change::Auth(caller, change) => self.change_auth(&caller, change, &mut batch.applied),
            Change::LeaseCheckpoint(leases) => {
                self.checkpoint_leases(leases, &mut batch.applied);
                Reply::Completed
            }
            Change::Store(operation) => {
                let caller = if origin == INTERNAL { Caller::Member } else { Caller::Nobody };
                self.operate(index, &caller, &operation, batch)
            }
            Change::Guarded(caller, operation) => self.operate(index, &caller, &operation, batch),
        }
    }

    /// Does an operation, if its caller may.
    fn operate(&mut self, index: Index, caller: &Caller, operation: &Operation, batch: &mut Batch) -> Reply {
        if let Err(error) = self.check(caller, operation) {
            self.tally.count(operation, None, 0);
            return Reply::Denied(error);
        }
        let lease_keys = match operation {
            Operation::LeaseRevoke { id } => expect_engine(self.store.lease_keys(*id)).len() as u64,
            _ => 0,
        };
        let collect = if batch.is_watched { Events::Collect } else { Events::Skip };
        let is_repeated = self.config.flaws.apply_again_after_restart;
        let index = if is_repeated { index.0.max(self.store.applied_index() + 1) } else { index.0 };
        let before = self.store.revision();
        let done = expect_engine(self.store.apply(index, operation, collect));
        let after = self.store.revision();
        assert!(
            after == before || after == before + 1,
            "expected revision {before} or the next one after entry {index}, found {after}"
        );
        self.tally.count(operation, done.outcome.as_ref().ok(), lease_keys);
        match (operation, &done.outcome) {
            (Operation::LeaseRevoke { id }, Ok(_)) => batch.applied.leases.push((*id, None)),
            (_, Ok(Outcome::LeaseGrant { id, ttl_seconds })) => {
                batch.applied.leases.push((*id, Some(seconds(*ttl_seconds))));
                // They belonged to an earlier lease with this id.
                batch.applied.checkpoints.entry(*id).and_modify(|remaining| *remaining = None);
            }
            (Operation::Compact { .. }, Ok(_)) => self.compacting = true,
            _ => {}
        }
        self.compacting |= done.later.is_some();
        match done.later {
            Some(range) if batch.is_watched => batch.revisions.push((after, RevisionEvents::Later(range))),
            None if !done.events.is_empty() => {
                batch.revisions.push((after, RevisionEvents::Now(done.events)))
            }
            _ => {}
        }
        Reply::Applied { revision: done.revision, outcome: done.outcome }
    }

    fn flush(&mut self) {
        if self.store.applied_index() < self.point.index.0 {
            self.store.skip(self.point.index.0);
        }
        self.store.set_meta(META_POINT, Some(metadata::encode_point(&self.point, self.cluster.level)));
        self.store.set_meta(META_SESSIONS, Some(self.sessions.encode()));
        expect_engine(self.store.flush());
    }

    fn persist(&mut self, out: &mut Output<Node>) {
        expect_engine(self.store.persist());
        self.unpersisted = Unpersisted::default();
        self.persisting = None;
        self.note_persisting_holdings();
        self.report_persisted(self.point.clone(), out);
    }

    fn report_persisted(&mut self, point: SnapshotMeta, out: &mut Output<Node>) {
        self.note_persisted_holdings(point.index);
        if self.is_divided() {
            // The node has to know the truncation point before it truncates.
            self.report_status(out);
        }
        out.done(Done::Persisted { group: self.config.group, point });
    }

    /// Reports what has become durable.
    fn note_persisted(&mut self, out: &mut Output<Node>) {
        let Some((sequence, _)) = self.persisting else { return };
        if expect_engine(self.store.persisted()) >= sequence
            && let Some((_, point)) = self.persisting.take()
        {
            self.report_persisted(point, out);
        }
    }

    fn watch(&mut self, stream: RequestId, control: WatchControl, out: &mut Output<Node>) {
        let view = self.store.view();
        let mut outputs = HubOutput::new();
        self.hub.control(stream, control, &view, &mut outputs);
        reply_to_watches(outputs, out);
    }

    fn load(&mut self) -> Result<(), StoreError> {
        if let Some(bytes) = self.store.meta(META_POINT)? {
            let (point, level) = metadata::decode_point(bytes)
                .ok_or_else(|| unknown_version("log position and membership"))?;
            if level > Level::NEWEST {
                return Err(StoreError::Engine(too_new("the store", level)));
            }
            (self.point, self.cluster.level) = (point, level);
        }
        // Everything that an installed snapshot lacks is reset: the state of two replicas must not
        // be mixed.
        let cluster = decode_stored(self.store.meta(META_CLUSTER)?, "alarms")?.unwrap_or_default();
        self.cluster = ClusterState { level: self.cluster.level, ..cluster };
        self.sessions = decode_stored(self.store.meta(META_SESSIONS)?, "sessions")?.unwrap_or_default();
        self.members = metadata::by_member(decode_stored(self.store.meta(META_MEMBERS)?, "members")?);
        self.load_auth()?;
        self.list = decode_stored(self.store.meta(META_MEMBERSHIP)?, "listed members")?;
        self.members_changed += 1;
        self.load_shards()
    }
}

/// Unwinds with the reason, which the driver reports. There is no panic message or backtrace: a
/// full disk is not a bug.
fn expect_engine<T>(result: Result<T, StoreError>) -> T {
    result.unwrap_or_else(|error| exit_with(format!("the store cannot go on: {error}")))
}

fn reply_to_watches(outputs: HubOutput, out: &mut Output<Node>) {
    for (stream, output) in outputs {
        out.reply(stream, Reply::Watch(output));
    }
}

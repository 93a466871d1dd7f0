//! Applies committed entries to the node's replica, in order, and does the replica's other jobs.
//!
//! [`Applier`] is the worker of the apply queue. After each job it first publishes the replica's
//! state in [`Shared`], and then delivers the replies, so that a client can read its own change.
//! The core may run it on its own thread if the jobs are few and small ([`is_quick`]), and the
//! storage engine does not *lag*. It lags while it is slow to make changes durable, while its
//! flushes are far behind, and for a while after a slow batch.

mod meter;
mod outlook;
mod shards;
mod sweep_pace;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::change::{Envelope, command_of};
use synod_database::node::{Done, Job, Node};
use synod_database::replica::Replica;
use synod_database::{Level, Query, raft};
use synod_datadir::Engine;
use synod_machine::{Mono, Output, Worker as _};
use synod_storage::mvcc::Operation;

use self::meter::Meter;
pub use self::shards::Reporter;
use self::sweep_pace::SweepPace;
use crate::engine::state::Shared;
use crate::engine::state::clients::ClientResponse;
use crate::engine::state::combiner::QueueWorker;
use crate::engine::state::inputs::CoreInput;
use crate::engine::state::recovery::{self, NextStart};
use crate::metrics::signed;

/// Consecutive jobs are merged into one batch until that has this many entries.
const BATCH_ENTRIES_MAX: usize = 4_096;
/// Merging also ends at this many bytes, because the engine gets a copy of the whole batch, and no
/// client is answered before its end.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// This many changes of single keys take about half a millisecond, for which the core can wait.
const QUICK_ENTRIES_MAX: usize = 128;
const QUICK_BYTES_MAX: usize = 64 << 10;
/// A batch that takes longer is slow. Even a small one may be, because of reads from the disk or
/// many watches.
const SLOW_BATCH: Duration = Duration::from_millis(20);
/// After a slow batch, only the apply thread applies entries for this long.
const SLOW_FOR: Duration = Duration::from_secs(1);
/// When the engine takes longer to make something durable, applying may soon have to wait for it.
const ENGINE_LAGS_AFTER: Duration = Duration::from_millis(200);
/// How often to check whether the engine has made something durable, when nothing else happens.
const CHECK_PERSISTED_EVERY: Duration = Duration::from_millis(20);

pub struct Applier {
    replica: Replica<Engine>,
    shared: Arc<Shared>,
    /// The replica's replies for clients and results for the node, until they are delivered.
    out: Output<Node>,
    meter: Meter,
    reporter: Reporter,
    /// The last entry whose effects are published.
    published: raft::Index,
    /// Whether the last report of the replica had damage.
    is_damaged: bool,
    /// The versions of the members and of the shard map as of the entry `published`. Only a change
    /// of these can give this member the only copy of some keys.
    layout: Option<(u64, raft::Index)>,
    data_dir: PathBuf,
    began: Instant,
    /// The replica has work for when no jobs wait.
    has_idle_work: bool,
    /// Since when the engine has been making something durable.
    persisting_since: Option<Instant>,
    /// When the last slow batch began.
    slow_at: Option<Instant>,
    sweep_pace: SweepPace,
}

/// Whether the core's thread may do these jobs itself: they are few, and each touches few keys.
/// While the replica `has_large_reads`, no message about shards is quick, because even a small
/// answer may let such a read go on.
pub fn is_quick(jobs: &[Job], has_large_reads: bool) -> bool {
    let mut count = 0;
    let mut bytes = 0;
    for job in jobs {
        let is_still_quick = if let Job::Apply { entries, .. } = job {
            count += entries.len();
            bytes += entries.iter().filter_map(command_of).map(Bytes::len).sum::<usize>();
            count <= QUICK_ENTRIES_MAX && bytes <= QUICK_BYTES_MAX && entries.iter().all(is_quick_entry)
        } else {
            count += 1;
            count <= QUICK_ENTRIES_MAX && is_quick_routing(job, has_large_reads)
        };
        if !is_still_quick {
            return false;
        }
    }
    true
}

/// Whether a job other than applying is quick: a read of single keys, or small messages about
/// shards. `all_keys` is false for a transaction that names a range.
fn is_quick_routing(job: &Job, has_large_reads: bool) -> bool {
    match job {
        Job::Read { query: Query::Range(request), .. } => request.range.is_single(),
        Job::Read { query: Query::Txn(txn), .. } => txn.all_keys(&mut |_| true),
        Job::ShardMessages { messages, .. } => !has_large_reads && messages.are_quick(),
        _ => false,
    }
}

fn is_quick_entry(entry: &raft::Entry) -> bool {
    let Some(command) = command_of(entry) else { return true };
    let envelope = Envelope::decode(command.clone());
    match envelope.as_ref().and_then(|envelope| envelope.change.own_or_mirrored_operation()) {
        Some(Operation::Put(_) | Operation::LeaseGrant { .. }) => true,
        Some(Operation::Delete(delete)) => delete.range.is_single(),
        Some(Operation::Txn(txn)) => txn.all_keys(&mut |_| true),
        _ => false,
    }
}

impl Applier {
    pub fn new(
        replica: Replica<Engine>,
        reporter: Reporter,
        shared: Arc<Shared>,
        data_dir: PathBuf,
    ) -> Applier {
        Applier {
            is_damaged: false,
            layout: None,
            data_dir,
            replica,
            reporter,
            published: raft::Index(0),
            meter: Meter::new(Arc::clone(&shared.metrics), shared.accounts.slow_apply),
            shared,
            out: Output::default(),
            began: Instant::now(),
            has_idle_work: true,
            persisting_since: None,
            slow_at: None,
            sweep_pace: SweepPace::default(),
        }
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.began.elapsed())
    }

    fn work(&mut self, job: Job) {
        let is_write = matches!(job, Job::Apply { .. } | Job::Snapshot(_));
        let entries = if let Job::Apply { entries, .. } = &job { entries.len() } else { 0 };
        let began = Instant::now();
        self.meter.begin(&job, began);
        self.prepare_readers(&job);
        self.replica.work(self.now(), job, &mut self.out);
        self.publish(is_write, began);
        self.sweep_pace.add_work(entries, began.elapsed());
    }

    /// Prepares readers for a job, because a view can show its effects before they are published.
    /// From here on they look into their view for the users or the held keys, if the job may change
    /// those.
    fn prepare_readers(&self, job: &Job) {
        let Shared { auth, shards, .. } = &*self.shared;
        match job {
            Job::Apply { entries, .. } => {
                // The entries are not decoded here, so the format level stands for the kind of
                // change. A level that is not known to leave the users alone counts as changing
                // them.
                for entry in entries {
                    match command_of(entry).map_or(Level::FIRST, |bytes| Envelope::peek_level(bytes)) {
                        level if level < Level::AUTH || level == Level::TIMES => {}
                        Level::SHARDS => shards.set_may_be_divided(true),
                        _ => auth.expect(entry.index),
                    }
                }
            }
            Job::Snapshot(raft::Job::Install { .. }) => {
                // The index 0 stands for a snapshot.
                auth.expect(raft::Index(0));
                shards.set_may_be_divided(true);
            }
            _ => {}
        }
    }

    /// Publishes and counts the effects of the work since `began`. `is_write` says that the work
    /// was to change the store; in a divided keyspace other work may apply entries as well.
    fn publish(&mut self, is_write: bool, began: Instant) {
        self.shared.store.set_size(self.replica.usage());

        // A repair changes the store too, and applies the entries that have waited for it.
        let was_damaged = self.is_damaged;
        self.is_damaged = self.replica.is_damaged();
        let is_repairing = was_damaged || self.is_damaged;
        if !is_write && !is_repairing && !self.replica.is_divided() {
            return;
        }

        let applied = self.replica.point().index;
        let has_changed_store = is_write || is_repairing || self.published != applied;
        self.published = applied;
        if has_changed_store {
            self.publish_state(applied);
        }
        let replica = &mut self.replica;
        if is_repairing {
            publish_damage(replica, &self.shared, &self.data_dir);
        }
        self.reporter.follow(replica, &self.shared, began);
        self.measure(has_changed_store, began);
    }

    /// Publishes the replica's state after the entry `applied`, and ends the watches if they may
    /// not go on in it.
    fn publish_state(&mut self, applied: raft::Index) {
        let replica = &mut self.replica;
        let shared = &self.shared;
        shared.store.publish(replica.revision(), replica.compacted());
        shared.outcomes.follow(replica.outcomes());
        let layout = Some((replica.members_changed(), replica.shard_map().version));
        if self.layout != layout {
            self.layout = layout;
            shared.outcomes.set_only_copy(replica.has_only_copy());
        }
        shared.alarms.publish(replica);

        // `is_guarded` says that requests must be checked. The users can only have changed if
        // `prepare_readers` has set it, or it was set before.
        if shared.auth.is_guarded() {
            // Publishing clears it again if authentication is off.
            let have_users_changed = shared.auth.publish(replica.auth(), applied);
            if have_users_changed && shared.auth.is_guarded() && !shared.freshness.is_current() {
                // The member may be behind the cluster, so it may have permitted these watches by
                // users that were already out of date.
                shared.clients.end_watches();
            }
        }

        shared.members.publish(replica);
        let must_end_watches = shared.moving.publish(replica);
        if must_end_watches {
            shared.clients.end_watches();
        }
    }

    /// Adds the work since `began` to the metrics, and notes whether it was a slow batch.
    fn measure(&mut self, has_changed_store: bool, began: Instant) {
        let shared = &self.shared;
        let tally = self.replica.take_tally();
        let took = began.elapsed();
        if has_changed_store {
            self.meter.applied(&tally, took);
        }
        self.meter.routed(&tally);
        if took > SLOW_BATCH {
            self.slow_at = Some(began);
        }
        for done in &self.out.done {
            self.meter.done(done, took);
        }
        if tally.promotions > 0 && shared.raft_status().role == raft::Role::Leader {
            shared.metrics.promotions.inc_by(signed(tally.promotions));
        }
    }

    /// Notes whether the engine is making something durable, and tells the core whether applying
    /// may take long.
    fn set_persisting(&mut self, is_persisting: bool) {
        if is_persisting {
            self.persisting_since.get_or_insert_with(Instant::now);
        } else {
            self.persisting_since = None;
        }
        let persists_slowly = self.persisting_since.is_some_and(|since| since.elapsed() > ENGINE_LAGS_AFTER);
        if self.slow_at.is_some_and(|at| at.elapsed() > SLOW_FOR) {
            self.slow_at = None;
        }
        let lags = persists_slowly || self.slow_at.is_some() || self.shared.store.views.is_backlogged();
        self.shared.set_engine_lags(lags);
    }
}

impl QueueWorker for Applier {
    type Item = Job;

    fn process(&mut self, jobs: &mut VecDeque<Job>) {
        while let Some(job) = jobs.pop_front() {
            self.work(merge(job, jobs));
            deliver(&mut self.out, &self.shared);
            self.shared.apply.progress().step();
        }
        self.has_idle_work |= self.replica.has_idle_work();
        self.set_persisting(self.replica.is_persisting());
    }

    /// Does one step of the replica's idle work, such as the sweep.
    fn run_timers(&mut self) {
        let began = Instant::now();
        let is_compaction_step = self.meter.is_compacting() && self.has_idle_work;
        let swept = self.replica.limit_sweep(self.sweep_pace.next_step());
        self.has_idle_work = self.replica.idle(self.now(), &mut self.out);
        if let Some(changes) = swept {
            self.sweep_pace.add_step(changes, began.elapsed());
        }
        let is_write = false;
        self.publish(is_write, began);

        let replica = &mut self.replica;
        self.shared.metrics.compacted_versions.inc_by(replica.take_swept_versions());
        if self.meter.is_compacting() {
            self.meter.compacted(is_compaction_step.then(|| began.elapsed()), !replica.is_compacting());
        }
        deliver(&mut self.out, &self.shared);
        self.shared.metrics.slow_watchers.set(signed(replica.watches_behind() as u64));
        let is_persisting = replica.is_persisting();
        self.set_persisting(is_persisting);
    }

    fn deadline(&self) -> Option<Instant> {
        if self.has_idle_work {
            return Some(Instant::now());
        }
        self.persisting_since.map(|_| Instant::now() + CHECK_PERSISTED_EVERY)
    }
}

/// Publishes the replica's damage. If no repair can help, it begins a recovery in a new directory.
fn publish_damage(replica: &Replica<Engine>, shared: &Shared, data_dir: &Path) {
    let report = replica.damage();
    if report.must_recover && shared.raft_status().leader.is_some() && shared.failure().borrow().is_none() {
        let reason =
            format!("the disk has lost {}, and the other members have compacted it", report.damage.first);
        recovery::begin(shared, data_dir, &reason, NextStart::InNewDirectory);
    }
    shared.damage.publish(report, &shared.metrics);
}

/// Merges the applies that follow into this one: one batch and one flush of the engine.
fn merge(job: Job, jobs: &mut VecDeque<Job>) -> Job {
    let Job::Apply { boot, mut entries } = job else { return job };
    let bytes_of = |entries: &[raft::Entry]| entries.iter().map(raft::Entry::bytes).sum::<usize>();
    let mut bytes = bytes_of(&entries);
    while entries.len() < BATCH_ENTRIES_MAX
        && bytes < BATCH_BYTES_MAX
        && let Some(Job::Apply { .. }) = jobs.front()
        && let Some(Job::Apply { entries: more, .. }) = jobs.pop_front()
    {
        bytes += bytes_of(&more);
        entries.extend(more);
    }
    Job::Apply { boot, entries }
}

/// Passes the replica's replies to the clients, and its results to the core.
fn deliver(out: &mut Output<Node>, shared: &Shared) {
    let events = shared.watch_backlogs.add(&out.replies);
    if events > 0 {
        shared.metrics.events.inc_by(events);
    }
    // A token must be valid before its client gets it.
    for done in &mut out.done {
        let Done::Applied(applied) = done else { continue };
        if !applied.logins.is_empty() {
            shared.auth.learn(applied, shared.freshness.entries_since());
        }
    }
    if !out.replies.is_empty() {
        shared.clients.respond(out.replies.drain(..).map(|(id, reply)| (id, ClientResponse::Reply(reply))));
    }
    if !out.done.is_empty() {
        shared.submit(out.done.drain(..).map(CoreInput::Done));
    }
}

#[cfg(test)]
mod tests {
    use synod_database::change::Change;
    use synod_machine::NodeId;
    use synod_storage::mvcc::{DeleteRequest, KeyRange, PutRequest, RangeRequest, RequestOp, TxnRequest};

    use super::*;

    fn job(operation: Operation, count: usize) -> [Job; 1] {
        let change = Change::Store(operation);
        let envelope = Envelope::new((NodeId(1), 1, 1), 1, change);
        let payload = raft::Payload::Command(envelope.encode());
        let entry = raft::Entry { term: raft::Term(1), index: raft::Index(1), payload };
        [Job::Apply { boot: 1, entries: vec![entry; count] }]
    }

    // Guarantee (api): A change of unbounded cost is never applied on the thread that sends
    // heartbeats.
    /// The core sends no heartbeats while it applies.
    #[test]
    fn changes_of_unbounded_cost_are_left_to_the_thread_of_apply() {
        let put = || Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() });
        let delete = |range| Operation::Delete(DeleteRequest { range, prev_kv: false });
        let read = |range| {
            let read = RequestOp::Range(RangeRequest { range, ..RangeRequest::default() });
            Operation::Txn(TxnRequest { failure: vec![read], ..TxnRequest::default() })
        };
        for quick in [put(), delete(KeyRange::key("k")), read(KeyRange::key("k"))] {
            assert!(is_quick(&job(quick, QUICK_ENTRIES_MAX), false));
        }
        assert!(!is_quick(&job(put(), QUICK_ENTRIES_MAX + 1), false));
        for slow in [delete(KeyRange::all()), read(KeyRange::all()), Operation::LeaseRevoke { id: 1 }] {
            assert!(!is_quick(&job(slow, 1), false));
        }
    }

    #[test]
    fn applies_are_merged_up_to_a_bound_of_bytes() {
        let put = Operation::Put(PutRequest { value: vec![0; 1 << 20].into(), ..PutRequest::default() });
        let [first] = job(put, 1);
        let mut jobs = VecDeque::from(vec![first.clone(); 19]);
        let Job::Apply { entries, .. } = merge(first, &mut jobs) else { panic!("expected an apply") };
        assert_eq!((entries.len(), jobs.len()), (8, 12));
    }

    #[test]
    fn only_reads_of_single_keys_are_gathered_on_the_thread_of_the_core() {
        let id = synod_machine::RequestId(1);
        let consistency = synod_database::Consistency::Linearizable;
        let request = |range| RangeRequest { range, ..RangeRequest::default() };
        let read = |range| [Job::Read { id, query: Query::Range(request(range)), consistency }];
        assert!(is_quick(&read(KeyRange::key("k")), false));
        assert!(!is_quick(&read(KeyRange::prefix("k")), false));
        assert!(!is_quick(&[Job::read_page(id, &request(KeyRange::all()), consistency)], false));
    }
}

//! Applies committed entries to the node's replicas, in order.

mod meter;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::proposal::{Envelope, command_of};
use synod_database::{Done, GroupId, Job, Replicas, raft};
use synod_machine::{Mono, Output, Worker as _};
use synod_storage::mvcc::{Operation, RequestOp, TxnRequest};

use self::meter::Meter;
use super::clients::ClientResponse;
use super::combiner::QueueWorker;
use super::inputs::CoreInput;
use super::shared::Shared;
use super::timed_kv::Engine;
use crate::metrics::signed;

/// Entries of consecutive jobs that are applied as one batch.
const BATCH_ENTRIES_MAX: usize = 4_096;
/// This many changes of single keys take about half a millisecond, for which the core can wait.
const QUICK_ENTRIES_MAX: usize = 128;
const QUICK_BYTES_MAX: usize = 64 << 10;
/// A batch may still be slow, because of reads from the disk or many watches.
const SLOW_BATCH: Duration = Duration::from_millis(20);
/// After a slow batch, only the apply thread applies entries for this long.
const SLOW_FOR: Duration = Duration::from_secs(1);
/// When the engine takes longer to make something durable, applying may soon have to wait for it.
const ENGINE_LAGS_AFTER: Duration = Duration::from_millis(200);
/// How often to check whether the engine has made something durable, when nothing else happens.
const CHECK_PERSISTED_EVERY: Duration = Duration::from_millis(20);

pub struct Applier {
    replicas: Replicas<Engine>,
    shared: Arc<Shared>,
    out: Output<synod_database::Node>,
    meter: Meter,
    began: Instant,
    /// The replicas have work for when no jobs wait.
    has_idle_work: bool,
    /// Since when the engine has been making something durable.
    persisting_since: Option<Instant>,
    /// When the last slow batch began.
    slow_at: Option<Instant>,
    /// When to drop an outdated view; `None` if nothing has changed since the last time.
    drop_view_at: Option<Instant>,
}

/// Whether the core's thread may do these jobs itself: they are few, and each touches few keys.
pub fn is_quick(jobs: &[Job]) -> bool {
    let (mut count, mut bytes) = (0, 0);
    jobs.iter().all(|job| {
        let Job::Apply { entries, .. } = job else { return false };
        count += entries.len();
        bytes += entries.iter().filter_map(command_of).map(Bytes::len).sum::<usize>();
        count <= QUICK_ENTRIES_MAX && bytes <= QUICK_BYTES_MAX && entries.iter().all(is_quick_entry)
    })
}

fn is_quick_entry(entry: &raft::Entry) -> bool {
    let Some(command) = command_of(entry) else { return true };
    let envelope = Envelope::decode(command.clone());
    match envelope.as_ref().and_then(|envelope| envelope.change.operation()) {
        Some(Operation::Put(_) | Operation::LeaseGrant { .. }) => true,
        Some(Operation::Delete(delete)) => delete.range.is_single(),
        Some(Operation::Txn(txn)) => has_single_keys(txn),
        _ => false,
    }
}

fn has_single_keys(txn: &TxnRequest) -> bool {
    txn.compare.iter().all(|compare| compare.range.is_single())
        && txn.success.iter().chain(&txn.failure).all(|op| match op {
            RequestOp::Put(_) => true,
            RequestOp::Range(range) => range.range.is_single(),
            RequestOp::Delete(delete) => delete.range.is_single(),
            RequestOp::Txn(txn) => has_single_keys(txn),
        })
}

impl Applier {
    pub fn new(replicas: Replicas<Engine>, shared: Arc<Shared>) -> Applier {
        Applier {
            replicas,
            meter: Meter::new(Arc::clone(&shared.metrics)),
            shared,
            out: Output::default(),
            began: Instant::now(),
            has_idle_work: true,
            persisting_since: None,
            slow_at: None,
            drop_view_at: None,
        }
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.began.elapsed())
    }

    fn set_persisting(&mut self, is_persisting: bool) {
        self.persisting_since = is_persisting.then(|| self.persisting_since.unwrap_or_else(Instant::now));
        let lags = self.persisting_since.is_some_and(|since| since.elapsed() > ENGINE_LAGS_AFTER);
        self.slow_at.take_if(|at| at.elapsed() > SLOW_FOR);
        self.shared.set_engine_lags(lags || self.slow_at.is_some() || self.shared.views.is_backlogged());
    }

    fn drop_outdated_view(&mut self) {
        self.drop_view_at = self.shared.drop_outdated_view().err();
    }
}

impl QueueWorker for Applier {
    type Item = Job;

    fn process(&mut self, jobs: &mut VecDeque<Job>) {
        let worked = !jobs.is_empty();
        while let Some(job) = jobs.pop_front() {
            let job = merge(job, jobs);
            let changes = matches!(job, Job::Apply { .. } | Job::Snapshot { .. });
            let before = Instant::now();
            self.meter.begin(&job, before);
            self.shared.auth.expect(&job);
            self.replicas.work(self.now(), job, &mut self.out);
            if changes && let Some(replica) = self.replicas.get_mut(GroupId::default()) {
                self.shared.publish(replica.revision(), replica.compacted());
                self.shared.alarms.publish(replica.node(), replica.cluster());
                let has_changed = self.shared.auth.is_guarded() && self.shared.auth.publish(replica.auth());
                if has_changed && self.shared.auth.is_guarded() && !self.shared.freshness.is_current() {
                    // They may have been permitted by users that were out of date at that time.
                    self.shared.clients.end_watches();
                }
                self.shared.members.publish(replica);
                let (tally, took) = (replica.take_tally(), before.elapsed());
                self.meter.applied(&tally, took);
                if took > SLOW_BATCH {
                    self.slow_at = Some(before);
                }
                self.out.done.iter().for_each(|done| self.meter.done(done, took));
                if tally.promotions > 0 && self.shared.raft_status().role == raft::Role::Leader {
                    self.shared.metrics.promotions.inc_by(signed(tally.promotions));
                }
            }
            deliver(&mut self.out, &self.shared);
            self.shared.apply.progress().step();
        }
        if let Some(replica) = self.replicas.get(GroupId::default()) {
            self.has_idle_work |= replica.has_idle_work();
            let is_persisting = replica.is_persisting();
            self.set_persisting(is_persisting);
        }
        if worked {
            self.drop_outdated_view();
        }
    }

    fn run_timers(&mut self) {
        let step_began = (self.meter.is_compacting() && self.has_idle_work).then(Instant::now);
        self.has_idle_work = self.replicas.idle(self.now(), &mut self.out);
        let Some(replica) = self.replicas.get_mut(GroupId::default()) else { return };
        self.shared.metrics.compacted_versions.inc_by(replica.take_swept_versions());
        if self.meter.is_compacting() {
            self.meter.compacted(step_began.map(|began| began.elapsed()), !replica.is_compacting());
        }
        deliver(&mut self.out, &self.shared);
        self.shared.metrics.slow_watchers.set(signed(replica.watches_behind() as u64));
        let is_persisting = replica.is_persisting();
        self.set_persisting(is_persisting);
        if self.has_idle_work || self.drop_view_at.is_some() {
            self.drop_outdated_view();
        }
    }

    fn deadline(&self) -> Option<Instant> {
        if self.has_idle_work {
            return Some(Instant::now());
        }
        let persisted = self.persisting_since.map(|_| Instant::now() + CHECK_PERSISTED_EVERY);
        [self.drop_view_at, persisted].into_iter().flatten().min()
    }
}

/// Merges the applies that follow into this one: one batch and one flush of the engine.
fn merge(job: Job, jobs: &mut VecDeque<Job>) -> Job {
    let Job::Apply { group, boot, mut entries } = job else { return job };
    while entries.len() < BATCH_ENTRIES_MAX
        && let Some(Job::Apply { group: next, .. }) = jobs.front()
        && *next == group
        && let Some(Job::Apply { entries: more, .. }) = jobs.pop_front()
    {
        entries.extend(more);
    }
    Job::Apply { group, boot, entries }
}

fn deliver(out: &mut Output<synod_database::Node>, shared: &Shared) {
    let events = shared.watch_backlogs.add(&out.replies);
    if events > 0 {
        shared.metrics.events.inc_by(events);
    }
    for done in &mut out.done {
        let Done::Applied { applied, .. } = done else { continue };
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
    use synod_database::proposal::Change;
    use synod_machine::NodeId;
    use synod_storage::mvcc::{DeleteRequest, KeyRange, PutRequest, RangeRequest};

    use super::*;

    fn job(operation: Operation, count: usize) -> [Job; 1] {
        let change = Change::Store(operation);
        let envelope = Envelope { origin: NodeId(1), boot: 1, sequence: 1, floor: 1, change };
        let payload = raft::Payload::Command(envelope.encode());
        let entry = raft::Entry { term: raft::Term(1), index: raft::Index(1), payload };
        [Job::Apply { group: GroupId::default(), boot: 1, entries: vec![entry; count] }]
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
            assert!(is_quick(&job(quick, QUICK_ENTRIES_MAX)));
        }
        assert!(!is_quick(&job(put(), QUICK_ENTRIES_MAX + 1)));
        for slow in [delete(KeyRange::all()), read(KeyRange::all()), Operation::LeaseRevoke { id: 1 }] {
            assert!(!is_quick(&job(slow, 1)));
        }
    }
}

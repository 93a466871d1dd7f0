//! The replica at one node: its store, sessions and watches.
//!
//! It does its jobs in order, and answers the clients of its node. Everything except the watches is
//! in the store: it is written in one batch with the data, and snapshots include it. So a replica
//! that starts from its engine, or from another replica's snapshot, continues as if it had applied
//! every entry itself.
//!
//! Clients, watchers and the node are notified of a change only after readers can see it.

// The parts, each of which knows only those above it:
// - `failure`: which errors of the store are damage, and which end the member;
// - `damage`: the work that waits because the store is damaged, and the repair;
// - `state`: the store, and what the entries of the log change in it;
// - `persistence`, `pace` and `reports`: what is durable, and how far the peers have come;
// - `base`: the parts above together with the watches, as one value that all further parts work on;
// - `savepoint`: what is taken back when an entry meets damage;
// - `sharding`: the work in a divided keyspace;
// - `apply` and `snapshots`: the two ways in which the state advances;
// - `damage_host`: what `damage` needs of all these.
//
// This file has the job loop. The other methods of `Replica` are with their subjects: `contents`,
// `figures`, `replay`, `force`, `damage_host` and `sharding/status.rs`.
mod apply;
mod base;
mod batch;
mod config;
mod contents;
mod damage;
mod damage_host;
mod failure;
mod figures;
mod force;
mod pace;
mod persistence;
mod replay;
mod reports;
mod restore;
mod savepoint;
mod sharding;
mod snapshots;
mod state;
mod tally;

use synod_machine::{Mono, Output, RequestId, Worker};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{RangeRequest, Revision, StoreError};

use self::base::Base;
use self::damage::Repairs;
use self::damage_host::ApplyingParts;
use self::sharding::Sharding;
use self::snapshots::Snapshots;
use crate::node::{Done, Job, Node, Reply};
use crate::query;

pub use self::config::{ReplicaConfig, ShardingConfig};
pub use self::damage::DamageReport;
#[doc(hidden)]
pub use self::damage::Outcomes;
#[doc(hidden)]
pub use self::force::last_entry;
pub use self::force::{ForceRefusal, Survivor};
pub use self::replay::Replayed;
pub use self::restore::{Founding, Importing, Repetition, Restored, Restoring};
pub use self::tally::Tally;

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

    /// Returns the engine, for a simulated crash.
    pub fn into_engine(self) -> K {
        self.base.state.store.into_engine()
    }

    /// Whether [`Worker::idle`] has something to do now.
    pub fn has_idle_work(&self) -> bool {
        self.base.may_sweep()
            || self.repairs.has_work()
            || self.base.may_count()
            || !self.awaiting_compaction.is_empty()
            || self.base.may_catch_up()
            || self.sharding.has_idle_work(&self.base)
    }

    /// Takes the next step of the repair. Returns whether there may be more to do at once.
    fn step_repairs(&mut self, now: Mono, out: &mut Output<Node>) -> bool {
        let mut applier = ApplyingParts { sharding: &mut self.sharding, snapshots: &mut self.snapshots };
        self.repairs.step(now, &mut self.base, &mut applier, out)
    }
}

impl<K: Kv> Worker<Node> for Replica<K> {
    fn work(&mut self, now: Mono, job: Job, out: &mut Output<Node>) {
        let Replica { base, sharding, .. } = self;
        // These jobs may let the copy of a shard go on. For its last pages a copy *pauses* the
        // applying of entries (`sharding/copies.rs`), so they may also end such a pause.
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
                if let Some(entries) = sharding.queue_during_pause(entries) {
                    apply::apply(base, sharding, boot, entries, out);
                }
            }
            Job::Read { id, query, consistency } if !base.state.can_answer(&query) => {
                sharding.read(&mut base.state, id, query, consistency, out)
            }
            Job::Read { id, query, .. } => {
                let (revision, answer) = query::answer(&base.state.store.view(), &query);
                out.reply(id, Reply::Read { revision, answer });
            }
            Job::ReadPage { id, span, revision, limit, keys_only, consistency } => {
                let request = RangeRequest { revision, limit, keys_only, ..RangeRequest::default() };
                sharding.read_page(&base.state, id, span, request, consistency, out);
            }
            Job::DoubtfulLeaseKeys { id, lease, caller, writes } => {
                sharding.read_doubtful_keys(&base.state, id, lease, caller, writes, out);
            }
            Job::BackupPage { id, span, cursor, compacted, until } => {
                sharding.backup_page(base, id, span, cursor, compacted, until)
            }
            Job::Watch { stream, control } => base.watch(stream, control, out),
            Job::WatchTaken { stream, outputs } => {
                // The client has room again, so watches that damage has paused get another try.
                base.impairment.retry_watches();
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
                    self.repairs.yield_to_leader(now);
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

        self.step_repairs(now, out);
        if concerns_copies {
            apply::advance_copies(&mut self.base, &mut self.sharding, out);
        }
        self.sharding.finish_job(&mut self.base, out);
    }

    /// Feeds watches that are behind, removes compacted changes and dropped shards, counts the
    /// store's size, and checks what has become durable.
    fn idle(&mut self, now: Mono, out: &mut Output<Node>) -> bool {
        let Replica { base, sharding, .. } = self;
        base.note_persisted(out);
        let mut more = sharding.idle(base, out);
        if base.may_catch_up() {
            more |= base.catch_up_watches(out);
        }
        if base.may_sweep() {
            more |= base.sweep(out);
        }
        more |= sharding.clear(base, out);
        more |= base.count();

        let applied = base.state.point.index;
        let was_damaged = base.state.store.is_damaged();
        more |= self.step_repairs(now, out);
        // The end of a repair begins another count of the store's size.
        more |= was_damaged && !self.base.state.store.is_damaged();
        // The repair has applied entries that had waited, and calls or watches may depend on them.
        if self.base.state.point.index > applied {
            self.sharding.finish_job(&mut self.base, out);
        }

        // In a divided keyspace the sweep follows a compaction only after a delay, so an idle sweep
        // need not have reached every awaited revision.
        if !self.base.state.compacting {
            let sweepable = self.sharding.sweepable();
            for awaited in self.awaiting_compaction.extract_if(.., |awaited| awaited.revision <= sweepable) {
                out.reply(awaited.id, Reply::Completed);
            }
        }
        more
    }
}

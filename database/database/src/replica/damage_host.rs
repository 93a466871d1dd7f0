//! Gives the handling of [damage](super::damage) what it needs, and shows the damage to the driver.

use bytes::Bytes;
use synod_machine::Output;
use synod_raft::{Entry, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{RepairStep, Store, StoreError};

use super::apply::apply;
use super::base::Base;
use super::damage::{Applier, DamageReport, FirstOutcomes, Host, Impairment, Installation, Outcomes};
use super::sharding::Sharding;
use super::snapshots::Snapshots;
use super::{Replica, ReplicaConfig};
use crate::node::Node;
use crate::repair::message::StoreChunk;
use crate::shard_map::SpanSet;

impl<K: Kv> Replica<K> {
    /// The damage of the store, and the progress of its repair.
    pub fn damage(&self) -> DamageReport {
        self.repairs.report(&self.base)
    }

    /// Whether the store has damage, or an entry waits for its repair.
    pub fn is_damaged(&self) -> bool {
        self.base.is_damaged()
    }

    /// The outcomes of the entries that are not durable in the store, for the driver to save.
    #[doc(hidden)]
    pub fn outcomes(&self) -> &Outcomes {
        self.base.state.outcomes.recorded()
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
}

impl<K: Kv> Host for Base<K> {
    type Engine = K;

    fn config(&self) -> &ReplicaConfig {
        &self.state.config
    }

    fn store(&self) -> &Store<K> {
        &self.state.store
    }

    fn store_mut(&mut self) -> &mut Store<K> {
        &mut self.state.store
    }

    fn impairment(&self) -> &Impairment {
        &self.impairment
    }

    fn impairment_mut(&mut self) -> &mut Impairment {
        &mut self.impairment
    }

    fn outcomes(&self) -> &FirstOutcomes {
        &self.state.outcomes
    }

    fn outcomes_mut(&mut self) -> &mut FirstOutcomes {
        &mut self.state.outcomes
    }

    fn point(&self) -> &SnapshotMeta {
        &self.state.point
    }

    fn held_keys(&self) -> &SpanSet {
        self.state.holdings.held()
    }

    fn repair_step(&mut self) -> Result<RepairStep, StoreError> {
        self.state.store.repair_step(self.state.holdings.held().spans())
    }

    fn is_corrupt(&self) -> bool {
        self.state.is_corrupt()
    }

    fn is_recovering(&self) -> bool {
        // A recovering member has no boot number until it has caught up.
        self.state.boot == 0
    }

    fn is_follower(&self) -> bool {
        !self.state.moving.phase.takes_changes()
    }

    fn persist(&mut self, out: &mut Output<Node>) {
        Base::persist(self, out);
    }

    fn begin_persist(&mut self, out: &mut Output<Node>) {
        Base::begin_persist(self, out);
    }

    fn is_persist_due(&self) -> bool {
        self.persistence.is_due(&self.state.config)
    }

    fn count_unpersisted(&mut self, bytes: usize) {
        self.persistence.bytes += bytes;
    }

    fn request_sweep(&mut self) {
        self.state.compacting = true;
    }

    fn may_sweep(&self) -> bool {
        Base::may_sweep(self)
    }

    fn may_catch_up(&self) -> bool {
        Base::may_catch_up(self)
    }
}

/// The parts of the replica, beside its [`Base`], that are needed to apply entries and to install
/// snapshots.
pub(super) struct ApplyingParts<'r, K: Kv> {
    pub sharding: &'r mut Sharding,
    pub snapshots: &'r mut Snapshots<K>,
}

impl<K: Kv> Applier<Base<K>> for ApplyingParts<'_, K> {
    fn apply(&mut self, base: &mut Base<K>, entries: Vec<Entry>, out: &mut Output<Node>) {
        apply(base, self.sharding, base.state.boot, entries, out);
    }

    fn install(
        &mut self,
        base: &mut Base<K>,
        cursor: &Bytes,
        chunk: StoreChunk,
        out: &mut Output<Node>,
    ) -> Installation {
        self.snapshots.install_repair(base, self.sharding, cursor, chunk, out)
    }

    fn drop_incoming(&mut self) {
        self.snapshots.drop_incoming();
    }

    fn drop_incomplete_keys(&mut self, base: &mut Base<K>, is_news: bool) {
        self.sharding.drop_copies_with_gaps(&mut base.state, is_news);
    }
}

//! The parts of a replica that all its work needs, and the work that needs nothing else:
//! persistence, sweeps and local watches.

use synod_machine::{Output, RequestId};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{StoreError, Sweep};

use super::ReplicaConfig;
use super::damage::Impairment;
use super::failure::{Damaged, expect_engine, unless_damaged};
use super::persistence::{Persisted, Persistence};
use super::reports::Reports;
use super::state::{PersistedKeys, State};
use crate::node::{Done, Node, Reply};
use crate::watch::{Hub, HubOutput, WatchControl};

/// The most pages of history that are read for watches before other jobs have their turn.
const CATCH_UP_PAGES_MAX: usize = 64;
/// A step of the sweep that expands a range tombstone into deletions of single keys counts as this
/// number of steps: it writes keys, and possibly their versions, while other steps only remove
/// entries.
const EXPANSION_STEPS: usize = 8;
/// A step of a catch-up reads this many further pages for each of the [`Base::missed_runs`].
const PAGES_PER_MISSED_RUN: usize = 2;

pub(super) struct Base<K: Kv> {
    pub state: State<K>,
    pub persistence: Persistence,
    pub reports: Reports,
    /// The watches of this member's clients.
    pub hub: Hub,
    /// The number of runs of events (see `batch.rs`) that were published while watches waited for
    /// history. The next step of the catch-up reads further pages for each, so that these watches
    /// gain on the writers.
    pub missed_runs: usize,
    /// The work that waits because the store is damaged.
    pub impairment: Impairment,
    /// The driver's limit for the changes of the next steps of a sweep.
    pub sweep_changes_max: usize,
}

impl<K: Kv> Base<K> {
    pub fn open(config: ReplicaConfig, engine: K) -> Result<Self, StoreError> {
        let state = State::open(config, engine)?;
        Ok(Base {
            state,
            persistence: Persistence::default(),
            reports: Reports::default(),
            hub: Hub::default(),
            missed_runs: 0,
            impairment: Impairment::default(),
            sweep_changes_max: usize::MAX,
        })
    }

    /// Makes everything durable, and waits for that.
    pub fn persist(&mut self, out: &mut Output<Node>) {
        expect_engine(self.state.store.persist());
        self.persistence.settle();
        self.report_persisted(Persisted::of(&self.state), out);
    }

    /// Requests that the engine makes everything so far durable, without waiting.
    pub fn begin_persist(&mut self, out: &mut Output<Node>) {
        self.persistence.begin(&mut self.state);
        self.note_persisted(out);
    }

    /// Reports what has become durable.
    pub fn note_persisted(&mut self, out: &mut Output<Node>) {
        if let Some(persisted) = self.persistence.take_finished(&mut self.state) {
            self.report_persisted(persisted, out);
        }
    }

    /// Whether the store has damage, or an entry waits for its repair.
    pub fn is_damaged(&self) -> bool {
        self.state.store.is_damaged() || self.impairment.is_stalled()
    }

    pub fn may_sweep(&self) -> bool {
        self.state.compacting
            && self.persistence.allows_sweep(&self.state.config)
            && self.impairment.allows_upkeep()
    }

    /// Whether [`Base::catch_up_watches`] has something to do now.
    pub fn may_catch_up(&self) -> bool {
        self.hub.wants_history() && self.impairment.allows_catch_up()
    }

    /// Removes some compacted changes, or expands a part of a *range tombstone*, a large deletion
    /// whose keys are still in the engine. It also begins to persist the store when that is due.
    /// Returns whether there is more to do now.
    pub fn sweep(&mut self, out: &mut Output<Node>) -> bool {
        let State { store, config, compacting, .. } = &mut self.state;
        let had_tombstones = store.has_range_tombstones();
        let revision = store.revision();

        let changes = config.compact_step_changes.min(self.sweep_changes_max);
        let sweep = self.impairment.sweep(store, changes);
        *compacting = sweep != Some(Sweep::Done);
        // An expansion may delete keys that damage has lost. These get no events, so the store
        // lists their history as broken, for their watches to be cancelled. The list is dropped
        // here, because those watches are waiting to read the deletion from the history, and that
        // read will tell them of the break.
        store.take_broken_history();
        let found = store.revision();
        assert!(found == revision, "expected a sweep to keep the revision {revision}, found {found}");

        let steps = if had_tombstones { EXPANSION_STEPS } else { 1 };
        self.persistence.add_sweep_step(changes.saturating_mul(steps));
        if self.persistence.is_due_after_sweep(config) {
            self.begin_persist(out);
        }
        // Watches may have waited for the events of a range tombstone.
        (had_tombstones && self.may_catch_up()) || self.may_sweep()
    }

    /// Counts some of the store's size, if that is not known. Returns whether there is more to do.
    pub fn count(&mut self) -> bool {
        if !self.impairment.allows_upkeep() {
            return false;
        }
        let counted = self.state.store.count_step(self.state.config.compact_step_changes);
        self.impairment.upkeep(counted) == Some(Sweep::Unfinished)
    }

    /// Whether [`Base::count`] has something to do now.
    pub fn may_count(&self) -> bool {
        self.state.store.is_counting() && self.impairment.allows_upkeep()
    }

    pub fn watch(&mut self, stream: RequestId, control: WatchControl, out: &mut Output<Node>) {
        let mut outputs = HubOutput::new();
        // Damage in the history pauses the catch-up of all watches. A new watch may need only the
        // intact part, so the pause is lifted. It is set again if the watches are still stuck.
        self.impairment.retry_watches();
        self.hub.control(stream, control, &self.state.store.view(), &mut outputs);
        reply_to_watches(outputs, out);
    }

    /// Feeds some pages of history to the watches that are behind. Returns whether there is more.
    pub fn catch_up_watches(&mut self, out: &mut Output<Node>) -> bool {
        let history = self.impairment.history(self.state.store.view());
        let missed_runs = std::mem::take(&mut self.missed_runs);
        let pages = (1 + PAGES_PER_MISSED_RUN * missed_runs).min(CATCH_UP_PAGES_MAX);

        let mut outputs = HubOutput::new();
        let has_more = self.hub.catch_up(&history, pages, &mut outputs);
        self.impairment.note_catch_up(&history, || !has_more && self.hub.wants_history());
        reply_to_watches(outputs, out);
        has_more
    }

    /// Expands range tombstones if watches wait for their events, and sends these.
    pub fn send_deferred_events(&mut self, out: &mut Output<Node>) -> Result<(), Damaged> {
        if !self.hub.has_deferred() {
            return Ok(());
        }
        let State { store, config, .. } = &mut self.state;
        while store.has_range_tombstones() {
            unless_damaged(store.compact_step(config.compact_step_changes))?;
        }
        while self.catch_up_watches(out) {}
        Ok(())
    }

    /// Records that a state has become durable, and tells the node.
    fn report_persisted(&mut self, Persisted { point, held }: Persisted, out: &mut Output<Node>) {
        // The node drops its log up to this entry.
        let found = point.index;
        let durable = self.state.holdings.persisted.index;
        let applied = self.state.point.index;
        assert!(
            (durable..=applied).contains(&found) || self.state.config.flaws.apply_again_after_restart,
            "expected a durable entry from {durable} up to the applied {applied}, found {found}"
        );

        let State { holdings, outcomes, .. } = &mut self.state;
        outcomes.forget_through(point.index);
        let before = std::mem::replace(&mut holdings.persisted, PersistedKeys { index: point.index, held });

        // The status of the shards comes first, since it says how far the node may truncate its
        // log.
        self.reports.note_persisted(&self.state, &before, out);
        out.done(Done::Persisted(point));
    }
}

pub(super) fn reply_to_watches(outputs: HubOutput, out: &mut Output<Node>) {
    for (stream, output) in outputs {
        out.reply(stream, Reply::Watch(output));
    }
}

//! The parts of a replica that all its work needs, and the work that needs nothing else:
//! persistence, sweeps and local watches.

use std::cell::Cell;

use synod_machine::{Output, RequestId};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{StoreError, Sweep, Tolerance};

use super::ReplicaConfig;
use super::impairment::{Impairment, PatientHistory};
use super::persistence::{Persisted, Persistence};
use super::reports::Reports;
use super::state::{Damaged, PersistedKeys, State, expect_engine, unless_damaged};
use crate::node::{Done, Node, Reply};
use crate::shard_map::Shard;
use crate::watch::{Hub, HubOutput, WatchControl};

/// The most pages of history that are read for watches before other jobs have their turn.
const CATCH_UP_PAGES_MAX: usize = 64;
/// A step that expands a range tombstone counts as this number of steps: it writes keys, and
/// possibly their versions, while other steps only remove entries.
const EXPANSION_STEPS: usize = 8;
/// A step of a catch-up reads so many further pages for each run of events that it has missed.
const PAGES_PER_MISSED_RUN: usize = 2;
/// In a divided keyspace, a persist is due after the log's bound divided by this, at the latest.
const LOG_BYTES_DIVISOR: usize = 16;

pub(super) struct Base<K: Kv> {
    pub state: State<K>,
    pub persistence: Persistence,
    pub reports: Reports,
    pub hub: Hub,
    /// The runs of events that were published while watches waited for history. The next step reads
    /// two further pages for each, so that these watches gain on the writers.
    pub missed_runs: usize,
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

    /// Begins to persist if the leader of a divided keyspace waits for that: after a plan, after a
    /// copy, and before the log is full.
    pub fn persist_holdings(&mut self, out: &mut Output<Node>) {
        self.note_persisted(out);
        let State { config, map, holdings, .. } = &self.state;
        let persisted = &holdings.persisted;
        let bytes_max = config.persist_bytes.min(config.sharding.log_bytes_max / LOG_BYTES_DIVISOR);
        // The truncation point may pass a new copy before the leader has counted it.
        let is_awaited = |shard: &Shard| shard.replicas != shard.target && shard.target.contains(&config.me);
        let is_due = persisted.index < map.planned
            || (persisted.index < map.truncation && map.shards.iter().any(is_awaited))
            || persisted.held != *holdings.held()
            || self.persistence.entries >= config.persist_entries
            || self.persistence.bytes > bytes_max;
        if is_due && !self.persistence.is_under_way() {
            self.begin_persist(out);
        }
    }

    pub fn may_sweep(&self) -> bool {
        self.state.compacting
            && self.persistence.allows_sweep(&self.state.config)
            && !self.impairment.pauses_upkeep
    }

    pub fn may_take_census(&self) -> bool {
        self.state.store.has_census() && !self.impairment.pauses_upkeep
    }

    /// Whether [`Base::catch_up_watches`] has something to do now.
    pub fn may_catch_up(&self) -> bool {
        self.hub.wants_history() && !self.impairment.pauses_watches
    }

    /// Removes some compacted changes. Returns whether there is more to do now.
    pub fn sweep(&mut self, out: &mut Output<Node>) -> bool {
        let State { store, config, compacting, .. } = &mut self.state;
        let had_tombstones = store.has_range_tombstones();
        let revision = store.revision();

        store.set_tolerance(self.impairment.tolerance);
        let changes = config.compact_step_changes.min(self.sweep_changes_max);
        let sweep = self.impairment.upkeep(store.compact_step(changes));
        *compacting = sweep != Some(Sweep::Done);
        store.set_tolerance(Tolerance::Strict);
        // The watches of a large deletion wait for its history, and learn of a break there.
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

    /// Whether [`Base::clear`] has something to do now. A removed member leaves its keys on the
    /// disk: whether they are needed any more is the operator's decision.
    pub fn may_clear(&self) -> bool {
        let State { holdings, cluster, config, .. } = &self.state;
        let is_impaired = self.impairment.has_holes || self.impairment.pauses_upkeep;
        holdings.is_clearing()
            && !is_impaired
            && !self.persistence.is_under_way()
            && !cluster.is_former(config.me)
    }

    /// Removes some keys of dropped shards. Like the sweep, it waits for the engine now and then.
    pub fn clear(&mut self, out: &mut Output<Node>) -> Sweep {
        assert!(!self.impairment.has_holes, "expected to clear a store without holes, found some");

        let State { store, config, holdings, .. } = &mut self.state;
        let revision = store.revision();
        let sweep = self.impairment.upkeep(holdings.clear_step(store, config.compact_step_changes));
        let found = store.revision();
        assert!(found == revision, "expected clearing to keep the revision {revision}, found {found}");
        self.persistence.add_sweep_step(config.compact_step_changes);
        if self.persistence.is_due_after_sweep(config) {
            self.begin_persist(out);
        }
        sweep.unwrap_or(Sweep::Unfinished)
    }

    pub fn watch(&mut self, stream: RequestId, control: WatchControl, out: &mut Output<Node>) {
        let mut outputs = HubOutput::new();
        // A new watch may need only sound history.
        self.impairment.pauses_watches = false;
        self.hub.control(stream, control, &self.state.store.view(), &mut outputs);
        reply_to_watches(outputs, out);
    }

    /// Feeds the watches that are behind some history. Returns whether there is more.
    pub fn catch_up_watches(&mut self, out: &mut Output<Node>) -> bool {
        let history = PatientHistory {
            view: self.state.store.view(),
            waits: !self.impairment.is_lost,
            has_met_damage: Cell::default(),
        };
        let missed_runs = std::mem::take(&mut self.missed_runs);
        let pages = (1 + PAGES_PER_MISSED_RUN * missed_runs).min(CATCH_UP_PAGES_MAX);

        let mut outputs = HubOutput::new();
        let has_more = self.hub.catch_up(&history, pages, &mut outputs);
        self.impairment.pauses_watches =
            history.has_met_damage.get() && !has_more && self.hub.wants_history();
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

    fn report_persisted(&mut self, Persisted { point, held }: Persisted, out: &mut Output<Node>) {
        // The node drops its log up to this entry.
        let found = point.index;
        let durable = self.state.holdings.persisted.index;
        let applied = self.state.point.index;
        assert!(
            (durable..=applied).contains(&found) || self.state.config.flaws.apply_again_after_restart,
            "expected a durable entry from {durable} up to the applied {applied}, found {found}"
        );

        let State { map, holdings, outcomes, .. } = &mut self.state;
        outcomes.forget_through(point.index);
        let before = std::mem::replace(&mut holdings.persisted, PersistedKeys { index: point.index, held });

        if before.index < map.planned || before.held != holdings.persisted.held {
            self.reports.report_soon();
        }
        self.reports.review_status();
        if map.is_divided() {
            // The node has to know the truncation point before it truncates.
            self.reports.report_status(&self.state, out);
        }
        out.done(Done::Persisted(point));
    }
}

pub(super) fn reply_to_watches(outputs: HubOutput, out: &mut Output<Node>) {
    for (stream, output) in outputs {
        out.reply(stream, Reply::Watch(output));
    }
}

//! When the engine makes the applied entries durable, so that the log can drop them.
//!
//! One such request to the engine is a *persist*. It runs in the background. The next one is due
//! when enough entries, bytes or steps of a sweep have piled up since the last one began.

use synod_raft::SnapshotMeta;
use synod_storage::kv::Kv;

use super::ReplicaConfig;
use super::failure::expect_engine;
use super::state::State;
use crate::shard_map::SpanSet;

/// After this number of whole steps, a sweep waits until the engine has made them durable.
/// Otherwise it would produce changes faster than the engine writes them, and clients' changes
/// would wait. If it waited more often, the engine would have to merge many small tables.
const SWEEP_STEPS_MAX: usize = 64;
/// The steps that a sweep takes while the engine makes something durable. Under load it always
/// does, and a sweep that only waited would let compacted history fill the quota.
const SWEEP_STEPS_WHILE_PERSISTING: usize = 16;
/// This number of entries of other shards counts as one towards the next persist. The log cannot
/// drop them before it, so they have to count.
const FOREIGN_ENTRIES_PER_OWN: u64 = 4;

#[derive(Default)]
pub(super) struct Persistence {
    /// The number of applied entries that are not being made durable yet.
    pub entries: u64,
    /// The bytes of these entries, and of the data that copies and repairs have added.
    pub bytes: usize,
    /// The sizes of the sweeps' steps that are not being made durable yet, in changes.
    swept_changes: usize,
    under_way: Option<UnderWay>,
}

/// A state that the engine is making durable.
struct UnderWay {
    /// The engine's number for this persist. The state is durable once the engine reports it.
    sequence: u64,
    state: Persisted,
}

/// A durable state.
pub(super) struct Persisted {
    /// The last applied entry.
    pub point: SnapshotMeta,
    /// The keys that were held at that entry.
    pub held: SpanSet,
}

impl Persisted {
    /// What a persist that begins now makes durable.
    pub fn of<K: Kv>(state: &State<K>) -> Self {
        Persisted { point: state.point.clone(), held: state.holdings.held().clone() }
    }
}

impl Persistence {
    pub fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// Whether so many entries have been applied that the engine should persist them.
    pub fn is_due(&self, config: &ReplicaConfig) -> bool {
        !self.is_under_way() && (self.entries >= config.persist_entries || self.bytes >= config.persist_bytes)
    }

    /// Whether a sweep has made so many changes that the engine should persist them.
    pub fn is_due_after_sweep(&self, config: &ReplicaConfig) -> bool {
        !self.is_under_way() && self.sweep_steps(config) >= SWEEP_STEPS_MAX
    }

    /// Whether a sweep may take another step.
    pub fn allows_sweep(&self, config: &ReplicaConfig) -> bool {
        !self.is_under_way() || self.sweep_steps(config) < SWEEP_STEPS_WHILE_PERSISTING
    }

    /// Counts a step of a sweep over so many changes.
    pub fn add_sweep_step(&mut self, changes: usize) {
        self.swept_changes = self.swept_changes.saturating_add(changes.max(1));
    }

    /// The swept changes that are not being made durable yet, as a number of whole steps.
    fn sweep_steps(&self, config: &ReplicaConfig) -> usize {
        self.swept_changes / config.compact_step_changes.max(1)
    }

    /// Takes back most of the count for an entry of `size` bytes that concerns only shards which
    /// this member does not hold. The caller has already counted it in full, like any entry. Such
    /// entries should cause few persists, because each persist writes a table, and small tables
    /// cost more to write and to merge.
    pub fn discount_foreign_entry(&mut self, config: &ReplicaConfig, index: u64, size: usize) {
        // Only every fourth index keeps its count. A persist that is due already stays due.
        if !index.is_multiple_of(FOREIGN_ENTRIES_PER_OWN) && self.entries < config.persist_entries {
            self.entries -= 1;
        }
        self.bytes -= size - size / FOREIGN_ENTRIES_PER_OWN as usize;
    }

    /// Requests that the engine makes everything so far durable, without waiting.
    pub fn begin<K: Kv>(&mut self, state: &mut State<K>) {
        let sequence = expect_engine(state.store.begin_persist());
        let under_way = Some(UnderWay { sequence, state: Persisted::of(state) });
        *self = Persistence { under_way, ..Persistence::default() };
    }

    /// The state that has become durable since the last call, if one has.
    pub fn take_finished<K: Kv>(&mut self, state: &mut State<K>) -> Option<Persisted> {
        let sequence = self.under_way.as_ref()?.sequence;
        if expect_engine(state.store.persisted()) < sequence {
            return None;
        }
        self.under_way.take().map(|finished| finished.state)
    }

    /// Records that the whole store has been made durable in another way.
    pub fn settle(&mut self) {
        *self = Persistence { swept_changes: self.swept_changes, ..Persistence::default() };
    }
}

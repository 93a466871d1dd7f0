//! Takes back an entry that has met damage, so that it can be applied again after the repair.
//!
//! The store takes back its own operation. This module takes back the rest. A copy of the whole
//! state would cost too much for each put, so a [`Savepoint`] has only what an entry changes before
//! its last step that can fail.
//!
//! [`Savepoint::roll_back`] names every field of the base, the state and the batch, and has no
//! `..`. So a new field does not compile until somebody has decided there what a failed entry does
//! to it. `Sharding` needs nothing taken back: before the store's operation, it only ends the reads
//! for a transaction's decision, which the entry has already.

use synod_raft::{Index, SnapshotMeta, Term};
use synod_storage::kv::Kv;
use synod_storage::mvcc::Revision;

use super::base::Base;
use super::batch::Batch;
use super::state::State;
use crate::Level;
use crate::node::Applied;

/// The replica and its batch just before an entry.
pub(super) struct Savepoint {
    index: Index,
    term: Term,
    level: Level,
    revision: Revision,
    /// The number of this node's proposals that the batch had applied.
    sequences: usize,
}

impl Savepoint {
    pub fn take<K: Kv>(state: &State<K>, batch: &Batch) -> Self {
        Savepoint {
            index: state.point.index,
            term: state.point.term,
            level: state.cluster.status.level,
            revision: state.store.revision(),
            sequences: batch.applied.sequences.len(),
        }
    }

    /// Takes back all that the entry since this savepoint must not leave behind.
    pub fn roll_back<K: Kv>(self, base: &mut Base<K>, batch: &mut Batch) {
        let Base {
            state,
            // The counters include each attempt, which only brings the next persist forward.
            persistence: _,
            // These change only when an operation has succeeded, or outside of entries.
            reports: _,
            hub: _,
            missed_runs: _,
            impairment: _,
            sweep_changes_max: _,
        } = base;
        self.roll_back_state(state);
        self.roll_back_batch(batch);
    }

    fn roll_back_state<K: Kv>(&self, state: &mut State<K>) {
        let State {
            // A change of the configuration cannot fail.
            point: SnapshotMeta { index, term, configuration: _ },
            // An entry that can fail changes only the format level in it.
            cluster,
            // The store has taken back its own operation.
            store,
            // The spans may keep the entry's keys, since they only say where keys can be.
            lease_spans: _,
            // These change only after the last step that can fail.
            sessions: _,
            outcomes: _,
            tally: _,
            compacting: _,
            moving: _,
            // Only entries that cannot fail change these.
            auth: _,
            map: _,
            auto: _,
            intents: _,
            holdings: _,
            was_emptied: _,
            must_hold_abandoned: _,
            // No entry changes these.
            config: _,
            boot: _,
            now: _,
            leader: _,
            disk: _,
        } = state;
        *index = self.index;
        *term = self.term;
        cluster.status.level = self.level;

        let expected = self.revision;
        let found = store.revision();
        assert!(found == expected, "expected revision {expected} after a failed entry, found {found}");
    }

    fn roll_back_batch(&self, batch: &mut Batch) {
        let Batch {
            applied,
            // These change only after the last step that can fail, or by entries that cannot fail.
            revisions: _,
            replies: _,
            denied: _,
            abandoned: _,
            has_new_phase: _,
            has_emptied_store: _,
            // No entry changes it.
            is_watched: _,
        } = batch;
        let Applied {
            sequences,
            // An operation that a move repeats from another cluster first creates the leases that
            // it names. The store keeps them, and the next attempt does not create them again, so
            // the node has to hear of them now.
            leases: _,
            checkpoints: _,
            // A login cannot meet damage.
            logins: _,
            // It is set at the end of the batch.
            index: _,
        } = applied;
        sequences.truncate(self.sequences);
    }
}

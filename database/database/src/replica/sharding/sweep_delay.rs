//! Keeps history for the watches of other members after a compaction.
//!
//! A watch fetches its events after its member has applied them. A compaction may follow at once,
//! so the sweep stays behind the compacted revision for a moment.

use std::collections::VecDeque;
use std::time::Duration;

use synod_storage::kv::Kv;
use synod_storage::mvcc::Revision;

use crate::replica::state::State;

#[derive(Default)]
pub(in crate::replica) struct SweepDelay {
    /// The compacted revision that the sweep follows; `None` while the keyspace is whole.
    allowed: Option<Revision>,
    /// Later compacted revisions, each with the time from which it is allowed. At most one a tick.
    waiting: VecDeque<(Duration, Revision)>,
}

impl SweepDelay {
    /// Lets the sweep follow the compactions that are old enough.
    pub fn follow<K: Kv>(&mut self, state: &mut State<K>) {
        let (compacted, due) = (state.store.compacted(), state.now + state.config.sharding.sweep_delay);
        let mut allowed = self.allowed.unwrap_or(0);
        if compacted > self.waiting.back().map_or(allowed, |(_, revision)| *revision) {
            self.waiting.pop_back_if(|(time, _)| *time == due);
            self.waiting.push_back((due, compacted));
        }
        while let Some((_, revision)) = self.waiting.pop_front_if(|(time, _)| *time <= state.now) {
            assert!(revision > allowed, "expected a compaction after {allowed}, found one at {revision}");
            allowed = revision;
        }
        if self.allowed.replace(allowed) != Some(allowed) {
            state.store.hold_sweep("watches", Some(allowed));
            state.compacting = true;
        }
    }

    /// The last compaction that the sweep may carry out now.
    pub fn sweepable(&self) -> Revision {
        self.allowed.filter(|_| !self.waiting.is_empty()).unwrap_or(Revision::MAX)
    }
}

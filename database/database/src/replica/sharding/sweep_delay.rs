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
pub(super) struct SweepDelay {
    /// The compacted revision that the sweep follows; `None` while the keyspace is whole.
    allowed: Option<Revision>,
    /// Later compactions, the oldest first. There is at most one for each tick.
    waiting: VecDeque<Delayed>,
}

struct Delayed {
    revision: Revision,
    /// The time from which the sweep may follow it.
    due: Duration,
}

impl SweepDelay {
    /// Lets the sweep follow the compactions that are old enough.
    pub fn follow<K: Kv>(&mut self, state: &mut State<K>) {
        let compacted = state.store.compacted();
        let mut allowed = self.allowed.unwrap_or(0);
        if compacted > self.waiting.back().map_or(allowed, |last| last.revision) {
            let due = state.now + state.config.sharding.sweep_delay;
            // A later compaction within the same tick replaces the earlier one.
            self.waiting.pop_back_if(|last| last.due == due);
            self.waiting.push_back(Delayed { revision: compacted, due });
        }

        while let Some(Delayed { revision, .. }) = self.waiting.pop_front_if(|first| first.due <= state.now) {
            assert!(revision > allowed, "expected a compaction after {allowed}, found one at {revision}");
            allowed = revision;
        }
        if self.allowed != Some(allowed) {
            self.allowed = Some(allowed);
            state.store.hold_sweep("watches", Some(allowed));
            state.compacting = true;
        }
    }

    /// The last compaction that the sweep may carry out now; `Revision::MAX` if none is delayed.
    pub fn sweepable(&self) -> Revision {
        match self.allowed {
            Some(allowed) if !self.waiting.is_empty() => allowed,
            _ => Revision::MAX,
        }
    }
}

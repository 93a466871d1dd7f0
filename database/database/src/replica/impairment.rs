//! What damage in the store keeps a replica from doing. `repairs.rs` lifts it.

use std::cell::Cell;

use synod_raft::{Configuration, Entry};
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Event, KeyRange, Revision, StoreError, Tolerance, View};

use super::state::unless_damaged;
use crate::watch::History;

#[derive(Default)]
pub(super) struct Impairment {
    /// The committed entries that wait, because the first of them needs damaged data. The node's
    /// backlog bounds their bytes.
    pub stalled: Option<Vec<Entry>>,
    /// The members as of the commit index, which may have changed since these entries.
    pub members: Option<Configuration>,
    /// A sweep or a count has met damage, and waits for the next progress of the repair.
    pub pauses_upkeep: bool,
    /// The watches that are behind have met damage in the history, and wait for that progress too.
    pub pauses_watches: bool,
    /// What the work does without the data, once all members have been asked for it in vain.
    pub tolerance: Tolerance,
    /// Whether all of them have also answered, so that watches need not wait.
    pub is_lost: bool,
    /// Whether entries may be missing, so that shards must be neither copied nor cleared.
    pub has_holes: bool,
    /// How often entries have replaced or deleted lost keys since the start.
    pub given_up: u64,
    /// The gap in which the last of them has done that.
    pub last_given_up: Option<Span>,
}

impl Impairment {
    /// The result of some upkeep; `None` if it has met damage.
    pub fn upkeep<T>(&mut self, result: Result<T, StoreError>) -> Option<T> {
        let result = unless_damaged(result);
        if result.is_err() {
            self.pauses_upkeep = true;
        }
        result.ok()
    }
}

/// A history in which damaged events are not there yet, for as long as a repair may bring them.
pub(super) struct PatientHistory<S> {
    pub view: View<S>,
    /// Whether a repair may still bring them. Otherwise damage is an error.
    pub waits: bool,
    pub has_met_damage: Cell<bool>,
}

impl<S: Reader> History for PatientHistory<S> {
    fn revision(&self) -> Revision {
        self.view.revision()
    }

    fn compacted(&self) -> Revision {
        self.view.compacted()
    }

    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        self.events_within(&[range.span()], from, prev_kv)
    }

    fn events_within(
        &self,
        spans: &[Span],
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        match self.view.events_within(spans, from, prev_kv) {
            Err(error) if error.is_damage() && self.waits => {
                self.has_met_damage.set(true);
                Ok((Vec::new(), from))
            }
            events => events,
        }
    }
}

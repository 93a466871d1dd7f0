//! What damage in the store keeps a replica from doing. `repairs.rs` lifts it.
//!
//! Three kinds of work can meet damage and wait: committed entries, watches that read history, and
//! *upkeep*, which is the background work on the store, such as sweeping and counting.

use std::cell::Cell;

use synod_raft::{Configuration, Entry, Index};
use synod_storage::kv::{Kv, Reader, Span};
use synod_storage::mvcc::{Event, KeyRange, Revision, Store, StoreError, Sweep, Tolerance, View};

use crate::replica::failure::unless_damaged;
use crate::watch::History;

/// The work that waits for the repair, and how far it may go on without the damaged data.
#[derive(Default)]
pub(in crate::replica) struct Impairment {
    /// The committed entries that wait, because the first of them needs damaged data. The node's
    /// backlog bounds their bytes.
    pub(super) stalled: Option<Vec<Entry>>,
    /// The members as of the commit index, as the node has reported them while entries wait. They
    /// may differ from the applied ones.
    pub(super) members: Option<Configuration>,
    /// A sweep or a count has met damage, and waits for the next progress of the repair.
    pub(super) pauses_upkeep: bool,
    /// The watches that are behind have met damage in the history, and wait for that progress too.
    pub(super) pauses_watches: bool,
    /// What the work does without the data, once all members have been asked for it in vain.
    pub(super) tolerance: Tolerance,
    /// Whether all members have also answered and the data counts as lost, so that watches get an
    /// error instead of waiting for it.
    pub(super) is_lost: bool,
    /// Whether keys or versions may be missing in the store, so that shards must be neither copied
    /// nor cleared.
    pub(super) has_holes: bool,
    /// How often entries of the log have replaced or deleted lost keys since the start.
    pub(super) given_up: u64,
    /// The gap in which the last of them has done that.
    pub(super) last_given_up: Option<Span>,
}

impl Impairment {
    /// Whether an entry waits for a repair.
    pub fn is_stalled(&self) -> bool {
        self.stalled.is_some()
    }

    /// Makes entries wait, because the first of them has met damage.
    pub fn stall(&mut self, first: Entry, rest: impl Iterator<Item = Entry>) {
        self.stalled = Some([first].into_iter().chain(rest).collect());
    }

    /// Queues entries behind those that wait. If none does, it returns them, to be applied.
    #[inline]
    pub fn queue_if_stalled(&mut self, entries: Vec<Entry>) -> Option<Vec<Entry>> {
        let Some(stalled) = &mut self.stalled else { return Some(entries) };
        stalled.extend(entries);
        None
    }

    /// The last of the waiting entries, which is the last that the node has handed to the replica;
    /// `None` if no entry waits.
    pub fn last_stalled(&self) -> Option<Index> {
        self.stalled.as_ref()?.last().map(|entry| entry.index)
    }

    /// Forgets the entries that wait, and returns their number.
    pub fn drop_stalled(&mut self) -> usize {
        self.stalled.take().map_or(0, |entries| entries.len())
    }

    /// Notes that an entry has replaced or deleted lost keys in this gap.
    pub fn note_given_up(&mut self, gap: Span) {
        self.given_up += 1;
        self.last_given_up = Some(gap);
    }

    /// Whether keys or versions may be missing in the store.
    pub fn has_holes(&self) -> bool {
        self.has_holes
    }

    /// Whether the store may take pages of keys from other members.
    pub fn allows_copies(&self) -> bool {
        !self.has_holes && !self.is_stalled()
    }

    /// Whether sweeps and counts may take a step.
    pub fn allows_upkeep(&self) -> bool {
        !self.pauses_upkeep
    }

    /// Unwraps the result of a step of upkeep. If that has met damage, this pauses all upkeep and
    /// returns `None`.
    pub fn upkeep<T>(&mut self, result: Result<T, StoreError>) -> Option<T> {
        let result = unless_damaged(result);
        if result.is_err() {
            self.pauses_upkeep = true;
        }
        result.ok()
    }

    /// Takes a step of a sweep, which does without lost data as far as the repair allows. Returns
    /// `None` if the step has met damage.
    pub fn sweep<K: Kv>(&mut self, store: &mut Store<K>, changes: usize) -> Option<Sweep> {
        store.set_tolerance(self.tolerance);
        let sweep = self.upkeep(store.compact_step(changes));
        store.set_tolerance(Tolerance::Strict);
        sweep
    }

    /// Whether the watches that are behind may read history.
    pub fn allows_catch_up(&self) -> bool {
        !self.pauses_watches
    }

    /// The history that the watches which are behind read from this view.
    pub fn history<S>(&self, view: View<S>) -> PatientHistory<S> {
        PatientHistory { view, waits: !self.is_lost, has_met_damage: Cell::default() }
    }

    /// Pauses the watches if they are stuck, and damage in this history is the reason.
    pub fn note_catch_up<S>(&mut self, history: &PatientHistory<S>, is_stuck: impl FnOnce() -> bool) {
        self.pauses_watches = history.has_met_damage.get() && is_stuck();
    }

    /// Lets the watches try again, because they have changed.
    pub fn retry_watches(&mut self) {
        self.pauses_watches = false;
    }
}

/// A history in which damaged events are not there yet, for as long as a repair may bring them.
pub(in crate::replica) struct PatientHistory<S> {
    view: View<S>,
    /// Whether a repair may still bring them. Otherwise damage is an error.
    waits: bool,
    has_met_damage: Cell<bool>,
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
            // An empty page that does not advance makes the watch stay behind, and try again later.
            Err(error) if error.is_damage() && self.waits => {
                self.has_met_damage.set(true);
                Ok((Vec::new(), from))
            }
            events => events,
        }
    }
}

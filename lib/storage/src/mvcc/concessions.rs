//! Records what an operation has done without data that is damaged.

use super::{
    Event, Revision, Store, StoreError,
    damage_record::{Concessions, Tolerance},
    gaps::revisions,
    record::{Position, milestone_span},
};
use crate::kv::{Kv, Space};

impl<K: Kv> Store<K> {
    /// Records what an operation of this `revision`, or a sweep, has done about damage. Returns why
    /// its answer is incomplete.
    pub(super) fn settle_concessions(
        &mut self,
        revision: Revision,
        events: &mut [Event],
    ) -> Option<StoreError> {
        if self.overlay.tolerance == Tolerance::Strict && self.overlay.concessions.deleted.is_empty() {
            return None;
        }
        let Concessions { unread, deleted, incomplete, .. } = std::mem::take(&mut self.overlay.concessions);
        if let Some((first, last)) = unread.first().zip(unread.last()) {
            self.add_past_gap(revisions(first.main, last.main + 1));
            let is_unread =
                |main| unread.range(Position { main, sub: 0 }..).next().is_some_and(|it| it.main == main);
            events.iter_mut().for_each(|event| drop(event.prev_kv.take_if(|it| is_unread(it.mod_revision))));
            self.repair.recheck_values();
        }
        if self.overlay.tolerance >= Tolerance::LastCopy {
            // A key may have been given up, and a read of its past must not say that it was absent.
            for gap in self.overlay.gaps.clone().of(Space::Current) {
                self.overlay.gaps.add(Space::Milestone, milestone_span(&gap.span), revision + 1);
            }
        }
        for span in deleted.iter().filter(|span| !span.is_empty()) {
            if self.overlay.gaps.check(Space::Current, span).is_err() {
                self.overlay.gaps.close(Space::Current, span);
                if self.overlay.tolerance >= Tolerance::LastCopy {
                    self.counts.recount(&mut self.overlay, span);
                }
            }
        }
        let explain = |error| format!("the change is done, but its answer is not known: {error}");
        incomplete.map(|error| StoreError::Engine(explain(error)))
    }
}

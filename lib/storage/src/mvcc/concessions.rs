//! Records what an operation has done without data that is damaged.
//!
//! A *gap* is a span in which entries may be missing. The last copy ([`Tolerance::LastCopy`]) lets
//! a put or a deletion *pass* a gap, that is, change keys there as if none were missing. Lost keys
//! are then *given up*: they end without an event, so the history of that gap's keys is *broken* at
//! this revision. Whoever follows the history has to learn that: to watches, standbys and backups
//! it counts as compacted up to the next revision. The break is recorded as a gap in `Milestone`,
//! the index into the history of each key. That gap cannot be closed before a compaction has passed
//! the break.
//!
//! An operation may also supersede a version whose damaged value it has left *unread*, so that the
//! history lacks it. It notes both kinds of concession in the overlay while it runs, and
//! [`Store::settle_concessions`] acts on them afterwards.
//!
//! Tolerances are compared by their order: `Strict < Lenient < LastCopy < Refusing`. Values may be
//! left unread from `Lenient` on, and gaps may be passed from `LastCopy` on. After a crash an
//! operation may be applied again, and its `FirstOutcome` then says what it did the first time.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    Event, FirstOutcome, Revision, Store, StoreError, View,
    damage_record::{Concessions, Tolerance},
    gaps::{Gap, revisions},
    overlay::Overlay,
    record::{Position, milestone_span, split_lease_key},
    versions::newest_without_value,
};
use crate::kv::{Blocks, Direction, Kv, Reader, Space, Span, successor};

impl<K> Overlay<K> {
    /// Notes that the present operation changes the keys of a span, although some may be missing.
    pub fn note_passed(&mut self, span: impl FnOnce() -> Span) {
        if self.tolerance < Tolerance::LastCopy {
            return;
        }
        let span = span();
        if self.gaps.overlaps(Space::Current, &span) {
            self.concessions.passed.push(span);
        }
    }

    /// Runs reads whose results decide what an operation does. These never pass a gap.
    pub fn without_guesses<T>(&mut self, read: impl FnOnce(&Self) -> T) -> T {
        let tolerance = self.tolerance;
        self.tolerance = tolerance.min(Tolerance::Lenient);
        let result = read(self);
        self.tolerance = tolerance;
        result
    }
}

impl<K: Kv> Store<K> {
    /// The keys whose history has been broken since the last call. Their watches must end.
    #[doc(hidden)]
    pub fn take_broken_history(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.broken_history)
    }

    /// The spans in which keys may be missing. `None` if there are none, or if other damage can
    /// make an operation fail too.
    #[doc(hidden)]
    pub fn only_lost_keys(&self) -> Option<Vec<Span>> {
        let lost = Vec::from_iter(self.overlay.gaps.of(Space::Current).map(|gap| gap.span.clone()));
        let has_damaged_value = self.values.entries.iter().any(|(space, _)| *space == Space::Current);
        (!lost.is_empty() && !has_damaged_value && self.blocks == Blocks::Sound).then_some(lost)
    }

    /// Whether a key is missing in a gap, and a deletion may have removed it. Its lease may still
    /// list it then, because only the lost version could have told the deletion which lease it had.
    #[doc(hidden)]
    pub fn may_be_deleted_unseen(&self, key: &Bytes) -> bool {
        if !self.overlay.gaps.contains(Space::Current, key) {
            return false;
        }
        if matches!(self.overlay.newest_head(key), Ok(Some(_))) {
            return false;
        }

        let span = Span::of_key(key);
        // A large deletion that covers the key may still be under way. The 0 admits any revision.
        let awaits_sweep = self.overlay.tombstones.first_overlapping(&span, 0).is_some();
        // Deletions are recorded only while the engine keeps an original, and each further original
        // begins a new list. So the list is known to be complete only with exactly one.
        let may_lack_records = self.overlay.engine.originals() != 1;
        let is_recorded = self.deletions_within(&span).map_or(true, |deletions| deletions.covers(key));
        awaits_sweep || may_lack_records || is_recorded
    }

    /// What the present operation may do about damage.
    #[doc(hidden)]
    pub fn tolerance(&self) -> Tolerance {
        self.overlay.tolerance
    }

    /// The store's revision after an operation in an undivided keyspace. `revision` is the one that
    /// its changes alone would give. An operation that gives up lost keys always takes a revision,
    /// so that watches can tell before from after.
    ///
    /// # Errors
    /// Damage, if the operation may not have taken a revision when it was first applied.
    pub(super) fn revision_with_concessions(&self, revision: Revision) -> Result<Revision, StoreError> {
        let Some(passed) = self.overlay.concessions.passed.first() else { return Ok(revision) };
        let has_changes = revision > self.state.revision;
        // An operation that has found no key to change may have been applied before the damage. It
        // took a revision then only if it found one of the keys that are lost since. Without a
        // record of that, either choice could be wrong, so it must fail. A passed span overlaps a
        // gap, so this check always yields the gap's error.
        if !has_changes && self.overlay.first_outcome == FirstOutcome::Unknown {
            self.overlay.gaps.check(Space::Current, passed)?;
        }
        Ok(self.state.revision + 1)
    }

    /// Records what an operation of this `revision`, or a sweep, has done about damage. Returns the
    /// error that replaces its answer, if that is incomplete.
    pub(super) fn settle_concessions(
        &mut self,
        revision: Revision,
        events: &mut [Event],
    ) -> Option<StoreError> {
        let tolerance = self.overlay.tolerance;
        if tolerance == Tolerance::Strict && self.overlay.concessions.deleted.is_empty() {
            return None;
        }
        let Concessions { unread, deleted, passed, incomplete, .. } =
            std::mem::take(&mut self.overlay.concessions);
        assert!(
            passed.is_empty() || tolerance >= Tolerance::LastCopy,
            "expected only the last copy to pass a gap, found {passed:?} with {tolerance:?}"
        );

        self.record_unread(&unread, events);

        self.break_history(&passed, revision);
        self.close_gaps_without_lost_keys(&deleted, &passed);
        self.detach_given_up(&passed);

        let explain = |error| format!("the change is done, but its answer is not known: {error}");
        incomplete.map(|error| StoreError::Engine(explain(error)))
    }

    /// Closes the gaps in which no key is missing any more: where all keys were deleted, or where
    /// the only one was put again.
    fn close_gaps_without_lost_keys(&mut self, deleted: &[Span], passed: &[Span]) {
        let tolerance = self.overlay.tolerance;
        let replaced = Vec::from_iter(passed.iter().filter(|span| self.is_replaced_key(span)));
        for span in deleted.iter().chain(replaced).filter(|span| !span.is_empty()) {
            if self.overlay.gaps.overlaps(Space::Current, span) {
                self.overlay.gaps.close(Space::Current, span);
                if tolerance >= Tolerance::LastCopy {
                    self.counts.recount(&mut self.overlay, span);
                }
            }
        }
    }

    /// Records that the history lacks the values of the `unread` versions, and takes these
    /// versions from the events.
    fn record_unread(&mut self, unread: &BTreeSet<Position>, events: &mut [Event]) {
        let (Some(first), Some(last)) = (unread.first(), unread.last()) else { return };
        self.add_past_gap(revisions(first.main, last.main + 1));

        // Events lack sub-revisions, so any unread version of the same revision counts.
        let is_unread = |main| {
            let next = unread.range(Position { main, sub: 0 }..).next();
            next.is_some_and(|position| position.main == main)
        };
        for event in events {
            event.prev_kv.take_if(|previous| is_unread(previous.mod_revision));
        }
        self.repair.recheck_values();
    }

    /// Whether a span is a whole gap of a single key, and that key has been put again.
    fn is_replaced_key(&mut self, span: &Span) -> bool {
        // A replay needs the gap, to know that the key may have had another version at first.
        if self.overlay.first_outcome != FirstOutcome::None {
            return false;
        }
        if span.end != Some(successor(&span.start)) {
            return false;
        }
        if !self.overlay.gaps.of(Space::Current).any(|gap| gap.span == *span) {
            return false;
        }
        let newest = self.overlay.without_guesses(|overlay| overlay.newest_head(&span.start));
        matches!(newest, Ok(Some(_)))
    }

    /// Records a break for the whole of each gap that was passed. Breaks for single keys would make
    /// the list of gaps too long.
    fn break_history(&mut self, passed: &[Span], revision: Revision) {
        let is_passed = |gap: &&Gap| passed.iter().any(|span| span.overlaps(&gap.span));
        let gaps = self.overlay.gaps.clone();
        for gap in gaps.of(Space::Current).filter(is_passed) {
            self.overlay.gaps.add(Space::Milestone, milestone_span(&gap.span), revision + 1);
            if !self.broken_history.contains(&gap.span) {
                self.broken_history.push(gap.span.clone());
            }
        }
    }

    /// Detaches lost keys from their leases, once they were replaced or deleted. Only the lost
    /// versions named these leases, so all attachments are read. One that cannot be read stays,
    /// which the end of its lease tolerates.
    fn detach_given_up(&mut self, passed: &[Span]) {
        if passed.is_empty() {
            return;
        }
        let stale = self.overlay.without_guesses(|overlay| {
            let live = overlay.live();
            let attachments = overlay.scan(Space::LeaseKey, Span::ALL, Direction::Forward);
            let attachments = attachments.map_while(Result::ok).map(|(attachment, _)| attachment);
            Vec::from_iter(attachments.filter(|attachment| is_stale(&live, attachment, passed)))
        });
        for attachment in stale {
            self.overlay.remove(Space::LeaseKey, attachment);
        }
    }
}

/// Whether an attachment is of a key in `passed` that no longer has this lease.
fn is_stale(live: &impl Reader, attachment: &Bytes, passed: &[Span]) -> bool {
    let Ok((lease, key)) = split_lease_key(attachment.clone()) else { return false };
    if !passed.iter().any(|span| span.contains(&key)) {
        return false;
    }
    let newest = newest_without_value(live, &key);
    newest.is_ok_and(|newest| newest.is_none_or(|version| version.lease != lease))
}

impl<S: Reader> View<S> {
    /// Checks that the events of `spans` from a revision on tell all that became of these keys.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if lost keys were given up since.
    pub(super) fn check_unbroken(&self, spans: &[Span], from: Revision) -> Result<(), StoreError> {
        let is_concerned = |gap: &&Gap| spans.iter().any(|span| milestone_span(span).overlaps(&gap.span));
        let breaks = self.snapshot.gaps.of(Space::Milestone).filter(is_concerned);
        match breaks.map(|gap| gap.until).max() {
            Some(compacted) if from < compacted => Err(StoreError::Compacted { requested: from, compacted }),
            _ => Ok(()),
        }
    }
}

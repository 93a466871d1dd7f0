//! The steps of a repair (`repair.rs`) for gaps in the log of changes.
//!
//! The space `Log` has the changes by *position*: a revision, and a number within it. Each change
//! has a pointer to the previous version of its key, which is in `Log` or in the space `Past`. A
//! peer sends only the position of that version, because its space may differ between stores.
//!
//! A gap in `Log` is a span of revisions whose changes may be missing. They are fetched from peers,
//! one span of keys at a time, because each peer may hold other keys. The progress is a [`Fill`].
//! So a question has two spans: `changes` is a span of `Log`, and `keys` one of the clients' keys.
//! If the revisions 50 to 80 are missing, and the first answer covers only 50 to 60 of the keys `a`
//! to `m`, the next question is about 61 to 80 of these keys. The other keys begin at 50 again.
//!
//! Only the history that the store keeps is fetched: from the compacted revision on, or from an
//! earlier one if a *hold* retains that (`retention.rs`). Older history may keep a hole. The store
//! then *gives it up* by recording a *base*: a revision below which it offers no history to
//! anybody, whatever the holds ask for.

use bytes::Bytes;

use super::{
    Store, StoreError,
    copy::CopiedChange,
    gaps::{revision_of, revisions},
    import::COMPACTED_VERSION,
    record::{LoggedChange, Position, Version, VersionPointer, damaged, milestone_key},
    repair_messages::{Answer, Question},
    repair_progress::Fill,
    state::State,
};
use crate::kv::{Kv, Reader as _, Space, Span};

impl<K: Kv> Store<K> {
    /// Asks for the changes of the next gap in `Log`, or closes a part that needs none. Returns
    /// whether there was such work. `held` has the spans of this store's keys.
    ///
    /// Each call also updates `given_up_below`, by which the sweep may pass a gap below the base in
    /// spite of a hold.
    pub(super) fn ask_for_changes(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let has_gap = self.overlay.gaps.of(Space::Log).next().is_some();
        self.repair.given_up_below = if has_gap { self.base_of_all()? } else { 0 };

        // Where the sweep has passed, changes are only read through pointers. So that part of the
        // gap becomes one in `Past`, for which the walk follows the pointers (`repair_walk.rs`).
        if let Some(span) = self.swept_part_of_first_gap() {
            self.overlay.gaps.close(Space::Log, &span);
            self.add_past_gap(span);
            return Ok(true);
        }

        // Only the first gap in the kept history is filled, because the pointers of later ones lead
        // into it. It waits for range tombstones, whose deletions are not in the log yet.
        let from = self.kept_from()?;
        let kept = Span { start: revisions(from, from).start, end: None };
        let first = self.overlay.gaps.of(Space::Log).find(|gap| gap.span.overlaps(&kept));
        let Some(gap) = first else { return Ok(false) };
        if !self.repair.is_due(gap) || !self.overlay.tombstones.is_empty() {
            return Ok(false);
        }

        let changes = gap.span.intersection(&kept);
        // A peer is sure to have the pointers only of the changes after its oldest revision. So for
        // changes from revision 50 on, its history must reach back to 49. But it need not reach
        // below `from`, because this store does not keep that history either.
        let oldest_needed = from.max(revision_of(&changes.start) - 1);
        let fill = match self.repair.fill.take() {
            Some(begun) if begun.changes == changes => Fill { gap: gap.clone(), from, ..begun },
            _ => Fill { gap: gap.clone(), from, next: changes.start.clone(), changes, keys: held.to_vec() },
        };

        // If no span of keys is left, all changes have been fetched.
        let Some(keys) = fill.keys.first().cloned() else {
            self.overlay.gaps.close(Space::Log, &fill.changes);
            return Ok(true);
        };

        // The question is about the beginning of the rest. `known` has fingerprints of the changes
        // that this store has there.
        let key_and_position =
            |entry| LoggedChange::decode_head(entry).map(|change| (change.key, change.position));
        let rest = Span { start: fill.next.clone(), ..fill.changes.clone() };
        let (changes, known) = self.known(Space::Log, rest, key_and_position)?;
        self.repair.asked = Some(Question::Changes { changes, keys, compacted: oldest_needed, known });
        self.repair.fill = Some(fill);
        Ok(true)
    }

    /// The part of the first gap in `Log` that is compacted, and that the sweep has passed.
    fn swept_part_of_first_gap(&self) -> Option<Span> {
        let State { compacted, swept, .. } = self.state;
        let passed = revisions(0, compacted.min(swept.main));
        let first = self.overlay.gaps.of(Space::Log).next()?;
        let span = first.span.intersection(&passed);
        if span.is_empty() { None } else { Some(span) }
    }

    /// Takes the answer about the `changes` of some `keys`: gives up the history that is no longer
    /// kept, writes the missing changes, and advances the fill. The answer may cover only the
    /// beginning of either span. Returns whether it covers anything.
    pub(super) fn take_changes(
        &mut self,
        changes: &Span,
        keys: &Span,
        answer: Answer,
    ) -> Result<bool, StoreError> {
        let Some(changes) = answer.covered(changes) else { return Ok(false) };
        let Some(answered) = answer.covered_keys(keys) else { return Ok(false) };

        // Since the question, a compaction or a change of the holds may have moved the start of the
        // kept history. Only the changes that were kept then and are still kept now are restored.
        let from = self.kept_from()?.max(self.repair.fill.as_ref().map_or(0, |fill| fill.from));
        // So a hole may stay before `from`, and `from` becomes the base. That has two effects.
        // First, no other store copies the incomplete history from here. Second, no later step
        // fills the hole. That matters because `restore_change` chooses each pointer by what `Log`
        // has now: for a version in the hole it points to `Past`, while a later fill could put that
        // version into `Log`.
        self.record_base(&Span::ALL, from)?;
        for (change, previous) in answer.changes {
            if change.position.main >= from && answered.contains(&change.key) {
                self.restore_change(change, previous)?;
            }
        }

        if let Some(fill) = &mut self.repair.fill {
            advance_fill(fill, &changes, keys, answered);
        }
        Ok(true)
    }

    /// Writes a change that `Log` lacks. `previous` is the position of the version before it.
    fn restore_change(&mut self, change: CopiedChange, previous: Option<Position>) -> Result<(), StoreError> {
        let CopiedChange { key, position, version } = change;
        // A deletion may be stored under its position alone, or with its user key appended.
        let expanded = LoggedChange::expanded_log_key(position, &key);
        let is_there = self.logged_change(position.key())?.is_some_and(|logged| logged.key == key)
            || self.logged_change(expanded.clone())?.is_some();
        if is_there {
            return Ok(());
        }

        // The previous version is in `Log` if the change that wrote it is there and contains it.
        // Otherwise it belongs in `Past`.
        let mut pointer = None;
        if let Some(position) = previous {
            let in_past = self.logged_change(position.key())?.is_none_or(|logged| logged.version.is_none());
            pointer = Some(VersionPointer { position, in_past });
        }
        // A milestone is a copy of the pointer that can be found by the key.
        if let Some(pointer) = pointer
            && version.as_ref().is_none_or(Version::leaves_milestone)
        {
            self.overlay.put(Space::Milestone, milestone_key(&key, position), pointer.encode_milestone());
        }

        let (log_key, entry) = match version {
            Some(version) => {
                LoggedChange::encode_put(&mut self.overlay.arena, pointer, &key, &version).logged
            }
            // A deletion must have a pointer, so a placeholder stands in for a missing one.
            None => (expanded, LoggedChange::encode_delete(pointer.unwrap_or(COMPACTED_VERSION), &[])),
        };
        self.overlay.put(Space::Log, log_key.clone(), entry.clone());
        self.restored += 1;
        self.sweep_if_passed(&LoggedChange::decode((log_key, entry)).map_err(damaged(Space::Log))?)
    }

    /// The change under this key of `Log`, possibly without the user's value.
    fn logged_change(&self, log_key: Bytes) -> Result<Option<LoggedChange>, StoreError> {
        let Some(head) = self.overlay.get_head(Space::Log, &log_key)? else { return Ok(None) };
        LoggedChange::decode_head((log_key, head)).map(Some).map_err(damaged(Space::Log))
    }
}

/// Moves a fill past an answer that has covered these `changes` of the `answered` keys. Those are
/// the beginning of the `asked` keys, the fill's first span.
fn advance_fill(fill: &mut Fill, changes: &Span, asked: &Span, answered: Span) {
    // The peer may hold only the beginning of the span of keys. The keys after it become a span of
    // their own.
    let unanswered = asked.part_above(&answered);
    fill.keys.splice(..1, [answered, unanswered].into_iter().filter(|span| !span.is_empty()));
    fill.next = changes.end.clone().unwrap_or_default();
    // At the end of the gap these keys are done, and the next span of keys begins at its start.
    if changes.end == fill.changes.end {
        fill.keys.remove(0);
        fill.next = fill.changes.start.clone();
    }
}

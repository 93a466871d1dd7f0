//! The steps of a repair (`repair.rs`) for gaps in the log of changes.
//!
//! A gap in `Log` is a span of revisions whose changes may be missing. They are fetched from peers,
//! one span of keys at a time, because each peer may hold other keys. The progress is a [`Fill`].
//! Each change has a pointer to the previous version of its key, which is in `Log` or in `Past`.
//! The peer sends only its position, because the space may differ between stores.
//!
//! Only the history that the store keeps is fetched: from the compacted revision on, or from an
//! earlier one if a *hold* retains that (`retention.rs`).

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
use crate::kv::{Direction, Kv, Reader as _, Space, Span, before};

impl<K: Kv> Store<K> {
    /// Asks for the changes of the next gap in `Log`, or closes a part that needs none. Returns
    /// whether there was such work. `held` has the spans of this store's keys.
    pub(super) fn ask_for_changes(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let State { compacted, swept, .. } = self.state;
        let has_gap = self.overlay.gaps.of(Space::Log).next().is_some();
        self.repair.given_up_below = if has_gap { self.base_of_all()? } else { 0 };
        // Where the sweep has passed, changes are only read through pointers. So that part of the
        // gap becomes one in `Past`, for which the walk follows the pointers (`repair_walk.rs`).
        let passed = revisions(0, compacted.min(swept.main));
        let first = self.overlay.gaps.of(Space::Log).next().map(|gap| gap.span.intersection(&passed));
        if let Some(span) = first.filter(|span| !span.is_empty()) {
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
        // A peer has the pointers of all changes after its oldest revision.
        let oldest_needed = from.max(revision_of(&changes.start) - 1);
        let fill = self.repair.fill.take().filter(|fill| fill.changes == changes);
        let mut fill = fill.unwrap_or_else(|| Fill {
            gap: gap.clone(),
            from,
            next: changes.start.clone(),
            changes,
            keys: held.to_vec(),
        });
        fill.gap = gap.clone();
        fill.from = from;

        // If no span of keys is left, all changes have been fetched.
        let Some(keys) = fill.keys.first().cloned() else {
            self.overlay.gaps.close(Space::Log, &fill.changes);
            return Ok(true);
        };
        let name = |entry| LoggedChange::decode_head(entry).map(|change| (change.key, change.position));
        let rest = Span { start: fill.next.clone(), ..fill.changes.clone() };
        let (changes, known) = self.known(Space::Log, rest, name)?;
        self.repair.asked = Some(Question::Changes { changes, keys, compacted: oldest_needed, known });
        self.repair.fill = Some(fill);
        Ok(true)
    }

    /// Takes the answer about the `changes` of some `keys`. It may cover only the beginning of
    /// either. Returns whether it covers anything.
    pub(super) fn take_changes(
        &mut self,
        changes: &Span,
        keys: &Span,
        answer: Answer,
    ) -> Result<bool, StoreError> {
        let Some(changes) = answer.covered(changes) else { return Ok(false) };
        let Some(answered) = answer.covered_keys(keys) else { return Ok(false) };

        // A compaction, or a change of the holds, may have come since the question.
        let from = self.kept_from()?.max(self.repair.fill.as_ref().map_or(0, |fill| fill.from));
        // The earlier history may keep a hole. It must not be copied from here, and must not be
        // filled later: the pointers into it are chosen now.
        self.record_base(&Span::ALL, from)?;
        for (change, previous) in answer.changes {
            if change.position.main >= from && answered.contains(&change.key) {
                self.restore_change(change, previous)?;
            }
        }

        let Some(fill) = &mut self.repair.fill else { return Ok(true) };
        // The peer may hold only the beginning of the span of keys. The rest becomes a span of its
        // own.
        let rest = before(keys.clone(), &answered, Direction::Backward);
        fill.keys.splice(..1, [answered, rest].into_iter().filter(|span| !span.is_empty()));
        fill.next = changes.end.clone().unwrap_or_default();
        // These keys are done, and the next span of keys begins at the start of the gap.
        if changes.end == fill.changes.end {
            fill.keys.remove(0);
            fill.next = fill.changes.start.clone();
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
        if let Some(pointer) = pointer
            && version.as_ref().is_none_or(Version::leaves_milestone)
        {
            self.overlay.put(Space::Milestone, milestone_key(&key, position), pointer.encode_milestone());
        }

        let (log_key, entry) = match version {
            Some(version) => {
                LoggedChange::encode_put(&mut self.overlay.arena, pointer, &key, &version).logged
            }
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

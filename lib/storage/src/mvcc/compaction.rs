//! Removes compacted versions from the engine, in small steps.
//!
//! A compaction takes effect at once: the compacted revision rises, and no answer shows older
//! versions. They still take space in the engine. The *sweep*, [`Store::compact_step`], removes
//! them, in steps as small as the caller likes, between batches of operations. No answer, event or
//! hash depends on its progress.
//!
//! # How it works
//! The log of changes, `Log`, says which keys changed in the compacted revisions, and where the
//! previous version of each is: in `Log` with the change that wrote it, or in `Past`. For a change
//! at or below the compacted revision, the sweep removes the previous version. If the change is
//! below, it removes the change too, unless the change contains a version that was superseded
//! later: that goes when the sweep reaches the change that superseded it. So the cost depends on
//! the number of changes, not of keys. Changes *at* the compacted revision stay, because they can
//! still be watched; the next compaction visits them again.
//!
//! `Log`, `Past` and `Current`, which has the newest versions, are spaces of the engine. `Log` is
//! ordered by *position*: a revision (`main`), and the number of a change within it (`sub`). The
//! sweep's place is kept twice: as a position in the stored `State::swept`, and in memory as the
//! exact key `sweep_from`, because several changes can share a position.
//!
//! A large deletion leaves a *range tombstone*. The same steps first *expand* these into deletions
//! of single keys (`range_tombstones.rs`).
//!
//! The store's `overlay` collects the writes of a step until the flush. It also keeps `sum_bytes`,
//! the size that the quota counts, from which the sweep subtracts all that it removes.

use super::{
    Revision, StoreError,
    accounting::{deletion_bytes, superseded_bytes},
    overlay::Ignored,
    range_tombstones::RangeTombstone,
    record::{LoggedChange, Position, Version, damaged, milestone_key},
    state::State,
    store::Store,
    versions::expand_key,
};
use crate::kv::{Direction, Kv, Reader as _, Space, Span};

/// The approximate number of bytes of keys and values that a step expands. They are kept in memory
/// until the engine has written them.
const EXPANDED_BYTES_MAX: usize = 1 << 20;
/// The approximate number of bytes of versions that a step of the sweep reads.
const SWEPT_BYTES_MAX: usize = 8 << 20;

/// Whether compacted versions are left in the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sweep {
    /// All are removed, except for those that [`Store::hold_sweep`] keeps.
    Done,
    /// Some are left: call again.
    Unfinished,
}

/// The changes of `Log` that one step of the sweep has read.
struct SweepStep {
    /// The swept changes. If any are left for the next step, at least the first of those follows.
    changes: Vec<LoggedChange>,
    /// The number of the swept ones.
    swept_count: usize,
}

impl SweepStep {
    /// The change at which the next step begins; `None` if the sweep has reached its end.
    fn next_change(&self) -> Option<&LoggedChange> {
        self.changes.get(self.swept_count)
    }

    /// The value of `State::swept` after this step of a sweep that stops before the revision `end`.
    fn reached_position(&self, compacted: Revision, end: Revision) -> Position {
        let Some(next_change) = self.next_change() else { return Position { main: end, sub: 0 } };
        let next = next_change.position;
        // Whether the step has ended among the changes that share the first position of a revision.
        let has_split_first_position =
            next.sub == 0 && next.main < compacted && self.changes[self.swept_count - 1].position == next;
        if has_split_first_position {
            // Say that some changes at (8, 0) are removed, and others are left. `State::oldest`
            // would take the position (8, 0) to mean that revision 8 is untouched. So the step
            // records the position (7, `u32::MAX`) instead. That still comes before all changes
            // that are left, and tells `State::oldest` that revision 8 is not whole.
            return Position { main: next.main - 1, sub: u32::MAX };
        }
        next
    }
}

impl<K: Kv> Store<K> {
    /// Expands range tombstones, or removes compacted versions, for up to about `changes_max`
    /// changes. Then flushes.
    pub fn compact_step(&mut self, changes_max: usize) -> Result<Sweep, StoreError> {
        let State { compacted, swept, .. } = self.state;
        if !self.overlay.tombstones.is_empty() {
            let expanded = self.expand_oldest(changes_max, EXPANDED_BYTES_MAX);
            // The expansion may have done without data that is damaged. These *concessions* are
            // recorded even if it has failed.
            self.settle_concessions(self.state.revision, &mut []);
            expanded?;
            self.flush()?;
            return Ok(Sweep::Unfinished);
        }

        // This is the first revision that the sweep does not visit: the one after the compacted
        // revision, or an earlier one while history is retained.
        let end = self.sweep_end();
        assert!(
            end <= compacted + 1,
            "expected to sweep at most up to revision {compacted}, found an end at {end}"
        );
        if swept.main >= end {
            self.end_sweep();
            return Ok(Sweep::Done);
        }

        let mut span = LoggedChange::span(swept, end);
        // All changes of a range tombstone have the same position, so the exact key is preferred.
        if let Some(next) = self.sweep_from.take() {
            span.start = next;
        }

        let step = self.sweep_or_roll_back(span, changes_max.max(1))?;
        self.sweep_from = step.next_change().map(|change| change.log_key.clone());
        self.state.swept = step.reached_position(compacted, end);
        self.flush()?;
        if self.sweep_from.is_some() {
            return Ok(Sweep::Unfinished);
        }
        self.end_sweep();
        Ok(Sweep::Done)
    }

    /// Makes one step of the sweep, or changes nothing. A step that meets damage is repeated, and
    /// must not subtract a size from the quota's sum twice.
    fn sweep_or_roll_back(&mut self, span: Span, changes_max: usize) -> Result<SweepStep, StoreError> {
        self.overlay.begin_with_undo_log();
        // The sweep passes gaps in `Log`, where changes may be missing, and does without them.
        self.overlay.ignored = Ignored::Log;
        let result = self.sweep_changes(span.clone(), changes_max);
        self.overlay.ignored = Ignored::None;
        if result.is_err() {
            self.overlay.rollback();
            self.sweep_from = Some(span.start);
        }
        result
    }

    /// Sweeps the first changes of a span of the log.
    fn sweep_changes(&mut self, span: Span, changes_max: usize) -> Result<SweepStep, StoreError> {
        let mut changes = Vec::new();
        let mut bytes = 0;
        let mut is_full = false;
        for entry in self.overlay.scan_heads(Space::Log, span, Direction::Forward) {
            let (log_key, head) = entry?;
            is_full = changes.len() >= changes_max || bytes >= SWEPT_BYTES_MAX;
            bytes += head.bytes.len();
            changes.push(LoggedChange::decode_head((log_key, head)).map_err(damaged(Space::Log))?);
            if is_full {
                break;
            }
        }

        // The change that exceeded the limits only marks where the next step begins.
        let sweepable = changes.len() - usize::from(is_full);
        let bytes_before = self.overlay.sum_bytes;
        let mut swept_count = 0;
        // A small change may point to a large version, so the bytes that are freed are limited too.
        while swept_count < sweepable && bytes_before - self.overlay.sum_bytes < SWEPT_BYTES_MAX as i64 {
            self.forget_before(&changes[swept_count])?;
            swept_count += 1;
        }
        Ok(SweepStep { changes, swept_count })
    }

    /// The number of versions and deletions that sweeps have removed since the last call.
    pub fn take_swept_versions(&mut self) -> u64 {
        std::mem::take(&mut self.swept_versions)
    }

    /// Whether there are range tombstones: deletions whose events are not in the history yet.
    pub fn has_range_tombstones(&self) -> bool {
        !self.overlay.tombstones.is_empty()
    }

    /// Expands the oldest range tombstone for up to `keys_max` keys and about `bytes_max` bytes.
    pub(super) fn expand_oldest(&mut self, keys_max: usize, bytes_max: usize) -> Result<(), StoreError> {
        let Some(RangeTombstone { span, position }) = self.overlay.tombstones.oldest().cloned() else {
            return Ok(());
        };

        // The entries of `Current` that the tombstone has deleted, possibly without their values.
        let mut deleted_entries = Vec::new();
        let mut bytes = 0;
        // The key at which the next step begins; `None` if this one reaches the end.
        let mut next = None;
        let heads = self.overlay.scan_heads(Space::Current, span.clone(), Direction::Forward);
        for (seen, entry) in heads.enumerate() {
            let (key, head) = entry?;
            if seen > 0 && (seen >= keys_max || bytes >= bytes_max) {
                next = Some(key);
                break;
            }
            let written_at = Version::decode_position(&head.bytes).map_err(damaged(Space::Current))?;
            if written_at < position {
                bytes += key.len() + head.bytes.len() + head.omitted_bytes;
                deleted_entries.push((key, head));
            }
        }

        for (key, head) in deleted_entries {
            let (key, value) = self.overlay.complete_to_supersede(key, head)?;
            expand_key(&mut self.overlay, &self.state, &key, value, position)?;
        }

        let expanded = Span { start: span.start, end: next.clone().or(span.end) };
        // A gap here means that a block was lost after the deletion. A store that is the last copy
        // of its keys may pass such a gap, and its history then lacks the events of the lost keys.
        self.overlay.note_passed(|| expanded.clone());
        self.overlay.tombstones.shrink(next);
        // The store counts its keys in blocks (`key_counts.rs`), which the deletion may have
        // shrunk.
        self.counts.merge_small(&mut self.overlay, &expanded);
        // A repair may find the deleted keys in a preserved store. The tombstone no longer hides
        // them, so a record of the deletion has to keep them from coming back.
        self.overlay.record_deletion(&expanded, position.main);
        Ok(())
    }

    /// Does the sweep's work for a change that a repair has restored, if the sweep has passed its
    /// place.
    pub(super) fn sweep_if_passed(&mut self, change: &LoggedChange) -> Result<(), StoreError> {
        let next = self.sweep_from.clone().unwrap_or_else(|| self.state.swept.key());
        if change.log_key < next { self.forget_before(change) } else { Ok(()) }
    }

    /// Removes the version before `change`, and the change itself if it cannot be watched any more.
    fn forget_before(&mut self, change: &LoggedChange) -> Result<(), StoreError> {
        let watchable = change.position.main == self.state.compacted;
        // The previous version stays if it is of the compacted revision too, because the change
        // that wrote it can still be watched.
        if let Some(pointer) = change.previous
            && (!watchable || pointer.position.main < change.position.main)
        {
            let bytes = match self.overlay.superseded_sizes.take(change.position) {
                Some(bytes) => bytes,
                None => superseded_bytes(&self.overlay, &change.key, pointer)?,
            };
            self.overlay.account(&change.key, -bytes);
            let space = if pointer.in_past { Space::Past } else { Space::Log };
            let key = self.overlay.key_of(pointer.position);
            self.overlay.remove(space, key);
            // The changes at the former compacted revision were counted at their first visit.
            self.swept_versions += u64::from(change.position.main != self.formerly_compacted);
        }

        if watchable {
            return Ok(());
        }
        if change.deleted {
            self.swept_versions += 1;
            self.overlay.account(&change.key, -deletion_bytes(&change.key));
        }
        // A *milestone* is a copy of the change's pointer to the previous version, and goes with
        // it.
        if change.milestone {
            self.overlay.remove(Space::Milestone, milestone_key(&change.key, change.position));
        }
        // `Current` has a copy of the newest version. An entry with a superseded version stays,
        // until the sweep reaches the change that points to it.
        if change.version.is_none() || self.is_newest(change)? {
            self.overlay.remove(Space::Log, change.log_key.clone());
        }
        Ok(())
    }

    /// Whether a change wrote its key's newest version.
    pub(super) fn is_newest(&self, change: &LoggedChange) -> Result<bool, StoreError> {
        let Some(newest) = self.overlay.get_beginning(Space::Current, &change.key)? else { return Ok(false) };
        let position = Version::decode_position(&newest).map_err(damaged(Space::Current))?;
        Ok(position == change.position)
    }
}

//! Closes the gaps of `Past` and `Milestone` with a walk over `Log` (`repair.rs`).
//!
//! These three are spaces of the engine, and a *gap* is a span of one in which entries may be
//! missing. Each change in `Log` has a pointer to the previous version of its key, which is in
//! `Log` or in `Past`. A gap of `Past` says that some pointers may lead to nothing, and the walk
//! asks the peers for those versions. A milestone is a copy of a pointer, so the walk writes lost
//! ones again by itself.
//!
//! The walk goes in steps, and a `Walk` keeps its place between them. It makes the history whole
//! from the revision `walk.restores_from` on. The keys of `Log` and `Past` are *positions*: a
//! revision (`main`), and the number of a change within it.
//!
//! The walk follows the pointer of every change that is not compacted, or that a *hold* keeps from
//! the sweep, as for a backup. At its end it removes the *orphans* of `Log`. The sweep finds an old
//! version through the pointer of the change that superseded it, so it leaves that version behind
//! if the change was lost. The quota would count such orphans for ever. Orphans in `Past` stay,
//! because they have no key by which to judge them. The quota does not count those.
//!
//! Lost keys are *given up* when a put or a deletion goes ahead without them. They then end without
//! an event, so the history before that point can never be whole again. The store records this as a
//! gap in `Milestone`, whose `until` is the first revision after the break (`concessions.rs`).

use bytes::Bytes;

use super::{
    Revision, Store, StoreError,
    gaps::{Gap, revision_of, revisions},
    import::COMPACTED_VERSION,
    record::{LoggedChange, damaged, milestone_key},
    repair::{STEP_ENTRIES, VERSIONS_MAX},
    repair_messages::{Question, Wanted},
    repair_progress::{Walk, WalkQuestion},
    state::State,
    versions::version_at,
};
use crate::kv::{Direction, Kv, Reader as _, Space, Span, successor};

/// What one step of the walk has found.
struct WalkStep {
    /// The missing versions, for which the peers must be asked.
    wanted: Vec<Wanted>,
    /// The key of `Log` after this step; `None` if the walk has reached the end.
    next: Option<Bytes>,
    /// If only compacted history needs some of the wanted versions, the first revision whose
    /// history is whole without those.
    whole_without_answer_from: Option<Revision>,
}

impl<K: Kv> Store<K> {
    /// Restores the milestones of the next changes, and asks for the missing versions to which they
    /// point. `held` has the spans of this store's keys. Returns whether any gap was due.
    pub(super) fn walk_history(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let compacted = self.state.compacted;
        let gaps = self.overlay.gaps.iter().filter(|gap| matches!(gap.space, Space::Past | Space::Milestone));
        // A gap that records that lost keys were given up cannot be closed before the history is
        // compacted up to its `until`. For all other gaps that is 0.
        let gaps = Vec::from_iter(gaps.filter(|gap| gap.until <= compacted).cloned());
        if !gaps.iter().any(|gap| self.repair.is_due(gap)) {
            return Ok(false);
        }

        // A walk that is under way goes on only if it is for exactly these gaps.
        let is_log_whole = self.overlay.gaps.of(Space::Log).next().is_none();
        let new_walk = Walk { gaps: gaps.clone(), has_missed_nothing: is_log_whole, ..Walk::default() };
        let mut walk = self.repair.walk.take().filter(|walk| walk.gaps == gaps).unwrap_or(new_walk);
        // Lost keys were given up before the `until` of a gap, so earlier history is not restored.
        let from = gaps.iter().map(|gap| gap.until).fold(self.kept_from()?, Revision::max);
        walk.restores_from = walk.restores_from.max(from);

        let WalkStep { wanted, next, whole_without_answer_from } = self.follow_next_pointers(&walk, held)?;
        match next {
            None if walk.has_missed_nothing => self.end_walk(walk, held)?,
            // The walk has missed some pointers or versions, so the gaps stay.
            None => self.repair.postponed.extend(gaps),
            Some(next) if wanted.is_empty() => {
                walk.next = next;
                walk.question = None;
                self.repair.asked = None;
                self.repair.walk = Some(walk);
            }
            // `walk.next` stays, so after an answer the step is repeated, for what that has left
            // out. The walk goes on at `next` if the question is postponed.
            Some(next) => {
                walk.question = Some(WalkQuestion { skip_to: next, whole_without_answer_from });
                self.repair.asked = Some(Question::Versions(wanted));
                self.repair.walk = Some(walk);
            }
        }
        Ok(true)
    }

    /// Follows the pointers of the walk's next changes, without advancing the walk.
    fn follow_next_pointers(&mut self, walk: &Walk, held: &[Span]) -> Result<WalkStep, StoreError> {
        let compacted = self.state.compacted;
        // The span is empty, and serves only for its start: the first key of that revision.
        let first_key = revisions(walk.restores_from, walk.restores_from).start;
        let rest = Span { start: walk.next.clone().max(first_key), end: None };
        let entries = self.overlay.scan_heads(Space::Log, rest, Direction::Forward).take(STEP_ENTRIES);
        let mut wanted = Vec::new();
        let mut next = None;
        let mut whole_without_answer_from: Option<Revision> = None;
        for entry in entries.collect::<Result<Vec<_>, _>>()? {
            let change = LoggedChange::decode_head(entry).map_err(damaged(Space::Log))?;
            next = Some(successor(&change.log_key));
            if !held.iter().any(|span| span.contains(&change.key)) {
                continue;
            }
            let Some(version) = self.follow_pointer(&change, walk.restores_from)? else { continue };

            // The oldest revision of a history needs no previous versions, except for those that it
            // has written itself. So if a change at revision 9 lacks a version from revision 5, the
            // history is whole from 9 on. If that version is from 9 too, it is whole from 10 on.
            let whole_from = change.position.main.max(version.position.main + 1);
            if whole_from <= compacted {
                // Only history that a hold keeps needs this version, and the store can drop that if
                // no peer answers. From the highest `whole_from` on, none of these versions is
                // needed. In this maximum, `None` is less than any `Some`.
                whole_without_answer_from = whole_without_answer_from.max(Some(whole_from));
            }
            wanted.push(version);
            if wanted.len() == VERSIONS_MAX {
                break;
            }
        }
        Ok(WalkStep { wanted, next, whole_without_answer_from })
    }

    /// Restores the milestone of a change. Returns its previous version if that is missing, and
    /// belongs to the history from revision `from` on.
    fn follow_pointer(
        &mut self,
        change: &LoggedChange,
        from: Revision,
    ) -> Result<Option<Wanted>, StoreError> {
        let Some(pointer) = change.previous else { return Ok(None) };
        let milestone = milestone_key(&change.key, change.position);
        let version_key = pointer.position.key();
        if change.milestone && self.overlay.gaps.contains(Space::Milestone, &milestone) {
            self.overlay.put(Space::Milestone, milestone, pointer.encode_milestone());
        }

        let space = if pointer.in_past { Space::Past } else { Space::Log };
        // A change at `from` needs its previous version only if that is of the same revision.
        let is_needed = change.position.main > from || revision_of(&version_key) == change.position.main;
        let is_missing = is_needed
            // An import has this placeholder for the version before its compacted revision.
            && pointer != COMPACTED_VERSION
            && self.overlay.gaps.contains(Space::Past, &version_key)
            // A change in a gap of `Log` is fetched with that gap, and so gets its own pointer.
            && (pointer.in_past || !self.overlay.gaps.contains(Space::Log, &version_key))
            && self.overlay.get_head(space, &version_key)?.is_none();
        Ok(is_missing.then(|| Wanted { space, key: change.key.clone(), position: pointer.position }))
    }

    /// Removes the next orphans, and closes the walk's gaps after the last one.
    fn end_walk(&mut self, mut walk: Walk, held: &[Span]) -> Result<(), StoreError> {
        // The walk has not restored the versions that only history before `restores_from` needs. So
        // that revision becomes the *base* of all keys: they count as having no history below it,
        // even for a later hold.
        self.record_base(&Span::ALL, walk.restores_from)?;

        // While there are other gaps, the orphans stay for a later walk, for two reasons. Orphans
        // are judged by the versions at `restores_from`, which those gaps may hide. And the store
        // has to count its size anew after the removal, which those gaps would put off.
        let is_other = |gap: &Gap| gap.space != Space::LeaseKey && !walk.gaps.contains(gap);
        self.repair.has_orphans = self.overlay.gaps.iter().any(is_other);
        if !self.repair.has_orphans {
            let has_found_changes = self.remove_orphans(&mut walk, held)?;
            if has_found_changes {
                // The next step looks for further orphans.
                self.repair.walk = Some(walk);
                return Ok(());
            }
        }
        for gap in &walk.gaps {
            self.overlay.gaps.close(gap.space, &gap.span);
        }
        Ok(())
    }

    /// Begins another walk when the last missing key is back, if a walk has left orphans for that.
    /// A walk runs only for a gap, so this adds one in `Past`. Only the gaps of `Current` need this
    /// call: the repair of any other gap that holds orphans back ends with a walk by itself.
    pub(super) fn walk_again_for_orphans(&mut self) {
        if self.repair.has_orphans && self.overlay.gaps.of(Space::Current).next().is_none() {
            self.add_past_gap(revisions(0, self.state.compacted));
        }
    }

    /// Removes the orphans among the next swept changes. Returns whether there were any changes.
    fn remove_orphans(&mut self, walk: &mut Walk, held: &[Span]) -> Result<bool, StoreError> {
        let State { compacted, swept, .. } = self.state;
        let rest = Span { start: walk.next_swept.clone(), ..revisions(0, compacted.min(swept.main)) };
        let entries = self.overlay.scan_heads(Space::Log, rest, Direction::Forward).take(STEP_ENTRIES);
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        let has_changes = !entries.is_empty();
        for entry in entries {
            let LoggedChange { key, log_key, position, .. } =
                LoggedChange::decode_head(entry).map_err(damaged(Space::Log))?;
            walk.next_swept = successor(&log_key);
            if !held.iter().any(|span| span.contains(&key)) {
                continue;
            }
            // A swept entry is needed only if it has its key's version at `restores_from`.
            let found =
                self.overlay.live().without_values(|reader| version_at(reader, &key, walk.restores_from));
            let is_orphan = found.is_ok_and(|found| found.is_none_or(|version| version.position != position));
            if is_orphan {
                self.overlay.remove(Space::Log, Bytes::copy_from_slice(&log_key));
            }
        }
        Ok(has_changes)
    }
}

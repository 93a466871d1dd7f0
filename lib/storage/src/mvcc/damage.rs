//! What a store knows of its own damage, and what its operations do when they meet some.
//!
//! The engine's space `Current` has the newest versions. `Log`, `Past` and `Milestone` have the
//! history, and `Meta` the store's own state (`record.rs`).
//!
//! # What is known
//! A *damaged value* is an entry whose head, the part before the user's value, can still be read,
//! so its key and revision are known. A *gap* is a span in which entries may be missing
//! (`gaps.rs`). Both are recorded in `Meta`. The leases, the counts and `Meta` itself are small and
//! have no history that a peer could answer from. So the store keeps a second, *resident* copy of
//! them in memory, and they never have gaps.
//!
//! # Operations
//! An operation that meets damage fails with [`StoreError::is_damage`] and has changed nothing, not
//! even the applied index. Its owner repairs the store (`repair.rs`) and applies it again. If no
//! copy is to be had, the owner chooses a [`Tolerance`]. The usual attempt is *strict*. A *lenient*
//! one goes on if it can have the same effect without the damaged data, such as a put that leaves
//! the old value *unread*.
//!
//! # Excisions and originals
//! A gap begins with an *excision*, in which the engine cuts lost blocks out of its tables. It may
//! keep its former content as an *original*, because a read error may pass. For the same reason, an
//! operation that would supersede an unreadable value waits until an original has that value.
//!
//! A repair takes lost keys back from the originals. The store keeps *records of deletions* within
//! gaps, so that this brings back no key that was deleted since (`deletions.rs`).

use bytes::Bytes;

use super::{
    Revision, Store, StoreError, View,
    damage_record::{KeptValues, RESIDENT, Tolerance, VALUES_KEY},
    deletions::Deletions,
    gaps::{GAPS_KEY, Gap, Gaps, revision_of, revisions},
    repair_progress::Repair,
    state::{STATE_KEY, State},
};
use crate::kv::{
    Batch, Blocks, Direction, Kv, KvError, MemorySnapshot, Reader, RecordLoss, Space, Span, describe_value,
};

/// The most damaged values that are recorded. The scrubber finds further ones again.
const VALUES_MAX: usize = 1 << 16;

/// The damage that a store knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Damage {
    /// The number of damaged values and gaps among the newest versions.
    pub newest: u64,
    /// The number of all other damaged values and gaps, which are mostly in the history.
    pub history: u64,
    /// A description of the first of them; empty if there is none.
    pub first: String,
    /// Whether the engine has damaged blocks that are not recorded as gaps yet.
    pub has_bad_blocks: bool,
    /// Whether these blocks stay, because the disk has no room to cut them out.
    pub lacks_room: bool,
    /// Whether a change of a damaged value waits, because no original of the store can be made.
    pub lacks_original: bool,
    /// Whether entries may be missing.
    pub has_gaps: bool,
    /// Whether only compacted changes are missing. The sweep ends that, without another copy.
    pub awaits_sweep: bool,
    /// Whether any compacted changes are missing. No gap in the history is closed before theirs.
    pub has_compacted_gap: bool,
    /// Whether compacted changes are missing, and a hold keeps the sweep from passing them. They
    /// are fetched meanwhile if another store has them.
    pub awaits_hold: bool,
    /// Whether a hold keeps compacted history, whose damage a further compaction may not end.
    pub is_history_held: bool,
    /// Whether nothing is left but the history of keys that were changed while they were missing.
    pub awaits_compaction: bool,
}

impl Damage {
    /// Whether no damage is known.
    pub fn is_none(&self) -> bool {
        self.newest == 0 && self.history == 0 && !self.has_bad_blocks
    }
}

impl<K: Kv> Store<K> {
    /// Takes over the damage that the engine has found, and cuts lost blocks out of it. Returns
    /// whether what the store knows of its damage has changed. New damage is flushed, and should be
    /// made durable.
    ///
    /// # Errors
    /// A fatal one of the engine.
    #[doc(hidden)]
    pub fn review_damage(&mut self) -> Result<bool, StoreError> {
        self.review_originals();
        // The permission to do without an original lasts for one revision.
        self.overlay.kept_values.waived_at.take_if(|revision| *revision != self.state.revision);

        let mut findings = self.overlay.engine.take_findings();
        findings.values.extend(std::mem::take(&mut self.values.unreviewed));
        let was_sound = self.blocks == Blocks::Sound;
        let mut has_new_values = self.record_damaged_values(findings.values)?;

        self.blocks = findings.blocks;
        if self.blocks.are_lost() {
            self.excise(K::excise)?;
            // The engine may have put the excision off, or have found more damage.
            let findings = self.overlay.engine.take_findings();
            self.blocks = findings.blocks;
            has_new_values |= self.record_damaged_values(findings.values)?;
            let have_blocks_changed = was_sound || !self.blocks.are_lost();
            return Ok(has_new_values || have_blocks_changed);
        }
        let has_operation_waited = self.keep_wanted_value()?;
        let is_sound = self.blocks == Blocks::Sound;
        Ok(has_new_values || has_operation_waited || was_sound != is_sound)
    }

    /// Adds damaged values to the record, as far as it has room, and flushes it. Returns whether
    /// any was new.
    fn record_damaged_values(&mut self, values: Vec<(Space, Bytes)>) -> Result<bool, StoreError> {
        let known = self.values.entries.len();
        for value in values {
            if self.values.entries.len() < VALUES_MAX {
                self.values.entries.insert(value);
            }
        }
        if self.values.entries.len() == known {
            return Ok(false);
        }
        self.values.has_changed = true;
        self.repair.note_new_values();
        self.flush()?;
        Ok(true)
    }

    /// Has the engine keep an original, if an operation waits for one before it supersedes an
    /// unreadable value. Returns whether an operation has waited. After a failure, that operation
    /// asks again.
    fn keep_wanted_value(&mut self) -> Result<bool, StoreError> {
        let Some(wanted) = self.overlay.kept_values.wanted.take() else { return Ok(false) };
        if self.blocks != Blocks::Sound {
            return Ok(true);
        }

        // The newest original may have the wanted value already. But it counts only while a gap in
        // `Past` makes the store keep it. Without a gap, `review_originals` may have released it.
        let has_gap = self.overlay.gaps.of(Space::Past).next().is_some();
        let is_kept = has_gap && self.kept_through(wanted).is_some();
        self.overlay.kept_values.failed_at = None;
        if !is_kept {
            let has_room = self.excise(K::keep_original)?;
            if !has_room {
                // The operation may go on without an original, because it may be what makes room.
                self.overlay.kept_values.waived_at = Some(self.state.revision);
                return Ok(true);
            }
        }
        match self.kept_through(wanted) {
            Some(revision) => self.overlay.kept_values.up_to_revision = revision,
            None => self.overlay.kept_values.failed_at = Some(self.state.revision),
        }
        Ok(true)
    }

    /// Checks that a lenient operation has left only values unread whose damage was known before
    /// it.
    ///
    /// A value may stay unread only after the peers have been asked for it, and they are asked only
    /// for recorded values. The strict attempt has ended at its first damaged value, so the lenient
    /// one can meet further ones that are not recorded. Once the record of damaged values is full,
    /// no peer could be asked for those, and the check passes.
    ///
    /// # Errors
    /// The damage. The next [`Store::review_damage`] reports all of these values as new.
    pub(super) fn check_unread_are_known(&mut self) -> Result<(), StoreError> {
        let Some(error) = &self.overlay.concessions.unread_because else { return Ok(()) };
        let is_record_full = self.values.entries.len() >= VALUES_MAX;
        if self.overlay.tolerance != Tolerance::Lenient || is_record_full {
            return Ok(());
        }

        let unread = self.overlay.concessions.unread_keys.iter().map(|key| (Space::Current, key.clone()));
        let unknown = Vec::from_iter(unread.filter(|value| !self.values.entries.contains(value)));
        if unknown.is_empty() {
            return Ok(());
        }
        self.values.unreviewed = unknown;
        Err(error.clone())
    }

    /// The revision of the newest original, if it is at least `wanted`, so that the original has
    /// the versions of that revision.
    fn kept_through(&self, wanted: Revision) -> Option<Revision> {
        self.original(0).map(|original| original.state.revision).filter(|kept| *kept >= wanted)
    }

    /// Lets operations supersede unreadable values without an original, as in a scratch copy.
    #[doc(hidden)]
    pub fn keep_no_values(&mut self) {
        self.overlay.kept_values.up_to_revision = Revision::MAX;
    }

    /// The damage as of the last [`Store::review_damage`] and the repairs since.
    pub fn damage(&self) -> Damage {
        let values = &self.values.entries;
        let gaps = &self.overlay.gaps;
        // `Past` is the space after `Current`, so this range has all values of `Current`.
        let newest_values = values.range((Space::Current, Bytes::new())..(Space::Past, Bytes::new()));
        let newest = newest_values.clone().count() + gaps.of(Space::Current).count();
        let describe = |(space, key): &(Space, Bytes)| describe_value(*space, key);
        let of_newest = newest_values.map(describe).chain(gaps.of(Space::Current).map(Gap::describe));
        let of_any = values.iter().map(describe).chain(gaps.iter().map(Gap::describe));
        let first = of_newest.chain(of_any).next();

        // Two spans of `Log`: the compacted changes, and all that the sweep may not visit yet.
        let compacted = revisions(0, self.state.compacted);
        let held = Span { end: None, ..revisions(self.sweep_end(), self.sweep_end()) };
        let is_compacted = |gap: &Gap| gap.space == Space::Log && compacted.covers(&gap.span);
        // A *break* is a gap that records that the last copy has changed keys while some of them
        // may have been missing. Only a compaction up to `until` ends it (`concessions.rs`).
        let is_break = |gap: &Gap| gap.space == Space::Milestone && gap.until > self.state.compacted;
        let has_only_gaps = values.is_empty() && !gaps.is_empty();
        Damage {
            newest: newest as u64,
            history: (values.len() + gaps.iter().count() - newest) as u64,
            first: first.unwrap_or_default(),
            has_bad_blocks: self.blocks != Blocks::Sound,
            lacks_room: self.blocks == Blocks::LostWithoutRoom,
            lacks_original: self.overlay.kept_values.failed_at == Some(self.state.revision)
                && !values.is_empty(),
            has_gaps: !gaps.is_empty(),
            awaits_sweep: has_only_gaps && gaps.iter().all(is_compacted),
            has_compacted_gap: gaps.iter().any(is_compacted),
            awaits_hold: gaps.iter().any(|gap| is_compacted(gap) && gap.span.overlaps(&held)),
            is_history_held: self.is_sweep_held(),
            awaits_compaction: has_only_gaps && gaps.iter().all(is_break),
        }
    }

    /// A view of the leases and the owner's entries alone, which meets no damage.
    #[doc(hidden)]
    pub fn resident_view(&self) -> View<MemorySnapshot> {
        let resident = self.overlay.resident.clone().unwrap_or_default();
        View::new(resident, self.flushed, Default::default(), Gaps::default())
    }

    /// Whether [`Store::damage`] has any.
    pub fn is_damaged(&self) -> bool {
        !self.values.entries.is_empty() || !self.overlay.gaps.is_empty() || self.blocks != Blocks::Sound
    }

    /// Whether a damaged value may come back by itself, because its file is unreadable or missing.
    /// This reads the damaged values again.
    #[doc(hidden)]
    pub fn may_regain_values(&self) -> bool {
        let may_come_back = |(space, key): &(Space, Bytes)| match self.overlay.engine.get(*space, key) {
            Ok(found) => found.is_some(),
            Err(error) => error.may_pass(),
        };
        self.values.entries.iter().any(may_come_back)
    }

    /// Sets what the next operations and sweeps do without data that is damaged.
    #[doc(hidden)]
    pub fn set_tolerance(&mut self, tolerance: Tolerance) {
        self.overlay.tolerance = tolerance;
    }

    /// Adds what has changed about the damage to the next batch.
    pub(super) fn put_damage(&mut self) {
        self.state.has_gaps = !self.overlay.gaps.is_empty();
        if self.overlay.gaps != self.flushed_gaps {
            self.overlay.change(Space::Meta, GAPS_KEY, self.overlay.gaps.encode());
            // The records of deletions are needed only while keys may be missing.
            if self.overlay.gaps.of(Space::Current).next().is_none() {
                for key in self.deletion_records() {
                    self.overlay.remove(Space::Meta, key);
                }
            }
        }
        if std::mem::take(&mut self.values.has_changed) {
            self.overlay.change(Space::Meta, VALUES_KEY, self.values.encode());
        }
    }

    /// Releases the originals once they have nothing left to supply. Gaps in `Milestone` and
    /// `LeaseKey` do not need them, because these are closed from what the store itself has.
    pub(super) fn review_originals(&mut self) {
        if !self.overlay.has_originals {
            if !self.is_damaged() {
                self.overlay.kept_values.up_to_revision = 0;
            }
            return;
        }

        self.overlay.has_originals = self.overlay.engine.originals() > 0;
        let needs_original = |gap: &Gap| matches!(gap.space, Space::Current | Space::Log | Space::Past);
        let is_needed = |gaps: &Gaps| gaps.iter().any(needs_original);
        // The engine drops the originals once its content is durable, so the gaps must be closed in
        // what is flushed, too.
        let has_gaps = is_needed(&self.overlay.gaps) || is_needed(&self.flushed_gaps);
        let has_values = !self.values.entries.is_empty() || self.values.has_changed;
        if !has_gaps && !has_values && self.blocks == Blocks::Sound {
            self.overlay.engine.release_originals();
            self.overlay.kept_values = KeptValues::default();
        }
    }

    /// The keys of the records of deletions within gaps.
    fn deletion_records(&self) -> Vec<Bytes> {
        let records = self.overlay.resident_entries(Space::Meta, Deletions::all_records());
        records.into_iter().flatten().map(|(key, _)| key).collect()
    }

    /// Runs [`Kv::excise`] or [`Kv::keep_original`]. The batch that it gives the engine restores
    /// the lost entries that are also in memory, and records a gap for every other lost span.
    fn excise<T>(
        &mut self,
        excise: fn(&mut K, RecordLoss<'_>) -> Result<T, KvError>,
    ) -> Result<T, StoreError> {
        self.flush()?;
        // An original that lacked a deletion would bring its key back.
        self.overlay.assert_content_flushed();
        // The records of deletions stay in the original, to whose gaps they belong. The store
        // begins a new list.
        let records = self.deletion_records();
        let overlay = &mut self.overlay;
        let counts = &self.counts;
        let state = self.state;
        let mut gaps = overlay.gaps.clone();
        // Whether the engine has asked for the batch. It may put the excision off.
        let mut is_recorded = false;

        let outcome = excise(&mut overlay.engine, &mut |lost| {
            is_recorded = true;
            let mut batch = Batch::default();
            for (space, span) in lost.iter().cloned() {
                if RESIDENT.contains(&space) {
                    let Some(resident) = &overlay.resident else { continue };
                    for (key, value) in resident.scan(space, span, Direction::Forward).flatten() {
                        batch.push(space, key, Some(value));
                    }
                } else if space == Space::Count {
                    for (key, value) in counts.entries().filter(|(key, _)| span.contains(key)) {
                        batch.push(space, key, Some(value));
                    }
                } else {
                    gaps.add(space, gap_span(space, span, state.revision), 0);
                }
            }
            for key in &records {
                batch.push(Space::Meta, key.clone(), None);
            }
            assert_gaps_of_excision(&overlay.gaps, &gaps);

            let state = State { has_gaps: !gaps.is_empty(), ..state };
            batch.push(Space::Meta, GAPS_KEY, gaps.encode());
            batch.push(Space::Meta, STATE_KEY, Some(state.encode_with(&overlay.tombstones)));
            batch
        })?;

        if !is_recorded {
            return Ok(outcome);
        }
        overlay.set_gaps(gaps);
        overlay.has_originals = overlay.engine.originals() > 0;
        for key in records {
            overlay.remove(Space::Meta, key);
        }
        self.repair = Repair { has_orphans: self.repair.has_orphans, ..Repair::default() };
        // A count that is under way reads the lost blocks.
        self.restart_count()?;
        // `review_originals` decides by the flushed gaps, so these must include the new ones.
        self.flush()?;
        Ok(outcome)
    }
}

/// The span of the gap for the `lost` span of a space, in a store at `revision`.
fn gap_span(space: Space, lost: Span, revision: Revision) -> Span {
    if matches!(space, Space::Log | Space::Past) {
        // The gap ends at the present revision, because the future is not lost. It has whole
        // revisions, because members may have different keys of `Log` for one. The end that
        // `revisions` takes is exclusive.
        let last = lost.end.map_or(revision, |end| revision_of(&end).min(revision));
        revisions(revision_of(&lost.start), last + 1)
    } else {
        // The gap begins at the lowest possible key, the byte 0, or later. No key is empty, so no
        // deletion covers anything before that one. A part of the gap there would stay open even
        // after a deletion of all keys.
        Span { start: lost.start.max(Bytes::from_static(&[0])), ..lost }
    }
}

/// Checks the `gaps` after an excision, given those `before` it.
fn assert_gaps_of_excision(before: &Gaps, gaps: &Gaps) {
    for gap in gaps.iter() {
        let has_copy = RESIDENT.contains(&gap.space) || gap.space == Space::Count;
        assert!(!has_copy, "expected no gap in what is also in memory, found {gap:?}");
    }
    for old in before.iter() {
        let stays = gaps.of(old.space).any(|gap| gap.span.covers(&old.span));
        assert!(stays, "expected an excision to close no gap, found {old:?} missing in {gaps:?}");
    }
}

impl<S: Reader> View<S> {
    /// Fails if entries may be missing anywhere.
    pub(super) fn check_whole(&self) -> Result<(), StoreError> {
        let gaps: &Gaps = &self.snapshot.gaps;
        for space in Space::ALL {
            gaps.check(space, &Span::ALL)?;
        }
        Ok(())
    }
}

//! Repairs a damaged store with the answers of other stores (`repair_messages.rs`).
//!
//! A *gap* is a span of one of the engine's spaces in which entries may be missing (`gaps.rs`).
//! `record.rs` describes the spaces. The owner calls [`Store::repair_step`] until it is idle. If a
//! step asks a question, the owner carries it to a peer, and then either gives the answer to
//! [`Store::take_repair`] or postpones the question.
//!
//! `Current` has the newest version of each key. `Log` has the changes, each with a *pointer* to
//! the previous version of its key, which is in `Log` or in `Past`. A *milestone* is a copy of a
//! pointer, and an *attachment* says that a lease has a key.
//!
//! `self.repair` has the progress between steps (`repair_progress.rs`). Its `asked` is the one open
//! question. Its `fill` is the work on a gap in `Log`. Its `walk` is a pass over `Log` that follows
//! each pointer, to close the gaps in `Past` and `Milestone`.
//!
//! # Problem
//! Equal stores have different entries in their engines: their sweeps, their large deletions and
//! their copies have got to different points, and they are at different revisions. So a store
//! cannot copy a peer's block. It asks for facts that are the same everywhere, and makes its own
//! entries from them.
//!
//! | damage | the question | what is made of the answer |
//! |---|---|---|
//! | a value | the version at a position | every entry that has this value |
//! | a gap in `Current` | the keys of a span at this store's revision | the newest versions |
//! | a gap in `Log` | the changes of some revisions | the changes, and their milestones |
//! | a gap in `Past` | the versions to which a change points in vain | these versions |
//! | a gap in `Milestone` | none: `Log` has the pointers | the milestones |
//! | a gap in `LeaseKey` | none: `Current` has the leases | the attachments |
//!
//! The store's own originals are tried before any peer (`repair_originals.rs`). Without a peer,
//! an older copy can supply the newest versions (`repair_from_copy.rs`).
//!
//! The steps for values are in `repair_values.rs`, those for keys and attachments in
//! `repair_keys.rs`, those for changes in `repair_changes.rs`, and the others in `repair_walk.rs`.
//!
//! A question about a gap lists the entries that are still there, so only missing ones are sent.
//!
//! # Why it is safe beside operations
//! No operation changes a key that is missing in a gap: it fails, because it cannot read the key.
//! So the answer for an earlier revision is still right for these keys when it arrives.
//!
//! # Compacted history
//! What a hold keeps for a backup, a standby or a copy is repaired like any other history
//! (`retention.rs`). If it has a hole that nobody can fill, the holder cannot get past that, and
//! needs a snapshot instead. But a store gives no snapshot while it has a gap. So it *gives up* its
//! history until the end of the hole: it records that revision as its *base*, below which it offers
//! no history. The sweep may then pass a hole in `Log` in spite of the hold.
//!
//! Other compacted changes are not fetched. A gap among them becomes one in `Past` when the sweep
//! has passed it, because from then on only pointers lead there.

use bytes::Bytes;

use super::{
    Revision, Store, StoreError,
    encoding::DecodeError,
    gaps::{Gaps, revision_of},
    overlay::Ignored,
    record::{Position, damaged, meta_key},
    repair_messages::{Answer, Question, Wanted, fingerprint},
    state::State,
};
use crate::kv::{Blocks, Direction, Head, Kv, Reader as _, Space, Span};

/// The most entries that a step reads, and that a question lists.
pub(super) const STEP_ENTRIES: usize = 1_024;
/// The most versions in a question.
pub(super) const VERSIONS_MAX: usize = 256;

/// What a step of the repair has done.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepairStep {
    /// Nothing: all damage is repaired, or postponed.
    Idle,
    /// Some work. There may be more.
    Worked,
    /// It needs the answer to this question, which
    /// [`View::answer_repair`](super::View::answer_repair) gives at another store. It asks until
    /// [`Store::take_repair`] accepts one, or until [`Store::postpone_repair`].
    Ask(Bytes),
}

impl<K: Kv> Store<K> {
    /// Does the next step of the repair of a store that has the keys of `held`, and flushes.
    ///
    /// # Errors
    /// A fatal one of the engine, or further damage. Then [`Store::review_damage`] is due.
    #[doc(hidden)]
    pub fn repair_step(&mut self, held: &[Span]) -> Result<RepairStep, StoreError> {
        // Lost blocks have to be cut out first, which turns them into gaps.
        if self.blocks != Blocks::Sound {
            return Ok(RepairStep::Idle);
        }
        self.repair.hold(held);
        // A compaction may have ended some of the damage that was postponed.
        if self.repair.retried_at != self.state.compacted {
            let asks_again = true;
            self.retry_repairs(asks_again);
        }

        // While a question is open, no step is taken, and that question is asked again.
        let has_worked = self.repair.asked.is_some() || self.repairing(|store| store.work_or_ask(held))?;
        Ok(match &self.repair.asked {
            Some(question) => RepairStep::Ask(question.encode()),
            None if has_worked => RepairStep::Worked,
            None => RepairStep::Idle,
        })
    }

    /// Takes the first step that has any work, and returns whether there was one. It may leave a
    /// question.
    fn work_or_ask(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        // Each call does a step if it has work, and then ends the chain by returning `true`.
        let has_worked = self.take_keys_of_originals(held)?
            || self.search_pointers()?
            || self.check_values()?
            || self.ask_for_keys(held)?
            || self.restore_attachments()?
            || self.ask_for_changes(held)?
            || self.walk_history(held)?;
        self.ask_originals()?;
        Ok(has_worked)
    }

    /// Takes the answer to the open question, and flushes. Returns whether it was of any use.
    ///
    /// # Errors
    /// As [`Store::repair_step`].
    #[doc(hidden)]
    pub fn take_repair(&mut self, question: &Bytes, answer: &Bytes) -> Result<bool, StoreError> {
        let Some(asked) = self.repair.asked.clone() else { return Ok(false) };
        if asked.encode() != *question {
            return Ok(false);
        }
        let Ok(answer) = Answer::decode(answer) else { return Ok(false) };
        self.repairing(|store| store.take_answer(asked, answer))
    }

    /// Repairs as much as the store can without another one, and flushes.
    ///
    /// # Errors
    /// A fatal one of the engine.
    #[doc(hidden)]
    pub fn repair_alone(&mut self) -> Result<(), StoreError> {
        self.review_damage()?;
        // Without a peer, only the originals can supply lost data. The store releases them when
        // they have nothing left to supply.
        while self.overlay.has_originals {
            match self.repair_step(&[Span::ALL]) {
                Ok(RepairStep::Idle) => break,
                Ok(RepairStep::Ask(_)) => {
                    self.postpone_refused_repair()?;
                }
                Ok(RepairStep::Worked) => {}
                Err(error) if error.is_damage() => {
                    let has_found_more = self.review_damage()?;
                    if !has_found_more {
                        break;
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Gives up the open question for now, and continues with the other damage.
    #[doc(hidden)]
    pub fn postpone_repair(&mut self) {
        let repair = &mut self.repair;
        match repair.asked.take() {
            Some(Question::Versions(wanted)) => {
                // If the question is from the walk, that skips its present step. Otherwise it is
                // about damaged values.
                if let Some(walk) = &mut repair.walk
                    && let Some(question) = walk.question.take()
                {
                    walk.next = question.skip_to;
                    walk.has_missed_nothing = false;
                } else {
                    repair.unanswered = wanted.iter().map(Wanted::entry).collect();
                    repair.pass_value(repair.unanswered.last().cloned());
                }
            }
            Some(Question::Keys { span, .. }) => {
                let gaps = self.overlay.gaps.of(Space::Current);
                repair.postponed.extend(gaps.filter(|gap| gap.span.overlaps(&span)).cloned());
            }
            Some(Question::Changes { .. }) => {
                repair.postponed.extend(repair.fill.as_ref().map(|fill| fill.gap.clone()));
            }
            None => {}
        }
    }

    /// As [`Store::postpone_repair`], after every other store has said that it lacks the answer. If
    /// that leaves a hole in held history for good, the store gives up its history until the end of
    /// the hole instead, and flushes. Then it returns the revision with which the history begins,
    /// and otherwise `None`.
    ///
    /// # Errors
    /// As [`Store::repair_step`].
    #[doc(hidden)]
    pub fn postpone_refused_repair(&mut self) -> Result<Option<Revision>, StoreError> {
        let may_come_back = self.repair.asked.as_ref().is_some_and(|asked| self.may_originals_answer(asked));
        if may_come_back {
            self.postpone_repair();
            return Ok(None);
        }
        let Some(base) = self.end_of_held_hole() else {
            self.postpone_repair();
            return Ok(None);
        };

        let compacted = self.state.compacted;
        assert!(base <= compacted, "expected to give up only history before {compacted}, found {base}");
        self.repair.asked = None;
        self.repairing(|store| {
            if base <= store.kept_from()? {
                // The hold has moved beyond the hole since the question, so nothing is given up.
                return Ok(None);
            }
            store.record_base(&Span::ALL, base)?;
            Ok(Some(base))
        })
    }

    /// Whether the open question is about held history, which a refusal would give up.
    #[doc(hidden)]
    pub fn asks_for_held_history(&self) -> bool {
        self.end_of_held_hole().is_some()
    }

    /// If the open question is about compacted history, which only a hold keeps, the revision from
    /// which the history is whole without the answer.
    fn end_of_held_hole(&self) -> Option<Revision> {
        let compacted = self.state.compacted;
        match self.repair.asked.as_ref()? {
            Question::Changes { changes, .. } if revision_of(&changes.start) < compacted => {
                let end = self.repair.fill.as_ref()?.changes.end.as_ref();
                Some(end.map_or(compacted, |end| revision_of(end).min(compacted)))
            }
            Question::Versions(_) => self.repair.walk_question()?.whole_without_answer_from,
            Question::Changes { .. } | Question::Keys { .. } => None,
        }
    }

    /// Tries the postponed values again, which may have been overwritten or compacted. With
    /// `asks_again`, or while there are originals, it tries the postponed gaps too. The originals
    /// are read again in any case.
    #[doc(hidden)]
    pub fn retry_repairs(&mut self, asks_again: bool) {
        self.repair.recheck_values();
        self.repair.reread_originals();
        if asks_again || self.overlay.has_originals {
            self.repair.postponed.clear();
            self.repair.retried_at = self.state.compacted;
        }
    }

    /// Records that pointers into a span of revisions may lead to nothing. The walk that follows
    /// all pointers (`repair_walk.rs`) begins anew, because it may have passed these pointers
    /// already. A postponed walk is due again too: it may have failed only because of a gap in
    /// `Log`, and the new gap may take the place of that one.
    pub(super) fn add_past_gap(&mut self, span: Span) {
        self.overlay.gaps.add(Space::Past, span, 0);
        self.repair.walk = None;
        self.repair.postponed.retain(|gap| gap.space != Space::Past);
    }

    /// Runs work that sees the entries as they are, gaps or not. It flushes before and after.
    pub(super) fn repairing<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.flush()?;
        self.overlay.begin_without_undo_log();
        self.overlay.ignored = Ignored::All;
        let before = self.state;
        let gaps_before = self.overlay.gaps.clone();

        // What a failing step has restored until then is right, too.
        let result = work(self);
        self.overlay.ignored = Ignored::None;

        self.assert_only_repaired(&before, &gaps_before);
        self.flush()?;
        result
    }

    /// Checks that a step has at most added missing keys and restored values, and has changed
    /// nothing else that a client can read.
    fn assert_only_repaired(&self, before: &State, gaps_before: &Gaps) {
        let position = |state: &State| (state.applied_index, state.revision, state.compacted);
        assert_eq!(position(&self.state), position(before), "expected a repair to keep index and revisions");
        for gap in self.overlay.gaps.of(Space::Current) {
            let was_there = gaps_before.of(Space::Current).any(|old| old.span.covers(&gap.span));
            assert!(was_there, "expected a repair to lose no keys, found {}", gap.describe());
        }

        for (key, entry) in self.overlay.unflushed(Space::Current) {
            let Some(entry) = entry else { panic!("expected a repair to delete no key, found {key:?}") };
            let is_allowed = match self.overlay.engine.get_head(Space::Current, key) {
                Ok(None) => gaps_before.contains(Space::Current, key),
                Ok(Some(head)) => entry.starts_with(&head.bytes),
                // The step has just read it, and the next one meets this error.
                Err(_) => true,
            };
            assert!(is_allowed, "expected a repair to write only missing keys and values, found {key:?}");
        }

        let leases = self.overlay.unflushed(Space::Lease);
        let owned = self.overlay.unflushed(Space::Meta).filter(|(key, _)| key.starts_with(&meta_key(&[])));
        let changed = leases.chain(owned).next();
        assert_eq!(changed, None, "expected a repair to keep the leases and the owner's entries");
    }

    /// Takes an answer to the open question. Returns whether it was of any use.
    fn take_answer(&mut self, asked: Question, answer: Answer) -> Result<bool, StoreError> {
        let is_useful = match asked {
            Question::Versions(wanted) => self.take_versions(&wanted, answer)?,
            Question::Keys { span, .. } => self.take_keys(span, answer)?,
            Question::Changes { changes, keys, .. } => self.take_changes(&changes, &keys, answer)?,
        };
        if is_useful {
            self.repair.asked = None;
        }
        Ok(is_useful)
    }

    /// Puts a new question to the originals.
    fn ask_originals(&mut self) -> Result<(), StoreError> {
        let Some(asked) = self.repair.asked.clone() else { return Ok(()) };
        for answer in self.answers_of_originals(&asked) {
            if self.take_answer(asked.clone(), answer)? {
                break;
            }
        }
        Ok(())
    }

    /// The beginning of a span, with at most [`STEP_ENTRIES`] entries, and the fingerprints of
    /// these. `name` gives the user key and the position of an entry.
    pub(super) fn known(
        &self,
        space: Space,
        mut span: Span,
        name: impl Fn((Bytes, Head)) -> Result<(Bytes, Position), DecodeError>,
    ) -> Result<(Span, Vec<u64>), StoreError> {
        let mut known = Vec::new();
        for entry in self.overlay.scan_heads(space, span.clone(), Direction::Forward) {
            let (stored_key, head) = entry?;
            if known.len() == STEP_ENTRIES {
                span.end = Some(Bytes::copy_from_slice(&stored_key));
                break;
            }
            let (key, position) = name((stored_key, head)).map_err(damaged(space))?;
            known.push(fingerprint(&key, position));
        }
        Ok((span, known))
    }

    /// The number of entries that answers have restored since the last call.
    #[doc(hidden)]
    pub fn take_restored(&mut self) -> u64 {
        std::mem::take(&mut self.restored)
    }
}

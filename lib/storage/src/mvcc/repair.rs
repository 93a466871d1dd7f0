//! Repairs a damaged store with the answers of other stores (`repair_messages.rs`).
//!
//! # Problem
//! Equal stores have different entries in their engines: they have swept, expanded and copied to
//! different points, and are at different revisions. So a store cannot copy a peer's block. It asks
//! for facts that are the same everywhere, and makes its own entries from them.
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
//! A question about a gap lists the entries that are still there, so only missing ones are sent.
//!
//! # Why it is safe beside operations
//! No operation changes a key that is missing in a gap: it fails, because it cannot read the key.
//! So the answer for an earlier revision is still right for these keys when it arrives.
//!
//! # Compacted history
//! What a hold keeps for a backup, a standby or a copy is repaired like any other history
//! (`retention.rs`). If it has a hole that nobody can fill, it is given up until the end of the
//! hole: its holder needs a snapshot then, which a damaged store does not give. Other compacted
//! changes are not fetched. A gap among them becomes one in `Past` when the sweep has passed it,
//! because from then on only pointers lead there.

use std::ops::Bound;

use bytes::Bytes;

use super::{
    Revision, Store, StoreError,
    copy::CopiedChange,
    encoding::DecodeError,
    gaps::{Gaps, revision_of, revisions},
    import::COMPACTED_VERSION,
    overlay::Ignored,
    record::{
        LoggedChange, Position, Version, VersionPointer, attachment_key, damaged, meta_key, milestone_key,
        split_lease_key,
    },
    repair_messages::{Answer, Question, Wanted, fingerprint},
    repair_originals::OriginalKeys,
    repair_progress::{Fill, PointerSearch},
    state::State,
};
use crate::kv::{Blocks, Direction, Head, Kv, Reader as _, Space, Span, before, successor};

/// The entries that a step reads, and that a question lists.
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
        if self.blocks != Blocks::Sound {
            return Ok(RepairStep::Idle);
        }
        self.repair.hold(held);
        if self.repair.retried_at != self.state.compacted {
            self.retry_repairs(true);
        }
        let has_worked = self.repair.asked.is_some()
            || self.repairing(|store| {
                let has_worked = store.take_keys_of_originals(held)?
                    || store.search_pointers()?
                    || store.check_values()?
                    || store.ask_for_keys(held)?
                    || store.restore_attachments()?
                    || store.ask_for_changes(held)?
                    || store.walk_history(held)?;
                store.ask_originals()?;
                Ok(has_worked)
            })?;
        let worked = if has_worked { RepairStep::Worked } else { RepairStep::Idle };
        Ok(self.repair.asked.as_ref().map_or(worked, |question| RepairStep::Ask(question.encode())))
    }

    /// Takes the answer to the open question, and flushes. Returns whether it was of any use.
    ///
    /// # Errors
    /// As [`Store::repair_step`].
    #[doc(hidden)]
    pub fn take_repair(&mut self, question: &Bytes, answer: &Bytes) -> Result<bool, StoreError> {
        let asked = self.repair.asked.clone().filter(|asked| asked.encode() == *question);
        let Some((asked, answer)) = asked.zip(Answer::decode(answer).ok()) else { return Ok(false) };
        self.repairing(|store| store.take_answer(asked, answer))
    }

    /// Repairs as much as the store can without another one, and flushes.
    ///
    /// # Errors
    /// A fatal one of the engine.
    #[doc(hidden)]
    pub fn repair_alone(&mut self) -> Result<(), StoreError> {
        self.review_damage()?;
        while self.overlay.has_originals {
            match self.repair_step(&[Span::ALL]) {
                Ok(RepairStep::Idle) => break,
                Ok(RepairStep::Ask(_)) => {
                    self.postpone_refused_repair()?;
                }
                Ok(RepairStep::Worked) => {}
                Err(error) if error.is_damage() && self.review_damage()? => {}
                Err(error) if error.is_damage() => break,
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
                match repair.walk.as_mut().filter(|it| it.after_step.is_some()) {
                    Some(walk) => {
                        (walk.next, walk.is_complete) = (walk.after_step.take().unwrap_or_default(), false)
                    }
                    None => {
                        repair.unanswered = wanted.iter().map(Wanted::entry).collect();
                        repair.pass_value(repair.unanswered.last().cloned());
                    }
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
    /// the hole instead, and flushes. Then it returns the revision with which the history begins.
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
                // The hold has passed the hole since the question.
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

    /// The revision after the compacted history that the open question is about, if there is any.
    fn end_of_held_hole(&self) -> Option<Revision> {
        let compacted = self.state.compacted;
        match self.repair.asked.as_ref()? {
            Question::Changes { changes, .. } if revision_of(&changes.start) < compacted => {
                let end = self.repair.fill.as_ref()?.changes.end.as_ref();
                Some(end.map_or(compacted, |end| revision_of(end).min(compacted)))
            }
            Question::Versions(_) => {
                let walk = self.repair.walk.as_ref()?;
                if walk.after_step.is_some() { walk.whole_from } else { None }
            }
            Question::Changes { .. } | Question::Keys { .. } => None,
        }
    }

    /// Tries the postponed values again, which may have been overwritten or compacted. With
    /// `asks_again` the gaps, too. The originals are read again in any case.
    #[doc(hidden)]
    pub fn retry_repairs(&mut self, asks_again: bool) {
        self.repair.recheck_values();
        self.repair.reread_originals();
        if asks_again || self.overlay.has_originals {
            self.repair.postponed.clear();
            self.repair.retried_at = self.state.compacted;
        }
    }

    /// Records that pointers into a span may lead to nothing. A walk may have passed them already,
    /// or have been in vain because of the changes that are now given up.
    pub(super) fn add_past_gap(&mut self, span: Span) {
        self.overlay.gaps.add(Space::Past, span, 0);
        self.repair.walk = None;
        self.repair.postponed.retain(|gap| gap.space != Space::Past);
    }

    /// Runs work that sees the entries as they are, gaps or not.
    pub(super) fn repairing<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.flush()?;
        self.overlay.begin(false);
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

    /// A repair may add missing keys and restore values, and changes nothing that a client can
    /// read.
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

    /// Restores the next missing keys that an original has. Returns whether any were left to try.
    fn take_keys_of_originals(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        if !self.overlay.has_originals || self.repair.has_read_originals {
            return Ok(false);
        }
        let rest = Span { start: self.repair.next_original.clone(), end: None };
        let gaps = self.overlay.gaps.of(Space::Current).map(|gap| gap.span.intersection(&rest));
        let next =
            gaps.flat_map(|gap| held.iter().map(move |own| own.intersection(&gap))).find(|it| !it.is_empty());
        let found = next.clone().map(|span| self.keys_of_originals(span)).transpose()?.flatten();
        let Some((asked, OriginalKeys { span, versions, is_complete })) = next.zip(found) else {
            self.repair.has_read_originals = true;
            return Ok(false);
        };
        let is_beginning = span.start == asked.start && !span.is_empty() && asked.covers(&span);
        assert!(is_beginning, "expected the beginning of {asked:?}, found {span:?}");
        self.restore_keys(&span, versions)?;
        if is_complete {
            self.forget_unrestored(&span)?;
            self.close_keys(&span);
        }
        self.repair.has_read_originals = span.end.is_none();
        self.repair.next_original = span.end.unwrap_or_default();
        Ok(true)
    }

    /// Takes a step of the search for pointers. At its end, the entries without one are removed.
    fn search_pointers(&mut self) -> Result<bool, StoreError> {
        let Some(mut search) = self.repair.search.take() else { return Ok(false) };
        let rest = Span { start: search.next.clone(), end: None };
        let entries =
            self.overlay.scan_heads(Space::Log, rest.clone(), Direction::Forward).take(STEP_ENTRIES);
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        if self.overlay.gaps.check(Space::Log, &rest).is_err() {
            // A lost change may point to any of them.
            return Ok(true);
        }
        let Some((last, _)) = entries.last() else {
            search.unused.into_iter().for_each(|(space, key)| self.give_up_compacted(space, key));
            return Ok(true);
        };
        search.next = successor(last);
        for entry in entries {
            if let Some(pointer) = LoggedChange::decode_head(entry).map_err(damaged(Space::Log))?.previous {
                let space = if pointer.in_past { Space::Past } else { Space::Log };
                search.unused.remove(&(space, pointer.position.key()));
            }
        }
        if !search.unused.is_empty() {
            self.repair.search = Some(search);
        }
        Ok(true)
    }

    /// The sweep never removes a version whose pointer was lost, and nobody else has kept it. So a
    /// compacted one that nobody has supplied is removed, and the walk for a gap finds out whether
    /// a pointer still leads there. If its error may pass, that has to be known first.
    fn review_unanswered(&mut self) -> Result<(), StoreError> {
        let passed = self.state.compacted.min(self.state.swept.main);
        let mut search = PointerSearch { next: revisions(passed, passed).start, ..PointerSearch::default() };
        for (space, key) in std::mem::take(&mut self.repair.unanswered) {
            if space == Space::Current || revision_of(&key) >= passed {
                continue;
            }
            match self.overlay.engine.get(space, &key) {
                Err(error) if error.may_pass() => {
                    if !self.is_newest_version(space, &key)? {
                        search.unused.insert((space, key));
                    }
                }
                Err(_) => self.give_up_compacted(space, key),
                Ok(_) => self.values.has_changed |= self.values.entries.remove(&(space, key)),
            }
        }
        if !search.unused.is_empty() {
            self.repair.search = Some(search);
        }
        Ok(())
    }

    /// Whether a damaged entry may be the change that has written the newest version of its key.
    fn is_newest_version(&self, space: Space, key: &Bytes) -> Result<bool, StoreError> {
        let Some((_, user_key, version)) = self.head_of_damaged(space, key)? else { return Ok(true) };
        if space != Space::Log {
            return Ok(false);
        }
        Ok(match self.overlay.newest(&user_key, false)? {
            Some(newest) => {
                Version::decode_position(&newest).map_err(damaged(Space::Current))? == version.position
            }
            None => self.overlay.gaps.contains(Space::Current, &user_key),
        })
    }

    fn give_up_compacted(&mut self, space: Space, key: Bytes) {
        let revision = revision_of(&key);
        let compacted = self.state.compacted;
        assert!(
            matches!(space, Space::Log | Space::Past) && revision < compacted,
            "expected history from before revision {compacted}, found revision {revision} in {space:?}"
        );
        self.overlay.remove(space, key.clone());
        self.add_past_gap(revisions(revision, revision + 1));
        self.values.has_changed |= self.values.entries.remove(&(space, key));
    }

    /// Drops the next values that are no longer damaged, and asks for the others.
    fn check_values(&mut self) -> Result<bool, StoreError> {
        self.review_unanswered()?;
        if self.repair.search.is_some() {
            return Ok(true);
        }
        self.repair.has_new_values = false;
        let after = self.repair.last_value.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.values.entries.range((after, Bound::Unbounded)).take(VERSIONS_MAX);
        let (entries, mut wanted) = (Vec::from_iter(entries.cloned()), Vec::new());
        for (space, key) in &entries {
            match self.head_of_damaged(*space, key)? {
                Some((_, user_key, version)) => {
                    wanted.push(Wanted { space: *space, key: user_key, position: version.position });
                }
                None => self.values.has_changed |= self.values.entries.remove(&(*space, key.clone())),
            }
        }
        self.repair.asked = (!wanted.is_empty()).then_some(Question::Versions(wanted));
        self.repair.walk.iter_mut().for_each(|walk| walk.after_step = None);
        Ok(!entries.is_empty())
    }

    /// The head of an entry whose value is damaged, with its user key if it has one, and its
    /// version.
    pub(super) fn head_of_damaged(
        &self,
        space: Space,
        key: &Bytes,
    ) -> Result<Option<(Head, Bytes, Version)>, StoreError> {
        // The overlay may have a copy of what the engine has lost.
        let engine = &self.overlay.engine;
        let Some(head) = engine.get_head(space, key)?.filter(|head| head.omitted_bytes > 0) else {
            return Ok(None);
        };
        match engine.get(space, key).map_err(StoreError::from) {
            Err(error) if error.is_damage() => {}
            whole => return whole.map(|_| None),
        }
        let (user_key, version) = match space {
            Space::Log => {
                let change =
                    LoggedChange::decode((key.clone(), head.bytes.clone())).map_err(damaged(space))?;
                (change.key, change.version.unwrap_or_default())
            }
            Space::Current => (key.clone(), head.bytes.clone()),
            _ => (Bytes::new(), head.bytes.clone()),
        };
        Ok(Some((head, user_key, Version::decode_current(version).map_err(damaged(space))?)))
    }

    fn take_versions(&mut self, wanted: &[Wanted], answer: Answer) -> Result<bool, StoreError> {
        let mut is_useful = false;
        for (CopiedChange { position, version, .. }, _) in answer.changes {
            let Some(version) = version else { continue };
            for wanted in wanted.iter().filter(|wanted| wanted.position == position) {
                self.restore_version(wanted, &version)?;
                is_useful = true;
            }
        }
        Ok(is_useful)
    }

    /// Writes the value of a version wherever it is damaged. Returns whether it was anywhere.
    /// `user_key` is empty if it is not known.
    pub(super) fn restore_value(&mut self, user_key: &Bytes, version: &Version) -> Result<bool, StoreError> {
        let at = version.position.key();
        let bare = Version { value: Bytes::new(), ..version.clone() };
        let restored_before = self.restored;
        // The entries of a version share their value in the engine, and so its damage.
        for (space, key) in [(Space::Current, user_key), (Space::Log, &at), (Space::Past, &at)] {
            let found = if key.is_empty() { None } else { self.head_of_damaged(space, key)? };
            if let Some((head, ..)) =
                found.filter(|it| it.2 == bare && it.0.omitted_bytes == version.value.len())
            {
                self.overlay.put(space, key.clone(), [&head.bytes[..], &version.value].concat().into());
                self.values.has_changed |= self.values.entries.remove(&(space, key.clone()));
                self.restored += 1;
            }
        }
        Ok(self.restored > restored_before)
    }

    fn restore_version(&mut self, wanted: &Wanted, version: &Version) -> Result<(), StoreError> {
        self.restore_value(&wanted.key, version)?;
        let at = version.position.key();
        let is_walked = self.repair.walk.as_ref().is_some_and(|walk| walk.after_step.is_some());
        if is_walked && self.overlay.get_head(wanted.space, &at)?.is_none() {
            // A change that only a pointer leads to needs no pointer of its own.
            let logged = LoggedChange::encode_put(
                &mut self.overlay.arena,
                Some(COMPACTED_VERSION),
                &wanted.key,
                version,
            );
            let entry = if wanted.space == Space::Log { logged.logged.1 } else { logged.current.1 };
            self.overlay.put(wanted.space, at, entry);
            self.restored += 1;
        } else if !is_walked && self.values.entries.contains(&wanted.entry()) {
            // It is gone by now, or the answer does not fit. Neither must be asked for again at
            // once.
            self.repair.pass_value(Some(wanted.entry()));
        }
        Ok(())
    }

    fn ask_for_keys(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let Some(gap) = self.overlay.gaps.of(Space::Current).find(|gap| self.repair.is_due(gap)).cloned()
        else {
            return Ok(false);
        };
        // These keys are sound elsewhere. An operator who deletes the lost range must not hit them.
        if let Some(foreign) = first_foreign(&gap.span, held) {
            self.close_keys(&foreign);
            // A gap is not divided if there are too many.
            if !self.overlay.gaps.iter().any(|it| *it == gap) {
                return Ok(true);
            }
        }
        let own = held.iter().find(|span| span.overlaps(&gap.span)).expect("a foreign gap is closed");
        let position = |(key, head): (Bytes, Head)| Ok((key, Version::decode_position(&head.bytes)?));
        let (span, known) = self.known(Space::Current, gap.span.intersection(own), position)?;
        let State { revision, compacted, .. } = self.state;
        // A version that a range tombstone hides is in `Current`, too.
        let hidden = self.overlay.tombstones.iter().rev().filter(|it| it.position.main >= compacted);
        let hidden = hidden.map(|it| (it.position.main - 1, it.span.intersection(&span)));
        let parts = [(revision, span.clone())].into_iter().chain(hidden).filter(|it| !it.1.is_empty());
        self.repair.asked = Some(Question::Keys { parts: parts.collect(), span, known });
        Ok(true)
    }

    /// The first part of a span that has a limited number of entries, and their fingerprints.
    fn known(
        &self,
        space: Space,
        mut span: Span,
        name: impl Fn((Bytes, Head)) -> Result<(Bytes, Position), DecodeError>,
    ) -> Result<(Span, Vec<u64>), StoreError> {
        let mut known = Vec::new();
        for entry in self.overlay.scan_heads(space, span.clone(), Direction::Forward) {
            let entry = entry?;
            if known.len() == STEP_ENTRIES {
                span.end = Some(Bytes::copy_from_slice(&entry.0));
                break;
            }
            let (key, position) = name(entry).map_err(damaged(space))?;
            known.push(fingerprint(&key, position));
        }
        Ok((span, known))
    }

    fn take_keys(&mut self, span: Span, answer: Answer) -> Result<bool, StoreError> {
        let Some(span) = answer.covered(&span) else { return Ok(false) };
        self.restore_keys(&span, answer.changes.into_iter().map(|(change, _)| change))?;
        self.forget_unrestored(&span)?;
        self.close_keys(&span);
        Ok(true)
    }

    /// Writes the versions whose keys are in a span, and are still missing.
    pub(super) fn restore_keys(
        &mut self,
        span: &Span,
        versions: impl IntoIterator<Item = CopiedChange>,
    ) -> Result<(), StoreError> {
        for CopiedChange { key, version, .. } in versions {
            let Some(version) = version else { continue };
            if !span.contains(&key) {
                continue;
            }
            let (key, entry) = (Bytes::copy_from_slice(&key), version.encode_current());
            let is_expanded =
                match self.overlay.tombstones.deletion(&key, &entry).map_err(damaged(Space::Current))? {
                    Some(at) => self
                        .overlay
                        .get_head(Space::Log, &LoggedChange::expanded_log_key(at, &key))?
                        .is_some(),
                    None => false,
                };
            if !is_expanded
                && self.overlay.gaps.contains(Space::Current, &key)
                && self.overlay.newest(&key, false)?.is_none()
            {
                if version.lease != 0 {
                    self.overlay.put(Space::LeaseKey, attachment_key(version.lease, &key), Bytes::new());
                }
                self.overlay.put(Space::Current, key, entry);
                self.restored += 1;
            }
        }
        Ok(())
    }

    /// A key that a compacted range tombstone hides is not restored. So no expansion detaches it
    /// from its lease, and the log will lack its deletion.
    fn forget_unrestored(&mut self, span: &Span) -> Result<(), StoreError> {
        let tombstones = self.overlay.tombstones.iter().filter(|it| it.span.overlaps(span));
        let compacted = tombstones.filter(|it| it.position.main < self.state.compacted);
        let deletions = Vec::from_iter(compacted.map(|it| (it.position.main, it.span.intersection(span))));
        if deletions.is_empty() {
            return Ok(());
        }
        let mut unused = Vec::new();
        for entry in self.overlay.scan(Space::LeaseKey, Span::ALL, Direction::Forward) {
            let (attachment, _) = entry?;
            let (_, key) = split_lease_key(attachment.clone()).map_err(damaged(Space::LeaseKey))?;
            if span.contains(&key) && self.overlay.newest(&key, false)?.is_none() {
                unused.push(attachment);
            }
        }
        unused.into_iter().for_each(|attachment| self.overlay.remove(Space::LeaseKey, attachment));
        for (at, unknown) in deletions {
            self.overlay.gaps.add(Space::Log, revisions(at, at + 1), 0);
            // A read of the time before the deletion would take these keys for absent.
            self.record_base(&unknown, self.state.compacted)?;
        }
        Ok(())
    }

    /// Closes a gap in `Current`. A block of counts is counted again when its last gap is closed.
    pub(super) fn close_keys(&mut self, span: &Span) {
        self.overlay.gaps.close(Space::Current, span);
        let ignored = std::mem::replace(&mut self.overlay.ignored, Ignored::None);
        self.counts.recount(&mut self.overlay, span);
        self.overlay.ignored = ignored;
        // The attachments and the history may have waited for these keys.
        self.repair.postponed.retain(|gap| gap.space == Space::Current);
        self.walk_again_for_orphans();
    }

    fn restore_attachments(&mut self) -> Result<bool, StoreError> {
        // A key that is still missing may have a lease, whose end must wait for it.
        let has_all_keys = self.overlay.gaps.of(Space::Current).next().is_none();
        if !self.overlay.gaps.of(Space::LeaseKey).any(|gap| has_all_keys || self.repair.is_due(gap)) {
            return Ok(false);
        }
        let rest = Span { start: self.repair.next_attached.clone(), end: None };
        let entries = self.overlay.scan_heads(Space::Current, rest, Direction::Forward).take(STEP_ENTRIES);
        let entries: Vec<(Bytes, Head)> = entries.collect::<Result<_, _>>()?;
        for (key, head) in &entries {
            let lease = Version::decode_current(head.bytes.clone()).map_err(damaged(Space::Current))?.lease;
            let attachment = attachment_key(lease, key);
            if lease != 0 && self.overlay.gaps.contains(Space::LeaseKey, &attachment) {
                self.overlay.put(Space::LeaseKey, attachment, Bytes::new());
            }
        }
        self.repair.next_attached = entries.last().map(|(key, _)| successor(key)).unwrap_or_default();
        if entries.is_empty() && has_all_keys {
            self.overlay.gaps.close(Space::LeaseKey, &Span::ALL);
        } else if entries.is_empty() {
            self.repair.postponed.extend(self.overlay.gaps.of(Space::LeaseKey).cloned());
        }
        Ok(true)
    }

    fn ask_for_changes(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let State { compacted, swept, .. } = self.state;
        let has_gap = self.overlay.gaps.of(Space::Log).next().is_some();
        self.repair.given_up_below = if has_gap { self.base_of_all()? } else { 0 };
        let passed = revisions(0, compacted.min(swept.main));
        let first = self.overlay.gaps.of(Space::Log).next().map(|gap| gap.span.intersection(&passed));
        if let Some(span) = first.filter(|span| !span.is_empty()) {
            self.overlay.gaps.close(Space::Log, &span);
            self.add_past_gap(span);
            return Ok(true);
        }
        // Pointers lead into earlier gaps, and the log has no deletions of a range tombstone yet.
        let from = self.kept_from()?;
        let kept = Span { start: revisions(from, from).start, end: None };
        let first = self.overlay.gaps.of(Space::Log).find(|gap| gap.span.overlaps(&kept));
        let Some(gap) = first.filter(|gap| self.repair.is_due(gap) && self.overlay.tombstones.is_empty())
        else {
            return Ok(false);
        };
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

    fn take_changes(&mut self, changes: &Span, keys: &Span, answer: Answer) -> Result<bool, StoreError> {
        let answered = Answer { next: answer.keys_end.clone(), ..Answer::default() }.covered(keys);
        let Some((changes, answered)) = answer.covered(changes).zip(answered) else { return Ok(false) };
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
        let rest = before(keys.clone(), &answered, Direction::Backward);
        fill.keys.splice(..1, [answered, rest].into_iter().filter(|span| !span.is_empty()));
        fill.next = changes.end.clone().unwrap_or_default();
        if changes.end == fill.changes.end {
            fill.keys.remove(0);
            fill.next = fill.changes.start.clone();
        }
        Ok(true)
    }

    fn restore_change(&mut self, change: CopiedChange, previous: Option<Position>) -> Result<(), StoreError> {
        let CopiedChange { key, position, version } = change;
        let logged = |store: &Self, log_key: Bytes| -> Result<Option<LoggedChange>, StoreError> {
            let head = store.overlay.get_head(Space::Log, &log_key)?;
            head.map(|head| LoggedChange::decode_head((log_key, head)))
                .transpose()
                .map_err(damaged(Space::Log))
        };
        let expanded = LoggedChange::expanded_log_key(position, &key);
        if logged(self, position.key())?.is_some_and(|it| it.key == key)
            || logged(self, expanded.clone())?.is_some()
        {
            return Ok(());
        }
        let mut pointer = previous.map(|position| VersionPointer { position, in_past: true });
        if let Some(pointer) = &mut pointer {
            pointer.in_past = logged(self, pointer.position.key())?.is_none_or(|it| it.version.is_none());
        }
        if let Some(pointer) = pointer.filter(|_| version.as_ref().is_none_or(Version::leaves_milestone)) {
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

    /// The number of entries that answers have restored since the last call.
    #[doc(hidden)]
    pub fn take_restored(&mut self) -> u64 {
        std::mem::take(&mut self.restored)
    }
}

/// The first part of a span that is in none of the ascending spans of `held`.
fn first_foreign(span: &Span, held: &[Span]) -> Option<Span> {
    let mut rest = span.clone();
    for own in held.iter().filter(|own| own.overlaps(span)) {
        let head = before(rest.clone(), own, Direction::Forward);
        if !head.is_empty() {
            return Some(head);
        }
        rest = before(rest, own, Direction::Backward);
    }
    Some(rest).filter(|rest| !rest.is_empty())
}

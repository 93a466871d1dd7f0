//! The steps of a repair (`repair.rs`) for damaged values, and for versions that are asked for by
//! their positions.
//!
//! An entry with a damaged value still has its *head*, which gives the position of its version: the
//! revision and sub-revision. A peer is asked for the version at that position, and its value is
//! written behind the head again.
//!
//! The engine's space `Current` has the newest versions, `Log` the changes, and `Past` the
//! superseded versions that `Log` does not have. Each change has a *pointer* to the previous
//! version of its key. The *walk* (`repair_walk.rs`) follows these pointers, and asks for the
//! versions that are missing. Its answers are taken here too.
//!
//! A compacted version is a special case. The sweep finds it only through the pointer in the change
//! that superseded it. If that change was lost, the version stays for ever, and no peer has it any
//! more. It is then removed, instead of repaired. If its read error may pass, a *search* of `Log`
//! first makes sure that no pointer leads to it. Such a removal is called *giving up* the version.
//! It records a *gap*, a span in which entries may be missing.

use std::ops::Bound;

use bytes::Bytes;

use super::{
    Store, StoreError,
    copy::CopiedChange,
    gaps::{revision_of, revisions},
    import::COMPACTED_VERSION,
    record::{LoggedChange, Version, damaged},
    repair::{STEP_ENTRIES, VERSIONS_MAX},
    repair_messages::{Answer, Question, Wanted},
    repair_progress::PointerSearch,
};
use crate::kv::{Direction, Head, Kv, Reader as _, Space, Span, successor};

/// What can be read of an entry whose value is damaged.
pub(super) struct DamagedEntry {
    pub head: Head,
    /// The user key. It is empty for an entry of `Past`, which does not have it.
    pub user_key: Bytes,
    /// The version, without its value.
    pub version: Version,
}

impl<K: Kv> Store<K> {
    /// Takes a step of the search for pointers that [`Store::review_unanswered`] has begun. At its
    /// end, the entries to which none leads are removed. Returns whether there was a search.
    pub(super) fn search_pointers(&mut self) -> Result<bool, StoreError> {
        let Some(mut search) = self.repair.search.take() else { return Ok(false) };
        let rest = Span { start: search.next.clone(), end: None };
        let entries =
            self.overlay.scan_heads(Space::Log, rest.clone(), Direction::Forward).take(STEP_ENTRIES);
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        if self.overlay.gaps.overlaps(Space::Log, &rest) {
            // A lost change may point to any of the entries, so the search is dropped.
            return Ok(true);
        }

        let Some((last, _)) = entries.last() else {
            // The search has reached the end of `Log`.
            for (space, key) in search.unused {
                self.give_up_compacted(space, key);
            }
            return Ok(true);
        };
        search.next = successor(last);

        for entry in entries {
            let change = LoggedChange::decode_head(entry).map_err(damaged(Space::Log))?;
            if let Some(pointer) = change.previous {
                let space = if pointer.in_past { Space::Past } else { Space::Log };
                search.unused.remove(&(space, pointer.position.key()));
            }
        }
        if !search.unused.is_empty() {
            self.repair.search = Some(search);
        }
        Ok(true)
    }

    /// Removes the compacted versions among the values that nobody has supplied, or begins a search
    /// for those whose error may pass. A removal leaves a gap, and the walk for that gap finds out
    /// whether a pointer still leads there.
    fn review_unanswered(&mut self) -> Result<(), StoreError> {
        let swept_below = self.state.compacted.min(self.state.swept.main);
        // The sweep has passed all changes before that revision, so only a later change can still
        // need an older version. The search therefore begins at that revision's first key in `Log`.
        let next = revisions(swept_below, swept_below).start;
        let mut search = PointerSearch { next, ..PointerSearch::default() };

        for (space, key) in std::mem::take(&mut self.repair.unanswered) {
            if space == Space::Current || revision_of(&key) >= swept_below {
                continue;
            }
            match self.overlay.engine.get(space, &key) {
                Err(error) if error.may_pass() => {
                    // No pointer leads to the newest version of a key, so the search would take
                    // that for unused.
                    if !self.may_be_newest_version(space, &key)? {
                        search.unused.insert((space, key));
                    }
                }
                Err(_) => self.give_up_compacted(space, key),
                // The read succeeds, so the value leaves the list of damaged ones.
                Ok(_) => self.values.remove(space, key),
            }
        }
        if !search.unused.is_empty() {
            self.repair.search = Some(search);
        }
        Ok(())
    }

    /// Whether a damaged entry may be the change that has written the newest version of its key.
    fn may_be_newest_version(&self, space: Space, key: &Bytes) -> Result<bool, StoreError> {
        let Some(DamagedEntry { user_key, version, .. }) = self.head_of_damaged(space, key)? else {
            return Ok(true);
        };
        if space != Space::Log {
            return Ok(false);
        }
        Ok(match self.overlay.newest_head(&user_key)? {
            Some(newest) => {
                Version::decode_position(&newest).map_err(damaged(Space::Current))? == version.position
            }
            None => self.overlay.gaps.contains(Space::Current, &user_key),
        })
    }

    /// Removes a compacted version, and records a gap, because a pointer may still lead there.
    fn give_up_compacted(&mut self, space: Space, key: Bytes) {
        let revision = revision_of(&key);
        let compacted = self.state.compacted;
        assert!(
            matches!(space, Space::Log | Space::Past) && revision < compacted,
            "expected history from before revision {compacted}, found revision {revision} in {space:?}"
        );
        self.overlay.remove(space, key.clone());
        self.add_past_gap(revisions(revision, revision + 1));
        self.values.remove(space, key);
    }

    /// Goes on with the list of damaged values: drops those that are no longer damaged, and asks
    /// for the others. It first reviews the values that nobody has supplied, and asks nothing while
    /// a search is under way. Returns whether there was any work.
    pub(super) fn check_values(&mut self) -> Result<bool, StoreError> {
        self.review_unanswered()?;
        if self.repair.search.is_some() {
            return Ok(true);
        }

        self.repair.has_new_values = false;
        let after = self.repair.last_value.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.values.entries.range((after, Bound::Unbounded)).take(VERSIONS_MAX);
        let entries = Vec::from_iter(entries.cloned());
        let mut wanted = Vec::new();

        for (space, key) in &entries {
            match self.head_of_damaged(*space, key)? {
                Some(DamagedEntry { user_key, version, .. }) => {
                    wanted.push(Wanted { space: *space, key: user_key, position: version.position });
                }
                None => self.values.remove(*space, key.clone()),
            }
        }

        self.repair.asked = (!wanted.is_empty()).then_some(Question::Versions(wanted));
        // The walk asks the same kind of question, but this one is not its own.
        if let Some(walk) = &mut self.repair.walk {
            walk.question = None;
        }
        Ok(!entries.is_empty())
    }

    /// What can be read of an entry whose value is damaged; `None` if it is sound or gone.
    pub(super) fn head_of_damaged(
        &self,
        space: Space,
        key: &Bytes,
    ) -> Result<Option<DamagedEntry>, StoreError> {
        // This reads the engine itself, because the overlay's cache may have what the engine has
        // lost.
        let engine = &self.overlay.engine;
        let Some(head) = engine.get_head(space, key)?.filter(|head| head.omitted_bytes > 0) else {
            return Ok(None);
        };
        match engine.get(space, key).map_err(StoreError::from) {
            Ok(_) => return Ok(None),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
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
        let version = Version::decode_current(version).map_err(damaged(space))?;
        Ok(Some(DamagedEntry { head, user_key, version }))
    }

    /// Takes the answer to a question about versions. Returns whether it had any of the wanted
    /// ones.
    pub(super) fn take_versions(&mut self, wanted: &[Wanted], answer: Answer) -> Result<bool, StoreError> {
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

    /// Writes the value of a version wherever it is damaged. Returns whether it has restored any
    /// entry. `user_key` is empty if it is not known.
    pub(super) fn restore_value(&mut self, user_key: &Bytes, version: &Version) -> Result<bool, StoreError> {
        let at = version.position.key();
        let bare = Version { value: Bytes::new(), ..version.clone() };
        let restored_before = self.restored;
        // The entries of a version share their value in the engine, and so its damage.
        for (space, key) in [(Space::Current, user_key), (Space::Log, &at), (Space::Past, &at)] {
            if key.is_empty() {
                continue;
            }
            let Some(found) = self.head_of_damaged(space, key)? else { continue };
            let fits = found.version == bare && found.head.omitted_bytes == version.value.len();
            if fits {
                self.overlay.put(space, key.clone(), [&found.head.bytes[..], &version.value].concat().into());
                self.values.remove(space, key.clone());
                self.restored += 1;
            }
        }
        Ok(self.restored > restored_before)
    }

    /// Writes a version that was asked for: as the value of damaged entries, or, if the walk has
    /// asked, as the whole entry to which a pointer leads in vain.
    fn restore_version(&mut self, wanted: &Wanted, version: &Version) -> Result<(), StoreError> {
        self.restore_value(&wanted.key, version)?;
        let is_for_walk = self.repair.walk_question().is_some();
        if is_for_walk {
            return self.restore_missing_entry(wanted, version);
        }
        if self.values.entries.contains(&wanted.entry()) {
            // The value is still listed: its entry is gone by now, or the answer does not fit. In
            // neither case must it be asked for again at once.
            self.repair.pass_value(Some(wanted.entry()));
        }
        Ok(())
    }

    /// Writes the whole entry of a version in `Log` or `Past`, unless it is there.
    fn restore_missing_entry(&mut self, wanted: &Wanted, version: &Version) -> Result<(), StoreError> {
        let at = version.position.key();
        if self.overlay.get_head(wanted.space, &at)?.is_some() {
            return Ok(());
        }
        // The entry is needed only for its version, and the answer does not say where its own
        // pointer led. But `encode_put` puts the version into the entry for `Log` only if there is
        // a pointer. So it gets the stand-in for a previous version that is compacted.
        let put =
            LoggedChange::encode_put(&mut self.overlay.arena, Some(COMPACTED_VERSION), &wanted.key, version);
        // An entry of `Past` is encoded like one of `Current`.
        let (_, entry) = if wanted.space == Space::Log { put.logged } else { put.current };
        self.overlay.put(wanted.space, at, entry);
        self.restored += 1;
        Ok(())
    }
}

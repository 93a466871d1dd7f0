//! The steps of a repair (`repair.rs`) for gaps among the newest versions, and among the
//! attachments of keys to leases.
//!
//! A gap in `Current`, the space of newest versions, is a span in which keys may be missing. They
//! are taken from the *originals*, the store's own preserved states, or else asked of a peer. A gap
//! in `LeaseKey` needs neither, because each version names its lease. `held` always has the spans
//! of keys that this store holds. A gap that cannot be repaired yet is *postponed* until a retry,
//! and every other gap is *due*.
//!
//! A *range tombstone* is a large deletion whose keys stay in `Current` until it is *expanded* into
//! single deletions (`range_tombstones.rs`). So the keys that it hides have to be restored too,
//! unless its revision is compacted: a peer then cannot read the time before the deletion.

use bytes::Bytes;

use super::{
    Store, StoreError,
    copy::CopiedChange,
    gaps::revisions,
    overlay::Ignored,
    record::{LoggedChange, Version, attachment_key, damaged, split_lease_key},
    repair::STEP_ENTRIES,
    repair_messages::{Answer, Question},
    repair_originals::OriginalKeys,
    state::State,
};
use crate::kv::{Direction, Head, Kv, Reader as _, Space, Span, successor};

impl<K: Kv> Store<K> {
    /// Restores the next missing keys that an original has. Returns whether any were left to try.
    pub(super) fn take_keys_of_originals(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        if !self.overlay.has_originals || self.repair.has_read_originals {
            return Ok(false);
        }

        let Some(asked) = self.next_for_originals(held) else {
            self.repair.has_read_originals = true;
            return Ok(false);
        };
        let Some(OriginalKeys { span, versions, is_complete }) = self.keys_of_originals(asked.clone())?
        else {
            // The newest original cannot be opened.
            self.repair.has_read_originals = true;
            return Ok(false);
        };
        let is_beginning = span.start == asked.start && !span.is_empty() && asked.covers(&span);
        assert!(is_beginning, "expected the beginning of {asked:?}, found {span:?}");

        self.restore_keys(&span, versions)?;
        if is_complete {
            self.complete_compacted_deletions(&span)?;
            self.close_keys(&span);
        }
        self.repair.has_read_originals = span.end.is_none();
        self.repair.next_original = span.end.unwrap_or_default();
        Ok(true)
    }

    /// The first span of missing keys within `held` that the originals were not asked for yet.
    fn next_for_originals(&self, held: &[Span]) -> Option<Span> {
        let rest = Span { start: self.repair.next_original.clone(), end: None };
        let gaps = self.overlay.gaps.of(Space::Current).map(|gap| gap.span.intersection(&rest));
        let mut parts = gaps.flat_map(|gap| held.iter().map(move |own| own.intersection(&gap)));
        parts.find(|part| !part.is_empty())
    }

    /// Asks for the keys of the next gap in `Current`. Returns whether one was due.
    pub(super) fn ask_for_keys(&mut self, held: &[Span]) -> Result<bool, StoreError> {
        let due = self.overlay.gaps.of(Space::Current).find(|gap| self.repair.is_due(gap));
        let Some(gap) = due.cloned() else { return Ok(false) };

        // A part of the gap that this store does not hold is simply closed. Its keys are sound
        // elsewhere, and an operator who deletes the lost range must not hit them.
        if let Some(foreign) = first_foreign(&gap.span, held) {
            self.close_keys(&foreign);
            // If the gap has changed, that was this step's work. It stays as it is if it would have
            // to be divided while there are too many gaps.
            let is_unchanged = self.overlay.gaps.iter().any(|other| *other == gap);
            if !is_unchanged {
                return Ok(true);
            }
        }

        // A gap without any held key was closed above, since that divides nothing. So this one has
        // some.
        let own = held.iter().find(|span| span.overlaps(&gap.span)).expect("a foreign gap is closed");
        // The question is about the beginning of the gap, `span`. `known` has the fingerprints of
        // the versions that this store still has there.
        let key_and_position = |(key, head): (Bytes, Head)| Ok((key, Version::decode_position(&head.bytes)?));
        let (span, known) = self.known(Space::Current, gap.span.intersection(own), key_and_position)?;

        let State { revision, compacted, .. } = self.state;
        // Each part is a revision, and the keys that the peer reads at it.
        let mut parts = vec![(revision, span.clone())];
        // A version that a range tombstone hides belongs in `Current` too. The peer finds it at the
        // revision before the deletion, unless that deletion is compacted.
        for tombstone in self.overlay.tombstones.iter().rev() {
            if tombstone.position.main >= compacted {
                parts.push((tombstone.position.main - 1, tombstone.span.intersection(&span)));
            }
        }
        parts.retain(|(_, part)| !part.is_empty());
        self.repair.asked = Some(Question::Keys { parts, span, known });
        Ok(true)
    }

    /// Takes the answer about the keys of `span`. Returns whether it covers any part of that span.
    pub(super) fn take_keys(&mut self, span: Span, answer: Answer) -> Result<bool, StoreError> {
        let Some(span) = answer.covered(&span) else { return Ok(false) };
        self.restore_keys(&span, answer.changes.into_iter().map(|(change, _)| change))?;
        self.complete_compacted_deletions(&span)?;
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
            let key = Bytes::copy_from_slice(&key);
            let entry = version.encode_current();
            let is_missing = !self.is_deletion_logged(&key, &entry)?
                && self.overlay.gaps.contains(Space::Current, &key)
                && self.overlay.newest_head(&key)?.is_none();
            if is_missing {
                if version.lease != 0 {
                    self.overlay.put(Space::LeaseKey, attachment_key(version.lease, &key), Bytes::new());
                }
                self.overlay.put(Space::Current, key, entry);
                self.restored += 1;
            }
        }
        Ok(())
    }

    /// Whether a range tombstone covers this entry of `Current`, and is already expanded for it.
    fn is_deletion_logged(&self, key: &[u8], entry: &Bytes) -> Result<bool, StoreError> {
        let deletion = self.overlay.tombstones.deletion(key, entry).map_err(damaged(Space::Current))?;
        let Some(at) = deletion else { return Ok(false) };
        Ok(self.overlay.get_head(Space::Log, &LoggedChange::expanded_log_key(at, key))?.is_some())
    }

    /// Completes the deletions that compacted range tombstones have made in a repaired span. The
    /// keys that they hide are not restored, so no expansion will detach them from their leases, or
    /// log their deletions. This detaches them, and records a gap in the log.
    fn complete_compacted_deletions(&mut self, span: &Span) -> Result<(), StoreError> {
        // The revision of each such tombstone, and its keys within the span.
        let mut deletions = Vec::new();
        for tombstone in self.overlay.tombstones.iter() {
            if tombstone.span.overlaps(span) && tombstone.position.main < self.state.compacted {
                deletions.push((tombstone.position.main, tombstone.span.intersection(span)));
            }
        }
        if deletions.is_empty() {
            return Ok(());
        }

        self.detach_absent_keys(span)?;
        for (at, unknown) in deletions {
            self.overlay.gaps.add(Space::Log, revisions(at, at + 1), 0);
            // A read of the time before the deletion would take these keys for absent. So the store
            // records that they have no history below the compacted revision (`retention.rs`).
            self.record_base(&unknown, self.state.compacted)?;
        }
        Ok(())
    }

    /// Removes the attachments to leases of those keys in a span that `Current` does not have.
    fn detach_absent_keys(&mut self, span: &Span) -> Result<(), StoreError> {
        let mut unused = Vec::new();
        for entry in self.overlay.scan(Space::LeaseKey, Span::ALL, Direction::Forward) {
            let (attachment, _) = entry?;
            let (_, key) = split_lease_key(attachment.clone()).map_err(damaged(Space::LeaseKey))?;
            if span.contains(&key) && self.overlay.newest_head(&key)?.is_none() {
                unused.push(attachment);
            }
        }
        for attachment in unused {
            self.overlay.remove(Space::LeaseKey, attachment);
        }
        Ok(())
    }

    /// Closes a gap in `Current`. The keys there are counted again, in each block of
    /// `key_counts.rs` that has no gap left.
    pub(super) fn close_keys(&mut self, span: &Span) {
        self.overlay.gaps.close(Space::Current, span);
        // A repair's reads ignore gaps, but this count must not: it has to fail in a block that
        // still has a gap, so that the block keeps its number of keys.
        let ignored = std::mem::replace(&mut self.overlay.ignored, Ignored::None);
        self.counts.recount(&mut self.overlay, span);
        self.overlay.ignored = ignored;
        // The postponed gaps of attachments and of history may have waited for these keys, so they
        // are due again.
        self.repair.postponed.retain(|gap| gap.space == Space::Current);
        // The search for *orphans* may have waited too. These are compacted versions that the sweep
        // has left, because the changes that pointed to them were lost.
        self.walk_again_for_orphans();
    }

    /// Attaches the next keys to their leases again. Returns whether a gap in `LeaseKey` was due.
    pub(super) fn restore_attachments(&mut self) -> Result<bool, StoreError> {
        // A key that is still missing may have a lease, whose end must wait for it. So the gap is
        // closed only once all keys are back.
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

        // After the last key, the next pass begins at the start.
        self.repair.next_attached = entries.last().map(|(key, _)| successor(key)).unwrap_or_default();
        if entries.is_empty() && has_all_keys {
            self.overlay.gaps.close(Space::LeaseKey, &Span::ALL);
        } else if entries.is_empty() {
            self.repair.postponed.extend(self.overlay.gaps.of(Space::LeaseKey).cloned());
        }
        Ok(true)
    }
}

/// The first part of a span that is in none of the ascending spans of `held`.
fn first_foreign(span: &Span, held: &[Span]) -> Option<Span> {
    let mut rest = span.clone();
    for own in held.iter().filter(|own| own.overlaps(span)) {
        let head = rest.part_below(own);
        if !head.is_empty() {
            return Some(head);
        }
        rest = rest.part_above(own);
    }
    Some(rest).filter(|rest| !rest.is_empty())
}

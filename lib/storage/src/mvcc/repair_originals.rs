//! Reads what a store has lost from the originals that its engine keeps ([`Kv::originals`]).
//!
//! An original is the whole store as it was just before blocks were cut out, and the error that hid
//! them may have passed since. It is tried before any peer, and again with each retry. Each such
//! *excision* may set another original aside, and leaves *gaps* in the store: the spans in which
//! entries may be missing.
//!
//! # Versions and changes
//! These are the same at all times, so any original answers questions about them as a peer does.
//!
//! # Keys
//! A key that is missing in a gap has not been put since the last excision, or it would be there.
//! So it has the version of the newest original, unless it was deleted since (`deletions.rs`). If
//! that original lacks it within a gap of its own, the same holds for the next older one.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    Store, StoreError, View,
    copy::CopiedChange,
    deletions::Deletions,
    gaps::Gaps,
    record::{Version, damaged},
    repair_messages::{Answer, Question},
};
use crate::kv::{Direction, Kv, Reader, Space, Span, successor};

/// The most keys and bytes that a step reads from one original.
const STEP_KEYS: usize = 1_024;
const STEP_BYTES: usize = 1 << 20;

/// What the originals have of some keys.
pub(super) struct OriginalKeys {
    /// The beginning of the span that was asked for.
    pub span: Span,
    /// The newest versions that were not deleted since.
    pub versions: Vec<CopiedChange>,
    /// Whether the span has had no other keys, so that its gap can be closed.
    pub is_complete: bool,
}

impl<K: Kv> Store<K> {
    /// The answers that the originals have for a question about versions or changes.
    pub(super) fn answers_of_originals(&self, question: &Question) -> Vec<Answer> {
        let views = (0..self.overlay.engine.originals()).filter_map(|age| self.original(age));
        views.filter_map(|view| view.answer_as_original(question)).collect()
    }

    /// Whether an original may still answer a question about history, once its read errors end.
    pub(super) fn may_originals_answer(&self, question: &Question) -> bool {
        let mut originals = (0..self.overlay.engine.originals()).map(|age| self.original(age));
        // An original that cannot be opened now may have the answer, too.
        originals.any(|original| original.is_none_or(|view| view.may_answer_later(question)))
    }

    /// The deletions in a span of a gap since the newest original was set aside.
    pub(super) fn deletions_within(&self, span: &Span) -> Result<Deletions, StoreError> {
        let mut deletions = Deletions::default();
        for records in Deletions::records_for(span) {
            let records = self.overlay.resident_entries(Space::Meta, records)?;
            for record in records {
                deletions.add(record)?;
            }
        }
        Ok(deletions)
    }

    /// Reads the beginning of a span within a gap. `None` if the newest original cannot be opened.
    pub(super) fn keys_of_originals(&self, mut span: Span) -> Result<Option<OriginalKeys>, StoreError> {
        let mut deletions = self.deletions_within(&span)?;
        // Each key with its version in the newest original that has it; `None` if it was deleted
        // since.
        let mut found = BTreeMap::new();
        let mut is_complete = false;
        for age in 0..self.overlay.engine.originals() {
            let Some(original) = self.original(age) else {
                if age == 0 {
                    return Ok(None);
                }
                break;
            };

            // Both calls may shorten the span, so that one verdict holds for all of it.
            let is_in_gap = limit_to_one_side(&mut span, &original.snapshot.gaps);
            let Some(versions) = read_beginning::<K>(&original.snapshot.inner, &mut span) else { break };
            for (key, version) in versions {
                let is_deleted = deletions.contains(&key, &version);
                // A newer original decides, also if its version was deleted.
                found.entry(key).or_insert(if is_deleted { None } else { Some(version) });
            }
            // Within a gap of this original, the next older one may have further keys. The
            // deletions that this one has recorded apply to them.
            is_complete = !is_in_gap;
            if is_complete || add_deletions(&original.snapshot.inner, &span, &mut deletions).is_err() {
                break;
            }
        }

        let mut versions = Vec::new();
        for (key, version) in found.into_iter().filter(|(key, _)| span.contains(key)) {
            let Some(version) = version else { continue };
            // A key whose lease is gone is not restored, even without a record of its deletion: a
            // salvage may have lost the lease.
            let lacks_lease = version.lease != 0 && !self.has_lease(version.lease)?;
            if !lacks_lease || self.is_being_deleted(&key, &version)? {
                versions.push(CopiedChange { key, position: version.position, version: Some(version) });
            }
        }
        Ok(Some(OriginalKeys { span, versions, is_complete }))
    }

    /// Whether a range tombstone hides a version. Such a version must be restored even if its lease
    /// has ended since: only its expansion logs the deletion and removes the attachment.
    fn is_being_deleted(&self, key: &[u8], version: &Version) -> Result<bool, StoreError> {
        let deletion = self.overlay.tombstones.deletion(key, &version.encode_current());
        Ok(deletion.map_err(damaged(Space::Current))?.is_some())
    }

    /// The original of this age, where 0 is the newest; `None` if it cannot be used.
    pub(super) fn original(&self, age: usize) -> Option<View<K::Snapshot>> {
        let view = View::of(self.overlay.engine.original(age)?).ok()?;
        // A salvage may have left out the store's newest tables. An original that is then ahead of
        // the store must not be used.
        (view.state.applied_index <= self.state.applied_index).then_some(view)
    }
}

/// Shortens a span until it is all within a gap, or all outside of them. Returns `true` if it is
/// within one.
fn limit_to_one_side(span: &mut Span, gaps: &Gaps) -> bool {
    let Some(gap) = gaps.of(Space::Current).find(|gap| gap.span.overlaps(span)) else { return false };
    if gap.span.contains(&span.start) {
        *span = span.intersection(&gap.span);
        return true;
    }
    span.end = Some(gap.span.start.clone());
    false
}

/// Reads the versions at the beginning of a span, and shortens it to what was read. `None` if the
/// beginning cannot be read. Then the span is shortened to the part that is skipped.
fn read_beginning<K: Kv>(original: &K::Snapshot, span: &mut Span) -> Option<Vec<(Bytes, Version)>> {
    if let Some(versions) = read_versions(original, span) {
        return Some(versions);
    }
    // The error may be that of a later block of another table. So the read is tried again, only up
    // to the next boundary of a block.
    let end = K::next_block(original, Space::Current, &span.start);
    *span = span.intersection(&Span { start: Bytes::new(), end });
    read_versions(original, span)
}

/// One attempt of [`read_beginning`]. It stops at the limits of a step, or before the first key
/// that cannot be read. `None` if it fails before it has read anything.
fn read_versions(original: &impl Reader, span: &mut Span) -> Option<Vec<(Bytes, Version)>> {
    let mut versions: Vec<(Bytes, Version)> = Vec::new();
    let mut bytes = 0;
    for entry in original.scan_heads(Space::Current, span.clone(), Direction::Forward) {
        let Ok((key, _)) = entry else {
            let (last, _) = versions.last()?;
            span.end = Some(successor(last));
            break;
        };
        if versions.len() == STEP_KEYS || bytes >= STEP_BYTES {
            span.end = Some(key);
            break;
        }
        match read_version(original, &key) {
            Some(version) => {
                bytes += version.value.len();
                versions.push((key, version));
            }
            None if key == span.start => {
                span.end = Some(successor(&key));
                return None;
            }
            None => {
                span.end = Some(key);
                break;
            }
        }
    }
    Some(versions)
}

fn read_version(original: &impl Reader, key: &[u8]) -> Option<Version> {
    Version::decode_current(original.get(Space::Current, key).ok()??).ok()
}

/// Adds the deletions that an original has recorded in a span of its gaps.
pub(super) fn add_deletions(
    original: &impl Reader,
    span: &Span,
    deletions: &mut Deletions,
) -> Result<(), StoreError> {
    for records in Deletions::records_for(span) {
        for record in original.scan(Space::Meta, records, Direction::Forward) {
            deletions.add(record?)?;
        }
    }
    Ok(())
}

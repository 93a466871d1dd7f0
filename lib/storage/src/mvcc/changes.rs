//! Visits every change that a view still has: all since the compacted revision, and the versions
//! that were there at that revision.
//!
//! They come in no particular order. Hashes do not need one, and an order by revision would need
//! memory for all keys, because older versions are stored by key.
//!
//! No space of the engine has all versions. `Log` has each change, with the version that it wrote
//! unless that was the key's first, and with a pointer to the previous version. `Current` has the
//! newest versions, and `Past` the superseded ones that `Log` lacks. So the visit reads `Log`,
//! follows some of its pointers, and then reads `Current` for the rest.
//!
//! The *position* of a change is its revision (`main`), and its number within that (`sub`). As an
//! example, take a key that was created at revision 3, and put again at 5 and 9, in a store that is
//! compacted at 7. The visit finds the version of 9 in `Log`, and that of 5 through the pointer of
//! that change. It skips the copy of version 9 in `Current`. The version of 3 is compacted.

use bytes::Bytes;

use super::{
    KeyValue, Revision, StoreError, View,
    record::{LoggedChange, Position, Version, damaged},
    versions::{as_damage, superseded_version, written_version},
};
use crate::kv::{Direction, Reader, Space, Span};

/// One change of one key, in etcd's terms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyChange {
    /// The new version; for a deletion only the key and `mod_revision`.
    pub kv: KeyValue,
    /// The number of the change within its revision. All keys of one large deletion, a range
    /// tombstone, have the same number, and so have those of any deletion in a divided keyspace.
    pub sub_revision: u32,
    /// Whether the key was deleted.
    pub deleted: bool,
}

impl KeyChange {
    /// The change that wrote `version`, or a deletion for `None`.
    pub(super) fn of(key: Bytes, position: Position, version: Option<&Version>) -> Self {
        let kv = match version {
            Some(version) => version.clone().into_key_value(key),
            None => KeyValue { key, mod_revision: position.main, ..KeyValue::default() },
        };
        Self { kv, sub_revision: position.sub, deleted: version.is_none() }
    }
}

impl<S: Reader> View<S> {
    /// Passes each change to `visit` once, in no particular order.
    ///
    /// # Errors
    /// When the store cannot be read, and the errors of `visit`.
    pub fn changes<E: From<StoreError>>(
        &self,
        mut visit: impl FnMut(KeyChange) -> Result<(), E>,
    ) -> Result<(), E> {
        self.visit_changes(
            &[Span::ALL],
            self.state.compacted,
            self.state.revision,
            |key, position, version| visit(KeyChange::of(Bytes::copy_from_slice(key), position, version)),
        )
    }

    /// Visits the key, position and version of each change of `spans` up to `revision`, as if the
    /// store were compacted at `compacted`. A deletion has no version.
    pub(super) fn visit_changes<E: From<StoreError>>(
        &self,
        spans: &[Span],
        compacted: Revision,
        revision: Revision,
        mut visit: impl FnMut(&[u8], Position, Option<&Version>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.visit_logged_changes(spans, compacted, revision, &mut visit)?;
        self.visit_newest_versions(spans, compacted, revision, visit)
    }

    /// The first pass of a visit: the changes in `Log`, and those of their previous versions that
    /// are not in the scanned part of `Log`.
    fn visit_logged_changes<E: From<StoreError>>(
        &self,
        spans: &[Span],
        compacted: Revision,
        revision: Revision,
        mut visit: impl FnMut(&[u8], Position, Option<&Version>) -> Result<(), E>,
    ) -> Result<(), E> {
        // An error that comes from missing entries is reported as damage.
        let explain = |error| as_damage(error, &self.snapshot.gaps);
        // The scan goes beyond `revision`, because later changes point to versions from before it.
        let changes = LoggedChange::span(Position { main: compacted, sub: 0 }, self.state.revision + 1);
        for entry in self.snapshot.scan_heads(Space::Log, changes, Direction::Forward) {
            let change =
                LoggedChange::decode_head(entry.map_err(StoreError::from)?).map_err(damaged(Space::Log))?;
            if place_in(spans, &change.key).is_none() {
                continue;
            }

            let LoggedChange { position, previous, .. } = change;
            if position.main <= revision {
                if change.deleted {
                    visit(&change.key, position, None)?;
                } else if change.version.is_some() {
                    let version = written_version(&self.snapshot, &change).map_err(explain)?;
                    visit(&change.key, position, Some(&version))?;
                }
            }

            // The previous version is visited here if no change of this scan contains it, and if it
            // is not compacted: it still existed at the compacted revision, or was written at or
            // after it.
            let Some(pointer) = previous else { continue };
            let written_at = pointer.position.main;
            let is_outside_scan = pointer.in_past || written_at < compacted;
            let outlives_compaction = position.main > compacted || written_at == compacted;
            if is_outside_scan && outlives_compaction && written_at <= revision {
                let version = superseded_version(&self.snapshot, pointer).map_err(explain)?;
                visit(&change.key, pointer.position, Some(&version))?;
            }
        }
        Ok(())
    }

    /// The second pass of a visit: the versions in `Current` that the first has not visited, and
    /// their deletions by range tombstones.
    fn visit_newest_versions<E: From<StoreError>>(
        &self,
        spans: &[Span],
        compacted: Revision,
        revision: Revision,
        mut visit: impl FnMut(&[u8], Position, Option<&Version>) -> Result<(), E>,
    ) -> Result<(), E> {
        for entry in spans.iter().flat_map(|span| self.snapshot.scan_uncached(Space::Current, span.clone())) {
            let (key, value) = entry.map_err(StoreError::from)?;
            // A range tombstone may have deleted the version, which `Log` does not show yet.
            let deletion = self.tombstones.deletion(&key, &value).map_err(damaged(Space::Current))?;
            let version = Version::decode_current(value).map_err(damaged(Space::Current))?;

            let written_at = version.position.main;
            // `Log` does not have the first version of a key, whose number is 1.
            let is_in_first_pass = version.version > 1 && written_at >= compacted;
            // Whether it was deleted early enough to be compacted.
            let is_compacted = written_at < compacted && deletion.is_some_and(|at| at.main <= compacted);
            if !is_in_first_pass && !is_compacted && written_at <= revision {
                visit(&key, version.position, Some(&version))?;
            }
            if let Some(deletion) = deletion.filter(|at| (compacted..=revision).contains(&at.main)) {
                visit(&key, deletion, None)?;
            }
        }
        Ok(())
    }
}

/// The index of the span that has a key, among spans that ascend and do not overlap.
pub(super) fn place_in(spans: &[Span], key: &[u8]) -> Option<usize> {
    // A shortcut for four or more spans: a key before or after all of them needs no search.
    if let [first, _, _, .., last] = spans
        && (*key < first.start[..] || last.end.as_ref().is_some_and(|end| *key >= end[..]))
    {
        return None;
    }
    let place = spans.partition_point(|span| span.start[..] <= *key).checked_sub(1)?;
    spans[place].contains(key).then_some(place)
}

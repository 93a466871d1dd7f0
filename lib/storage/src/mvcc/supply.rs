//! The versions that a copy outside the cluster sends to a damaged store (`repair_from_copy.rs`).
//!
//! The damaged store lists the spans in which it has lost keys. A view of the copy, such as a
//! backup or a standby, reads these spans at one revision, and the result is a [`Supply`]. The
//! damaged store checks it before use, because it comes from outside.

use super::{
    KEY_BYTES_MAX, KeyChange, KeyValue, Revision, StoreError, View,
    record::{Position, Version},
    versions::keys_with_versions_at,
};
use crate::kv::{Reader, Span};

/// A supply ends before it would exceed this size, unless it is still empty. So it fits into any
/// request that could put its largest value.
const SUPPLY_BYTES: usize = 256 << 10;
/// What a key counts beside its name and value.
const ENTRY_BYTES: usize = 64;
/// The longest bound of a span. Those of a lost range may be a little longer than a user's key.
const BOUND_BYTES_MAX: usize = KEY_BYTES_MAX + 16;

/// All keys that some spans had at a revision.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Supply {
    /// The revision at which the copy was read.
    pub revision: Revision,
    /// The spans. They ascend and do not overlap.
    pub spans: Vec<Span>,
    /// The versions of their keys.
    pub versions: Vec<KeyChange>,
}

impl Supply {
    /// Fails unless the supply is well-formed, and not newer than `own_revision`, the revision of
    /// the store that takes it.
    pub(super) fn check(&self, own_revision: Revision) -> Result<(), StoreError> {
        let is_short = |bound: &bytes::Bytes| bound.len() <= BOUND_BYTES_MAX;
        let is_valid_span = |Span { start, end }: &Span| {
            is_short(start) && end.as_ref().is_none_or(|end| is_short(end) && start <= end)
        };
        let ascends = |one: &Span, next: &Span| one.end.as_ref().is_some_and(|end| *end <= next.start);
        let is_valid_version = |KeyChange { kv, deleted, .. }: &KeyChange| {
            !deleted
                && (1..=KEY_BYTES_MAX).contains(&kv.key.len())
                && kv.version >= 1
                && (1..=kv.mod_revision).contains(&kv.create_revision)
                && kv.mod_revision <= self.revision
        };

        let is_valid = (1..=own_revision).contains(&self.revision)
            && self.spans.iter().all(is_valid_span)
            && self.spans.is_sorted_by(ascends)
            && self.versions.iter().all(is_valid_version);
        if !is_valid {
            let text = format!("expected valid keys and versions up to revision {own_revision} in the copy");
            return Err(StoreError::Snapshot(text));
        }
        Ok(())
    }
}

/// The version that a put in a supply has written.
pub(super) fn version_of(change: &KeyChange) -> Version {
    let KeyValue { create_revision, mod_revision, version, lease, .. } = change.kv;
    let position = Position { main: mod_revision, sub: change.sub_revision };
    Version { position, create_revision, version, lease, value: change.kv.value.clone() }
}

impl<S: Reader> View<S> {
    /// Reads the spans that [`Store::lost_keys`](super::Store::lost_keys) has given at another
    /// store, as far as they fit into one supply. The next supply begins where the last span of
    /// this one ends.
    ///
    /// # Errors
    /// When the view lacks the revision, or cannot be read.
    #[doc(hidden)]
    pub fn supply(&self, lost: &[Span], revision: Revision) -> Result<Supply, StoreError> {
        let revision = self.window().resolve(revision)?;
        let mut supply = Supply { revision, ..Supply::default() };
        let mut bytes = 0;
        let reader = self.live();
        for span in lost {
            // Keys that did not exist at the revision come without a version. They count towards
            // the size too, which bounds the work.
            for entry in keys_with_versions_at(&reader, span, revision) {
                let (key, version) = entry?;
                let value_bytes = version.as_ref().map_or(0, |version| version.value.len());
                let size = ENTRY_BYTES + key.len() + value_bytes;
                if bytes > 0 && bytes + size > SUPPLY_BYTES {
                    supply.spans.push(Span { start: span.start.clone(), end: Some(key) });
                    return Ok(supply);
                }
                bytes += size;
                if let Some(version) = version {
                    supply.versions.push(KeyChange::of(key, version.position, Some(&version)));
                }
            }
            supply.spans.push(span.clone());
            bytes += span.start.len() + span.end.as_ref().map_or(0, |end| end.len());
            if bytes > SUPPLY_BYTES {
                break;
            }
        }
        Ok(supply)
    }
}

//! Records of the deletions within gaps, the spans in which a damaged store may have lost keys. A
//! repair restores such keys from an original, an earlier state of the store that was set aside
//! (`repair_originals.rs`). The records keep it from bringing back a key that was deleted since.
//!
//! A deletion usually closes its part of a gap too, so that no repair looks there. But that is not
//! enough. Closing the middle of a gap divides it in two, and once there are too many gaps, such a
//! gap stays whole.
//!
//! A record comes after its original was set aside, so it usually applies to any version there. The
//! exception is a range tombstone, a large deletion whose keys are removed later. Keys may have
//! been written between the deletion and its record, so that record names the deletion's
//! revision.
//!
//! The records are in `Meta`. Each time that the engine cuts out lost blocks, it sets an original
//! aside. The old list of records stays in that, and a new list begins. These are the keys and
//! values:
//!
//! ```text
//! 8 · 0 · key                 → nothing
//! 8 · 1 · hash of the value   → span · revision before which its versions are deleted
//! 8 · 2 · lease               → nothing
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    LeaseId, Revision, StoreError,
    encoding::{Decoder, put_signed, put_span},
    record::{Version, damaged, lease_key},
};
use crate::kv::{Entry, Space, Span, successor};

/// The first byte of the records' keys.
pub(super) const DELETIONS_PREFIX: u8 = 8;
const OF_KEY: u8 = 0;
const OF_RANGE: u8 = 1;
const OF_LEASE: u8 = 2;
/// The length of the prefix and the kind, with which the key of each record begins.
const TAG_BYTES: usize = 2;

/// The decoded records that concern some keys.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The user keys that were deleted singly.
    keys: BTreeSet<Bytes>,
    ranges: Vec<DeletedRange>,
    /// The keys of the records of the leases that have ended without knowing all their keys.
    leases: BTreeSet<Bytes>,
}

#[derive(Debug)]
struct DeletedRange {
    span: Span,
    /// The versions from before this revision are deleted. `Revision::MAX` stands for all.
    before: Revision,
}

impl Deletions {
    /// The keys of `Meta` that all records have.
    pub fn all_records() -> Span {
        Span::prefix(Bytes::from_static(&[DELETIONS_PREFIX]))
    }

    /// The spans of `Meta` with the records that may concern `keys`: those of these single keys,
    /// and all those of ranges and of leases.
    pub fn records_for(keys: &Span) -> [Span; 3] {
        let ranges = Span::prefix(Bytes::from_static(&[DELETIONS_PREFIX, OF_RANGE]));
        let leases = Span::prefix(Bytes::from_static(&[DELETIONS_PREFIX, OF_LEASE]));
        // The records of single keys end where those of ranges begin.
        let end = keys.end.as_ref().map_or(ranges.start.clone(), |end| Self::name_for_key(end));
        [Span { start: Self::name_for_key(&keys.start), end: Some(end) }, ranges, leases]
    }

    pub fn record_of_key(key: &[u8]) -> Entry {
        (Self::name_for_key(key), Bytes::new())
    }

    /// The record for all keys of a lease. That the lease is gone would not show their deletion,
    /// because a client may use its id again.
    pub fn record_of_lease(id: LeaseId) -> Entry {
        (Self::name_for_lease(id), Bytes::new())
    }

    fn name_for_key(key: &[u8]) -> Bytes {
        [&[DELETIONS_PREFIX, OF_KEY], key].concat().into()
    }

    fn name_for_lease(id: LeaseId) -> Bytes {
        [&[DELETIONS_PREFIX, OF_LEASE][..], &lease_key(id)].concat().into()
    }

    /// The record for the versions of a span that are older than the revision `before`.
    pub fn record_of_range(span: &Span, before: Revision) -> Entry {
        let is_single = span.end == Some(successor(&span.start)) && span.start.len() <= super::KEY_BYTES_MAX;
        if is_single && before == Revision::MAX {
            return Self::record_of_key(&span.start);
        }
        let mut value = Vec::new();
        put_span(&mut value, span);
        put_signed(&mut value, before);
        let name = [&[DELETIONS_PREFIX, OF_RANGE][..], &xxh3_128(&value).to_be_bytes()].concat();
        (name.into(), value.into())
    }

    /// Adds a record.
    pub fn add(&mut self, (key, value): Entry) -> Result<(), StoreError> {
        const WHAT: &str = "a deletion within a gap";
        if key.starts_with(&[DELETIONS_PREFIX, OF_KEY]) {
            self.keys.insert(key.slice(TAG_BYTES..));
            return Ok(());
        }
        if key.starts_with(&[DELETIONS_PREFIX, OF_LEASE]) {
            self.leases.insert(key);
            return Ok(());
        }
        let mut decoder = Decoder::new(value);
        let span = decoder.span(WHAT).map_err(damaged(Space::Meta))?;
        let before = decoder.signed(WHAT).map_err(damaged(Space::Meta))?;
        self.ranges.push(DeletedRange { span, before });
        Ok(())
    }

    /// Whether some version of a key was deleted by its name or in a range.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.keys.contains(key) || self.ranges.iter().any(|range| range.span.contains(key))
    }

    /// Whether this version of a key was deleted.
    pub fn contains(&self, key: &[u8], version: &Version) -> bool {
        let revision = version.position.main;
        self.keys.contains(key)
            || (version.lease != 0 && self.leases.contains(&Self::name_for_lease(version.lease)))
            || self.ranges.iter().any(|range| revision < range.before && range.span.contains(key))
    }
}

//! Range tombstones: a large range is deleted at once, and its keys are removed step by step.
//!
//! # Problem
//! Deleting a key takes four writes to the engine. For half a million keys these take seconds,
//! during which no other operation is applied, and a gigabyte of changes in one batch, because an
//! operation is atomic.
//!
//! # How it works
//! A deletion of many keys ([`RANGE_TOMBSTONE_KEYS_MIN`](super::RANGE_TOMBSTONE_KEYS_MIN)) only
//! writes a [`RangeTombstone`]: the range and the *position* of the deletion, which is its revision
//! and sub-revision. From then on, a version in `Current`, the engine's space of newest versions,
//! that lies in the range and is older than the tombstone counts as deleted at the tombstone's
//! position. Readers go through [`LiveReader`], which hides such versions, or walk the versions of
//! a key and add the deletion themselves. The stored counts of the range's keys (`key_counts.rs`)
//! are set to zero together with the tombstone, so the answer knows how many keys were deleted.
//!
//! [`Store::compact_step`](super::Store::compact_step) expands tombstones into deletions of single
//! keys, the oldest tombstone first and some keys at a time: the version becomes a superseded one,
//! and its deletion goes into the log of changes. The tombstone's range shrinks from its start, and
//! the tombstone is dropped after the last key. A key that is written meanwhile is expanded just
//! before. Tombstones are part of the store's state: they are as durable as the keys, and snapshots
//! include them.
//!
//! All deletions of a tombstone have its position, followed in the log of changes by the user key.
//! So neither the position of a deletion nor a hash depends on what was expanded before.
//!
//! # Guarantees
//! Answers, counts, hashes and the keys of leases are always those of an immediate deletion. Only
//! events are late: they exist once the whole tombstone is expanded. Until then history ends before
//! the tombstone for every range that overlaps it ([`RangeTombstones::first_overlapping`]), and
//! watches of such ranges wait. If damage loses a deleted key before its expansion, its lease may
//! go on listing it.
//!
//! # Cost
//! The operation itself writes one count for each block of keys, some hundreds for half a million
//! keys. While there are tombstones, a reader compares the position of each key in their ranges,
//! and a scan skips the deleted ones. Values that are compacted before they are expanded are not
//! written again.
//!
//! # Left out
//! Deletions within transactions, deletions that return the previous versions, and those of a
//! revoked lease are always done at once.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Revision,
    encoding::{DecodeError, Decoder, put_span},
    record::{Position, Version, split_lease_key},
};
use crate::kv::{Direction, Entry, Head, HeadReader, KvError, Reader, Space, Span};

/// At this number of tombstones, the oldest is expanded before another one is added.
pub(super) const RANGE_TOMBSTONES_MAX: usize = 16;

/// Deletes the versions in a range that are older than its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RangeTombstone {
    /// The part that is not expanded yet.
    pub span: Span,
    /// The position of the deletion.
    pub position: Position,
}

/// The tombstones that are not fully expanded, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RangeTombstones(Arc<Vec<RangeTombstone>>);

impl RangeTombstones {
    pub fn push(&mut self, tombstone: RangeTombstone) {
        Arc::make_mut(&mut self.0).push(tombstone);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &RangeTombstone> {
        self.0.iter()
    }

    pub fn oldest(&self) -> Option<&RangeTombstone> {
        self.0.first()
    }

    /// Records that the oldest tombstone is expanded up to `start`, or completely if there is none.
    pub fn shrink(&mut self, start: Option<Bytes>) {
        let tombstones = Arc::make_mut(&mut self.0);
        let Some(oldest) = tombstones.first_mut() else { return };
        if let Some(start) = start {
            oldest.span.start = start;
        } else {
            tombstones.remove(0);
        }
    }

    /// The revision of the first tombstone from `from` on that overlaps the span.
    pub fn first_overlapping(&self, span: &Span, from: Revision) -> Option<Revision> {
        let concerns =
            |tombstone: &&RangeTombstone| tombstone.position.main >= from && tombstone.span.overlaps(span);
        self.0.iter().find(concerns).map(|tombstone| tombstone.position.main)
    }

    /// The position of the oldest tombstone that has deleted a version of `key`; `None` if none
    /// has. `value` is the encoded version, as in `Current`.
    pub fn deletion(&self, key: &[u8], value: &Bytes) -> Result<Option<Position>, DecodeError> {
        if !self.0.iter().any(|tombstone| tombstone.span.contains(key)) {
            return Ok(None);
        }
        let written = Version::decode_position(value)?;
        let deletes =
            |tombstone: &&RangeTombstone| tombstone.position > written && tombstone.span.contains(key);
        Ok(self.0.iter().find(deletes).map(|tombstone| tombstone.position))
    }

    /// Appends the binary form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for tombstone in self.0.iter() {
            tombstone.position.put(out);
            put_span(out, &tombstone.span);
        }
    }

    /// Decodes the rest of the input as tombstones.
    pub fn decode(decoder: &mut Decoder) -> Result<Self, DecodeError> {
        let mut tombstones: Vec<RangeTombstone> = Vec::new();
        while !decoder.is_empty() {
            let position = Position::take(decoder, "position of a range tombstone")?;
            let span = decoder.span("range of a range tombstone")?;
            if tombstones.last().is_some_and(|before| before.position > position) {
                return Err(DecodeError::OutOfRange { what: "position of a range tombstone" });
            }
            tombstones.push(RangeTombstone { span, position });
        }
        Ok(Self(Arc::new(tombstones)))
    }
}

/// A reader that hides what range tombstones deleted.
pub(super) struct LiveReader<'r, R> {
    /// The reader beneath, which shows the deleted versions too.
    pub inner: &'r R,
    pub tombstones: &'r RangeTombstones,
}

impl<R: Reader> LiveReader<'_, R> {
    /// Calls `read` with a reader whose versions may lack their values.
    pub fn without_values<T>(&self, read: impl FnOnce(&LiveReader<'_, HeadReader<'_, R>>) -> T) -> T {
        read(&LiveReader { inner: &HeadReader(self.inner), tombstones: self.tombstones })
    }

    fn live_entries(
        &self,
        space: Space,
        entries: impl Iterator<Item = Result<Entry, KvError>>,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        entries.filter_map(move |entry| {
            let live = |(key, value): Entry| Ok(self.is_live(space, &key, &value)?.then_some((key, value)));
            entry.and_then(live).transpose()
        })
    }

    fn live_value(&self, space: Space, key: &[u8], value: Option<Bytes>) -> Result<Option<Bytes>, KvError> {
        match value {
            Some(value) if self.is_live(space, key, &value)? => Ok(Some(value)),
            _ => Ok(None),
        }
    }

    /// Whether an entry is visible. Tombstones hide only newest versions and their ties to leases.
    fn is_live(&self, space: Space, key: &[u8], value: &Bytes) -> Result<bool, KvError> {
        if self.tombstones.is_empty() {
            return Ok(true);
        }
        match space {
            Space::Current => Ok(self.tombstones.deletion(key, value).map_err(damaged)?.is_none()),
            // A lease loses a key when the key is deleted. A listed key without an entry in
            // `Current` was not deleted but lost to damage. The read of it fails, unless the store
            // is the last copy and may pass gaps. The key then stays listed.
            Space::LeaseKey => {
                let (_, key) = split_lease_key(Bytes::copy_from_slice(key)).map_err(damaged)?;
                match self.inner.get_beginning(Space::Current, &key)? {
                    Some(version) => self.is_live(Space::Current, &key, &version),
                    None => Ok(true),
                }
            }
            _ => Ok(true),
        }
    }
}

impl<R: Reader> Reader for LiveReader<'_, R> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.live_value(space, key, self.inner.get(space, key)?)
    }

    fn get_beginning(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.live_value(space, key, self.inner.get_beginning(space, key)?)
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        match self.inner.get_head(space, key)? {
            Some(head) if self.is_live(space, key, &head.bytes)? => Ok(Some(head)),
            _ => Ok(None),
        }
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.live_entries(space, self.inner.scan(space, span, direction))
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.inner.scan_heads(space, span, direction).filter_map(move |entry| {
            let live = |(key, head): (Bytes, Head)| {
                Ok(self.is_live(space, &key, &head.bytes)?.then_some((key, head)))
            };
            entry.and_then(live).transpose()
        })
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.live_entries(space, self.inner.scan_uncached(space, span))
    }
}

fn damaged(error: DecodeError) -> KvError {
    KvError::Damaged { what: "an entry that a range tombstone covers".to_owned(), cause: error.to_string() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn span(start: &'static str, end: Option<&'static str>) -> Span {
        Span { start: start.into(), end: end.map(Bytes::from) }
    }

    /// Tombstones of these spans and revisions, and the result of encoding and decoding them.
    fn copied(listed: [(Span, Revision); 2]) -> (RangeTombstones, Result<RangeTombstones, DecodeError>) {
        let tombstone = |(span, main)| RangeTombstone { span, position: Position { main, sub: 0 } };
        let (tombstones, mut out) = (RangeTombstones(Arc::new(listed.map(tombstone).into())), Vec::new());
        tombstones.encode(&mut out);
        (tombstones, RangeTombstones::decode(&mut Decoder::new(out.into())))
    }

    #[test]
    fn range_tombstones_come_back() {
        let (mut tombstones, copy) = copied([(span("a", Some("c")), 3), (span("b", None), 9)]);
        assert_eq!(copy.as_ref(), Ok(&tombstones));
        assert_eq!(tombstones.first_overlapping(&span("c", None), 1), Some(9));
        assert_eq!(tombstones.first_overlapping(&span("a", Some("b")), 3), Some(3));
        assert_eq!(tombstones.first_overlapping(&span("a", Some("b")), 4), None);
        tombstones.shrink(Some("b".into()));
        assert_eq!(tombstones.first_overlapping(&span("a", Some("b")), 1), None);
        tombstones.shrink(None);
        assert_eq!(tombstones.oldest().map(|tombstone| tombstone.position.main), Some(9));
    }

    #[test]
    fn range_tombstones_out_of_order_are_refused() {
        assert!(copied([(span("a", None), 9), (span("a", None), 3)]).1.is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _ = RangeTombstones::decode(&mut Decoder::new(bytes.into()));
        }
    }
}

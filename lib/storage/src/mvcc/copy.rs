//! Reads a span with its history in pages, to copy it to another store (`copy_import.rs`). This is
//! how a shard moves, and how a backup gets its changes.
//!
//! # How it works
//! A copy has a *base*, the receiver's compacted revision when it began. The first pages *go by
//! keys*: they have the versions that are older than the base and were still there at it, in the
//! order of their keys. The further pages have the changes from the base on, in the order of the
//! log of changes, up to whatever revision the receiver asks for. So the receiver can follow a span
//! that keeps changing, and stop exactly at its own revision.
//!
//! For example, take the base 100, and a key that was put at the revisions 40, 90 and 120. The
//! first pages have its version of 90, and the further ones its change at 120. The version of 40 is
//! not copied.
//!
//! The source keeps no state. A [`CopyCursor`] means the same at every store that has the span, so
//! each page may come from another one. The source only has to keep its history from
//! [`CopyCursor::oldest_needed`] on (`retention.rs`).
//!
//! # Cost
//! The first pages read the span once. The further ones read the source's whole log of changes
//! since the base, and look up the value of each key that was created since.

use bytes::Bytes;

use super::{
    KEY_BYTES_MAX, KeyChange, LeaseId, Revision, StoreError, View,
    changes::place_in,
    encoding::{DecodeError, Decoder, put_bytes, put_signed, put_span, with_checksum, without_checksum},
    range_tombstones::LiveReader,
    record::{LoggedChange, Position, Version, damaged},
    state::{FIRST_CHANGE, REVISION_MAX},
    versions::{keys_with_versions_at, written_version},
};
use crate::kv::{Direction, Entry, KvError, Reader, Space, Span, successor};

const VERSION: u8 = 1;
const TAG_END: u8 = 0;
const TAG_PUT: u8 = 1;
const TAG_DELETE: u8 = 2;
/// What an entry counts towards the size of a page, beside its key and value.
const ENTRY_BYTES: usize = 32;
/// An entry that is read and not sent counts its size divided by this, because it costs time too.
const SKIPPED_FRACTION: usize = 8;
/// The longest key of a place: a sub-revision, a key, and the byte that makes a successor.
const PLACE_BYTES_MAX: usize = size_of::<u32>() + KEY_BYTES_MAX + 1;

/// How far a copy has come. It is valid for the span of the copy, and for every part of that span.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CopyCursor {
    /// The receiver's compacted revision when the copy began; 0 for [`CopyCursor::after`].
    pub(super) base: Revision,
    /// Where the next page begins.
    pub(super) next: Place,
}

/// A place in a copy. Everything before it has been copied. The derived order is that of the copy,
/// with all keys before all changes, and `CopyPage::merge` relies on it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Place {
    /// At this key, among the versions that are older than the base.
    Key(Bytes),
    /// Among the changes: a revision, and the sub-revision and key within it. Together they are a
    /// key of `Space::Log`, the log of changes.
    Change(Revision, Bytes),
}

impl Place {
    /// The place before the changes of a revision.
    pub fn before(revision: Revision) -> Self {
        Self::Change(revision, Bytes::new())
    }

    /// The place of a change.
    pub fn at(position: Position, key: &[u8]) -> Self {
        Self::Change(position.main, [&position.sub.to_be_bytes(), key].concat().into())
    }

    /// The place right after a change. The appended 0 makes the successor of its key.
    fn after(position: Position, key: &[u8]) -> Self {
        Self::Change(position.main, [&position.sub.to_be_bytes(), key, &[0]].concat().into())
    }
}

impl CopyCursor {
    /// The start of a copy into an empty span of a store whose compacted revision is `compacted`.
    pub fn new(compacted: Revision) -> Self {
        Self { base: compacted.clamp(0, REVISION_MAX), next: Place::Key(Bytes::new()) }
    }

    /// The start of a copy into a span that has all changes up to `revision`, and no later ones.
    pub fn after(revision: Revision) -> Self {
        Self { base: 0, next: Place::before(revision.clamp(0, REVISION_MAX) + 1) }
    }

    /// Where the page begins that is read with this cursor.
    pub(super) fn place(&self) -> &Place {
        &self.next
    }

    /// The revision from which the source must have the history, for the rest of the copy.
    pub fn oldest_needed(&self) -> Revision {
        match self.next {
            Place::Key(_) => self.base,
            Place::Change(revision, _) => revision,
        }
    }

    /// The revision up to which the span is complete. `None` if the copy has not passed its base
    /// yet, or has stopped within a revision.
    pub fn complete_up_to(&self) -> Option<Revision> {
        match &self.next {
            Place::Change(revision, within) if within.is_empty() && *revision > self.base => {
                Some(revision - 1)
            }
            _ => None,
        }
    }

    /// The first key that has not been copied, while the copy goes by keys and not by changes.
    pub fn next_key(&self) -> Option<&Bytes> {
        match &self.next {
            Place::Key(key) => Some(key),
            Place::Change(..) => None,
        }
    }

    /// The binary form, which [`CopyCursor::decode`] reads.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_signed(&mut out, self.base);
        put_signed(&mut out, self.oldest_needed());
        let (Place::Key(rest) | Place::Change(_, rest)) = &self.next;
        out.push(u8::from(self.next_key().is_some()));
        out.extend_from_slice(rest);
        out.into()
    }

    /// Decodes the binary form.
    ///
    /// # Errors
    /// When the bytes are not a cursor.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "the cursor of a copy";
        let mut decoder = Decoder::new(bytes);
        let base = decoder.signed(WHAT)?;
        let revision = decoder.signed(WHAT)?;
        let is_key = decoder.flag(WHAT)?;
        // A copy, so that the cursor does not keep a page in memory.
        let rest = Bytes::copy_from_slice(&decoder.rest());
        let has_sound_revisions = base >= 0 && (base..=REVISION_MAX + 1).contains(&revision);
        if !has_sound_revisions || rest.len() > PLACE_BYTES_MAX {
            return Err(DecodeError::OutOfRange { what: WHAT });
        }
        Ok(Self { base, next: if is_key { Place::Key(rest) } else { Place::Change(revision, rest) } })
    }
}

impl<S: Reader> View<S> {
    /// The page of `span` at `cursor`, without changes after revision `until`. It ends with the
    /// version that reaches `bytes_max`. It may have no version and still advance the cursor. It
    /// does not advance beyond a large deletion that is not in the log of changes yet
    /// (`range_tombstones.rs`).
    ///
    /// # Errors
    /// [`StoreError::FutureRevision`] if the view does not reach `until`, and
    /// [`StoreError::Compacted`] if the history that the cursor needs is gone.
    pub fn copy_page(
        &self,
        span: &Span,
        cursor: &CopyCursor,
        until: Revision,
        bytes_max: usize,
    ) -> Result<Bytes, StoreError> {
        self.copy_part(span, std::slice::from_ref(span), cursor, until, bytes_max)
    }

    /// As [`View::copy_page`], with only the keys of `parts`, which ascend within `span`. While the
    /// copy goes by keys, the first part must have the cursor's key, and the page ends with that
    /// part. Among the changes, [`CopyPage::merge`] makes one page of those for all parts of the
    /// span.
    ///
    /// # Errors
    /// As [`View::copy_page`].
    pub fn copy_part(
        &self,
        span: &Span,
        parts: &[Span],
        cursor: &CopyCursor,
        until: Revision,
        bytes_max: usize,
    ) -> Result<Bytes, StoreError> {
        let mut page = PageWriter::new(span, cursor);
        let add = |key: &[u8], position, version: Option<&Version>| page.add(key, position, version);
        let mut following = self.visit_page(parts, cursor, until, bytes_max, add)?;

        // `visit_page` goes on to the changes when the keys of the first part have ended. But if
        // the span has further keys that may have older versions, the cursor must stay among them.
        let has_left_keys = cursor.next_key().is_some() && following.next_key().is_none();
        let may_have_older_versions = cursor.base > FIRST_CHANGE;
        if has_left_keys
            && may_have_older_versions
            && let Some(end) = parts.first().and_then(|part| part.end.as_ref())
            && span.contains(end)
        {
            following.next = Place::Key(end.clone());
        }
        Ok(page.finish(&following))
    }

    /// Visits the key, position and version of each change of a page. Returns the next cursor.
    pub(super) fn visit_page(
        &self,
        spans: &[Span],
        cursor: &CopyCursor,
        until: Revision,
        bytes_max: usize,
        visit: impl FnMut(&[u8], Position, Option<&Version>),
    ) -> Result<CopyCursor, StoreError> {
        let base = cursor.base;
        let current = self.state.revision;
        if until.max(base) > current {
            return Err(StoreError::FutureRevision { requested: until.max(base), current });
        }
        // History counts as compacted, too, where lost keys have ended without an event.
        self.check_unbroken(spans, cursor.oldest_needed())?;

        let next = self.read_retained(spans, cursor.oldest_needed(), |_| match &cursor.next {
            Place::Key(key) => {
                let Some(first) = spans.first() else { return Ok(cursor.next.clone()) };
                let rest = first.intersection(&Span { start: key.clone(), end: None });
                self.visit_base(&rest, base, bytes_max, visit)
            }
            Place::Change(revision, within) => {
                // The page ends with `until`, or before the first range tombstone: a large deletion
                // whose changes are not in the log yet.
                let tombstones =
                    spans.iter().filter_map(|span| self.tombstones.first_overlapping(span, *revision));
                let end = tombstones.fold(until + 1, Revision::min);
                if *revision >= end {
                    return Ok(cursor.next.clone());
                }
                // These are the entries of `Log` from the place on, and before the revision `end`.
                let start = [&revision.to_be_bytes(), &within[..]].concat().into();
                let changes = Span { start, ..LoggedChange::span(Position::default(), end) };
                Ok(self.visit_log(spans, changes, bytes_max, visit)?.unwrap_or(Place::before(end)))
            }
        })?;
        Ok(CopyCursor { base, next })
    }

    /// Visits the versions of a span that are older than `base`. Returns the next place.
    fn visit_base(
        &self,
        span: &Span,
        base: Revision,
        bytes_max: usize,
        mut visit: impl FnMut(&[u8], Position, Option<&Version>),
    ) -> Result<Place, StoreError> {
        if base <= FIRST_CHANGE || span.is_empty() {
            return Ok(Place::before(base));
        }

        let reader = LiveReader { inner: &Uncached(&self.snapshot), tombstones: &self.tombstones };
        let mut bytes = 0;
        for found in keys_with_versions_at(&reader, span, base) {
            let (key, version) = found?;
            bytes += ENTRY_BYTES + key.len();
            if let Some(version) = version.filter(|version| version.position.main < base) {
                bytes += version.value.len();
                visit(&key, version.position, Some(&version));
            }
            if bytes >= bytes_max {
                return Ok(Place::Key(successor(&key)));
            }
        }
        Ok(Place::before(base))
    }

    /// Visits the changes of the keys of `spans` within `changes`, a span of `Log`. Returns the
    /// next place, or `None` after the last of `changes`.
    fn visit_log(
        &self,
        spans: &[Span],
        changes: Span,
        bytes_max: usize,
        mut visit: impl FnMut(&[u8], Position, Option<&Version>),
    ) -> Result<Option<Place>, StoreError> {
        let mut bytes = 0;
        for entry in self.snapshot.scan_heads(Space::Log, changes, Direction::Forward) {
            let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
            if place_in(spans, &change.key).is_some() {
                let version =
                    if change.deleted { None } else { Some(written_version(&self.snapshot, &change)?) };
                let value_bytes = version.as_ref().map_or(0, |version| version.value.len());
                bytes += ENTRY_BYTES + change.key.len() + value_bytes;
                visit(&change.key, change.position, version.as_ref());
            } else {
                let size = ENTRY_BYTES + change.key.len() + change.version_length();
                bytes += size / SKIPPED_FRACTION;
            }
            if bytes >= bytes_max {
                return Ok(Some(Place::after(change.position, &change.key)));
            }
        }
        Ok(None)
    }
}

/// Encodes a page: the format, the span, the cursor, the tagged changes, the end tag, the next
/// cursor, and a checksum.
struct PageWriter(Vec<u8>);

impl PageWriter {
    fn new(span: &Span, cursor: &CopyCursor) -> PageWriter {
        let mut out = vec![VERSION];
        put_span(&mut out, span);
        put_bytes(&mut out, &cursor.encode());
        PageWriter(out)
    }

    fn add(&mut self, key: &[u8], position: Position, version: Option<&Version>) {
        self.0.push(if version.is_some() { TAG_PUT } else { TAG_DELETE });
        put_change(&mut self.0, key, position, version);
    }

    fn finish(mut self, next: &CopyCursor) -> Bytes {
        self.0.push(TAG_END);
        self.0.extend_from_slice(&next.encode());
        with_checksum(self.0)
    }
}

/// Appends a change as pages and hashes have it. A deletion has no version.
pub(super) fn put_change(out: &mut Vec<u8>, key: &[u8], position: Position, version: Option<&Version>) {
    put_bytes(out, key);
    position.put(out);
    if let Some(version) = version {
        put_signed(out, version.create_revision);
        put_signed(out, version.version);
        put_signed(out, version.lease);
        put_bytes(out, &version.value);
    }
}

/// A change in a page. A deletion has no version.
#[derive(Clone, Debug)]
pub(super) struct CopiedChange {
    pub key: Bytes,
    pub position: Position,
    pub version: Option<Version>,
}

/// A decoded page. Its keys and values are slices of the encoded one.
#[derive(Clone, Debug)]
pub struct CopyPage {
    /// The span that is copied.
    pub span: Span,
    /// The cursor at which the page begins.
    pub cursor: CopyCursor,
    /// The cursor of the next page.
    pub next: CopyCursor,
    pub(super) changes: Vec<CopiedChange>,
}

impl CopyPage {
    /// Checks and decodes the result of [`View::copy_page`].
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is damaged.
    pub fn of(bytes: &Bytes) -> Result<Self, StoreError> {
        Self::decode(bytes).map_err(|error| StoreError::Snapshot(error.to_string()))
    }

    /// The page at `cursor` of a span that has no keys and no history up to revision `until`.
    pub fn empty(span: &Span, cursor: &CopyCursor, until: Revision) -> Bytes {
        let next = Place::before(if cursor.next_key().is_some() { cursor.base } else { until + 1 });
        PageWriter::new(span, cursor).finish(&CopyCursor { base: cursor.base, next })
    }

    /// Makes one page of those that [`View::copy_part`] has given for all parts of a span, at one
    /// cursor among the changes. It ends where the shortest of them ends. `None` if they do not
    /// belong together.
    pub fn merge(pages: &[CopyPage]) -> Option<Bytes> {
        let CopyPage { span, cursor, next, .. } = pages.iter().min_by_key(|page| page.next.place())?;
        let belong_together = pages.iter().all(|page| page.span == *span && page.cursor == *cursor);
        if cursor.next_key().is_some() || !belong_together {
            return None;
        }

        let is_included = |change: &CopiedChange| Place::at(change.position, &change.key) < *next.place();
        let mut changes = Vec::new();
        for page in pages {
            changes.extend(&page.changes[..page.changes.partition_point(is_included)]);
        }
        changes.sort_by_key(|change| (change.position, &change.key));
        let mut merged = PageWriter::new(span, cursor);
        for change in changes {
            merged.add(&change.key, change.position, change.version.as_ref());
        }
        Some(merged.finish(next))
    }

    /// Its versions and deletions.
    pub fn changes(&self) -> impl ExactSizeIterator<Item = KeyChange> {
        self.changes
            .iter()
            .map(|change| KeyChange::of(change.key.clone(), change.position, change.version.as_ref()))
    }

    /// The page of a copy of only those keys that are also in `span`.
    #[must_use]
    pub fn within(&self, span: &Span) -> Self {
        let changes = self.changes.iter().filter(|change| span.contains(&change.key)).cloned().collect();
        let cursor = self.cursor.clone();
        let next = self.next.clone();
        Self { span: self.span.intersection(span), cursor, next, changes }
    }

    /// The page with only the changes after the revision `after`, and up to `until`. Its cursors
    /// are set to these bounds.
    #[doc(hidden)]
    #[must_use]
    pub fn between(mut self, after: Revision, until: Revision) -> Self {
        self.changes.retain(|change| after < change.position.main && change.position.main <= until);
        Self { cursor: CopyCursor::after(after), next: CopyCursor::after(until), ..self }
    }

    /// The leases that its versions name, with repetitions.
    #[doc(hidden)]
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> {
        let versions = self.changes.iter().filter_map(|change| change.version.as_ref());
        versions.map(|version| version.lease).filter(|id| *id != 0)
    }

    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "a page of a copy";
        let mut decoder = Decoder::new(without_checksum(bytes, WHAT)?);
        decoder.format(WHAT, VERSION)?;
        let span = decoder.span(WHAT)?;
        let cursor = CopyCursor::decode(decoder.bytes(WHAT)?)?;

        let mut changes = Vec::new();
        loop {
            let is_put = match decoder.byte(WHAT)? {
                TAG_END => break,
                TAG_PUT => true,
                TAG_DELETE => false,
                tag => return Err(DecodeError::UnknownTag { what: WHAT, tag }),
            };
            let key = decoder.bytes("key")?;
            let position = Position::take(&mut decoder, "revision")?;
            let version = if is_put { Some(take_version(&mut decoder, position)?) } else { None };
            changes.push(CopiedChange { key, position, version });
        }
        Ok(Self { span, cursor, changes, next: CopyCursor::decode(decoder.rest())? })
    }
}

/// Reads the version that [`put_change`] has appended after the key and the position.
pub(super) fn take_version(decoder: &mut Decoder, position: Position) -> Result<Version, DecodeError> {
    Ok(Version {
        position,
        create_revision: decoder.signed("create revision")?,
        version: decoder.signed("version")?,
        lease: decoder.signed("lease")?,
        value: decoder.bytes("value")?,
    })
}

/// A reader whose forward scans leave the engine's cache to the clients.
struct Uncached<'r, R>(&'r R);

impl<R: Reader> Reader for Uncached<'_, R> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.0.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        assert_eq!(direction, Direction::Forward, "expected a forward scan");
        self.0.scan_uncached(space, span)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        kv::MemoryKv,
        mvcc::{DeleteRequest, Events, KeyRange, Operation, PutRequest, Store},
    };

    /// A store that has applied puts, a deletion and a compaction to `spans`.
    fn store(spans: &[Span]) -> Store<MemoryKv> {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let put = |key: &'static str| Operation::Put(PutRequest { key: key.into(), ..PutRequest::default() });
        let delete = Operation::Delete(DeleteRequest { range: KeyRange::key("a"), prev_kv: false });
        for (operation, index) in [put("a"), put("b"), put("b"), put("c"), delete, put("b")].iter().zip(1..) {
            store.apply_parts(index, operation, None, spans, Events::Skip).unwrap();
        }
        store.apply(7, &Operation::Compact { revision: 5 }, Events::Skip).unwrap();
        store.flush().unwrap();
        store
    }

    proptest! {
        // Guarantee (hostile): Arbitrary bytes in a page of a shard that is being copied never
        // cause a panic.
        /// This holds even if the checksum is right, and a refused page changes nothing.
        #[test]
        fn changed_pages_do_no_harm(changed in 0..2, at: prop::sample::Index, byte: u8, bytes: Vec<u8>) {
            let (source, mut store) = (store(&[Span::ALL]).view(), store(&[]));
            let mut cursor = CopyCursor::new(5);
            for _ in 0..changed {
                let page = source.copy_page(&Span::ALL, &cursor, 7, 1_000).unwrap();
                cursor = store.import_page(&Span::ALL, &cursor, &page).unwrap();
                store.flush().unwrap();
            }
            let page = source.copy_page(&Span::ALL, &cursor, 7, 1_000).unwrap();
            let mut page = without_checksum(&page, "").unwrap().to_vec();
            *at.get_mut(&mut page) = byte;
            let before = store.view().hash();
            if let Err(error) = store.import_page(&Span::ALL, &cursor, &with_checksum(page)) {
                store.flush().unwrap();
                prop_assert!(!error.is_fatal());
                prop_assert_eq!(store.view().hash(), before);
            }
            prop_assert!(store.import_page(&Span::ALL, &cursor, &bytes.clone().into()).is_err());
            if let Ok(cursor) = CopyCursor::decode(bytes.into()) {
                let page = source.copy_page(&Span::ALL, &cursor, 7, 1_000);
                prop_assert!(!page.is_err_and(|error| error.is_fatal()));
            }
        }
    }
}

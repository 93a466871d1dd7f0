//! A write buffer over the engine: changes that are not flushed yet.
//!
//! Many operations are applied between two writes to the engine. Each must see the changes of those
//! before it, and one that fails halfway must leave none. So changes are kept here, and reads look
//! here first. [`Overlay::rollback`] undoes the changes since [`Overlay::begin`].
//! [`Overlay::take_batch`] gives the last value of each key to the engine in one batch. Recently
//! flushed keys stay in a [`VersionCache`].
//!
//! The overlay also carries what an operation needs to know about damage (`damage.rs`). Its reads
//! fail in a *gap*, a span in which entries may be missing, unless the [`Tolerance`] or [`Ignored`]
//! lets them pass. The *head* of an entry is the part without the user's value, which can be read
//! even if that value is damaged.
//!
//! Tolerances are compared by their order, in which each allows more than the one before it.
//! `Strict` fails when it needs damaged data. `Lenient` may supersede a version without reading its
//! damaged value. `LastCopy` also passes the gaps among keys. `Refusing` refuses an operation that
//! still depends on lost data.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;

use super::{
    FirstOutcome, LeaseId, Revision, StoreError, Tolerance,
    census::SpanSums,
    damage_record::{Concessions, KeptValues, RESIDENT},
    deletions::Deletions,
    gaps::Gaps,
    range_tombstones::{LiveReader, RangeTombstones},
    recent_events::RecentEvents,
    record::{EncodedPut, Position, Version, damaged},
    superseded_sizes::SupersededSizes,
    version_cache::{CAPACITY, Reading, VersionCache},
};
use crate::arena::Arena;
use crate::kv::{Batch, Direction, Entry, Head, KvError, MemorySnapshot, Reader, Space, Span, merged};

/// The sizes of superseded versions may take one part in this many of the bytes for caches.
const SIZES_FRACTION: usize = 16;

/// The new value of each changed key of a space; `None` if the key is removed.
type Changes = BTreeMap<Bytes, Option<Bytes>>;

/// The gaps that reads pass as if nothing were missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    /// No gap is ignored, as in every operation. Its [`Tolerance`] may still let it pass some.
    None,
    /// Those of `Log`, because the sweep does without the changes that are lost.
    Log,
    /// All gaps, because a repair has to see the entries as they are.
    All,
}

/// An engine, with the changes that it does not have yet.
#[derive(Clone, Debug)]
pub(super) struct Overlay<K> {
    pub engine: K,
    /// The changes since the last batch, indexed by the number of the space.
    changes: [Changes; Space::COUNT],
    pub cache: VersionCache,
    /// The sizes of the versions that recent puts have superseded, for the sweep.
    pub superseded_sizes: SupersededSizes,
    /// The position of each put of the last operation, and the bytes that it has superseded. The
    /// next `begin` moves them to `superseded_sizes`, unless the operation is rolled back.
    superseding: Vec<(Position, i64)>,
    /// The key that the operation has last read from the cache or the engine, and what it found.
    fetched: Option<(Bytes, Option<Head>)>,
    /// The newest events, for watches at other members.
    pub recent: RecentEvents,
    /// The memory for the keys and values that are written.
    pub arena: Arena,
    /// The large deletions whose keys are still in `Current` (`range_tombstones.rs`).
    pub tombstones: RangeTombstones,
    pub gaps: Gaps,
    /// Whether the engine keeps originals, for which the deletions within gaps are recorded.
    pub has_originals: bool,
    /// Which unreadable values an original has, so that operations may supersede them.
    pub kept_values: KeptValues,
    pub ignored: Ignored,
    pub tolerance: Tolerance,
    /// What the present operation did before a crash, if it is applied again (`first_outcome.rs`).
    pub first_outcome: FirstOutcome,
    /// What the present operation has done without damaged data (`concessions.rs`).
    pub concessions: Concessions,
    /// A second copy of the small spaces ([`RESIDENT`]) as of the last batch, so that they survive
    /// damage (`damage.rs`). It is `None` for an import, which needs none.
    pub resident: Option<MemorySnapshot>,
    /// Whether the sweep is held, so that range tombstones must keep compacted versions too.
    pub keeps_compacted: bool,
    /// The size that a quota counts, with these changes (`quota.rs`).
    pub sum_bytes: i64,
    /// That size for each of the spans that the owner has named (`sizes.rs`).
    pub spans: SpanSums,
    /// The value of `sum_bytes` at `begin`.
    sum_bytes_before: i64,
    /// The former content of `changes` for each change since `begin`, oldest first; `None` if the
    /// operation cannot be rolled back.
    undo: Option<Vec<Undo>>,
}

/// What one change has replaced.
#[derive(Clone, Debug)]
struct Undo {
    space: Space,
    key: Bytes,
    before: Former,
}

/// What [`Changes`] had for a key before a change.
#[derive(Clone, Debug)]
enum Former {
    /// The key had not been changed since the last batch.
    Unchanged,
    /// It had been set to this value, or removed for `None`.
    Changed(Option<Bytes>),
}

/// What the overlay knows of an entry without reading the engine.
enum InMemory {
    /// The entry, or `None` if it is known to be absent.
    Known(Option<Bytes>),
    Unknown,
}

/// Empty caches for so many bytes together.
pub(super) fn caches(bytes: usize) -> (VersionCache, SupersededSizes) {
    (VersionCache::new(bytes - bytes / SIZES_FRACTION), SupersededSizes::new(bytes / SIZES_FRACTION))
}

impl<K> Overlay<K> {
    pub fn new(engine: K) -> Self {
        let (cache, superseded_sizes) = caches(CAPACITY);
        Self {
            engine,
            changes: Default::default(),
            cache,
            superseded_sizes,
            superseding: Vec::new(),
            fetched: None,
            recent: RecentEvents::default(),
            arena: Arena::default(),
            tombstones: RangeTombstones::default(),
            gaps: Gaps::default(),
            has_originals: false,
            kept_values: KeptValues::default(),
            ignored: Ignored::None,
            tolerance: Tolerance::Strict,
            first_outcome: FirstOutcome::None,
            concessions: Concessions::default(),
            resident: None,
            keeps_compacted: false,
            sum_bytes: 0,
            spans: SpanSums::default(),
            sum_bytes_before: 0,
            undo: None,
        }
    }

    /// Begins an operation. Only one that may fail after its first change keeps an undo log.
    pub fn begin(&mut self, may_roll_back: bool) {
        self.undo = may_roll_back.then(Vec::new);
        self.fetched = None;
        self.sum_bytes_before = self.sum_bytes;
        self.spans.begin();
        for (put, bytes) in self.superseding.drain(..) {
            self.superseded_sizes.push(put, bytes);
        }
        // With damage, the engine's history may differ from what operations have seen.
        if !self.gaps.is_empty() || self.tolerance > Tolerance::Strict {
            self.forget_history();
        }
    }

    /// Begins an operation that [`Overlay::rollback`] can undo.
    pub fn begin_with_undo_log(&mut self) {
        let may_roll_back = true;
        self.begin(may_roll_back);
    }

    /// Begins an operation whose changes stay in any case.
    pub fn begin_without_undo_log(&mut self) {
        let may_roll_back = false;
        self.begin(may_roll_back);
    }

    /// Notes the size of the version that a put supersedes, unless damage may have cost its value.
    pub fn note_superseded(&mut self, put: Position, bytes: i64) {
        if self.gaps.is_empty() && self.tolerance == Tolerance::Strict {
            self.superseding.push((put, bytes));
        }
    }

    /// Drops what is remembered of the history, which is about to change in another way than by
    /// operations and sweeps.
    pub fn forget_history(&mut self) {
        self.recent = RecentEvents::default();
        self.superseded_sizes.clear();
        self.superseding.clear();
    }

    /// Undoes the operation if it has an undo log. Its concessions go in any case.
    pub fn rollback(&mut self) {
        self.concessions = Concessions::default();
        self.superseding.clear();
        let Some(undo) = self.undo.take() else { return };
        self.sum_bytes = self.sum_bytes_before;
        self.spans.rollback();
        for Undo { space, key, before } in undo.into_iter().rev() {
            let changes = &mut self.changes[space as usize];
            match before {
                Former::Changed(value) => changes.insert(key, value),
                Former::Unchanged => changes.remove(&key),
            };
        }
    }

    /// Adds to the size that a quota counts for a key, or takes from it.
    pub fn account(&mut self, key: &[u8], bytes: i64) {
        self.sum_bytes += bytes;
        self.spans.add(key, bytes, self.undo.is_some());
    }

    /// As [`Position::key`], for a key that is written.
    pub fn key_of(&mut self, position: Position) -> Bytes {
        self.arena.store(|_| (), &position.encode())
    }

    pub fn put(&mut self, space: Space, key: Bytes, value: Bytes) {
        self.change(space, key, Some(value));
    }

    /// Writes the newest version of a key, and the change that leads to it.
    pub fn put_encoded(&mut self, put: EncodedPut) {
        let (key, version) = put.current;
        self.put(Space::Current, key, version);
        let (log_key, change) = put.logged;
        self.put(Space::Log, log_key, change);
    }

    pub fn remove(&mut self, space: Space, key: Bytes) {
        self.change(space, key, None);
    }

    /// Sets an entry, or removes it for `None`.
    pub fn change(&mut self, space: Space, key: Bytes, value: Option<Bytes>) {
        // A deletion within a gap is recorded, or a repair would take the key for a lost one and
        // restore it from an original.
        let deletes_key = space == Space::Current && value.is_none();
        if self.has_originals && deletes_key && self.gaps.contains(space, &key) {
            let (record, content) = Deletions::record_of_key(&key);
            self.put(Space::Meta, record, content);
        }

        let changes = &mut self.changes[space as usize];
        if let Some(undo) = &mut self.undo {
            let before = changes.insert(key.clone(), value).map_or(Former::Unchanged, Former::Changed);
            undo.push(Undo { space, key, before });
        } else {
            changes.insert(key, value);
        }
    }

    /// A reader without the versions that range tombstones deleted.
    pub fn live(&self) -> LiveReader<'_, Self> {
        LiveReader { inner: self, tombstones: &self.tombstones }
    }

    /// The entry of `key` in `Current`, whether or not a range tombstone deleted it. The entry is a
    /// copy: keeping it does not keep a block of a table in memory.
    pub fn newest_entry(&self, key: &[u8]) -> Result<Option<Bytes>, KvError>
    where
        K: Reader,
    {
        self.newest(key, Reading::WithValue)
    }

    /// As [`Overlay::newest_entry`], but the value may be missing.
    pub fn newest_head(&self, key: &[u8]) -> Result<Option<Bytes>, KvError>
    where
        K: Reader,
    {
        self.newest(key, Reading::Head)
    }

    fn newest(&self, key: &[u8], reading: Reading) -> Result<Option<Bytes>, KvError>
    where
        K: Reader,
    {
        if let InMemory::Known(known) = self.entry_in_memory(Space::Current, key, reading) {
            return Ok(known);
        }
        let found = match reading {
            Reading::WithValue => self.engine.get(Space::Current, key)?,
            Reading::Head => self.engine.get_beginning(Space::Current, key)?,
        };
        self.fail_if_lost(Space::Current, key, found.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// As [`Overlay::newest_head`], but it remembers the entry for the operation's next reads of
    /// the key: a comparison, a put and a move to `Past` each need it. Even `Reading::WithValue`
    /// includes the value only where that costs no further read.
    pub fn fetch(&mut self, key: &Bytes, reading: Reading) -> Result<Option<Head>, KvError>
    where
        K: Reader,
    {
        if let Some(changed) = self.changes[Space::Current as usize].get(key) {
            return Ok(changed.clone().map(Head::from));
        }
        if let Some((_, head)) = self.fetched.as_ref().filter(|(fetched, _)| fetched == key) {
            return Ok(head.clone());
        }

        let copy = |head: Head| Head { bytes: Bytes::copy_from_slice(&head.bytes), ..head };
        let head = match self.cache.get(key, reading) {
            // Remembering a cached entry would cost as much as finding it in the cache again.
            Some(cached) if reading == Reading::Head => return Ok(Some(cached)),
            Some(cached) => Some(cached),
            None => {
                let found = self.engine.get_head(Space::Current, key)?.map(copy);
                self.fail_if_lost(Space::Current, key, found)?
            }
        };
        // Nothing is remembered while there are gaps, because the next read may have a stricter
        // tolerance, and must then fail where this one has found nothing.
        self.fetched = self.gaps.is_empty().then(|| (key.clone(), head.clone()));
        Ok(head)
    }

    /// As [`Overlay::newest_entry`], for a version that is about to be superseded. If the tolerance
    /// allows it, a damaged value is left out, and noted as unread. If its error may pass, the
    /// value might be read later, so an original must have it first. Until then this fails, and
    /// asks for one.
    pub fn read_to_supersede(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError>
    where
        K: Reader,
    {
        let error = match self.newest_entry(key) {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };

        // With `Refusing` the operation cannot wait for an original: a failure would refuse it.
        let needs_original = error.may_pass() && self.tolerance < Tolerance::Refusing;
        let error = StoreError::from(error);
        if !error.is_damage() || self.tolerance == Tolerance::Strict {
            return Err(error);
        }

        let Some(head) = self.newest_head(key)? else { return Err(error) };
        let position = Version::decode_position(&head).map_err(damaged(Space::Current))?;
        let is_kept = position.main <= self.kept_values.up_to_revision;
        // The need is waived if the disk had no room for an original.
        let is_waived = self.kept_values.waived_at.is_some();
        if needs_original && !is_kept && !is_waived {
            self.kept_values.wanted = Some(position.main);
            return Err(error);
        }

        self.concessions.unread.insert(position);
        self.concessions.unread_keys.push(Bytes::copy_from_slice(key));
        self.concessions.unread_because = Some(error);
        Ok(Some(head))
    }

    /// As [`Overlay::read_to_supersede`], for an entry of which a scan has read the head.
    pub fn complete_to_supersede(&mut self, key: Bytes, head: Head) -> Result<Entry, StoreError>
    where
        K: Reader,
    {
        let whole = if head.omitted_bytes == 0 { None } else { self.read_to_supersede(&key)? };
        Ok((key, whole.unwrap_or(head.bytes)))
    }

    /// Takes over the gaps after the engine has lost blocks. The cache must forget the lost keys
    /// too. Otherwise an operation could change one of them, and the repair would then bring back
    /// the old version.
    pub fn set_gaps(&mut self, gaps: Gaps) {
        self.gaps = gaps;
        self.fetched = None;
        self.cache.clear();
        self.forget_history();
    }

    /// Notes that no key of a span exists any more, whatever a gap has lost there. The span is
    /// computed only if there are gaps.
    pub fn note_deleted(&mut self, span: impl FnOnce() -> Span) {
        if !self.gaps.is_empty() {
            let span = span();
            self.record_deletion(&span, Revision::MAX);
            self.concessions.deleted.push(span);
        }
    }

    /// Keeps the originals from bringing back the versions of a span from before a revision.
    pub fn record_deletion(&mut self, span: &Span, before: Revision) {
        if self.has_originals && self.gaps.overlaps(Space::Current, span) {
            let (record, content) = Deletions::record_of_range(span, before);
            self.put(Space::Meta, record, content);
        }
    }

    /// Keeps the originals from bringing back the keys of a lease that has lost its attachments.
    pub fn record_end_of_lease(&mut self, id: LeaseId) {
        if self.has_originals && self.gaps.of(Space::Current).next().is_some() {
            let (record, content) = Deletions::record_of_lease(id);
            self.put(Space::Meta, record, content);
        }
    }

    /// The changes of a space that are not flushed yet.
    pub fn unflushed(&self, space: Space) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        self.changes[space as usize].iter()
    }

    /// Checks that the engine has all keys, their history and the leases, for work that reads it
    /// without the overlay. Changes of `Meta` and `Count` may still wait.
    pub fn assert_content_flushed(&self) {
        for space in Space::ALL.into_iter().filter(|space| !matches!(space, Space::Meta | Space::Count)) {
            let waiting = self.changes[space as usize].len();
            assert!(waiting == 0, "expected {space:?} to be flushed, found {waiting} changes waiting");
        }
    }

    /// The gaps that reads of a space must not pass; `None` if they may pass all.
    #[inline]
    fn blocking_gaps(&self, space: Space) -> Option<&Gaps> {
        if self.gaps.is_empty() {
            return None;
        }
        let is_ignored = match (self.ignored, space) {
            (Ignored::All, _) | (Ignored::Log, Space::Log) => true,
            (_, Space::Current | Space::LeaseKey) => self.tolerance >= Tolerance::LastCopy,
            _ => false,
        };
        (!is_ignored).then_some(&self.gaps)
    }

    /// Passes on the result of a read, but fails if it has found nothing within a blocking gap.
    #[inline]
    fn fail_if_lost<T>(&self, space: Space, key: &[u8], found: Option<T>) -> Result<Option<T>, KvError> {
        match self.blocking_gaps(space) {
            Some(gaps) => gaps.guard(space, key, found),
            None => Ok(found),
        }
    }

    /// The part of a span before its first blocking gap, and the error that then ends a scan.
    fn cut_at_gap<T>(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> (Span, Option<Result<T, KvError>>) {
        match self.blocking_gaps(space) {
            Some(gaps) => gaps.limit(space, span, direction),
            None => (span, None),
        }
    }

    /// Looks for an entry in the changes, and then in the copies of what the engine has.
    fn entry_in_memory(&self, space: Space, key: &[u8], reading: Reading) -> InMemory {
        if let Some(changed) = self.changes[space as usize].get(key) {
            return InMemory::Known(changed.clone());
        }
        if space == Space::Current {
            self.remembered_version(key, reading)
        } else if RESIDENT.contains(&space)
            && let Some(resident) = &self.resident
        {
            resident.get(space, key).map_or(InMemory::Unknown, InMemory::Known)
        } else {
            InMemory::Unknown
        }
    }

    /// The entry in `Current`, if the last fetch or the cache has as much of it as is needed.
    fn remembered_version(&self, key: &[u8], reading: Reading) -> InMemory {
        let suffices = |head: &Head| reading == Reading::Head || head.omitted_bytes == 0;
        match &self.fetched {
            Some((fetched, found)) if fetched == key => match found {
                None => InMemory::Known(None),
                Some(head) if suffices(head) => InMemory::Known(Some(head.bytes.clone())),
                Some(_) => InMemory::Unknown,
            },
            _ => match self.cache.get(key, reading) {
                Some(head) if suffices(&head) => InMemory::Known(Some(head.bytes)),
                _ => InMemory::Unknown,
            },
        }
    }

    /// The entries of a resident space within a span, with the changes. This meets no damage.
    pub fn resident_entries(&self, space: Space, span: Span) -> Result<Vec<Entry>, KvError> {
        let resident = self.resident.clone().unwrap_or_default();
        let changed = self.changed(space, &span, Direction::Forward);
        merged(resident.scan(space, span, Direction::Forward), changed, Direction::Forward).collect()
    }

    /// Returns all changes and clears them.
    pub fn take_batch(&mut self) -> Batch {
        self.undo = None;
        self.fetched = None;
        let mut batch = Batch::default();
        for space in Space::ALL {
            let changes = &mut self.changes[space as usize];
            if changes.is_empty() {
                continue;
            }
            for (key, value) in std::mem::take(changes) {
                if space == Space::Current {
                    self.cache.update(&key, value.as_ref());
                } else if RESIDENT.contains(&space)
                    && let Some(resident) = &mut self.resident
                {
                    resident.set(space, key.clone(), value.clone());
                }
                batch.push(space, key, value);
            }
        }
        batch
    }

    /// Drops the changes, and what was known of the engine's content, after that was replaced.
    pub fn discard(&mut self) {
        self.undo = None;
        self.fetched = None;
        self.changes = Default::default();
        self.tombstones = RangeTombstones::default();
        self.gaps = Gaps::default();
        self.kept_values = KeptValues::default();
        self.cache.clear();
        self.forget_history();
    }
}

impl<K: Reader> Reader for Overlay<K> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.entry_in_memory(space, key, Reading::WithValue) {
            InMemory::Known(known) => Ok(known),
            InMemory::Unknown => self.fail_if_lost(space, key, self.engine.get(space, key)?),
        }
    }

    fn get_beginning(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.entry_in_memory(space, key, Reading::Head) {
            InMemory::Known(known) => Ok(known),
            InMemory::Unknown => self.fail_if_lost(space, key, self.engine.get_beginning(space, key)?),
        }
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        match self.entry_in_memory(space, key, Reading::WithValue) {
            InMemory::Known(known) => Ok(known.map(Head::from)),
            InMemory::Unknown => self.fail_if_lost(space, key, self.engine.get_head(space, key)?),
        }
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        let (span, gap_error) = self.cut_at_gap(space, span, direction);
        let changed = self.changed(space, &span, direction);
        merged(self.engine.scan(space, span, direction), changed, direction).chain(gap_error)
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        let (span, gap_error) = self.cut_at_gap(space, span, direction);
        let changed = self.changed(space, &span, direction).map(|(key, value)| (key, value.map(Head::from)));
        merged(self.engine.scan_heads(space, span, direction), changed, direction).chain(gap_error)
    }
}

impl<K> Overlay<K> {
    /// The changes of a span, in order.
    fn changed<'a>(
        &'a self,
        space: Space,
        span: &Span,
        direction: Direction,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + use<'a, K> {
        let start = Bound::Included(&span.start[..]);
        let end = span.end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]));
        // A `BTreeMap` panics on a range that ends before it starts.
        let changes = (!span.is_empty()).then(|| self.changes[space as usize].range::<[u8], _>((start, end)));
        let mut changes = changes.into_iter().flatten();
        let changed = std::iter::from_fn(move || match direction {
            Direction::Forward => changes.next(),
            Direction::Backward => changes.next_back(),
        });
        changed.map(|(key, value)| (key.clone(), value.clone()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kv::{Kv, MemoryKv};

    type Step = (u8, Option<u8>);

    fn apply(overlay: &mut Overlay<MemoryKv>, model: &mut BTreeMap<Bytes, Bytes>, steps: &[Step]) {
        for (key, value) in steps {
            let key = Bytes::copy_from_slice(&[key % 20]);
            match value {
                Some(value) => {
                    overlay.put(Space::Log, key.clone(), Bytes::copy_from_slice(&[*value]));
                    model.insert(key, Bytes::copy_from_slice(&[*value]));
                }
                None => {
                    overlay.remove(Space::Log, key.clone());
                    model.remove(&key);
                }
            }
        }
    }

    proptest! {
        /// Reads see the engine and the changes as one map. A rolled back operation leaves no
        /// trace.
        #[test]
        fn looks_like_one_map(
            flushed: Vec<Step>, kept: Vec<Step>, undone: Vec<Step>, start in 0u8..20, end in 0u8..20,
        ) {
            let mut overlay = Overlay::new(MemoryKv::new());
            let mut model = BTreeMap::new();
            apply(&mut overlay, &mut model, &flushed);
            let batch = overlay.take_batch();
            overlay.engine.write(batch).unwrap();
            apply(&mut overlay, &mut model, &kept);
            overlay.begin_with_undo_log();
            apply(&mut overlay, &mut model.clone(), &undone);
            overlay.rollback();

            let span = Span { start: Bytes::copy_from_slice(&[start]), end: Some(Bytes::copy_from_slice(&[end])) };
            let mut expected: Vec<Entry> =
                model.into_iter().filter(|(key, _)| span.contains(key)).collect();
            let scan = |direction| -> Vec<Entry> {
                overlay.scan(Space::Log, span.clone(), direction).map(Result::unwrap).collect()
            };
            prop_assert_eq!(scan(Direction::Forward), expected.clone());
            expected.reverse();
            prop_assert_eq!(scan(Direction::Backward), expected);
        }
    }
}

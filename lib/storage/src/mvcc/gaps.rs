//! Gaps: the spans of the engine in which entries may be missing, because a block was lost.
//!
//! A gap in `Current`, the space of newest versions, is what the manual calls a lost range. Gaps in
//! `Log`, `Past` and `Milestone` concern the history, and those in `LeaseKey` the keys of leases.
//!
//! An entry that is there is right, also within a gap. But a reader must not take the absence of
//! one for the truth: a read of a missing key fails there, and so does a scan that reaches a gap.
//! `Past` is the exception. Its versions are only read through pointers, whose readers notice a
//! missing one by themselves.
//!
//! Gaps are in `Meta`, so they survive a restart. While there are any, the store's state has
//! another format byte, which older programs refuse. `repair.rs` closes them.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Revision, StoreError,
    encoding::{DecodeError, Decoder, put_signed, put_span},
    record::{LoggedChange, Position, damaged},
};
use crate::kv::{Direction, Entry, Head, KvError, Reader, Space, Span};

/// The `Meta` key of the gaps.
pub(super) const GAPS_KEY: Bytes = Bytes::from_static(&[5]);
/// With this many gaps, none is divided any more, because each read compares its keys with all.
const GAPS_MAX: usize = 1_024;

/// A span of a space in which entries may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub space: Space,
    pub span: Span,
    /// It cannot be closed before the history is compacted up to this revision. This is 0, except
    /// for a gap in `Milestone` that records that lost keys were given up (`concessions.rs`).
    pub until: Revision,
}

/// The gaps of a store, by space and start; `None` if there are none. Those of one space do not
/// overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gaps(Option<Arc<Vec<Gap>>>);

impl Gaps {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Gap> {
        self.0.iter().flat_map(|gaps| gaps.iter())
    }

    pub fn of(&self, space: Space) -> impl DoubleEndedIterator<Item = &Gap> {
        self.iter().filter(move |gap| gap.space == space)
    }

    pub fn contains(&self, space: Space, key: &[u8]) -> bool {
        self.of(space).any(|gap| gap.span.contains(key))
    }

    /// Whether entries of a span may be missing.
    pub fn overlaps(&self, space: Space, span: &Span) -> bool {
        self.of(space).any(|gap| gap.span.overlaps(span))
    }

    /// Adds a gap, and merges it with those that it overlaps. All gaps of `Past` are merged into
    /// one, because they fail no read, and only tell the repair where to look.
    pub fn add(&mut self, space: Space, span: Span, until: Revision) {
        let is_merged = |gap: &Gap| gap.space == space && (space == Space::Past || gap.span.overlaps(&span));
        let (merged, mut gaps): (Vec<Gap>, Vec<Gap>) = self.iter().cloned().partition(is_merged);
        gaps.push(merged.into_iter().fold(Gap { space, span, until }, Gap::merged_with));
        self.set(gaps);
    }

    /// Whether there is room for another gap.
    pub fn may_divide(&self) -> bool {
        self.iter().count() < GAPS_MAX
    }

    /// Records that no entry of a span is missing any more. If there are too many gaps, one that
    /// this would divide stays whole.
    pub fn close(&mut self, space: Space, span: &Span) {
        let may_divide = self.may_divide();
        let mut left = Vec::new();
        for gap in self.iter() {
            let below = gap.span.part_below(span);
            let above = gap.span.part_above(span);
            let would_divide = !below.is_empty() && !above.is_empty();
            if gap.space != space || (would_divide && !may_divide) {
                left.push(gap.clone());
            } else {
                left.push(Gap { span: below, ..*gap });
                left.push(Gap { span: above, ..*gap });
            }
        }
        self.set(left);
    }

    fn set(&mut self, mut gaps: Vec<Gap>) {
        gaps.retain(|gap| !gap.span.is_empty());
        gaps.sort_by(|one, other| (one.space, &one.span.start).cmp(&(other.space, &other.span.start)));
        for (one, next) in gaps.iter().zip(gaps.iter().skip(1)) {
            let overlaps = one.space == next.space && one.span.overlaps(&next.span);
            assert!(!overlaps, "expected gaps that do not overlap, found {one:?} and {next:?}");
        }
        self.0 = (!gaps.is_empty()).then(|| Arc::new(gaps));
    }

    /// Fails if entries of a span may be missing.
    pub fn check(&self, space: Space, span: &Span) -> Result<(), KvError> {
        match self.of(space).find(|gap| gap.span.overlaps(span)) {
            Some(gap) => Err(gap.error()),
            None => Ok(()),
        }
    }

    /// Passes on the result of a read of one key, but fails if it has found nothing within a gap.
    #[inline]
    pub fn guard<T>(&self, space: Space, key: &[u8], found: Option<T>) -> Result<Option<T>, KvError> {
        if self.is_empty() || found.is_some() || space == Space::Past {
            return Ok(found);
        }
        match self.of(space).find(|gap| gap.span.contains(key)) {
            Some(gap) => Err(gap.error()),
            None => Ok(None),
        }
    }

    /// The part of a span that a scan may read, and the error with which it then ends, as an item
    /// to append to the scan. There is none if the span meets no gap.
    #[inline]
    pub fn limit<T>(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> (Span, Option<Result<T, KvError>>) {
        if self.is_empty() || space == Space::Past || span.is_empty() {
            return (span, None);
        }
        let mut met = self.of(space).filter(|gap| gap.span.overlaps(&span));
        let first = if direction == Direction::Forward { met.next() } else { met.next_back() };
        match first {
            Some(gap) => (span.scanned_until(&gap.span, direction), Some(Err(gap.error()))),
            None => (span.clone(), None),
        }
    }

    /// The entry in `Meta`; `None` if there is no gap.
    pub fn encode(&self) -> Option<Bytes> {
        let mut out = Vec::new();
        for gap in self.iter() {
            out.push(gap.space as u8);
            put_span(&mut out, &gap.span);
            put_signed(&mut out, gap.until);
        }
        (!out.is_empty()).then(|| out.into())
    }

    /// Reads the gaps of a store whose state says that it has some.
    pub fn load(reader: &impl Reader) -> Result<Self, StoreError> {
        let unknown = || damaged(Space::Meta)(DecodeError::OutOfRange { what: "the list of gaps" });
        reader.get(Space::Meta, &GAPS_KEY)?.and_then(Self::decode).ok_or_else(unknown)
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        const WHAT: &str = "a gap";
        let mut decoder = Decoder::new(bytes);
        let mut gaps = Vec::new();
        while !decoder.is_empty() {
            let space = Space::from_number(decoder.byte(WHAT).ok()?)?;
            let span = decoder.span(WHAT).ok()?;
            let until = decoder.signed(WHAT).ok()?;
            gaps.push(Gap { space, span, until });
        }
        Some(Self(Some(Arc::new(gaps))))
    }
}

impl Gap {
    /// The smallest gap that covers both, which are of one space.
    fn merged_with(self, other: Gap) -> Gap {
        let start = self.span.start.min(other.span.start);
        // If either has no end, the result has none.
        let end = self.span.end.zip(other.span.end).map(|(one, other)| one.max(other));
        Gap { space: self.space, span: Span { start, end }, until: self.until.max(other.until) }
    }

    /// Describes what may be missing, for an operator.
    pub fn describe(&self) -> String {
        let Span { start, end } = &self.span;
        match self.space {
            Space::Current => match end.as_ref().map(|end| end.escape_ascii()) {
                Some(end) => format!("the keys from \"{}\" to before \"{end}\"", start.escape_ascii()),
                None => format!("the keys from \"{}\" on", start.escape_ascii()),
            },
            Space::Log | Space::Past => {
                let Some(end) = end else { return "the history".to_owned() };
                match revision_of(end) - 1 {
                    last if last == revision_of(start) => format!("the history of revision {last}"),
                    last => format!("the history of revisions {} to {last}", revision_of(start)),
                }
            }
            Space::LeaseKey => "the keys of some leases".to_owned(),
            _ => "the history of some keys".to_owned(),
        }
    }

    /// The error of a read that needs it.
    pub fn error(&self) -> KvError {
        let cause = "some of them may be missing, and no other member has supplied them yet".to_owned();
        KvError::Damaged { what: format!("the block with {}", self.describe()), cause }
    }
}

/// The revision with which a key of `Log` or `Past` begins. The bound of a span may be shorter than
/// a revision, and is then padded with zeros.
pub(super) fn revision_of(key: &[u8]) -> Revision {
    let mut revision = [0; size_of::<Revision>()];
    let length = key.len().min(revision.len());
    revision[..length].copy_from_slice(&key[..length]);
    Revision::from_be_bytes(revision)
}

/// The keys of `Log` and `Past` from a revision up to another, exclusive.
pub(super) fn revisions(from: Revision, end: Revision) -> Span {
    LoggedChange::span(Position { main: from, sub: 0 }, end)
}

/// A reader that fails where its entries may be missing.
#[derive(Clone, Debug)]
pub(super) struct Guarded<S> {
    pub inner: S,
    pub gaps: Gaps,
}

impl<S: Reader> Reader for Guarded<S> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.gaps.guard(space, key, self.inner.get(space, key)?)
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        self.gaps.guard(space, key, self.inner.get_head(space, key)?)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        let (span, end) = self.gaps.limit(space, span, direction);
        self.inner.scan(space, span, direction).chain(end)
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        let (span, end) = self.gaps.limit(space, span, direction);
        self.inner.scan_heads(space, span, direction).chain(end)
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        let (span, end) = self.gaps.limit(space, span, Direction::Forward);
        self.inner.scan_uncached(space, span).chain(end)
    }
}

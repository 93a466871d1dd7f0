//! Answers a range in pages, so that an answer of any size takes the memory of one page.
//!
//! # How it works
//! [`View::range_total`] first returns the number of keys in the range, and whether the limit cuts
//! it. [`View::range_page`] then returns the keys in order, in pages of a given size, with the
//! cursor of the next page. All pages come from one view, so together they equal the answer of
//! [`View::range`]. Between pages only the view is held.
//!
//! # Which requests
//! Pages exist for requests that return keys in ascending order without filters: a sorted or
//! filtered answer must be computed as a whole. The keys are counted separately
//! (`range_counts.rs`).

use bytes::Bytes;

use super::{
    KeyValue, RangeRequest, RangeResponse, Revision, SortOrder, SortTarget, StoreError, View,
    range::has_filters,
    range_tombstones::LiveReader,
    record::{Version, damaged},
    versions::{as_damage, versions_at},
};
use crate::kv::{Direction, Reader, Space, Span, successor};

/// The part of an answer that concerns the whole range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeTotal {
    /// The number of keys in the range, without the limit.
    pub count: i64,
    /// Whether the limit cuts the range.
    pub more: bool,
}

/// The position in an answer where a page begins. The default is the first page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeCursor {
    /// The last key of the pages before.
    after: Option<Bytes>,
    /// The number of keys in the pages before.
    skipped: u64,
}

impl RangeCursor {
    /// The request for the keys from here on; `None` if the range has no more.
    pub fn rest_of(&self, request: &RangeRequest) -> Option<RangeRequest> {
        let Some(after) = &self.after else { return Some(request.clone()) };
        let span = Span { start: successor(after), ..request.range.span() };
        let limit = if request.limit > 0 { request.limit - self.skipped as i64 } else { 0 };
        (!span.is_empty()).then(|| RangeRequest { range: span.into(), limit, ..request.clone() })
    }

    /// Makes the page that begins here. `found` has the first keys of the answer to
    /// [`Self::rest_of`], and its `more` says whether others follow. This is for a caller that gets
    /// the keys from elsewhere than one view.
    pub fn page(&self, request: &RangeRequest, found: RangeResponse) -> RangePage {
        let RangeResponse { mut kvs, more, .. } = found;
        let left = request.limit_keys().saturating_sub(self.skipped);
        kvs.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        let skipped = self.skipped + kvs.len() as u64;
        let next = match kvs.last() {
            Some(last) if more && skipped < request.limit_keys() => {
                Some(RangeCursor { after: Some(last.key.clone()), skipped })
            }
            _ => None,
        };
        RangePage { kvs, next }
    }
}

/// Some keys of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangePage {
    /// In order; at least one unless the answer is complete.
    pub kvs: Vec<KeyValue>,
    /// `None` after the last page.
    pub next: Option<RangeCursor>,
}

impl RangeRequest {
    /// Whether it can be answered in pages.
    pub fn is_pageable(&self) -> bool {
        let ascends = self.sort_order != SortOrder::Descend && self.sort_target == SortTarget::Key;
        ascends && !has_filters(self) && !self.range.is_single()
    }

    /// The most keys in the answer. A limit of 0 or less is none.
    fn limit_keys(&self) -> u64 {
        u64::try_from(self.limit).ok().filter(|limit| *limit > 0).unwrap_or(u64::MAX)
    }
}

impl<S: Reader> View<S> {
    /// The part of the answer that is about the whole range. Fails as the whole request would.
    pub fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError> {
        let counted = RangeRequest { count_only: true, ..request.clone() };
        let count = self.range(&counted)?.count;
        let more = !request.count_only && count as u64 > request.limit_keys();
        Ok(RangeTotal { count, more })
    }

    /// The page at `cursor`, of about `bytes_max` bytes.
    ///
    /// # Panics
    /// If the request cannot be answered in pages.
    pub fn range_page(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError> {
        assert!(request.is_pageable(), "expected a request that can be answered in pages, found {request:?}");
        let window = self.window();
        let revision = window.resolve(request.revision)?;
        let mut span = request.range.span();
        if let Some(after) = &cursor.after {
            span.start = successor(after);
        }
        if span.is_empty() || request.count_only {
            return Ok(RangePage { kvs: Vec::new(), next: None });
        }

        let old = (revision < window.newest).then_some(revision);
        let page = if request.needs_values() {
            read_page(&self.live(), span, old, request, cursor, bytes_max)
        } else {
            self.live().without_values(|live| read_page(live, span, old, request, cursor, bytes_max))
        };
        page.map_err(|error| as_damage(error, &self.snapshot.gaps))
    }
}

/// Reads a page at the revision `old`, or at the newest one if that is `None`.
fn read_page<R: Reader>(
    live: &LiveReader<'_, R>,
    span: Span,
    old: Option<Revision>,
    request: &RangeRequest,
    cursor: &RangeCursor,
    bytes_max: usize,
) -> Result<RangePage, StoreError> {
    match old {
        Some(revision) => {
            fill_page(versions_at(live, &span, revision, Direction::Forward), request, cursor, bytes_max)
        }
        None => fill_page(newest(live, span, cursor), request, cursor, bytes_max),
    }
}

/// The newest versions of the keys of `span`, in order.
fn newest<R: Reader>(
    reader: &R,
    span: Span,
    cursor: &RangeCursor,
) -> impl Iterator<Item = Result<(Bytes, Version), StoreError>> {
    // Clients often request the first page only, and repeat that request: the engine may cache what
    // its scan reads, but not what further pages read.
    let is_first = cursor.after.is_none();
    // Exactly one of the two scans runs. They have different types.
    let first = is_first.then(|| reader.scan(Space::Current, span.clone(), Direction::Forward));
    let further = (!is_first).then(|| reader.scan_uncached(Space::Current, span));
    first.into_iter().flatten().chain(further.into_iter().flatten()).map(|entry| {
        let (key, value) = entry?;
        Ok((key, Version::decode_current(value).map_err(damaged(Space::Current))?))
    })
}

/// Takes keys from `found` until the page is full, the request's limit is reached, or none is left.
fn fill_page(
    mut found: impl Iterator<Item = Result<(Bytes, Version), StoreError>>,
    request: &RangeRequest,
    cursor: &RangeCursor,
    bytes_max: usize,
) -> Result<RangePage, StoreError> {
    let mut kvs = Vec::new();
    let mut bytes = 0;
    let left = request.limit_keys().saturating_sub(cursor.skipped);
    while (kvs.len() as u64) < left {
        if bytes >= bytes_max.max(1) {
            let after = kvs.last().map(|last: &KeyValue| last.key.clone());
            let next = RangeCursor { after, skipped: cursor.skipped + kvs.len() as u64 };
            return Ok(RangePage { kvs, next: Some(next) });
        }
        let Some((key, version)) = found.next().transpose()? else { break };
        let mut kv = version.into_key_value(key);
        if request.keys_only {
            kv.value = Bytes::new();
        }
        bytes += kv.key.len() + kv.value.len() + KeyValue::OWN_BYTES;
        kvs.push(kv);
    }
    Ok(RangePage { kvs, next: None })
}

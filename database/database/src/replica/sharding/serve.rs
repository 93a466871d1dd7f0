//! Reads the pages that other members ask for, from keys that this member holds.
//!
//! A *page* is a part of a span's keys, or of their history, whose size is bounded. The branches
//! for a `ShardFlaw` are planted bugs.

use bytes::Bytes;
use synod_storage::kv::{Kv, Span, successor};
use synod_storage::mvcc::{
    CopyCursor, KeyValue, LeaseId, RangeCursor, RangeRequest, RangeResponse, Revision, SortOrder, StoreError,
};

use crate::ShardFlaw;
use crate::replica::failure::{expect_engine, unless_damaged};
use crate::replica::state::State;
use crate::shard_map::messages::{EventsRequest, PageRequest, Response, bytes_of};

/// The most keys in a page that is read backward. Their size is known only afterwards.
const BACKWARD_KEYS_MAX: u64 = 64;
/// For one narrowed page, at most the bytes of this many usual pages are read.
const NARROWED_PAGES_MAX: usize = 4;

/// The first or the last keys of a span.
pub(super) fn page<K: Kv>(state: &State<K>, mut asked: PageRequest, bytes_max: usize) -> Response {
    if state.has(ShardFlaw::ReadSkipsReplica) {
        asked.revision = asked.revision.min(state.store.revision());
    }
    read_page(state, asked, bytes_max).map_or_else(refusal, Response::Page)
}

/// A *narrowed* page: those of the first keys of a range that can still be in the answer, after the
/// request's filters, order and limit. With `counts`, it has the count of the whole range.
///
/// It reads usual pages one after the other, and narrows all keys so far after each. The response
/// names the last key that was read if more follow, because that key may not be in the page.
pub(super) fn narrowed<K: Kv>(
    state: &State<K>,
    request: &RangeRequest,
    counts: bool,
    bytes_max: usize,
) -> Response {
    let part_request = request.for_part();
    let mut asked = PageRequest {
        span: request.range.span(),
        revision: request.revision,
        limit: u64::MAX,
        keys_only: part_request.keys_only,
        backward: false,
        counts,
    };
    let mut found = RangeResponse::default();
    let mut bytes_left = state.config.sharding.page_bytes.saturating_mul(NARROWED_PAGES_MAX);
    loop {
        let page = match read_page(state, asked.clone(), bytes_max) {
            Ok(page) => page,
            Err(error) => return refusal(error),
        };
        let last_read = if page.more { page.kvs.last().map(|kv| kv.key.clone()) } else { None };
        bytes_left = bytes_left.saturating_sub(page.kvs.iter().map(bytes_of).sum());

        // The first page has the count of the whole range.
        let count = if asked.counts { page.count } else { found.count };
        asked.counts = false;
        found.kvs.extend(page.kvs);
        found = part_request.answer_from(found.kvs, count);

        // Further keys are read while the narrowed page is less than half full.
        let reads_on = bytes_left > 0 && found.kvs.iter().map(bytes_of).sum::<usize>() < bytes_max / 2;
        match last_read {
            Some(key) if reads_on => asked.span.start = successor(&key),
            last => return Response::Narrowed { page: found, last },
        }
    }
}

/// The first keys of a lease in a span.
pub(super) fn lease_keys<K: Kv>(state: &State<K>, lease: LeaseId, span: &Span, bytes_max: usize) -> Response {
    let Ok(keys) = unless_damaged(state.store.lease_keys(lease)) else { return Response::Lacking };
    let keys = keys.into_iter().filter(|key| span.contains(key));
    let mut kvs = keys.map(|key: Bytes| KeyValue { key, lease, ..KeyValue::default() }).collect();
    let more = truncate_to_bytes(&mut kvs, bytes_max);
    Response::Page(RangeResponse { kvs, more, count: 0 })
}

/// A page of history, for watches.
pub(super) fn events<K: Kv>(state: &mut State<K>, request: &EventsRequest, page_bytes: usize) -> Response {
    let EventsRequest { spans, from, to, prev_kv, bytes_max } = request;
    let bytes_max = (*bytes_max).min(page_bytes as u64) as usize;
    match state.store.event_page(spans.spans(), from, *to, *prev_kv, bytes_max) {
        Ok(page) => Response::Events(page),
        Err(error) => refusal(error),
    }
}

/// The next page of a copy of `span`, from `cursor` on. It has only the keys of `parts`, with their
/// history up to the revision `until`. The receiver keeps the cursor, so any replica can give the
/// next page.
pub(super) fn copy<K: Kv>(
    state: &State<K>,
    span: &Span,
    parts: &[Span],
    cursor: &CopyCursor,
    until: Revision,
    bytes_max: usize,
) -> Response {
    let until = if state.has(ShardFlaw::CopyTooNew) { state.store.revision() } else { until };
    state.store.view().copy_part(span, parts, cursor, until, bytes_max).map_or_else(refusal, Response::Copy)
}

/// The response after an error of the store. A fatal error other than damage ends the member.
fn refusal(error: StoreError) -> Response {
    match error {
        StoreError::Compacted { compacted, .. } => Response::Compacted(compacted),
        error if error.is_fatal() && !error.is_damage() => expect_engine(Err(error)),
        _ => Response::Lacking,
    }
}

fn read_page<K: Kv>(
    state: &State<K>,
    asked: PageRequest,
    bytes_max: usize,
) -> Result<RangeResponse, StoreError> {
    let PageRequest { span, revision, limit, keys_only, backward, counts } = asked;
    let view = state.store.view().with_count_cache(state.holdings.counts.clone());
    let mut request = RangeRequest { range: span.into(), revision, keys_only, ..RangeRequest::default() };
    // The limit 0 asks only for the count. Neither that nor a single key needs pages.
    if limit == 0 || request.range.is_single() {
        return view.range(&RangeRequest { count_only: limit == 0, ..request });
    }

    if backward {
        request.limit = limit.min(BACKWARD_KEYS_MAX) as i64;
        request.sort_order = SortOrder::Descend;
        let mut page = view.range(&request)?;
        page.more |= truncate_to_bytes(&mut page.kvs, bytes_max);
        return Ok(page);
    }

    // `u64::MAX` stands for all keys, for which a range request has the limit 0.
    request.limit = i64::try_from(limit).unwrap_or(0);
    let page = view.range_page(&request, &RangeCursor::default(), bytes_max)?;
    let is_whole = page.next.is_none() && (page.kvs.len() as u64) < limit;
    let count = if counts && !is_whole { view.range_total(&request)?.count } else { page.kvs.len() as i64 };
    Ok(RangeResponse { kvs: page.kvs, more: !is_whole, count })
}

/// Drops the keys after the first that reaches `bytes_max`. Returns whether there were any.
fn truncate_to_bytes(kvs: &mut Vec<KeyValue>, bytes_max: usize) -> bool {
    let mut bytes = 0;
    let mut kept = 0;
    for kv in kvs.iter() {
        kept += 1;
        bytes += bytes_of(kv);
        if bytes >= bytes_max {
            break;
        }
    }
    let has_more = kept < kvs.len();
    kvs.truncate(kept);
    has_more
}

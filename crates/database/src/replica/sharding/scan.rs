//! Reads one range from the replicas of its shards, in pages.
//!
//! A replica only ever returns a bounded page in the order of keys. The reader filters and sorts.
//! A range with a limit is read shard after shard, and the shards beyond the limit are only
//! counted.

use bytes::Bytes;
use synod_storage::kv::{Kv, Span, successor};
use synod_storage::mvcc::{
    KeyValue, LeaseId, RangeCursor, RangeRequest, RangeResponse, Revision, SortOrder, StoreError,
};

use super::ShardFlaw;
use super::messages::{PageRequest, Request, Response};
use crate::Replica;
use crate::replica::expect_engine;
use crate::shard_map::ShardMap;

/// The most pages of one scan that are requested at a time.
const PAGES_AT_ONCE_MAX: usize = 8;
/// The most keys in a page that is read backward. Their size is known only afterwards.
const BACKWARD_KEYS_MAX: u64 = 64;

/// The progress of reading a range, or the keys of a lease.
pub(super) struct Scan {
    pub request: RangeRequest,
    /// Read only the keys of this lease, without their versions.
    pub lease: Option<LeaseId>,
    /// In the order of reading, until one has to be divided again.
    parts: Vec<ScanPart>,
    kvs: Vec<KeyValue>,
    count: i64,
    /// The bytes after which the scan ends, if it reads one page only.
    bytes_left: Option<usize>,
}

struct ScanPart {
    /// The keys that are still to be read.
    span: Span,
    is_counted: bool,
    state: PartState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PartState {
    Ready,
    Asked,
    Failed,
    Done,
}

impl Scan {
    pub fn new(request: RangeRequest, lease: Option<LeaseId>, map: &ShardMap) -> Scan {
        Scan::of(&request.range.span(), request, lease, map)
    }

    /// Reads the first keys of a span until it has `bytes`, and counts nothing.
    pub fn page(span: &Span, request: RangeRequest, bytes: usize, map: &ShardMap) -> Scan {
        let mut scan = Scan { bytes_left: Some(bytes), ..Scan::of(span, request, None, map) };
        scan.parts.iter_mut().for_each(|part| part.is_counted = true);
        scan
    }

    fn of(span: &Span, request: RangeRequest, lease: Option<LeaseId>, map: &ShardMap) -> Scan {
        let part = |rank| ScanPart {
            span: span.intersection(&map.span(rank)),
            is_counted: false,
            state: PartState::Ready,
        };
        let mut parts: Vec<ScanPart> = map.ranks(span).map(part).collect();
        if request.is_backward() {
            parts.reverse();
        }
        Scan { request, lease, parts, kvs: Vec::new(), count: 0, bytes_left: None }
    }

    pub fn is_done(&self) -> bool {
        self.is_full() || self.parts.iter().all(|part| part.state == PartState::Done)
    }

    /// Whether it reads one page only, and has it.
    fn is_full(&self) -> bool {
        self.bytes_left.is_some_and(|left| left == 0 || self.needed() == Some(0))
    }

    /// The keys that are still needed; `None` for all.
    fn needed(&self) -> Option<u64> {
        if self.request.count_only {
            return Some(0);
        }
        let limit = u64::try_from(self.request.limit)
            .ok()
            .filter(|limit| *limit > 0 && self.request.stops_at_limit());
        limit.map(|limit| (limit + 1).saturating_sub(self.kvs.len() as u64))
    }

    /// The requests to send now, each with its part and the rank of its shard.
    pub fn requests(&mut self, revision: Revision, map: &ShardMap) -> Vec<(usize, usize, Request)> {
        let needed = self.needed();
        let is_in_order = self.bytes_left.is_some() || needed.is_some_and(|needed| needed > 0);
        let mut room = if is_in_order { usize::from(!self.is_full()) } else { PAGES_AT_ONCE_MAX };
        let mut requests = Vec::new();
        for (number, part) in
            self.parts.iter_mut().enumerate().filter(|(_, part)| part.state != PartState::Done)
        {
            if room == 0 {
                break;
            }
            room -= 1;
            if part.state != PartState::Ready {
                continue;
            }
            part.state = PartState::Asked;
            let span = part.span.clone();
            let request = match self.lease {
                Some(lease) => Request::LeaseKeys { lease, span },
                None => Request::Page(PageRequest {
                    span,
                    revision: if self.request.revision > 0 { self.request.revision } else { revision },
                    limit: needed.unwrap_or(u64::MAX),
                    keys_only: self.request.for_part().keys_only,
                    backward: self.request.is_backward(),
                    counts: !part.is_counted,
                }),
            };
            requests.push((number, map.rank(&part.span.start), request));
        }
        requests
    }

    /// Takes the answer for a part; `None` if its replicas have failed.
    pub fn take(&mut self, number: usize, page: Option<RangeResponse>) {
        let part = &mut self.parts[number];
        let Some(mut page) = page else { return part.state = PartState::Failed };
        if !std::mem::replace(&mut part.is_counted, true) {
            self.count = self.count.saturating_add(page.count);
        }
        let last = page.kvs.last().filter(|_| page.more).map(|kv| kv.key.clone());
        if let Some(left) = &mut self.bytes_left {
            *left = if page.more { 0 } else { left.saturating_sub(page.kvs.iter().map(bytes_of).sum()) };
        }
        self.kvs.append(&mut page.kvs);
        if self.request.limit > 0 && !self.request.stops_at_limit() {
            self.kvs = self.request.for_part().answer_from(std::mem::take(&mut self.kvs), 0).kvs;
        }
        let last = last.filter(|_| self.needed() != Some(0));
        let part = &mut self.parts[number];
        part.state = if last.is_some() { PartState::Ready } else { PartState::Done };
        match last {
            Some(last) if self.request.is_backward() => part.span.end = Some(last),
            Some(last) => part.span.start = successor(&last),
            None => {}
        }
    }

    /// Makes failed parts ready again. Returns `false` if one of them lies in several shards by
    /// now, so that the scan has to begin anew.
    pub fn retry(&mut self, map: &ShardMap) -> bool {
        self.parts.iter_mut().filter(|part| part.state == PartState::Failed).all(|part| {
            part.state = PartState::Ready;
            map.ranks(&part.span).len() <= 1
        })
    }

    /// The keys that were read, as the result of a step.
    pub fn into_result(mut self) -> RangeResponse {
        self.kvs.sort_by(|a, b| a.key.cmp(&b.key));
        RangeResponse { more: self.is_full(), kvs: self.kvs, count: self.count }
    }
}

impl<K: Kv> Replica<K> {
    pub(super) fn serve_page(&self, mut asked: PageRequest, bytes_max: usize) -> Response {
        if self.sharding.has(ShardFlaw::ReadSkipsReplica) {
            asked.revision = asked.revision.min(self.store.revision());
        }
        if !self.held_keys().covers(&asked.span) {
            return Response::Lacking;
        }
        match self.read_page(asked, bytes_max) {
            Ok(page) => Response::Page(page),
            Err(StoreError::Compacted { compacted, .. }) => Response::Compacted(compacted),
            Err(error) if error.is_fatal() => expect_engine(Err(error)),
            Err(_) => Response::Lacking,
        }
    }

    fn read_page(&self, asked: PageRequest, bytes_max: usize) -> Result<RangeResponse, StoreError> {
        let PageRequest { span, revision, limit, keys_only, backward, counts } = asked;
        let view = self.store.view().with_count_cache(self.sharding.holdings.counts.clone());
        let mut request = RangeRequest { range: span.into(), revision, keys_only, ..RangeRequest::default() };
        if limit == 0 || request.range.is_single() {
            return view.range(&RangeRequest { count_only: limit == 0, ..request });
        }
        if backward {
            (request.limit, request.sort_order) = (limit.min(BACKWARD_KEYS_MAX) as i64, SortOrder::Descend);
            let mut page = view.range(&request)?;
            page.more |= cut(&mut page.kvs, bytes_max);
            return Ok(page);
        }
        request.limit = i64::try_from(limit).unwrap_or(0);
        let page = view.range_page(&request, &RangeCursor::default(), bytes_max)?;
        let is_whole = page.next.is_none() && (page.kvs.len() as u64) < limit;
        let count =
            if counts && !is_whole { view.range_total(&request)?.count } else { page.kvs.len() as i64 };
        Ok(RangeResponse { kvs: page.kvs, more: !is_whole, count })
    }

    pub(super) fn serve_lease_keys(&self, lease: LeaseId, span: &Span, bytes_max: usize) -> Response {
        if !self.held_keys().covers(span) {
            return Response::Lacking;
        }
        let keys = expect_engine(self.store.lease_keys(lease)).into_iter().filter(|key| span.contains(key));
        let mut kvs = keys.map(|key: Bytes| KeyValue { key, lease, ..KeyValue::default() }).collect();
        let more = cut(&mut kvs, bytes_max);
        Response::Page(RangeResponse { kvs, more, count: 0 })
    }
}

/// Drops the keys after the first that reaches `bytes_max`. Returns whether there were any.
fn cut(kvs: &mut Vec<KeyValue>, bytes_max: usize) -> bool {
    let mut bytes = 0;
    let is_full = |kv: &KeyValue| {
        bytes += bytes_of(kv);
        bytes >= bytes_max
    };
    let kept = kvs.iter().position(is_full).map_or(kvs.len(), |last| last + 1);
    kvs.drain(kept..).len() > 0
}

pub(super) fn bytes_of(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + size_of::<KeyValue>()
}

//! Reads one range from the replicas of its shards, in pages.
//!
//! A replica only ever reads a bounded page in the order of keys. It leaves out the keys that the
//! filters, the order and the limit rule out, and the reader does the same over all pages. A range
//! with only a limit is read shard after shard, and the shards beyond the limit are only counted.
//!
//! A scan has one *part* for each shard, and reads each part page by page. A part goes from `Ready`
//! to `Asked`, and its answer makes it `Ready` for the next page, `Done` or `Failed`. The first
//! page of a part also brings the count of all its keys. The *rank* of a shard is its place in the
//! map, in the order of keys.
//!
//! `Scan::page` is a special scan for a caller that itself wants only one page. It ends when that
//! page is *full*, even if some parts are not done.

use bytes::Bytes;
use synod_storage::kv::{Span, successor};
use synod_storage::mvcc::{KeyValue, LeaseId, RangeRequest, RangeResponse, Revision};

use crate::shard_map::ShardMap;
use crate::shard_map::messages::{PageRequest, Request, bytes_of};

/// The most pages of one scan that are requested at a time.
const PAGES_AT_ONCE_MAX: usize = 8;

/// The progress of reading a range, or the keys of a lease.
pub(super) struct Scan {
    pub request: RangeRequest,
    /// Read only the keys of this lease, without their versions.
    pub lease: Option<LeaseId>,
    /// One for each shard that the range touched when the scan began, in the order of reading.
    parts: Vec<ScanPart>,
    /// The keys that have been read and may be in the answer.
    kvs: Vec<KeyValue>,
    /// The number of all keys of the parts that have been counted.
    count: i64,
    /// For a scan of one page ([`Scan::page`]), the bytes that the page still has room for.
    bytes_left: Option<usize>,
}

struct ScanPart {
    /// The keys that are still to be read.
    span: Span,
    /// Whether its keys are in the scan's count, or need no count.
    is_counted: bool,
    state: PartState,
}

/// The request for the next page of a part.
pub(super) struct PartRequest {
    /// The place of the part in its scan.
    pub part: usize,
    /// The rank of the shard whose replicas are asked.
    pub rank: usize,
    pub request: Request,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
        // Parts that seem to be counted are not asked for a count.
        for part in &mut scan.parts {
            part.is_counted = true;
        }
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

    /// The number of keys that are still needed; `None` if all keys have to be read. With 0, the
    /// remaining parts are asked only for their counts.
    fn needed(&self) -> Option<u64> {
        if self.request.count_only {
            return Some(0);
        }
        if self.request.limit <= 0 || !self.request.stops_at_limit() {
            return None;
        }
        // One further key shows whether there are more.
        let wanted = self.request.limit.unsigned_abs() + 1;
        Some(wanted.saturating_sub(self.kvs.len() as u64))
    }

    /// How many of the first unfinished parts may have a request under way.
    fn pages_at_once(&self) -> usize {
        if self.is_full() {
            return 0;
        }
        // Until a limit of bytes or keys is reached, each page decides how much is needed of the
        // next one.
        let is_filling_limit = self.bytes_left.is_some() || self.needed().is_some_and(|needed| needed > 0);
        if is_filling_limit { 1 } else { PAGES_AT_ONCE_MAX }
    }

    /// The ranks of the shards that it still waits for.
    pub fn open_ranks(&self, map: &ShardMap) -> impl Iterator<Item = usize> {
        self.parts.iter().filter(|part| part.state != PartState::Done).map(|part| map.rank(&part.span.start))
    }

    /// The requests to send now. They read at `revision`, unless the scan's request names its own.
    /// `can_narrow` says whether the replicas of the shard with a rank know [`Request::Narrowed`].
    pub fn requests(
        &mut self,
        revision: Revision,
        map: &ShardMap,
        can_narrow: impl Fn(usize) -> bool,
    ) -> Vec<PartRequest> {
        let revision = if self.request.revision > 0 { self.request.revision } else { revision };
        let needed = self.needed();
        // With filters, or an order other than by key, any key may belong to the answer. The
        // replicas then narrow their pages down, so that fewer keys are sent.
        let narrows = needed.is_none() && !self.request.stops_at_limit();
        let pages_at_once = self.pages_at_once();

        let mut requests = Vec::new();
        let open = self.parts.iter_mut().enumerate().filter(|(_, part)| part.state != PartState::Done);
        for (number, part) in open.take(pages_at_once) {
            if part.state != PartState::Ready {
                continue;
            }
            part.state = PartState::Asked;
            let span = part.span.clone();
            let rank = map.rank(&span.start);
            let request = match self.lease {
                Some(lease) => Request::LeaseKeys { lease, span },
                None if narrows && can_narrow(rank) => Request::Narrowed {
                    request: RangeRequest { range: span.into(), revision, ..self.request.clone() },
                    counts: !part.is_counted,
                },
                None => Request::Page(PageRequest {
                    span,
                    revision,
                    limit: needed.unwrap_or(u64::MAX),
                    keys_only: self.request.for_part().keys_only,
                    backward: self.request.is_backward(),
                    counts: !part.is_counted,
                }),
            };
            requests.push(PartRequest { part: number, rank, request });
        }
        requests
    }

    /// Takes the answer for a part; `None` if its replicas have failed.
    pub fn take(&mut self, number: usize, page: Option<RangeResponse>) {
        let last = page.as_ref().filter(|page| page.more).and_then(|page| page.kvs.last());
        let last = last.map(|kv| kv.key.clone());
        self.take_up_to(number, page, last, self.request.is_backward());
    }

    /// Takes the answer for a part that was read forward, up to `last` if more keys follow.
    pub fn take_narrowed(&mut self, number: usize, page: RangeResponse, last: Option<Bytes>) {
        let is_backward = false;
        self.take_up_to(number, Some(page), last, is_backward);
    }

    /// `last` is the key after which the part goes on, or `None` if it has no more keys.
    fn take_up_to(
        &mut self,
        number: usize,
        page: Option<RangeResponse>,
        last: Option<Bytes>,
        is_backward: bool,
    ) {
        let part = &mut self.parts[number];
        assert!(
            part.state == PartState::Asked,
            "expected a page for a part that was asked for, found {:?}",
            part.state
        );
        let Some(mut page) = page else {
            part.state = PartState::Failed;
            return;
        };

        if !part.is_counted {
            part.is_counted = true;
            self.count = self.count.saturating_add(page.count);
        }
        if let Some(left) = &mut self.bytes_left {
            // If the part has more keys, the page must end here, or it would skip them.
            *left = if page.more { 0 } else { left.saturating_sub(page.kvs.iter().map(bytes_of).sum()) };
        }
        self.kvs.append(&mut page.kvs);
        if self.request.limit > 0 && !self.request.stops_at_limit() {
            // All keys have to be read, but only those that can still be in the answer are kept.
            let candidates = std::mem::take(&mut self.kvs);
            self.kvs = self.request.for_part().answer_from(candidates, 0).kvs;
        }

        let needs_more = self.needed() != Some(0);
        let part = &mut self.parts[number];
        if needs_more && let Some(last) = last {
            part.state = PartState::Ready;
            if is_backward {
                part.span.end = Some(last);
            } else {
                part.span.start = successor(&last);
            }
        } else {
            part.state = PartState::Done;
        }
    }

    /// Makes failed parts ready again. Returns `false` if one of them lies in several shards by
    /// now, so that the scan has to begin anew.
    pub fn retry(&mut self, map: &ShardMap) -> bool {
        for part in self.parts.iter_mut().filter(|part| part.state == PartState::Failed) {
            part.state = PartState::Ready;
            if map.ranks(&part.span).len() > 1 {
                return false;
            }
        }
        true
    }

    /// The keys that were read, in ascending order whatever the request's order, and their count.
    pub fn into_result(mut self) -> RangeResponse {
        assert!(self.is_done(), "expected a scan that has all its pages, found one that lacks some");
        self.kvs.sort_by(|a, b| a.key.cmp(&b.key));
        RangeResponse { more: self.is_full(), kvs: self.kvs, count: self.count }
    }
}

//! Copies the shards that this member shall hold and lacks, page by page.
//!
//! Each page is requested up to this member's own revision, so a copy is never newer than its
//! place in the log. While changes go on, a copy always ends a little behind. So once it is that
//! near, the member *pauses*: it applies no entries until the last pages have come. Then it holds
//! the shard, and applies the queued entries to it as well.
//!
//! Until then the shard consists of *partial spans*, each with a cursor that says how far it has
//! been copied. A new replica and a member that catches up after a snapshot differ only in their
//! first cursor. If no replica has the changes since that cursor any more, the span is cleared and
//! copied anew.
//!
//! Each copy has at most one open request for a page. `Copies::advance` begins copies, sends these
//! requests and finishes the copies that are complete. `Copies::take_page` stores the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, Output};
use synod_raft::Entry;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, Revision};

use super::calls::{Calls, Owner};
use super::upkeep::persist_holdings;
use crate::node::Node;
use crate::replica::base::Base;
use crate::replica::failure::expect_engine;
use crate::replica::state::{DropProof, State};
use crate::shard_map::messages::{Request, Response};
use crate::shard_map::{CopyProgress, SpanSet};
use crate::{ShardFlaw, ShardingConfig};

/// The most shards that a member copies at a time.
const COPIES_MAX: usize = 2;
/// A pause ends when this number of entries is queued.
const PAUSED_ENTRIES_MAX: usize = 65_536;
/// A pause lasts for at most the timeout of a call, and after failed ones up to this multiple.
const PAUSE_TIMEOUTS_MAX: u32 = 4;
/// Copies wait for the engine when this multiple of `persist_bytes` is not durable.
const UNPERSISTED_FACTOR_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Copies {
    /// The number of the newest copy.
    last_number: u64,
    /// The copies that are under way, by their numbers.
    open: BTreeMap<u64, ShardCopy>,
    /// Whether the map has been searched for shards to copy since the last event that could allow
    /// another one. This saves a walk over the map at every message.
    has_searched_map: bool,
    /// The bytes that have arrived and are not paid for yet. Each tick pays off as many as the
    /// limit on the rate allows, and requests wait while a tick's worth is left.
    debt: u64,
    pause: Option<Pause>,
    /// Whether the driver has stopped the requests for pages.
    pub is_suspended: bool,
}

struct ShardCopy {
    span: Span,
    progress: CopyProgress,
    /// The member that gives the pages, for as long as it answers.
    source: Option<NodeId>,
    /// The members that have failed since the last page.
    failed_sources: BTreeMap<NodeId, SourceFailure>,
    asked_page: Option<AskedPage>,
    /// The first keys of the partial spans that are near their end: their last page has reached the
    /// revision that was requested.
    spans_near_end: BTreeSet<Bytes>,
    /// The length of its last pause, in timeouts of a call.
    pause_timeouts: u32,
    /// Whether the next request has to wait for a tick.
    awaits_tick: bool,
}

/// Whether a member that has failed to give a page may still give it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceFailure {
    MayPass,
    /// The member has compacted the history, or its page did not fit.
    Permanent,
}

/// The open request of a copy.
struct AskedPage {
    /// A partial span of the shard.
    span: Span,
    cursor: CopyCursor,
    /// This member's revision at the time of the request.
    until: Revision,
}

struct Pause {
    /// The number of the copy whose last pages are awaited.
    copy: u64,
    deadline: Duration,
    /// The committed entries that wait for the end of the pause.
    entries: Vec<Entry>,
}

impl Copies {
    /// The shards that this member is copying now.
    pub fn progress(&self) -> Vec<CopyProgress> {
        self.open.values().map(|copy| copy.progress.clone()).collect()
    }

    /// Queues committed entries during a pause. Otherwise it returns them, to be applied.
    pub fn queue_during_pause(&mut self, entries: Vec<Entry>) -> Option<Vec<Entry>> {
        let Some(pause) = &mut self.pause else { return Some(entries) };
        pause.entries.extend(entries);
        None
    }

    /// Ends the pause, if there is one, and returns the entries that it has queued.
    pub fn end_pause(&mut self) -> Option<Vec<Entry>> {
        let pause = self.pause.take()?;
        // The queued entries may raise this member's revision. A copy that is still open then has
        // to come near the new revision before it may pause again.
        if let Some(copy) = self.open.get_mut(&pause.copy) {
            copy.spans_near_end.clear();
        }
        Some(pause.entries)
    }

    /// Ends the copies that the map does not ask for. A split or merged shard continues from its
    /// cursors as a new copy.
    pub fn review<K: Kv>(&mut self, State { map, config, .. }: &State<K>) {
        self.has_searched_map = false;
        self.open.retain(|_, copy| {
            let rank = map.rank(&copy.span.start);
            map.span(rank) == copy.span && map.shards[rank].names(config.me)
        });
    }

    /// Ends the copies of keys that were given up.
    pub fn abandon(&mut self, span: &Span) {
        self.open.retain(|_, copy| !copy.span.overlaps(span));
    }

    /// Whether all copies that can begin now have begun.
    pub fn has_searched_map(&self) -> bool {
        self.has_searched_map
    }

    /// Requests the next pages, and makes the member hold the shards that are complete. It stops
    /// early and returns `true` if the pause has to end.
    pub fn advance<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) -> bool {
        loop {
            self.begin_copies(base, calls);
            let numbers: Vec<u64> = self.open.keys().copied().collect();
            for number in numbers {
                self.advance_copy(base, calls, number, out);
            }
            if self.must_end_pause(base.state.now) {
                return true;
            }
            // A copy that has ended has reset this flag, because another one may take its place.
            if self.has_searched_map {
                return false;
            }
        }
    }

    /// A pause ends when its copy is over or has to wait, or when it has lasted too long.
    fn must_end_pause(&self, now: Duration) -> bool {
        let Some(pause) = &self.pause else { return false };
        self.open.get(&pause.copy).is_none_or(|copy| copy.awaits_tick)
            || pause.deadline < now
            || pause.entries.len() >= PAUSED_ENTRIES_MAX
    }

    pub(super) fn tick(&mut self, config: &ShardingConfig) {
        self.debt = self.debt.saturating_sub(config.copy_bytes_per_tick());
        for copy in self.open.values_mut() {
            copy.awaits_tick = false;
        }
        self.has_searched_map = false;
    }

    /// Stores the page that has come for the copy with this `number`, or notes its source's
    /// failure. A stored page adds to the `debt`, wakes the sweep, and may begin to make the store
    /// durable.
    pub(super) fn take_page<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        number: u64,
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        let Some(copy) = self.open.get_mut(&number) else { return };
        let (Some(AskedPage { span, cursor, until }), Some(source)) = (copy.asked_page.take(), copy.source)
        else {
            panic!("expected a page that was asked for, found another one of {:?}", copy.span)
        };
        let state = &mut base.state;
        let Some(Response::Copy(page)) = response else {
            let failure = match response {
                Some(Response::Compacted(_)) => SourceFailure::Permanent,
                _ => SourceFailure::MayPass,
            };
            copy.failed_sources.insert(source, failure);
            return;
        };

        let revision = state.store.revision();
        let next = match state.store.import_page(&span, &cursor, &page) {
            // The page is asked for again after the repair.
            Err(error) if error.is_damage() => {
                copy.awaits_tick = true;
                return;
            }
            // If no source has a page that fits, the earlier pages are at fault.
            Err(error) if !error.is_fatal() => {
                copy.failed_sources.insert(source, SourceFailure::Permanent);
                return;
            }
            next => expect_engine(next),
        };
        let found = state.store.revision();
        assert!(found == revision, "expected a copied page to keep the revision {revision}, found {found}");

        copy.failed_sources.clear();
        if next.complete_up_to().is_some_and(|up_to| up_to >= until) {
            copy.spans_near_end.insert(span.start.clone());
        } else {
            // Without progress, the source has yet to expand a range tombstone.
            copy.awaits_tick = next == cursor;
        }

        copy.progress.bytes += page.len() as u64;
        self.debt += page.len() as u64;
        state.tally.copied_bytes += page.len() as u64;
        base.persistence.bytes += page.len();

        state.holdings.set_partial(&mut state.store, span, next);
        expect_engine(state.store.flush());
        state.compacting = true;
        persist_holdings(base, out);
    }

    pub(super) fn take_size(&mut self, number: u64, response: Option<Response>) {
        if let Some(copy) = self.open.get_mut(&number)
            && let Some(Response::CopySize(bytes)) = response
        {
            copy.progress.expected_bytes = bytes;
        }
    }

    /// Begins to copy further shards. Those that count on this member as a replica come first.
    fn begin_copies<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls) {
        if self.has_searched_map {
            return;
        }
        self.has_searched_map = true;

        let State { map, holdings, .. } = &base.state;
        let me = base.state.config.me;
        let is_lacked = |span: &Span| {
            !holdings.held().covers(span)
                && !holdings.is_dropped(span)
                && self.open.values().all(|copy| copy.span != *span)
        };
        let mut lacked: Vec<_> =
            map.iter().filter(|(span, shard)| shard.names(me) && is_lacked(span)).collect();
        // `false` sorts first.
        lacked.sort_by_key(|(_, shard)| !shard.replicas.contains(&me));

        let spans = lacked.into_iter().map(|(span, _)| span).filter(|span| !sources(base, span).is_empty());
        let chosen: Vec<Span> = spans.take(COPIES_MAX - self.open.len()).collect();
        for span in chosen {
            self.begin_copy(base, calls, span);
        }
    }

    fn begin_copy<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, span: Span) {
        if let Some(other) = self.open.values().find(|copy| copy.span.overlaps(&span)) {
            panic!("expected one copy of {span:?} at a time, found another of {:?}", other.span);
        }

        // The keys of which the store has nothing are copied from their oldest versions on.
        let State { store, holdings, .. } = &mut base.state;
        let parts = holdings.partial_in(&span);
        // The store has had some of these keys completely, and lacks only their later changes.
        let is_catching_up = parts.iter().any(|(_, cursor)| cursor.complete_up_to().is_some());
        let partial: SpanSet = parts.into_iter().map(|(part, _)| part).collect();
        let absent = SpanSet::from_iter([span.clone()]).without(&partial);
        for part in absent.spans() {
            holdings.set_partial(store, part.clone(), CopyCursor::new(store.compacted()));
        }

        self.last_number += 1;
        if !is_catching_up {
            let state = &base.state;
            let request = Request::CopySize { span: span.clone() };
            calls.call(
                state,
                Owner::CopySize(self.last_number),
                sources(base, &span),
                state.point.index,
                request,
            );
        }
        let copy = ShardCopy {
            progress: CopyProgress { start: span.start.clone(), ..CopyProgress::default() },
            span,
            source: None,
            failed_sources: BTreeMap::new(),
            asked_page: None,
            spans_near_end: BTreeSet::new(),
            pause_timeouts: 0,
            awaits_tick: false,
        };
        self.open.insert(self.last_number, copy);
    }

    /// Requests the next page of a copy, or makes the member hold the shard if nothing is missing.
    fn advance_copy<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        number: u64,
        out: &mut Output<Node>,
    ) {
        let is_flawed = base.state.has(ShardFlaw::CopyTooNew);
        let revision = base.state.store.revision();
        let may_request = self.may_request_page(base, number);
        let Copies { open, pause, .. } = self;
        let Some(copy) = open.get_mut(&number).filter(|copy| copy.asked_page.is_none() && !copy.awaits_tick)
        else {
            return;
        };

        let is_complete = |cursor: &CopyCursor| {
            cursor.complete_up_to().is_some_and(|up_to| up_to == revision || (is_flawed && up_to > revision))
        };
        let mut parts = base.state.holdings.partial_in(&copy.span);
        parts.retain(|(_, cursor)| !is_complete(cursor));
        // The parts that are near the end come last (`false` is less), since they need a pause.
        let next = parts.into_iter().min_by_key(|(span, _)| copy.spans_near_end.contains(&span.start));
        let Some((span, cursor)) = next else {
            let span = copy.span.clone();
            self.end_copy(number);
            base.state.holdings.hold(&mut base.state.store, span);
            base.reports.report_soon();
            return persist_holdings(base, out);
        };

        let is_pausing = pause.as_ref().is_some_and(|pause| pause.copy == number);
        // The copy for which the member pauses ignores the limits, because all entries wait for it.
        if !may_request && !is_pausing {
            return;
        }
        if copy.spans_near_end.contains(&span.start) && pause.is_none() {
            copy.pause_timeouts = PAUSE_TIMEOUTS_MAX.min(copy.pause_timeouts + 1);
            let deadline = base.state.now + base.state.config.sharding.call_timeout * copy.pause_timeouts;
            *pause = Some(Pause { copy: number, deadline, entries: Vec::new() });
        }
        self.request_page(base, calls, number, span, cursor);
    }

    /// Whether damage, the store's room, the limit on the rate and the engine allow another page. A
    /// member without room still copies a shard that depends on it (`Shard::needs_copy_at`).
    fn may_request_page<K: Kv>(&self, base: &Base<K>, number: u64) -> bool {
        let State { map, config, .. } = &base.state;
        let is_needed = |copy: &ShardCopy| {
            let shard = &map.shards[map.rank(&copy.span.start)];
            shard.needs_copy_at(config.me, |member| base.reports.is_in_touch(&base.state, member))
        };
        !self.is_suspended
            && base.impairment.allows_copies()
            && (!base.state.lacks_room_for_copies() || self.open.get(&number).is_some_and(is_needed))
            && self.debt < config.sharding.copy_bytes_per_tick()
            && base.persistence.bytes < config.persist_bytes.saturating_mul(UNPERSISTED_FACTOR_MAX)
    }

    fn request_page<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        number: u64,
        span: Span,
        cursor: CopyCursor,
    ) {
        let sources = sources(base, &span);
        let until = base.state.store.revision();
        let Some(copy) = self.open.get_mut(&number) else { return };

        // The last source is kept, unless it has failed.
        let is_usable =
            |member: &NodeId| sources.contains(member) && !copy.failed_sources.contains_key(member);
        let source = copy.source.filter(is_usable).or_else(|| sources.iter().copied().find(is_usable));
        copy.source = source;
        if let Some(source) = source {
            copy.asked_page = Some(AskedPage { span: span.clone(), cursor: cursor.clone(), until });
            let request = Request::Copy { span, cursor, until };
            calls.call(&base.state, Owner::Copy(number), vec![source], base.state.point.index, request);
            return;
        }

        // All sources have failed. If none can ever give the page, the span is copied anew.
        let has_failed_for_good = |member: &NodeId| copy.failed_sources[member] == SourceFailure::Permanent;
        let must_start_over = !sources.is_empty() && sources.iter().all(has_failed_for_good);
        copy.failed_sources.clear();
        copy.awaits_tick = true;
        if must_start_over {
            let keys = SpanSet::from_iter([span]);
            base.state.holdings.give_up(&mut base.state.store, &keys, DropProof::Unfinished);
            expect_engine(base.state.store.flush());
        }
        // A shard without a source makes room for another one.
        if must_start_over || sources.is_empty() {
            self.end_copy(number);
        }
    }

    fn end_copy(&mut self, number: u64) {
        self.open.remove(&number);
        self.has_searched_map = false;
    }
}

/// The members in touch that say that they hold a shard, the most promising first.
fn sources<K: Kv>(Base { state, reports, .. }: &Base<K>, span: &Span) -> Vec<NodeId> {
    let mut members = reports.sources(state, state.map.rank(&span.start));
    let holds = |member| reports.of(member).is_some_and(|report| report.held.covers(span));
    members.retain(|member| holds(*member) && !state.cluster.is_corrupt(*member));
    members
}

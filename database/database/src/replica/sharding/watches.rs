//! Fetches the events of watches whose keys other members hold.
//!
//! The hub says which watches are *due*, because their keys may have changed
//! (`watch/hub/remote.rs`). They wait in *lanes*: one for each run of shards, so that a shard which
//! is away stalls no other watch. A lane has one *fetch* at a time, for all its watches that are at
//! about the same revision. A shard is named by its *rank*, its place in the shard map.
//!
//! A fetch reads pages of history from each shard that may have changed, in one or more *parts*. It
//! *lets out* the events, that is, feeds them to the watches, up to the revision that all parts
//! have reached. A part that is ahead reads on until it has a whole page waiting for the others. So
//! a fetch holds two pages for each part, or one revision if that is larger. For example, if the
//! next pages of two parts begin at the revisions 40 and 70, the events below 40 are let out. The
//! first part then *holds the fetch back*, and is asked next.
//!
//! A page costs its source a walk through the changes of all its keys. So a part is all shards that
//! one member is asked for, and a fetch over many shards has as few parts as it can.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Decision, Event, EventCursor, EventPage, KeyRange, Operation, Revision, Step};

use super::calls::{Calls, LaneKey, Owner};
use super::page_sizes::LAGGING_PAGES;
use crate::ShardFlaw;
use crate::node::Node;
use crate::replica::base::{Base, reply_to_watches};
use crate::replica::reports::Cover;
use crate::shard_map::messages::{EventsRequest, Request, Response};
use crate::shard_map::{ShardMap, SpanSet};
use crate::watch::{Fetched, Hub, HubOutput, Serial, bytes_of};

/// Watches share a fetch if they are at most this number of revisions apart.
const SHARED_REVISIONS: Revision = 1_000;
/// A request names the watched keys of a shard in at most this number of bytes. Beyond that it asks
/// for all keys from the first to the last.
const SPANS_BYTES_MAX: usize = 16 << 10;
/// A part takes no further shard once its spans have this number of bytes.
const PART_BYTES_MAX: usize = 4 * SPANS_BYTES_MAX;
/// If there are at most this many shards, each is a part of its own, whose calls go on to the next
/// replica by themselves.
const SEPARATE_SHARDS_MAX: usize = 2;
/// The parts of a fetch share the size of this many pages.
const FETCH_PAGES: usize = 4;
/// The first source of a fetch gets most of its shards, and other members may choose the same one.
/// So the sources take turns of this many entries, which evens out their work.
const TURN_ENTRIES: u64 = 2_048;

#[derive(Default)]
pub(super) struct Watches {
    /// The entry of the plan to which all ranks of shards refer.
    plan_index: Index,
    /// The last revision whose changes are noted.
    noted_revision: Revision,
    /// By rank, the last revision that may have changed a shard.
    shard_changed_at: BTreeMap<usize, Revision>,
    /// The last revision that may have changed all shards.
    all_changed_at: Revision,
    lanes: BTreeMap<LaneKey, Lane>,
    /// The number of the newest fetch.
    last_fetch: u64,
    /// Whether a lane can go on without waiting for a response or a tick.
    has_work: bool,
}

#[derive(Default)]
struct Lane {
    /// The due watches that are not in the fetch, with the one that has waited longest first.
    waiting: Vec<Serial>,
    fetch: Option<Fetch>,
}

struct Fetch {
    number: u64,
    watches: BTreeSet<Serial>,
    /// The first revision that has not been let out.
    from: Revision,
    /// The last revision to fetch.
    to: Revision,
    /// The entry that a replica has to apply for that revision.
    entry: Index,
    parts: Vec<Part>,
    /// Whether a part has failed. It is asked for again after the next tick.
    is_stalled: bool,
}

/// The share of some shards in a fetch.
struct Part {
    ranks: Vec<usize>,
    /// The member to ask. With `None` the part has one shard, and any replica is asked.
    source: Option<Source>,
    /// The request for the next page.
    request: EventsRequest,
    /// Whether a call for that page is under way.
    is_asked: bool,
    /// Whether it may ask for a page before the other parts have reached it.
    reads_ahead: bool,
    /// The events that have not been let out, with their sub-revisions.
    events: Vec<(u32, Event)>,
}

/// The member that is asked for a part.
struct Source {
    member: NodeId,
    /// The members that have failed before it.
    failed: BTreeSet<NodeId>,
}

/// The watches that share a new fetch, and what they need together.
struct NearbyWatches {
    watches: BTreeSet<Serial>,
    spans: Vec<Span>,
    /// The first revision that one of them lacks.
    from: Revision,
    /// Whether one of them wants previous values.
    prev_kv: bool,
}

impl Lane {
    /// Takes from the queue the watch that has waited longest, and those within `SHARED_REVISIONS`
    /// of it. Watches that have ended are dropped. `None` if no open watch waits.
    fn take_nearby(&mut self, hub: &Hub) -> Option<NearbyWatches> {
        let Some(first) = self.waiting.iter().find_map(|serial| hub.wanted(*serial)) else {
            self.waiting.clear();
            return None;
        };

        let mut nearby =
            NearbyWatches { watches: BTreeSet::new(), spans: Vec::new(), from: first.from, prev_kv: false };
        self.waiting.retain(|serial| {
            let Some(wanted) = hub.wanted(*serial) else { return false };
            let is_near = (wanted.from - first.from).abs() <= SHARED_REVISIONS;
            if is_near {
                nearby.watches.insert(*serial);
                nearby.spans.push(wanted.range.span());
                nearby.from = nearby.from.min(wanted.from);
                nearby.prev_kv |= wanted.prev_kv;
            }
            !is_near
        });
        Some(nearby)
    }
}

impl Part {
    /// Whether the part's next page should be requested now. `from` is the first revision that its
    /// fetch has not let out.
    fn needs_page(&self, from: Revision) -> bool {
        let EventsRequest { from: next, to, bytes_max, .. } = &self.request;
        let bytes = |(_, event): &(u32, Event)| Event::OWN_BYTES + bytes_of(std::slice::from_ref(event));
        let has_room = || (self.events.iter().map(bytes).sum::<usize>() as u64) < *bytes_max;
        let holds_fetch_back = next.revision <= from;
        let may_read_ahead = self.reads_ahead && next.revision <= *to;
        !self.is_asked && (holds_fetch_back || (may_read_ahead && has_room()))
    }
}

impl Watches {
    /// Notes the keys that the operation which was just applied may have changed.
    pub(super) fn note_changes<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        operation: &Operation,
        decision: Option<&Decision>,
    ) {
        let revision = base.state.store.revision();
        // In a divided keyspace each operation takes exactly one revision, so this one has taken
        // `revision`. Any earlier revisions that are not noted yet come first.
        self.note_unknown_changes(&mut base.hub, revision - 1);
        // A revocation does not name the keys that it deletes, so its own changes are unknown too.
        if matches!(operation, Operation::LeaseRevoke { .. }) {
            return self.note_unknown_changes(&mut base.hub, revision);
        }
        self.noted_revision = revision;
        // No watch needs the details. One that begins later takes all shards for changed.
        if !base.hub.has_remote() {
            self.all_changed_at = revision;
            return;
        }

        for step in operation.steps(decision.map(|decision| &decision.path[..])) {
            let (range, ranks) = match step {
                Step::Put(put) => {
                    let rank = base.state.map.rank(&put.key);
                    (KeyRange::key(put.key.clone()), rank..rank + 1)
                }
                Step::Delete(delete) => (delete.range.clone(), base.state.map.ranks(&delete.range.span())),
                Step::Range(_) => continue,
            };
            self.shard_changed_at.extend(ranks.map(|rank| (rank, revision)));
            base.hub.touch(revision, &range);
        }
    }

    /// Notes that the revisions up to this one may have changed any key, unless they are noted. The
    /// end of a lease makes such a revision, and a snapshot makes many.
    fn note_unknown_changes(&mut self, hub: &mut Hub, revision: Revision) {
        if self.noted_revision < revision {
            hub.touch_all(self.noted_revision + 1, revision);
            self.noted_revision = revision;
            self.all_changed_at = revision;
        }
    }

    /// Notes that the revisions after `before` and up to `revision`, which an entry has added by
    /// giving up a shard, have changed no key that is still watched. They concern only that shard,
    /// and the caller has canceled the watches that need them.
    pub fn skip_to(&mut self, hub: &mut Hub, before: Revision, revision: Revision) {
        self.note_unknown_changes(hub, before);
        self.noted_revision = revision;
    }

    /// Makes watches local if this member holds all their keys, and remote otherwise. The local
    /// ones have been given the events up to `published`.
    pub fn make_local_or_remote<K: Kv>(&mut self, base: &mut Base<K>, published: Revision) {
        let revision = base.state.store.revision();
        self.note_unknown_changes(&mut base.hub, revision);
        base.hub.hold(base.state.holdings.held(), published, revision);
    }

    /// Begins fetches for the watches that are due, and asks for the next pages of open fetches.
    pub(super) fn fetch<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        let revision = base.state.store.revision();
        self.make_local_or_remote(base, revision);
        let mut due = base.hub.take_due();
        if self.plan_index != base.state.map.planned {
            // The ranks have changed, so all watches get new lanes.
            self.plan_index = base.state.map.planned;
            self.all_changed_at = revision;
            self.shard_changed_at.clear();
            for lane in std::mem::take(&mut self.lanes).into_values() {
                due.extend(lane.fetch.into_iter().flat_map(|fetch| fetch.watches).chain(lane.waiting));
            }
        }
        self.enqueue(base, due);
        if !self.has_work {
            return;
        }

        self.has_work = false;
        for key in self.lanes.keys().copied().collect::<Vec<_>>() {
            self.begin_fetch(base, key);
            self.let_out(base, key, out);
            self.ask_parts(base, calls, key);
        }
        self.lanes.retain(|_, lane| lane.fetch.is_some() || !lane.waiting.is_empty());
    }

    /// Whether a lane can go on without waiting for a response or a tick.
    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }

    /// Puts due watches into their lanes, unless they have ended.
    fn enqueue<K: Kv>(&mut self, base: &Base<K>, due: impl IntoIterator<Item = Serial>) {
        for serial in due {
            let Some(wanted) = base.hub.wanted(serial) else { continue };
            let Range { start, end } = base.state.map.ranks(&wanted.range.span());
            let is_old = wanted.from < base.state.store.revision() - SHARED_REVISIONS;
            self.lanes.entry(LaneKey { start, end, is_old }).or_default().waiting.push(serial);
            self.has_work = true;
        }
    }

    /// Begins a fetch for the watch that has waited longest in an idle lane, and for those near it.
    fn begin_fetch<K: Kv>(&mut self, base: &Base<K>, key: LaneKey) {
        let Watches { lanes, shard_changed_at, all_changed_at, last_fetch, .. } = self;
        let Some(lane) = lanes.get_mut(&key).filter(|lane| lane.fetch.is_none()) else { return };
        let Some(NearbyWatches { watches, spans, from, prev_kv }) = lane.take_nearby(&base.hub) else {
            return;
        };

        // Only the shards that may have changed since `from` are asked.
        let keys = SpanSet::from_iter(spans);
        let to = base.state.store.revision();
        let has_changed =
            |rank: &usize| *shard_changed_at.get(rank).unwrap_or(&0).max(all_changed_at) >= from;
        let ranks: Vec<usize> = (key.start..key.end).filter(has_changed).collect();
        let request = EventsRequest { spans: keys, from: EventCursor::at(from), to, prev_kv, bytes_max: 0 };
        let mut parts = divide(base, &ranks, &request, &BTreeSet::new());

        // Each part gets a whole page, unless there are more parts than `FETCH_PAGES`.
        let pages = if key.is_old { LAGGING_PAGES } else { 1 };
        let page_bytes = base.state.config.sharding.page_bytes.saturating_mul(pages);
        let parts_per_page = parts.len().div_ceil(FETCH_PAGES).max(1);
        for part in &mut parts {
            part.request.bytes_max = page_bytes.div_ceil(parts_per_page) as u64;
        }

        *last_fetch += 1;
        let entry = base.state.point.index;
        lane.fetch = Some(Fetch { number: *last_fetch, watches, from, to, entry, parts, is_stalled: false });
    }

    /// Asks for the next page of each part that holds the fetch back, or soon will.
    fn ask_parts<K: Kv>(&mut self, base: &Base<K>, calls: &mut Calls, key: LaneKey) {
        let Some(fetch) = self.open_fetch(key).filter(|fetch| !fetch.is_stalled) else { return };
        for (place, part) in fetch.parts.iter_mut().enumerate() {
            if part.needs_page(fetch.from) {
                part.is_asked = true;
                let members = match &part.source {
                    Some(source) => vec![source.member],
                    None => base.reports.sources(&base.state, part.ranks[0]),
                };
                let owner = Owner::Watches { lane: key, fetch: fetch.number, part: place };
                calls.call(&base.state, owner, members, fetch.entry, Request::Events(part.request.clone()));
            }
        }
    }

    /// Takes the response for the part at `place` in the fetch with this `number`. It is `None` if
    /// all members that were asked have failed.
    pub(super) fn take_events<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        key: LaneKey,
        number: u64,
        place: usize,
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        // Parts read ahead only while no other watch waits in the lane. Otherwise the fetch ends
        // early, and would drop what it has read ahead.
        let is_queue_empty = self.lanes.get(&key).is_some_and(|lane| lane.waiting.is_empty());
        let Some(fetch) = self.open_fetch(key).filter(|fetch| fetch.number == number) else { return };
        let part = &mut fetch.parts[place];
        assert!(
            part.is_asked,
            "expected events for a part that was asked for, found some for the shards {:?}",
            part.ranks
        );
        part.is_asked = false;
        part.reads_ahead = false;
        match response {
            Some(Response::Events(EventPage { events, next })) if next > part.request.from => {
                part.request.from = next;
                part.reads_ahead = is_queue_empty;
                part.events.extend(events);
                self.let_out(base, key, out);
            }
            // The part has made no progress, but is ahead of the fetch. The watches get the earlier
            // events first, and then the part is asked again.
            _ if part.request.from.revision > fetch.from => {}
            // The part's only source cannot help, so its shards are shared out among other members.
            None | Some(Response::Compacted(_)) if let Some(source) = &part.source => {
                let mut failed = source.failed.clone();
                failed.insert(source.member);
                let mut parts = divide(base, &part.ranks, &part.request, &failed);
                // The other parts keep their places, which their calls name.
                let last = parts.pop().expect("a part has a shard");
                *part = Part { events: std::mem::take(&mut part.events), ..last };
                fetch.parts.extend(parts);
            }
            Some(Response::Compacted(compacted)) => {
                cancel_compacted(base, &fetch.watches, part.request.from.revision, compacted, out);
                self.end_fetch(base, key);
            }
            // No replica has answered, or a range tombstone is not expanded yet.
            _ => {
                fetch.is_stalled = true;
                return;
            }
        }
        self.has_work = true;
    }

    /// Feeds the watches of a fetch the revisions that all its parts have passed.
    fn let_out<K: Kv>(&mut self, base: &mut Base<K>, key: LaneKey, out: &mut Output<Node>) {
        let follows_fastest = base.state.has(ShardFlaw::WatchFollowsFastestPart);
        let Some(lane) = self.lanes.get_mut(&key) else { return };
        let Some(fetch) = &mut lane.fetch else { return };

        // `end` is the first revision that cannot be let out yet.
        let last = fetch.to;
        let reached = fetch.parts.iter().map(|part| part.request.from.revision);
        let end = if follows_fastest { reached.max() } else { reached.min() };
        let end = end.map_or(last + 1, |end| end.min(last + 1));
        if end <= fetch.from {
            return;
        }
        let revision = base.state.store.revision();
        assert!(
            last <= revision,
            "expected events up to this member's revision {revision}, found a fetch up to {last}"
        );

        let events = take_events_before(&mut fetch.parts, end);
        let mut left = &events[..];
        let mut outputs = HubOutput::new();
        while fetch.from < end {
            // Clients limit the size of a message, so an output has one page at most.
            let events = take_page(&mut left, base.state.config.sharding.page_bytes);
            fetch.from = left.first().map_or(end, |next| next.kv.mod_revision);
            let fetched = Fetched { events, end: fetch.from, revision: last };
            base.hub.feed(&mut fetch.watches, &fetched, revision, &mut outputs);
        }
        reply_to_watches(outputs, out);

        // The fetch ends when it is complete, when other watches wait for their turn, or when none
        // of its watches needs the next revision.
        let needs_next = |serial: &Serial| base.hub.wanted(*serial).is_some_and(|wanted| wanted.from == end);
        if end > last || !lane.waiting.is_empty() || !fetch.watches.iter().any(needs_next) {
            self.end_fetch(base, key);
        }
    }

    /// Ends a fetch. Its watches that are still due wait for another one.
    fn end_fetch<K: Kv>(&mut self, base: &Base<K>, key: LaneKey) {
        let fetch = self.lanes.get_mut(&key).and_then(|lane| lane.fetch.take());
        self.has_work = true;
        self.enqueue(base, fetch.into_iter().flat_map(|fetch| fetch.watches));
    }

    /// Lets the stalled fetches try again, and forgets their watches that have ended.
    pub(super) fn tick(&mut self, hub: &Hub) {
        let is_open = |serial: &Serial| hub.wanted(*serial).is_some();
        for lane in self.lanes.values_mut() {
            let Some(fetch) = lane.fetch.as_mut().filter(|fetch| fetch.is_stalled) else { continue };
            fetch.is_stalled = false;
            fetch.watches.retain(is_open);
            lane.waiting.retain(is_open);
            if fetch.watches.is_empty() {
                lane.fetch = None;
            }
            self.has_work = true;
        }
    }

    fn open_fetch(&mut self, key: LaneKey) -> Option<&mut Fetch> {
        self.lanes.get_mut(&key)?.fetch.as_mut()
    }
}

/// Ends the watches that need the revision `from`, which the replicas have compacted. A replica
/// keeps compacted history for a moment, so those that need only later revisions may go on.
fn cancel_compacted<K: Kv>(
    base: &mut Base<K>,
    watches: &BTreeSet<Serial>,
    from: Revision,
    compacted: Revision,
    out: &mut Output<Node>,
) {
    let mut outputs = HubOutput::new();
    for &serial in watches {
        if base.hub.wanted(serial).is_some_and(|wanted| wanted.from <= from) {
            base.hub.cancel_remote(serial, compacted, base.state.store.revision(), &mut outputs);
        }
    }
    reply_to_watches(outputs, out);
}

/// Takes the events below the revision `end` from all parts, in the order in which they happened.
fn take_events_before(parts: &mut [Part], end: Revision) -> Vec<Event> {
    let mut events = Vec::with_capacity(parts.iter().map(|part| part.events.len()).sum());
    for part in parts {
        let whole = part.events.partition_point(|(_, event)| event.kv.mod_revision < end);
        events.extend(part.events.drain(..whole));
    }
    events.sort_by(|(sub, one), (next_sub, next)| {
        (one.kv.mod_revision, sub, &one.kv.key).cmp(&(next.kv.mod_revision, next_sub, &next.kv.key))
    });
    events.into_iter().map(|(_, event)| event).collect()
}

/// Takes the first revisions of some events, up to the one that reaches `bytes_max`.
fn take_page<'e>(events: &mut &'e [Event], bytes_max: usize) -> &'e [Event] {
    let mut taken = 0;
    let mut bytes = 0;
    for revision in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
        taken += revision.len();
        bytes += revision.len() * Event::OWN_BYTES + bytes_of(revision);
        if bytes >= bytes_max {
            break;
        }
    }
    events.split_off(..taken).expect("so many were counted")
}

/// Divides a request for the keys of some shards into parts. No member that has `failed` becomes
/// the source of a part.
fn divide<K: Kv>(
    base: &Base<K>,
    ranks: &[usize],
    request: &EventsRequest,
    failed: &BTreeSet<NodeId>,
) -> Vec<Part> {
    // `shares` has the shards for which one member is asked, and `unassigned` has the rest.
    let cover = if ranks.len() <= SEPARATE_SHARDS_MAX {
        Cover { shares: BTreeMap::new(), unassigned: ranks.to_vec() }
    } else {
        let turn = base.state.point.index.0 / TURN_ENTRIES;
        base.reports.cover(&base.state, ranks.iter().copied(), failed, turn)
    };

    let shared = cover.shares.into_iter().map(|(member, ranks)| (Some(member), ranks));
    let separate = cover.unassigned.into_iter().map(|rank| (None, vec![rank]));
    let mut parts = Vec::new();
    for (member, ranks) in shared.chain(separate) {
        let mut left = &ranks[..];
        while !left.is_empty() {
            let mut part = take_part(&base.state.map, &mut left, request);
            if part.ranks.len() > 1 {
                part.source = member.map(|member| Source { member, failed: failed.clone() });
            }
            parts.push(part);
        }
    }
    parts
}

/// Makes a part without a source from as many of the ranks in `left` as fit into one request, and
/// removes them there.
fn take_part(map: &ShardMap, left: &mut &[usize], request: &EventsRequest) -> Part {
    let mut ranks = Vec::new();
    let mut spans = Vec::new();
    let mut bytes = 0;
    while bytes < PART_BYTES_MAX
        && let Some(&rank) = left.split_off_first()
    {
        let own = spans_within(&request.spans, &map.span(rank));
        bytes += own.encoded_bytes();
        spans.extend_from_slice(own.spans());
        ranks.push(rank);
    }

    let request =
        EventsRequest { spans: spans.into_iter().collect(), from: request.from.clone(), ..*request };
    Part { ranks, source: None, request, is_asked: false, reads_ahead: false, events: Vec::new() }
}

/// The keys of a set in a shard, or a span around them if their list would be too long.
fn spans_within(keys: &SpanSet, shard: &Span) -> SpanSet {
    let spans = keys.within(shard);
    match spans.spans() {
        [first, .., last] if spans.encoded_bytes() > SPANS_BYTES_MAX => {
            SpanSet::from_iter([Span { start: first.start.clone(), end: last.end.clone() }])
        }
        _ => spans,
    }
}

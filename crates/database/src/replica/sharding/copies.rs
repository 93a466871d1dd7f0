//! Copies the shards that this member shall hold and lacks, page by page.
//!
//! Each page is requested up to this member's own revision, so a copy is never newer than its
//! place in the log. While changes go on, a copy always ends a little behind. So once it is that
//! near, the member *pauses*: it applies no entries until the last pages have come. Then it holds
//! the shard, and applies the queued entries to it as well.
//!
//! A new replica and a member that catches up after a snapshot differ only in their first cursor.
//! If no replica has the changes since that cursor any more, the span is cleared and copied anew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, Output};
use synod_raft::Entry;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, Revision};

use super::calls::Owner;
use super::messages::{Request, Response};
use super::{ShardFlaw, Sharding};
use crate::replica::expect_engine;
use crate::shard_map::{CopyProgress, SpanSet};
use crate::{Node, Replica};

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
    last: u64,
    open: BTreeMap<u64, ShardCopy>,
    /// No further shard can be copied now. This saves a walk over the map at every message.
    is_reviewed: bool,
    /// The bytes that have arrived and that the limit on the rate has not allowed yet.
    debt: u64,
    pause: Option<Pause>,
    is_suspended: bool,
}

struct ShardCopy {
    span: Span,
    progress: CopyProgress,
    /// The member that gives the pages, for as long as it answers.
    source: Option<NodeId>,
    /// The members that have failed since the last page, and whether they had swept its changes.
    failed: BTreeMap<NodeId, bool>,
    /// The open request: a partial span, its cursor, and this member's revision at the time.
    asked: Option<(Span, CopyCursor, Revision)>,
    /// The starts of the partial spans whose last page has reached the requested revision.
    near: BTreeSet<Bytes>,
    pauses: u32,
    /// The next request waits for a tick.
    waits: bool,
}

struct Pause {
    copy: u64,
    deadline: Duration,
    entries: Vec<Entry>,
}

impl<K: Kv> Replica<K> {
    /// The shards that this member is copying now.
    pub fn copy_progress(&self) -> Vec<CopyProgress> {
        self.sharding.copies.open.values().map(|copy| copy.progress.clone()).collect()
    }

    /// Stops or continues requesting pages of copies.
    pub fn suspend_copies(&mut self, is_suspended: bool) {
        self.sharding.copies.is_suspended = is_suspended;
    }

    /// Applies committed entries, or queues them during a pause.
    pub(in crate::replica) fn apply_or_queue(
        &mut self,
        boot: u64,
        entries: Vec<Entry>,
        out: &mut Output<Node>,
    ) {
        match &mut self.sharding.copies.pause {
            Some(pause) => pause.entries.extend(entries),
            None => self.apply(boot, entries, out),
        }
    }

    /// Ends the pause, if there is one.
    pub(in crate::replica) fn resume(&mut self, out: &mut Output<Node>) {
        let Some(pause) = self.sharding.copies.pause.take() else { return };
        if let Some(copy) = self.sharding.copies.open.get_mut(&pause.copy) {
            copy.near.clear();
        }
        self.apply(self.boot, pause.entries, out);
    }

    /// Ends the copies that the map does not ask for. A split or merged shard continues from its
    /// cursors as a new copy.
    pub(super) fn review_copies(&mut self) {
        let (map, copies) = (&self.sharding.map, &mut self.sharding.copies);
        copies.is_reviewed = false;
        copies.open.retain(|_, copy| {
            let rank = map.rank(&copy.span.start);
            map.span(rank) == copy.span && map.shards[rank].names(self.config.me)
        });
    }

    pub(super) fn tick_copies(&mut self) {
        let (config, copies) = (&self.sharding.config, &mut self.sharding.copies);
        copies.debt = copies.debt.saturating_sub(config.copy_bytes_per_tick());
        copies.open.values_mut().for_each(|copy| copy.waits = false);
        copies.is_reviewed = false;
    }

    /// Requests the next pages, holds the complete shards, and ends a pause when it is due.
    pub(super) fn advance_copies(&mut self, out: &mut Output<Node>) {
        loop {
            self.begin_copies();
            let numbers: Vec<u64> = self.sharding.copies.open.keys().copied().collect();
            numbers.into_iter().for_each(|number| self.advance_copy(number, out));
            let Copies { open, pause, .. } = &self.sharding.copies;
            if pause.as_ref().is_some_and(|pause| {
                open.get(&pause.copy).is_none_or(|copy| copy.waits)
                    || pause.deadline < self.sharding.now
                    || pause.entries.len() >= PAUSED_ENTRIES_MAX
            }) {
                self.resume(out);
            }
            if self.sharding.copies.is_reviewed {
                return;
            }
        }
    }

    /// Begins to copy further shards. Those that count on this member as a replica come first.
    fn begin_copies(&mut self) {
        if std::mem::replace(&mut self.sharding.copies.is_reviewed, true) {
            return;
        }
        let (me, map, open) = (self.config.me, &self.sharding.map, &self.sharding.copies.open);
        let is_lacked = |span: &Span| {
            !self.held_keys().covers(span)
                && !self.sharding.holdings.is_dropped(span)
                && open.values().all(|copy| copy.span != *span)
        };
        let mut lacked: Vec<_> =
            map.iter().filter(|(span, shard)| shard.names(me) && is_lacked(span)).collect();
        lacked.sort_by_key(|(_, shard)| !shard.replicas.contains(&me));
        let spans =
            lacked.into_iter().map(|(span, _)| span).filter(|span| !self.copy_sources(span).is_empty());
        for span in spans.take(COPIES_MAX - open.len()).collect::<Vec<_>>() {
            self.begin_copy(span);
        }
    }

    fn begin_copy(&mut self, span: Span) {
        let parts = self.sharding.holdings.partial_in(&span);
        let is_catching_up = parts.iter().any(|(_, cursor)| cursor.complete_up_to().is_some());
        let absent = SpanSet::from_iter([span.clone()]).without(&parts.into_iter().map(|it| it.0).collect());
        for part in absent.spans() {
            self.set_partial(part.clone(), CopyCursor::new(self.store.compacted()));
        }
        self.sharding.copies.last += 1;
        let number = self.sharding.copies.last;
        if !is_catching_up {
            let request = Request::CopySize { span: span.clone() };
            self.call(Owner::CopySize(number), self.copy_sources(&span), self.point.index, request);
        }
        let copy = ShardCopy {
            progress: CopyProgress { start: span.start.clone(), ..CopyProgress::default() },
            span,
            source: None,
            failed: BTreeMap::new(),
            asked: None,
            near: BTreeSet::new(),
            pauses: 0,
            waits: false,
        };
        self.sharding.copies.open.insert(number, copy);
    }

    /// The members in touch that say that they hold a shard, the most promising first.
    fn copy_sources(&self, span: &Span) -> Vec<NodeId> {
        let mut members = self.sources(self.sharding.map.rank(&span.start));
        let holds = |member| self.report_of(member).is_some_and(|report| report.held.covers(span));
        members.retain(|member| holds(*member) && !self.is_corrupt(*member));
        members
    }

    fn advance_copy(&mut self, number: u64, out: &mut Output<Node>) {
        let is_flawed = self.sharding.has(ShardFlaw::CopyTooNew);
        let (revision, may_request) = (self.store.revision(), self.may_request_page(number));
        let Copies { open, pause, .. } = &mut self.sharding.copies;
        let Some(copy) = open.get_mut(&number).filter(|copy| copy.asked.is_none() && !copy.waits) else {
            return;
        };
        let mut parts = self.sharding.holdings.partial_in(&copy.span);
        parts.retain(|(_, cursor)| {
            !cursor.complete_up_to().is_some_and(|up_to| up_to == revision || (is_flawed && up_to > revision))
        });
        let Some((span, cursor)) = parts.into_iter().min_by_key(|(span, _)| copy.near.contains(&span.start))
        else {
            let span = copy.span.clone();
            self.end_copy(number);
            self.hold(span);
            return self.persist_holdings(out);
        };
        if !may_request && pause.as_ref().is_none_or(|pause| pause.copy != number) {
            return;
        }
        if copy.near.contains(&span.start) && pause.is_none() {
            copy.pauses = PAUSE_TIMEOUTS_MAX.min(copy.pauses + 1);
            let deadline = self.sharding.now + self.sharding.config.call_timeout * copy.pauses;
            *pause = Some(Pause { copy: number, deadline, entries: Vec::new() });
        }
        self.request_page(number, span, cursor);
    }

    fn may_request_page(&self, number: u64) -> bool {
        // A replica that is behind catches up however full it is: the changes that it lacks may be
        // the deletions that make room.
        let Sharding { map, copies, .. } = &*self.sharding;
        let is_replica =
            |copy: &ShardCopy| map.shards[map.rank(&copy.span.start)].replicas.contains(&self.config.me);
        !copies.is_suspended
            && (!self.lacks_room_for_copies() || copies.open.get(&number).is_some_and(is_replica))
            && self.sharding.copies.debt < self.sharding.config.copy_bytes_per_tick()
            && self.unpersisted.bytes < self.config.persist_bytes.saturating_mul(UNPERSISTED_FACTOR_MAX)
    }

    fn request_page(&mut self, number: u64, span: Span, cursor: CopyCursor) {
        let (sources, until) = (self.copy_sources(&span), self.store.revision());
        let Some(copy) = self.sharding.copies.open.get_mut(&number) else { return };
        let untried = sources.iter().copied().filter(|member| !copy.failed.contains_key(member));
        copy.source = untried.min_by_key(|member| Some(*member) != copy.source);
        if let Some(source) = copy.source {
            copy.asked = Some((span.clone(), cursor.clone(), until));
            let request = Request::Copy { span, cursor, until };
            return self.call(Owner::Copy(number), vec![source], self.point.index, request);
        }
        let is_swept = !sources.is_empty() && sources.iter().all(|member| copy.failed[member]);
        copy.failed.clear();
        copy.waits = true;
        if is_swept {
            self.drop_partial(&SpanSet::from_iter([span]));
            expect_engine(self.store.flush());
        }
        // A shard without a source makes room for another one.
        if is_swept || sources.is_empty() {
            self.end_copy(number);
        }
    }

    fn end_copy(&mut self, number: u64) {
        self.sharding.copies.open.remove(&number);
        self.sharding.copies.is_reviewed = false;
    }

    pub(super) fn take_copy_page(&mut self, number: u64, response: Option<Response>, out: &mut Output<Node>) {
        let Some(copy) = self.sharding.copies.open.get_mut(&number) else { return };
        let (Some((span, cursor, until)), Some(source)) = (copy.asked.take(), copy.source) else { return };
        let Some(Response::Copy(page)) = response else {
            copy.failed.insert(source, matches!(response, Some(Response::Compacted(_))));
            return;
        };
        let next = match self.store.import_page(&span, &cursor, &page) {
            Err(error) if !error.is_fatal() => {
                copy.failed.insert(source, false);
                return;
            }
            next => expect_engine(next),
        };
        copy.failed.clear();
        if next.complete_up_to() >= Some(until) {
            copy.near.insert(span.start.clone());
        } else {
            // Without progress, the source has yet to expand a range tombstone.
            copy.waits = next == cursor;
        }
        copy.progress.bytes += page.len() as u64;
        self.sharding.copies.debt += page.len() as u64;
        self.tally.copied_bytes += page.len() as u64;
        self.unpersisted.bytes += page.len();
        self.set_partial(span, next);
        expect_engine(self.store.flush());
        self.compacting = true;
        self.persist_holdings(out);
    }

    pub(super) fn take_copy_size(&mut self, number: u64, response: Option<Response>) {
        if let Some(copy) = self.sharding.copies.open.get_mut(&number)
            && let Some(Response::CopySize(bytes)) = response
        {
            copy.progress.expected_bytes = bytes;
        }
    }
}

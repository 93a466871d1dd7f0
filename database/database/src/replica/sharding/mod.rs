//! The replica's work in a divided keyspace ([`shard_map`](crate::shard_map)).
//!
//! # Terms
//! - The *rank* of a shard is its place in the map.
//! - The *shared state* is what all members have: everything but the keys.
//! - A *copy* fetches a shard from other members. For its last pages it *pauses* the applying of
//!   entries.
//! - A lost shard is *abandoned* when an operator gives it up. It then begins anew, without keys.
//! - A *census* reads the store in idle steps, to count the bytes of each shard.
//!
//! # How the replica calls it
//! The replica does not ask whether the keyspace is divided. It calls [`Sharding`], which has next
//! to nothing to do for a whole one. Only this folder sees its fields.
//!
//! | when | operations |
//! |---|---|
//! | the node gives a job about shards | `tick`, `receive`, `link` |
//! | a read needs the keys of others | `read`, `read_page`, `read_doubtful_keys`, `backup_page` |
//! | committed entries come | `queue_during_pause`, `prepare_batch` |
//! | an entry is applied | `applies_in_parts`, and then `apply` or `follow_entry` |
//! | a batch is written | `follow_abandonment`, `finish_batch` |
//! | a job ends | `advance_copies`, `may_begin_copy`, `end_pause`, `finish_job` |
//! | the replica is idle | `has_idle_work`, `idle`, `clear`, `sweepable` |
//! | a snapshot is installed, or damage is found | `end_pause`, `follow_snapshot`, `drop_copies_with_gaps` |
//!
//! [`holders`] tells a repair and a forced start who else has this member's keys, and [`status`]
//! has the methods of [`Replica`](super::Replica) by which the driver sees the shards.
//!
//! # What it needs
//! It works on the [`Base`]: the state, its persistence, the watches, and what damage allows. It
//! never applies a batch itself, but returns the entries that a pause has queued. These things
//! about shards are outside this folder:
//! - `state/` has the map, the held keys, the spans of leases and the comparisons of shards,
//!   because these change in one batch with the data;
//! - `reports.rs` has what the peers hold, and `pace.rs` the limits of writers, because every
//!   persist has to give the node a new status before the node truncates its log;
//! - `snapshots.rs` sends and installs only the shared state of a divided keyspace.
//!
//! # Who else knows of a division
//! `xtask/tests/tidy/division.rs` allows the question in three more files:
//! - `state/mirror.rs`, where a move refuses a divided keyspace as a rule of its own;
//! - `damage/offers.rs`, which refuses the keys of a backup in a divided store;
//! - `damage/repairs/report.rs`, which tells an operator, whose remedies differ with shards.
//!
//! # Parts
//! [`Sharding`] passes ticks, messages and responses to:
//! - [`calls`]: requests to other replicas, which keep no state about them;
//! - [`reads`]: reads, and decisions about operations, from the keys of several members;
//! - [`results`]: the results of this node's changes, from the members that have applied them;
//! - [`watches`]: the events of watches, from the members that hold their keys;
//! - [`backups`]: the pages of snapshots, from the members that hold the keys;
//! - [`copies`]: shards on their way from other members to this one;
//! - [`sizes`], [`busy_keys`] and [`planning`]: the figures of the shards, and the leader's plans;
//! - [`pins`] and [`sweep_delay`]: the history that other members still need.
//!
//! [`apply`] applies the parts of an entry that concern the held shards, and [`serve`] reads the
//! pages that others ask for. [`upkeep`] persists and clears. The time is the sum of the node's
//! ticks, which come only while the keyspace is divided.

mod apply;
mod backups;
mod busy_keys;
mod calls;
mod copies;
mod holders;
mod page_sizes;
mod pins;
mod planning;
mod reads;
mod results;
mod scan;
mod serve;
mod sizes;
mod status;
mod sweep_delay;
mod upkeep;
mod watches;

use synod_machine::{NodeId, Output, RequestId};
use synod_raft::{Entry, Index};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, LeaseId, RangeRequest, Revision, Sweep};

use self::calls::{Calls, Ended, Owner, ReturnAddress};
pub(super) use self::holders::{MissingShard, missing_shard};
use self::upkeep::{may_clear, may_take_census, persist_holdings};
use super::base::Base;
use super::batch::AbandonedRange;
use super::failure::{Damaged, expect_engine};
use super::state::{DropProof, State};
use crate::auth::Caller;
use crate::change::ChangeName;
use crate::node::{Done, Node};
use crate::shard_map::SpanSet;
use crate::shard_map::messages::{Request, Response, ShardMessage, ShardMessages};
use crate::watch::Hub;
use crate::{Consistency, Query};

/// Once the responses of one job have this multiple of `piece_bytes`, it leaves the other requests
/// for later. Thousands of requests may become due together, each for a page.
const PIECES_AT_ONCE_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Sharding {
    calls: Calls,
    reads: reads::Reads,
    watches: watches::Watches,
    backups: backups::Backups,
    copies: copies::Copies,
    sweep_delay: sweep_delay::SweepDelay,
    planning: planning::Planning,
    results: results::Results,
    pins: pins::Pins,
}

impl Sharding {
    /// Advances the time by one tick.
    pub fn tick<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        leader: Option<NodeId>,
        is_log_large: bool,
        out: &mut Output<Node>,
    ) {
        base.state.now += base.state.config.sharding.tick;
        base.state.leader = leader;

        persist_holdings(base, out);
        self.copies.tick(&base.state.config.sharding);
        self.pins.tick(&mut base.state);
        self.report(base, is_log_large, out);
        self.planning.tick(base, &mut self.calls, out);

        let late = self.calls.tick(base.state.now);
        for member in late.iter().filter_map(|number| self.calls.member_of(*number)) {
            base.reports.note_timeout(&base.state, member);
        }
        self.pass_on(base, late, out);
        self.reads.tick(base, &mut self.calls, out);
        self.results.tick(base, &mut self.calls, out);
        self.watches.tick(&base.hub);
    }

    /// Handles the messages of another member's replica.
    pub fn receive<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        from: NodeId,
        messages: &ShardMessages,
        out: &mut Output<Node>,
    ) {
        base.reports.note_heard(&base.state, from);
        for message in messages.decode() {
            self.handle(base, from, message, out);
        }
    }

    /// Greets a peer whose link has come up, or moves the calls away from one whose link is down.
    pub fn link<K: Kv>(&mut self, base: &mut Base<K>, peer: NodeId, up: bool, out: &mut Output<Node>) {
        if up {
            // The peer may have lost its disk while it was away, so its old reports do not count.
            base.reports.forget(peer);
            let report = base.reports.next_report(&base.state, self.copies.progress());
            self.calls.send(&base.state.config, peer, ShardMessage::Report(report));
        } else {
            base.reports.note_down(peer);
            self.pass_on(base, self.calls.waiting_for(peer), out);
        }
    }

    /// Answers a query from the keys of several members.
    pub fn read<K: Kv>(
        &mut self,
        state: &mut State<K>,
        id: RequestId,
        query: Query,
        consistency: Consistency,
        out: &mut Output<Node>,
    ) {
        self.reads.gather(state, id, query, consistency, out);
    }

    /// Answers with one page of a span, from a member that holds it.
    pub fn read_page<K: Kv>(
        &mut self,
        state: &State<K>,
        id: RequestId,
        span: Span,
        request: RangeRequest,
        consistency: Consistency,
        out: &mut Output<Node>,
    ) {
        self.reads.gather_page(state, id, span, request, consistency, out);
    }

    /// Answers [`Job::DoubtfulLeaseKeys`](crate::node::Job::DoubtfulLeaseKeys) from all shards.
    pub fn read_doubtful_keys<K: Kv>(
        &mut self,
        state: &State<K>,
        id: RequestId,
        lease: LeaseId,
        caller: Caller,
        writes: bool,
        out: &mut Output<Node>,
    ) {
        self.reads.gather_doubtful_keys(state, id, lease, caller, writes, out);
    }

    /// Fetches a page of a backup from the members that hold its keys.
    pub fn backup_page<K: Kv>(
        &mut self,
        base: &Base<K>,
        id: RequestId,
        span: Span,
        cursor: CopyCursor,
        compacted: Revision,
        until: Revision,
    ) {
        self.backups.fetch(base, &mut self.calls, id, span, cursor, compacted, until);
    }

    /// Queues committed entries while a copy pauses. Otherwise it returns them, to be applied.
    #[inline]
    pub fn queue_during_pause(&mut self, entries: Vec<Entry>) -> Option<Vec<Entry>> {
        self.copies.queue_during_pause(entries)
    }

    /// Ends the pause of a copy, if there is one, and returns the entries that it has queued.
    pub fn end_pause(&mut self) -> Option<Vec<Entry>> {
        self.copies.end_pause()
    }

    /// Lets the copies go on. Returns `true` if it has stopped early, because the pause has to end.
    pub fn advance_copies<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) -> bool {
        self.copies.advance(base, &mut self.calls, out)
    }

    /// Whether the map may ask for a copy that has not begun.
    pub fn may_begin_copy(&self) -> bool {
        !self.copies.has_searched_map()
    }

    /// Makes this member hold the abandoned shards, without keys, that it could not take up earlier
    /// because of damage. No entry may be applied before that has succeeded.
    pub fn prepare_batch<K: Kv>(&mut self, state: &mut State<K>) -> Result<(), Damaged> {
        if state.must_hold_abandoned {
            self.copies.abandon(&Span::ALL);
            // This clears the flag, unless it meets damage again.
            state.hold_abandoned();
        }
        if state.must_hold_abandoned { Err(Damaged) } else { Ok(()) }
    }

    /// Reviews the copies if the entry at `index` has changed the map. This is called for the
    /// changes that all members apply alike, and not in parts.
    pub fn follow_entry<K: Kv>(&mut self, state: &State<K>, index: Index) {
        if state.map.is_divided() && state.map.version == index {
            self.copies.review(state);
        }
    }

    /// Ends the work on a range that an entry has given up. `revision` is the one after that entry.
    pub fn follow_abandonment(&mut self, hub: &mut Hub, range: &AbandonedRange, revision: Revision) {
        self.copies.abandon(&range.span);
        self.watches.skip_to(hub, range.revision_before, revision);
    }

    /// Follows a batch, before its events are published. The watches have the events up to the
    /// revision `published`. `denied` names the batch's transactions that lacked a permission.
    pub fn finish_batch<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        published: Revision,
        denied: Vec<ChangeName>,
        out: &mut Output<Node>,
    ) {
        if !base.state.map.is_divided() {
            return;
        }
        self.watches.make_local_or_remote(base, published);
        // A leader judges removals by the map that it has when the entry is applied.
        base.reports.report_status(&base.state, out);
        out.done.extend(denied.into_iter().map(Done::Denied));
    }

    /// Gives up the unfinished copies while the store has *gaps*, the spans in which damage may
    /// have removed entries. The repair can ask only for keys that are complete up to the store's
    /// revision, and those of an unfinished copy are not. This is called at each step of the
    /// repair, and `is_news` says that the damage is new.
    pub fn drop_copies_with_gaps<K: Kv>(&mut self, state: &mut State<K>, is_news: bool) {
        let State { store, holdings, map, .. } = state;
        // New damage ends all copies. After that, they are ended again only if the store has
        // *partial* spans, which are the keys of unfinished copies.
        let may_have_copies = is_news || !holdings.partial_in(&Span::ALL).is_empty();
        if map.is_divided() && may_have_copies && store.damage().has_gaps {
            holdings.give_up(store, &SpanSet::all(), DropProof::Unfinished);
            self.copies.abandon(&Span::ALL);
            expect_engine(store.flush());
        }
    }

    /// Continues after a snapshot of the shared state. `sequences` are the numbers of this node's
    /// proposals that the snapshot includes. The store was at the revision `seen` before.
    pub fn follow_snapshot<K: Kv>(&mut self, base: &mut Base<K>, seen: Revision, sequences: &[u64]) {
        for (span, revision) in expect_engine(base.state.abandoned()) {
            if revision > seen {
                self.copies.abandon(&span);
            }
        }
        for sequence in sequences {
            self.reads.end_decision(*sequence);
        }
        base.state.follow_map();
        self.copies.review(&base.state);
        expect_engine(base.state.store.flush());
        base.reports.report_soon();
    }

    /// Finishes a job: answers the calls that can be answered now, and sends what has piled up.
    pub fn finish_job<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) {
        if !base.state.map.is_divided() {
            return;
        }
        base.reports.report_status(&base.state, out);
        self.planning.follow_map(base);
        self.reads.begin(base, &mut self.calls, out);
        self.sweep_delay.follow(&mut base.state);
        self.watches.fetch(base, &mut self.calls, out);
        self.deliver(base, out);
    }

    /// Whether [`Sharding::idle`] or [`Sharding::clear`] has something to do now.
    pub fn has_idle_work<K: Kv>(&self, base: &Base<K>) -> bool {
        may_clear(base) || may_take_census(base) || self.has_pages_due(&base.state)
    }

    /// Continues fetches, requests and the census by one page, between other jobs. Returns whether
    /// there is more.
    pub fn idle<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) -> bool {
        if !base.state.map.is_divided() {
            return false;
        }
        self.sweep_delay.follow(&mut base.state);
        if self.has_pages_due(&base.state) {
            self.watches.fetch(base, &mut self.calls, out);
            self.deliver(base, out);
        }
        self.planning.idle(base) || self.has_pages_due(&base.state)
    }

    /// Removes some keys of dropped shards, if it may. Returns whether there is more to do now.
    pub fn clear<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) -> bool {
        if !may_clear(base) {
            return false;
        }
        if upkeep::clear(base, out) == Sweep::Done {
            self.copies.review(&base.state);
        }
        may_clear(base)
    }

    /// The revision up to which compacted history is not kept for the watches of other members.
    pub fn sweepable(&self) -> Revision {
        self.sweep_delay.sweepable()
    }

    /// Whether a fetch for watches can go on at once, as after a page from this member's own store,
    /// or a request of another member waits only for its turn.
    fn has_pages_due<K: Kv>(&self, state: &State<K>) -> bool {
        self.watches.has_work() || self.calls.has_due_request(state.point.index)
    }

    /// Sends this member's report, and lets a leader change the map, when these are due.
    fn report<K: Kv>(&mut self, base: &mut Base<K>, is_log_large: bool, out: &mut Output<Node>) {
        let Base { state, reports, .. } = base;
        let own = reports.next_report(state, self.copies.progress());
        reports.tick(state);
        if reports.take_turn(state) {
            for peer in state.point.configuration.members().filter(|id| *id != state.config.me) {
                self.calls.send(&state.config, peer, ShardMessage::Report(own.clone()));
            }
        }
        if let Some(change) = reports.settle(state, &own, is_log_large) {
            out.done(Done::ShardChange(change));
        }
    }

    fn handle<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        from: NodeId,
        message: ShardMessage,
        out: &mut Output<Node>,
    ) {
        match message {
            ShardMessage::Request { call, index, page_bytes, request } => {
                let caller = ReturnAddress { member: from, call };
                self.calls.park(&base.state, caller, index, page_bytes, request)
            }
            ShardMessage::Response { call, response } => {
                if let Some(ended) = self.calls.take_response(&base.state, from, call, response) {
                    self.end_call(base, ended, out);
                }
            }
            ShardMessage::Pin(revision) => self.pins.pin(&mut base.state, revision),
            ShardMessage::Report(report) => base.reports.take(&base.state, from, report),
            ShardMessage::Load(report) => base.reports.take_load(from, report),
            ShardMessage::Busy => base.reports.note_busy(from),
        }
    }

    /// Gives each of the calls with these numbers to its next member, because the present one has
    /// failed.
    fn pass_on<K: Kv>(&mut self, base: &mut Base<K>, calls: Vec<u64>, out: &mut Output<Node>) {
        for number in calls {
            if let Some(ended) = self.calls.ask_next(&base.state, number) {
                self.end_call(base, ended, out);
            }
        }
    }

    /// Hands the result of a call to the work that waits for it.
    fn end_call<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        Ended { owner, response }: Ended,
        out: &mut Output<Node>,
    ) {
        let calls = &mut self.calls;
        match owner {
            Owner::Backup(id) => out.reply(id, backups::reply(base.state.store.revision(), response)),
            Owner::BackupPart(id) => self.backups.take_part(base, calls, id, response, out),
            Owner::Read { read, scan, part } => {
                self.reads.take_page(base, calls, read, scan, part, response, out)
            }
            Owner::Result { entry, part } => self.results.take(base, calls, entry, part, response, out),
            Owner::Copy(copy) => self.copies.take_page(base, copy, response, out),
            Owner::CopySize(copy) => self.copies.take_size(copy, response),
            Owner::Watches { lane, fetch, part } => {
                self.watches.take_events(base, lane, fetch, part, response, out)
            }
        }
    }

    /// Answers requests whose entries are applied, and hands all messages to the node.
    fn deliver<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) {
        // The bytes of responses that this job may still make.
        let mut room = base.state.config.sharding.piece_bytes.saturating_mul(PIECES_AT_ONCE_MAX);
        loop {
            if let Some(message) = self.calls.take_local() {
                self.handle(base, base.state.config.me, message, out);
            } else if room > 0
                && let Some(parked) = self.calls.take_due_request(base.state.point.index)
            {
                let response = self.serve(&mut base.state, parked.request, parked.page_bytes);
                room = room.saturating_sub(response.bytes());
                self.calls.respond(&base.state.config, parked.caller, response);
            } else {
                return self.calls.flush(out);
            }
        }
    }

    /// Answers a request from this member's store, with a page of about `page_bytes` at most. The
    /// response is `Lacking` if this member does not hold all keys of the request.
    fn serve<K: Kv>(&mut self, state: &mut State<K>, request: Request, page_bytes: u64) -> Response {
        let limit = page_sizes::limit(&request, &state.config.sharding);
        let bytes = page_bytes.min(limit as u64).max(1) as usize;
        let holds = |span: &Span| state.holdings.held().covers(span);
        match request {
            // Corrupt data must not spread.
            _ if state.is_corrupt() => Response::Lacking,
            Request::Result { entry, start, offset } => self.results.serve(entry, start, offset, bytes),
            Request::Page(request) if holds(&request.span) => serve::page(state, request, bytes),
            Request::LeaseKeys { lease, span } if holds(&span) => {
                serve::lease_keys(state, lease, &span, bytes)
            }
            Request::Events(request) if request.spans.spans().iter().all(holds) => {
                serve::events(state, &request, bytes)
            }
            Request::Narrowed { request, counts } if holds(&request.range.span()) => {
                serve::narrowed(state, &request, counts, bytes)
            }
            Request::CopySize { span } if holds(&span) => {
                let bytes = self.planning.sizes.bytes(state);
                Response::CopySize(bytes.map_or(0, |bytes| bytes[state.map.ranks(&span)].iter().sum()))
            }
            Request::Copy { span, cursor, until } if holds(&span) => {
                let response = serve::copy(state, &span, std::slice::from_ref(&span), &cursor, until, bytes);
                self.pins.pin_for(state, &cursor, &response);
                response
            }
            Request::CopyParts { span, parts, cursor, until } if parts.spans().iter().all(holds) => {
                let response = serve::copy(state, &span, parts.spans(), &cursor, until, bytes);
                self.pins.pin_for(state, &cursor, &response);
                response
            }
            _ => Response::Lacking,
        }
    }
}

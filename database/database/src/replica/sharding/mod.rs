//! The replica's work in a divided keyspace ([`shard_map`](crate::shard_map)).
//!
//! [`Sharding`] passes ticks, messages and responses to its parts:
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
//! pages that others ask for. The time is the sum of the node's ticks. None of this runs while the
//! keyspace is whole.

mod apply;
mod backups;
mod busy_keys;
mod calls;
mod copies;
mod page_sizes;
mod pins;
pub(super) mod planning;
mod reads;
mod results;
mod scan;
mod serve;
mod sizes;
mod sweep_delay;
mod watches;

use synod_machine::{NodeId, Output};
use synod_storage::kv::{Kv, Span};

use self::calls::{Calls, Ended, Owner, ReturnAddress};
use super::base::Base;
use super::state::{State, expect_engine};
use crate::node::{Done, Node};
use crate::shard_map::messages::{Request, Response, ShardMessage, ShardMessages};

/// Once its responses have the size of so many pieces, a job leaves the other requests for later.
/// Thousands of requests may become due together, each for a page.
const PIECES_AT_ONCE_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Sharding {
    pub calls: Calls,
    pub reads: reads::Reads,
    pub watches: watches::Watches,
    pub backups: backups::Backups,
    pub copies: copies::Copies,
    pub sweep_delay: sweep_delay::SweepDelay,
    pub planning: planning::Planning,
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

        base.persist_holdings(out);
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
            base.reports.forget(peer);
            let report = base.reports.own(&base.state, self.copies.progress());
            self.calls.send(&base.state.config, peer, ShardMessage::Report(report));
        } else {
            base.reports.note_down(peer);
            self.pass_on(base, self.calls.waiting_for(peer), out);
        }
    }

    /// Continues after a snapshot of the shared state, which has applied these proposals of this
    /// node.
    pub fn follow_snapshot<K: Kv>(&mut self, base: &mut Base<K>, sequences: &[u64]) {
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
        base.reports.report_status(&base.state, out);
        self.planning.follow_map(base);
        self.reads.begin(base, &mut self.calls, out);
        self.sweep_delay.follow(&mut base.state);
        self.watches.fetch(base, &mut self.calls, out);
        self.deliver(base, out);
    }

    /// Whether pages from this member's own store have left fetches that can go on, or requests of
    /// other members wait only for their turn.
    pub fn has_idle_work<K: Kv>(&self, state: &State<K>) -> bool {
        self.watches.has_work() || self.calls.has_due_request(state.point.index)
    }

    /// Continues such work by one page, between other jobs. Returns whether there is more.
    pub fn idle<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) -> bool {
        self.sweep_delay.follow(&mut base.state);
        if self.has_idle_work(&base.state) {
            self.watches.fetch(base, &mut self.calls, out);
            self.deliver(base, out);
        }
        self.planning.idle(base) || self.has_idle_work(&base.state)
    }

    /// Sends this member's report, and lets a leader change the map, when these are due.
    fn report<K: Kv>(&mut self, base: &mut Base<K>, is_log_large: bool, out: &mut Output<Node>) {
        let Base { state, reports, .. } = base;
        let own = reports.own(state, self.copies.progress());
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

    /// Gives calls whose members have failed to the next ones.
    fn pass_on<K: Kv>(&mut self, base: &mut Base<K>, calls: Vec<u64>, out: &mut Output<Node>) {
        for number in calls {
            if let Some(ended) = self.calls.ask_next(&base.state, number) {
                self.end_call(base, ended, out);
            }
        }
    }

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

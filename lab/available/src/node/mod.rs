//! The machine of a node: it hands each input to the part that it is for.

mod listing;
mod log;
mod membership;
mod peers;
mod reads;
mod requests;
mod rounds;
mod writes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};
use synod_protocols::failure::swim::{self, Swim, Table};
use synod_protocols::merkle::Digest;

use crate::api::{Command, Kind, Refusal, Reply, Stage};
use crate::config::{Config, Flaw};
use crate::jobs::{Done, Job, Outcome, Summary, Task};
use crate::messages::{Body, Item, MARK, MARK_MASK, Message, OVERHEAD_BYTES, Scan, Write, batches};
use crate::placement::Placement;
use crate::record::Change;
use crate::roster::Roster;

use log::Log;
use peers::Peer;
use requests::Requests;
use rounds::Exchange;
use writes::Forwards;

type Fx<'a> = Effects<'a, Store>;

/// One node of the store. Its worker is a [`Replica`](crate::Replica).
#[derive(Debug)]
pub struct Store {
    me: NodeId,
    config: Config,
    now: Mono,
    /// Drawn at the start. Peers that see a new one know that this node may have lost anything.
    life: u64,
    /// The last number of a request or of a step of a round. It begins at random, because answers
    /// to an earlier life may still arrive.
    number: u64,
    roster: Roster,
    /// The digest of the roster.
    view: Digest,
    placement: Placement,
    /// The member that this node asks for the roster until it has one.
    seed: Option<NodeId>,
    /// The nodes that get the roster at the next tick.
    uninformed: BTreeSet<NodeId>,
    /// When the members that do not answer were last sent the roster.
    called: Mono,
    swim: Swim,
    peers: BTreeMap<NodeId, Peer>,
    exchanges: BTreeMap<NodeId, Exchange>,
    /// For each partition, whether this node owns it and has received it from every member.
    settled: Vec<bool>,
    /// The replica's partitions at the last survey.
    partitions: Vec<Summary>,
    is_surveying: bool,
    log: Log,
    requests: Requests,
    forwards: Forwards,
    /// The size of each unfinished job, and their sum.
    jobs: VecDeque<usize>,
    job_bytes: usize,
    /// The size of recent records, at which a read is counted before its own size is known.
    read_bytes: usize,
    /// The items that leave together at the end of the step.
    outbox: BTreeMap<NodeId, Vec<Item>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Tick,
    Swim(swim::Timer),
}

synod_machine::words! {
    Timer { Self::Tick => "tick"; Self::Swim(timer) => "{timer:?}"; }
}

impl Store {
    /// The node `me`. If its log is empty, it founds a group with `founders`, which must be the
    /// same on all of them. A node that is not among them waits for [`Command::Join`].
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Config, founders: &[NodeId]) -> Store {
        assert!(config.replicas > 0, "expected at least one replica, found 0");
        let is_founder = founders.contains(&me);
        let roster = if is_founder { Roster::found(founders, config.replicas) } else { Roster::default() };
        Store {
            me,
            now: Mono::ZERO,
            life: 0,
            number: 0,
            view: 0,
            settled: vec![false; config.partitions()],
            partitions: vec![Summary::default(); config.partitions()],
            placement: Placement::new(&roster, config.partition_bits),
            roster,
            seed: None,
            uninformed: BTreeSet::new(),
            called: Mono::ZERO,
            swim: Swim::new(me, config.swim.clone(), Table::new([].into()), Vec::new()),
            peers: BTreeMap::new(),
            exchanges: BTreeMap::new(),
            is_surveying: false,
            log: Log::default(),
            requests: Requests::default(),
            forwards: Forwards::default(),
            jobs: VecDeque::new(),
            job_bytes: 0,
            read_bytes: 0,
            outbox: BTreeMap::new(),
            config,
        }
    }

    fn start(&mut self, cx: &Context<'_>, saved: Vec<Write>, fx: &mut Fx) {
        let drawn = fx.entropy();
        self.life = drawn & !MARK_MASK | MARK;
        self.number = fx.entropy() >> 8;
        let life = if self.config.has(Flaw::ReuseActor) { self.me.0 } else { drawn };
        self.work(Job::Begin { life }, 0, fx);
        self.replay(saved, fx);
        self.step_swim(cx, Input::Start { saved: self.log.swim.into_iter().collect() }, fx);
        self.enter_view(fx);
        self.tick(cx, fx);
    }

    fn tick(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        self.align_swim(cx, fx);
        self.call_missing();
        self.spread_roster(fx);
        self.review_requests(cx, fx);
        self.repeat_asks(cx, fx);
        self.survey(fx);
        let interval = (self.config.patience / 4).max(Duration::from_millis(1));
        fx.arm(Timer::Tick, interval..=interval);
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Fx) {
        let begun = match command {
            Command::Get { key, r } => self.get(id, key, r, None, fx),
            Command::Put { key, .. } | Command::Delete { key, .. } if Kind::of(&key).0 != Kind::Value => {
                Err(Refusal::WrongKind)
            }
            Command::Put { key, value, context, w } => {
                self.change(id, Task::Change(Change { key, value: Some(value), context }), w, fx)
            }
            Command::Delete { key, context, w } => {
                self.change(id, Task::Change(Change { key, value: None, context }), w, fx)
            }
            Command::Update { key, update, r, w } => self.update(id, key, update, (r, w), fx),
            Command::List { kind, prefix, after, limit, r } => {
                self.list(id, Scan { kind, prefix, after, limit: limit.max(1) }, r, fx)
            }
            Command::Peek { key } => self.peek(id, key, fx),
            Command::Status => return fx.reply(id, Reply::Status(Box::new(self.status()))),
            Command::CatchUp => return self.catch_up(id, fx),
            Command::Join(seed) => self.join(id, seed, fx),
            Command::Leave(node) => self.call_roll(id, node, Stage::Leaving, fx),
            Command::Remove(node) => self.call_roll(id, node, Stage::Removed, fx),
            Command::ForceRemove(node) => self.dismiss(id, node, Stage::Removed, fx),
        };
        if let Err(refusal) = begun {
            fx.reply(id, Reply::Refused(refusal));
        }
    }

    fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        let Message { life, view, body } = message;
        if let Body::Roster(roster) = &body
            && !self.merge_roster(roster, fx)
        {
            return fx.note("available.foreign rosters", 1);
        }
        if view != self.view {
            self.inform(from);
        }
        let is_member = self.roster.has(self.me);
        if is_member && self.roster.stage(from) == Some(Stage::Removed) {
            // It may only hand over its records, for which it must know this node's life.
            return match body {
                Body::Ask { number, life, ask } if view == self.view && life == self.life => {
                    self.on_ask(from, number, ask, fx);
                }
                _ => self.inform(from),
            };
        }
        if self.roster.stage(self.me).is_none() || !self.peers.contains_key(&from) {
            return;
        }
        if self.hear(from, life) {
            self.exchanges.insert(from, Exchange::default());
            self.inform(from);
        }
        match body {
            Body::Swim(_) | Body::Items(_) if !is_member => {}
            Body::Swim(message) => self.step_swim(cx, Input::Receive { from, message }, fx),
            Body::Items(items) => self.receive_items(from, view, items, fx),
            Body::Ask { number, life, ask } if view == self.view && life == self.life => {
                self.on_ask(from, number, ask, fx);
            }
            Body::Answer { number, differing } if view == self.view => {
                self.set_silent(from, false);
                self.on_answer(from, number, &differing, fx);
            }
            Body::Roster(_) | Body::Ask { .. } | Body::Answer { .. } => {}
        }
    }

    fn receive_items(&mut self, from: NodeId, view: Digest, items: Vec<Item>, fx: &mut Fx) {
        let mut stores = Vec::new();
        for item in items {
            match item {
                Item::Store { request, entry } => stores.push((request, entry)),
                Item::Stored { request, is_settled } => self.on_stored(from, request, is_settled, fx),
                Item::Fetch { request, key } => self.on_fetch(from, request, key, fx),
                Item::Fetched { request, record, is_settled } => {
                    self.requests.note_view(request, view);
                    self.on_fetched(from, request, record, is_settled, fx);
                }
                Item::Forward { request, life, change, quorum } => {
                    self.on_forward(from, request, life, Task::Change(change), quorum, fx);
                }
                Item::ForwardEdit { request, life, edit, quorum } => {
                    self.on_forward(from, request, life, Task::Edit(edit), quorum, fx);
                }
                Item::Scan { request, scan } => self.on_scan(from, request, scan, fx),
                Item::Scanned { request, piece } => {
                    self.requests.note_view(request, view);
                    self.on_scanned(from, request, piece, fx);
                }
                Item::Forwarded { request, reply } => self.on_forwarded(from, request, reply, fx),
            }
        }
        self.on_stores(from, stores, fx);
    }

    fn on_done(&mut self, done: Done, fx: &mut Fx) {
        self.job_bytes -= self.jobs.drain(..done.jobs).sum::<usize>();
        for outcome in done.outcomes {
            match outcome {
                Outcome::Written { request, entry, context } => self.on_written(request, entry, context, fx),
                Outcome::Refused { request, refusal } => self.finish(request, Reply::Refused(refusal), fx),
                Outcome::Read { reader, record } => self.on_read(reader, record, fx),
                Outcome::Surveyed { view, partitions } => self.on_surveyed(view, partitions, fx),
                Outcome::Leaves { peer, number, partition, digests } => {
                    self.on_leaves(peer, number, partition, digests, fx);
                }
                Outcome::Page { peer, number, records, last } => {
                    self.on_page(peer, number, records, last, fx)
                }
                Outcome::Compared { peer, number, view, differing } if view == self.view => {
                    self.send_durably(peer, Body::Answer { number, differing }, fx);
                }
                Outcome::Compared { .. } => {}
                Outcome::Scanned { node, request, piece } => self.on_piece(node, request, piece, fx),
                Outcome::Persisted(ticket) => self.on_persisted(ticket, fx),
            }
        }
    }

    fn work(&mut self, job: Job, bytes: usize, fx: &mut Fx) {
        self.jobs.push_back(OVERHEAD_BYTES + bytes);
        self.job_bytes += OVERHEAD_BYTES + bytes;
        fx.work(job);
    }

    /// The bytes that wait for the replica or the disk.
    fn queued_bytes(&self) -> usize {
        self.job_bytes + self.log.unsynced_bytes
    }

    /// Peers may queue more than clients, so that requests which were admitted can finish.
    fn admits_peers(&self, fx: &mut Fx) -> bool {
        let has_room = self.queued_bytes() <= 2 * self.config.backlog_bytes_max;
        if !has_room {
            fx.note("available.dropped in overload", 1);
        }
        has_room
    }

    /// Merging the writes of many nodes that were cut off can make a record too large to travel.
    fn fits(&self, record: &[u8], fx: &mut Fx) -> bool {
        let fits = record.len() <= self.config.record_bytes_max;
        if !fits {
            fx.note("available.records too large", 1);
        }
        fits
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    fn is_on_ring(&self) -> bool {
        self.placement.preference(0).contains(&self.me)
    }

    fn post(&mut self, to: NodeId, item: Item) {
        self.outbox.entry(to).or_default().push(item);
    }

    fn message(&self, body: Body) -> Message {
        Message { life: self.life, view: self.view, body }
    }

    /// Sends a message once everything that this node has taken so far is durable.
    fn send_durably(&mut self, to: NodeId, body: Body, fx: &mut Fx) {
        let ticket = self.flush_log(fx);
        fx.hold(ticket, |fx| fx.send(to, self.message(body)));
    }

    fn flush(&mut self, fx: &mut Fx) {
        self.flush_log(fx);
        self.checkpoint(fx);
        for (to, items) in std::mem::take(&mut self.outbox) {
            for items in batches(items, self.config.batch_bytes, Item::bytes) {
                fx.send(to, self.message(Body::Items(items)));
            }
        }
    }
}

#[cfg(feature = "sim")]
impl Store {
    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(crate) fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Surveys never end, and with slow workers some node has one under way at any time.
    pub(crate) fn is_idle(&self) -> bool {
        self.jobs.len() == usize::from(self.is_surveying) && self.requests.is_empty()
    }
}

impl Machine for Store {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Write;
    type Job = Job;
    type Done = Done;

    const NEEDS: Needs = Needs::NONE;
    const PICTURES: &'static [Picture] = crate::words::PICTURES;
    const SENTENCES: &'static [Sentence] = crate::words::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.now = cx.now;
        match input {
            Input::Start { saved } => self.start(cx, saved, fx),
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } => self.receive(cx, from, message, fx),
            Input::Done(done) => self.on_done(done, fx),
            Input::Durable(ticket) => {
                for (request, is_settled) in self.log.on_durable(ticket) {
                    self.on_stored(self.me, request, is_settled, fx);
                }
                self.step_swim(cx, Input::Durable(ticket), fx);
            }
            Input::Fire(Timer::Tick) => self.tick(cx, fx),
            Input::Fire(Timer::Swim(_)) if self.roster.stage(self.me) == Some(Stage::Removed) => {}
            Input::Fire(Timer::Swim(timer)) => self.step_swim(cx, Input::Fire(timer), fx),
            Input::Link { peer, up } => {
                self.set_silent(peer, !up);
                if up && self.roster.has(peer) {
                    self.inform(peer);
                }
            }
        }
        self.flush(fx);
    }

    fn inspect(&self, view: &mut View) {
        let status = self.status();
        view.list("stage", status.stage);
        view.list("members", self.roster.members().map(|(node, ..)| node));
        view.show("keys", status.keys);
        view.show("keys to hand over", status.keys_to_hand_over);
        view.show("partitions awaited", status.partitions_awaited);
        view.show("backlog bytes", self.queued_bytes() + self.requests.bytes());
        view.scope("swim", |view| self.swim.inspect(view));
    }

    fn is_routine_message(message: &Message) -> bool {
        matches!(&message.body, Body::Swim(message) if Swim::is_routine_message(message))
    }
}

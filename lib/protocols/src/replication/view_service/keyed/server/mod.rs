//! A server: it keeps the log, takes its place in each view, and answers clients.
//!
//! A server enters a new view in three steps. It makes the view durable (`on_view`), takes its
//! place in it (`take_place`), and comes *in step*: its log then continues that of its upstream
//! neighbour, from which it has received a *transfer* of the updates that it lacked. The first
//! server of a view has no such neighbour, and is in step at once. A server's *followers* are its
//! downstream neighbours, and `neighbours.rs` has the exchange with them.
//!
//! The servers are arranged as a primary with backups, or as a chain that ends with its *tail*. The
//! first server takes the writes, and the primary or the tail *answers* on behalf of all. An update
//! is *durable* once it is on this server's disk, and *stable* once it is also on the disks of the
//! servers downstream. The primary and the servers of a chain *commit* what is stable, and a backup
//! learns the commits from its primary. Committed updates change the log's *registers*, which hold
//! the value of each key.

mod neighbours;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use synod_machine::{Context, Input, Mono, NodeId, RequestId, Ticket, View as Inspection};

use super::{
    Arrangement, Command, Config, Datum, Fx, Log, Lsn, Message, Node, Place, Reads, Record, Reply, Tick,
    Update, View,
};
use crate::credible::credible_max;
use crate::data::{Key, Value};
use neighbours::Follower;

/// Tells [`Log::commit`] that no downstream server needs any update kept.
const NONE_NEEDED: Lsn = Lsn(u64::MAX - 1);
/// A server that is not in step ticks this many times as often, to repeat its request.
const OUT_OF_STEP_SPEEDUP: u32 = 5;
/// The most registers that `inspect` provides for the laboratory's pictures.
const SHOWN_MAX: usize = 4;

/// A replica of the registers, in the role that the current view gives it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server<K = Key, V = Value> {
    me: NodeId,
    pub(super) config: Config,
    /// Whether the server that commits a request answers it, even if another one took it from the
    /// client.
    replies_anywhere: bool,
    /// The writes that this server took from clients and has not answered. Empty with
    /// `replies_anywhere`.
    taken: BTreeMap<Lsn, RequestId>,
    log: Log<K, V>,
    /// The newest view that it knows.
    view: View,
    /// Its place in that view. `None` if it has no part in it, took part before a restart, or is
    /// still `adopting` it.
    place: Option<Place>,
    /// The write of a new view, until it is durable. The server then takes its place in that view.
    adopting: Option<Ticket>,
    /// Whether its log continues that of the upstream neighbour.
    in_step: bool,
    /// The last update in its log when it came into step. A synchronous primary or a tail answers
    /// no read until that update is committed, because an earlier view may have acknowledged it to
    /// a client.
    known_from: Lsn,
    /// When this life of the server began.
    started: Mono,
    /// The end of its lease. Until then the view service does not leave it out of a view.
    lease_until: Mono,
    /// The last update on this disk.
    durable: Lsn,
    /// The records of updates that are not durable yet, oldest first.
    writes: VecDeque<Unsynced>,
    /// The last update that is durable here and at all downstream servers.
    stable: Lsn,
    /// Updates that cannot be appended yet, because earlier ones or the transfer have not arrived.
    early: BTreeMap<Lsn, Update<K, V>>,
    /// The progress of each downstream neighbour in this view.
    followers: BTreeMap<NodeId, Follower>,
    /// Records on disk since the last checkpoint.
    records: usize,
}

/// A record on its way to the disk, and the last update that is durable with it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Unsynced {
    ticket: Ticket,
    last: Lsn,
}

impl<K: Datum, V: Datum> Server<K, V> {
    pub(crate) fn with(me: NodeId, config: Config, replies_anywhere: bool) -> Self {
        Server {
            me,
            config,
            replies_anywhere,
            taken: BTreeMap::new(),
            log: Log::default(),
            view: View::default(),
            place: None,
            adopting: None,
            in_step: false,
            known_from: Lsn::default(),
            started: Mono::ZERO,
            lease_until: Mono::ZERO,
            durable: Lsn::default(),
            writes: VecDeque::new(),
            stable: Lsn::default(),
            early: BTreeMap::new(),
            followers: BTreeMap::new(),
            records: 0,
        }
    }

    /// The updates that this server has, including those that are not committed yet.
    pub fn log(&self) -> &Log<K, V> {
        &self.log
    }

    /// The newest view that it knows.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Its place in the view, once its log continues that of the upstream neighbour.
    pub fn place(&self) -> Option<&Place> {
        if self.in_step { self.place.as_ref() } else { None }
    }

    pub(crate) fn inspect(&self, view: &mut Inspection) {
        view.flag("in step", self.place().is_some());
        view.list("last, committed", [self.log.last(), self.log.committed()]);
        for (key, value) in self.log.registers() {
            view.show(&alloc::format!("{key:?}"), value);
        }
        // The names that begin with `_` are only for the laboratory's pictures.
        if self.config.lease.is_none() {
            view.text("_bug", "no-lease");
        }
        view.show("_last", self.log.last());
        view.show("_committed", self.log.committed());
        let copies = self.log.registers().iter().take(SHOWN_MAX);
        view.pairs(
            "_copies",
            copies.map(|(key, value)| (alloc::format!("copies/{key:?}"), alloc::format!("{value:?}"))),
        );
        let is_behind = |(_, follower): &(&NodeId, &Follower)| {
            follower.delays_commits && follower.acknowledged < self.log.last()
        };
        view.waits_for(self.followers.iter().filter(is_behind).map(|(node, _)| *node));
    }

    pub(crate) fn step(&mut self, cx: &Context<'_>, input: Input<Node<K, V>>, fx: &mut Fx<'_, K, V>) {
        match input {
            Input::Start { saved } => {
                self.restore(saved);
                self.started = cx.now;
                self.say_alive(cx.now, fx);
            }
            Input::Fire(Tick) => {
                self.say_alive(cx.now, fx);
                self.advance_stable(cx.now, fx);
                self.repeat_unanswered(cx.now, fx);
            }
            Input::Command { id, command: Command::Write(key, value) } => {
                self.write(id, key, value, cx.now, fx);
            }
            Input::Command { id, command: Command::Read(key) } => self.read(id, key, cx.now, fx),
            Input::Durable(ticket) => self.on_durable(ticket, cx.now, fx),
            Input::Receive { from, message: Message::View { view, at } } if from == self.config.service => {
                self.on_view(view, at, cx.now, fx);
            }
            Input::Receive { from, message } => self.on_neighbour(from, message, cx.now, fx),
            Input::Done(_) | Input::Link { .. } => {}
        }
    }

    // The log on disk.

    fn restore(&mut self, saved: Vec<Record<K, V>>) {
        self.records = saved.len();
        for record in saved {
            match record {
                Record::View(view) => self.view = view,
                Record::Updates { after, updates, committed } => {
                    self.log.replace_after(after, &updates);
                    self.log.commit(committed, NONE_NEEDED, self.config.retained_max);
                }
                Record::Checkpoint(view, log) => {
                    self.view = view;
                    self.log = log;
                }
            }
        }
        self.durable = self.log.last();
    }

    /// Writes a record, or a checkpoint in its place if there are too many. So the change must
    /// already be in `self.view` or `self.log`.
    fn record(&mut self, record: Record<K, V>, fx: &mut Fx<'_, K, V>) -> Ticket {
        self.records += 1;
        if self.records <= self.config.records_max {
            return fx.write(record);
        }
        self.checkpoint(fx)
    }

    fn checkpoint(&mut self, fx: &mut Fx<'_, K, V>) -> Ticket {
        self.records = 0;
        let ticket = fx.write(Record::Checkpoint(self.view.clone(), self.log.clone()));
        fx.forget(ticket);
        ticket
    }

    /// Adds updates to the log, in place of all after `after`, and writes them. Returns `false` if
    /// they would replace a committed update or leave a gap.
    fn append(&mut self, after: Lsn, updates: Vec<Update<K, V>>, fx: &mut Fx<'_, K, V>) -> bool {
        if !self.log.replace_after(after, &updates) {
            return false;
        }
        // What the disk has or will have after `after` belongs to the replaced updates.
        self.durable = self.durable.min(after);
        self.writes.retain(|write| write.last <= after);
        let committed = self.log.committed();
        let ticket = self.record(Record::Updates { after, updates, committed }, fx);
        self.writes.push_back(Unsynced { ticket, last: self.log.last() });
        true
    }

    fn on_durable(&mut self, ticket: Ticket, now: Mono, fx: &mut Fx<'_, K, V>) {
        let before = self.durable;
        while let Some(write) = self.writes.pop_front_if(|write| write.ticket <= ticket) {
            self.durable = write.last;
        }
        if self.adopting.is_some_and(|record| record <= ticket) {
            self.adopting = None;
            self.take_place(now, fx);
        }

        // An asynchronous primary answers a write as soon as its own disk has it.
        let answers = self.answers(now);
        if self.config.arrangement.is_asynchronous() && answers {
            for update in self.log.after(before).into_iter().flatten() {
                if update.lsn <= self.durable {
                    self.answer_write(&update, answers, fx);
                }
            }
        }
        self.advance_stable(now, fx);
    }

    // Views.

    /// Sends a heartbeat to the view service, and arms the next tick.
    fn say_alive(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        // Only a view that was read from the disk contains this server without giving it a place.
        let restarted = self.place.is_none() && self.adopting.is_none() && self.view.contains(self.me);
        let message = Message::Alive { view: self.view.number, restarted, last: self.log.last(), at: now };
        fx.send(self.config.service, message);

        let usual = self.config.alive_every;
        let every = if self.in_step { usual } else { usual / OUT_OF_STEP_SPEEDUP };
        fx.arm(Tick, every..=every);
    }

    /// Handles an announcement of the view service. `at` is when this server sent the heartbeat
    /// that it answers, if it answers one.
    fn on_view(&mut self, view: View, at: Option<Mono>, now: Mono, fx: &mut Fx<'_, K, V>) {
        if view.number < self.view.number || view.number > credible_max(self.view.number) {
            fx.note("view_service.ignored", 1);
            return;
        }
        if view.number > self.view.number {
            // Its role in the old view ends, whether or not it has one in the new view.
            self.place = None;
            self.in_step = false;
            self.view = view;
            self.adopting = Some(self.record(Record::View(self.view.clone()), fx));
        }

        // The lease counts from a heartbeat, which must be one of this life.
        if let Some(at) = at
            && (self.started..=now).contains(&at)
            && let Some(lease) = self.config.lease
        {
            self.lease_until = self.lease_until.max(at + lease);
        }
    }

    /// Takes its place in the view. The first server continues its own log, the others ask their
    /// upstream neighbours for theirs.
    fn take_place(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        self.place = self.config.arrangement.place(&self.view, self.me);
        self.stable = Lsn::default();
        self.followers = BTreeMap::new();
        self.early.clear();
        if self.place.as_ref().is_none_or(|place| place.upstream.is_some()) {
            // The log of another server is authoritative in this view, and may replace these
            // writes.
            self.taken.clear();
        }

        let Some(Place { upstream, downstream, .. }) = &self.place else { return };
        self.followers = downstream.iter().map(|node| (*node, Follower::default())).collect();
        match *upstream {
            None => self.come_into_step(now, fx),
            Some(_) => self.ask_to_follow(fx),
        }
    }

    fn ask_to_follow(&mut self, fx: &mut Fx<'_, K, V>) {
        if let Some(upstream) = self.place.as_ref().and_then(|place| place.upstream) {
            fx.send(upstream, Message::Follow { view: self.view.number, committed: self.log.committed() });
        }
    }

    fn come_into_step(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        self.in_step = true;
        self.known_from = self.log.last();

        // The followers that asked too early get their transfers now.
        let mut waiting = Vec::new();
        for (node, follower) in &mut self.followers {
            if let Some(committed) = follower.early_follow.take() {
                waiting.push((*node, committed));
            }
        }
        for (node, committed) in waiting {
            self.transfer(node, committed, now, fx);
        }
        self.advance_stable(now, fx);
    }

    /// Whether it is the primary or the tail, and may answer clients because it has a lease.
    fn answers(&self, now: Mono) -> bool {
        self.has_lease(now) && self.place().is_some_and(|place| place.answers)
    }

    fn has_lease(&self, now: Mono) -> bool {
        self.config.lease.is_none() || now < self.lease_until
    }

    // Clients.

    fn write(&mut self, request: RequestId, key: K, value: V, now: Mono, fx: &mut Fx<'_, K, V>) {
        let is_first = self.has_lease(now) && self.place().is_some_and(|place| place.upstream.is_none());
        if !is_first {
            let first = self.view.servers.first().copied();
            fx.reply(request, Reply::NotHere(first.filter(|node| *node != self.me)));
            return;
        }
        let last = self.log.last();
        let pending = last.0 - self.log.committed().0;
        if pending >= self.config.pending_max || self.log.is_congested() {
            fx.reply(request, Reply::NotHere(None));
            return;
        }
        if !self.log.has_room(&key, &value) {
            fx.reply(request, Reply::Full);
            return;
        }

        if !self.replies_anywhere {
            self.taken.insert(last.next(), request);
        }
        self.append(last, Vec::from([Update { lsn: last.next(), request, key, value }]), fx);
        self.pass_on(now, fx);
    }

    /// Answers a completed write, if it is this server's job to do so. With `replies_anywhere` that
    /// depends on `answers`, which says whether this server answers on behalf of all.
    fn answer_write(&mut self, update: &Update<K, V>, answers: bool, fx: &mut Fx<'_, K, V>) {
        let took_it = self.taken.remove(&update.lsn) == Some(update.request);
        if took_it || (self.replies_anywhere && answers) {
            fx.reply(update.request, Reply::Written(update.lsn));
        }
    }

    fn read(&mut self, request: RequestId, key: K, now: Mono, fx: &mut Fx<'_, K, V>) {
        if self.answers(now) {
            self.answer_read(request, &key, fx);
            return;
        }

        let answering = self.config.arrangement.answering(&self.view).filter(|node| *node != self.me);
        // A joining server lacks the updates that are committed without it.
        let is_serving =
            self.has_lease(now) && self.place().is_some() && self.view.servers.contains(&self.me);
        // `Reads::Tail` stands for every case in which the client has to ask another server.
        let reads = match self.config.arrangement {
            Arrangement::Chain { reads } if is_serving => reads,
            _ => Reads::Tail,
        };
        match (reads, answering) {
            (Reads::Unchecked, _) => fx.reply(request, Reply::Value(self.log.registers().get(&key).cloned())),
            (Reads::Everywhere, _) if self.log.pending_of(&key).is_none() => {
                fx.reply(request, Reply::Value(self.log.registers().get(&key).cloned()));
            }
            // Only the tail knows whether the pending update is committed.
            (Reads::Everywhere, Some(tail)) if self.replies_anywhere => {
                fx.note("chain.queries", 1);
                fx.send(tail, Message::Query { view: self.view.number, request, key });
            }
            _ => fx.reply(request, Reply::NotHere(answering)),
        }
    }

    /// Answers a read as the primary or the tail.
    fn answer_read(&mut self, request: RequestId, key: &K, fx: &mut Fx<'_, K, V>) {
        let committed = || self.log.registers().get(key).cloned();
        // An asynchronous primary acknowledges writes before their commit, so reads must see them.
        let reply = if self.config.arrangement.is_asynchronous() {
            Reply::Value(self.log.pending_of(key).map(|update| update.value.clone()).or_else(committed))
        } else if self.log.committed() < self.known_from {
            Reply::NotHere(None)
        } else {
            Reply::Value(committed())
        };
        fx.reply(request, reply);
    }
}

//! Machines of a few nodes, stepped by hand: for tests that choose the order of events.
//!
//! A [`Cluster`] drives each of its machines with a [`Runner`], as the server does.
//! It has the messages in flight, a disk, timers and clocks for each node, and choices that are
//! scripted or follow from a seed. But nothing happens by itself: the test delivers a message or
//! drops it, syncs a disk, fires a timer, crashes a node. So a test can play one particular order of
//! events, such as a figure of a paper. To search for an order that breaks a machine, use
//! [`Hunt`](crate::Hunt) or [`explore`](crate::explore) instead.
//!
//! # Example
//!
//! A counter with a copy at another node. An [`Environment`] checks an invariant after each step.
//!
//! ```
//! use std::collections::BTreeMap;
//! use synod_machine::*;
//! use synod_sim::manual::{Cluster, Environment, Node};
//!
//! struct Counter { copy: Option<NodeId>, total: u64 }
//!
//! impl Machine for Counter {
//!     type Message = u64;
//!     type Timer = Never;
//!     type Command = u64;
//!     type Reply = u64;
//!     type Event = Never;
//!     type Write = u64;
//!     type Job = Never;
//!     type Done = Never;
//!     const NEEDS: Needs = Needs { reliable: true, stable_storage: true, ..Needs::NONE };
//!
//!     fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
//!         match input {
//!             Input::Start { saved } => self.total = saved.iter().sum(),
//!             Input::Command { id, command: amount } => {
//!                 self.total += amount;
//!                 let (copy, total) = (self.copy, self.total);
//!                 let ticket = fx.write(amount);
//!                 fx.hold(ticket, |fx| {
//!                     copy.into_iter().for_each(|copy| fx.send(copy, amount));
//!                     fx.reply(id, total);
//!                 });
//!             }
//!             Input::Receive { message: amount, .. } => {
//!                 self.total += amount;
//!                 fx.write(amount);
//!             }
//!             _ => {}
//!         }
//!     }
//!
//!     fn inspect(&self, view: &mut View) { view.show("total", self.total); }
//! }
//!
//! const N1: NodeId = NodeId(1);
//! const N2: NodeId = NodeId(2);
//!
//! struct CopyIsBehind;
//! impl Environment<Counter> for CopyIsBehind {
//!     fn check(&mut self, nodes: &BTreeMap<NodeId, Node<Counter>>) -> Result<(), String> {
//!         let total = |id| nodes.get(&id)?.machine.as_ref().map(|counter| counter.total);
//!         match (total(N1), total(N2)) {
//!             (Some(original), Some(copy)) if copy > original => {
//!                 Err(format!("the copy has {copy}, the original only {original}"))
//!             }
//!             _ => Ok(()),
//!         }
//!     }
//! }
//!
//! let mut cluster = Cluster::with(CopyIsBehind);
//! cluster.sync_at_once = false;
//! cluster.start(N1, Counter { copy: Some(N2), total: 0 });
//! cluster.start(N2, Counter { copy: None, total: 0 });
//!
//! // Nothing leaves the node before its disk has the write.
//! let request = cluster.command(N1, 5);
//! assert!(cluster.network.is_empty() && cluster.reply(request).is_none());
//! cluster.sync(N1);
//! assert_eq!(cluster.reply(request), Some(&5));
//!
//! // The copy crashes before its disk has what it received.
//! cluster.deliver(0);
//! cluster.crash(N2, 0);
//! cluster.start(N2, Counter { copy: None, total: 0 });
//! assert_eq!(cluster.machine(N2).unwrap().total, 0);
//!
//! // A network that duplicates messages breaks what the counter needs.
//! cluster.command(N1, 7);
//! cluster.sync(N1);
//! cluster.network.push(cluster.network[0].clone());
//! cluster.deliver(0);
//! assert_eq!(cluster.violation, None);
//! cluster.deliver(0);
//! assert_eq!(cluster.violation.unwrap(), "the copy has 14, the original only 12");
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_machine::{
    Action, Choices, Context, Credit, Effect, Effects, Input, Loss, Machine, Mono, NodeId, Output, RequestId,
    Runner, SendId, Ticket, Worker,
};

use crate::clock::Clock;
use crate::event_queue::SimTime;
use crate::stream::nanos;
use crate::{Delay, Stream};

/// The code around the machines of a [`Cluster`]: their workers, and the checks of a test. An error
/// of a check is a sentence that says what was expected and what was found. `()` does nothing.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Environment<M: Machine> {
    /// Called with the input of each step, before the step.
    fn input(&mut self, node: NodeId, input: &Input<M>) {}

    /// Called with each message when it leaves its node.
    fn sent(&mut self, message: &InFlight<M::Message>) {}

    /// Called with each message at the end of its way, before its receiver's step. `loss` says why
    /// it does not arrive.
    fn delivery(&mut self, message: &InFlight<M::Message>, loss: Option<Loss>) {}

    /// Called when a node that is up crashes.
    fn crash(&mut self, node: NodeId) {}

    /// Called with each effect of a step, in order, before it is carried out. `machine` has made
    /// the step, and `cx` was its context.
    fn effect(&mut self, cx: &Context<'_>, machine: &M, effect: &Effect<M>) -> Result<(), String> {
        Ok(())
    }

    /// Called with each reply when it leaves its node.
    fn reply(&mut self, node: NodeId, id: RequestId, reply: &M::Reply) -> Result<(), String> {
        Ok(())
    }

    /// Checks the invariants after each step.
    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<M>>) -> Result<(), String> {
        Ok(())
    }

    /// Does a job, as the node's [`Worker`].
    fn work(&mut self, node: NodeId, now: Mono, job: M::Job, out: &mut Output<M>) {
        panic!("{node} has no worker for {job:?}");
    }
}

impl<M: Machine> Environment<M> for () {}

/// The workers of a cluster's nodes, as its environment.
#[derive(Clone, Debug, Default)]
pub struct Workers<W>(pub BTreeMap<NodeId, W>);

impl<M: Machine, W: Worker<M>> Environment<M> for Workers<W> {
    fn work(&mut self, node: NodeId, now: Mono, job: M::Job, out: &mut Output<M>) {
        self.0.get_mut(&node).expect("a worker for each node").work(now, job, out);
    }
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight<T> {
    /// Its number in the order of all sends.
    pub id: SendId,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The message.
    pub message: T,
    /// When [`Cluster::advance`] delivers it.
    pub arrives: Mono,
}

/// The range in which a timer can fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// The earliest time.
    pub least: Mono,
    /// The latest time.
    pub most: Mono,
    /// When it fires: drawn from the range, or the latest time in a cluster without a seed.
    pub due: Mono,
}

/// A node of a [`Cluster`]. Its log may be changed while it is down.
#[derive(Clone, Debug)]
pub struct Node<M: Machine> {
    /// The machine, if the node is up.
    pub machine: Option<M>,
    /// The writes on its disk, oldest first.
    pub log: Vec<(Ticket, M::Write)>,
    /// The last write that is durable.
    pub durable: Ticket,
    /// The armed timers. [`Node::set_due`] changes when one fires.
    pub timers: BTreeMap<M::Timer, Deadline>,
    /// Jobs that its worker has not done yet.
    pub jobs: VecDeque<M::Job>,
    /// How fast its clocks run, in parts per million.
    pub drift_ppm: i32,
    /// How far its wall clock is ahead, in nanoseconds.
    pub wall_offset_nanos: i64,
    /// The error bound that its wall clock states.
    pub wall_error: Duration,
    /// The timers in the order in which they are due. One that is not armed any more may be left.
    timer_queue: BTreeSet<(Mono, M::Timer)>,
    runner: Runner<M>,
    entropy: u64,
}

/// The next event of a [`Cluster`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due<T> {
    /// The message at this index of [`Cluster::network`] arrives.
    Message(usize),
    /// A node's timer fires.
    Timer(NodeId, T),
}

/// Nodes, the network between them, and the replies and events so far.
#[derive(Clone, Debug)]
pub struct Cluster<M: Machine, E = ()> {
    /// The nodes, up or down.
    pub nodes: BTreeMap<NodeId, Node<M>>,
    /// The messages in flight, in the order in which they left. To drop one, remove it; to
    /// duplicate one, add a copy.
    pub network: Vec<InFlight<M::Message>>,
    /// Links that lose their messages, each as sender and receiver.
    pub cut: BTreeSet<(NodeId, NodeId)>,
    /// How long messages take in [`Cluster::advance`]. Without a seed, the shortest time.
    pub delay: Delay,
    /// The links that take another time, each as sender and receiver.
    pub delays: BTreeMap<(NodeId, NodeId), Delay>,
    /// Whether writes are durable as soon as they are made. Otherwise see [`Cluster::sync`].
    pub sync_at_once: bool,
    /// Whether jobs are done as soon as they are given. Otherwise see [`Cluster::work`].
    pub work_at_once: bool,
    /// The next choices of the machines. When there is none, the seed chooses, or the first option
    /// is taken.
    pub choices: VecDeque<u32>,
    /// How many bytes the transport accepts for each peer.
    pub credit: usize,
    /// True time since the beginning.
    pub now: Mono,
    /// The replies that have left their nodes, with their times.
    pub replies: Vec<(Mono, NodeId, RequestId, M::Reply)>,
    /// The events that machines have emitted, with their times.
    pub events: Vec<(Mono, NodeId, M::Event)>,
    /// The counters of [`Effects::note`], over all nodes.
    pub notes: BTreeMap<&'static str, u64>,
    /// How many messages were sent.
    pub sent: u64,
    /// The first violation that the environment found.
    pub violation: Option<String>,
    /// The code around the machines.
    pub environment: E,
    stream: Option<Stream>,
    requests: u64,
}

impl<M: Machine> Cluster<M> {
    /// A cluster without nodes.
    pub fn new() -> Self {
        Cluster::with(())
    }
}

impl<M: Machine, E: Environment<M> + Default> Default for Cluster<M, E> {
    fn default() -> Self {
        Cluster::with(E::default())
    }
}

impl<M: Machine, E: Environment<M>> Cluster<M, E> {
    /// A cluster without nodes in this environment.
    pub fn with(environment: E) -> Self {
        Cluster {
            nodes: BTreeMap::new(),
            network: Vec::new(),
            cut: BTreeSet::new(),
            delay: Delay::Constant(Duration::ZERO),
            delays: BTreeMap::new(),
            sync_at_once: true,
            work_at_once: true,
            choices: VecDeque::new(),
            credit: usize::MAX,
            now: Mono::ZERO,
            replies: Vec::new(),
            events: Vec::new(),
            notes: BTreeMap::new(),
            sent: 0,
            violation: None,
            environment,
            stream: None,
            requests: 0,
        }
    }

    /// Draws choices, delays and the times of timers from a seed.
    #[must_use]
    pub fn seeded(mut self, seed: u64) -> Self {
        self.stream = Some(Stream::named(seed, "manual"));
        self
    }

    /// A node, which is added if it is not there: to set its clocks before it starts.
    pub fn node(&mut self, id: NodeId) -> &mut Node<M> {
        self.nodes.entry(id).or_insert_with(|| Node {
            machine: None,
            log: Vec::new(),
            durable: Ticket(0),
            timers: BTreeMap::new(),
            timer_queue: BTreeSet::new(),
            jobs: VecDeque::new(),
            drift_ppm: 0,
            wall_offset_nanos: 0,
            wall_error: Duration::ZERO,
            runner: Runner::new(Ticket(0)),
            // Different for each node, and short enough to read.
            entropy: id.0.wrapping_mul(100),
        })
    }

    /// The machine of a node that is up.
    pub fn machine(&self, id: NodeId) -> Option<&M> {
        self.nodes.get(&id)?.machine.as_ref()
    }

    /// The nodes that are up with their machines.
    pub fn machines(&self) -> impl Iterator<Item = (NodeId, &M)> {
        self.nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)))
    }

    /// Starts a node with the writes on its disk. If it is up, it crashes first.
    pub fn start(&mut self, id: NodeId, machine: M) {
        if self.machine(id).is_some() {
            self.crash(id, 0);
        }
        let node = self.node(id);
        node.machine = Some(machine);
        node.runner = Runner::new(node.durable);
        let saved = node.log.iter().map(|(_, write)| write.clone()).collect();
        self.step(id, Input::Start { saved });
    }

    /// Crashes a node. Its disk keeps the durable writes and the first `keep` of the others.
    pub fn crash(&mut self, id: NodeId, keep: usize) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        if node.machine.take().is_some() {
            self.environment.crash(id);
        }
        node.timers.clear();
        node.timer_queue.clear();
        node.jobs.clear();
        let durable = node.log.partition_point(|(ticket, _)| *ticket <= node.durable);
        node.log.truncate(durable + keep);
        node.durable = node.log.last().map_or(node.durable, |(ticket, _)| node.durable.max(*ticket));
    }

    /// Crashes a node, and loses its disk.
    pub fn wipe(&mut self, id: NodeId) {
        self.crash(id, 0);
        if let Some(node) = self.nodes.get_mut(&id) {
            node.log.clear();
            node.durable = Ticket(0);
        }
    }

    /// Cuts all links of a node to the others.
    pub fn isolate(&mut self, id: NodeId) {
        let others = self.nodes.keys().filter(|other| **other != id);
        self.cut.extend(others.flat_map(|other| [(id, *other), (*other, id)]));
    }

    /// A client's request. Returns the id that its replies carry.
    pub fn command(&mut self, id: NodeId, command: M::Command) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.step(id, Input::Command { id: request, command });
        request
    }

    /// The first reply to a request, if it has left.
    pub fn reply(&self, request: RequestId) -> Option<&M::Reply> {
        self.replies.iter().find(|(_, _, id, _)| *id == request).map(|(.., reply)| reply)
    }

    /// Whether a message from one node would reach the other.
    pub fn connects(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to)) && self.machine(to).is_some()
    }

    /// Takes a message from the network to its receiver. Returns whether it arrived.
    pub fn deliver(&mut self, index: usize) -> bool {
        let message = self.network.remove(index);
        self.receive(message)
    }

    /// Takes a message to its receiver that is not in the network. Returns whether it arrived.
    pub fn receive(&mut self, message: InFlight<M::Message>) -> bool {
        let arrives = self.connects(message.from, message.to);
        let loss = if self.machine(message.to).is_some() { Loss::LinkDown } else { Loss::ReceiverDown };
        self.environment.delivery(&message, (!arrives).then_some(loss));
        let InFlight { from, to, message, .. } = message;
        if arrives {
            self.step(to, Input::Receive { from, message });
        }
        arrives
    }

    /// The indices of the oldest message of each link. On FIFO links only these can arrive next.
    pub fn oldest_of_links(&self) -> Vec<usize> {
        let mut oldest = BTreeMap::new();
        for (index, message) in self.network.iter().enumerate() {
            oldest.entry((message.from, message.to)).or_insert(index);
        }
        oldest.into_values().collect()
    }

    /// Makes all writes of a node durable, and releases the effects that waited for them. Returns
    /// whether there was a write.
    pub fn sync(&mut self, id: NodeId) -> bool {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.machine.is_some()) else { return false };
        let last = node.runner.written();
        if last == node.durable {
            return false;
        }
        node.durable = last;
        for action in node.runner.synced(last) {
            self.carry_out(id, action);
        }
        self.step(id, Input::Durable(last));
        true
    }

    /// Does a node's oldest job. Returns whether there was one.
    pub fn work(&mut self, id: NodeId) -> bool {
        let Some(job) = self.nodes.get_mut(&id).and_then(|node| node.jobs.pop_front()) else { return false };
        let mut out = Output::default();
        self.environment.work(id, self.now, job, &mut out);
        for (request, reply) in out.replies {
            self.carry_out(id, Action::Reply(request, reply));
        }
        for done in out.done {
            self.step(id, Input::Done(done));
        }
        true
    }

    /// Fires a timer when it is due, or now if that is past. Returns whether it was armed.
    pub fn fire(&mut self, id: NodeId, timer: M::Timer) -> bool {
        let Some(deadline) = self.nodes.get_mut(&id).and_then(|node| node.disarm(&timer)) else {
            return false;
        };
        self.now = self.now.max(deadline.due);
        self.step(id, Input::Fire(timer));
        true
    }

    /// The timer that is due next.
    pub fn next_timer(&self) -> Option<(Mono, NodeId, M::Timer)> {
        let of_nodes = self.nodes.iter().filter_map(|(id, node)| {
            let is_armed = |(due, timer): &&(Mono, M::Timer)| {
                node.timers.get(timer).is_some_and(|deadline| deadline.due == *due)
            };
            let (at, timer) = node.timer_queue.iter().find(is_armed)?;
            Some((*at, *id, timer))
        });
        of_nodes.min().map(|(at, id, timer)| (at, id, timer.clone()))
    }

    /// The next message or timer, and its time.
    pub fn next_due(&self) -> Option<(Mono, Due<M::Timer>)> {
        let messages = self.network.iter().enumerate();
        let message = messages.map(|(index, message)| (message.arrives, index)).min();
        match (message, self.next_timer()) {
            (Some((at, index)), timer) if timer.as_ref().is_none_or(|(due, ..)| at <= *due) => {
                Some((at, Due::Message(index)))
            }
            (_, timer) => timer.map(|(at, id, timer)| (at, Due::Timer(id, timer))),
        }
    }

    /// Delivers the next message, or fires the next timer. Returns whether there was something.
    pub fn advance(&mut self) -> bool {
        let Some((at, due)) = self.next_due() else { return false };
        self.happen(at, due);
        true
    }

    /// Lets time pass, and does all that is due. `watch` sees the cluster after each event.
    pub fn run(&mut self, time: Duration, mut watch: impl FnMut(&Self)) {
        let end = self.now + time;
        while let Some((at, due)) = self.next_due().filter(|(at, _)| *at <= end) {
            self.happen(at, due);
            watch(self);
        }
        self.now = end;
    }

    fn happen(&mut self, at: Mono, due: Due<M::Timer>) {
        self.now = self.now.max(at);
        match due {
            Due::Message(index) => drop(self.deliver(index)),
            Due::Timer(id, timer) => drop(self.fire(id, timer)),
        }
    }

    /// Steps a node, if it is up, and carries out the effects.
    pub fn step(&mut self, id: NodeId, input: Input<M>) {
        if self.machine(id).is_some() {
            self.environment.input(id, &input);
        }
        self.call(id, |machine, cx, fx| machine.step(cx, input, fx));
    }

    /// Calls another method of a machine that has effects, and carries them out.
    pub fn call(&mut self, id: NodeId, method: impl FnOnce(&mut M, &Context<'_>, &mut Effects<'_, M>)) {
        let credit = Bytes(self.credit);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let (clock, now) = (node.clock(), SimTime::of(self.now.since_start()));
        let Some(machine) = &mut node.machine else { return };
        let cx = Context { me: id, now: clock.mono(now), wall: clock.wall(now), credit: &credit };
        let mut choices =
            Chooser { scripted: &mut self.choices, stream: self.stream.as_mut(), entropy: &mut node.entropy };
        node.runner.number_sends_from(SendId(self.sent));
        let mut effects = Vec::new();
        node.runner.call(&mut choices, &mut effects, |fx| method(machine, &cx, fx));
        for effect in effects {
            let machine = self.nodes[&id].machine.as_ref().expect("it has just made a step");
            let verdict = self.environment.effect(&cx, machine, &effect);
            self.judge(verdict);
            if let Some(action) = self.node(id).runner.admit(effect) {
                self.carry_out(id, action);
            }
        }
        self.sent = self.nodes[&id].runner.next_send().0;
        let verdict = self.environment.check(&self.nodes);
        self.judge(verdict);
        if self.sync_at_once {
            self.sync(id);
        }
        while self.work_at_once && self.work(id) {}
    }

    fn judge(&mut self, verdict: Result<(), String>) {
        if let Err(sentence) = verdict {
            self.violation.get_or_insert(sentence);
        }
    }

    fn carry_out(&mut self, id: NodeId, action: Action<M>) {
        let node = self.nodes.get_mut(&id).expect("it has just made a step");
        match action {
            Action::Send { id: number, to, message } => {
                let delay = self.delays.get(&(id, to)).unwrap_or(&self.delay);
                let arrives = self.now + delay.draw(self.stream.as_mut().map_or(0, Stream::bits));
                let message = InFlight { id: number, from: id, to, message, arrives };
                self.environment.sent(&message);
                self.network.push(message);
            }
            Action::Reply(request, reply) => {
                let verdict = self.environment.reply(id, request, &reply);
                self.judge(verdict);
                self.replies.push((self.now, id, request, reply));
            }
            Action::Emit(event) => self.events.push((self.now, id, event)),
            Action::Arm(timer, least, most) => {
                let (clock, now) = (node.clock(), SimTime::of(self.now.since_start()));
                let at = |delay| clock.time_of(clock.read(now).saturating_add(nanos(delay))).mono();
                let drawn = self.stream.as_mut().map_or(most, |stream| stream.duration(least, most));
                let deadline = Deadline { least: at(least), most: at(most), due: at(drawn) };
                node.disarm(&timer);
                node.timer_queue.insert((deadline.due, timer.clone()));
                node.timers.insert(timer, deadline);
            }
            Action::Disarmed(timer) => drop(node.disarm(&timer)),
            Action::Write(ticket, write) => node.log.push((ticket, write)),
            Action::Forget(before) => node.log.retain(|(ticket, _)| *ticket >= before),
            Action::Work(job) => node.jobs.push_back(job),
            Action::Note(name, value) => *self.notes.entry(name).or_default() += value,
        }
    }
}

impl<M: Machine> Node<M> {
    /// Changes when an armed timer fires.
    pub fn set_due(&mut self, timer: &M::Timer, due: Mono) {
        if let Some(deadline) = self.disarm(timer) {
            self.timer_queue.insert((due, timer.clone()));
            self.timers.insert(timer.clone(), Deadline { due, ..deadline });
        }
    }

    fn disarm(&mut self, timer: &M::Timer) -> Option<Deadline> {
        let deadline = self.timers.remove(timer)?;
        self.timer_queue.remove(&(deadline.due, timer.clone()));
        Some(deadline)
    }

    fn clock(&self) -> Clock {
        Clock::new(self.drift_ppm, self.wall_offset_nanos, self.wall_error)
    }
}

/// The credit of every peer.
struct Bytes(usize);
impl Credit for Bytes {
    fn bytes(&self, _: NodeId) -> usize {
        self.0
    }
}

struct Chooser<'a> {
    scripted: &'a mut VecDeque<u32>,
    stream: Option<&'a mut Stream>,
    entropy: &'a mut u64,
}

impl Choices for Chooser<'_> {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        match (self.scripted.pop_front(), &mut self.stream) {
            (Some(choice), _) => choice.min(options - 1),
            (None, Some(stream)) => stream.below(u64::from(options)) as u32,
            (None, None) => 0,
        }
    }

    fn entropy(&mut self) -> u64 {
        *self.entropy += 1;
        self.stream.as_mut().map_or(*self.entropy, |stream| stream.bits())
    }
}

//! A minimal driver for large groups: only machines, time, messages and choices.
//!
//! The simulator's worlds record every step so that runs can be shown, compared and checked. That
//! costs memory and time, and limits them to about a thousand nodes. [`LeanDriver`] runs the same
//! machines but keeps no record; only a [`Monitor`] sees what happens. Clocks are exact and nodes
//! never restart. Writes are durable at once, unless the driver has a [slow
//! disk](LeanDriver::slow_disk).
//!
//! A node can be blocked for a while: it neither sends nor receives. [`LeanDriver::threads`] sets
//! which of its timers wait meanwhile.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use synod_machine::{
    Action, Choices, Context, Effect, Input, Machine, Mono, NodeId, RequestId, Runner, Ticket, Wall,
};
use synod_sim::{Delay, Odds, Stream};

#[allow(deprecated)]
pub use crate::released::Crowd;

/// Observes a run, and can end it.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Monitor<M: Machine> {
    /// A message is sent.
    fn sent(&mut self, now: Duration, from: NodeId, to: NodeId, message: &M::Message) {}

    /// A message arrives.
    fn received(&mut self, now: Duration, to: NodeId) {}

    /// A machine emits an event.
    fn told(&mut self, now: Duration, node: NodeId, event: &M::Event) {}

    /// A machine answers a request.
    fn replied(&mut self, now: Duration, node: NodeId, id: RequestId, reply: &M::Reply) {}

    /// A machine adds to one of its counters.
    fn noted(&mut self, now: Duration, node: NodeId, name: &'static str, value: u64) {}

    /// Whether the run can end.
    fn is_over(&self) -> bool {
        false
    }
}

impl<M: Machine> Monitor<M> for () {}

/// A group of machines, numbered from 1, and their driver.
pub struct LeanDriver<M: Machine> {
    members: Vec<Member<M>>,
    events: BinaryHeap<Reverse<Event<M>>>,
    now: Duration,
    numbered: u64,
    network: Stream,
    delay: Delay,
    loss: Odds,
    handling: Duration,
    thread: fn(&M::Timer) -> Option<&'static str>,
    /// The time of one write, and the numbers of writes; see [`LeanDriver::slow_disk`].
    disk: (Duration, fn(&M::Write) -> u32, fn(&M, &Input<M>) -> u32),
    tick: Duration,
    write_spread: f64,
    lateness: Duration,
    /// The random numbers of disks and timers.
    hardware: Stream,
    effects: Vec<Effect<M>>,
    steps: u64,
}

struct Member<M: Machine> {
    machine: M,
    choices: Draws,
    /// The deadline of a timer is the number of its event.
    runner: Runner<M, u64>,
    /// The time until which it writes.
    busy_until: Duration,
    state: Status,
    /// Messages that it sent while it was blocked.
    unsent: Vec<(NodeId, M::Message)>,
    /// Messages that arrived while it was blocked.
    backlog: VecDeque<(NodeId, M::Message)>,
    /// Threads that wait in a send until the block ends.
    waiting: Vec<&'static str>,
    /// Timers of those threads that have fired since, each with the number of its event.
    late: Vec<(M::Timer, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// It starts later, and messages to it are lost.
    Unstarted,
    Up,
    /// It neither sends nor receives.
    Blocked,
    /// It has crashed, and messages to it are lost.
    Down,
}

struct Event<M: Machine> {
    at: Duration,
    number: u64,
    index: usize,
    what: EventKind<M>,
}

enum EventKind<M: Machine> {
    Fire(M::Timer),
    Receive {
        from: NodeId,
        message: M::Message,
    },
    Request {
        id: RequestId,
        command: M::Command,
    },
    Start,
    Block,
    Unblock,
    /// Handle the next message of the backlog.
    HandleBacklog,
    Crash,
    /// The disk has finished the writes of a step.
    Sync,
}

impl<M: Machine> PartialEq for Event<M> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}
impl<M: Machine> Eq for Event<M> {}
impl<M: Machine> PartialOrd for Event<M> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<M: Machine> Ord for Event<M> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

impl<M: Machine> LeanDriver<M> {
    /// The machines of nodes `n1`, `n2` and so on, not yet started. `seed` determines every choice,
    /// delay and loss.
    pub fn new(seed: u64, machines: impl IntoIterator<Item = M>, delay: Delay, loss: Odds) -> Self {
        let members = machines.into_iter().enumerate().map(|(index, machine)| Member {
            machine,
            choices: Draws(Stream::numbered(seed, "crowd.choices", index as u64)),
            runner: Runner::new(Ticket(0)),
            busy_until: Duration::ZERO,
            state: Status::Up,
            unsent: Vec::new(),
            backlog: VecDeque::new(),
            waiting: Vec::new(),
            late: Vec::new(),
        });
        LeanDriver {
            members: members.collect(),
            events: BinaryHeap::new(),
            now: Duration::ZERO,
            numbered: 0,
            network: Stream::named(seed, "crowd.network"),
            delay,
            loss,
            handling: Duration::ZERO,
            thread: |_| None,
            disk: (Duration::ZERO, |_| 0, |_, _| 0),
            tick: Duration::ZERO,
            write_spread: 0.0,
            lateness: Duration::ZERO,
            hardware: Stream::named(seed, "crowd.hardware"),
            effects: Vec::new(),
            steps: 0,
        }
    }

    /// Sets how long a node takes for each message of the backlog that it has when it is unblocked.
    #[must_use]
    pub fn handling(mut self, a_message: Duration) -> Self {
        self.handling = a_message;
        self
    }

    /// Names the thread that each timer belongs to. A thread that sends while its node is blocked
    /// waits in the send until the block ends, and all its timers wait with it. Timers without a
    /// thread fire in any case; this is the default for all.
    #[must_use]
    pub fn threads(mut self, thread: fn(&M::Timer) -> Option<&'static str>) -> Self {
        self.thread = thread;
        self
    }

    /// Makes each write to a disk take `time`. A node does nothing else meanwhile, and its messages
    /// leave afterwards. `writes` is the number of writes to the disk for a write of the machine,
    /// and `writes_before` the number that a node makes before it handles an input.
    #[must_use]
    pub fn slow_disk(
        mut self,
        time: Duration,
        writes: fn(&M::Write) -> u32,
        writes_before: fn(&M, &Input<M>) -> u32,
    ) -> Self {
        self.disk = (time, writes, writes_before);
        self
    }

    /// Makes the times of a [slow disk](LeanDriver::slow_disk) log-normal, with its time as their
    /// median and `sigma` as the spread of their logarithm.
    #[must_use]
    pub fn write_spread(mut self, sigma: f64) -> Self {
        self.write_spread = sigma;
        self
    }

    /// Makes each timer fire late by a random time of up to `most`.
    #[must_use]
    pub fn late_timers(mut self, most: Duration) -> Self {
        self.lateness = most;
        self
    }

    /// Draws random timeouts from the whole multiples of `tick`, unless it is zero.
    #[must_use]
    pub fn tick(mut self, tick: Duration) -> Self {
        self.tick = tick;
        self
    }

    /// Starts every machine, except those that start later.
    pub fn start(&mut self, monitor: &mut impl Monitor<M>) {
        self.start_from(&|_| Vec::new(), monitor);
    }

    /// As [`LeanDriver::start`], with the writes that each node has on its disk.
    pub fn start_from(&mut self, saved: &dyn Fn(NodeId) -> Vec<M::Write>, monitor: &mut dyn Monitor<M>) {
        for index in 0..self.members.len() {
            if self.members[index].state != Status::Unstarted {
                self.step(index, Input::Start { saved: saved(node(index)) }, monitor);
            }
        }
    }

    /// Lets a node start at that time, and not with the others.
    pub fn start_later(&mut self, node: NodeId, at: Duration) {
        self.members[index_of(node)].state = Status::Unstarted;
        self.schedule(at, index_of(node), EventKind::Start);
    }

    /// Makes a request to a node at that time. It is lost if the node is not up.
    pub fn request(&mut self, node: NodeId, at: Duration, id: RequestId, command: M::Command) {
        self.schedule(at, index_of(node), EventKind::Request { id, command });
    }

    /// Blocks a node's messages, in both directions, from `at` on. They are delivered when the
    /// block ends. Its timers still fire, except as [`LeanDriver::threads`] says.
    pub fn block(&mut self, node: NodeId, at: Duration, lasts: Duration) {
        self.schedule(at, index_of(node), EventKind::Block);
        self.schedule(at + lasts, index_of(node), EventKind::Unblock);
    }

    /// Crashes a node at that time.
    pub fn crash(&mut self, node: NodeId, at: Duration) {
        self.schedule(at, index_of(node), EventKind::Crash);
    }

    /// Runs until `end`, or until the monitor ends the run.
    pub fn run(&mut self, end: Duration, monitor: &mut impl Monitor<M>) {
        self.run_until(end, monitor, &|_| false);
    }

    /// As [`LeanDriver::run`], but also ends when `is_done` holds. Returns whether the run has
    /// ended before `end`.
    pub fn run_until(
        &mut self,
        end: Duration,
        monitor: &mut dyn Monitor<M>,
        is_done: &dyn Fn(&Self) -> bool,
    ) -> bool {
        while !monitor.is_over() && !is_done(self) {
            let Some(next) = self.events.peek_mut().filter(|next| next.0.at <= end) else {
                self.now = end;
                return false;
            };
            let Reverse(event) = PeekMut::pop(next);
            self.now = event.at;
            self.act(event, monitor);
        }
        true
    }

    /// Time since the start.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// The number of steps so far.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// The machines of all nodes that have started and not crashed.
    pub fn machines(&self) -> impl Iterator<Item = &M> {
        let is_up = |member: &&Member<M>| matches!(member.state, Status::Up | Status::Blocked);
        self.members.iter().filter(is_up).map(|member| &member.machine)
    }

    fn act(&mut self, event: Event<M>, monitor: &mut dyn Monitor<M>) {
        let member = &mut self.members[event.index];
        if member.busy_until > self.now {
            return self.events.push(Reverse(Event { at: member.busy_until, ..event }));
        }
        match (event.what, member.state) {
            (EventKind::Crash, _) => member.state = Status::Down,
            (EventKind::Start, Status::Unstarted) => {
                member.state = Status::Up;
                self.step(event.index, Input::Start { saved: Vec::new() }, monitor);
            }
            (EventKind::Start, _) | (_, Status::Down | Status::Unstarted) => {}
            (EventKind::Sync, _) => self.sync(event.index, monitor),
            (EventKind::Block, _) => member.state = Status::Blocked,
            (EventKind::Unblock, _) => self.unblock(event.index, monitor),
            // The timer was disarmed or armed again.
            (EventKind::Fire(timer), _) if member.runner.deadline(&timer) != Some(&event.number) => {}
            (EventKind::Fire(timer), _) => match (self.thread)(&timer) {
                Some(thread) if member.waiting.contains(&thread) => member.late.push((timer, event.number)),
                thread => self.fire(event.index, timer, thread, monitor),
            },
            (EventKind::Request { id, command }, _) => {
                self.step(event.index, Input::Command { id, command }, monitor);
            }
            (EventKind::Receive { from, message }, Status::Up) if member.backlog.is_empty() => {
                monitor.received(self.now, node(event.index));
                self.step(event.index, Input::Receive { from, message }, monitor);
            }
            (EventKind::Receive { from, message }, _) => member.backlog.push_back((from, message)),
            (EventKind::HandleBacklog, Status::Up) => self.handle_backlog(event.index, monitor),
            (EventKind::HandleBacklog, Status::Blocked) => {}
        }
    }

    fn fire(
        &mut self,
        index: usize,
        timer: M::Timer,
        thread: Option<&'static str>,
        monitor: &mut dyn Monitor<M>,
    ) {
        self.members[index].runner.disarm(&timer);
        let unsent = self.members[index].unsent.len();
        self.step(index, Input::Fire(timer), monitor);
        let member = &mut self.members[index];
        if member.unsent.len() > unsent {
            member.waiting.extend(thread);
        }
    }

    fn unblock(&mut self, index: usize, monitor: &mut dyn Monitor<M>) {
        let member = &mut self.members[index];
        member.state = Status::Up;
        member.waiting.clear();
        let late = std::mem::take(&mut member.late);
        for (to, message) in std::mem::take(&mut member.unsent) {
            self.send(index, to, message);
        }
        // The threads go on at once, but it takes time to read the backlog.
        for (timer, number) in late {
            if self.members[index].runner.deadline(&timer) == Some(&number) {
                let thread = (self.thread)(&timer);
                self.fire(index, timer, thread, monitor);
            }
        }
        self.handle_backlog(index, monitor);
    }

    fn handle_backlog(&mut self, index: usize, monitor: &mut dyn Monitor<M>) {
        while let Some((from, message)) = self.members[index].backlog.pop_front() {
            monitor.received(self.now, node(index));
            self.step(index, Input::Receive { from, message }, monitor);
            if !self.handling.is_zero() && !self.members[index].backlog.is_empty() {
                return self.schedule(self.now + self.handling, index, EventKind::HandleBacklog);
            }
        }
    }

    fn step(&mut self, index: usize, input: Input<M>, monitor: &mut dyn Monitor<M>) {
        self.steps += 1;
        let (member, (median, writes, writes_before)) = (&mut self.members[index], self.disk);
        let (sigma, hardware) = (self.write_spread, &mut self.hardware);
        let mut time = |writes: u32| match sigma > 0.0 {
            true => {
                let write = Delay::LogNormal { median, sigma, most: median * 1_000 };
                (0..writes).map(|_| write.draw(hardware.bits())).sum()
            }
            false => median * writes,
        };
        let begin = self.now + time(writes_before(&member.machine, &input));
        let wall = Wall { since_epoch: begin, error: Duration::ZERO };
        let context = Context { wall, ..Context::at(node(index), Mono::from_start(begin)) };
        let mut effects = std::mem::take(&mut self.effects);
        member.runner.step(&mut member.machine, &context, input, &mut member.choices, &mut effects);
        let count =
            |effect: &Effect<M>| if let Effect::Write { write, .. } = effect { writes(write) } else { 0 };
        let done = begin + time(effects.iter().map(count).sum());
        member.busy_until = done;
        for effect in effects.drain(..) {
            if let Some(action) = self.members[index].runner.admit(effect) {
                self.carry_out(index, begin, action, monitor);
            }
        }
        self.effects = effects;
        if done > self.now {
            // The lowest number puts it before the events that have waited for the disk.
            self.events.push(Reverse(Event { at: done, number: 0, index, what: EventKind::Sync }));
        } else {
            self.sync(index, monitor);
        }
    }

    /// Makes all writes of a node durable.
    fn sync(&mut self, index: usize, monitor: &mut dyn Monitor<M>) {
        let runner = &mut self.members[index].runner;
        let ticket = runner.written();
        if ticket > runner.durable() {
            for action in runner.synced(ticket) {
                self.carry_out(index, self.now, action, monitor);
            }
            self.step(index, Input::Durable(ticket), monitor);
        }
    }

    /// Carries out an action of a step that began at `begin`.
    fn carry_out(&mut self, index: usize, begin: Duration, action: Action<M>, monitor: &mut dyn Monitor<M>) {
        let (from, member) = (node(index), &mut self.members[index]);
        match action {
            Action::Send { to, message, .. } => {
                monitor.sent(self.now, from, to, &message);
                match member.state {
                    Status::Blocked => member.unsent.push((to, message)),
                    _ => self.send(index, to, message),
                }
            }
            Action::Arm(timer, least, most) => {
                let after = if least == most {
                    least
                } else {
                    // Half a tick more at both ends makes all multiples equally likely.
                    let (least, most) = (rounded(least, self.tick), rounded(most, self.tick));
                    let drawn = member.choices.0.duration(least, most + self.tick);
                    rounded(drawn.saturating_sub(self.tick / 2), self.tick).min(most)
                };
                member.runner.arm(timer.clone(), self.numbered);
                let late = match self.lateness {
                    Duration::ZERO => Duration::ZERO,
                    most => self.hardware.duration(Duration::ZERO, most),
                };
                self.schedule(begin + after + late, index, EventKind::Fire(timer));
            }
            Action::Emit(event) => monitor.told(self.now, from, &event),
            Action::Reply(id, reply) => monitor.replied(self.now, from, id, &reply),
            Action::Note(name, value) => monitor.noted(self.now, from, name, value),
            Action::Disarmed(_) | Action::Write(..) | Action::Forget(_) | Action::Work(_) => {}
        }
    }

    fn send(&mut self, from: usize, to: NodeId, message: M::Message) {
        let is_known = (1..=self.members.len() as u64).contains(&to.0);
        if is_known && !self.network.happens(self.loss) {
            let at = self.now.max(self.members[from].busy_until) + self.delay.draw(self.network.bits());
            self.schedule(at, index_of(to), EventKind::Receive { from: node(from), message });
        }
    }

    fn schedule(&mut self, at: Duration, index: usize, what: EventKind<M>) {
        let number = self.numbered;
        self.numbered += 1;
        self.events.push(Reverse(Event { at, number, index, what }));
    }
}

impl<M: Machine> std::fmt::Debug for LeanDriver<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} machines at {:?}", self.members.len(), self.now)
    }
}

/// The random choices of a node.
struct Draws(Stream);

impl Choices for Draws {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        self.0.below(u64::from(options)) as u32
    }

    fn entropy(&mut self) -> u64 {
        self.0.bits()
    }
}

/// The multiple of `tick` that is nearest to `time`, or `time` itself if `tick` is zero.
fn rounded(time: Duration, tick: Duration) -> Duration {
    let ticks = (time + tick / 2).as_nanos().checked_div(tick.as_nanos());
    ticks.map_or(time, |ticks| tick * u32::try_from(ticks).unwrap_or(u32::MAX))
}

#[doc(hidden)]
pub use Monitor as Watch;

fn index_of(node: NodeId) -> usize {
    (node.0 as usize).saturating_sub(1)
}

fn node(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

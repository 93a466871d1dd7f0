//! [`Configuration`]: the state of all processes with the events that are possible, as in the model
//! of Fischer, Lynch and Paterson.
//!
//! There is no time, only an order of events. A timer can fire as soon as it is armed, which the
//! model allows: a process can take a step without a message at any moment.

use std::collections::BTreeMap;

use synod_machine::{Action, Choices, Context, Input, Machine, Mono, NodeId, RequestId, Runner, Ticket};
use synod_protocols::consensus::binary::{BinaryProcess, Bit};
use synod_sim::explore::{Explorable, fingerprint};

/// A protocol that the adversary can drive.
pub trait Protocol: Explorable + BinaryProcess {}
impl<P: Explorable + BinaryProcess> Protocol for P {}

/// A process, with its runner and the number of its steps.
#[derive(Clone, Hash)]
struct Member<P: Machine> {
    process: P,
    steps: u64,
    runner: Runner<P>,
}

/// The state of all processes, and the events that are possible.
#[derive(Clone)]
pub struct Configuration<P: Machine> {
    members: BTreeMap<NodeId, Member<P>>,
    events: Vec<Event<P>>,
    /// The number of steps so far.
    pub steps: u64,
    /// The longest wait of a message so far, in steps.
    pub wait_max: u64,
    /// The coin of the last step, if one was flipped.
    pub coin: Option<Bit>,
}

/// An event that can happen next.
#[derive(Clone)]
pub struct Event<P: Machine> {
    /// The process that takes the step.
    node: NodeId,
    /// Its input.
    what: EventKind<P>,
    /// The step since which it is possible.
    pub since: u64,
    /// The number of its process's steps when it was put off last.
    put_off: Option<u64>,
}

/// The kind of an [`Event`].
#[derive(Clone)]
enum EventKind<P: Machine> {
    /// A message arrives.
    Arrival(NodeId, P::Message),
    /// A timer fires.
    Timeout(P::Timer),
}

impl<P: Machine> Event<P> {
    /// Whether a message arrives.
    pub fn is_arrival(&self) -> bool {
        matches!(self.what, EventKind::Arrival(..))
    }

    /// Whether it was put off before.
    pub fn was_put_off(&self) -> bool {
        self.put_off.is_some()
    }
}

impl<P: Machine> std::fmt::Display for Event<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.what {
            EventKind::Arrival(from, message) => write!(f, "{from}→{} {message:?}", self.node),
            EventKind::Timeout(timer) => write!(f, "{} timer {timer:?}", self.node),
        }
    }
}

impl<P: Protocol> Configuration<P> {
    /// The configuration after each process got its first command, if it has one.
    pub fn first(processes: impl IntoIterator<Item = (P, Option<P::Command>)>) -> Self {
        let mut first =
            Configuration { members: BTreeMap::new(), events: Vec::new(), steps: 0, wait_max: 0, coin: None };
        let mut commands = Vec::new();
        for (process, command) in processes {
            let id = process.id();
            commands.extend(command.map(|command| (id, Input::Command { id: RequestId(id.0), command })));
            first.members.insert(id, Member { process, steps: 0, runner: Runner::new(Ticket(0)) });
            first.step(id, Input::Start { saved: Vec::new() }, Bit::Zero);
        }
        commands.into_iter().for_each(|(id, command)| first.step(id, command, Bit::Zero));
        first
    }

    /// The processes.
    pub fn processes(&self) -> impl Iterator<Item = &P> {
        self.members.values().map(|member| &member.process)
    }

    /// The events that are possible, oldest first.
    pub fn events(&self) -> &[Event<P>] {
        &self.events
    }

    /// A process that has decided, and its value.
    pub fn decision(&self) -> Option<(NodeId, Bit)> {
        self.processes().find_map(|process| Some((process.id(), process.decision()?)))
    }

    /// The fewest steps that a process has taken.
    pub fn steps_min(&self) -> u64 {
        self.members.values().map(|member| member.steps).min().unwrap_or(0)
    }

    /// A hash that distinguishes configurations.
    pub fn fingerprint(&self) -> u64 {
        fingerprint(&(self.steps, &self.members))
    }

    /// The same configuration without all other processes and their messages.
    pub fn alone(&self, group: &[NodeId]) -> Self {
        let is_inside = |event: &&Event<P>| {
            group.contains(&event.node)
                && match &event.what {
                    EventKind::Arrival(from, _) => group.contains(from),
                    EventKind::Timeout(_) => true,
                }
        };
        let members = self.members.iter().filter(|(id, _)| group.contains(id));
        Configuration {
            members: members.map(|(id, member)| (*id, member.clone())).collect(),
            events: self.events.iter().filter(is_inside).cloned().collect(),
            ..*self
        }
    }

    /// Whether nothing has happened to the event's process since the event was put off.
    pub fn is_put_off(&self, event: &Event<P>) -> bool {
        event.put_off.is_some_and(|steps| self.members.get(&event.node).is_some_and(|of| of.steps == steps))
    }

    /// Puts an event off.
    pub fn put_off(&mut self, index: usize) {
        let event = &mut self.events[index];
        event.put_off = self.members.get(&event.node).map(|member| member.steps);
    }

    /// Lets an event happen. All coins of its step show `side`.
    pub fn happen(&mut self, index: usize, side: Bit) {
        let event = self.events.remove(index);
        self.steps += 1;
        self.coin = None;
        let input = match event.what {
            EventKind::Arrival(from, message) => {
                self.wait_max = self.wait_max.max(self.steps - event.since);
                Input::Receive { from, message }
            }
            EventKind::Timeout(timer) => Input::Fire(timer),
        };
        self.step(event.node, input, side);
    }

    /// Takes a step, and makes its writes durable at once.
    fn step(&mut self, id: NodeId, input: Input<P>, side: Bit) {
        let Some(Member { process, steps, runner }) = self.members.get_mut(&id) else { return };
        let (mut coin, mut effects) = (Coin { side, is_flipped: false }, Vec::new());
        runner.step(process, &Context::at(id, Mono::ZERO), input, &mut coin, &mut effects);
        *steps += 1;
        self.coin = self.coin.or(coin.is_flipped.then_some(side));
        let actions: Vec<_> = effects.into_iter().filter_map(|effect| runner.admit(effect)).collect();
        let (durable, written) = (runner.durable(), runner.written());
        // Messages that waited for the disk are older than the timers that would repeat them.
        for action in runner.synced(written).into_iter().chain(actions) {
            match action {
                Action::Send { to, message, .. } => self.add(to, EventKind::Arrival(id, message)),
                Action::Arm(timer, ..) => {
                    self.disarm(id, &timer);
                    self.add(id, EventKind::Timeout(timer));
                }
                Action::Disarmed(timer) => self.disarm(id, &timer),
                _ => {}
            }
        }
        if written > durable {
            self.step(id, Input::Durable(written), side);
        }
    }

    fn add(&mut self, node: NodeId, what: EventKind<P>) {
        if self.members.contains_key(&node) {
            self.events.push(Event { node, what, since: self.steps, put_off: None });
        }
    }

    fn disarm(&mut self, id: NodeId, timer: &P::Timer) {
        self.events.retain(
            |event| !matches!(&event.what, EventKind::Timeout(armed) if event.node == id && armed == timer),
        );
    }
}

/// A coin whose side is given.
struct Coin {
    side: Bit,
    is_flipped: bool,
}

impl Choices for Coin {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        self.is_flipped = true;
        (self.side as u32).min(options - 1)
    }

    fn entropy(&mut self) -> u64 {
        0
    }
}

//! [`Runner`]: the core of every driver.
//!
//! The server, the simulator, the explorer and the tests differ in their networks, disks, clocks
//! and random sources. The rest of the contract is the same for all of them, and is written here.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use crate::{Choices, Context, Effect, Effects, Input, Machine, NodeId, Rename, RequestId, SendId};
use crate::{Sink, Ticket};

/// An action that a driver carries out at once. Unlike an [`Effect`], it never waits for a write.
#[derive(Debug)]
pub enum Action<M: Machine> {
    /// Send a message.
    Send {
        /// The number of the send; see [`Runner::number_sends_from`].
        id: SendId,
        /// The receiver.
        to: NodeId,
        /// The message.
        message: M::Message,
    },
    /// Reply to the command with this id.
    Reply(RequestId, M::Reply),
    /// Pass an event to the code that embeds the machine.
    Emit(M::Event),
    /// Draw a delay between the two bounds, and pass the deadline to [`Runner::arm`].
    Arm(M::Timer, Duration, Duration),
    /// A timer was cleared. Only a driver with its own index of deadlines has to act.
    Disarmed(M::Timer),
    /// Append a write to the log, and call [`Runner::synced`] when it is durable.
    Write(Ticket, M::Write),
    /// Delete the writes before this ticket. The writes that replace them are durable.
    Forget(Ticket),
    /// Give a job to the worker.
    Work(M::Job),
    /// Add a number to the counter of this name.
    Note(&'static str, u64),
}

/// An action that waits for a write.
#[derive(Clone, Debug)]
enum Held<Message, Reply> {
    Send { id: SendId, to: NodeId, message: Message },
    Reply(RequestId, Reply),
    Forget(Ticket),
}

/// Steps one machine, from its start to its crash, and turns its effects into [`Action`]s.
///
/// It numbers the writes, holds back each message, reply and deletion until the write that it
/// depends on is durable, and keeps the armed timers. `D` is the driver's type for a deadline. A
/// crash drops the runner, and with it everything that has not left the node.
///
/// A driver calls [`Runner::step`], records the effects if it keeps a trace, and passes each of
/// them to [`Runner::admit`]. The [crate's example](crate) shows this.
#[derive(Debug)]
pub struct Runner<M: Machine, D = ()> {
    /// In the order of the effects.
    held: Vec<(Ticket, Held<M::Message, M::Reply>)>,
    /// Sorted by name. A node has few timers, so a tree would only cost compile time.
    timers: Vec<(M::Timer, D)>,
    next_ticket: Ticket,
    /// The last write that the driver has taken.
    written: Ticket,
    durable: Ticket,
    next_send: SendId,
    ignores_holds: bool,
}

impl<M: Machine, D> Runner<M, D> {
    /// The runner of a process whose log is durable up to `durable`: `Ticket(0)` for an empty log.
    pub fn new(durable: Ticket) -> Self {
        Runner {
            held: Vec::new(),
            timers: Vec::new(),
            next_ticket: Ticket(durable.0 + 1),
            written: durable,
            durable,
            next_send: SendId(0),
            ignores_holds: false,
        }
    }

    /// Steps the machine with one input, and appends its effects to `effects`.
    ///
    /// # Panics
    /// When `Input::Durable` names a write that was not passed to [`Runner::synced`].
    pub fn step(
        &mut self,
        machine: &mut M,
        cx: &Context<'_>,
        input: Input<M>,
        choices: &mut dyn Choices,
        effects: &mut Vec<Effect<M>>,
    ) {
        if let Input::Durable(ticket) = input {
            assert!(ticket <= self.durable, "expected a sync up to {ticket:?}, found {:?}", self.durable);
        }
        self.call(choices, effects, |fx| machine.step(cx, input, fx));
    }

    /// Like [`Runner::step`], for another method of the machine that has effects.
    pub fn call(
        &mut self,
        choices: &mut dyn Choices,
        effects: &mut Vec<Effect<M>>,
        method: impl FnOnce(&mut Effects<'_, M>),
    ) {
        method(&mut Effects::new(&mut Collector { effects, next_ticket: &mut self.next_ticket, choices }));
    }

    /// Turns the next effect into an action, or returns `None` if it has to wait for a write.
    pub fn admit(&mut self, effect: Effect<M>) -> Option<Action<M>> {
        let (after, held) = match effect {
            Effect::Send { to, message, after } => {
                let id = self.next_send;
                self.next_send.0 += 1;
                (after.filter(|_| !self.ignores_holds), Held::Send { id, to, message })
            }
            Effect::Reply { id, reply, after } => {
                (after.filter(|_| !self.ignores_holds), Held::Reply(id, reply))
            }
            // The writes that replace the old ones may be among the latest.
            Effect::Forget { before } => (Some(self.written), Held::Forget(before)),
            Effect::Write { ticket, write } => {
                self.written = ticket;
                return Some(Action::Write(ticket, write));
            }
            Effect::Disarm(timer) => {
                self.disarm(&timer);
                return Some(Action::Disarmed(timer));
            }
            Effect::Arm { timer, least, most } => return Some(Action::Arm(timer, least, most)),
            Effect::Emit(event) => return Some(Action::Emit(event)),
            Effect::Work(job) => return Some(Action::Work(job)),
            Effect::Note { name, value } => return Some(Action::Note(name, value)),
        };
        // The rule that protects votes: nothing leaves before its write is durable.
        match after {
            Some(ticket) if ticket > self.durable => {
                self.held.push((ticket, held));
                None
            }
            _ => Some(held.into_action()),
        }
    }

    /// Records that all writes up to `ticket` are durable, and returns the actions that waited for
    /// them. The driver carries these out, and then steps the machine with
    /// `Input::Durable(ticket)`.
    ///
    /// # Panics
    /// When the ticket is below an earlier one, or its write was never given to the driver.
    #[must_use = "the released actions must be carried out"]
    pub fn synced(&mut self, ticket: Ticket) -> Vec<Action<M>> {
        let (durable, written) = (self.durable, self.written);
        assert!(
            (durable..=written).contains(&ticket),
            "expected a durable ticket from {durable:?} to {written:?}, found {ticket:?}"
        );
        self.durable = ticket;
        let released = self.held.extract_if(.., |(after, _)| *after <= ticket);
        released.map(|(_, held)| held.into_action()).collect()
    }

    /// The last durable write.
    pub fn durable(&self) -> Ticket {
        self.durable
    }

    /// The last write that the driver has taken.
    pub fn written(&self) -> Ticket {
        self.written
    }

    /// The number of messages and replies that wait for a write.
    pub fn held_count(&self) -> usize {
        self.held.iter().filter(|(_, held)| !matches!(held, Held::Forget(_))).count()
    }

    /// The number and the receiver of each message that waits for a write. A crash loses them.
    pub fn held_sends(&self) -> impl Iterator<Item = (SendId, NodeId)> {
        self.held.iter().filter_map(|(_, held)| match held {
            Held::Send { id, to, .. } => Some((*id, *to)),
            _ => None,
        })
    }

    /// Sets the number of the next send, for a driver that numbers the sends of several nodes.
    pub fn number_sends_from(&mut self, first: SendId) {
        self.next_send = first;
    }

    /// The number that the next send gets.
    pub fn next_send(&self) -> SendId {
        self.next_send
    }

    /// Plants a bug: messages and replies leave before their writes are durable. It shows that
    /// the checks of a mechanism notice this.
    pub fn ignore_holds(&mut self) {
        self.ignores_holds = true;
    }

    /// Sets the deadline of a timer, replacing an earlier one.
    pub fn arm(&mut self, timer: M::Timer, deadline: D) {
        match self.find(&timer) {
            Ok(index) => self.timers[index].1 = deadline,
            Err(index) => self.timers.insert(index, (timer, deadline)),
        }
    }

    /// Clears a timer, and returns its deadline if it was armed. A driver does this before it steps
    /// the machine with `Input::Fire`.
    pub fn disarm(&mut self, timer: &M::Timer) -> Option<D> {
        self.find(timer).ok().map(|index| self.timers.remove(index).1)
    }

    /// The deadline of a timer, if it is armed.
    pub fn deadline(&self, timer: &M::Timer) -> Option<&D> {
        self.find(timer).ok().map(|index| &self.timers[index].1)
    }

    /// The armed timers with their deadlines, sorted by name.
    pub fn timers(&self) -> &[(M::Timer, D)] {
        &self.timers
    }

    /// The timer with the earliest deadline.
    pub fn next_timer(&self) -> Option<&(M::Timer, D)>
    where
        D: Ord,
    {
        self.timers.iter().min_by_key(|(_, deadline)| deadline)
    }

    fn find(&self, timer: &M::Timer) -> Result<usize, usize> {
        self.timers.binary_search_by(|(other, _)| other.cmp(timer))
    }
}

impl<Message, Reply> Held<Message, Reply> {
    fn into_action<M: Machine<Message = Message, Reply = Reply>>(self) -> Action<M> {
        match self {
            Held::Send { id, to, message } => Action::Send { id, to, message },
            Held::Reply(id, reply) => Action::Reply(id, reply),
            Held::Forget(before) => Action::Forget(before),
        }
    }
}

// A derive would ask for `M: Clone`.
impl<M: Machine, D: Clone> Clone for Runner<M, D> {
    fn clone(&self) -> Self {
        Runner { held: self.held.clone(), timers: self.timers.clone(), ..*self }
    }
}

/// Hashes the state between two steps. The numbers of sends are left out, because they only label
/// the arrows of diagrams.
impl<M: Machine, D: Hash> Hash for Runner<M, D> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.written, self.durable, &self.timers, self.held.len()).hash(state);
        for (ticket, held) in &self.held {
            match held {
                Held::Send { to, message, .. } => (ticket, 0u8, to, message).hash(state),
                Held::Reply(id, reply) => (ticket, 1u8, id, reply).hash(state),
                Held::Forget(before) => (ticket, 2u8, before).hash(state),
            }
        }
    }
}

/// Renames the nodes, and sorts the result, so that symmetric states have the same hash.
impl<M: Machine<Message: Rename, Reply: Rename, Timer: Rename>> Rename for Runner<M> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        self.timers.iter_mut().for_each(|(timer, ())| timer.rename(names));
        self.timers.sort_unstable();
        for (_, held) in &mut self.held {
            match held {
                Held::Send { to, message, .. } => {
                    to.rename(names);
                    message.rename(names);
                }
                Held::Reply(_, reply) => reply.rename(names),
                Held::Forget(_) => {}
            }
        }
        // The order of sends that leave together on different links does not matter.
        self.held.sort_by_key(|(ticket, held)| match held {
            Held::Send { to, .. } => (*ticket, Some(*to)),
            _ => (*ticket, None),
        });
    }
}

/// Collects the effects of one step.
struct Collector<'a, M: Machine> {
    effects: &'a mut Vec<Effect<M>>,
    next_ticket: &'a mut Ticket,
    choices: &'a mut dyn Choices,
}

impl<M: Machine> Sink<M> for Collector<'_, M> {
    fn put(&mut self, effect: Effect<M>) {
        self.effects.push(effect);
    }

    fn write(&mut self, write: M::Write) -> Ticket {
        let ticket = *self.next_ticket;
        self.next_ticket.0 += 1;
        self.effects.push(Effect::Write { ticket, write });
        ticket
    }

    fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        self.choices.choose(label, options)
    }

    fn entropy(&mut self) -> u64 {
        self.choices.entropy()
    }
}

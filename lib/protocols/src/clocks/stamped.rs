//! Adds a logical clock to any machine, which need not know of it.
//!
//! # The problem
//!
//! Logical clocks are useful to observers such as traces, debuggers, caches and backups. Without
//! this module every mechanism would have to be changed to carry them.
//!
//! # The rules
//!
//! [`Stamped`] wraps a machine. Each input is an event: a receive if it is a message, otherwise a
//! local event. Each message that the machine sends is a further event and carries the clock's
//! stamp. The papers count in the same way: a step that receives one message and sends two is three
//! events of its process, in this order.
//!
//! Any [`LogicalClock`] can be used: [`LamportClock`](super::LamportClock),
//! [`VectorClock`](super::VectorClock), [`DifferentialClock`](super::DifferentialClock),
//! [`HybridClock`](super::HybridClock).
//!
//! # What is guaranteed
//!
//! The wrapped machine behaves as without the clock: it gets the same inputs, and its effects keep
//! their order. The stamps have the guarantees of their clock.
//!
//! # What is assumed
//!
//! The assumptions of the machine, and reliable FIFO channels if the clock needs them. The clock is
//! only in memory: after a restart the process must count as a new one when stamps are compared.
//!
//! # What it costs
//!
//! One stamp per message.
//!
//! # What is left out
//!
//! Stamps on disk. Differential clocks for machines that hold messages back for their disk, because
//! these messages are not sent in the order in which they were made. The observer of
//! `synod_machine` stamps records from outside and adds nothing to messages, but it needs to see
//! all nodes.

use alloc::vec::Vec;
use core::hash::Hash;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Context, Data, Effects, Input, Machine, Needs, NodeId, Picture, RequestId, Scope, Sentence, Ticket, View,
    Wall,
};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("stamped.rs");

/// A clock of one process that can be added to a machine.
pub trait LogicalClock {
    /// The stamp that a message carries.
    type Stamp: Data;
    /// The value of the clock after an event.
    type Reading: Data;
    /// Whether the clock needs FIFO channels that lose and repeat nothing.
    const NEEDS_CHANNELS: bool = false;
    /// The pictures that the laboratory draws of a machine with this clock, from the entries of
    /// [`LogicalClock::inspect`].
    const PICTURES: &'static [Picture] = crate::pictures::clocks::LOGICAL;
    /// The sentences with which the laboratory explains the steps of such a machine.
    const SENTENCES: &'static [Sentence] = &[];

    /// Records an event that neither sends nor receives.
    fn local(&mut self, wall: Wall);
    /// Records the send of a message, and returns what it carries.
    fn send(&mut self, to: NodeId, wall: Wall) -> Self::Stamp;
    /// Records the receive of a message that carried `stamp`.
    fn receive(&mut self, from: NodeId, stamp: &Self::Stamp, wall: Wall);
    /// The time of the last event.
    fn reading(&self) -> Self::Reading;

    /// Shows the clock to people.
    fn inspect(&self, view: &mut View) {
        view.show("clock", self.reading());
    }
}

/// A message and the clock of its send.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StampedMessage<S, T> {
    /// The clock's stamp.
    pub stamp: S,
    /// What the wrapped machine has sent, unchanged.
    pub message: T,
}

/// A machine with a clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stamped<M, C: LogicalClock> {
    machine: M,
    clock: C,
    /// The clock's reading after each event of the last step.
    events: Vec<C::Reading>,
}

impl<M, C: LogicalClock> Stamped<M, C> {
    /// Adds a clock to a machine.
    pub fn new(machine: M, clock: C) -> Self {
        Stamped { machine, clock, events: Vec::new() }
    }

    /// The machine whose messages get stamps.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The clock that stamps the machine's messages.
    pub fn clock(&self) -> &C {
        &self.clock
    }

    /// The times of the events in the last step: that of the input, then one for each message sent.
    pub fn events(&self) -> &[C::Reading] {
        &self.events
    }
}

impl<M: Machine, C: LogicalClock> Machine for Stamped<M, C> {
    type Message = StampedMessage<C::Stamp, M::Message>;
    type Timer = M::Timer;
    type Command = M::Command;
    type Reply = M::Reply;
    type Event = M::Event;
    type Write = M::Write;
    type Job = M::Job;
    type Done = M::Done;

    const NEEDS: Needs = Needs {
        fifo: M::NEEDS.fifo || C::NEEDS_CHANNELS,
        reliable: M::NEEDS.reliable || C::NEEDS_CHANNELS,
        ..M::NEEDS
    };
    const PICTURES: &'static [Picture] = C::PICTURES;
    const SENTENCES: &'static [Sentence] = C::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let Self { machine, clock, events } = self;
        events.clear();
        let input = match input {
            Input::Receive { from, message: StampedMessage { stamp, message } } => {
                clock.receive(from, &stamp, cx.wall);
                Input::Receive { from, message }
            }
            other => {
                clock.local(cx.wall);
                inner(other)
            }
        };
        events.push(clock.reading());
        fx.scope(&mut Stamping { clock, events, wall: cx.wall }, |fx| machine.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        self.clock.inspect(view);
        self.machine.inspect(view);
    }

    fn is_routine_message(message: &Self::Message) -> bool {
        M::is_routine_message(&message.message)
    }

    fn is_routine_reply(reply: &Self::Reply) -> bool {
        M::is_routine_reply(reply)
    }
}

/// Converts an input for the wrapped machine. The caller handles the stamp of a message.
fn inner<M: Machine, C: LogicalClock>(input: Input<Stamped<M, C>>) -> Input<M> {
    match input {
        Input::Start { saved } => Input::Start { saved },
        Input::Receive { from, message } => Input::Receive { from, message: message.message },
        Input::Fire(timer) => Input::Fire(timer),
        Input::Command { id, command } => Input::Command { id, command },
        Input::Durable(ticket) => Input::Durable(ticket),
        Input::Done(done) => Input::Done(done),
        Input::Link { peer, up } => Input::Link { peer, up },
    }
}

/// The scope in which the wrapped machine steps. It stamps each message, and passes all other
/// effects on unchanged.
struct Stamping<'a, C: LogicalClock> {
    clock: &'a mut C,
    events: &'a mut Vec<C::Reading>,
    wall: Wall,
}

impl<M: Machine, C: LogicalClock> Scope<M, Stamped<M, C>> for Stamping<'_, C> {
    fn message(
        &mut self,
        to: NodeId,
        message: M::Message,
        _: Option<Ticket>,
    ) -> StampedMessage<C::Stamp, M::Message> {
        let stamp = self.clock.send(to, self.wall);
        self.events.push(self.clock.reading());
        StampedMessage { stamp, message }
    }

    fn timer(&mut self, timer: M::Timer) -> M::Timer {
        timer
    }

    fn write(&mut self, write: M::Write) -> M::Write {
        write
    }

    fn work(&mut self, job: M::Job, fx: &mut Effects<'_, Stamped<M, C>>) {
        fx.work(job);
    }

    fn reply(&mut self, id: RequestId, reply: M::Reply, fx: &mut Effects<'_, Stamped<M, C>>) {
        fx.reply(id, reply);
    }

    fn event(&mut self, event: M::Event, fx: &mut Effects<'_, Stamped<M, C>>) {
        fx.emit(event);
    }

    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, Stamped<M, C>>) {
        fx.forget(before);
    }
}

//! The effects of a step. [`Effects`] is the machine's side, [`Sink`] the driver's, and [`Scope`]
//! connects a machine with its parts.
//!
//! Effects go straight to the driver's sink, however deeply machines are nested: the effects of a
//! part pass through its parent's [`Scope`] one by one, in order, without another buffer.

use core::fmt::Debug;
use core::hash::{Hash, Hasher};
use core::ops::RangeInclusive;
use core::time::Duration;

use crate::{Machine, NodeId, RequestId, Ticket};

/// One effect of a step. The driver carries them out in order.
#[derive(Debug)]
pub enum Effect<M: Machine + ?Sized> {
    /// Send a message.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: M::Message,
        /// The ticket that must be durable first, if any.
        after: Option<Ticket>,
    },
    /// Reply to a command. A command may get several replies, as a watch does, or none.
    Reply {
        /// The command's id.
        id: RequestId,
        /// The reply.
        reply: M::Reply,
        /// The ticket that must be durable first, if any.
        after: Option<Ticket>,
    },
    /// Pass an event to the code that embeds the machine.
    Emit(M::Event),
    /// Set a timer, replacing an earlier one of that name. The driver draws the delay from the
    /// range.
    Arm {
        /// The timer's name.
        timer: M::Timer,
        /// Shortest delay.
        least: Duration,
        /// Longest delay.
        most: Duration,
    },
    /// Clear a timer.
    Disarm(M::Timer),
    /// Append a write to the log. `Input::Durable` follows when it is durable.
    Write {
        /// Its position in the log.
        ticket: Ticket,
        /// The write.
        write: M::Write,
    },
    /// Writes before this ticket are not needed at the next start. This applies once all earlier
    /// writes are durable, since those that replace them may be among them.
    Forget {
        /// The oldest ticket to keep.
        before: Ticket,
    },
    /// Give a job to the worker.
    Work(M::Job),
    /// Add to a counter, for traces and statistics.
    Note {
        /// The counter's name.
        name: &'static str,
        /// The number to add.
        value: u64,
    },
}

impl<M: Machine + ?Sized> Clone for Effect<M> {
    fn clone(&self) -> Self {
        match self {
            Effect::Send { to, message, after } => {
                Effect::Send { to: *to, message: message.clone(), after: *after }
            }
            Effect::Reply { id, reply, after } => {
                Effect::Reply { id: *id, reply: reply.clone(), after: *after }
            }
            Effect::Emit(event) => Effect::Emit(event.clone()),
            Effect::Arm { timer, least, most } => {
                Effect::Arm { timer: timer.clone(), least: *least, most: *most }
            }
            Effect::Disarm(timer) => Effect::Disarm(timer.clone()),
            Effect::Write { ticket, write } => Effect::Write { ticket: *ticket, write: write.clone() },
            Effect::Forget { before } => Effect::Forget { before: *before },
            Effect::Work(job) => Effect::Work(job.clone()),
            Effect::Note { name, value } => Effect::Note { name, value: *value },
        }
    }
}

impl<M: Machine + ?Sized> Hash for Effect<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        core::mem::discriminant(self).hash(state);
        match self {
            Effect::Send { to, message, after } => (to, message, after).hash(state),
            Effect::Reply { id, reply, after } => (id, reply, after).hash(state),
            Effect::Emit(event) => event.hash(state),
            Effect::Arm { timer, least, most } => (timer, least, most).hash(state),
            Effect::Disarm(timer) => timer.hash(state),
            Effect::Write { ticket, write } => (ticket, write).hash(state),
            Effect::Forget { before } => before.hash(state),
            Effect::Work(job) => job.hash(state),
            Effect::Note { name, value } => (name, value).hash(state),
        }
    }
}

/// Receives the effects of a step. Drivers implement it, or use [`Buffer`](crate::Buffer); machines
/// only see [`Effects`].
pub trait Sink<M: Machine + ?Sized> {
    /// Takes an effect other than [`Effect::Write`].
    fn put(&mut self, effect: Effect<M>);
    /// Takes a write, and returns its ticket.
    fn write(&mut self, write: M::Write) -> Ticket;
    /// Chooses a number below `options`, which is at least 1. A simulator draws it from a random
    /// stream for each label; a model checker tries all.
    fn choose(&mut self, label: &'static str, options: u32) -> u32;
    /// 64 random bits, for ids that must be unique.
    fn entropy(&mut self) -> u64;
}

/// The handle through which a machine acts on the world.
pub struct Effects<'a, M: Machine + ?Sized> {
    sink: &'a mut (dyn Sink<M> + 'a),
    after: Option<Ticket>,
}

impl<'a, M: Machine + ?Sized> Effects<'a, M> {
    /// Effects that go to `sink`.
    pub fn new(sink: &'a mut (dyn Sink<M> + 'a)) -> Self {
        Effects { sink, after: None }
    }

    /// Sends a message. It can be lost, delayed, duplicated or reordered, unless `NEEDS` excludes
    /// that.
    pub fn send(&mut self, to: NodeId, message: M::Message) {
        self.sink.put(Effect::Send { to, message, after: self.after });
    }

    /// Replies to a command.
    pub fn reply(&mut self, id: RequestId, reply: M::Reply) {
        self.sink.put(Effect::Reply { id, reply, after: self.after });
    }

    /// Passes an event to the code that embeds the machine.
    pub fn emit(&mut self, event: M::Event) {
        self.sink.put(Effect::Emit(event));
    }

    /// Sets a timer, replacing an earlier one of that name.
    pub fn arm(&mut self, timer: M::Timer, after: RangeInclusive<Duration>) {
        let (least, most) = after.into_inner();
        assert!(least <= most, "a timer's range must not be empty, found {least:?}..={most:?}");
        self.sink.put(Effect::Arm { timer, least, most });
    }

    /// Clears a timer, if it is set.
    pub fn disarm(&mut self, timer: M::Timer) {
        self.sink.put(Effect::Disarm(timer));
    }

    /// Appends a write to the log, and returns its ticket. `Input::Durable` follows when it is
    /// durable.
    pub fn write(&mut self, write: M::Write) -> Ticket {
        self.sink.write(write)
    }

    /// Holds back the sends and replies made in `act` until `ticket` is durable. Holds can be
    /// nested; then the later ticket counts.
    pub fn hold(&mut self, ticket: Ticket, act: impl FnOnce(&mut Effects<'_, M>)) {
        let after = self.after.max(Some(ticket));
        act(&mut Effects { sink: &mut *self.sink, after });
    }

    /// Declares writes before `before` unnecessary for the next start. This takes effect when all
    /// writes so far are durable, so that old writes are never deleted before those that replace
    /// them are safe.
    pub fn forget(&mut self, before: Ticket) {
        self.sink.put(Effect::Forget { before });
    }

    /// Gives a job to the node's worker, which does them in order.
    pub fn work(&mut self, job: M::Job) {
        self.sink.put(Effect::Work(job));
    }

    /// Adds `value` to the counter `name`, for traces and statistics.
    pub fn note(&mut self, name: &'static str, value: u64) {
        self.sink.put(Effect::Note { name, value });
    }

    /// Chooses a number below `options`, which is at least 1.
    pub fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        assert!(options > 0, "a choice needs an option: {label}");
        let choice = self.sink.choose(label, options);
        assert!(choice < options, "the driver chose {choice} of {options} for {label}");
        choice
    }

    /// 64 random bits.
    pub fn entropy(&mut self) -> u64 {
        self.sink.entropy()
    }

    /// Steps a part of this machine. `step` gets the part's own effects, which `scope` translates.
    pub fn scope<C: Machine>(&mut self, scope: &mut dyn Scope<C, M>, step: impl FnOnce(&mut Effects<'_, C>)) {
        let after = self.after;
        let mut scoped = Scoped { up: Effects { sink: &mut *self.sink, after }, scope };
        step(&mut Effects { sink: &mut scoped, after });
    }
}

/// Translates the effects of a part into those of its parent. Messages, timers and writes are
/// wrapped; the parent itself handles jobs, replies, events and `forget`.
pub trait Scope<Child: Machine + ?Sized, Parent: Machine + ?Sized> {
    /// Wraps a message that is held back until `after` is durable. A parent that adds its own
    /// messages to a FIFO channel, such as a snapshot's markers, must hold them back as long, or
    /// they would overtake this one.
    fn message(&mut self, to: NodeId, message: Child::Message, after: Option<Ticket>) -> Parent::Message;
    /// Wraps a timer's name.
    fn timer(&mut self, timer: Child::Timer) -> Parent::Timer;
    /// Wraps a write.
    fn write(&mut self, write: Child::Write) -> Parent::Write;
    /// Called with the ticket of the write that was wrapped last.
    fn written(&mut self, _ticket: Ticket) {}
    /// Handles a job.
    fn work(&mut self, job: Child::Job, fx: &mut Effects<'_, Parent>);
    /// Handles a reply. Messages sent through `fx` are held back as long as the reply.
    fn reply(&mut self, id: RequestId, reply: Child::Reply, fx: &mut Effects<'_, Parent>);
    /// Handles an event.
    fn event(&mut self, event: Child::Event, fx: &mut Effects<'_, Parent>);
    /// The part does not need writes before `before`. Other parts may.
    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, Parent>);
}

struct Scoped<'a, 's, C: Machine + ?Sized, P: Machine + ?Sized> {
    up: Effects<'a, P>,
    scope: &'s mut dyn Scope<C, P>,
}

impl<C: Machine + ?Sized, P: Machine + ?Sized> Sink<C> for Scoped<'_, '_, C, P> {
    fn put(&mut self, effect: Effect<C>) {
        match effect {
            Effect::Send { to, message, after } => {
                let message = self.scope.message(to, message, after);
                self.up.sink.put(Effect::Send { to, message, after });
            }
            Effect::Reply { id, reply, after } => {
                self.scope.reply(id, reply, &mut Effects { sink: &mut *self.up.sink, after });
            }
            Effect::Emit(event) => self.scope.event(event, &mut self.up),
            Effect::Arm { timer, least, most } => {
                let timer = self.scope.timer(timer);
                self.up.sink.put(Effect::Arm { timer, least, most });
            }
            Effect::Disarm(timer) => {
                let timer = self.scope.timer(timer);
                self.up.sink.put(Effect::Disarm(timer));
            }
            Effect::Write { .. } => unreachable!("writes come through Sink::write, which gives the ticket"),
            Effect::Forget { before } => self.scope.forget(before, &mut self.up),
            Effect::Work(job) => self.scope.work(job, &mut self.up),
            Effect::Note { name, value } => self.up.sink.put(Effect::Note { name, value }),
        }
    }

    fn write(&mut self, write: C::Write) -> Ticket {
        let write = self.scope.write(write);
        let ticket = self.up.sink.write(write);
        self.scope.written(ticket);
        ticket
    }

    fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        self.up.sink.choose(label, options)
    }

    fn entropy(&mut self) -> u64 {
        self.up.sink.entropy()
    }
}

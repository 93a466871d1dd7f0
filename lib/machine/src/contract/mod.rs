//! [`Machine`], its [`Input`]s, its [`Context`] and its [`Effects`].

mod effects;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use core::time::Duration;

pub use effects::{Effect, Effects, Scope, Sink};

use crate::{Mono, NodeId, Picture, RequestId, Sentence, Ticket, View, Wall};

/// The bounds on messages, commands, writes and so on: they are copied into records, printed, and
/// hashed into a run's fingerprint.
pub trait Data: Clone + Debug + Hash {}
impl<T: Clone + Debug + Hash> Data for T {}

/// A type without values, for kinds of inputs and effects that a machine does not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Never {}

/// A distributed mechanism at one node, as a pure state machine.
///
/// `step` does not block, fail, read a clock or generate random numbers. Invalid messages from
/// peers are dropped and counted, and invalid commands from clients are answered with an error. A
/// broken invariant panics, and the message says what was expected and what was found.
pub trait Machine {
    /// A message between nodes.
    type Message: Data;
    /// The name of a timer. At most one timer of each name is armed.
    type Timer: Data + Ord;
    /// A request of a client to this node.
    type Command: Data;
    /// A reply to a command.
    type Reply: Data;
    /// An event for the code that embeds the machine.
    type Event: Data;
    /// A log record, which survives crashes.
    type Write: Data;
    /// A job for the node's [`Worker`](crate::Worker).
    type Job: Data;
    /// A result of the worker.
    type Done: Data;

    /// The assumptions under which the machine's guarantees hold.
    const NEEDS: Needs;

    /// The pictures that the pages draw from the entries of [`Machine::inspect`].
    const PICTURES: &'static [Picture] = &[];

    /// The sentences with which the pages tell its steps.
    const SENTENCES: &'static [Sentence] = &[];

    /// Handles one input, and writes the resulting effects to `fx`.
    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>);

    /// Shows the state to people: names and values, the most important first.
    fn inspect(&self, view: &mut View);

    /// The members of the group, if they must be the same at every node and every start. A driver
    /// can then refuse another list.
    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        None
    }

    /// Whether a message only keeps things running, as a heartbeat and its answer do. Diagrams fold
    /// such messages first; see [`Weight`](crate::Weight).
    fn is_routine_message(_message: &Self::Message) -> bool {
        false
    }

    /// Whether a reply tells a reader little, as the refusal of a node that does not lead does.
    fn is_routine_reply(_reply: &Self::Reply) -> bool {
        false
    }

    /// Whether an event tells a reader little.
    fn is_routine_event(_event: &Self::Event) -> bool {
        false
    }
}

/// An input. The driver makes exactly one step of each.
#[derive(Debug)]
pub enum Input<M: Machine + ?Sized> {
    /// The node has started. This is always the first input, and comes only once.
    Start {
        /// The writes that survived, oldest first, from the last [`forget`](Effects::forget) on.
        /// Empty at the first start.
        saved: Vec<M::Write>,
    },
    /// A message arrived.
    Receive {
        /// The sender, which the transport has authenticated.
        from: NodeId,
        /// The message.
        message: M::Message,
    },
    /// A timer's deadline has passed. The timer is disarmed.
    Fire(M::Timer),
    /// A client's request.
    Command {
        /// The id that its replies carry.
        id: RequestId,
        /// The request.
        command: M::Command,
    },
    /// All writes up to and including this ticket are durable.
    Durable(Ticket),
    /// A result of the worker.
    Done(M::Done),
    /// The connection to a peer came up or went down. This is only a hint: messages can be lost
    /// without it.
    Link {
        /// The peer.
        peer: NodeId,
        /// Whether the connection is up.
        up: bool,
    },
}

// Derives would ask for `M: Clone`, which no input needs.
impl<M: Machine + ?Sized> Clone for Input<M> {
    fn clone(&self) -> Self {
        match self {
            Input::Start { saved } => Input::Start { saved: saved.clone() },
            Input::Receive { from, message } => Input::Receive { from: *from, message: message.clone() },
            Input::Fire(timer) => Input::Fire(timer.clone()),
            Input::Command { id, command } => Input::Command { id: *id, command: command.clone() },
            Input::Durable(ticket) => Input::Durable(*ticket),
            Input::Done(done) => Input::Done(done.clone()),
            Input::Link { peer, up } => Input::Link { peer: *peer, up: *up },
        }
    }
}

impl<M: Machine + ?Sized> Hash for Input<M> {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        core::mem::discriminant(self).hash(state);
        match self {
            Input::Start { saved } => saved.hash(state),
            Input::Receive { from, message } => (from, message).hash(state),
            Input::Fire(timer) => timer.hash(state),
            Input::Command { id, command } => (id, command).hash(state),
            Input::Durable(ticket) => ticket.hash(state),
            Input::Done(done) => done.hash(state),
            Input::Link { peer, up } => (peer, up).hash(state),
        }
    }
}

/// The circumstances of a step: the node's id, its clocks and the room on its links.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// This node.
    pub me: NodeId,
    /// Monotonic time, the same for the whole step.
    pub now: Mono,
    /// Wall-clock time with its error bound.
    pub wall: Wall,
    /// How much the transport currently accepts for each peer.
    pub credit: &'a dyn Credit,
}

impl Debug for Context<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} at {}", self.me, self.now)
    }
}

impl<'a> Context<'a> {
    /// A context without back-pressure or wall clock, for small examples.
    pub fn at(me: NodeId, now: Mono) -> Context<'static> {
        Context { me, now, wall: Wall::default(), credit: &Unlimited }
    }
}

/// The transport's flow control. A machine checks it before it sends large messages, because
/// messages beyond the credit may be dropped.
pub trait Credit {
    /// The number of bytes that the transport still accepts for `peer`.
    fn bytes(&self, peer: NodeId) -> usize;

    /// How long large messages take to reach `peer` at present; zero if that is not known. A
    /// machine that sends one again any earlier would only slow the link down.
    fn transit(&self, _peer: NodeId) -> Duration {
        Duration::ZERO
    }

    /// Whether the connection on which `peer` sends is known to be open. [`Input::Link`] is about
    /// the other direction.
    fn is_connected_from(&self, _peer: NodeId) -> bool {
        false
    }

    /// The time since a part of a large message has last arrived from `peer`, if that is known.
    /// Such a message shows that its sender runs long before it is delivered.
    fn since_last_part(&self, _peer: NodeId) -> Option<Duration> {
        None
    }
}

/// No back-pressure.
pub struct Unlimited;
impl Credit for Unlimited {
    fn bytes(&self, _: NodeId) -> usize {
        usize::MAX
    }
}

/// The assumptions of a mechanism. The simulator refuses a world that breaks one, unless the plan
/// allows that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Messages on a link arrive in the order of their sends.
    pub fifo: bool,
    /// Messages between live nodes arrive, exactly once.
    pub reliable: bool,
    /// Messages arrive within a known time.
    pub bounded_delay: bool,
    /// The rates of different nodes' monotonic clocks differ by a known bound at most.
    pub bounded_drift: bool,
    /// Durable writes survive crashes.
    pub stable_storage: bool,
    /// Wall clocks are within their stated error bounds.
    pub wall_clock: bool,
}

impl Needs {
    /// No assumption at all.
    pub const NONE: Needs = Needs {
        fifo: false,
        reliable: false,
        bounded_delay: false,
        bounded_drift: false,
        stable_storage: false,
        wall_clock: false,
    };
}

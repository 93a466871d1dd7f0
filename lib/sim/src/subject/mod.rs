//! [`Subject`]: what a test author writes to run a mechanism in a simulated world.

mod process;

use std::fmt;
use std::time::Duration;

use synod_machine::{Effect, Input, Machine, Mono, NodeId, RequestId, SendId, Ticket, Worker};
use thiserror::Error;

pub(crate) use process::{Deadline, Process, Software};

use crate::node::{CONNECTIONS_MAX, Node};
use crate::program::Codec;
use crate::{Intervention, LogFormat, PlainFormat, SavedLog, Stream};

/// A mechanism with its clients and its properties. One value serves a whole run, and it alone sees
/// all nodes.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Subject: Sized {
    /// The mechanism.
    type Machine: Machine;
    /// The worker beside it; [`synod_machine::NoWorker`] if there is none.
    type Worker: Worker<Self::Machine>;
    /// The worker's storage, which survives a crash.
    type Persisted;

    /// The names of the letters of [`Subject::role`], for diagrams.
    const ROLES: RoleNames = &[];

    /// Every kind of message; empty if they are not known.
    const MESSAGE_KINDS: &'static [&'static str] = &[];

    /// Returns the machine and the worker of a node that starts. The machine gets its log as
    /// `Input::Start`.
    fn boot(&mut self, boot: Boot<Self::Persisted>) -> (Self::Machine, Self::Worker);

    /// As [`Subject::boot`], for a driver that reads or extends the log before the machine starts.
    ///
    /// # Errors
    /// The reason why the process refuses to start. The node is then
    /// [retired](Intervention::Retire).
    fn open(
        &mut self,
        boot: Boot<Self::Persisted>,
        log: &mut SavedLog<<Self::Machine as Machine>::Write>,
    ) -> Result<(Self::Machine, Self::Worker), String> {
        Ok(self.boot(boot))
    }

    /// Whether the drivers of two nodes have a connection. It is called when a message leaves and
    /// before a link is reported up. They can make a new one only if `is_reachable`: both are up,
    /// and the network is open in both directions.
    fn connects(
        &mut self,
        view: &ClusterView<'_, Self>,
        from: NodeId,
        to: NodeId,
        is_reachable: bool,
    ) -> bool {
        true
    }

    /// Whether the driver of `to` takes a message of `from` that arrives. Either may have crashed
    /// since it left.
    fn accepts(&self, from: NodeId, to: NodeId) -> bool {
        true
    }

    /// Whether a node's driver keeps a command from its machine, until [`Intervention::Release`].
    /// A crash drops it.
    fn holds(&self, node: NodeId, id: RequestId) -> bool {
        false
    }

    /// The next action of drivers or operators. It is called after every event, until it returns
    /// none.
    fn intervene(
        &mut self,
        view: &ClusterView<'_, Self>,
        clients: &mut Clients<Self::Machine>,
    ) -> Result<Option<Intervention>, Violation> {
        Ok(None)
    }

    /// A node's process has ended. Returns the worker's storage after the crash; `draw` decides
    /// which unsynced data survives.
    fn crash_worker(
        &mut self,
        node: NodeId,
        worker: Self::Worker,
        crash: Crash,
        draw: &mut Stream,
    ) -> Self::Persisted;

    /// Appends the bytes of a write as they go to disk.
    fn encode(&self, write: &<Self::Machine as Machine>::Write, out: &mut Vec<u8>);

    /// Decodes a write. The error says what was expected and what was found.
    fn decode(&self, bytes: &[u8]) -> Result<<Self::Machine as Machine>::Write, String>;

    /// The encoding with which the machine runs in real processes. If there is one, one in eight
    /// seeds checks that every message and write survives it, and has at most 8 MiB.
    fn codec(&self) -> Option<Codec<Self::Machine, Self::Worker>> {
        None
    }

    /// How the log frames its records.
    fn format(&self) -> Box<dyn LogFormat> {
        Box::new(PlainFormat::default())
    }

    /// Starts the workload: clients may send commands and set timers.
    fn begin(&mut self, clients: &mut Clients<Self::Machine>) {}

    /// A client received a reply.
    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: <Self::Machine as Machine>::Reply,
        clients: &mut Clients<Self::Machine>,
    ) -> Result<(), Violation>;

    /// A client's timer fired; see [`Clients::after`].
    fn on_timer(&mut self, token: u64, clients: &mut Clients<Self::Machine>) -> Result<(), Violation> {
        Ok(())
    }

    /// Checks the invariants after every step, before its effects are carried out.
    fn check(
        &mut self,
        view: &ClusterView<'_, Self>,
        step: &Step<'_, Self::Machine>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// All faults have ended, and `survivors` are being restarted. Records the state against which
    /// progress is measured.
    fn heal(
        &mut self,
        view: &ClusterView<'_, Self>,
        survivors: &[NodeId],
        clients: &mut Clients<Self::Machine>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether the system has made progress since the heal. The run ends as soon as it has; if it
    /// makes none within the plan's bound, `liveness` is violated.
    fn progressed(&mut self, view: &ClusterView<'_, Self>, survivors: &[NodeId]) -> bool {
        true
    }

    /// Checks the run as a whole at its end.
    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Result<(), Violation> {
        Ok(())
    }

    /// The counts of client operations and checks, by name; they are added to
    /// [`Run::exercised`](crate::Run).
    fn exercised(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Properties that the run could not violate, because their case did not occur or the mechanism
    /// does not claim them. Each comes with the reason, as a clause without a full stop. The world
    /// adds
    /// `liveness` if the run ends with its faults.
    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// The size of a message on the wire, for queues and bandwidth.
    fn message_bytes(&self, message: &<Self::Machine as Machine>::Message) -> usize {
        256
    }

    /// Whether a message takes a connection of its own, on which it does not wait behind others.
    fn is_urgent(&self, message: &<Self::Machine as Machine>::Message) -> bool {
        false
    }

    /// How many bytes a node's disk writes in a second. That time is added to each sync of the
    /// plan. By default bytes take no time.
    fn disk_bytes_per_second(&self, node: NodeId) -> Option<u64> {
        None
    }

    /// How long a node's worker takes for a job, beside the delay of the plan.
    fn job_time(&self, node: NodeId, job: &<Self::Machine as Machine>::Job) -> Duration {
        Duration::ZERO
    }

    /// The kind of a message in one word, for `drop` faults and diagrams.
    fn message_kind(&self, message: &<Self::Machine as Machine>::Message) -> &'static str {
        "message"
    }

    /// The node's current role as one letter, for diagrams: `L` for a leader.
    fn role(&self, machine: &Self::Machine) -> char {
        '·'
    }
}

/// Letters of roles with their names, which follow a node's name: `('L', "leader")`.
pub type RoleNames = &'static [(char, &'static str)];

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process was killed. The operating system keeps what was written, synced or not.
    Kill,
    /// Power was lost. Any part of what was not synced may be lost.
    Power,
}

/// How a process starts.
#[derive(Debug)]
pub struct Boot<P> {
    /// The node.
    pub node: NodeId,
    /// The state of its disk.
    pub kind: BootKind,
    /// Format version of the program; an `upgrade` fault raises it by one.
    pub version: u32,
    /// The number of earlier starts of this node.
    pub life: u64,
    /// The worker's storage; none on an empty disk.
    pub persisted: Option<P>,
}

/// The state of the disk on which a process starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootKind {
    /// Empty: the first start of the node.
    First,
    /// The disk is as the last process left it.
    Restart,
    /// Wiped: the node has lost its state, but others know it.
    Wiped,
}

impl BootKind {
    pub(crate) fn of(is_blank: bool, is_wiped: bool) -> BootKind {
        match (is_blank, is_wiped) {
            (true, true) => BootKind::Wiped,
            (true, false) => BootKind::First,
            (false, _) => BootKind::Restart,
        }
    }
}

/// A violated property.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{property} violated: {sentence}")]
pub struct Violation {
    /// The property's name.
    pub property: String,
    /// The nodes concerned.
    pub nodes: Vec<NodeId>,
    /// A sentence with the expected and the actual state.
    pub sentence: String,
}

impl Violation {
    /// A violation of `property` at `nodes`.
    pub fn new(property: &str, nodes: impl IntoIterator<Item = NodeId>, sentence: impl Into<String>) -> Self {
        Violation {
            property: property.to_owned(),
            nodes: nodes.into_iter().collect(),
            sentence: sentence.into(),
        }
    }
}

/// A global view of all nodes, which no node has.
pub struct ClusterView<'a, S: Subject> {
    pub(crate) nodes: &'a [Node],
    pub(crate) software: &'a [Software<S>],
    pub(crate) now: Mono,
}

impl<'a, S: Subject> ClusterView<'a, S> {
    /// True time since the beginning.
    pub fn now(&self) -> Mono {
        self.now
    }

    /// The true time at which a node read its clocks for its last step; zero before the first. In a
    /// simulated run this is [`Step::time`]. In a [live](crate::live) one it may be earlier, because
    /// a real process can report its step after later steps of others.
    pub fn stepped_at(&self, node: NodeId) -> Mono {
        self.node(node).map_or(Mono::ZERO, |node| node.stepped_at)
    }

    /// Every node, up or down.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<'a, S> {
        (1..=self.nodes.len() as u64).map(NodeId)
    }

    /// The machine of a node that is up.
    pub fn machine(&self, node: NodeId) -> Option<&'a S::Machine> {
        Some(&self.software(node)?.process.as_ref()?.machine)
    }

    /// The worker of a node that is up.
    pub fn worker(&self, node: NodeId) -> Option<&'a S::Worker> {
        Some(&self.software(node)?.process.as_ref()?.worker)
    }

    /// The worker's storage of a node that is down.
    pub fn persisted(&self, node: NodeId) -> Option<&'a S::Persisted> {
        self.software(node)?.persisted.as_ref()
    }

    /// The nodes that are up with their machines.
    pub fn machines(&self) -> impl Iterator<Item = (NodeId, &'a S::Machine)> + use<'a, S> {
        let nodes = self.software.iter().zip(1..);
        nodes.filter_map(|(software, id)| Some((NodeId(id), &software.process.as_ref()?.machine)))
    }

    /// The last write of a node that survives any crash, as do all before it.
    pub fn durable(&self, node: NodeId) -> Option<Ticket> {
        self.node(node).map(|node| Ticket(node.disk.durable()))
    }

    /// The format version that a node runs.
    pub fn version(&self, node: NodeId) -> Option<u32> {
        self.node(node).map(|node| node.version)
    }

    /// Whether a fault has paused a node.
    pub fn is_paused(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.paused_until.is_some())
    }

    /// Whether a node has lost its disk and never returns.
    pub fn lost(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.lost)
    }

    /// Whether a node's disk was wiped since its last start.
    pub fn wiped(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.wiped)
    }

    fn software(&self, node: NodeId) -> Option<&'a Software<S>> {
        self.software.get((node.0 as usize).checked_sub(1)?)
    }

    fn node(&self, node: NodeId) -> Option<&'a Node> {
        self.nodes.get((node.0 as usize).checked_sub(1)?)
    }
}

impl<S: Subject> fmt::Debug for ClusterView<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes at {}", self.nodes.len(), self.now)
    }
}

/// The kind of a step's input, with its id or node. The input itself was moved into the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputKind {
    /// `Input::Start`.
    Start,
    /// `Input::Receive` from that node.
    Receive(NodeId),
    /// `Input::Fire`.
    Fire,
    /// `Input::Command` with that id.
    Command(RequestId),
    /// `Input::Durable` up to that ticket.
    Durable(Ticket),
    /// `Input::Done`.
    Done,
    /// `Input::Link`.
    Link(NodeId, bool),
}

impl InputKind {
    pub(crate) fn of<M: Machine>(input: &Input<M>) -> Self {
        match input {
            Input::Start { .. } => InputKind::Start,
            Input::Receive { from, .. } => InputKind::Receive(*from),
            Input::Fire(_) => InputKind::Fire,
            Input::Command { id, .. } => InputKind::Command(*id),
            Input::Durable(ticket) => InputKind::Durable(*ticket),
            Input::Done(_) => InputKind::Done,
            Input::Link { peer, up } => InputKind::Link(*peer, *up),
        }
    }
}

/// A step, as seen by invariants.
#[derive(Debug)]
pub struct Step<'a, M: Machine> {
    /// The number of its record.
    pub number: u64,
    /// The node.
    pub node: NodeId,
    /// True time, which never goes back from one step to the next. To judge a node's clock, use
    /// [`ClusterView::stepped_at`].
    pub time: Mono,
    /// The message that was received, if one was.
    pub cause: Option<SendId>,
    /// The kind of the input.
    pub given: InputKind,
    /// The effects, in order.
    pub effects: &'a [Effect<M>],
}

/// The clients of a run: sends their commands, and sets their timers.
#[derive(Debug)]
pub struct Clients<M: Machine> {
    pub(crate) now: Mono,
    pub(crate) node_count: u64,
    pub(crate) next: u64,
    pub(crate) commands: Vec<(RequestId, NodeId, M::Command)>,
    pub(crate) timers: Vec<(Duration, u64)>,
    /// The workload's random numbers.
    pub draw: Stream,
}

impl<M: Machine> Clients<M> {
    /// Lends the clients to a subject that this one wraps, whose machine has other commands.
    pub fn translated<N: Machine, T>(&mut self, act: impl FnOnce(&mut Clients<N>) -> T) -> T
    where
        M::Command: From<N::Command>,
    {
        let Clients { now, node_count, next, .. } = *self;
        let (commands, timers, draw) = (Vec::new(), Vec::new(), self.draw.clone());
        let mut inner = Clients { now, node_count, next, commands, timers, draw };
        let result = act(&mut inner);
        (self.next, self.draw) = (inner.next, inner.draw);
        self.commands
            .extend(inner.commands.into_iter().map(|(id, node, command)| (id, node, command.into())));
        self.timers.extend(inner.timers);
        result
    }

    /// True time; clients' clocks have no error.
    pub fn now(&self) -> Mono {
        self.now
    }

    /// Every node.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<M> {
        (1..=self.node_count).map(NodeId)
    }

    /// Sends a command over a connection, and returns the id that its replies carry, unique in the
    /// run. The command arrives after a client's delay, or is lost if the node is down by then.
    /// Commands keep their order on a connection to a node, and so do replies. `connection` is
    /// taken modulo [`CONNECTIONS_MAX`].
    pub fn send(&mut self, connection: u64, node: NodeId, command: M::Command) -> RequestId {
        let id = RequestId(self.next * CONNECTIONS_MAX + connection % CONNECTIONS_MAX);
        self.next += 1;
        self.commands.push((id, node, command));
        id
    }

    /// Sets a timer: [`Subject::on_timer`] is called with `token` after `delay`.
    pub fn after(&mut self, delay: Duration, token: u64) {
        self.timers.push((delay, token));
    }
}

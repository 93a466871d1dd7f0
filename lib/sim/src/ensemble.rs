//! [`Ensemble`]: a simpler [`Subject`] for machines that have no worker and no byte format of their
//! writes.
//!
//! An ensemble has a workload and a list of invariants. [`EnsembleSubject`] makes a [`Subject`] of
//! it: it stores the writes, checks every invariant after every step, and counts the checks. A
//! mechanism with a worker or a log format of its own implements [`Subject`] instead.

use synod_machine::{Machine, Never, NoWorker, NodeId, RequestId};

use crate::program::{Codec, Portable};
use crate::typed_writes::TypedWrites;
use crate::{Boot, Clients, ClusterView, Crash, RoleNames, Step, Stream, Subject, Violation};

/// All nodes, as an ensemble's invariants see them.
pub type Nodes<'a, E> = ClusterView<'a, EnsembleSubject<E>>;

/// The machines of a mechanism with their clients and properties. One value serves a whole run. The
/// methods are those of [`Subject`], unless stated otherwise.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Ensemble: Sized + 'static {
    /// The machine at each node.
    type Machine: Machine<Job = Never>;

    /// Checked after every step.
    const INVARIANTS: &'static [Invariant<Self>] = &[];

    /// The names of the letters of [`Ensemble::role`], for diagrams: `('L', "leader")`.
    const ROLES: RoleNames = &[];

    /// Every kind of message; empty if they are not known.
    const MESSAGE_KINDS: &'static [&'static str] = &[];

    /// Returns the machine of a node that starts. It gets its log as `Input::Start`.
    fn boot(&mut self, boot: &Boot<()>) -> Self::Machine;

    /// Starts the workload, with its first commands or timers.
    fn begin(&mut self, clients: &mut Clients<Self::Machine>) {}

    /// A client received a reply.
    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: <Self::Machine as Machine>::Reply,
        clients: &mut Clients<Self::Machine>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// A client's timer fired.
    fn on_timer(&mut self, token: u64, clients: &mut Clients<Self::Machine>) -> Result<(), Violation> {
        Ok(())
    }

    /// Called after every step, before the invariants: records the facts that they need, and checks
    /// the effects of the step.
    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Self::Machine>) -> Result<(), Violation> {
        Ok(())
    }

    /// Checks a step against the machine's description; [`described!`](crate::described!)
    /// implements it.
    fn check_step(
        &mut self,
        nodes: &Nodes<'_, Self>,
        step: &Step<'_, Self::Machine>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// Checks a reply against the machine's description, as [`Ensemble::check_step`] does a step.
    fn check_reply(
        &mut self,
        from: NodeId,
        reply: &<Self::Machine as Machine>::Reply,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// A node's process has ended.
    fn crashed(&mut self, node: NodeId) {}

    /// All faults have ended. Records the state against which progress is measured.
    fn heal(
        &mut self,
        nodes: &Nodes<'_, Self>,
        survivors: &[NodeId],
        clients: &mut Clients<Self::Machine>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether the system has made progress since the heal. If it makes none within the plan's
    /// bound, `liveness` is violated.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        true
    }

    /// Checks the run as a whole at its end.
    fn check_end(&mut self, nodes: &Nodes<'_, Self>) -> Result<(), Violation> {
        Ok(())
    }

    /// The counts of client operations and checks, by name.
    fn exercised(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Properties that the run could not violate, each with the reason; see [`Subject::unjudged`].
    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// The kind of a message in one word, for faults and diagrams.
    fn message_kind(&self, message: &<Self::Machine as Machine>::Message) -> &'static str {
        "message"
    }

    /// The size of a message on the wire.
    fn message_bytes(&self, message: &<Self::Machine as Machine>::Message) -> usize {
        256
    }

    /// The size of a write on disk. A write larger than a sector can be torn.
    fn write_bytes(&self, write: &<Self::Machine as Machine>::Write) -> usize {
        700
    }

    /// The node's current role as one letter, for diagrams; `·` for none.
    fn role(&self, machine: &Self::Machine) -> char {
        '·'
    }
}

/// An invariant, and the property that it belongs to.
#[derive(Debug)]
pub struct Invariant<E: Ensemble> {
    /// The name of the property.
    pub property: &'static str,
    /// Checks all nodes. The sentence of a violation says what was expected and what was found.
    pub holds: fn(&E, &Nodes<'_, E>) -> Result<(), Violation>,
}

/// An [`Ensemble`] as a [`Subject`].
#[derive(Debug)]
pub struct EnsembleSubject<E: Ensemble> {
    ensemble: E,
    writes: TypedWrites<<E::Machine as Machine>::Write>,
    checks: u64,
    codec: Option<Codec<E::Machine, NoWorker>>,
    /// The properties that no step is checked for, each with the reason.
    overlooked: Vec<(&'static str, &'static str)>,
}

impl<E: Ensemble> EnsembleSubject<E> {
    /// The subject of an ensemble.
    pub fn new(ensemble: E) -> Self {
        EnsembleSubject {
            ensemble,
            writes: TypedWrites::new(),
            checks: 0,
            codec: None,
            overlooked: Vec::new(),
        }
    }

    /// The subject of an ensemble whose machine can also run in real processes, because its
    /// messages, writes and commands have serde's derives. See [`Subject::codec`].
    pub fn portable(ensemble: E) -> Self
    where
        E::Machine: Portable,
    {
        EnsembleSubject { codec: Some(Codec::derived()), ..Self::new(ensemble) }
    }

    /// Lets a run go on after a step that violates one of these properties, so that it can show
    /// what follows. They count as [not judged](Subject::unjudged), each for the given reason.
    pub fn overlooking(self, overlooked: Vec<(&'static str, &'static str)>) -> Self {
        EnsembleSubject { overlooked, ..self }
    }

    /// The ensemble.
    pub fn ensemble(&self) -> &E {
        &self.ensemble
    }

    /// The ensemble, to be changed.
    pub fn ensemble_mut(&mut self) -> &mut E {
        &mut self.ensemble
    }
}

impl<E: Ensemble> Subject for EnsembleSubject<E> {
    type Machine = E::Machine;
    type Worker = NoWorker;
    type Persisted = ();

    const ROLES: RoleNames = E::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = E::MESSAGE_KINDS;

    fn boot(&mut self, boot: Boot<()>) -> (E::Machine, NoWorker) {
        (self.ensemble.boot(&boot), NoWorker)
    }

    fn crash_worker(&mut self, node: NodeId, _: NoWorker, _: Crash, _: &mut Stream) {
        self.ensemble.crashed(node);
    }

    fn encode(&self, write: &<E::Machine as Machine>::Write, out: &mut Vec<u8>) {
        self.writes.encode(write, self.ensemble.write_bytes(write), out);
    }

    fn decode(&self, bytes: &[u8]) -> Result<<E::Machine as Machine>::Write, String> {
        self.writes.decode(bytes)
    }

    fn codec(&self) -> Option<Codec<E::Machine, NoWorker>> {
        self.codec
    }

    fn begin(&mut self, clients: &mut Clients<E::Machine>) {
        self.ensemble.begin(clients);
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: <E::Machine as Machine>::Reply,
        clients: &mut Clients<E::Machine>,
    ) -> Result<(), Violation> {
        self.ensemble.check_reply(from, &reply)?;
        self.ensemble.on_reply(from, id, reply, clients)
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<E::Machine>) -> Result<(), Violation> {
        self.ensemble.on_timer(token, clients)
    }

    fn check(&mut self, nodes: &Nodes<'_, E>, step: &Step<'_, E::Machine>) -> Result<(), Violation> {
        let judge = |checked: Result<(), Violation>| match checked {
            Err(violation) if self.overlooked.iter().any(|(name, _)| *name == violation.property) => Ok(()),
            checked => checked,
        };
        judge(self.ensemble.observe(nodes, step))?;
        self.checks += 1;
        judge(self.ensemble.check_step(nodes, step))?;
        E::INVARIANTS.iter().try_for_each(|invariant| judge((invariant.holds)(&self.ensemble, nodes)))
    }

    fn heal(
        &mut self,
        nodes: &Nodes<'_, E>,
        survivors: &[NodeId],
        clients: &mut Clients<E::Machine>,
    ) -> Result<(), Violation> {
        self.ensemble.heal(nodes, survivors, clients)
    }

    fn progressed(&mut self, nodes: &Nodes<'_, E>, survivors: &[NodeId]) -> bool {
        self.ensemble.progressed(nodes, survivors)
    }

    fn check_end(&mut self, nodes: &Nodes<'_, E>) -> Result<(), Violation> {
        self.ensemble.check_end(nodes)
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let mut exercised = self.ensemble.exercised();
        exercised.push(("checks.all invariants", self.checks));
        exercised
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        [self.ensemble.unjudged(), self.overlooked.clone()].concat()
    }

    fn message_bytes(&self, message: &<E::Machine as Machine>::Message) -> usize {
        self.ensemble.message_bytes(message)
    }

    fn message_kind(&self, message: &<E::Machine as Machine>::Message) -> &'static str {
        self.ensemble.message_kind(message)
    }

    fn role(&self, machine: &E::Machine) -> char {
        self.ensemble.role(machine)
    }
}

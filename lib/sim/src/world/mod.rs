//! The simulated world: nodes, links, disks, clocks and clients in virtual time, driven by one
//! event queue.
//!
//! Each process has a [`Runner`](synod_machine::Runner), as in the server. A run has two phases.
//! In the first, faults happen as planned, and every invariant is checked after every step. Then
//! the world *heals*: faults end, a majority of the nodes is restarted, and the system must make
//! progress within a stated bound.
//!
//! The same plan always gives the same records. The world reads no real clock, has no common random
//! generator, and does not depend on memory addresses. Only the subject's code can still break
//! this, for example by iterating over a `HashMap`. [`crate::run_twice`] detects that by comparing
//! the hashes of all records.

mod clients;
mod core;
mod encoding;
mod faults;
mod interventions;
mod live;
mod phases;
mod process_lifecycle;
mod recorded;
mod step;
mod waiting;

use std::collections::VecDeque;
use std::time::Duration;

use synod_machine::{Effect, Input, Machine, NodeId, RequestId, TraceHeader};

use self::core::Core;
use crate::event::Event;
use crate::event_queue::{SimTime, Slab};
use crate::fault::FaultKind;
use crate::node::Node;
use crate::outcome::{Found, Run};
use crate::plan::{Plan, PlanError};
use crate::subject::{Deadline, Process, Software};
use crate::trace::{TraceFile, TraceOptions};
use crate::{Clients, ClusterView, Stream, Subject, TraceEvent, Violation};

/// All nodes have started by this time of a run. Each starts at a random time in the first 10 ms.
pub const ALL_STARTED: Duration = Duration::from_millis(11);

/// A simulated world that runs a [`Subject`].
pub struct World<S: Subject> {
    core: Core,
    subject: S,
    /// The software of each node.
    software: Vec<Software<S>>,
    /// The contents of the packets in flight, by slot.
    messages: Vec<Option<<S::Machine as Machine>::Message>>,
    commands: Slab<(RequestId, NodeId, <S::Machine as Machine>::Command)>,
    replies: Slab<(NodeId, RequestId, <S::Machine as Machine>::Reply)>,
    clients: Clients<S::Machine>,
    /// Empty between steps; kept for its allocation.
    effects: Vec<Effect<S::Machine>>,
    /// The last events of the trace.
    kept: VecDeque<TraceEvent<S::Machine>>,
}

impl<S: Subject> World<S> {
    /// A world at the start of its run.
    ///
    /// # Errors
    /// When the plan names nodes that do not exist, or breaks what the machine
    /// [needs](synod_machine::Needs) without [`Plan::break_assumptions`].
    pub fn new(plan: Plan, subject: S) -> Result<Self, PlanError> {
        let mut core = Core::new(plan, S::Machine::NEEDS, subject.format())?;
        for node in &mut core.nodes {
            node.disk_bytes_per_second = subject.disk_bytes_per_second(node.id);
        }
        let clients = Clients {
            now: SimTime(0).mono(),
            node_count: core.plan.nodes,
            next: 1,
            commands: Vec::new(),
            timers: Vec::new(),
            draw: Stream::named(core.plan.workload, "workload"),
        };
        let mut world = World {
            software: core.nodes.iter().map(|_| Software { process: None, persisted: None }).collect(),
            messages: Vec::new(),
            commands: Slab::new(),
            replies: Slab::new(),
            effects: Vec::new(),
            kept: VecDeque::new(),
            core,
            clients,
            subject,
        };
        world.subject.begin(&mut world.clients);
        world.send_clients();
        Ok(world)
    }

    /// Records the last `events_max` events, for a [diagram](crate::Diagram) or a
    /// [timeline](crate::Timeline).
    pub fn keep(&mut self, events_max: usize) {
        self.core.tracer.events_max = events_max;
    }

    /// Records the machine's state after each step as well, as [`Machine::inspect`] shows it.
    pub fn keep_states(&mut self) {
        self.core.tracer.states = true;
    }

    /// Writes every event from now on as a JSON line. Called before the first step, this gives the
    /// whole trace.
    ///
    /// # Errors
    /// When the first line cannot be written.
    pub fn trace_to(&mut self, machine: &str, out: Box<dyn std::fmt::Write>) -> Result<(), std::fmt::Error> {
        self.trace_with(&TraceOptions { machine, ..TraceOptions::default() }, out)
    }

    /// As [`World::trace_to`], with a title and the properties of the verdict.
    ///
    /// # Errors
    /// When the first line cannot be written.
    pub fn trace_with(
        &mut self,
        options: &TraceOptions<'_>,
        out: Box<dyn std::fmt::Write>,
    ) -> std::fmt::Result {
        let nodes: Vec<NodeId> = self.view().nodes().collect();
        let &TraceOptions { machine, title, properties } = options;
        // A seed does not repeat a live run.
        let seed = self.core.mirror.is_none().then_some(self.core.plan.seed);
        let header = TraceHeader { machine, seed, nodes: &nodes, roles: S::ROLES, names: &[], title };
        self.core.tracer.write_to(TraceFile::begin::<S::Machine>(out, &header, properties)?);
        Ok(())
    }

    /// Runs both phases, or up to the first violation.
    pub fn run(&mut self) -> Run {
        while self.advance() {}
        self.report()
    }

    /// Runs until `time` since the start, or to the end of the run.
    pub fn run_until(&mut self, time: Duration) {
        let time = SimTime::of(time);
        while !self.core.ended && self.core.events.next_time().is_some_and(|at| at <= time) && self.advance()
        {
        }
    }

    /// Handles one event. Returns whether the run continues.
    pub fn advance(&mut self) -> bool {
        self.advance_with(&mut |_, _| Vec::new())
    }

    /// As [`World::advance`]. If the event violates a property of a recorded run, `witness` returns
    /// the requests that show it. Diagrams and the trace's focus are then about those.
    pub fn advance_with(&mut self, witness: &mut dyn FnMut(&mut S, &Violation) -> Vec<RequestId>) -> bool {
        if self.core.ended {
            return false;
        }
        let result = self.next_event();
        self.conclude(result, witness)
    }

    /// The time of the next event, or of the end of the phase if that comes first. A driver that
    /// keeps the world in step with a real clock waits until then.
    pub fn next_time(&self) -> Duration {
        let phase_ends = self.core.phase_ends();
        self.core.events.next_time().map_or(phase_ends, |at| at.min(phase_ends)).duration()
    }

    /// Gives a node the result of work that was done outside the world. The step happens at `time`,
    /// but not after the [next event](World::next_time). A node that is down takes no step.
    /// Returns whether the run continues.
    pub fn complete(&mut self, time: Duration, node: NodeId, done: <S::Machine as Machine>::Done) -> bool {
        let Some(index) = self.core.index(node).filter(|_| !self.core.ended) else { return !self.core.ended };
        self.core.now = self.core.now.max(SimTime::of(time.min(self.next_time())));
        let result = self.step(index, Input::Done(done), None);
        self.conclude(result, &mut |_, _| Vec::new())
    }

    /// Ends the run if an event has violated a property. Returns whether the run continues.
    fn conclude(
        &mut self,
        result: Result<(), Violation>,
        witness: &mut dyn FnMut(&mut S, &Violation) -> Vec<RequestId>,
    ) -> bool {
        if let Err(violation) = result {
            if self.core.tracer.active() {
                let requests = witness(&mut self.subject, &violation);
                if !requests.is_empty() {
                    self.core.tracer.witness = requests;
                }
            }
            self.core.found = Some(Found {
                violation,
                time: self.core.now.mono(),
                record: self.core.records,
                phase: self.core.phase,
            });
            self.end();
        }
        if self.core.tracer.active() {
            self.core.tracer.move_to(&mut self.kept);
        }
        !self.core.ended
    }

    /// Adds a fault that begins now.
    pub fn inject(&mut self, what: FaultKind, lasts: Option<Duration>) {
        self.core.inject(what, self.core.now, lasts);
    }

    /// All nodes.
    pub fn view(&self) -> ClusterView<'_, S> {
        ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() }
    }

    /// The subject.
    pub fn subject(&self) -> &S {
        &self.subject
    }

    /// Takes the subject out of the world.
    pub fn into_subject(self) -> S {
        self.subject
    }

    /// The plan.
    pub fn plan(&self) -> &Plan {
        &self.core.plan
    }

    /// The hash of all records so far.
    pub fn fingerprint(&self) -> u64 {
        std::hash::Hasher::finish(&self.core.fingerprint)
    }

    /// The number of records so far.
    pub fn records(&self) -> u64 {
        self.core.records
    }

    /// The recorded events, oldest first; see [`World::keep`].
    pub fn trace_events(&self) -> impl Iterator<Item = &TraceEvent<S::Machine>> {
        self.kept.iter()
    }

    /// The result of the run so far.
    pub fn report(&self) -> Run {
        let mut run = self.core.report(self.subject.exercised(), self.subject.unjudged());
        if run.found.is_none() && self.core.survivors.is_empty() {
            run.exercised.blocked = self.who_is_blocked();
        }
        run
    }
}

/// A violation of a property that the world itself checks.
fn world_violation(property: &str, node: NodeId, sentence: String) -> Violation {
    Violation::new(property, [node], sentence)
}

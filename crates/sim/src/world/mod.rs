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
mod faults;
mod interventions;
mod node;
mod phases;
mod process_lifecycle;
mod step;

use std::time::Duration;

use synod_machine::{
    Effect, Fate, Fingerprint, Loss, Machine, NodeId, Observer, RequestId, SendId, TraceWriter,
};

pub(crate) use node::{Deadline, Node, Process};

use crate::clock::Clock;
use crate::coverage::Counters;
use crate::disk::LogFormat;
use crate::event_queue::{EventQueue, SimTime, Slab};
use crate::fault::{Fault, FaultKind};
use crate::network::Network;
use crate::plan::{Plan, PlanError};
use crate::run::{Found, Phase, Run};
use crate::stream::nanos;
use crate::trace::{Out, Tracer};
use crate::{Clients, ClusterView, PlainFormat, Stream, Subject, TraceEvent, Violation};

/// All nodes have started by this time of a run. Each starts at a random time in the first 10 ms.
pub const ALL_STARTED: Duration = Duration::from_millis(11);

/// An event of the queue. Messages are kept in slabs, so that events are small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Arrive(u32),
    Timer {
        node: u32,
        life: u32,
        number: u32,
    },
    Synced {
        node: u32,
        life: u32,
    },
    Work {
        node: u32,
        life: u32,
    },
    Worked {
        node: u32,
        life: u32,
    },
    Command(u32),
    Reply(u32),
    ClientTimer(u64),
    /// `from` may have to be told that its link to `to` came up or went down.
    Link {
        from: u32,
        to: u32,
    },
    Resume {
        node: u32,
        life: u32,
    },
    Boot(u32),
    Fault(u32),
    FaultEnd(u32),
    Flap {
        fault: u32,
        cut: bool,
    },
}

/// A simulated world that runs a [`Subject`].
pub struct World<S: Subject> {
    plan: Plan,
    subject: S,
    format: Box<dyn LogFormat>,
    nodes: Vec<Node<S>>,
    network: Network<<S::Machine as Machine>::Message>,
    events: EventQueue<Event>,
    now: SimTime,
    phase: Phase,
    survivors: Vec<NodeId>,
    heal_ends: SimTime,
    next_progress_check: SimTime,
    /// Planned and injected faults. The index is the fault's number.
    faults: Vec<Fault>,
    commands: Slab<(RequestId, NodeId, <S::Machine as Machine>::Command)>,
    replies: Slab<(NodeId, RequestId, <S::Machine as Machine>::Reply)>,
    clients: Clients<S::Machine>,
    client_draw: Stream,
    notice_draw: Stream,
    heal_draw: Stream,
    wipes: u64,
    records: u64,
    sends: u64,
    /// Empty between steps; kept for its allocation.
    effects: Vec<Effect<S::Machine>>,
    fingerprint: Fingerprint,
    counters: Counters,
    notes: Counters,
    tracer: Tracer<S::Machine>,
    broken: Vec<String>,
    found: Option<Found>,
    ended: bool,
}

impl<S: Subject> World<S> {
    /// A world at the start of its run.
    ///
    /// # Errors
    /// When the plan names nodes that do not exist, or breaks what the machine
    /// [needs](synod_machine::Needs) without [`Plan::break_assumptions`].
    pub fn new(plan: Plan, subject: S) -> Result<Self, PlanError> {
        plan.check()?;
        let broken = plan.broken(S::Machine::NEEDS);
        if !broken.is_empty() && !plan.break_assumptions {
            return Err(PlanError::Needs(broken));
        }
        let seed = plan.seed;
        let format = match plan.sabotage.accept_torn_tail {
            true => Box::new(PlainFormat { trusting: true }),
            false => subject.format(),
        };
        let clients = Clients {
            now: SimTime(0).mono(),
            node_count: plan.nodes,
            next: 1,
            commands: Vec::new(),
            timers: Vec::new(),
            draw: Stream::named(plan.workload, "workload"),
        };
        let mut world = World {
            nodes: (1..=plan.nodes).map(|id| Node::new(NodeId(id), seed, draw_clock(&plan, id))).collect(),
            network: Network::new(plan.network.clone(), plan.nodes as usize, seed),
            events: EventQueue::new(),
            now: SimTime(0),
            phase: Phase::Safety,
            survivors: Vec::new(),
            heal_ends: SimTime(0),
            next_progress_check: SimTime(0),
            faults: plan.faults.faults.clone(),
            commands: Slab::new(),
            replies: Slab::new(),
            clients,
            client_draw: Stream::named(seed, "client"),
            notice_draw: Stream::named(seed, "notice"),
            heal_draw: Stream::named(seed, "heal"),
            wipes: 0,
            records: 0,
            sends: 0,
            effects: Vec::new(),
            fingerprint: Fingerprint::default(),
            counters: Counters::default(),
            notes: Counters::default(),
            tracer: Tracer::off(),
            broken,
            found: None,
            ended: false,
            format,
            plan,
            subject,
        };
        world.begin();
        Ok(world)
    }

    /// Records the last `events_max` events, for a [diagram](crate::Diagram) or a
    /// [timeline](crate::Timeline).
    pub fn keep(&mut self, events_max: usize) {
        self.tracer.keep(events_max);
    }

    /// Records the machine's state after each step as well, as [`Machine::inspect`] shows it.
    pub fn keep_states(&mut self) {
        self.tracer.states = true;
    }

    /// Writes every event from now on as a JSON line. Called before the first step, this gives the
    /// whole trace.
    ///
    /// # Errors
    /// When the first line cannot be written.
    pub fn trace_to(&mut self, machine: &str, out: Box<dyn std::fmt::Write>) -> Result<(), std::fmt::Error> {
        let nodes: Vec<NodeId> = self.view().nodes().collect();
        let writer = TraceWriter::begin(Out(out), machine, Some(self.plan.seed), &nodes)?;
        self.tracer.write_to(writer, Observer::new(nodes));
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
        while !self.ended && self.events.next_time().is_some_and(|at| at <= time) && self.advance() {}
    }

    /// Handles one event. Returns whether the run continues.
    pub fn advance(&mut self) -> bool {
        if self.ended {
            return false;
        }
        if let Err(violation) = self.next_event() {
            self.found =
                Some(Found { violation, time: self.now.mono(), record: self.records, phase: self.phase });
            self.end();
        }
        !self.ended
    }

    /// Adds a fault that begins now.
    pub fn inject(&mut self, what: FaultKind, lasts: Option<Duration>) {
        let number = self.faults.len() as u32;
        self.faults.push(Fault { at: self.now.duration(), what, lasts });
        self.events.push(self.now, Event::Fault(number));
    }

    /// All nodes.
    pub fn view(&self) -> ClusterView<'_, S> {
        ClusterView { nodes: &self.nodes, now: self.now.mono() }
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
        &self.plan
    }

    /// The hash of all records so far.
    pub fn fingerprint(&self) -> u64 {
        std::hash::Hasher::finish(&self.fingerprint)
    }

    /// The number of records so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The recorded events, oldest first; see [`World::keep`].
    pub fn trace_events(&self) -> impl Iterator<Item = &TraceEvent<S::Machine>> {
        self.tracer.events().iter()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to trace_events")]
    pub fn moments(&self) -> impl Iterator<Item = &TraceEvent<S::Machine>> {
        self.trace_events()
    }

    /// The result of the run so far.
    pub fn report(&self) -> Run {
        let mut exercised = self.counters.exercised(&self.notes);
        for (name, count) in self.subject.exercised() {
            exercised.add(name, count);
        }
        if self.survivors.is_empty() {
            exercised.leave_unjudged("liveness", "the run ends with its faults, and no progress is awaited");
        }
        for (property, reason) in self.subject.unjudged() {
            exercised.leave_unjudged(property, reason);
        }
        let vacuous = match &self.found {
            Some(_) => None,
            None => exercised.vacuous(self.plan.faults.faults.len()),
        };
        Run {
            seed: self.plan.seed,
            found: self.found.clone(),
            vacuous,
            exercised,
            records: self.records,
            simulated: self.now.duration(),
            fingerprint: self.fingerprint(),
            broken_needs: self.broken.clone(),
        }
    }

    fn begin(&mut self) {
        let mut draw = Stream::named(self.plan.seed, "start");
        for index in 0..self.nodes.len() {
            let at = SimTime(draw.below(10_000_000));
            self.events.push(at, Event::Boot(index as u32));
        }
        let mut order: Vec<usize> = (0..self.faults.len()).collect();
        order.sort_by_key(|index| self.faults[*index].at);
        for index in order {
            self.events.push(SimTime::of(self.faults[index].at), Event::Fault(index as u32));
        }
        self.subject.begin(&mut self.clients);
        self.send_clients();
    }

    fn settle(&mut self, id: SendId, from: NodeId, to: NodeId, fate: &Fate) {
        self.counters.fate(fate);
        self.tracer.fate(self.now.mono(), id, (from, to), fate);
    }

    fn never_left(&mut self, id: SendId, from: NodeId, to: NodeId) {
        self.settle(id, from, to, &Fate::Dropped(Loss::NeverLeft));
    }

    fn index(&self, node: NodeId) -> Option<usize> {
        let index = (node.0 as usize).checked_sub(1)?;
        (index < self.nodes.len()).then_some(index)
    }
}

fn draw_clock(plan: &Plan, node: u64) -> Clock {
    let mut draw = Stream::numbered(plan.seed, "clock", node);
    let shape = &plan.clock;
    let most = i64::from(shape.drift_ppm_max);
    let drift = draw.between(0, 2 * most as u64) as i64 - most;
    let off = nanos(shape.wall_offset_max);
    let offset = draw.between(0, 2 * off) as i64 - off as i64;
    Clock::new(drift as i32, offset, shape.wall_error)
}

/// A violation of a property that the world itself checks.
fn world_violation(property: &str, node: NodeId, sentence: String) -> Violation {
    Violation::new(property, [node], sentence)
}

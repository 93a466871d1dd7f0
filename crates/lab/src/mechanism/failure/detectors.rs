//! [`Detectors`]: processes that watch each other by heartbeats, and what their detectors promise.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use synod_machine::{Effect, Machine, Mono, Never, NodeId};
use synod_sim::{
    Boot, Clients, Fault, FaultKind, InputKind, NetworkShape, Odds, Plan, RoleNames, Script, Step, Swarm,
    Violation,
};

use crate::entry::*;

/// A failure detector. It has no clients: heartbeats come by themselves.
pub trait Detector: Machine<Command = Never, Reply = Never, Job = Never> + Debug + 'static {
    /// The options of a detector.
    type Options: Clone + Debug + 'static;
    /// What its own properties must remember.
    type Past: Default + Debug + 'static;

    /// The detector of `me`, which watches `n1` to `n<nodes>`.
    fn start(me: NodeId, nodes: u64, options: &Self::Options) -> Self;

    /// Whether it suspects that process.
    fn suspects(&self, node: NodeId) -> bool;

    /// Whether it takes any process for failed, beyond a suspicion.
    fn knows_failure(&self) -> bool {
        false
    }

    /// The kind of a message.
    fn kind(message: &Self::Message) -> &'static str;

    /// The longest time until a crash is noticed, if there is a bound. Messages may arrive in time,
    /// or not.
    fn detection_time_max(options: &Self::Options, is_timely: bool) -> Option<Duration>;

    /// A process has started, and remembers nothing.
    fn restarted(_: &mut Self::Past, _: NodeId) {}

    /// Checks the detector's own properties after a step with these events. The error is a
    /// property's name, and what was expected and found.
    fn check(
        &self,
        past: &mut Self::Past,
        me: NodeId,
        events: &[&Self::Event],
    ) -> Result<(), (&'static str, String)>;
}

/// All detectors of a run.
#[derive(Debug)]
pub struct Detectors<D: Detector> {
    nodes: u64,
    options: D::Options,
    /// Nothing goes wrong, so nobody may be suspected.
    is_calm: bool,
    detection_time_max: Option<Duration>,
    past: D::Past,
    /// The processes that are down, and since when.
    down: BTreeMap<NodeId, Option<Mono>>,
    /// When each process started last.
    started: BTreeMap<NodeId, Mono>,
}

/// The errors of two clocks, and a little for those that run too fast or too slow.
const CLOCK_ERROR: Duration = ms(25);

impl<D: Detector> Detectors<D> {
    /// The detectors of a run.
    pub fn new(plan: &Plan, options: D::Options) -> Self {
        let is_timely = is_timely(plan);
        let bound = D::detection_time_max(&options, is_timely);
        Detectors {
            nodes: plan.nodes,
            options,
            is_calm: is_timely && plan.faults.faults.is_empty(),
            detection_time_max: bound.map(|bound| bound + CLOCK_ERROR),
            past: D::Past::default(),
            down: BTreeMap::new(),
            started: BTreeMap::new(),
        }
    }

    /// Completeness within a bound: who has been down for so long is suspected.
    fn detection_time(&self, detector: &D, step: &Step<'_, D>) -> Result<(), Violation> {
        let Some(bound) = self.detection_time_max else { return Ok(()) };
        let started = self.started.get(&step.node).copied().unwrap_or_default();
        for (node, since) in &self.down {
            let since = since.unwrap_or(step.time).max(started);
            if step.time > since + bound && !detector.suspects(*node) {
                let sentence = format!(
                    "{} trusts {node} (e{}), which is down since {since}: expected a suspicion within {bound:?}",
                    step.node, step.number
                );
                return Err(Violation::new("detection time", [step.node, *node], sentence));
            }
        }
        Ok(())
    }

    /// Accuracy: where nothing goes wrong, nobody who is up is suspected.
    fn accuracy(&self, detector: &D, nodes: &Nodes<'_, Self>, step: &Step<'_, D>) -> Result<(), Violation> {
        let mut up = nodes.machines().map(|(node, _)| node).filter(|node| *node != step.node);
        match up.find(|node| self.is_calm && detector.suspects(*node)) {
            None => Ok(()),
            Some(node) => {
                let sentence = format!(
                    "{} suspects {node} (e{}), which is up: nothing went wrong",
                    step.node, step.number
                );
                Err(Violation::new("accuracy", [step.node, node], sentence))
            }
        }
    }
}

impl<D: Detector> Ensemble for Detectors<D> {
    type Machine = D;

    const ROLES: RoleNames = &[('?', "suspicious"), ('x', "knows of a failure")];

    // `observe` checks the detector of each step.
    const INVARIANTS: &'static [Invariant<Self>] = &[];

    fn boot(&mut self, boot: &Boot<()>) -> D {
        self.down.remove(&boot.node);
        D::restarted(&mut self.past, boot.node);
        D::start(boot.node, self.nodes, &self.options)
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, D>) -> Result<(), Violation> {
        for since in self.down.values_mut() {
            since.get_or_insert(step.time);
        }
        if step.given == InputKind::Start {
            self.started.insert(step.node, step.time);
        }
        let Some(detector) = nodes.machine(step.node) else { return Ok(()) };
        let events: Vec<&D::Event> = step
            .effects
            .iter()
            .filter_map(|effect| match effect {
                Effect::Emit(event) => Some(event),
                _ => None,
            })
            .collect();
        detector.check(&mut self.past, step.node, &events).map_err(|(property, sentence)| {
            Violation::new(property, [step.node], format!("{sentence} (e{})", step.number))
        })?;
        self.detection_time(detector, step)?;
        self.accuracy(detector, nodes, step)
    }

    fn crashed(&mut self, node: NodeId) {
        self.down.insert(node, None);
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<D>) -> Result<(), Violation> {
        // From now on, some processes may stay down.
        self.is_calm = false;
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        survivors.iter().all(|by| {
            nodes.machine(*by).is_some_and(|detector| {
                let mut others = nodes.nodes().filter(|node| node != by);
                others.all(|node| detector.suspects(node) != survivors.contains(&node))
            })
        })
    }

    fn message_kind(&self, message: &D::Message) -> &'static str {
        D::kind(message)
    }

    fn role(&self, detector: &D) -> char {
        if detector.knows_failure() {
            'x'
        } else if (1..=self.nodes).any(|node| detector.suspects(NodeId(node))) {
            '?'
        } else {
            '·'
        }
    }
}

/// Messages of a network that counts as timely take at most so long.
const TIMELY: Duration = ms(10);

/// Whether every message to a process that is up arrives soon: none is lost, and faults only end
/// processes, or concern what heartbeats do not use.
fn is_timely(plan: &Plan) -> bool {
    let network = &plan.network;
    let harmless = |fault: &Fault| {
        Swarm::CRASHES.contains(&fault.what.name()) || matches!(fault.what, FaultKind::Stall(_))
    };
    network.loss == Odds::NEVER
        && network.queue_bytes_max.is_none()
        && network.bytes_per_second.is_none()
        && network.delay.most() <= TIMELY
        && plan.faults.faults.iter().all(harmless)
}

/// Makes a network timely, and takes all faults away. There is nothing to recover from, so a run
/// ends with its first phase.
pub(super) fn calm(plan: &mut Plan) {
    plan.heal = Duration::ZERO;
    plan.network = NetworkShape::default();
    plan.faults = Script::default();
}

/// The plans of hunts.
pub(super) fn space<D: Detector>(settings: &Settings) -> Swarm {
    Swarm {
        needs: D::NEEDS,
        nodes: settings.sizes(&[3, 2, 5]),
        safety: (secs(1), secs(10)),
        // A detector that learns from gaps may have learnt long ones.
        heal: secs(180),
        ..Swarm::default()
    }
}

/// The story of every detector: a process crashes, and the others notice.
pub(super) fn story(plan: &mut Plan, noticed_within: Duration) {
    let at = ms(150);
    let what = FaultKind::Crash(NodeId(plan.nodes));
    plan.faults.faults = vec![Fault { at, what, lasts: None }];
    plan.safety = at + noticed_within;
}

parameters! {
    /// Processes (N); a hunt draws 2, 3 or 5 if it is not set.
    pub(super) const NODES = integer("nodes", 3, 2..=64);
    /// Time between two heartbeats (eta).
    pub(super) const INTERVAL = duration("interval", ms(100), ms(1)..=secs(60));
}

properties! {
    /// No live process is suspected if every message arrives within 10 ms and there is no other
    /// fault.
    pub(super) const ACCURACY = new("accuracy", "Chandra and Toueg 1996: accuracy");
    /// Once the faults are over, every process suspects exactly the processes that are down.
    pub(super) const LIVENESS = new("liveness", "Chandra and Toueg 1996: strong completeness, eventual strong accuracy");
}

//! [`Detectors`]: processes that watch each other by heartbeats, and the properties of their
//! detectors.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use synod_machine::{Describe, Group, Mono, Never, NodeId};
use synod_sim::{
    Clients, Fault, FaultKind, InputKind, NetworkShape, Odds, Plan, Script, Step, Swarm, Violation,
};

use crate::entry::*;

/// A failure detector with heartbeats. It has no clients.
pub trait Detector: Describe<Job = Never> + Debug {
    /// Whether it suspects that process.
    fn suspects(&self, node: NodeId) -> bool;

    /// The threshold of the suspicion that an event reports, or `None` if it ends all suspicions of
    /// a process. A detector without thresholds has the threshold 0.
    fn threshold(event: &Self::Event) -> Option<u32>;

    /// The longest time until a crash is noticed, if there is a bound. `is_timely` says whether all
    /// messages arrive in time.
    fn detection_time_max(config: &Self::Config, is_timely: bool) -> Option<Duration>;
}

/// All detectors of a run.
#[derive(Debug)]
pub struct Detectors<D: Detector> {
    group: Group<D>,
    /// The run has no faults, so no process may be suspected.
    is_calm: bool,
    detection_time_max: Option<Duration>,
    /// The processes that are down, and since when.
    down: BTreeMap<NodeId, Option<Mono>>,
    /// When each process started last.
    started: BTreeMap<NodeId, Mono>,
}

/// The errors of two clocks, with a margin for their drift.
const CLOCK_ERROR: Duration = ms(25);

impl<D: Detector> Detectors<D> {
    /// The detectors of a run.
    pub fn subject(plan: &Plan, config: D::Config) -> EnsembleSubject<Self>
    where
        D: synod_sim::Portable,
    {
        let is_timely = is_timely(plan);
        EnsembleSubject::portable(Detectors {
            is_calm: is_timely && plan.faults.faults.is_empty(),
            detection_time_max: D::detection_time_max(&config, is_timely).map(|bound| bound + CLOCK_ERROR),
            group: Group::new(config),
            down: BTreeMap::new(),
            started: BTreeMap::new(),
        })
    }
}

impl<D: Detector> Ensemble for Detectors<D> {
    type Machine = D;

    synod_sim::described!(group);

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, D>) -> Result<(), Violation> {
        let Step { node: me, number, .. } = *step;
        let time = nodes.stepped_at(me);
        if step.given == InputKind::Start {
            self.down.remove(&me);
            self.started.insert(me, time);
        }
        let Some(detector) = nodes.machine(me) else { return Ok(()) };
        let started = self.started.get(&me).copied().unwrap_or_default();
        for (node, since) in &mut self.down {
            let since = started.max(*since.get_or_insert(step.time));
            if let Some(bound) = self.detection_time_max.filter(|bound| time > since + *bound)
                && !detector.suspects(*node)
            {
                let sentence = format!(
                    "{me} trusts {node} (e{number}), which is down since {since}: expected a suspicion within {bound:?}"
                );
                return Err(Violation::new("detection time", [me, *node], sentence));
            }
        }
        if let Some((node, _)) = nodes.machines().find(|(node, _)| self.is_calm && detector.suspects(*node)) {
            let sentence = format!("{me} suspects {node} (e{number}), which is up, in a run without faults");
            return Err(Violation::new("accuracy", [me, node], sentence));
        }
        Ok(())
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
}

/// Messages of a network that counts as timely take at most this long.
const TIMELY: Duration = ms(10);

/// Whether every message to a process that is up arrives soon: none is lost, and faults only end
/// processes, or affect parts that heartbeats do not use.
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

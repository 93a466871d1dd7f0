//! Nodes whose clocks are synchronized, and the properties of these clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Effect, Group, Kinds, Mono, NodeId};
use synod_protocols::time_sync::ntp::invariants::{forward, within_its_bound};
use synod_protocols::time_sync::ntp::{Offset, Timestamp};
use synod_sim::{Boot, Clients, EPOCH, RoleNames, Step, Stream, Violation, described};

use super::timekeeper::{Rounds, STEPPED, Timekeeper};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The time that a clock has to become accurate after its first synchronization.
const SETTLING: Duration = secs(60);
/// The accuracy that it must reach if delays are symmetric.
const ACCURACY: Duration = ms(3);

/// The nodes of a run.
#[derive(Debug)]
pub struct Clocks<M: Timekeeper> {
    group: Group<M>,
    /// The largest offset of a clock at the start.
    initial: Duration,
    draw: Stream,
    /// Whether the properties are checked. Some experiments have faults that violate them.
    pub is_judged: bool,
    /// Whether accuracy is checked, because there are no faults except asymmetric paths.
    pub judges_accuracy: bool,
    /// The time from which errors are counted.
    pub measured_from: Duration,
    past: Past,
}

/// The observations of a run.
#[derive(Debug, Default)]
struct Past {
    clocks: BTreeMap<NodeId, Clock>,
    rounds: Rounds,
    /// When the faults ended.
    healed: Option<Mono>,
    /// Whether a clock was synchronized for long enough to be judged by its accuracy.
    was_accuracy_judged: bool,
    /// Whether no clock can be synchronized any more, so that no progress is awaited.
    is_hopeless: bool,
    tally: Tally,
    /// The sum of squared errors, in square microseconds.
    squares: f64,
    /// The largest error, stated error, and difference of two synchronized clocks.
    worst: Duration,
    bound: Duration,
    apart: Duration,
}

/// The observations of a clock since its node's start.
#[derive(Debug, Default)]
struct Clock {
    /// Its last reading.
    shown: Option<Timestamp>,
    /// When it was first synchronized.
    since: Option<Mono>,
    /// When it last read another clock.
    renewed: Option<Mono>,
    /// How far it was ahead of true time when it was last synchronized.
    ahead: Option<Offset>,
}

impl<M: Timekeeper> Clocks<M> {
    /// Nodes whose clocks are off by up to `initial` at the start.
    pub fn new(config: M::Config, initial: Duration, seed: u64) -> Self {
        let (group, draw, past) = (Group::new(config), Stream::named(seed, "ntp.initial"), Past::default());
        Clocks { group, initial, draw, is_judged: true, judges_accuracy: false, measured_from: ms(0), past }
    }

    fn has_reference(&self, node: NodeId) -> bool {
        node.0 <= M::references(&self.group.config)
    }

    /// Checks the clock of a step's node against true time and its last reading.
    fn judge(&mut self, machine: &M, step: &Step<'_, M>, true_time: Timestamp) -> Result<(), Violation> {
        let (node, reading) = (step.node, machine.clock());
        let named = |name| move |why| Violation::new(name, [node], format!("{why} (e{})", step.number));
        within_its_bound(node, &reading, true_time).map_err(named("within its bound"))?;
        machine.agrees(&mut self.past.rounds, step, true_time).map_err(named("agreement"))?;
        let clock = self.past.clocks.entry(node).or_default();
        let is_step =
            |effect: &Effect<M>| matches!(effect, Effect::Emit(event) if M::count(event) == Some(STEPPED));
        if let Some(before) = clock.shown.filter(|_| !step.effects.iter().any(is_step)) {
            forward(node, before, reading.time).map_err(named("forward"))?;
        }
        if self.judges_accuracy && clock.since.is_some_and(|since| step.time - since > SETTLING) {
            self.past.was_accuracy_judged = true;
            let off = (reading.time - true_time).magnitude();
            if off > ACCURACY {
                return Err(named("accuracy")(format!(
                    "the clock of {node} is off by {off:?} more than {SETTLING:?} after it synchronized, expected at most {ACCURACY:?}"
                )));
            }
        }
        Ok(())
    }

    /// Remembers the clock of a step's node.
    fn record(&mut self, machine: &M, step: &Step<'_, M>, true_time: Timestamp) {
        let (past, reading) = (&mut self.past, machine.clock());
        let (clock, ahead) = (past.clocks.entry(step.node).or_default(), reading.time - true_time);
        clock.shown = Some(reading.time);
        if reading.error.is_none() && !machine.is_synchronized() {
            return;
        }
        clock.since.get_or_insert(step.time);
        clock.ahead = Some(ahead);
        if step.time.since_start() >= self.measured_from {
            let others = past.clocks.values().filter_map(|other| other.ahead);
            past.apart = others.map(|other| (ahead - other).magnitude()).fold(past.apart, Duration::max);
            past.tally.add("time.readings");
            past.squares += (ahead.seconds() * 1e6).powi(2);
            past.worst = past.worst.max(ahead.magnitude());
            past.bound = past.bound.max(reading.error.unwrap_or_default());
        }
    }
}

impl<M: Timekeeper> Ensemble for Clocks<M> {
    type Machine = M;

    const ROLES: RoleNames = M::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = M::Message::KINDS;

    /// Boots the described machine with a wrong clock, unless it has a reference.
    fn boot(&mut self, boot: &Boot<()>) -> M {
        let machine = described::boot(&mut self.group, boot);
        if self.has_reference(boot.node) {
            return machine;
        }
        let most = self.initial.as_nanos() as u64;
        machine.off_by(Offset::from_nanoseconds(self.draw.between(0, 2 * most) as i64 - most as i64))
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, M>) -> Result<(), Violation> {
        let step = &Step { time: nodes.stepped_at(step.node), ..*step };
        for effect in step.effects {
            match effect {
                Effect::Emit(event) => M::count(event).into_iter().for_each(|name| self.past.tally.add(name)),
                Effect::Note { name, .. } if *name == M::SAMPLES => {
                    self.past.clocks.entry(step.node).or_default().renewed = Some(step.time);
                }
                _ => {}
            }
        }
        let Some(machine) = nodes.machine(step.node).filter(|_| !self.has_reference(step.node)) else {
            return Ok(());
        };
        let true_time = Timestamp::since_epoch(EPOCH + step.time.since_start());
        let verdict = if self.is_judged { self.judge(machine, step, true_time) } else { Ok(()) };
        self.record(machine, step, true_time);
        verdict
    }

    fn check_step(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, M>) -> Result<(), Violation> {
        if self.is_judged { described::check_step(&mut self.group, nodes, step) } else { Ok(()) }
    }

    fn crashed(&mut self, node: NodeId) {
        self.past.clocks.remove(&node);
    }

    fn heal(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<M>) -> Result<(), Violation> {
        self.past.healed = Some(nodes.now());
        self.judges_accuracy = false;
        Ok(())
    }

    /// Every clock has read another since the heal, and is synchronized. Clocks need a reference
    /// for that, or else a second clock and exactly one master.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let (is_possible, is_settled) = if M::references(&self.group.config) == 0 {
            (survivors.len() > 1, nodes.machines().filter(|(_, node)| node.role_letter() == 'M').count() == 1)
        } else {
            (survivors.iter().any(|node| self.has_reference(*node)), true)
        };
        self.past.is_hopeless |= !is_possible;
        let is_synchronized = |node: &NodeId| {
            let renewed = self.past.clocks.get(node).and_then(|clock| clock.renewed);
            self.past.healed.is_some()
                && renewed > self.past.healed
                && nodes.machine(*node).is_some_and(M::is_synchronized)
        };
        !is_possible
            || is_settled && survivors.iter().all(|node| self.has_reference(*node) || is_synchronized(node))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let Past { tally, squares, worst, bound, apart, .. } = &self.past;
        let rms = (squares / tally.get("time.readings").max(1) as f64).sqrt();
        tally.and(&[
            ("time.off rms ns", (rms * 1e3) as u64),
            ("time.off most ns", worst.as_nanos() as u64),
            ("time.bound most ns", bound.as_nanos() as u64),
            ("time.apart most ns", apart.as_nanos() as u64),
        ])
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if self.past.tally.get("time.readings") == 0 {
            unjudged.extend(
                ["within its bound", "agreement", "no loop"].map(|name| (name, "no clock was synchronized")),
            );
        }
        if !self.past.was_accuracy_judged {
            unjudged.push(("accuracy", "no clock was synchronized for a minute without faults"));
        }
        if self.past.is_hopeless {
            unjudged.push(("liveness", "no source of time is left"));
        }
        unjudged
    }

    fn message_kind(&self, message: &M::Message) -> &'static str {
        message.kind()
    }

    fn message_bytes(&self, _: &M::Message) -> usize {
        48
    }

    fn role(&self, machine: &M) -> char {
        machine.role_letter()
    }
}

//! Nodes whose clocks are synchronized, and the properties of these clocks.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use synod_machine::{Effect, Machine, Mono, Never, NodeId, RequestId};
use synod_protocols::time_sync::ntp::invariants::{forward, within_its_bound};
use synod_protocols::time_sync::ntp::{Offset, Reading, Timestamp};
use synod_sim::{Boot, Clients, EPOCH, RoleNames, Step, Stream, Violation};

use crate::entry::*;

/// The time that a clock has to become accurate after its first synchronization.
const SETTLING: Duration = secs(60);
/// The accuracy that it must reach if delays are symmetric.
const ACCURACY: Duration = ms(3);

/// A node of a mechanism that synchronizes clocks.
pub trait Timekeeper: Machine<Job = Never> + Sized + Debug + 'static {
    /// How the nodes of a run are configured.
    type Config: Debug;
    /// What properties of several clocks must remember.
    type Memory: Debug + Default;

    /// The names of the letters of its roles.
    const ROLES: RoleNames = &[];

    /// The note of a node that has read another clock.
    const SAMPLES: &'static str;

    /// A node that starts. Its clock is off by `initial`, if it has no reference clock.
    fn start(node: NodeId, config: &Self::Config, initial: Offset) -> Self;

    /// Whether a node has a reference clock, which is assumed to be right.
    fn has_reference(_: NodeId, _: &Self::Config) -> bool {
        false
    }

    /// Whether clocks can be synchronized if only these nodes are up.
    fn is_possible(survivors: &[NodeId], config: &Self::Config) -> bool {
        survivors.iter().any(|node| Self::has_reference(*node, config))
    }

    /// Whether the nodes that are up have found their roles.
    fn is_settled(_: &[&Self]) -> bool {
        true
    }

    /// The time and its error.
    fn reading(&self) -> Reading;

    /// Whether the clock is synchronized now.
    fn is_synchronized(&self) -> bool;

    /// What an event says of the clock.
    fn change(event: &Self::Event) -> Option<Change>;

    /// Checks what the mechanism alone promises.
    ///
    /// # Errors
    /// The violated property, and what was found.
    fn judge(
        &self,
        memory: &mut Self::Memory,
        step: &Step<'_, Self>,
        true_time: Timestamp,
    ) -> Result<(), (&'static str, String)>;

    /// The kind of a message.
    fn kind(message: &Self::Message) -> &'static str;

    /// Its role as a letter.
    fn role(&self) -> char;
}

/// A change that a node reports of its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is synchronized with somebody.
    Followed,
    /// It is synchronized with nobody any more.
    RanOn,
    /// It was set.
    Stepped,
}

/// The nodes of a run.
#[derive(Debug)]
pub struct Clocks<M: Timekeeper> {
    config: M::Config,
    /// The largest offset of a clock at the start.
    initial: Duration,
    draw: Stream,
    /// Check the properties, not only measure.
    is_judged: bool,
    /// Check the accuracy of clocks, because there are no faults except asymmetric paths.
    judges_accuracy: bool,
    /// Whether a clock was synchronized for long enough to be judged by its accuracy.
    was_accuracy_judged: bool,
    /// Whether no clock can be synchronized any more, so that no progress is awaited.
    is_hopeless: bool,
    /// The last reading of each clock since the node's start.
    shown: BTreeMap<NodeId, Timestamp>,
    /// When each node first synchronized since its start.
    since: BTreeMap<NodeId, Mono>,
    /// When the faults ended.
    healed: Option<Mono>,
    renewed: BTreeMap<NodeId, Mono>,
    /// How far each synchronized clock was ahead of true time at its last step.
    ahead: BTreeMap<NodeId, Offset>,
    changes: [u64; 3],
    memory: M::Memory,
    statistics: Statistics,
}

/// Statistics of the clocks' errors.
#[derive(Clone, Copy, Debug, Default)]
pub struct Statistics {
    /// The time from which on errors are counted.
    pub from: Duration,
    readings: u64,
    /// The sum of squared errors, in square microseconds.
    squares: f64,
    worst: Duration,
    bound: Duration,
    /// How far two synchronized clocks were apart.
    apart: Duration,
}

impl<M: Timekeeper> Clocks<M> {
    /// Nodes whose clocks are off by up to `initial` at the start.
    pub fn new(config: M::Config, initial: Duration, seed: u64) -> Self {
        Clocks {
            config,
            initial,
            draw: Stream::named(seed, "ntp.initial"),
            is_judged: true,
            judges_accuracy: false,
            was_accuracy_judged: false,
            is_hopeless: false,
            shown: BTreeMap::new(),
            since: BTreeMap::new(),
            healed: None,
            renewed: BTreeMap::new(),
            ahead: BTreeMap::new(),
            changes: [0; 3],
            memory: M::Memory::default(),
            statistics: Statistics::default(),
        }
    }

    /// Sets whether accuracy is checked.
    pub fn accurate(mut self, judged: bool) -> Self {
        self.judges_accuracy = judged;
        self
    }

    /// Does not check the properties, for experiments whose faults violate them.
    pub fn unjudged(mut self) -> Self {
        self.is_judged = false;
        self
    }

    /// Sets the time from which on errors are counted.
    pub fn measured_from(mut self, from: Duration) -> Self {
        self.statistics.from = from;
        self
    }

    /// Checks the clock of a step's node against true time and its last reading.
    fn judge(
        &mut self,
        clock: &M,
        step: &Step<'_, M>,
        true_time: Timestamp,
    ) -> Result<(), (&'static str, String)> {
        let (node, reading) = (step.node, clock.reading());
        within_its_bound(node, &reading, true_time).map_err(|sentence| ("within its bound", sentence))?;
        clock.judge(&mut self.memory, step, true_time)?;
        let is_step = |effect: &Effect<M>| matches!(effect, Effect::Emit(event) if M::change(event) == Some(Change::Stepped));
        if !step.effects.iter().any(is_step)
            && let Some(before) = self.shown.get(&node)
        {
            forward(node, *before, reading.time).map_err(|sentence| ("forward", sentence))?;
        }
        let since = self.since.get(&node).copied().unwrap_or(step.time);
        let off = (reading.time - true_time).magnitude();
        let is_accuracy_judged = self.judges_accuracy && step.time - since > SETTLING;
        self.was_accuracy_judged |= is_accuracy_judged;
        if is_accuracy_judged && off > ACCURACY {
            let sentence = format!(
                "the clock of {node} is off by {off:?} more than {SETTLING:?} after it synchronized, expected at most {ACCURACY:?}"
            );
            return Err(("accuracy", sentence));
        }
        Ok(())
    }

    /// Remembers the clock of a step's node.
    fn record(&mut self, clock: &M, step: &Step<'_, M>, true_time: Timestamp) {
        let (node, reading) = (step.node, clock.reading());
        self.shown.insert(node, reading.time);
        if reading.error.is_none() && !clock.is_synchronized() {
            return;
        }
        self.since.entry(node).or_insert(step.time);
        let ahead = reading.time - true_time;
        self.ahead.insert(node, ahead);
        if step.time.since_start() >= self.statistics.from {
            let apart = self.ahead.values().map(|other| (ahead - *other).magnitude()).max();
            let statistics = &mut self.statistics;
            statistics.readings += 1;
            statistics.squares += (ahead.seconds() * 1e6).powi(2);
            statistics.worst = statistics.worst.max(ahead.magnitude());
            statistics.bound = statistics.bound.max(reading.error.unwrap_or_default());
            statistics.apart = statistics.apart.max(apart.unwrap_or_default());
        }
    }
}

impl<M: Timekeeper> Ensemble for Clocks<M> {
    type Machine = M;

    const ROLES: RoleNames = M::ROLES;

    // `observe` checks the clock of each step.
    const INVARIANTS: &'static [Invariant<Self>] = &[];

    fn boot(&mut self, boot: &Boot<()>) -> M {
        let node = boot.node;
        self.shown.remove(&node);
        self.since.remove(&node);
        self.renewed.remove(&node);
        if M::has_reference(node, &self.config) {
            return M::start(node, &self.config, Offset::ZERO);
        }
        let most = i64::try_from(self.initial.as_nanos()).unwrap_or(i64::MAX / 4);
        let drawn = self.draw.between(0, 2 * most.unsigned_abs()) as i64 - most;
        M::start(node, &self.config, Offset::from_nanoseconds(drawn))
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        _: RequestId,
        _: M::Reply,
        _: &mut Clients<M>,
    ) -> Result<(), Violation> {
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, M>) -> Result<(), Violation> {
        for effect in step.effects {
            match effect {
                Effect::Emit(event) => {
                    if let Some(change) = M::change(event) {
                        self.changes[change as usize] += 1;
                    }
                }
                Effect::Note { name, .. } if *name == M::SAMPLES => {
                    self.renewed.insert(step.node, step.time);
                }
                _ => {}
            }
        }
        let true_time = Timestamp::since_epoch(EPOCH + step.time.since_start());
        match nodes.machine(step.node) {
            // Reference clocks are assumed to be right.
            Some(clock) if !M::has_reference(step.node, &self.config) => {
                let verdict = if self.is_judged { self.judge(clock, step, true_time) } else { Ok(()) };
                self.record(clock, step, true_time);
                let violation = |(name, sentence): (&str, String)| {
                    Violation::new(name, [step.node], format!("{sentence} (e{})", step.number))
                };
                verdict.map_err(violation)
            }
            _ => Ok(()),
        }
    }

    fn crashed(&mut self, node: NodeId) {
        self.ahead.remove(&node);
    }

    fn heal(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<M>) -> Result<(), Violation> {
        self.healed = Some(nodes.now());
        self.judges_accuracy = false;
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        if !M::is_possible(survivors, &self.config) {
            self.is_hopeless = true;
            return true;
        }
        let Some(healed) = self.healed else { return false };
        let machines: Vec<&M> = nodes.machines().map(|(_, clock)| clock).collect();
        M::is_settled(&machines)
            && survivors.iter().filter(|node| !M::has_reference(**node, &self.config)).all(|node| {
                let renewed = self.renewed.get(node).is_some_and(|at| *at > healed);
                renewed && nodes.machine(*node).is_some_and(M::is_synchronized)
            })
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let Statistics { readings, squares, worst, bound, apart, .. } = self.statistics;
        let rms = (squares / readings.max(1) as f64).sqrt();
        vec![
            ("time.followed", self.changes[Change::Followed as usize]),
            ("time.ran on", self.changes[Change::RanOn as usize]),
            ("time.stepped", self.changes[Change::Stepped as usize]),
            ("time.readings", readings),
            ("time.off rms ns", (rms * 1e3) as u64),
            ("time.off most ns", worst.as_nanos() as u64),
            ("time.bound most ns", bound.as_nanos() as u64),
            ("time.apart most ns", apart.as_nanos() as u64),
        ]
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if self.statistics.readings == 0 {
            let names = ["within its bound", "agreement", "no loop"];
            unjudged.extend(names.map(|name| (name, "no clock was synchronized")));
        }
        if !self.was_accuracy_judged {
            unjudged.push(("accuracy", "no clock was synchronized for a minute without faults"));
        }
        if self.is_hopeless {
            unjudged.push(("liveness", "nobody is left who knows the time"));
        }
        unjudged
    }

    fn message_kind(&self, message: &M::Message) -> &'static str {
        M::kind(message)
    }

    fn message_bytes(&self, _: &M::Message) -> usize {
        48
    }

    fn role(&self, clock: &M) -> char {
        clock.role()
    }
}

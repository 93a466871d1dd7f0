//! Measures the cost of an entry in the simulator, for every mutual exclusion mechanism.

use std::ops::RangeInclusive;
use std::time::Duration;

use synod_sim::World;

use super::Contender;
use super::ensemble::Processes;
use super::workload::Workload;
use crate::entry::*;
use crate::mechanism::shorthand::*;

parameters! {
    /// Processes (N).
    pub(super) const NODES = integer("nodes", 5, 2..=64);
    /// The delay of a message (T).
    pub(super) const DELAY = duration("delay", ms(1), micros(1)..=secs(1));
    /// How long a client stays inside (E).
    pub(super) const HOLD = duration("hold", ms(2), micros(1)..=secs(10));
    /// The approximate number of entries in a run.
    pub(super) const ENTRIES = integer("entries", 200, 10..=100_000);
    /// The number of processes that always want to enter (K), from n1 on; 0 stands for all.
    pub(super) const ASKING = integer("asking", 0, 0..=64);
}

/// The parts that all cost experiments share.
pub(super) const COST: Experiment = Experiment {
    name: "",
    sentence: "Messages per entry and entries per second under full load, with a constant delay of messages.",
    parameters: &[NODES, DELAY, HOLD, ENTRIES],
    runs: 5,
    rows: &[],
    run: |_| Ok(Vec::new()),
};

/// The number of processes that want to enter, K.
pub(super) fn asking(settings: &Settings) -> u64 {
    match settings.integer("asking") {
        0 => settings.integer("nodes"),
        some => some.min(settings.integer("nodes")),
    }
}

/// The expected number of messages.
pub(super) const fn messages(source: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of("messages an entry", value, Tolerance::Relative(0.01), source)
}

/// The expected rate, for which [`rate`] is the formula.
pub(super) const fn entries(source: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of("entries a second", value, Tolerance::Relative(0.01), source)
}

/// Entries per second if each takes `delay` and a stay inside.
pub(super) fn rate(settings: &Settings, delay: Duration) -> f64 {
    (delay + settings.duration("hold")).as_secs_f64().recip()
}

/// The first entries are not counted, because they differ from the others.
const WARM_UP_TURNS: u32 = 20;

/// The load of a cost experiment.
#[derive(Debug)]
pub(super) struct Load {
    /// The numbers of the processes that have a client.
    pub clients: RangeInclusive<u64>,
    /// The time after which the processes enter in turn.
    pub warm_up: Duration,
    /// The mean time from one entry to the next.
    pub turn: Duration,
}

impl Load {
    /// All processes always want to enter. A turn takes `delays` T plus one E.
    pub(super) fn saturated(settings: &Settings, delays: u32) -> Self {
        let turn = settings.duration("delay") * delays + settings.duration("hold");
        Load { clients: 1..=settings.integer("nodes"), warm_up: ms(20), turn }
    }
}

/// Measures messages per entry and entries per second with the configuration of the settings.
pub(super) fn cost<P: Contender>(trial: &Trial<'_>, load: &Load) -> Result<Vec<Measured>, String> {
    let config = trial.settings.config::<P>(trial.settings.integer("nodes"));
    Ok(cost_and_delays::<P>(trial, &config, load)?[..2].to_vec())
}

/// Like [`cost`], followed by the shortest and the longest time from an exit to the next entry.
pub(super) fn cost_and_delays<P: Contender>(
    trial: &Trial<'_>,
    config: &P::Config,
    load: &Load,
) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    if settings.is_given("asking") {
        at_most(settings, "asking", settings.integer("nodes"), "the number of processes")?;
    }
    let delay = settings.duration("delay");
    let from = load.warm_up + load.turn * WARM_UP_TURNS;
    let to = from + load.turn * small(settings, "entries");
    let results = trial.collect(|run, _| {
        let mut plan = constant_delay(trial.seed_of(run), settings.integer("nodes"), delay);
        (plan.network.fifo, plan.safety) = (P::NEEDS.fifo, to + load.turn);
        let clients = Workload::new(load.clients.clone(), settings.duration("hold"), Duration::ZERO);
        let subject = EnsembleSubject::new(Processes::<P>::new(config.clone(), clients));
        let mut world = World::new(plan, subject).map_err(|error| error.to_string())?;
        let mut count = |until: Duration| {
            world.run_until(until);
            let exercised = world.report().exercised;
            (exercised.count("note.mutex.entered") as f64, exercised.count("message.delivered") as f64)
        };
        let (before, after) = (count(from), count(to));
        let entries = (after.0 - before.0).max(1.0);
        let handovers =
            world.subject().ensemble().handovers.iter().filter(|one| one.at.since_start() >= from);
        let delays = handovers.map(|one| one.delay);
        let [shortest, longest] =
            [delays.clone().min(), delays.max()].map(|time| time.unwrap_or_default().div_duration_f64(delay));
        Ok([(after.1 - before.1) / entries, entries / (to - from).as_secs_f64(), shortest, longest])
    });
    let results: Vec<[f64; 4]> = results.into_iter().collect::<Result<_, String>>()?;
    let figures = ["messages an entry", "entries a second", "shortest delay / T", "longest delay / T"];
    Ok(figures.iter().enumerate().map(|(index, name)| mean(name, &results, |run| run[index])).collect())
}

//! Short forms of the parts that most entries have: weaknesses, explorations, expected
//! values, and the runs of experiments.

use std::time::Duration;

use synod_sim::explore::{Counts, Explore, Report};
use synod_sim::{Delay, Plan, Run, Swarm};

use crate::entry::{
    Ensemble, EnsembleSubject, Expected, Exploration, Measured, Origin, Parameter, Row, Sample, Settings,
    Tolerance, Weakness,
};

/// The value of an integer parameter whose range fits into 32 bits.
pub fn small(settings: &Settings, name: &str) -> u32 {
    u32::try_from(settings.integer(name)).unwrap_or(u32::MAX)
}

/// The configuration of the nodes `1..=nodes`, from options such as `"retry=50ms bug=none"` and
/// then from all parameters. Unlike [`Settings::config`], it also applies their defaults.
///
/// # Panics
/// When the description refuses a value, which is a mistake in the catalogue.
pub fn config_in_full<M: synod_machine::Describe>(
    settings: &Settings,
    nodes: u64,
    options: &str,
) -> M::Config {
    let mut config = Settings::of(&[]).config::<M>(nodes);
    let options = options.split(' ').filter_map(|option| option.split_once('='));
    let parameters: Vec<_> = settings.iter().collect();
    for (name, value) in options.chain(parameters.iter().map(|(name, value)| (*name, value.as_str()))) {
        if let Err(synod_machine::TextError::Invalid(error)) = M::set_option(&mut config, name, value) {
            panic!("expected that the description accepts {name}={value}: {error}");
        }
    }
    config
}

/// The values of the parameter `stop-at`.
pub(crate) const RULE_OR_HARM: &[&str] = &["rule", "harm"];

/// The `rules` that a run may break on its way to the harm, each with the reason why it is not
/// judged. A hunt stops at a broken rule, because the harm may never follow.
pub(crate) fn overlooked(settings: &Settings, rules: &[&'static str]) -> Vec<(&'static str, &'static str)> {
    let rules = rules.iter().filter(|_| settings.word("stop-at") == "harm");
    rules.map(|rule| (*rule, "it is claimed only with stop-at=rule")).collect()
}

/// Checks that an integer parameter is at most `most`, if it was set. `limit` names that bound.
///
/// # Errors
/// A clause that says what was expected and what was found.
pub(crate) fn at_most(settings: &Settings, name: &str, most: u64, limit: &str) -> Result<(), String> {
    match settings.integer(name) {
        found if found > most && settings.is_given(name) => {
            Err(format!("expected {name} to be at most {most} ({limit}), found {found}"))
        }
        _ => Ok(()),
    }
}

/// Checks that a duration is at least `least`, if it was set. `limit` names that bound.
///
/// # Errors
/// A clause that says what was expected and what was found.
pub(crate) fn at_least(settings: &Settings, name: &str, least: Duration, limit: &str) -> Result<(), String> {
    match settings.duration(name) {
        found if found < least && settings.is_given(name) => {
            Err(format!("expected {name} to be at least {least:?} ({limit}), found {found:?}"))
        }
        _ => Ok(()),
    }
}

/// As [`Plan::workload`], makes the clients begin with a fixed scene, so that the story of every
/// seed shows what the mechanism is for.
pub const SCENE_WORKLOAD: u64 = 0x5ce9_e000_0001;

/// Whether the clients of a plan begin with their fixed scene.
pub fn has_scene(plan: &Plan) -> bool {
    plan.workload == SCENE_WORKLOAD
}

/// The counts of a run by name, for [`Ensemble::exercised`].
#[derive(Clone, Debug, Default)]
pub struct Tally(std::collections::BTreeMap<&'static str, u64>);

impl Tally {
    /// Adds one to a count.
    pub fn add(&mut self, name: &'static str) {
        *self.0.entry(name).or_default() += 1;
    }

    /// A count.
    pub fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// All counts, followed by `others`.
    pub fn and(&self, others: &[(&'static str, u64)]) -> Vec<(&'static str, u64)> {
        self.0.iter().map(|(name, count)| (*name, *count)).chain(others.iter().copied()).collect()
    }
}

/// Replaces the faults of a plan by these fault lines.
///
/// # Panics
/// When a line is not valid, which is a mistake in the catalogue.
pub fn set_faults(plan: &mut Plan, lines: &str) {
    plan.faults = lines.parse().expect("the catalogue has valid fault lines");
}

/// Sets the delay of messages, and the bound that follows from it.
pub fn set_delay(plan: &mut Plan, delay: Delay) {
    plan.network.delay_bound = Some(delay.most());
    plan.network.delay = delay;
}

/// A world without faults, in which each message takes `delay` and commands take no time.
pub fn constant_delay(seed: u64, nodes: u64, delay: Duration) -> Plan {
    let mut plan = Plan::calm(seed, nodes);
    set_delay(&mut plan, Delay::Constant(delay));
    plan.client = Delay::Constant(Duration::ZERO);
    plan
}

/// Makes one run of an experiment.
///
/// # Errors
/// When the plan cannot be run.
pub fn simulate(plan: Plan, ensemble: impl Ensemble) -> Result<Run, String> {
    synod_sim::run(plan, |_| EnsembleSubject::new(ensemble)).map_err(|error| error.to_string())
}

/// Makes one run of an experiment, in which all properties must hold.
///
/// # Errors
/// When the plan cannot be run, or a property is violated.
pub fn simulate_clean(plan: Plan, ensemble: impl Ensemble) -> Result<Run, String> {
    let run = simulate(plan, ensemble)?;
    match &run.found {
        Some(found) => Err(found.violation.to_string()),
        None => Ok(run),
    }
}

/// The mean of a value over the results of all runs.
pub fn mean<T>(figure: &str, results: &[T], value: impl Fn(&T) -> f64) -> Measured {
    results.iter().map(value).collect::<Sample>().mean_as(figure)
}

/// A figure that must have exactly the value of a formula.
pub const fn exact(figure: &'static str, source: &'static str, formula: fn(&Settings) -> f64) -> Expected {
    Expected::of(figure, formula, Tolerance::Exact, source)
}

/// In the settings of a row: every parameter that the row does not name may have any value.
pub const ANY: (&str, &str) = ("*", "*");

/// A row of an experiment.
pub const fn row(settings: &'static [(&'static str, &'static str)], expected: &'static [Expected]) -> Row {
    Row { settings, expected }
}

impl Weakness {
    /// A weakness in which the world breaks a need of the machine.
    pub const fn need(name: &'static str, need: &'static str, violates: &'static [&'static str]) -> Self {
        Weakness { name, origin: Origin::Need(need), violates, ..Weakness::EMPTY }
    }

    /// A known limit of the mechanism, which `source` describes.
    pub const fn known(name: &'static str, source: &'static str, violates: &'static [&'static str]) -> Self {
        Weakness { name, origin: Origin::Known(source), violates, ..Weakness::EMPTY }
    }

    /// A planted bug.
    pub const fn planted(name: &'static str, violates: &'static [&'static str]) -> Self {
        Weakness { name, violates, ..Weakness::EMPTY }
    }

    /// Sets the sentence that explains it.
    pub const fn sentence(self, sentence: &'static str) -> Self {
        Weakness { sentence, ..self }
    }

    /// Sets the parameters that differ from their defaults.
    pub const fn settings(self, settings: &'static [(&'static str, &'static str)]) -> Self {
        Weakness { settings, ..self }
    }

    /// Sets the change to the distribution of plans.
    pub const fn space(self, space: fn(&mut Swarm)) -> Self {
        Weakness { space, ..self }
    }

    /// Sets the change to each plan.
    pub const fn plan(self, plan: fn(&mut Plan)) -> Self {
        Weakness { plan, ..self }
    }
}

impl Exploration {
    /// An exploration. Its last argument is usually made by `explorer!`.
    pub const fn new(
        name: &'static str,
        parameters: &'static [Parameter],
        run: fn(&Settings, &Explore, &mut dyn FnMut(&Counts)) -> Report,
    ) -> Self {
        Exploration { name, sentence: "", parameters, violates: None, run }
    }

    /// Sets the sentence that explains it.
    pub const fn sentence(self, sentence: &'static str) -> Self {
        Exploration { sentence, ..self }
    }

    /// Sets the property that it violates with the default settings.
    pub const fn violates(self, property: &'static str) -> Self {
        Exploration { violates: Some(property), ..self }
    }
}

/// Makes [`Exploration::run`] from a closure that builds a small world from the settings.
macro_rules! explorer {
    (|$settings:pat_param| $world:expr) => {
        |$settings, explore, progress| {
            explore.run_with(&synod_sim::explore::BoxedWorld::new($world), progress)
        }
    };
}
pub(crate) use explorer;

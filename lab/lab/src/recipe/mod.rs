//! [`Recipe`]: a run as the keys of a link, such as `m=raft&n=5&s=4`.
//!
//! | key | meaning | as in |
//! |---|---|---|
//! | `m`, `n`, `s` | the mechanism, the number of nodes, the seed | `synod lab run` |
//! | `set`, `w` | a parameter as `name=value`, a weakness | `--set`, `--weakness` |
//! | `hunt` | the plan that a hunt draws for this seed | `synod lab replay` |
//! | `faults` | the kinds of faults that the hunt draws | `synod lab hunt --faults` |
//! | `break` | the [stored](stored_run) or shrunk run of this weakness | `synod lab break` |
//! | `scenario` | the text of a scenario file | `synod lab run FILE` |
//! | `shrink` | `1` shrinks the run | `synod lab shrink` |
//! | `f`, `x` | adds a fault, removes the fault with this number | `--fault` |
//! | `d` | the time during which faults happen | `safety` in a scenario |
//!
//! A recipe has a *base*, which may take long to find, and changes (`f`, `x`, `d`), which are
//! quick. So the branches of a run can share their base.

mod forms;
mod stored;

use std::time::Duration;

use synod_sim::{Fault, FaultError, Hunt, Report, Run, parse_duration};

use crate::entry::{Entry, Settings, Weakness};
use crate::hunt::{Campaign, CampaignError};
use crate::scenario::Scenario;
use crate::{catalogue, suggest};

pub use stored::stored_run;

/// The number of seeds that are tried to show a weakness.
pub const BREAK_RUNS: u64 = 500;

const KEYS: [&str; 13] =
    ["m", "n", "s", "set", "w", "hunt", "faults", "break", "scenario", "shrink", "f", "x", "d"];

/// The keys of a link, which determine a run.
#[derive(Clone, Debug, Default)]
pub struct Recipe {
    base: Base,
    changes: Vec<Change>,
    length: Option<Duration>,
}

/// The part of a recipe that its branches share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    mechanism: Option<String>,
    nodes: Option<u64>,
    seed: Option<u64>,
    assignments: Vec<String>,
    weakness: Option<String>,
    fault_kinds: Option<String>,
    start: Start,
    shrinks: bool,
}

/// The origin of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Start {
    #[default]
    Story,
    Hunt(u64),
    Break(String),
    Scenario(String),
}

#[derive(Clone, Debug)]
enum Change {
    Add(Fault),
    Remove(usize),
}

impl Recipe {
    /// Reads the keys of a link with their decoded values.
    ///
    /// # Errors
    /// When a key is unknown, or its value has the wrong form.
    pub fn parse<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self, String> {
        let mut recipe = Recipe::default();
        for (key, value) in pairs {
            let wrong = |expected: &str| format!("{key}: expected {expected}, found `{value}`");
            let number = |expected: &str| value.parse::<u64>().map_err(|_| wrong(expected));
            let base = &mut recipe.base;
            match key {
                "m" => base.mechanism = Some(value.to_owned()),
                "n" => base.nodes = Some(number("a number of nodes")?),
                "s" => base.seed = Some(number("a seed")?),
                "set" => base.assignments.push(value.to_owned()),
                "w" => base.weakness = Some(value.to_owned()),
                "hunt" => base.begin(Start::Hunt(number("a seed")?))?,
                "faults" => base.fault_kinds = Some(value.to_owned()),
                "break" => base.begin(Start::Break(value.to_owned()))?,
                "scenario" => base.begin(Start::Scenario(value.to_owned()))?,
                "shrink" if value == "0" || value == "1" => base.shrinks = value == "1",
                "shrink" => return Err(wrong("0 or 1")),
                "f" => {
                    let problem = |error: FaultError| {
                        let problem = error.to_string().replacen("line 1: ", "", 1);
                        format!("{problem}; a fault line is like `{}`", Fault::example_for(value))
                    };
                    recipe.changes.push(Change::Add(value.parse().map_err(problem)?));
                }
                "x" => {
                    recipe.changes.push(Change::Remove(value.parse().map_err(|_| wrong("a fault's number"))?))
                }
                "d" => {
                    let length =
                        parse_duration(value).ok_or_else(|| wrong("a duration such as 2s or 50ms"))?;
                    recipe.length = Some(length);
                }
                _ => return Err(suggest::unknown("key of a run", key, KEYS)),
            }
        }
        Ok(recipe)
    }

    /// The part that the branches of the run share.
    pub fn base(&self) -> &Base {
        &self.base
    }

    /// Applies the changes to the scenario of the base.
    ///
    /// # Errors
    /// When a fault cannot happen to the mechanism, or there is no fault to remove.
    pub fn apply(&self, base: Scenario) -> Result<Scenario, String> {
        if self.changes.is_empty() && self.length.is_none() {
            return Ok(base);
        }
        // A removed fault still counts for the length, so that both futures are equally long.
        let mut with_all = base.clone();
        with_all.add_faults(&self.added(), self.base.start == Start::Story && !self.base.shrinks);
        let mut scenario = Scenario { saved: None, ..base };
        scenario.plan.safety = self.length.unwrap_or(with_all.plan.safety);
        for change in &self.changes {
            let count = scenario.plan.faults.faults.len();
            match change {
                Change::Add(fault) => scenario.add_faults(std::slice::from_ref(fault), false),
                Change::Remove(number) if *number < count => {
                    drop(scenario.plan.faults.faults.remove(*number))
                }
                Change::Remove(number) => return Err(format!("x: the run has no fault f{number}")),
            }
        }
        scenario.check_faults().map_err(|error| error.to_string())?;
        Ok(scenario)
    }

    /// The faults that the recipe adds.
    pub fn added(&self) -> Vec<Fault> {
        let added = self.changes.iter().filter_map(|change| match change {
            Change::Add(fault) => Some(fault.clone()),
            Change::Remove(_) => None,
        });
        added.collect()
    }
}

impl Base {
    fn begin(&mut self, start: Start) -> Result<(), String> {
        if self.start != Start::Story {
            return Err("expected only one of the keys hunt, break and scenario".to_owned());
        }
        self.start = start;
        Ok(())
    }

    /// Whether the run is shrunk, which takes many runs.
    pub fn shrinks(&self) -> bool {
        self.shrinks || (matches!(self.start, Start::Break(_)) && self.stored().is_none())
    }

    /// The stored run that the key `break` names. A seed asks for a search instead.
    fn stored(&self) -> Option<Scenario> {
        let (Start::Break(weakness), None) = (&self.start, self.seed) else { return None };
        stored_run(self.settings().ok()?.0, weakness)
    }

    /// Whether the plan may have any length, because it comes from a scenario or has parameters.
    pub fn is_handwritten(&self) -> bool {
        matches!(self.start, Start::Scenario(_)) || !self.assignments.is_empty() || self.nodes.is_some()
    }

    /// The scenario before it is shrunk. A search for a weakness ends when `goes_on` returns false.
    ///
    /// # Errors
    /// When a name or a value is wrong, or no run shows the weakness.
    pub fn scenario(&self, goes_on: &(dyn Fn() -> bool + Sync)) -> Result<Scenario, String> {
        let mut scenario = match &self.start {
            Start::Scenario(text) => {
                self.refuse_with("scenario", &[("m", self.mechanism.is_some())])?;
                let mut scenario = text.parse::<Scenario>().map_err(|error| error.to_string())?;
                scenario.plan.seed = self.seed.unwrap_or(scenario.plan.seed);
                scenario
            }
            Start::Story => {
                let (entry, settings) = self.settings()?;
                Scenario::new(entry, settings.clone(), entry.story(self.seed.unwrap_or(1), &settings))
            }
            Start::Hunt(seed) => {
                let (entry, settings) = self.settings()?;
                Scenario::new(entry, settings.clone(), entry.plan(*seed, &settings))
            }
            Start::Break(name) => {
                self.refuse_with("break", &[("n", self.nodes.is_some())])?;
                if let Some(stored) = self.stored() {
                    return Ok(stored);
                }
                let entry = self.settings()?.0;
                let weakness = weakness_of(entry, name)?;
                let hunt = Hunt { seed: self.seed.unwrap_or(1), runs: BREAK_RUNS, ..Hunt::default() };
                let found = find_weakness(entry, weakness, hunt, &mut |_| goes_on());
                let (runs, run) = found.map_err(|error| error.to_string())?;
                let run = run.ok_or_else(|| format!("{name} was not found in {runs} runs"))?;
                let settings = entry.settings().showing(weakness);
                Scenario::new(entry, settings.clone(), entry.plan(run.seed, &settings))
            }
        };
        if let Some(nodes) = self.nodes {
            scenario.plan.nodes = nodes;
            scenario
                .entry
                .check_size(&scenario.settings, nodes)
                .map_err(|problem| format!("n: {problem}"))?;
        }
        Ok(scenario)
    }

    /// Refuses keys that would have no effect together with `start`.
    fn refuse_with(&self, start: &str, further: &[(&str, bool)]) -> Result<(), String> {
        let keys = [
            ("set", !self.assignments.is_empty()),
            ("w", self.weakness.is_some()),
            ("faults", self.fault_kinds.is_some()),
        ];
        match keys.iter().chain(further).find(|(_, is_given)| *is_given) {
            Some((key, _)) => Err(format!("the key {start} determines the settings; remove the key {key}")),
            None => Ok(()),
        }
    }

    /// The mechanism and its settings.
    ///
    /// # Errors
    /// When a name or a value is wrong.
    pub fn settings(&self) -> Result<(&'static dyn Entry, Settings), String> {
        let name = self.mechanism.as_deref().ok_or("expected a mechanism, such as m=raft")?;
        let entry = catalogue::entry(name)?;
        let mut settings = entry.settings();
        for assignment in &self.assignments {
            settings.set(assignment).map_err(|error| error.to_string())?;
        }
        let has_nodes = entry.about().parameters.iter().any(|parameter| parameter.name == "nodes");
        if let Some(nodes) = self.nodes.filter(|_| has_nodes) {
            settings.put("nodes", &nodes.to_string()).map_err(|error| error.to_string())?;
        }
        if let Some(kinds) = &self.fault_kinds {
            settings = settings.only_faults(kinds.split(',')).map_err(|error| error.to_string())?;
        }
        if let Some(name) = &self.weakness {
            settings = settings.showing(weakness_of(entry, name)?);
        }
        entry.check_parameters(&settings).map_err(|problem| format!("{}: {problem}", entry.name()))?;
        Ok((entry, settings))
    }
}

fn weakness_of(entry: &'static dyn Entry, name: &str) -> Result<&'static Weakness, String> {
    let known = entry.about().weaknesses.iter().map(|weakness| weakness.name);
    entry.about().weakness(name).ok_or_else(|| suggest::unknown("weakness", name, known))
}

/// Searches the seeds of a hunt for the first run that shows a weakness. Returns the number of
/// runs, and that run. `progress` ends the search by returning false.
///
/// # Errors
/// When a plan cannot be run.
pub fn find_weakness(
    entry: &'static dyn Entry,
    weakness: &'static Weakness,
    hunt: Hunt,
    progress: &mut (dyn FnMut(&Report) -> bool + Send),
) -> Result<(u64, Option<Run>), CampaignError> {
    let hunt = Hunt { twice: false, violations_max: usize::MAX, ..hunt };
    let campaign = Campaign { entry, settings: entry.settings().showing(weakness), hunt, findings: None };
    let settings = &campaign.settings;
    let mut found = None;
    let outcome = campaign.go(&mut |report, run| {
        if weakness.explains(run) && entry.shows_weakness(&entry.plan(run.seed, settings), settings, run) {
            found = Some(run.clone());
        }
        progress(report) && found.is_none()
    })?;
    Ok((outcome.report.runs, found))
}

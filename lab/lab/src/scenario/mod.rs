//! [`Scenario`]: a run as a TOML file, with its mechanism, settings, plan and properties.
//!
//! Every run can be printed as a scenario, edited, and run again. Omitted keys are taken from
//! the mechanism's [story](Entry::story). A saved finding is a scenario with its violation, the
//! build that found it, and [`Marks`] that show where a run of another build differs.

mod delay;
mod fields;
mod text;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use synod_sim::{Fault, Plan, Run};
use thiserror::Error;

use crate::entry::{Entry, Settings};

pub use crate::replay::marks::{Comparison, MARKS_MAX, Marks, Parting};

/// The size of the largest scenario, in bytes. Parsing takes a hundred times as much memory.
pub const SCENARIO_BYTES_MAX: usize = 2 << 20;
/// The longest line of an error, in characters. An error repeats what it found, which can be huge.
const ERROR_CHARACTERS_MAX: usize = 2_000;

/// A run as data, to be saved and repeated.
#[derive(Clone)]
pub struct Scenario {
    /// The mechanism.
    pub entry: &'static dyn Entry,
    /// The settings, with the weakness to show, if any.
    pub settings: Settings,
    /// The plan.
    pub plan: Plan,
    /// The names of the properties that are checked.
    pub properties: Vec<String>,
    /// The result of the run when it was saved.
    pub saved: Option<Saved>,
}

/// The result of a saved run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// The build that made it.
    pub build: String,
    /// The violated property, if any.
    pub property: Option<String>,
    /// A sentence with the expected and the actual result.
    pub sentence: String,
    /// The number of records.
    pub records: u64,
    /// The hash of all records.
    pub fingerprint: u64,
    /// Hashes at points of the run.
    pub marks: Marks,
}

/// Why a file is not a valid scenario.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{key}{problem}")]
pub struct ScenarioError {
    /// The key with a colon and a space, or nothing.
    key: String,
    /// A sentence with the expected and the actual result.
    problem: String,
}

impl ScenarioError {
    fn at(key: &str, problem: impl std::fmt::Display) -> Self {
        let key = if key.is_empty() { String::new() } else { format!("{key}: ") };
        let problem = Vec::from_iter(problem.to_string().split('\n').map(shortened)).join("\n");
        ScenarioError { key, problem }
    }
}

/// A line of an error, without its middle if it is too long.
fn shortened(line: &str) -> String {
    if line.chars().nth(ERROR_CHARACTERS_MAX).is_none() {
        return line.to_owned();
    }
    let mut starts = line.char_indices().map(|(at, _)| at);
    let head = starts.nth(ERROR_CHARACTERS_MAX / 10).unwrap_or_default();
    let tail = starts.nth_back(ERROR_CHARACTERS_MAX / 10).unwrap_or_default();
    format!("{}…{}", &line[..head], &line[tail..])
}

/// Whether a property is not judged because the settings do not claim it. A mechanism says so by
/// the first words of its reason.
pub(crate) fn is_unclaimed(reason: &str) -> bool {
    reason.starts_with("it is claimed only with ")
}

/// The version of this build, for saved runs and exports.
pub fn build() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}

impl Scenario {
    /// A scenario that checks all properties of the entry.
    pub fn new(entry: &'static dyn Entry, settings: Settings, plan: Plan) -> Self {
        let properties = entry.about().properties.iter().map(|property| property.name.to_owned()).collect();
        Scenario { entry, settings, plan, properties, saved: None }
    }

    /// Adds the result of the run.
    pub fn with_result(mut self, run: &Run, marks: Marks) -> Self {
        let violation = run.found.as_ref().map(|found| &found.violation);
        self.saved = Some(Saved {
            build: build(),
            property: violation.map(|violation| violation.property.clone()),
            sentence: violation.map_or(String::new(), |violation| violation.sentence.clone()),
            records: run.records,
            fingerprint: run.fingerprint,
            marks,
        });
        self
    }

    /// Whether a violation of that property counts.
    pub fn judges(&self, property: &str) -> bool {
        // Properties that the world itself checks always count.
        let known = self.entry.about().property(property).is_some();
        !known || self.properties.iter().any(|name| name == property)
    }

    /// Checks that the faults can happen to this mechanism; see `check_fault` of an [`Entry`].
    ///
    /// # Errors
    /// Names the first fault that cannot happen, with the reason.
    pub fn check_faults(&self) -> Result<(), ScenarioError> {
        for fault in &self.plan.faults.faults {
            let wrong = |problem| ScenarioError::at("faults", format!("`{fault}`: {problem}"));
            self.entry.check_fault(fault).map_err(wrong)?;
        }
        Ok(())
    }

    /// Adds faults that a user asked for. They are injected even if the mechanism does not survive
    /// them. A story gets its usual length after the last fault has ended.
    pub fn add_faults(&mut self, faults: &[Fault], is_story: bool) {
        if faults.is_empty() {
            return;
        }
        let plan = &mut self.plan;
        plan.faults.faults.extend(faults.iter().cloned());
        plan.faults.faults.sort_by_key(|fault| fault.at);
        plan.break_assumptions = true;
        if is_story {
            let ends = |fault: &Fault| fault.at.saturating_add(fault.lasts.unwrap_or_default());
            plan.safety =
                plan.safety.saturating_add(plan.faults.faults.iter().map(ends).max().unwrap_or_default());
        }
    }

    /// A sentence about the first fault that is planned for a time when faults have ended.
    pub fn late_fault(&self) -> Option<String> {
        let fault = self.plan.faults.faults.iter().find(|fault| fault.at >= self.plan.safety)?;
        Some(format!(
            "faults end at {} in this run, so `{fault}` is too late",
            synod_sim::Seconds(self.plan.safety)
        ))
    }

    /// The same run with time for progress after its faults, as in a hunt. `None` if it has some,
    /// or if the weakness allows none. A story ends before that, and cannot show `liveness`.
    pub fn continued(&self) -> Option<Self> {
        let heal = self.entry.heal(&self.plan, &self.settings);
        let is_open = self.plan.heal.is_zero() && !heal.is_zero();
        is_open.then(|| {
            let mut longer = self.clone();
            longer.plan.heal = heal;
            longer
        })
    }

    /// The selected properties that a run did not judge, each with the reason.
    pub fn unjudged<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.properties.iter().filter_map(|name| Some((name.as_str(), run.exercised.unjudged(name)?)))
    }

    /// Whether a run judged every selected property that its settings claim.
    pub fn is_judged(&self, run: &Run) -> bool {
        run.vacuous.is_none() && self.unjudged(run).all(|(_, reason)| is_unclaimed(reason))
    }

    /// The faults that never took effect in its run, unless a violation ended the run early.
    pub fn idle_faults<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a synod_sim::Fault> {
        let idle = run.exercised.idle_faults().iter().filter(|_| run.found.is_none());
        idle.filter_map(|place| self.plan.faults.faults.get(*place))
    }

    /// The name of its file, such as `raft-428.toml`.
    pub fn file_name(&self) -> String {
        format!("{}-{}.toml", self.entry.name(), self.plan.seed)
    }

    /// Writes the scenario into a folder, which is created if it does not exist. Returns the file.
    ///
    /// # Errors
    /// When the folder or the file cannot be written.
    pub fn save(&self, folder: &Path) -> std::io::Result<PathBuf> {
        std::fs::create_dir_all(folder)?;
        let file = folder.join(self.file_name());
        std::fs::write(&file, self.to_string())?;
        Ok(file)
    }
}

impl std::fmt::Debug for Scenario {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.to_string())
    }
}

/// The seeds of an entry's saved scenarios in a folder, in order.
///
/// # Errors
/// When the folder or a file cannot be read; the error names it.
pub fn saved_seeds(folder: &Path, entry: &dyn Entry) -> std::io::Result<Vec<u64>> {
    let files = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        files => files?,
    };
    let mut seeds = Vec::new();
    for file in files {
        let file = file?.path();
        if file.extension().is_some_and(|extension| extension == "toml") {
            let problem = |problem: String| {
                std::io::Error::new(std::io::ErrorKind::InvalidData, format!("{}: {problem}", file.display()))
            };
            // One byte more is enough for the parser to refuse it.
            let mut text = String::new();
            let mut opened = std::fs::File::open(&file)?.take(SCENARIO_BYTES_MAX as u64 + 1);
            opened.read_to_string(&mut text).map_err(|error| problem(error.to_string()))?;
            let scenario: Scenario =
                text.parse().map_err(|error: ScenarioError| problem(error.to_string()))?;
            if scenario.entry.name() == entry.name() && scenario.settings.weakness().is_none() {
                seeds.push(scenario.plan.seed);
            }
        }
    }
    seeds.sort_unstable();
    seeds.dedup();
    Ok(seeds)
}

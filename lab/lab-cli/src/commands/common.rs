//! Input that the commands share: mechanisms, their settings, and scenarios from files.

use std::fmt::Display;
use std::path::Path;

use synod_cli_support::{Failure, input, note};
use synod_lab::entry::{Entry, Settings, Weakness};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::scenario::{SCENARIO_BYTES_MAX, Scenario};
use synod_lab::{catalogue, suggest};
use synod_sim::{Finding, PlanError};

/// Options for the settings of a mechanism.
#[derive(Debug, clap::Args, serde::Serialize, serde::Deserialize)]
pub struct MechanismOptions {
    /// Set a parameter; `synod lab describe NAME` lists them
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// The number of nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_024))]
    pub nodes: Option<u64>,
    /// Enable a weakness or a planted bug; `synod lab describe NAME` lists them
    #[arg(long, alias = "plant", value_name = "NAME")]
    pub weakness: Option<String>,
}

impl MechanismOptions {
    pub fn settings(&self, entry: &'static dyn Entry) -> Result<Settings, Failure> {
        let mut settings = assign(entry.settings(), &self.set)?;
        let has_nodes = entry.about().parameters.iter().any(|parameter| parameter.name == "nodes");
        if let Some(nodes) = self.nodes.filter(|_| has_nodes) {
            settings.put("nodes", &nodes.to_string()).map_err(invalid("--nodes"))?;
        }
        if let Some(name) = &self.weakness {
            settings = settings.showing(weakness_of(entry, name)?);
        }
        entry.check_parameters(&settings).map_err(invalid(entry.name()))?;
        Ok(settings)
    }
}

/// Turns an error into a usage error about `what`, such as a flag or a file.
pub fn invalid<E: Display>(what: impl Display) -> impl FnOnce(E) -> Failure {
    move |error| Failure::usage(format!("{what}: {error}"))
}

/// Applies the values of `--set`.
pub fn assign(mut settings: Settings, assignments: &[String]) -> Result<Settings, Failure> {
    for assignment in assignments {
        settings.set(assignment).map_err(invalid(format!("--set {assignment}")))?;
    }
    Ok(settings)
}

/// Finds a weakness by name.
pub fn weakness_of(entry: &'static dyn Entry, name: &str) -> Result<&'static Weakness, Failure> {
    let known = entry.about().weaknesses.iter().map(|weakness| weakness.name);
    entry.about().weakness(name).ok_or_else(|| Failure::usage(suggest::unknown("weakness", name, known)))
}

/// Finds a mechanism by name.
pub fn entry_of(name: &str) -> Result<&'static dyn Entry, Failure> {
    catalogue::entry(name).map_err(Failure::usage)
}

/// Whether an argument is a file rather than a mechanism or a seed.
pub fn is_file(word: &str) -> bool {
    word.contains(['/', '\\']) || word.ends_with(".toml") || word.ends_with(".finding")
}

/// Reads a scenario file, or the seed and faults of an old `.finding` file.
pub fn read(file: &Path) -> Result<Scenario, Failure> {
    let bytes = input::read_file(file, "a scenario", SCENARIO_BYTES_MAX as u64);
    parse(file, &text_of(file, bytes)?)
}

/// The text of a file, from the result of reading it.
pub fn text_of(file: &Path, bytes: std::io::Result<Vec<u8>>) -> Result<String, Failure> {
    let text = String::from_utf8(bytes.map_err(invalid(file.display()))?);
    text.map_err(|_| invalid(file.display())("expected a text in UTF-8, found other bytes"))
}

/// Parses the text of a file as [`read`] does.
pub fn parse(file: &Path, text: &str) -> Result<Scenario, Failure> {
    if file.extension().is_some_and(|extension| extension == "finding") {
        return from_finding(&text.parse::<Finding>().map_err(invalid(file.display()))?);
    }
    text.parse::<Scenario>().map_err(invalid(file.display()))
}

fn from_finding(finding: &Finding) -> Result<Scenario, Failure> {
    let entry = entry_of(&finding.subject)?;
    let mut plan = entry.plan(finding.seed, &entry.settings());
    let saved = finding.script.parse().map_err(invalid("the finding's faults"))?;
    if plan.faults != saved {
        note!("Note: this build draws other faults for the seed; using the saved ones");
        plan.faults = saved;
    }
    let mut scenario = Scenario::new(entry, entry.settings(), plan);
    scenario.saved = Some(synod_lab::scenario::Saved {
        build: finding.build.clone(),
        property: Some(finding.property.clone()),
        sentence: finding.sentence.clone(),
        ..Default::default()
    });
    Ok(scenario)
}

/// Runs a scenario without writing a trace.
pub fn replay(scenario: &Scenario, options: &ReplayOptions) -> Result<Replayed, Failure> {
    scenario.entry.replay(scenario.plan.clone(), &scenario.settings, options, None).map_err(invalid_plan)
}

/// The plan was given on the command line or in a file, so the error is the user's.
pub fn invalid_plan(error: PlanError) -> Failure {
    Failure::usage(error.to_string())
}

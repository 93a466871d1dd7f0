//! [`Campaign`]: a hunt that runs the seeds of saved findings first, then new ones, and gives a
//! verdict.
//!
//! A clean result is meaningful only if enough was tried. So a campaign counts what its runs
//! exercised. It is inconclusive if runs were empty, or if something that the entry must exercise
//! (an election, an installed snapshot, a torn record) never happened.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_sim::{Findings, Hunt, PlanError, Report, Run};
use thiserror::Error;

use crate::entry::{About, Entry, Settings};
use crate::replay::ReplayOptions;
use crate::scenario::{self, Scenario};

/// With at least this many runs, a campaign must have exercised everything in
/// [`About::must_exercise`].
pub const RUNS_MIN: u64 = 100;

/// A hunt of an entry.
pub struct Campaign {
    /// The entry.
    pub entry: &'static dyn Entry,
    /// Its settings, with the weakness to show, if any.
    pub settings: Settings,
    /// Seeds, runs and threads. The seeds of saved findings are added.
    pub hunt: Hunt,
    /// The folder of findings. It is not used when a weakness is shown, whose violations are not
    /// findings.
    pub findings: Option<PathBuf>,
}

/// The result of a campaign.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The result of the hunt.
    pub report: Report,
    /// The seeds of saved findings, which ran first.
    pub saved: Vec<u64>,
    /// The files of new findings, in the order of the report's violations.
    pub files: Vec<PathBuf>,
}

/// The verdict of a campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing was found, and enough was tried. This is not a proof.
    Clean,
    /// A violation was found.
    Violated,
    /// Nothing was found, but that means nothing, for this reason.
    Inconclusive(String),
}

/// Why a campaign failed.
#[derive(Debug, Error)]
pub enum CampaignError {
    /// A plan cannot be run.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// Findings cannot be read or saved.
    #[error("findings: {0}")]
    Findings(#[from] io::Error),
}

impl Campaign {
    /// Runs the campaign. `progress` gets every run in the order of seeds, and ends it by returning
    /// false.
    ///
    /// # Errors
    /// When findings cannot be read or saved, or a plan cannot be run.
    pub fn go(
        &self,
        progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Outcome, CampaignError> {
        let findings = self.findings.as_deref().filter(|_| self.settings.weakness().is_none());
        let saved = findings.map_or(Ok(Vec::new()), |folder| self.saved_seeds(folder))?;
        let mut hunt = self.hunt.clone();
        hunt.first.splice(0..0, saved.iter().copied());
        hunt.runs = hunt.runs.saturating_add(hunt.first.len() as u64);
        let report = self.entry.hunt(&hunt, &self.settings, progress)?;
        let mut files = Vec::new();
        for run in &report.violations {
            if let Some(folder) = findings {
                files.push(self.save(run, folder)?);
            }
        }
        Ok(Outcome { report, saved, files })
    }

    /// The seeds of saved scenarios, and of findings in the format of older builds.
    fn saved_seeds(&self, folder: &Path) -> io::Result<Vec<u64>> {
        let old = Findings::at(folder).load(self.entry.name())?;
        let mut seeds = scenario::saved_seeds(folder, self.entry)?;
        seeds.extend(old.iter().map(|finding| finding.seed));
        seeds.sort_unstable();
        seeds.dedup();
        Ok(seeds)
    }

    /// Saves a run with a violation as a scenario.
    fn save(&self, run: &Run, folder: &Path) -> Result<PathBuf, CampaignError> {
        let plan = self.entry.plan(run.seed, &self.settings);
        let options = ReplayOptions { moments_max: 0, ..ReplayOptions::default() };
        let replayed = self.entry.replay(plan.clone(), &self.settings, &options, None)?;
        let scenario = Scenario::new(self.entry, self.settings.clone(), plan);
        Ok(scenario.with_result(&replayed.run, replayed.marks).save(folder)?)
    }
}

impl Outcome {
    /// The verdict.
    pub fn verdict(&self, about: &About) -> Verdict {
        let report = &self.report;
        if !report.violations.is_empty() {
            return Verdict::Violated;
        }
        if let Some(reason) = report.proves_nothing() {
            return Verdict::Inconclusive(reason);
        }
        let never: Vec<&str> =
            about.must_exercise.iter().copied().filter(|name| report.exercised.count(name) == 0).collect();
        if report.runs >= RUNS_MIN && !never.is_empty() {
            let reason = format!("{} runs never exercised: {}", report.runs, never.join(", "));
            return Verdict::Inconclusive(reason);
        }
        Verdict::Clean
    }
}

/// The speed of a hunt.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Speed {
    /// Runs per second. A run that is made twice counts once.
    pub runs: f64,
    /// Records per second, those of both runs if each is made twice.
    pub records: f64,
    /// Client operations per second, likewise.
    pub operations: f64,
    /// Simulated seconds per second, likewise.
    pub simulated: f64,
}

impl Speed {
    /// The speed of a hunt that took this long.
    pub fn of(report: &Report, took: Duration, twice: bool) -> Self {
        let seconds = took.as_secs_f64().max(1e-9);
        let times = if twice { 2.0 } else { 1.0 };
        Speed {
            runs: report.runs as f64 / seconds,
            records: times * report.records as f64 / seconds,
            operations: times * report.exercised.count("client.operations") as f64 / seconds,
            simulated: times * report.simulated.as_secs_f64() / seconds,
        }
    }
}

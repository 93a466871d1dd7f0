//! Runs experiments, and compares the results with the expected values.

use std::collections::BTreeSet;
use std::sync::Mutex;

use crate::catalogue;
use crate::entry::{Expected, Experiment, Measured, Row, Settings, Tolerance, Trial};

/// The result of an experiment with one set of parameters.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// The experiment.
    pub experiment: &'static str,
    /// All parameters with their values.
    pub settings: Vec<(&'static str, String)>,
    /// The number of runs.
    pub runs: u64,
    /// The seed.
    pub seed: u64,
    /// The measured figures.
    pub figures: Vec<Judged>,
}

/// A measured figure with its expected value.
#[derive(Clone, Debug)]
pub struct Judged {
    /// The measured figure.
    pub measured: Measured,
    /// The expected value, if the parameters belong to a known row.
    pub expected: Option<Expectation>,
}

/// The expected value of a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Expectation {
    /// The value.
    pub value: f64,
    /// The allowed difference.
    pub tolerance: Tolerance,
    /// The source.
    pub source: &'static str,
}

impl Judged {
    /// Whether the figure is as expected; none if there is no expected value, or if the figure is
    /// cut off or undefined.
    pub fn ok(&self) -> Option<bool> {
        let expected = self.expected?;
        Some(expected.tolerance.holds(self.measured.result()?, expected.value))
    }

    /// Whether the figure has an expected value, but no result to compare with it.
    pub fn is_open(&self) -> bool {
        self.expected.is_some() && self.ok().is_none()
    }
}

impl Measurement {
    /// Whether all figures with an expected value are as expected.
    pub fn ok(&self) -> bool {
        self.figures.iter().all(|figure| figure.expected.is_none() || figure.ok() == Some(true))
    }

    /// Whether a figure differs from its expected value, in enough runs to say so.
    pub fn misses(&self) -> bool {
        self.figures.iter().any(|figure| self.verdict(figure) == Some(false))
    }

    /// As [`Judged::ok`], but none for a miss that may be an error of sampling: tolerances are
    /// chosen for the experiment's own number of runs.
    pub(crate) fn verdict(&self, figure: &Judged) -> Option<bool> {
        let is_exact = figure.expected.is_some_and(|expected| expected.tolerance == Tolerance::Exact);
        figure.ok().filter(|ok| *ok || is_exact || self.runs >= self.runs_needed())
    }

    /// The experiment's own number of runs.
    pub(crate) fn runs_needed(&self) -> u64 {
        catalogue::experiment(self.experiment).map_or(0, |(_, experiment)| experiment.runs)
    }
}

/// The options of a measurement.
pub struct Measure<'a> {
    /// The number of runs, if not the experiment's default.
    pub runs: Option<u64>,
    /// The seed of all random streams.
    pub seed: u64,
    /// The number of threads; 0 for one per core.
    pub threads: usize,
    /// Called with the runs done and their total. Ends the measurement by returning false.
    pub progress: &'a (dyn Fn(u64, u64) -> bool + Sync),
}

/// Why a measurement failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MeasureError {
    /// The settings cannot be measured.
    #[error("{0}")]
    Settings(String),
    /// An expected figure was not measured, which is a mistake in the catalogue.
    #[error("expected the figure `{0}` to be measured, found none of that name")]
    Missing(&'static str),
    /// `progress` ended it.
    #[error("the measurement was interrupted")]
    Ended,
}

impl Measure<'_> {
    /// Runs an experiment.
    ///
    /// # Errors
    /// When the settings cannot be measured, or `progress` ended the measurement.
    pub fn go(
        &self,
        experiment: &'static Experiment,
        settings: &Settings,
    ) -> Result<Measurement, MeasureError> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let ended = Mutex::new(false);
        let progress = |done, of| {
            let goes_on = (self.progress)(done, of);
            if !goes_on {
                *ended.lock().expect("nothing panics while it holds a flag") = true;
            }
            goes_on
        };
        let trial = Trial {
            settings,
            runs: self.runs.unwrap_or(experiment.runs),
            seed: self.seed,
            threads: if self.threads == 0 { cores } else { self.threads },
            progress: &progress,
        };
        let measured = (experiment.run)(&trial).map_err(MeasureError::Settings)?;
        if *ended.lock().expect("nothing panics while it holds a flag") {
            return Err(MeasureError::Ended);
        }
        let expected = experiment.row(settings).map_or(&[][..], |row| row.expected);
        let missing =
            expected.iter().find(|expected| !measured.iter().any(|figure| figure.name == expected.figure));
        if let Some(missing) = missing {
            return Err(MeasureError::Missing(missing.figure));
        }
        let judge = |figure: Measured| {
            let expected = expected.iter().find(|expected| expected.figure == figure.name);
            // A formula may have no value at the edge of a parameter's range.
            let expected = expected.map(|expected| expectation(expected, settings));
            Judged { expected: expected.filter(|expected| expected.value.is_finite()), measured: figure }
        };
        Ok(Measurement {
            experiment: experiment.name,
            settings: settings.iter().collect(),
            runs: trial.runs,
            seed: self.seed,
            figures: measured.into_iter().map(judge).collect(),
        })
    }
}

fn expectation(expected: &Expected, settings: &Settings) -> Expectation {
    Expectation { value: expected.value(settings), tolerance: expected.tolerance, source: expected.source }
}

/// The settings of all rows of an experiment, without duplicates.
///
/// # Panics
/// When a row has invalid settings, which is a mistake in the catalogue.
pub fn rows(experiment: &Experiment) -> impl Iterator<Item = Settings> {
    let mut seen = BTreeSet::new();
    let settings = |row: &Row| {
        let assignments: Vec<(&str, &str)> = row.assignments().copied().collect();
        Settings::of(experiment.parameters).with(&assignments)
    };
    experiment
        .rows
        .iter()
        .map(settings)
        .filter(move |settings| seen.insert(settings.iter().collect::<Vec<_>>()))
}

//! [`Experiment`]: a measurement, with the values expected of it.

use super::{Measured, Parameter, Settings, Trial};

/// An experiment. Its name and its parameters are the papers' terms.
#[derive(Clone, Copy, Debug)]
pub struct Experiment {
    /// The name, unique in the catalogue, in lower case with hyphens.
    pub name: &'static str,
    /// The measured quantity, and the driver if it is not the full simulator.
    pub sentence: &'static str,
    /// The parameters.
    pub parameters: &'static [Parameter],
    /// The default number of runs.
    pub runs: u64,
    /// The parameter sets with expected values.
    pub rows: &'static [Row],
    /// Runs the experiment. The error says which settings cannot be measured, and why.
    pub run: fn(&Trial<'_>) -> Result<Vec<Measured>, String>,
}

/// A parameter set with known results. It applies if every parameter has the value that the row
/// names, or its default if the row does not name it. The value `*` stands for all values, and
/// the name `*` for all parameters that the row does not name.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// Parameters that differ from their defaults.
    pub settings: &'static [(&'static str, &'static str)],
    /// The expected values.
    pub expected: &'static [Expected],
}

/// The expected value of a figure.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// The name of the measured figure.
    pub figure: &'static str,
    /// The expected value.
    pub value: Value,
    /// The allowed difference.
    pub tolerance: Tolerance,
    /// The paper and section, or the model.
    pub source: &'static str,
}

/// An expected value.
#[derive(Clone, Copy, Debug)]
pub enum Value {
    /// A constant.
    Is(f64),
    /// A formula, for rows that apply to many settings.
    Of(fn(&Settings) -> f64),
}

/// The allowed difference between a measured and an expected value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tolerance {
    /// No difference, except for rounding.
    Exact,
    /// The largest permitted absolute difference.
    Absolute(f64),
    /// At most this share of the expected value: 0.02 for 2 %.
    Relative(f64),
    /// The expected value is an upper bound.
    AtMost,
    /// The expected value is a lower bound.
    AtLeast,
}

impl Tolerance {
    /// Whether a measured value is within the tolerance.
    pub fn holds(self, measured: f64, expected: f64) -> bool {
        let difference = (measured - expected).abs();
        match self {
            Tolerance::Exact => difference <= 1e-9 * expected.abs().max(1.0),
            Tolerance::Absolute(most) => difference <= most,
            Tolerance::Relative(share) => difference <= share * expected.abs(),
            Tolerance::AtMost => measured <= expected,
            Tolerance::AtLeast => measured >= expected,
        }
    }
}

impl std::fmt::Display for Tolerance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Tolerance::Exact => f.pad("exact"),
            Tolerance::Absolute(most) => f.pad(&format!("±{most}")),
            Tolerance::Relative(share) => f.pad(&format!("±{} %", (share * 1e4).round() / 1e2)),
            Tolerance::AtMost => f.pad("at most"),
            Tolerance::AtLeast => f.pad("at least"),
        }
    }
}

impl Experiment {
    /// The row that applies to the settings, if any.
    pub fn row(&self, settings: &Settings) -> Option<&'static Row> {
        self.rows.iter().find(|row| row.fits(self.parameters, settings))
    }
}

impl Row {
    fn fits(&self, parameters: &[Parameter], settings: &Settings) -> bool {
        parameters.iter().all(|parameter| {
            let named = self.settings.iter().find(|(name, _)| *name == parameter.name);
            match named.or_else(|| self.settings.iter().find(|(name, _)| *name == "*")) {
                Some((_, "*")) => true,
                Some((_, value)) => {
                    parameter.canonical(value).as_ref() == Some(&settings.text(parameter.name))
                }
                None => parameter.canonical(&parameter.default()) == Some(settings.text(parameter.name)),
            }
        })
    }

    /// The row's settings that differ from the defaults, for a measurement.
    pub fn assignments(&self) -> impl Iterator<Item = &(&'static str, &'static str)> {
        self.settings.iter().filter(|(_, value)| *value != "*")
    }
}

impl Expected {
    /// A constant value.
    pub const fn is(figure: &'static str, value: f64, tolerance: Tolerance, source: &'static str) -> Self {
        Expected { figure, value: Value::Is(value), tolerance, source }
    }

    /// The value of a formula.
    pub const fn of(
        figure: &'static str,
        formula: fn(&Settings) -> f64,
        tolerance: Tolerance,
        source: &'static str,
    ) -> Self {
        Expected { figure, value: Value::Of(formula), tolerance, source }
    }

    /// The expected value under these settings.
    pub fn value(&self, settings: &Settings) -> f64 {
        match self.value {
            Value::Is(value) => value,
            Value::Of(formula) => formula(settings),
        }
    }
}

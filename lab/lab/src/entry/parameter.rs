//! [`Parameter`]: a parameter with its default and its range.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use synod_sim::{Seconds, parse_duration};

/// A parameter of a mechanism or an experiment, named as in the papers.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// The name, in lower case with hyphens.
    pub name: &'static str,
    /// Its meaning.
    pub sentence: &'static str,
    /// The default and the range.
    pub domain: Domain,
}

/// The type of a parameter's values, with default and range.
#[derive(Clone, Copy, Debug)]
pub enum Domain {
    /// Whole numbers.
    Integer {
        /// The default.
        default: u64,
        /// The least value.
        least: u64,
        /// The greatest value.
        most: u64,
    },
    /// Numbers.
    Number {
        /// The default.
        default: f64,
        /// The least value.
        least: f64,
        /// The greatest value.
        most: f64,
    },
    /// Durations such as `1.25s` or `50ms`.
    Duration {
        /// The default.
        default: Duration,
        /// The least value.
        least: Duration,
        /// The greatest value.
        most: Duration,
    },
    /// One of these words; the first is the default.
    Word(&'static [&'static str]),
    /// `true` or `false`.
    Switch(bool),
    /// Text in a special format, such as a distribution.
    Text {
        /// The default.
        default: &'static str,
        /// The format, for messages: `uniform(30ms,40ms) or exponential(2ms)`.
        form: &'static str,
        /// Whether a text has that format.
        reads: fn(&str) -> bool,
    },
}

impl Parameter {
    /// A whole number.
    pub const fn integer(
        name: &'static str,
        default: u64,
        range: RangeInclusive<u64>,
        sentence: &'static str,
    ) -> Self {
        let domain = Domain::Integer { default, least: *range.start(), most: *range.end() };
        Parameter { name, sentence, domain }
    }

    /// A number.
    pub const fn number(
        name: &'static str,
        default: f64,
        range: RangeInclusive<f64>,
        sentence: &'static str,
    ) -> Self {
        let domain = Domain::Number { default, least: *range.start(), most: *range.end() };
        Parameter { name, sentence, domain }
    }

    /// A duration.
    pub const fn duration(
        name: &'static str,
        default: Duration,
        range: RangeInclusive<Duration>,
        sentence: &'static str,
    ) -> Self {
        let domain = Domain::Duration { default, least: *range.start(), most: *range.end() };
        Parameter { name, sentence, domain }
    }

    /// One of several words, the first of them if nothing is set.
    pub const fn word(name: &'static str, words: &'static [&'static str], sentence: &'static str) -> Self {
        Parameter { name, sentence, domain: Domain::Word(words) }
    }

    /// `true` or `false`.
    pub const fn switch(name: &'static str, default: bool, sentence: &'static str) -> Self {
        Parameter { name, sentence, domain: Domain::Switch(default) }
    }

    /// Text in a special format, which `reads` checks.
    pub const fn text(
        name: &'static str,
        default: &'static str,
        form: &'static str,
        reads: fn(&str) -> bool,
        sentence: &'static str,
    ) -> Self {
        Parameter { name, sentence, domain: Domain::Text { default, form, reads } }
    }

    /// The default as text.
    pub fn default(&self) -> String {
        match self.domain {
            Domain::Integer { default, .. } => default.to_string(),
            Domain::Number { default, .. } => default.to_string(),
            Domain::Duration { default, .. } => Seconds(default).to_string(),
            Domain::Word(words) => words.first().copied().unwrap_or_default().to_owned(),
            Domain::Switch(default) => default.to_string(),
            Domain::Text { default, .. } => default.to_owned(),
        }
    }

    /// The canonical text of a value, so that `1000ms` and `1s` are equal. `None` if it is not a
    /// valid value.
    pub fn canonical(&self, text: &str) -> Option<String> {
        let text = text.trim();
        match self.domain {
            Domain::Integer { least, most, .. } => {
                let value: u64 = text.replace('_', "").parse().ok()?;
                (least..=most).contains(&value).then(|| value.to_string())
            }
            Domain::Number { least, most, .. } => {
                let value: f64 = text.parse().ok()?;
                (least..=most).contains(&value).then(|| value.to_string())
            }
            Domain::Duration { least, most, .. } => {
                let value = parse_duration(text)?;
                (least..=most).contains(&value).then(|| Seconds(value).to_string())
            }
            Domain::Word(words) => words.contains(&text).then(|| text.to_owned()),
            Domain::Switch(_) => matches!(text, "true" | "false").then(|| text.to_owned()),
            Domain::Text { reads, .. } => reads(text).then(|| text.to_owned()),
        }
    }
}

/// The range, for help and errors.
impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Domain::Integer { least, most, .. } => write!(f, "{least} to {most}"),
            Domain::Number { least, most, .. } => write!(f, "{least} to {most}"),
            Domain::Duration { least, most, .. } => write!(f, "{} to {}", Seconds(*least), Seconds(*most)),
            Domain::Word(words) => f.write_str(&words.join(", ")),
            Domain::Switch(_) => f.write_str("true, false"),
            Domain::Text { form, .. } => f.write_str(form),
        }
    }
}

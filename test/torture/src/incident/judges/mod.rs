//! The three judges of an incident. Their decisions are pure functions of what was observed.

pub mod advice;
pub mod last_copy;
pub mod truth;

use std::fmt;

/// A broken promise, with the judge that has found it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    LastCopy(String),
    Truth(String),
    Advice(String),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LastCopy(text) => write!(f, "LAST COPY: {text}"),
            Self::Truth(text) => write!(f, "TRUTH: {text}"),
            Self::Advice(text) => write!(f, "ADVICE: {text}"),
        }
    }
}

impl std::error::Error for Violation {}

/// The number of some keys, with the first and the last one.
fn summary(keys: &[impl AsRef<str>]) -> String {
    match keys {
        [] => "no key".to_owned(),
        [only] => format!("1 key ({})", only.as_ref()),
        [first, .., last] => format!("{} keys ({} to {})", keys.len(), first.as_ref(), last.as_ref()),
    }
}

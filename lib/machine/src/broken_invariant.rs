//! The error of the checkers of invariants.

use alloc::string::String;
use core::fmt;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenInvariant {
    /// The property, as the literature names it.
    pub property: &'static str,
    /// A sentence with the expected and the actual state.
    pub sentence: String,
}

impl BrokenInvariant {
    /// `property` does not hold, as `sentence` explains.
    pub fn new(property: &'static str, sentence: impl Into<String>) -> Self {
        BrokenInvariant { property, sentence: sentence.into() }
    }
}

impl fmt::Display for BrokenInvariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.sentence)
    }
}

impl core::error::Error for BrokenInvariant {}

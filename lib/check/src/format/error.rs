//! Errors of files, with their position.

use std::fmt;
use std::io;

use crate::words::cut;

/// How much of what was found an error repeats.
const FOUND_CHARACTERS_MAX: usize = 300;

/// A place in a text, both counted from 1; columns count characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The line.
    pub line: u64,
    /// The column.
    pub column: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// A place at which a file is not as expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: expected {expected}, found {found}")]
pub struct Fault {
    /// The position in the file.
    pub place: Place,
    /// The expected text.
    pub expected: String,
    /// The text that was found.
    pub found: String,
}

impl Fault {
    /// A fault at a place. A long `found` is shortened.
    pub fn new(place: Place, expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self { place, expected: expected.into(), found: cut(&found.into(), FOUND_CHARACTERS_MAX) }
    }

    /// The fault that there is no memory for the record at a place.
    pub(super) fn no_memory(place: Place) -> Self {
        Self::new(place, "a history that fits into memory; check a part of it", "more")
    }
}

/// Why a history could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The text is not a history.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The text could not be read.
    #[error("it cannot be read: {0}")]
    Source(#[source] io::Error),
}

impl ReadError {
    /// The position and the error there, unless reading itself failed.
    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Fault(fault) => Some(fault),
            Self::Source(_) => None,
        }
    }
}

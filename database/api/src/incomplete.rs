//! The status with which a damaged member ends a snapshot that lacks something.
//!
//! All pieces come first, so the snapshot is valid. If only history is missing, the status is OK,
//! and its message says so. If keys are missing, it is the error `DataLoss`, so that no client
//! takes the snapshot for a whole one. The message has a line for each missing part.

/// The first line of the error.
const LACKS_KEYS: &str = "synod: this member is damaged, and its snapshot lacks keys. \
                          `synod snapshot save --allow-incomplete` keeps such a snapshot. It lacks:";
/// The beginning of the line for missing history. Members of 0.1.4 send all lines with the status
/// OK.
const HISTORY: &str = "the history before revision ";

/// The parts that a snapshot lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeftOut {
    /// The words for each part.
    pub parts: Vec<String>,
}

impl LeftOut {
    /// Reads the message of the status OK, or lines without a heading.
    pub fn of_lines(text: &str) -> LeftOut {
        LeftOut { parts: text.lines().map(str::to_owned).collect() }
    }

    /// Reads the message of an error; `None` if it has another cause.
    pub fn of_error(message: &str) -> Option<LeftOut> {
        message.strip_prefix(LACKS_KEYS).map(|rest| LeftOut::of_lines(rest.trim_start()))
    }

    /// Whether a newest version is missing, and not only history.
    pub fn has_keys(&self) -> bool {
        !self.keys().is_empty()
    }

    /// The parts that name keys.
    pub fn keys(&self) -> Vec<&str> {
        self.parts.iter().map(String::as_str).filter(|part| !part.starts_with(HISTORY)).collect()
    }

    /// The text of an error that lists the parts, one on a line. [`LeftOut::of_error`] reads it.
    pub fn error_message(&self) -> String {
        format!("{LACKS_KEYS}\n{}", self.parts.join("\n"))
    }
}

//! [`Question`]: the type of a field that is always empty.

/// A prediction with exactly one right choice. Lessons have none: the questions of the course are
/// written by chapter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    /// The question in words.
    pub prompt: String,
    /// The words before the gap that a choice fills; may be empty.
    pub before: String,
    /// The words after the gap; may be empty.
    pub after: String,
    /// The choices.
    pub choices: Vec<String>,
    /// The index of the right choice.
    pub right: usize,
    /// The index of the answer's line that shows the right choice.
    pub line: usize,
}

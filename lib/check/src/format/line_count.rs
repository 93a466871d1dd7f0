//! Counts the lines that a reader treats in a way that the report has to mention.

/// Some lines of a file: the first, and how many there are.
#[derive(Debug, Default)]
pub(super) struct LineCount {
    first: Option<u64>,
    count: u64,
}

impl LineCount {
    pub fn add(&mut self, line: u64) {
        self.first.get_or_insert(line);
        self.count += 1;
    }

    /// A sentence about the lines, if there are any, with the predicate for one or for several.
    pub fn remark(&self, of_one: &str, of_several: &str) -> Option<String> {
        let first = self.first?;
        Some(match self.count - 1 {
            0 => format!("Line {first} {of_one}."),
            more => format!("Line {first} and {more} more {of_several}."),
        })
    }
}

//! Tables with borders as `etcdctl` draws them: centred headings in capitals, and cells aligned to
//! the right.

use std::io::{self, Write};

/// Rows of text with headings. A column is as wide as its longest cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table. Commas separate the headings, and each row has a cell for every heading.
    pub fn new(headings: &'static str, rows: impl IntoIterator<Item = Vec<String>>) -> Self {
        let table = Self { headings: headings.split(',').collect(), rows: rows.into_iter().collect() };
        for row in &table.rows {
            assert_eq!(row.len(), table.headings.len(), "expected a cell for each of {headings}");
        }
        table
    }

    /// Writes headings and rows with borders, as etcdctl's `-w table` does.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let widths = self.widths();
        let rule: String = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect();
        writeln!(out, "{rule}+")?;
        for (heading, width) in self.headings.iter().zip(&widths) {
            let gap = width - columns(heading);
            write!(out, "| {}{}{} ", " ".repeat(gap / 2), heading.to_uppercase(), " ".repeat(gap - gap / 2))?;
        }
        writeln!(out, "|\n{rule}+")?;
        for row in &self.rows {
            for (cell, width) in row.iter().zip(&widths) {
                write!(out, "| {}{cell} ", " ".repeat(width - columns(cell)))?;
            }
            writeln!(out, "|")?;
        }
        writeln!(out, "{rule}+")
    }

    /// Writes the rows alone, with commas between cells.
    pub fn write_simple(&self, out: &mut dyn Write) -> io::Result<()> {
        self.rows.iter().try_for_each(|row| writeln!(out, "{}", row.join(", ")))
    }

    /// Writes headings and rows in columns without borders, aligned to the left.
    pub fn write_plain(&self, out: &mut dyn Write) -> io::Result<()> {
        let headings: Vec<String> = self.headings.iter().map(|heading| heading.to_uppercase()).collect();
        let widths = self.widths();
        for row in std::iter::once(&headings).chain(&self.rows) {
            let padded = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| format!("{cell}{}", " ".repeat(width - columns(cell))));
            writeln!(out, "{}", padded.collect::<Vec<_>>().join("  ").trim_end())?;
        }
        Ok(())
    }

    fn widths(&self) -> Vec<usize> {
        let width = |column: usize| self.rows.iter().map(|row| columns(&row[column])).max().unwrap_or(0);
        self.headings
            .iter()
            .enumerate()
            .map(|(column, heading)| columns(heading).max(width(column)))
            .collect()
    }
}

/// Width on a terminal. Every character counts as one column.
fn columns(text: &str) -> usize {
    text.chars().count()
}

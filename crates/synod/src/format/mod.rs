//! Output in the formats of `-w simple|json|fields|table|protobuf`, byte for byte as `etcdctl` 3.5 writes
//! them.
//!
//! Scripts parse the output, so etcdctl's quirks are kept: in JSON a transaction's answers are
//! below `Response` and a lease's header is not nested, zero values are omitted, and only members
//! and endpoints have tables. If `etcdctl` 3.4 and 3.5 differ, the output is that of 3.5.
//!
//! Each answer implements [`Answer`] in a file for its topic. The formats themselves are in
//! [`json`], [`fields`] and [`table`].

pub mod auth;
pub mod cluster;
pub mod fields;
pub mod json;
pub mod keys;
pub mod lease;
mod snapshot;
pub mod table;
#[cfg(test)]
mod tests;
pub mod watch;

use std::io::{self, Write};

use crate::failure::Failure;

/// A form of output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Keys and values, line by line.
    #[default]
    Simple,
    /// One JSON object a line.
    Json,
    /// A table with borders, for members and endpoints.
    Table,
    /// One line for each field.
    Fields,
    /// The answer's message, encoded.
    Protobuf,
}

/// Options of the simple format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    /// Write each byte as `\x6b`.
    pub is_hexadecimal: bool,
    /// Omit the keys.
    pub values_only: bool,
}

/// An answer that can be printed.
pub trait Answer {
    fn write_simple(&self, out: &mut dyn Write, style: Style) -> io::Result<()>;
    /// Writes a line for each field.
    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()>;
    fn to_json(&self) -> String;
    /// The encoded message, if this answer is one.
    fn to_protobuf(&self) -> Option<Vec<u8>> {
        None
    }
    /// The table, if this answer has one.
    fn to_table(&self) -> Option<table::Table> {
        None
    }
}

/// Prints answers in one format.
pub struct Printer<W> {
    out: W,
    pub format: Format,
    pub style: Style,
}

impl<W: Write> Printer<W> {
    pub fn new(out: W, format: Format, style: Style) -> Self {
        Self { out, format, style }
    }

    /// Prints an answer and flushes, so that the events of a watch appear at once.
    pub fn print(&mut self, answer: &impl Answer) -> Result<(), Failure> {
        match self.format {
            Format::Simple => answer.write_simple(&mut self.out, self.style)?,
            Format::Fields => answer.write_fields(&mut self.out)?,
            Format::Json => writeln!(self.out, "{}", answer.to_json())?,
            Format::Table => match answer.to_table() {
                Some(table) => table.write(&mut self.out)?,
                None => return Err(no_table()),
            },
            Format::Protobuf => match answer.to_protobuf() {
                Some(message) => self.out.write_all(&message)?,
                None => return Err(Failure::unsupported_format("protobuf")),
            },
        }
        Ok(self.out.flush()?)
    }

    /// Prints a line in every format.
    pub fn line(&mut self, line: std::fmt::Arguments<'_>) -> Result<(), Failure> {
        writeln!(self.out, "{line}")?;
        Ok(self.out.flush()?)
    }

    /// Fails for the table format. For answers without a table, called before the request is sent.
    pub fn require_no_table(&self) -> Result<(), Failure> {
        if self.format == Format::Table { Err(no_table()) } else { Ok(()) }
    }
}

fn no_table() -> Failure {
    Failure::unsupported_format("table")
}

//! Output in the formats of `-w simple|json|fields|table|protobuf`, byte for byte as `etcdctl` 3.5
//! writes them.
//!
//! Scripts parse the output, so etcdctl's quirks are kept: in JSON a transaction's answers are
//! below `Response` and a lease's header is not nested, zero values are omitted, and only members
//! and endpoints have tables. If `etcdctl` 3.4 and 3.5 differ, the output is that of 3.5.
//! Later versions add fields and columns. Fields have names, so they are always written. Scripts
//! count columns, so those are chosen ([`Columns`]).
//!
//! Each answer implements [`Answer`] in a file for its topic. The formats themselves are in
//! [`fields`], and in `json` and `table` of `synod_client`.

pub mod auth;
pub mod cluster;
pub mod fields;
pub mod keys;
pub mod lease;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::io::Write;

use synod_api::etcdserverpb::{AuthUserAddResponse, ResponseHeader};
use synod_cli_support::{Exit, Failure};
use synod_client::json::Object;
use synod_client::table::Table;

use fields::Fields;

/// An output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Keys and values, line by line.
    #[default]
    Simple,
    /// One JSON object per line.
    Json,
    /// A table with borders, for members and endpoints.
    Table,
    /// One line for each field.
    Fields,
    /// The encoded message of the answer.
    Protobuf,
}

/// The version of etcd's tools whose columns the simple format and tables have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Columns {
    /// Those of etcd 3.5.
    #[default]
    #[value(name = "3.5")]
    Old,
    /// Those of etcd 3.7.
    #[value(name = "3.7")]
    New,
}

/// Options of the simple format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    /// Write each byte as `\x6b`.
    pub is_hexadecimal: bool,
    /// Omit the keys.
    pub values_only: bool,
    /// The columns for endpoints and snapshots.
    pub columns: Columns,
}

type Written = Result<(), Failure>;

/// An answer that can be printed.
pub trait Answer {
    /// Writes the answer in the printer's format.
    fn write(&self, out: &mut Printer<'_>) -> Written;
}

/// Prints answers in one format.
pub struct Printer<'w> {
    out: Box<dyn Write + 'w>,
    pub format: Format,
    pub style: Style,
}

impl<'w> Printer<'w> {
    pub fn new(out: impl Write + 'w, format: Format, style: Style) -> Self {
        Self { out: Box::new(out), format, style }
    }

    /// Prints an answer and flushes, so that the events of a watch appear at once.
    pub fn print(&mut self, answer: &dyn Answer) -> Written {
        answer.write(self)?;
        Ok(self.out.flush()?)
    }

    /// Prints the last answer of a successful command.
    pub fn finish(mut self, answer: &dyn Answer) -> Result<Exit, Failure> {
        self.print(answer).map(|()| Exit::Fine)
    }

    /// Prints a line in every format.
    pub fn line(&mut self, line: impl Display) -> Written {
        writeln!(self.out, "{line}")?;
        Ok(self.out.flush()?)
    }

    /// Writes a line that need not be text.
    fn bytes(&mut self, parts: &[&[u8]]) -> Written {
        parts.iter().try_for_each(|part| self.out.write_all(part))?;
        Ok(self.out.write_all(b"\n")?)
    }

    fn fields(&mut self, fields: Fields) -> Written {
        Ok(self.out.write_all(fields.finish().as_bytes())?)
    }

    fn json(&mut self, object: Object) -> Written {
        self.line(object.finish())
    }

    /// Writes an answer that has a message but no table. Callers handle the other formats first, so
    /// this is left with protobuf, and with a table, which it refuses.
    fn message(&mut self, message: &impl prost::Message) -> Written {
        match self.format {
            Format::Protobuf => Ok(self.out.write_all(&message.encode_to_vec())?),
            _ => Err(Failure::unsupported_format("table")),
        }
    }

    /// Writes an answer that has a table but no message. Callers handle JSON and fields first, so
    /// the format that it refuses is protobuf.
    fn table(&mut self, table: &Table) -> Written {
        match self.format {
            Format::Simple => Ok(table.write_simple(&mut self.out)?),
            Format::Table => Ok(table.write(&mut self.out)?),
            _ => Err(Failure::unsupported_format("protobuf")),
        }
    }
}

/// An answer that consists of a header only.
#[derive(Debug)]
pub struct Changed {
    pub header: Option<ResponseHeader>,
    /// The line of the simple format.
    pub text: String,
}

impl Answer for Changed {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => out.line(&self.text),
            Format::Fields => out.fields(Fields::new().header(self.header)),
            Format::Json => out.json(Object::with_header(self.header)),
            // All such messages have the same encoding.
            _ => out.message(&AuthUserAddResponse { header: self.header }),
        }
    }
}

//! Prints a list of changes while it is being read, so that its length costs no memory.
//!
//! The JSON is one document with a change in each line. It is closed only at the end, so a list
//! that a failure has cut off is invalid.

use std::io::{self, BufWriter, StdoutLock, Write as _};

use serde_json::{Value, json};
use synod_cli_support::Failure;
use synod_client::escape::escape;
use synod_storage::mvcc::KeyValue;

const OPENING: &str = "{\"changes\":[";

/// What has happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Created,
    Changed,
    Deleted,
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Kind::Created => "created",
            Kind::Changed => "changed",
            Kind::Deleted => "deleted",
        }
    }
}

/// One change, which can be printed as text or as JSON.
pub trait Entry {
    fn text(&self) -> String;
    fn json(&self) -> Value;
}

pub struct Listing {
    out: BufWriter<StdoutLock<'static>>,
    is_json: bool,
    /// The most changes to print; 0 means all.
    limit: usize,
    count: usize,
    is_cut: bool,
}

impl Listing {
    pub fn new(is_json: bool, limit: usize) -> Listing {
        Listing { out: BufWriter::new(io::stdout().lock()), is_json, limit, count: 0, is_cut: false }
    }

    /// The number of printed changes.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Whether the limit has left out a change.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Prints a change, unless the limit is reached.
    pub fn add(&mut self, entry: &impl Entry) -> Result<(), Failure> {
        if self.limit > 0 && self.count == self.limit {
            self.is_cut = true;
            return Ok(());
        }
        if self.is_json {
            let before = if self.count == 0 { OPENING } else { "," };
            write!(self.out, "{before}\n{}", entry.json())?;
        } else {
            writeln!(self.out, "{}", entry.text())?;
        }
        self.count += 1;
        Ok(())
    }

    /// Shows what has been added, before a wait or a note.
    pub fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.out.flush()?)
    }

    /// Ends the list. The JSON also gets the fields of the object `summary`.
    pub fn finish(&mut self, summary: &Value) -> Result<(), Failure> {
        if self.is_json {
            let before = if self.count == 0 { OPENING } else { "\n" };
            write!(self.out, "{before}],\"more\":{}", self.is_cut)?;
            for (name, value) in summary.as_object().expect("a summary is an object") {
                write!(self.out, ",\"{name}\":{value}")?;
            }
            writeln!(self.out, "}}")?;
        }
        self.flush()
    }
}

/// The JSON for a version, without its key. The lease is in hexadecimal, as commands take it.
pub fn version_json(version: &KeyValue, has_value: bool) -> Value {
    let mut object = json!({
        "create_revision": version.create_revision,
        "mod_revision": version.mod_revision,
        "version": version.version,
        "lease": (version.lease != 0).then(|| format!("{:x}", version.lease)),
    });
    if has_value {
        object["value"] = escape(&version.value).into();
    }
    object
}

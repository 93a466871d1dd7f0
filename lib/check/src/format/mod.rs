//! Reads histories from files: Synod's own, Jepsen's, etcd's, and those of other checkers.
//!
//! [`read`] accepts all of them and recognizes the notation by the beginning of the text:
//!
//! | it begins with | it is |
//! |---|---|
//! | a JSON object with `synod_history` | our own notation ([`lines`]; `docs/build/histories.md`) |
//! | `{`, `[`, `(` or `;` | a Jepsen history in EDN: maps in a vector, in a list, or one after the other; with `:key`, one of the key-value logs that Porcupine is tested with |
//! | a JSON object with a `type`, or an array of such | a Jepsen history in JSON, with the members that the maps of EDN have |
//! | brackets and `:append`, `:r`, `"r"` or the like | transactions that committed, and nothing else: an example |
//! | JSON with an etcd request as `Input` | a file of etcd's robustness tests ([`EtcdReport`]) |
//! | `w(1,2,0,3)`, `w 0 1`, `[x:=1]`, or JSON with `events` | a file of an isolation checker |
//! | a row of column names | a table in CSV |
//! | words | a log of Jepsen's, or its `history.txt`, with one operation on a line |
//!
//! # How it works
//! The source is read once, and the log keeps only the values. Every notation yields the same
//! records. Maps, which have many variants, are first examined together for the meaning of
//! their members (`members`, `values`) and for the order of events (`event_order`). Then records
//! are paired to the operations of a [`Log`] (`builder`). The meaning of the operations is decided
//! later, when the kind of object is known ([`objects`]). Maps that leave nothing to examine are
//! paired as they are read (`regular`).
//!
//! # What is promised
//! The input is not trusted. For any bytes, the result is a log or an error with the line, the
//! column, what was expected and what was found. The size of the file and of each record, the depth
//! of nesting and the number of operations are bounded. Lines that are not operations are skipped
//! without a remark only in logs, which contain other messages too, and where they are comments.
//!
//! # What is left out
//! Compressed files, and Jepsen's binary `test.jepsen`.

mod builder;
mod csv;
mod cursor;
mod datum;
mod disturbances;
mod edn;
mod encoding;
mod entry;
mod error;
mod event_order;
mod header;
mod interner;
mod isolation;
mod jepsen;
pub(crate) mod json;
mod line_count;
pub mod lines;
mod log;
mod maps;
mod members;
pub mod objects;
mod record;
mod regular;
mod robustness;
mod row;
mod sessions;
mod simultaneous;
mod timestamp;
mod values;

use std::fmt;
use std::io::{BufRead, Read};

pub use datum::Datum;
pub use error::{Fault, Place, ReadError};
pub use header::{Header, Object};
pub use lines::Writer;
pub use log::{Disturbance, End, Ending, HISTORY_BYTES_MAX, Log, OPERATIONS_MAX, Operation, Other};

pub use record::{Kind, Record, What};
pub use robustness::EtcdReport;

use builder::Builder;
use cursor::Cursor;
use entry::Entry;
use event_order::EventOrder;
use members::{Members, Role};
use regular::Regular;

/// The notation of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Our own JSON lines.
    Lines,
    /// Maps of EDN.
    Edn,
    /// The same maps as objects of JSON.
    Json,
    /// Lines of a log.
    JepsenLog,
    /// The same lines with nothing in front, `history.txt`.
    JepsenText,
}

impl Format {
    /// How an operation begins in this notation, as an example.
    pub(crate) fn operation(self) -> &'static str {
        match self {
            Self::Lines => r#"`{"t":0,"client":1,"type":"invoke","f":"read"}` and what follows it"#,
            Self::Edn => "`{:process 0, :type :invoke, :f :read, :value nil}` and what follows it",
            Self::Json => r#"`{"process":0,"type":"invoke","f":"read","value":null}` and what follows it"#,
            Self::JepsenLog => "`jepsen.util - 0 :invoke :read nil` and what follows it",
            Self::JepsenText => "`0 :invoke :read nil` and what follows it",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lines => "JSON lines",
            Self::Edn => "EDN",
            Self::Json => "Jepsen's JSON",
            Self::JepsenLog => "a log of Jepsen's",
            Self::JepsenText => "Jepsen's text",
        })
    }
}

/// How much of a text is examined to recognize its notation, in bytes.
const LOOKED_AT_BYTES: usize = 64 << 10;

/// Reads a history. `progress` is called now and then with the number of operations read so far.
///
/// # Errors
/// The text is not a history, or cannot be read.
pub fn read(mut source: impl BufRead, mut progress: impl FnMut(usize)) -> Result<Log, ReadError> {
    read_any(&mut source, &mut progress)
}

/// The reader is compiled once, for any source.
fn read_any(source: &mut dyn Read, progress: &mut dyn FnMut(usize)) -> Result<Log, ReadError> {
    let mut cursor = Cursor::new(encoding::in_utf_8(source).map_err(ReadError::Source)?);
    let mut count = 0;
    let mut read_one = move || {
        count += 1;
        if count % PROGRESS_EACH == 0 {
            progress(count / 2);
        }
    };
    let format = match recognize(&mut cursor)? {
        Notation::Records(format) => format,
        Notation::Robustness => return robustness::read(cursor, &mut read_one),
        Notation::Sessions(dialect) => return isolation::read(cursor, dialect),
        Notation::Table(layout) => return csv::read(cursor, layout, &mut read_one),
    };
    let mut builder = Builder::default();
    match format {
        Format::Lines => {
            let (header, mut events) = (lines::read_header(&mut cursor)?, lines::Events::default());
            while let Some(record) = events.read(&mut cursor)? {
                read_one();
                let time = record.time;
                builder.take(Entry::from(record), time)?;
            }
            let contradiction = builder.contradiction();
            let mut log = builder.finish(format, header)?;
            log.remarks.extend(contradiction.map(builder::times_do_not_count));
            Ok(log)
        }
        Format::Edn | Format::Json => read_maps(cursor, format, &mut read_one),
        Format::JepsenLog | Format::JepsenText => {
            let (mut line, mut lines) = (Vec::new(), jepsen::Lines::new(format == Format::JepsenText));
            while let Some(number) = cursor.line(&mut line)? {
                jepsen::without_colours(&mut line);
                if let Some(entry) = lines.read(&line, number)? {
                    read_one();
                    builder.take(entry, None)?;
                }
            }
            let mut log = builder.finish(format, Header::default())?;
            log.remarks.extend(lines.remark());
            Ok(log)
        }
    }
}

/// Reads maps of EDN or objects of JSON. Calls `count` for each record.
fn read_maps(mut cursor: Cursor<'_>, format: Format, count: &mut dyn FnMut()) -> Result<Log, ReadError> {
    let (is_json, mut regular, mut counted) = (format == Format::Json, Regular::default(), 0);
    cursor.keep_all();
    let mut pair = |entry| {
        count();
        counted += 1;
        regular.take(entry).is_some()
    };
    let is_regular = maps::read(&mut cursor, is_json, &mut pair)?;
    if let Some(log) = is_regular.then_some(regular).and_then(|regular| regular.finish(format)) {
        return Ok(log);
    }
    cursor.rewind();
    let mut entries = Vec::new();
    let is_whole = maps::read(&mut cursor, is_json, &mut |entry| {
        if entries.len() >= counted {
            count();
        }
        entries.try_reserve(1).map(|()| entries.push(entry)).is_ok()
    })?;
    if !is_whole {
        return Err(Fault::no_memory(cursor.place()).into());
    }
    drop(cursor);
    Ok(of_maps(format, entries)?)
}

/// The log of records whose values and order are still as they were written.
fn of_maps(format: Format, mut entries: Vec<Entry>) -> Result<Log, Fault> {
    let remarks = values::settle(&mut entries);
    let mut log = EventOrder::new(format, entries)?.finish()?;
    log.remarks.extend(remarks);
    Ok(log)
}

/// The reader that a text needs.
enum Notation {
    Records(Format),
    Robustness,
    Sessions(isolation::Dialect),
    Table(csv::Layout),
}

/// The number of records between two reports of progress.
const PROGRESS_EACH: usize = 20_000;

/// Recognizes the notation of a text by its beginning.
fn recognize(cursor: &mut Cursor<'_>) -> Result<Notation, ReadError> {
    let mut ahead = cursor.ahead(LOOKED_AT_BYTES)?.to_vec();
    jepsen::without_colours(&mut ahead);
    let ahead = ahead.as_slice();
    let trimmed = ahead.trim_ascii_start();
    let foreign = (robustness::is_its_file(trimmed).then_some(Notation::Robustness))
        .or_else(|| isolation::Dialect::of(trimmed).map(Notation::Sessions))
        .or_else(|| csv::Layout::of(ahead).map(Notation::Table));
    foreign.map_or_else(|| Ok(Notation::Records(format_of(ahead)?)), Ok)
}

/// Recognizes Synod's and Jepsen's notations.
fn format_of(ahead: &[u8]) -> Result<Format, Fault> {
    let (trimmed, start) = (ahead.trim_ascii_start(), Place { line: 1, column: 1 });
    let in_array = trimmed.strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
    let in_brace = in_array.unwrap_or(trimmed).strip_prefix(b"{").map(<[u8]>::trim_ascii_start);
    if in_brace.is_some_and(is_json_member) || is_json_transaction(trimmed) {
        return Ok(json(trimmed));
    }
    if jepsen::has_operation_lines(ahead) {
        return Ok(if jepsen::is_bare(ahead) { Format::JepsenText } else { Format::JepsenLog });
    }
    if matches!(trimmed, [b'{' | b'[' | b'(' | b';' | b'#', ..]) {
        return Ok(Format::Edn);
    }
    if jepsen::is_its_log(ahead) {
        return Ok(Format::JepsenLog);
    }
    if ahead.starts_with(GZIP) {
        let expected = "a text; unpack it first: zcat FILE | synod check -";
        return Err(Fault::new(start, expected, "a file packed by gzip"));
    }
    let expected = "a history: JSON lines with a header, Jepsen's EDN or JSON, a log of Jepsen's, a CSV whose first row \
         names its columns (process, type, f, value), or a file of etcd's robustness tests, Plume, AWDIT or dbcop";
    let first_line = trimmed.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let found = match trimmed {
        [] => "an empty file".to_owned(),
        _ => format!("`{}`", cursor::shown(first_line)),
    };
    Err(Fault::new(start, expected, found))
}

/// Whether what follows a brace is JSON: nothing, or a name with a colon. (A map of EDN may have
/// texts for keys.)
fn is_json_member(inner: &[u8]) -> bool {
    let Some(name) = inner.strip_prefix(b"\"") else { return inner.starts_with(b"}") };
    after_quote(name).is_none_or(|after| after.is_empty() || after.starts_with(b":"))
}

/// Whether a text begins with brackets, a name and a comma, as bare transactions in JSON do. (In
/// EDN a comma is a blank.)
fn is_json_transaction(trimmed: &[u8]) -> bool {
    let is_blank_or_bracket = |byte: &u8| *byte == b'[' || byte.is_ascii_whitespace();
    let inner = trimmed.iter().position(|byte| !is_blank_or_bracket(byte)).map(|at| &trimmed[at..]);
    let Some(name) = inner.and_then(|inner| inner.strip_prefix(b"\"")) else { return false };
    trimmed.starts_with(b"[") && after_quote(name).is_some_and(|after| after.starts_with(b","))
}

/// The text after the next quote, without the blanks in front.
fn after_quote(text: &[u8]) -> Option<&[u8]> {
    Some(text[jepsen::find(text, b"\"")? + 1..].trim_ascii_start())
}

/// The first bytes of gzip files.
const GZIP: &[u8] = b"\x1f\x8b";

/// Detects the JSON notation of a text. Ours names its version on the first line. An object that is
/// not an operation either is ours without its header.
fn json(trimmed: &[u8]) -> Format {
    let first_line = trimmed.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let is_header = jepsen::find(first_line, b"\"synod_history\"").is_some();
    let is_operation = || {
        let first = json::read(&mut Cursor::over(trimmed), json::Layout::Free);
        first.map_or(true, |first| {
            Members::of(&first).first(&[Role::Type, Role::Function, Role::Process]).is_some()
        })
    };
    if trimmed.starts_with(b"{") && (is_header || !is_operation()) { Format::Lines } else { Format::Json }
}

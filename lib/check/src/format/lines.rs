//! Synod's own notation: JSON lines with one event each, after a header that names the version.
//!
//! `docs/build/histories.md` describes it. Readers skip unknown members, so new ones can be added.

use std::io::{self, Write};
use std::time::Duration;

use super::cursor::Cursor;
use super::datum::Datum;
use super::error::{Fault, Place, ReadError};
pub use super::header::Header;
use super::interner::Interner;
use super::json::{self, Json, Layout, Quoted};
use super::log::{Ending, Log};
use super::record::{Kind, Record, What};
use super::row::Row;

/// The version that is written. It is raised when a reader of the old version would misread the new
/// one.
pub const HISTORY_VERSION: i64 = 1;

/// Reads the first line.
pub(super) fn read_header(cursor: &mut Cursor<'_>) -> Result<Header, ReadError> {
    let (place, line) = (cursor.place(), read_line(cursor)?);
    let Some(version) = line.get("synod_history") else {
        let expected = format!(
            "a header, {{\"synod_history\":{HISTORY_VERSION}}}, on the first line of JSON, or a \"process\" in each \
                 object, as Jepsen writes them"
        );
        return Err(Fault::new(place, expected, "another object").into());
    };
    if *version != Datum::Integer(HISTORY_VERSION) {
        let found = format!("version {version}");
        return Err(Fault::new(place, format!("version {HISTORY_VERSION} of the notation"), found).into());
    }
    let parse = |name: &Datum| {
        let object = name.as_name().unwrap_or_default().parse();
        object.map_err(|expected: String| Fault::new(place, expected, format!("\"spec\" {name}")))
    };
    let object = line.get("spec").filter(|name| !name.is_nil()).map(parse).transpose()?;
    let source = line.get("source").and_then(Datum::as_name).map(str::to_owned);
    Ok(Header { object, initial: line.get("initial").cloned(), source })
}

/// Reads the events after the header.
#[derive(Debug, Default)]
pub(super) struct Events {
    row: Row,
    functions: Interner,
}

impl Events {
    /// The next event.
    pub fn read(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Record>, ReadError> {
        let Some(first) = Layout::Free.skip(cursor)? else { return Ok(None) };
        let place = cursor.place();
        if first != b'{' {
            let found = format!("`{}`", read_line(cursor)?);
            return Err(Fault::new(place, "an object, {\"t\":…,\"type\":…}", found).into());
        }
        json::read_row(cursor, Layout::Line, &mut self.row)?;
        end_line(cursor)?;
        Ok(Some(record(&self.row, place, &mut self.functions)?))
    }
}

/// A value that fills its line.
fn read_line(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let line = json::read(cursor, Layout::Line)?;
    end_line(cursor).map(|()| line)
}

fn end_line(cursor: &mut Cursor<'_>) -> Result<(), ReadError> {
    match Layout::Line.skip(cursor)? {
        None | Some(b'\n') => Ok(()),
        Some(_) => Err(cursor.unexpected("the end of the line after the object")),
    }
}

fn record(line: &Row, place: Place, functions: &mut Interner) -> Result<Record, Fault> {
    // Nearly every line has these members, so they are collected in one pass.
    let [mut t, mut client, mut kind, mut f, mut key, mut value, mut error] = [None; 7];
    for (name, datum) in line.members() {
        let slot = match name.datum.as_name() {
            Some("t") => &mut t,
            Some("client") => &mut client,
            Some("type") => &mut kind,
            Some("f") => &mut f,
            Some("key") => &mut key,
            Some("value") => &mut value,
            Some("error") => &mut error,
            _ => continue,
        };
        slot.get_or_insert(datum);
    }
    let bad = |expected: &str, found: Option<&Datum>| {
        Fault::new(place, expected, found.map_or_else(|| "none".to_owned(), |found| format!("`{found}`")))
    };
    let unsigned = |found: Option<&Datum>, expected| {
        found.and_then(Datum::as_unsigned).ok_or_else(|| bad(expected, found))
    };
    let id = || {
        let id = line.get("id");
        id.and_then(Datum::as_integer).ok_or_else(|| bad("the number \"id\" of the fault", id))
    };
    let time = Duration::from_nanos(unsigned(t, "a time \"t\" in nanoseconds")?);
    let what = match kind.and_then(Datum::as_name) {
        Some("fault") => What::Fault {
            id: id()?,
            what: line.get("what").and_then(Datum::as_name).unwrap_or("a fault").to_owned(),
        },
        Some("fault end") => What::FaultEnd { id: id()? },
        other => {
            let expected = "a \"type\": invoke, ok, fail, info, fault or fault end";
            let kind = other.and_then(Kind::named).ok_or_else(|| bad(expected, kind))?;
            let process = Datum::Integer(unsigned(client, "the number of the \"client\"")? as i64);
            let function = f.and_then(Datum::as_name).or((kind != Kind::Invoke).then_some(""));
            let function =
                functions.text(function.ok_or_else(|| bad("the name of the operation in \"f\"", f))?);
            let (key, value) = (key.cloned(), value.cloned().unwrap_or_default());
            let error = error.filter(|error| !error.is_nil()).cloned();
            What::Client { process, kind, function, key, value, error }
        }
    };
    Ok(Record { place, time: Some(time), what })
}

/// Writes a history event by event, as a run goes on.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    /// The line that is being written. It goes out in one piece.
    line: Vec<u8>,
    faults: i64,
}

impl<W: Write> Writer<W> {
    /// Writes the header.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn new(out: W, header: &Header) -> io::Result<Self> {
        let mut writer = Self { out, line: Vec::new(), faults: 0 };
        write!(writer.line, "{{\"synod_history\":{HISTORY_VERSION}")?;
        writer.member("spec", header.object.map(|object| Quoted(object.name())))?;
        writer.member("initial", header.initial.as_ref().map(Json))?;
        writer.member("source", header.source.as_deref().map(Quoted))?;
        writer.end_line()?;
        Ok(writer)
    }

    /// Writes one end of an operation. Nil values and missing keys are left out.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn event(
        &mut self,
        at: Duration,
        client: u64,
        kind: Kind,
        function: &str,
        key: Option<&Datum>,
        value: &Datum,
    ) -> io::Result<()> {
        write!(self.line, "{{\"t\":{},\"client\":{client},\"type\":\"{}\"", at.as_nanos(), kind.name())?;
        self.member("f", (!function.is_empty()).then_some(Quoted(function)))?;
        self.member("key", key.map(Json))?;
        self.member("value", (!value.is_nil()).then_some(Json(value)))?;
        self.end_line()
    }

    /// Writes the start of a disturbance, and returns the number with which its end is to be
    /// written.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn fault(&mut self, at: Duration, what: &str) -> io::Result<i64> {
        self.faults += 1;
        write!(self.line, "{{\"t\":{},\"type\":\"fault\",\"id\":{}", at.as_nanos(), self.faults)?;
        self.member("what", Some(Quoted(what)))?;
        self.end_line()?;
        Ok(self.faults)
    }

    /// Writes the end of a disturbance.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn fault_end(&mut self, at: Duration, id: i64) -> io::Result<()> {
        writeln!(self.out, "{{\"t\":{},\"type\":\"fault end\",\"id\":{id}}}", at.as_nanos())
    }

    /// Flushes the output and returns it.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn finish(mut self) -> io::Result<W> {
        self.out.flush()?;
        Ok(self.out)
    }

    fn member(&mut self, name: &str, value: Option<impl std::fmt::Display>) -> io::Result<()> {
        value.map_or(Ok(()), |value| write!(self.line, ",\"{name}\":{value}"))
    }

    fn end_line(&mut self) -> io::Result<()> {
        self.line.extend_from_slice(b"}\n");
        self.out.write_all(self.line.drain(..).as_slice())
    }
}

/// Writes a whole log in our notation, whatever it was read from.
///
/// # Errors
/// The output cannot be written.
pub fn write<W: Write>(log: &Log, out: W) -> io::Result<W> {
    let mut writer = Writer::new(out, &log.header)?;
    let mut faults = log.faults.iter().peekable();
    let mut ends: Vec<(Duration, i64)> = Vec::new();
    for end in log.ends() {
        while let Some(fault) = faults.next_if(|fault| fault.from <= end.at) {
            let id = writer.fault(fault.from, &fault.what)?;
            ends.extend(fault.to.map(|to| (to, id)));
        }
        ends.sort_unstable();
        while ends.first().is_some_and(|(to, _)| *to <= end.at) {
            let (to, id) = ends.remove(0);
            writer.fault_end(to, id)?;
        }
        let operation = &log.operations[end.operation];
        let (kind, value) = match (&operation.ending, end.is_invocation) {
            (_, true) => (Kind::Invoke, &operation.argument),
            (Ending::Returned { value, .. }, false) => (Kind::Ok, value),
            (Ending::Failed { .. }, false) => (Kind::Fail, &Datum::Nil),
            (Ending::Unknown { .. }, false) => (Kind::Info, &Datum::Nil),
        };
        let (key, function) =
            if end.is_invocation { (operation.key.as_ref(), &*operation.function) } else { (None, "") };
        writer.event(end.at, operation.client.0, kind, function, key, value)?;
    }
    for (to, id) in ends {
        writer.fault_end(to, id)?;
    }
    writer.finish()
}

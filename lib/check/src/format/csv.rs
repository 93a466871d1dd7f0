//! Reads tables in CSV, as programs and spreadsheets save them.
//!
//! One row names the columns, with the names that members of JSON have
//! ([`members`](super::members)). Each further row is one end of an operation, or a whole operation
//! with both its times. If a column names a transaction, each row is one read or write of that
//! transaction instead.
//!
//! The separator is a comma, a semicolon, a tab or a bar. Empty rows and repeated rows of names are
//! skipped. So are, with a remark, title lines above the names and comments. A comment begins with
//! `#` or a backquote, but so do some keys and a spreadsheet's `#N/A`. So such a line is a row if
//! it has a cell for each column.

use super::cursor::{Cursor, shown};
use super::datum::Datum;
use super::error::{Fault, Place, ReadError};
use super::isolation::{Access, Sessions, is_write};
use super::line_count::LineCount;
use super::log::Log;
use super::maps::Records;
use super::members::{End, Role, end_named, meaning, named, plain};
use super::record::Kind;
use super::row::Row;
use super::timestamp::Timestamp;
use super::{Format, edn, json, of_maps};

const NOTATION: &str = "CSV";
/// The names of the columns are among this many lines.
const TITLE_LINES_MAX: usize = 20;
/// The most cells in a row, as in spreadsheets.
const CELLS_MAX: usize = 16_384;
/// A spreadsheet writes this for a value that it does not have.
const NOT_AVAILABLE: &str = "#N/A";

/// How a table is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    separator: u8,
    /// The number of lines above the names of the columns.
    title_lines: usize,
}

impl Layout {
    /// Recognizes a table by its row of names.
    pub fn of(ahead: &[u8]) -> Option<Self> {
        let lines = ahead.split(|byte| *byte == b'\n').take(TITLE_LINES_MAX);
        // A bracket at the beginning of a line belongs to EDN or JSON, which may have comments
        // above.
        let is_nested = |line: &[u8]| matches!(line.trim_ascii_start(), [b'{' | b'[' | b'(', ..]);
        if lines.clone().any(is_nested) {
            return None;
        }
        lines.enumerate().find_map(|(title_lines, line)| {
            let line = line.split(|byte| *byte == b'\r').next().unwrap_or_default();
            let is_header = |separator: &u8| {
                let names = line.split(|byte| byte == separator).map(String::from_utf8_lossy);
                let roles: Vec<Role> =
                    names.filter_map(|name| Some(meaning(column_name(&name))?.0)).collect();
                roles.len() >= 3 && roles.iter().any(|role| matches!(role, Role::Function | Role::Type))
            };
            Some(Self { separator: b",;\t|".iter().copied().find(is_header)?, title_lines })
        })
    }
}

/// The name of a column without a unit such as `(ms)`.
fn column_name(cell: &str) -> &str {
    cell.split(['(', '[']).next().unwrap_or_default().trim()
}

/// A column of the table.
struct Column {
    name: Datum,
    role: Option<Role>,
}

fn has(columns: &[Column], role: Role) -> bool {
    columns.iter().any(|column| column.role == Some(role))
}

/// The text of a cell, without quotes and without blanks around it.
struct Cell {
    place: Place,
    text: String,
}

/// Reads a whole table. Calls `count` for each row.
pub(super) fn read(
    mut cursor: Cursor<'_>,
    layout: Layout,
    count: &mut dyn FnMut(),
) -> Result<Log, ReadError> {
    let (mut title, mut skipped, mut marked) = (Vec::new(), LineCount::default(), LineCount::default());
    for _ in 0..layout.title_lines {
        let number = cursor.line(&mut title)?.unwrap_or_default();
        if title.iter().any(u8::is_ascii_alphanumeric) && !title.starts_with(b"sep=") {
            skipped.add(number);
        }
    }
    let header = cells(&mut cursor, layout.separator)?;
    let column = |cell: &Cell| {
        let name = column_name(&cell.text);
        Column { name: Datum::text(name), role: meaning(name).map(|(role, _)| role) }
    };
    let columns: Vec<Column> = header.iter().map(column).collect();
    let is_transaction = |cell: &Cell| {
        matches!(&*plain(&cell.text), "txn" | "txnid" | "tx" | "txid" | "transaction" | "transactionid")
    };
    let transaction = header.iter().position(is_transaction);
    let is_whole = transaction.is_none() && !has(&columns, Role::Type);
    if is_whole && !(has(&columns, Role::Begin) && has(&columns, Role::End)) {
        let expected =
            "a column `type` (invoke, ok, fail or info), the columns `start` and `end`, or a column `txn`";
        return Err(Fault::new(header[0].place, expected, "none of them").into());
    }
    let (mut row, mut records, mut sessions) = (Row::default(), Records::default(), Sessions::default());
    let width = header.iter().rposition(|cell| !cell.text.is_empty()).map_or(0, |last| last + 1);
    while let Some(first) = cursor.peek()? {
        let (line, is_marked) = (cursor.place().line, matches!(first, b'#' | b'`'));
        if is_marked && skip_comment(&mut cursor, layout.separator, width)? {
            skipped.add(line);
            continue;
        }
        let cells = cells(&mut cursor, layout.separator)?;
        let is_header = cells.iter().map(|cell| &cell.text).eq(header.iter().map(|cell| &cell.text));
        if is_header || cells.iter().all(|cell| cell.text.is_empty()) {
            continue;
        }
        if is_marked {
            marked.add(line);
        }
        fill(&mut row, &columns, &cells, layout.separator)?;
        match transaction {
            Some(index) => access(&row, cells.get(index), cells[0].place, &mut sessions)?,
            None => records.take(&row, cells[0].place)?,
        }
        count();
    }
    let remarks = [
        skipped.remark("is skipped as a title or a comment", "are skipped as titles or comments"),
        marked.remark(
            "begins like a comment, but counts as a row, since it has all columns",
            "begin like comments, but count as rows, since they have all columns",
        ),
    ];
    if transaction.is_some() {
        let mut log = sessions.finish(Format::Json, NOTATION)?;
        if [Role::Time, Role::Begin, Role::End].into_iter().any(|role| has(&columns, role)) {
            log.remarks.push("The times of single reads and writes are not used.".to_owned());
        }
        log.remarks.extend(remarks.into_iter().flatten());
        return Ok(log);
    }
    if records.entries.is_empty() {
        return Err(cursor.unexpected("rows of operations below the names of the columns"));
    }
    let mut log = of_maps(Format::Json, records.entries)?;
    log.origin.notation = Some(NOTATION);
    log.remarks.extend(remarks.into_iter().flatten());
    Ok(log)
}

/// Consumes the next line unless it has `width` cells; returns whether it did.
fn skip_comment(cursor: &mut Cursor<'_>, separator: u8, width: usize) -> Result<bool, ReadError> {
    let length = cursor.run(|byte| byte != b'\n' && byte != b'\r')?;
    let is_comment = cursor.buffered()[..length].split(|byte| *byte == separator).count() < width;
    cursor.advance(if is_comment { length } else { 0 });
    Ok(is_comment)
}

/// Reads the cells of one row, and the end of its line.
fn cells(cursor: &mut Cursor<'_>, separator: u8) -> Result<Vec<Cell>, ReadError> {
    let is_blank = |byte| byte == b' ' || byte == b'\t' && separator != b'\t';
    let is_end = |byte| byte == separator || byte == b'\n' || byte == b'\r';
    let mut cells = Vec::new();
    loop {
        cursor.skip(is_blank)?;
        let (place, mut bytes) = (cursor.place(), Vec::new());
        if cells.len() == CELLS_MAX {
            return Err(Fault::new(place, format!("at most {CELLS_MAX} cells in a row"), "one more").into());
        }
        let mut take = |cursor: &mut Cursor<'_>, length| {
            bytes.extend_from_slice(&cursor.buffered()[..length]);
            cursor.advance(length);
        };
        if cursor.eat(|byte| byte == b'"')? {
            loop {
                let length = cursor.run(|byte| byte != b'"')?;
                take(cursor, length);
                if cursor.bump()?.is_none() {
                    return Err(Fault::new(place, "a cell with a closing quote", "none").into());
                }
                // Two quotes stand for one.
                if cursor.peek()? != Some(b'"') {
                    break;
                }
                take(cursor, 1);
            }
            if cursor.skip(is_blank)?.is_some_and(|byte| !is_end(byte)) {
                return Err(cursor.unexpected("the end of the cell after its closing quote"));
            }
        } else {
            let length = cursor.run(|byte| !is_end(byte))?;
            take(cursor, length);
        }
        // Spreadsheets on Windows save one byte for each character.
        let text = String::from_utf8(bytes)
            .unwrap_or_else(|it| it.as_bytes().iter().map(|&it| char::from(it)).collect());
        cells.push(Cell { place, text: text.trim().to_owned() });
        match cursor.bump()? {
            Some(byte) if byte == separator => {}
            Some(b'\r') => return cursor.eat(|byte| byte == b'\n').map(|_| cells),
            _ => return Ok(cells),
        }
    }
}

/// Turns the cells of a row into members.
fn fill(row: &mut Row, columns: &[Column], cells: &[Cell], separator: u8) -> Result<(), Fault> {
    if let Some(extra) = cells.iter().skip(columns.len()).find(|cell| !cell.text.is_empty()) {
        let expected = format!(
            "{} cells, one for each column (a cell that contains `{}` needs quotes)",
            columns.len(),
            char::from(separator).escape_default()
        );
        return Err(Fault::new(extra.place, expected, format!("`{}`", shown(extra.text.as_bytes()))));
    }
    row.clear();
    for (index, Column { name, role }) in columns.iter().enumerate() {
        let value = match (cells.get(index).filter(|cell| !cell.text.is_empty()), role) {
            (Some(cell), Some(Role::Time | Role::Begin | Role::End)) => time(cell, separator)?,
            // Such rows need not be of one client.
            (Some(cell), Some(Role::Process)) if cell.text == NOT_AVAILABLE => continue,
            (Some(cell), _) => value(&cell.text),
            // An empty cell is a read of nothing, or an operation without a response.
            (None, Some(Role::End | Role::Value | Role::Expected)) => Datum::Nil,
            (None, Some(Role::Answer)) if !has(columns, Role::Value) => Datum::Nil,
            (None, Some(Role::Begin | Role::Function))
                if has(columns, Role::End) && !has(columns, Role::Type) =>
            {
                let place = cells.get(index).unwrap_or(&cells[0]).place;
                return Err(Fault::new(place, format!("a value in the column {name}"), "an empty cell"));
            }
            (None, _) => continue,
        };
        let name = row.name(name, |_| None);
        row.push(name, value);
    }
    Ok(())
}

fn value(text: &str) -> Datum {
    let is = |word: &str| text.eq_ignore_ascii_case(word);
    let nested = || {
        let whole = |read: fn(&mut Cursor<'_>) -> Option<Datum>| {
            let mut cursor = Cursor::over(text.as_bytes());
            read(&mut cursor).filter(|_| cursor.buffered().is_empty())
        };
        whole(|cursor| json::read(cursor, json::Layout::Free).ok())
            .or_else(|| whole(|cursor| edn::read(cursor).ok()?))
    };
    let known = match text.as_bytes()[0] {
        b'[' | b'(' | b'{' => nested(),
        b'0'..=b'9' | b'-' | b'+' => json::number(text),
        _ if is("nil") || is("null") => Some(Datum::Nil),
        _ => (is("true") || is("false")).then(|| Datum::Bool(is("true"))),
    };
    known.unwrap_or_else(|| Datum::text(text))
}

/// The time in a cell. Beside another separator than the comma, a comma is a decimal point.
fn time(cell: &Cell, separator: u8) -> Result<Datum, Fault> {
    let bad = |expected| Fault::new(cell.place, expected, format!("`{}`", shown(cell.text.as_bytes())));
    if cell.text.contains("E+1") {
        return Err(bad("a time with all its digits (a spreadsheet rounds long numbers)"));
    }
    let time = if separator == b',' { value(&cell.text) } else { value(&cell.text.replace(',', ".")) };
    if time.is_nil() || Timestamp::read(&time).is_some() {
        return Ok(time);
    }
    Err(bad("a time: a number without separators, or a date such as 2024-05-01T12:00:00.5Z"))
}

/// Adds a row that is one access of a transaction, or its end.
fn access(row: &Row, id: Option<&Cell>, place: Place, sessions: &mut Sessions) -> Result<(), Fault> {
    let members = row.by_role();
    let id = id.filter(|id| !id.text.is_empty()).map(|id| value(&id.text));
    let id = id.ok_or_else(|| Fault::new(place, "the transaction of the row", "an empty cell"))?;
    // Without sessions, each transaction has its own.
    let session = members.get(Role::Process).cloned().unwrap_or_else(|| id.clone());
    let transaction = sessions.transaction(session, id, place);
    let function = members.first(&[Role::Function, Role::Type]).and_then(named).unwrap_or_default();
    let outcome = |word| match end_named(word) {
        Some(End::Known(kind)) if kind != Kind::Invoke => Some(kind),
        _ => (plain(word) == "rollback").then_some(Kind::Fail),
    };
    let status = match members.get(Role::Outcome) {
        Some(Datum::Bool(false)) => Some(Kind::Fail),
        other => other.and_then(named).and_then(outcome),
    };
    // One access that failed is enough for a transaction not to count as committed.
    if let Some(kind) = outcome(function).or(status).filter(|kind| *kind != Kind::Ok) {
        transaction.outcome = kind;
    }
    match (is_write(function), members.get(Role::Key)) {
        (Some(is_write), Some(key)) => {
            let mut values =
                [Role::Value, Role::Answer, Role::Argument].into_iter().filter_map(|role| members.get(role));
            let value = values.find(|value| !value.is_nil()).cloned().unwrap_or_default();
            transaction.accesses.push(Access { is_write, key: key.clone(), value });
        }
        (Some(_), None) => return Err(Fault::new(place, format!("the key of the {function}"), "none")),
        (None, _) if outcome(function).is_some() || matches!(&*plain(function), "begin" | "start") => {}
        (None, _) => {
            let found = format!("`{}`", shown(function.as_bytes()));
            return Err(Fault::new(place, "read, write, begin, commit or abort", found));
        }
    }
    Ok(())
}

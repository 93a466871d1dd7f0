//! A reader and a writer of JSON values.
//!
//! Numbers that are not integers of 64 bits are kept as written. A trailing comma is accepted. If
//! two members have the same name, both are kept, and a lookup finds the first.

use std::fmt::{self, Write as _};

use super::cursor::Cursor;
use super::datum::Datum;
use super::error::ReadError;
use super::row::Row;
use crate::words::joined;

/// Whether a value may span lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// The value is on one line.
    Line,
    /// It may have line breaks between its words.
    Free,
}

impl Layout {
    /// Skips blanks, and returns the next byte.
    #[inline(always)]
    pub fn skip(self, cursor: &mut Cursor<'_>) -> Result<Option<u8>, ReadError> {
        cursor.skip(|byte| {
            byte <= b' ' && (matches!(byte, b' ' | b'\t' | b'\r') || byte == b'\n' && self == Self::Free)
        })
    }
}

/// The next value.
pub(super) fn read(cursor: &mut Cursor<'_>, layout: Layout) -> Result<Datum, ReadError> {
    value(cursor, layout, 0)
}

/// Reads the object that begins at the next byte into a row.
pub(super) fn read_row(cursor: &mut Cursor<'_>, layout: Layout, row: &mut Row) -> Result<(), ReadError> {
    row.clear();
    sequence(cursor, layout, b'}', |cursor| {
        let name = match row.known_name(cursor) {
            Some(name) => name,
            None => row.name(&name(cursor, layout)?, spelling),
        };
        row.push(name, value(cursor, layout, 1)?);
        Ok(())
    })
}

fn spelling(name: &Datum) -> Option<String> {
    Some(format!("{}:", Json(name)))
}

#[inline(always)]
fn value(cursor: &mut Cursor<'_>, layout: Layout, depth: usize) -> Result<Datum, ReadError> {
    match layout.skip(cursor)? {
        Some(b'"') => cursor.string(false).map(Datum::Text),
        Some(b'0'..=b'9') => {
            cursor.integer(is_of_word).map_or_else(|| word(cursor), |it| Ok(Datum::Integer(it)))
        }
        Some(b'-' | b't' | b'f' | b'n') => word(cursor),
        next => nested(cursor, layout, next, depth),
    }
}

/// The object or the array that begins with the `next` byte.
fn nested(
    cursor: &mut Cursor<'_>,
    layout: Layout,
    next: Option<u8>,
    depth: usize,
) -> Result<Datum, ReadError> {
    cursor.check_depth(depth)?;
    let from = cursor.items.len();
    let end = match next {
        Some(b'{') => b'}',
        Some(b'[') => b']',
        _ => return Err(cursor.unexpected("a JSON value")),
    };
    sequence(cursor, layout, end, |cursor| {
        if end == b'}' {
            let name = name(cursor, layout)?;
            cursor.items.push(name);
        } else {
            cursor.integers(b',');
        }
        let item = value(cursor, layout, depth + 1)?;
        cursor.items.push(item);
        Ok(())
    })?;
    Ok(if end == b'}' { cursor.map(from) } else { cursor.list(from) })
}

/// Calls `item` at each item between an opening bracket, which is the next byte, and `end`.
pub(super) fn sequence(
    cursor: &mut Cursor<'_>,
    layout: Layout,
    end: u8,
    mut item: impl FnMut(&mut Cursor<'_>) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    cursor.bump()?;
    while layout.skip(cursor)? != Some(end) {
        item(cursor)?;
        match layout.skip(cursor)? {
            Some(b',') => cursor.advance(1),
            Some(byte) if byte == end => {}
            _ if end == b'}' => return Err(cursor.unexpected("`,` or `}` after a member")),
            _ => return Err(cursor.unexpected("`,` or `]` after a value")),
        }
    }
    cursor.advance(1);
    Ok(())
}

/// The name of a member. The colon after it is consumed too.
pub(super) fn name(cursor: &mut Cursor<'_>, layout: Layout) -> Result<Datum, ReadError> {
    if cursor.peek()? != Some(b'"') {
        return Err(cursor.unexpected("the name of a member, in quotes"));
    }
    let name = Datum::Text(cursor.string(false)?);
    layout.skip(cursor)?;
    if !cursor.eat(|byte| byte == b':')? {
        return Err(cursor.unexpected("`:` after the name of a member"));
    }
    Ok(name)
}

fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.')
}

fn word(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let length = cursor.run(is_of_word)?;
    let value = match &cursor.buffered()[..length] {
        b"null" => Datum::Nil,
        b"true" => Datum::Bool(true),
        b"false" => Datum::Bool(false),
        word => {
            let word = str::from_utf8(word).expect("these bytes are ASCII");
            let number = Some(word).filter(|word| !word.starts_with(['t', 'f', 'n'])).and_then(number);
            number.ok_or_else(|| cursor.fault(cursor.mark(), "a JSON value", &format!("`{word}`")))?
        }
    };
    cursor.advance(length);
    Ok(value)
}

/// The number that a word is. `5.0` is 5.
pub(super) fn number(word: &str) -> Option<Datum> {
    let whole = word.split_once('.').filter(|(_, rest)| rest.bytes().all(|digit| digit == b'0'));
    match whole.map_or(word, |(whole, _)| whole).parse() {
        Ok(number) => Some(Datum::Integer(number)),
        Err(_) => word.parse::<f64>().is_ok().then(|| Datum::word(word)),
    }
}

/// Displays a value as JSON. A keyword or symbol becomes a string, since JSON has none.
pub(super) struct Json<'a>(pub &'a Datum);

impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Datum::Nil => f.write_str("null"),
            Datum::Bool(_) | Datum::Integer(_) => self.0.fmt(f),
            Datum::Word(word) if is_json_number(word) => f.write_str(word),
            Datum::Text(word) | Datum::Word(word) => Quoted(word).fmt(f),
            Datum::List(values) => write!(f, "[{}]", joined(values.iter().map(Json), ",")),
            Datum::Map(entries) => {
                let members = entries.iter().map(|(key, value)| {
                    fmt::from_fn(move |f| match key {
                        Datum::Text(name) | Datum::Word(name) => {
                            write!(f, "{}:{}", Quoted(name), Json(value))
                        }
                        other => write!(f, "{}:{}", Quoted(&other.to_string()), Json(value)),
                    })
                });
                write!(f, "{{{}}}", joined(members, ","))
            }
        }
    }
}

/// Whether the number is valid JSON as it is written: JSON has no leading plus and no bare point.
fn is_json_number(word: &str) -> bool {
    let digits = word.strip_prefix('-').unwrap_or(word);
    digits.starts_with(|first: char| first.is_ascii_digit())
        && !word.ends_with('.')
        && word.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Displays a text as a string of JSON.
pub(crate) struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        self.0.chars().try_for_each(|character| match character {
            '"' | '\\' | '\n' | '\t' | '\r' => character.escape_default().fmt(f),
            ..' ' => write!(f, "\\u{:04x}", u32::from(character)),
            _ => f.write_char(character),
        })?;
        f.write_char('"')
    }
}

//! A reader and a writer of JSON values.
//!
//! Numbers that are not integers of 64 bits are kept as written. A trailing comma is accepted. If
//! two members have the same name, both are kept, and a lookup finds the first.

use std::fmt::{self, Write as _};

use super::cursor::Cursor;
use super::datum::Datum;

use super::error::{Fault, ReadError};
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
    /// Skips blanks.
    pub fn skip(self, cursor: &mut Cursor<'_>) -> Result<(), ReadError> {
        while cursor
            .eat(|byte| matches!(byte, b' ' | b'\t' | b'\r') || byte == b'\n' && self == Self::Free)?
        {
        }
        Ok(())
    }
}

/// The next value.
pub(super) fn read(cursor: &mut Cursor<'_>, layout: Layout) -> Result<Datum, ReadError> {
    value(cursor, layout, 0)
}

fn value(cursor: &mut Cursor<'_>, layout: Layout, depth: usize) -> Result<Datum, ReadError> {
    layout.skip(cursor)?;
    cursor.check_depth(depth)?;
    match cursor.peek()? {
        Some(b'{') => {
            let members = sequence(cursor, layout, "}", "a member", |cursor| member(cursor, layout, depth))?;
            Ok(Datum::Map(members.into()))
        }
        Some(b'[') => sequence(cursor, layout, "]", "a value", |cursor| value(cursor, layout, depth + 1))
            .map(Datum::list),
        Some(b'"') => cursor.string(false).map(Datum::text),
        Some(b'-' | b'0'..=b'9' | b't' | b'f' | b'n') => word(cursor),
        _ => Err(cursor.unexpected("a JSON value")),
    }
}

/// The items between an opening bracket, which is the next byte, and `end`.
fn sequence<T>(
    cursor: &mut Cursor<'_>,
    layout: Layout,
    end: &str,
    what: &str,
    item: impl Fn(&mut Cursor<'_>) -> Result<T, ReadError>,
) -> Result<Vec<T>, ReadError> {
    cursor.bump()?;
    layout.skip(cursor)?;
    let mut items = Vec::new();
    while !cursor.eat_text(end)? {
        items.push(item(cursor)?);
        layout.skip(cursor)?;
        if !cursor.eat_text(",")? && cursor.ahead(1)? != end.as_bytes() {
            return Err(cursor.unexpected(&format!("`,` or `{end}` after {what}")));
        }
        layout.skip(cursor)?;
    }
    Ok(items)
}

fn member(cursor: &mut Cursor<'_>, layout: Layout, depth: usize) -> Result<(Datum, Datum), ReadError> {
    if cursor.peek()? != Some(b'"') {
        return Err(cursor.unexpected("the name of a member, in quotes"));
    }
    let name = Datum::text(cursor.string(false)?);
    layout.skip(cursor)?;
    if !cursor.eat_text(":")? {
        return Err(cursor.unexpected("`:` after the name of a member"));
    }
    Ok((name, value(cursor, layout, depth + 1)?))
}

fn word(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let place = cursor.place();
    let mut bytes = Vec::new();
    cursor
        .take_while(&mut bytes, |byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.'))?;
    let word = String::from_utf8(bytes).expect("these bytes are ASCII");
    match word.as_str() {
        "null" => Ok(Datum::Nil),
        "true" => Ok(Datum::Bool(true)),
        "false" => Ok(Datum::Bool(false)),
        _ if word.starts_with(['t', 'f', 'n']) || word.parse::<f64>().is_err() => {
            Err(Fault::new(place, "a JSON value", format!("`{word}`")).into())
        }
        // `5.0` is 5.
        _ => {
            let whole = word.split_once('.').filter(|(_, rest)| rest.bytes().all(|digit| digit == b'0'));
            let number = whole.map_or(word.as_str(), |(whole, _)| whole).parse();
            Ok(number.map_or_else(|_| Datum::word(&word), Datum::Integer))
        }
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

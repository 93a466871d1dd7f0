//! A reader of EDN, the notation of Clojure's data, which Jepsen uses.
//!
//! It supports nil, booleans, numbers, strings, characters, keywords, symbols, vectors, lists, maps
//! and sets, with comments (`;`, `#_`), and commas as blanks. A tag (`#inst`, `#jepsen.history.Op`)
//! is dropped, and the tagged value is read as it stands. Sets keep the order of their elements,
//! though nothing relies on it.

use super::cursor::Cursor;
use super::datum::Datum;
use super::error::{Fault, ReadError};

/// The next value; `None` at the end of the text.
pub(super) fn read(cursor: &mut Cursor<'_>) -> Result<Option<Datum>, ReadError> {
    skip_blank(cursor)?;
    if cursor.peek()?.is_none() { Ok(None) } else { value(cursor, 0).map(Some) }
}

/// Skips blanks, commas, comments and discarded values.
pub(super) fn skip_blank(cursor: &mut Cursor<'_>) -> Result<(), ReadError> {
    loop {
        while cursor.eat(is_blank)? {}
        if cursor.eat_text(";")? {
            while cursor.eat(|byte| byte != b'\n')? {}
        } else if cursor.eat_text("#_")? {
            value(cursor, 0)?;
        } else {
            return Ok(());
        }
    }
}

fn value(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    skip_blank(cursor)?;
    cursor.check_depth(depth)?;
    match cursor.peek()? {
        Some(b'[') => sequence(cursor, b']', depth).map(Datum::list),
        Some(b'(') => sequence(cursor, b')', depth).map(Datum::list),
        Some(b'{') => map(cursor, depth),
        Some(b'"') => cursor.string(true).map(Datum::text),
        Some(b'#') => dispatch(cursor, depth),
        Some(b'\\') => character(cursor),
        Some(b'\'') => {
            cursor.bump()?;
            value(cursor, depth + 1)
        }
        Some(byte) if is_of_word(byte) => word(cursor),
        _ => Err(cursor.unexpected("a value")),
    }
}

/// The values between an opening bracket, which is the next byte, and `end`.
fn sequence(cursor: &mut Cursor<'_>, end: u8, depth: usize) -> Result<Vec<Datum>, ReadError> {
    let begin = cursor.place();
    cursor.bump()?;
    let mut values = Vec::new();
    loop {
        skip_blank(cursor)?;
        if cursor.eat(|byte| byte == end)? {
            return Ok(values);
        }
        if matches!(cursor.peek()?, None | Some(b']' | b')' | b'}')) {
            let expected = format!("a value, or `{}` for what begins at {begin}", char::from(end));
            return Err(cursor.unexpected(&expected));
        }
        values.push(value(cursor, depth + 1)?);
    }
}

fn map(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    let place = cursor.place();
    let values = sequence(cursor, b'}', depth)?;
    if values.len() % 2 != 0 {
        let found = format!("{} of them", values.len());
        return Err(Fault::new(place, "a map of keys and values, an even number", found).into());
    }
    let mut values = values.into_iter();
    Ok(Datum::Map(
        (0..values.len() / 2).map(|_| values.next().zip(values.next()).unwrap_or_default()).collect(),
    ))
}

/// A set or a tagged value. (Discarded values count as blanks.)
fn dispatch(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    cursor.bump()?;
    match cursor.peek()? {
        Some(b'{') => sequence(cursor, b'}', depth).map(Datum::list),
        Some(b'#') => word(cursor),
        Some(byte) if is_of_word(byte) => {
            word(cursor)?;
            value(cursor, depth + 1)
        }
        _ => Err(cursor.unexpected("a set or a tag after `#`")),
    }
}

fn character(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let place = cursor.place();
    cursor.bump()?;
    let mut name = Vec::new();
    name.extend(cursor.bump()?);
    cursor.take_while(&mut name, is_of_word)?;
    match String::from_utf8(name) {
        Ok(name) if !name.is_empty() => Ok(Datum::text(name)),
        _ => Err(Fault::new(place, "a character after `\\`", "none").into()),
    }
}

/// A number, a keyword, a symbol, or one of `nil`, `true` and `false`.
fn word(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let place = cursor.place();
    let mut bytes = Vec::new();
    cursor.take_while(&mut bytes, is_of_word)?;
    let Ok(word) = String::from_utf8(bytes) else {
        return Err(Fault::new(place, "a word in UTF-8", "other bytes").into());
    };
    Ok(match word.as_str() {
        "nil" => Datum::Nil,
        "true" => Datum::Bool(true),
        "false" => Datum::Bool(false),
        _ => number(&word).unwrap_or_else(|| Datum::word(word)),
    })
}

/// Integers may have the suffix of big integers (`5N`), which does not change them.
fn number(word: &str) -> Option<Datum> {
    let digits = word.strip_suffix('N').unwrap_or(word);
    if !digits.ends_with(|last: char| last.is_ascii_digit()) {
        return None;
    }
    let is_whole = digits.strip_prefix('-').unwrap_or(digits).bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().map(Datum::Integer).or_else(|| is_whole.then(|| Datum::word(digits)))
}

/// Everything that is neither a blank nor a bracket nor a quote.
fn is_of_word(byte: u8) -> bool {
    !is_blank(byte) && !matches!(byte, b'[' | b']' | b'(' | b')' | b'{' | b'}' | b'"' | b';')
}

fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == b','
}

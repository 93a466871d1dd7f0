//! A reader of EDN, the notation of Clojure's data, which Jepsen uses.
//!
//! It supports nil, booleans, numbers, strings, characters, keywords, symbols, vectors, lists, maps
//! and sets, with comments (`;`, `#_`), and commas as blanks. A tag (`#inst`, `#jepsen.history.Op`)
//! is dropped, and the tagged value is read as it stands. Sets keep the order of their elements,
//! though nothing relies on it.

use super::cursor::{Cursor, Mark};
use super::datum::Datum;
use super::error::ReadError;
use super::row::Row;

/// The next value; `None` at the end of the text.
pub(super) fn read(cursor: &mut Cursor<'_>) -> Result<Option<Datum>, ReadError> {
    if skip_blank(cursor, 0)?.is_none() { Ok(None) } else { value(cursor, 0).map(Some) }
}

/// Reads the map that begins at the next byte into a row.
pub(super) fn read_row(cursor: &mut Cursor<'_>, row: &mut Row) -> Result<(), ReadError> {
    let begin = cursor.mark();
    cursor.bump()?;
    row.clear();
    while !is_closed(cursor, begin, b'}', 0)? {
        let name = match row.known_name(cursor) {
            Some(name) => name,
            None => row.name(&value(cursor, 1)?, spelling),
        };
        if is_closed(cursor, begin, b'}', 0)? {
            return Err(odd_map(cursor, begin, 2 * row.members().len() + 1));
        }
        row.push(name, value(cursor, 1)?);
    }
    Ok(())
}

fn spelling(name: &Datum) -> Option<String> {
    matches!(name, Datum::Word(word) if word.starts_with(':')).then(|| format!("{name} "))
}

/// Skips blanks, commas, comments and discarded values. Returns the next byte.
#[inline(always)]
pub(super) fn skip_blank(cursor: &mut Cursor<'_>, depth: usize) -> Result<Option<u8>, ReadError> {
    match cursor.skip(is_blank)? {
        Some(b';' | b'#') => skip_comments(cursor, depth),
        next => Ok(next),
    }
}

fn skip_comments(cursor: &mut Cursor<'_>, depth: usize) -> Result<Option<u8>, ReadError> {
    // Values that `#_` discards and that have not been read yet.
    let mut discarded = 0;
    loop {
        let next = cursor.skip(is_blank)?;
        if next == Some(b';') {
            cursor.skip(|byte| byte != b'\n')?;
        } else if cursor.eat_text("#_")? {
            discarded += 1;
        } else if discarded > 0 {
            discarded -= 1;
            other_value(cursor, depth + 1)?;
        } else {
            return Ok(next);
        }
    }
}

/// The value that begins at the next byte.
#[inline(always)]
fn value(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    match cursor.integer(is_of_word) {
        Some(number) => Ok(Datum::Integer(number)),
        None if matches!(cursor.buffered(), [b':' | b'n', ..]) => word(cursor),
        None => other_value(cursor, depth),
    }
}

fn other_value(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    let next = skip_blank(cursor, depth)?;
    cursor.check_depth(depth)?;
    match next {
        Some(b'[') => sequence(cursor, b']', depth).map(|from| cursor.list(from)),
        Some(b'(') => sequence(cursor, b')', depth).map(|from| cursor.list(from)),
        Some(b'{') => map(cursor, depth),
        Some(b'"') => cursor.string(true).map(Datum::Text),
        Some(b'#') => dispatch(cursor, depth),
        Some(b'\\') => character(cursor),
        Some(b'\'') => {
            cursor.bump()?;
            other_value(cursor, depth + 1)
        }
        Some(byte) if is_of_word(byte) => word(cursor),
        _ => Err(cursor.unexpected("a value")),
    }
}

/// Adds the values between an opening bracket, which is the next byte, and `end` to the cursor's
/// items. Returns the index of the first.
fn sequence(cursor: &mut Cursor<'_>, end: u8, depth: usize) -> Result<usize, ReadError> {
    let (begin, from) = (cursor.mark(), cursor.items.len());
    cursor.bump()?;
    while !is_closed(cursor, begin, end, depth)? {
        cursor.integers(b' ');
        let item = value(cursor, depth + 1)?;
        cursor.items.push(item);
    }
    Ok(from)
}

/// Consumes the bracket that closes a sequence, if it comes next; returns whether it did.
#[inline(always)]
fn is_closed(cursor: &mut Cursor<'_>, begin: Mark, end: u8, depth: usize) -> Result<bool, ReadError> {
    match skip_blank(cursor, depth)? {
        Some(byte) if byte == end => {
            cursor.advance(1);
            Ok(true)
        }
        None | Some(b']' | b')' | b'}') => Err(not_closed(cursor, begin, end)),
        Some(_) => Ok(false),
    }
}

#[cold]
fn not_closed(cursor: &mut Cursor<'_>, begin: Mark, end: u8) -> ReadError {
    let begin = cursor.place_of(begin);
    cursor.unexpected(&format!("a value, or `{}` for what begins at {begin}", char::from(end)))
}

fn map(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    let begin = cursor.mark();
    let from = sequence(cursor, b'}', depth)?;
    let count = cursor.items.len() - from;
    if count.is_multiple_of(2) { Ok(cursor.map(from)) } else { Err(odd_map(cursor, begin, count)) }
}

fn odd_map(cursor: &Cursor<'_>, begin: Mark, count: usize) -> ReadError {
    cursor.fault(begin, "a map of keys and values, an even number", &format!("{count} of them"))
}

/// A set or a tagged value. (Discarded values count as blanks.)
fn dispatch(cursor: &mut Cursor<'_>, depth: usize) -> Result<Datum, ReadError> {
    cursor.bump()?;
    match cursor.peek()? {
        Some(b'{') => sequence(cursor, b'}', depth).map(|from| cursor.list(from)),
        Some(b'#') => word(cursor),
        Some(byte) if is_of_word(byte) => {
            word(cursor)?;
            other_value(cursor, depth + 1)
        }
        _ => Err(cursor.unexpected("a set or a tag after `#`")),
    }
}

fn character(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let begin = cursor.mark();
    cursor.bump()?;
    let mut name = Vec::from_iter(cursor.bump()?);
    let length = cursor.run(is_of_word)?;
    name.extend_from_slice(&cursor.buffered()[..length]);
    cursor.advance(length);
    match String::from_utf8(name) {
        Ok(name) if !name.is_empty() => Ok(Datum::text(name)),
        _ => Err(cursor.fault(begin, "a character after `\\`", "none")),
    }
}

/// A number, a keyword, a symbol, or one of `nil`, `true` and `false`.
fn word(cursor: &mut Cursor<'_>) -> Result<Datum, ReadError> {
    let length = cursor.run(is_of_word)?;
    let known = match &cursor.buffered()[..length] {
        b"nil" => Some(Datum::Nil),
        b"true" => Some(Datum::Bool(true)),
        b"false" => Some(Datum::Bool(false)),
        word @ [b'0'..=b'9' | b'-' | b'+', ..] => str::from_utf8(word).ok().and_then(number),
        _ => None,
    };
    match known {
        Some(known) => {
            cursor.advance(length);
            Ok(known)
        }
        None => match cursor.text(length) {
            Some(word) => Ok(Datum::Word(word)),
            None => Err(cursor.fault(cursor.mark(), "a word in UTF-8", "other bytes")),
        },
    }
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
#[inline]
fn is_of_word(byte: u8) -> bool {
    static IS_OF_WORD: [bool; 256] = {
        let (mut table, mut byte) = ([true; 256], 0_u8);
        while byte.is_ascii() {
            table[byte as usize] =
                !is_blank(byte) && !matches!(byte, b'[' | b']' | b'(' | b')' | b'{' | b'}' | b'"' | b';');
            byte += 1;
        }
        table
    };
    IS_OF_WORD[usize::from(byte)]
}

const fn is_blank(byte: u8) -> bool {
    byte <= b',' && (byte.is_ascii_whitespace() || byte == b',')
}

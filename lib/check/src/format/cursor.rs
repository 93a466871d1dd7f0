//! Reads a text once, and knows the position of each byte.
//!
//! Unless the text may have to be read again, only the current record and one more piece of the
//! file are kept. Lines and columns are counted once for each record, and within a record only for
//! an error.

use std::io::Read;
use std::sync::Arc;

use super::datum::Datum;
use super::error::{Fault, Place, ReadError};
use super::interner::Interner;
use super::log::HISTORY_BYTES_MAX;

/// The longest single text, word or line, in bytes. Anything longer is not a history.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// The longest record, in bytes. Its values can take twelve times as much memory.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// How deep values may be nested.
const DEPTH_MAX: usize = 64;

/// A reader that tracks its position.
pub(super) struct Cursor<'a> {
    /// The rest of the text after the buffer; `None` once it is drained.
    source: Option<Box<dyn Read + 'a>>,
    buffer: Vec<u8>,
    at: usize,
    /// The number of bytes before the buffer.
    dropped: usize,
    keeps_all: bool,
    /// The byte of the buffer up to which lines and columns are counted, and its place.
    counted: usize,
    place: Place,
    words: Interner,
    /// The items of the lists that are being read, so that each list is allocated once.
    pub items: Vec<Datum>,
}

/// The offset of a byte in the text. It is valid until the next call of [`Cursor::place`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark(usize);

/// Bytes that are taken from the source at a time.
const CHUNK_BYTES: u64 = 64 << 10;

impl<'a> Cursor<'a> {
    pub fn new(source: Box<dyn Read + 'a>) -> Self {
        Self { source: Some(source), ..Self::over(&[]) }
    }

    /// A cursor over a text in memory.
    pub fn over(text: &[u8]) -> Self {
        let (words, items, place) = (Interner::default(), Vec::new(), Place { line: 1, column: 1 });
        Self {
            source: None,
            buffer: text.to_vec(),
            at: 0,
            dropped: 0,
            keeps_all: false,
            counted: 0,
            place,
            words,
            items,
        }
    }

    /// Replaces the text by a part of another text, which begins at `place`.
    pub fn reset(&mut self, text: &[u8], place: Place) {
        self.buffer.clear();
        self.buffer.extend_from_slice(text);
        (self.source, self.at, self.counted, self.place) = (None, 0, 0, place);
    }

    /// Keeps the whole text in memory, until [`rewind`](Self::rewind) is called.
    pub fn keep_all(&mut self) {
        self.keeps_all = true;
    }

    /// Goes back to the beginning of the text.
    pub fn rewind(&mut self) {
        assert_eq!(self.dropped, 0, "expected the whole text to be kept");
        (self.keeps_all, self.at, self.counted, self.place) = (false, 0, 0, Place { line: 1, column: 1 });
    }

    /// The position of the next byte, which begins a record.
    pub fn place(&mut self) -> Place {
        (self.place, self.counted) = (self.place_of(self.mark()), self.at);
        self.place
    }

    /// The offset of the next byte.
    pub fn mark(&self) -> Mark {
        Mark(self.dropped + self.at)
    }

    /// The position of a byte of the current record.
    pub fn place_of(&self, mark: Mark) -> Place {
        let passed = &self.buffer[self.counted..mark.0 - self.dropped];
        // Continuation bytes of UTF-8 are not columns of their own.
        let columns = |bytes| count(bytes, |byte| !(0x80..=0xbf).contains(&byte));
        let Some(last) = passed.iter().rposition(|byte| *byte == b'\n') else {
            return Place { line: self.place.line, column: self.place.column + columns(passed) };
        };
        // Most records have one line, and finding no byte is faster than counting.
        let earlier = &passed[..last];
        let more = if earlier.contains(&b'\n') { count(earlier, |byte| byte == b'\n') } else { 0 };
        Place { line: self.place.line + 1 + more, column: 1 + columns(&passed[last + 1..]) }
    }

    /// An error at a byte of the current record.
    #[cold]
    pub fn fault(&self, mark: Mark, expected: &str, found: &str) -> ReadError {
        Fault::new(self.place_of(mark), expected, found).into()
    }

    /// The next byte, without consuming it; `None` at the end.
    #[inline]
    pub fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        match self.buffer.get(self.at) {
            Some(&byte) => Ok(Some(byte)),
            None => Ok(self.ahead(1)?.first().copied()),
        }
    }

    /// Consumes the next byte.
    #[inline]
    pub fn bump(&mut self) -> Result<Option<u8>, ReadError> {
        let byte = self.peek()?;
        self.at += usize::from(byte.is_some());
        Ok(byte)
    }

    /// Consumes the next byte if it is wanted; returns whether it was.
    #[inline]
    pub fn eat(&mut self, is_wanted: impl Fn(u8) -> bool) -> Result<bool, ReadError> {
        let is_next = self.peek()?.is_some_and(is_wanted);
        self.at += usize::from(is_next);
        Ok(is_next)
    }

    /// Consumes these bytes if they come next; returns whether they did.
    pub fn eat_text(&mut self, text: &str) -> Result<bool, ReadError> {
        let is_next = self.ahead(text.len())? == text.as_bytes();
        self.advance(if is_next { text.len() } else { 0 });
        Ok(is_next)
    }

    /// Consumes bytes while they are wanted, and returns the next one without consuming it.
    #[inline(always)]
    pub fn skip(&mut self, is_wanted: impl Fn(u8) -> bool) -> Result<Option<u8>, ReadError> {
        loop {
            let mut at = self.at;
            while let Some(&byte) = self.buffer.get(at) {
                if !is_wanted(byte) {
                    self.at = at;
                    return Ok(Some(byte));
                }
                at += 1;
            }
            self.at = at;
            if !self.refill()? {
                return Ok(None);
            }
        }
    }

    /// The next bytes, as far as they are in memory.
    #[inline]
    pub fn buffered(&self) -> &[u8] {
        &self.buffer[self.at..]
    }

    /// Consumes bytes that were looked at.
    #[inline]
    pub fn advance(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Consumes an ordinary whole number, if one comes next. Others are left for the general way.
    #[inline(always)]
    pub fn integer(&mut self, is_of_word: impl Fn(u8) -> bool) -> Option<i64> {
        let (number, length, _) = leading_integer(self.buffered()).filter(|(.., next)| !is_of_word(*next))?;
        self.at += length;
        Some(number)
    }

    /// Adds whole numbers to the [`items`](Self::items) as long as one separator and another number
    /// follow them. Reads of lists and sets consist of little else.
    #[inline]
    pub fn integers(&mut self, separator: u8) {
        let mut rest = &self.buffer[self.at..];
        while let Some((number, length, next)) = leading_integer(rest)
            && next == separator
            && rest.get(length + 1).is_some_and(u8::is_ascii_digit)
        {
            self.items.push(Datum::Integer(number));
            rest = &rest[length + 1..];
        }
        self.at = self.buffer.len() - rest.len();
    }

    /// The number of wanted bytes in a row that come next. All of them are then in memory.
    #[inline(always)]
    pub fn run(&mut self, is_wanted: impl Fn(u8) -> bool) -> Result<usize, ReadError> {
        let mut length = 0;
        loop {
            let rest = &self.buffered()[length..];
            if let Some(more) = rest.iter().position(|&byte| !is_wanted(byte)) {
                return Ok(length + more);
            }
            length += rest.len();
            self.check_length(self.mark(), length)?;
            if !self.refill()? {
                return Ok(length);
            }
        }
    }

    fn check_length(&self, from: Mark, length: usize) -> Result<(), ReadError> {
        if length > TEXT_BYTES_MAX {
            return Err(self.fault(
                from,
                "a text of ordinary length",
                &format!("more than {TEXT_BYTES_MAX} bytes"),
            ));
        }
        Ok(())
    }

    /// Consumes a [`run`](Self::run) as a text; `None` if it is not UTF-8.
    #[inline]
    pub fn text(&mut self, length: usize) -> Option<Arc<str>> {
        let text = self.words.get(&self.buffer[self.at..self.at + length])?;
        self.at += length;
        Some(text)
    }

    /// The list of the [`items`](Self::items) from this index on.
    pub fn list(&mut self, from: usize) -> Datum {
        Datum::List(self.items.drain(from..).collect())
    }

    /// The map of the [`items`](Self::items) from this index on, which are keys and values in turn.
    pub fn map(&mut self, from: usize) -> Datum {
        let pairs = (self.items.len() - from) / 2;
        let mut items = self.items.drain(from..);
        Datum::Map((0..pairs).map(|_| items.next().zip(items.next()).unwrap_or_default()).collect())
    }

    /// Rejects a value that is nested too deeply.
    #[inline]
    pub fn check_depth(&self, depth: usize) -> Result<(), ReadError> {
        if depth > DEPTH_MAX {
            let expected = format!("at most {DEPTH_MAX} levels of values");
            return Err(self.fault(self.mark(), &expected, &format!("level {depth}")));
        }
        Ok(())
    }

    /// A string in quotes, with the escapes that JSON and EDN share.
    pub fn string(&mut self, may_span_lines: bool) -> Result<Arc<str>, ReadError> {
        let begin = self.mark();
        let is_plain = |byte| byte != b'"' && byte != b'\\' && (may_span_lines || byte != b'\n');
        self.bump()?;
        let mut length = self.run(is_plain)?;
        if self.buffered().get(length) == Some(&b'"')
            && let Some(text) = self.text(length)
        {
            self.at += 1;
            return Ok(text);
        }
        let mut text = Vec::new();
        loop {
            text.extend_from_slice(&self.buffered()[..length]);
            self.at += length;
            self.check_length(begin, text.len())?;
            match self.bump()? {
                Some(b'"') => break,
                Some(b'\\') => text.extend_from_slice(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes()),
                _ if may_span_lines => return Err(self.fault(begin, "a string with an end", "none")),
                _ => return Err(self.fault(begin, "a string that ends on its line", "no end")),
            }
            length = self.run(is_plain)?;
        }
        str::from_utf8(&text)
            .map(Arc::from)
            .map_err(|_| self.fault(begin, "a string in UTF-8", "other bytes"))
    }

    /// The character that the text after a backslash stands for.
    fn escape(&mut self) -> Result<char, ReadError> {
        if self.eat_text("u")? {
            let mut number = self.four_digits()?;
            // A character beyond the first 65,536 is a surrogate pair.
            if (0xd800..0xdc00).contains(&number) && self.eat_text("\\u")? {
                number = 0x1_0000 + ((number - 0xd800) << 10) + (self.four_digits()? & 0x3ff);
            }
            return Ok(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        let escaped = match self.peek()? {
            Some(b'n') => '\n',
            Some(b't') => '\t',
            Some(b'r') => '\r',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            _ => return Err(self.unexpected("a known escape after `\\`")),
        };
        self.bump()?;
        Ok(escaped)
    }

    fn four_digits(&mut self) -> Result<u32, ReadError> {
        let mut number = 0;
        for _ in 0..4 {
            let digit = self.peek()?.and_then(|byte| char::from(byte).to_digit(16));
            number = number * 16 + digit.ok_or_else(|| self.unexpected("four hexadecimal digits"))?;
            self.bump()?;
        }
        Ok(number)
    }

    /// Up to `bytes_max` of the next bytes, without consuming them. Fewer only at the end.
    pub fn ahead(&mut self, bytes_max: usize) -> Result<&[u8], ReadError> {
        while self.buffer.len() - self.at < bytes_max && self.refill()? {}
        let end = self.buffer.len().min(self.at + bytes_max);
        Ok(&self.buffer[self.at..end])
    }

    /// Copies the rest of the line without its end, which is consumed too. Returns the number of
    /// the line; `None` at the end of the text.
    pub fn line(&mut self, line: &mut Vec<u8>) -> Result<Option<u64>, ReadError> {
        if self.peek()?.is_none() {
            return Ok(None);
        }
        let (number, length) = (self.place().line, self.run(|byte| byte != b'\n')?);
        let text = &self.buffered()[..length];
        line.clear();
        line.extend_from_slice(text.strip_suffix(b"\r").unwrap_or(text));
        self.at += length;
        self.bump()?;
        Ok(Some(number))
    }

    /// An error at the next byte.
    #[cold]
    pub fn unexpected(&mut self, expected: &str) -> ReadError {
        let place = self.place_of(self.mark());
        let found = match self.ahead(FOUND_BYTES_MAX) {
            Err(error) => return error,
            Ok([]) => "the end of the file".to_owned(),
            Ok([b'\n', ..]) => "the end of the line".to_owned(),
            Ok(bytes) => {
                format!("`{}`", shown(bytes.split(|byte| b"\n\r".contains(byte)).next().unwrap_or(bytes)))
            }
        };
        Fault::new(place, expected, found).into()
    }

    #[cold]
    fn refill(&mut self) -> Result<bool, ReadError> {
        if self.source.is_some() {
            self.make_room()?;
        }
        let Some(source) = &mut self.source else { return Ok(false) };
        let done = if self.keeps_all { 0 } else { std::mem::take(&mut self.counted) };
        self.buffer.drain(..done);
        (self.at, self.dropped) = (self.at - done, self.dropped + done);
        let read = source.take(CHUNK_BYTES).read_to_end(&mut self.buffer).map_err(ReadError::Source)?;
        if (read as u64) < CHUNK_BYTES {
            self.source = None;
        }
        Ok(read > 0)
    }

    /// Makes sure that the limits and the memory allow another chunk.
    fn make_room(&mut self) -> Result<(), Fault> {
        if self.at - self.counted > RECORD_BYTES_MAX {
            let expected = format!("a record of at most {} MiB", RECORD_BYTES_MAX >> 20);
            return Err(Fault::new(self.place, expected, "a longer one"));
        }
        if self.dropped as u64 + self.buffer.len() as u64 > HISTORY_BYTES_MAX {
            let expected =
                format!("a history of at most {} GiB; check a part of it", HISTORY_BYTES_MAX >> 30);
            return Err(Fault::new(self.place, expected, "more"));
        }
        self.buffer.try_reserve(CHUNK_BYTES as usize).map_err(|_| Fault::no_memory(self.place))
    }
}

/// The number of bytes of a kind.
fn count(bytes: &[u8], is_counted: impl Fn(u8) -> bool) -> u64 {
    bytes.iter().filter(|byte| is_counted(**byte)).count() as u64
}

/// The whole number at the beginning of a text, its length, and the byte after it. `None` unless
/// the number is certain to fit 64 bits.
#[inline(always)]
fn leading_integer(text: &[u8]) -> Option<(i64, usize, u8)> {
    let mut number = 0;
    for (length, &byte) in text.first_chunk::<19>()?.iter().enumerate() {
        if !byte.is_ascii_digit() {
            return (length > 0).then_some((number, length, byte));
        }
        number = i64::wrapping_add(i64::wrapping_mul(number, 10), (byte - b'0').into());
    }
    None
}

/// How many bytes of the input an error shows.
const FOUND_BYTES_MAX: usize = 24;

/// Bytes for an error message, escaped where they are not text.
pub(super) fn shown(bytes: &[u8]) -> String {
    let escaped = |character: char| {
        if character.is_control() { character.escape_default().collect() } else { vec![character] }
    };
    let cut = (bytes.len() >= FOUND_BYTES_MAX).then_some('…');
    String::from_utf8_lossy(bytes).chars().flat_map(escaped).take(FOUND_BYTES_MAX).chain(cut).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_text_is_refused_at_the_limit() {
        let mut cursor = Cursor::new(Box::new(std::io::repeat(b'\n')));
        cursor.dropped = HISTORY_BYTES_MAX as usize;
        let error = cursor.ahead(2 * CHUNK_BYTES as usize).expect_err("the second chunk is too much");
        assert!(error.to_string().contains("expected a history of at most 4 GiB"), "{error}");
    }
}

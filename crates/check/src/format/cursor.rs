//! Reads a text once, byte by byte, and knows the position of each byte.
//!
//! Only one buffer of the file is kept, since a history may be too large to be in memory twice.

use std::io::Read;

use super::error::{Fault, Place, ReadError};

/// The longest single text, word or line, in bytes. Anything longer is not a history.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// How deep values may be nested.
const DEPTH_MAX: usize = 64;

/// A reader that tracks its position.
pub(super) struct Cursor<'a> {
    /// The rest of the text after the buffer; `None` once it is drained.
    source: Option<Box<dyn Read + 'a>>,
    buffer: Vec<u8>,
    at: usize,
    place: Place,
}

/// Bytes that are taken from the source at a time.
const CHUNK_BYTES: u64 = 64 << 10;

impl<'a> Cursor<'a> {
    pub fn new(source: Box<dyn Read + 'a>) -> Self {
        Self { source: Some(source), ..Self::at(&[], Place { line: 1, column: 1 }) }
    }

    /// A cursor over a part of a text that begins at `place`.
    pub fn at(text: &[u8], place: Place) -> Self {
        Self { source: None, buffer: text.to_vec(), at: 0, place }
    }

    /// The position of the next byte.
    pub fn place(&self) -> Place {
        self.place
    }

    /// The next byte, without consuming it; `None` at the end.
    pub fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        if self.at == self.buffer.len() && !self.refill()? {
            return Ok(None);
        }
        Ok(Some(self.buffer[self.at]))
    }

    /// Consumes the next byte.
    pub fn bump(&mut self) -> Result<Option<u8>, ReadError> {
        let Some(byte) = self.peek()? else { return Ok(None) };
        self.at += 1;
        match byte {
            b'\n' => self.place = Place { line: self.place.line + 1, column: 1 },
            // Continuation bytes of UTF-8 are not columns of their own.
            0x80..=0xbf => {}
            _ => self.place.column += 1,
        }
        Ok(Some(byte))
    }

    /// Consumes the next byte if it is wanted; returns whether it was.
    pub fn eat(&mut self, is_wanted: impl Fn(u8) -> bool) -> Result<bool, ReadError> {
        Ok(self.peek()?.is_some_and(is_wanted) && self.bump()?.is_some())
    }

    /// Consumes these ASCII bytes if they come next; returns whether they did.
    pub fn eat_text(&mut self, text: &str) -> Result<bool, ReadError> {
        let is_next = self.peek()? == text.bytes().next() && self.ahead(text.len())? == text.as_bytes();
        if is_next {
            self.at += text.len();
            self.place.column += text.len() as u64;
        }
        Ok(is_next)
    }

    /// Rejects a value that is nested too deeply.
    pub fn check_depth(&self, depth: usize) -> Result<(), Fault> {
        let fault = || {
            Fault::new(self.place, format!("at most {DEPTH_MAX} levels of values"), format!("level {depth}"))
        };
        if depth > DEPTH_MAX { Err(fault()) } else { Ok(()) }
    }

    /// A string in quotes, with the escapes that JSON and EDN share.
    pub fn string(&mut self, may_span_lines: bool) -> Result<String, ReadError> {
        let place = self.place;
        self.bump()?;
        let mut text = Vec::new();
        loop {
            self.take_while(&mut text, |byte| {
                byte != b'"' && byte != b'\\' && (may_span_lines || byte != b'\n')
            })?;
            match self.bump()? {
                Some(b'"') => break,
                Some(b'\\') => text.extend_from_slice(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes()),
                _ if may_span_lines => return Err(Fault::new(place, "a string with an end", "none").into()),
                _ => return Err(Fault::new(place, "a string that ends on its line", "no end").into()),
            }
        }
        String::from_utf8(text).map_err(|_| Fault::new(place, "a string in UTF-8", "other bytes").into())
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

    /// Consumes bytes while `is_wanted` holds, and appends them to `taken`.
    pub fn take_while(
        &mut self,
        taken: &mut Vec<u8>,
        is_wanted: impl Fn(u8) -> bool,
    ) -> Result<(), ReadError> {
        let from = self.place;
        while let Some(byte) = self.peek()?.filter(|byte| is_wanted(*byte)) {
            if taken.len() == TEXT_BYTES_MAX {
                let found = format!("more than {TEXT_BYTES_MAX} bytes");
                return Err(Fault::new(from, "a text of ordinary length", found).into());
            }
            taken.push(byte);
            self.bump()?;
        }
        Ok(())
    }

    /// The rest of the line without its end, which is consumed too; `None` at the end of the text.
    pub fn line(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        if self.peek()?.is_none() {
            return Ok(None);
        }
        let mut line = Vec::new();
        self.take_while(&mut line, |byte| byte != b'\n')?;
        self.bump()?;
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        Ok(Some(line))
    }

    /// An error at the next byte.
    pub fn unexpected(&mut self, expected: &str) -> ReadError {
        let place = self.place;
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

    fn refill(&mut self) -> Result<bool, ReadError> {
        let Some(source) = &mut self.source else { return Ok(false) };
        self.buffer.drain(..std::mem::take(&mut self.at));
        let read = source.take(CHUNK_BYTES).read_to_end(&mut self.buffer).map_err(ReadError::Source)?;
        if (read as u64) < CHUNK_BYTES {
            self.source = None;
        }
        Ok(read > 0)
    }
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

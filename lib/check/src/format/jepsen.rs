//! Reads the lines of Jepsen's logs and of its `history.txt`.
//!
//! A line has an operation as words: `INFO  jepsen.util - 3  :invoke  :cas  [0 1]`, after any
//! prefix of the logger. Other log lines are skipped, but a line of `jepsen.util` that cannot be
//! parsed is an error.
//!
//! Jepsen prints an error after the value, without quotes and with its line breaks. So an error
//! need not be EDN, and in a `history.txt` the lines after it may belong to it.

use super::cursor::{Cursor, shown};
use super::datum::Datum;
use super::edn;
use super::entry::Entry;
use super::error::{Fault, Place, ReadError};
use super::interner::Interner;
use super::line_count::LineCount;
use super::maps::from_words;
use super::record::Kind;

/// The name of the logger of operations.
const LOGGER: &[u8] = b"jepsen.util - ";

/// Reads one line after the other.
pub(super) struct Lines {
    /// Whether nothing stands in front of the operations.
    is_bare: bool,
    /// It is reused from line to line.
    cursor: Cursor<'static>,
    functions: Interner,
    /// Whether the last operation may have an error that goes on.
    is_in_error: bool,
    continued: LineCount,
}

impl Lines {
    pub fn new(is_bare: bool) -> Self {
        let (functions, continued) = Default::default();
        Self { is_bare, cursor: Cursor::over(&[]), functions, is_in_error: false, continued }
    }

    /// The operation in a line; `None` if the line is about something else.
    pub fn read(&mut self, text: &[u8], number: u64) -> Result<Option<Entry>, ReadError> {
        if text.trim_ascii().is_empty() {
            return Ok(None);
        }
        if self.is_bare && self.is_in_error && !begins_like_operation(text) {
            self.continued.add(number);
            return Ok(None);
        }
        // Continuation bytes of UTF-8 are not columns of their own.
        let column =
            |at: usize| 1 + text[..at].iter().filter(|byte| !(0x80..=0xbf).contains(*byte)).count() as u64;
        let place = |at: usize| Place { line: number, column: column(at) };
        let Some((at, Words { process, kind, function, after })) = operation_words(text) else {
            let start = find(text, LOGGER).map(|at| at + LOGGER.len()).or(self.is_bare.then_some(0));
            let Some(start) = start else { return Ok(None) };
            let (place, found) = (place(start), format!("`{}`", shown(&text[start..])));
            let expected = "an operation: a process, then :invoke, :ok, :fail or :info, then its name";
            return Err(Fault::new(place, expected, found).into());
        };
        self.cursor.reset(&text[after..], place(after));
        let (value, error) = (edn::read(&mut self.cursor)?.unwrap_or_default(), self.error());
        self.is_in_error = error.is_some() || matches!(kind, Kind::Fail | Kind::Info);
        Ok(Some(Entry::plain(
            place(at),
            from_words(process, kind, self.functions.text(function), value, error),
        )))
    }

    /// The rest of the line: one value, or else a text.
    fn error(&mut self) -> Option<Datum> {
        let rest = self.cursor.buffered().trim_ascii();
        if rest.is_empty() {
            return None;
        }
        let text = Datum::text(String::from_utf8_lossy(rest));
        let value = edn::read(&mut self.cursor).ok().flatten();
        // A value that broke off leaves its items behind.
        self.cursor.items.clear();
        Some(value.filter(|_| self.cursor.buffered().trim_ascii().is_empty()).unwrap_or(text))
    }

    /// A sentence about the lines that were taken for the rest of an error.
    pub fn remark(&self) -> Option<String> {
        self.continued.remark(
            "is skipped as the rest of the error before it",
            "are skipped as the rest of the errors before them",
        )
    }
}

/// Whether a line begins as an operation does, even a damaged one: with a process, and then a
/// keyword or a type.
fn begins_like_operation(text: &[u8]) -> bool {
    let Some((at, first)) = next_word(text, 0) else { return false };
    let is_type =
        |word: &[u8]| word.starts_with(b":") || str::from_utf8(word).ok().and_then(Kind::named).is_some();
    process_named(first).is_some() && next_word(text, at + first.len()).is_some_and(|(_, word)| is_type(word))
}

/// The three words that make a line an operation.
struct Words<'a> {
    process: Datum,
    kind: Kind,
    function: &'a str,
    /// Where the value begins.
    after: usize,
}

/// Finds `3 :invoke :cas` in a line, and where it begins.
fn operation_words(text: &[u8]) -> Option<(usize, Words<'_>)> {
    let mut before: Option<(usize, &[u8])> = None;
    let mut rest = 0;
    while let Some((at, word)) = next_word(text, rest) {
        rest = at + word.len();
        let kind = word.strip_prefix(b":").and_then(|name| Kind::named(std::str::from_utf8(name).ok()?));
        if let (Some(kind), Some((begin, process))) = (kind, before)
            && let Some(process) = process_named(process)
            && let Some((at, function)) = next_word(text, rest)
            && let Some(function) = function.strip_prefix(b":")
        {
            let function = str::from_utf8(function).ok()?;
            return Some((begin, Words { process, kind, after: at + 1 + function.len(), function }));
        }
        before = Some((at, word));
    }
    None
}

fn next_word(text: &[u8], from: usize) -> Option<(usize, &[u8])> {
    let is_blank = |byte: &u8| matches!(byte, b' ' | b'\t');
    let at = from + text[from..].iter().position(|byte| !is_blank(byte))?;
    let length = text[at..].iter().position(is_blank).unwrap_or(text.len() - at);
    Some((at, &text[at..at + length]))
}

fn process_named(word: &[u8]) -> Option<Datum> {
    let word = std::str::from_utf8(word).ok()?;
    if word == ":nemesis" {
        return Some(Datum::word(word));
    }
    word.parse().ok().map(Datum::Integer)
}

pub(super) fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

/// Whether a text is lines of a log: whether there is an operation among the first.
pub(super) fn has_operation_lines(ahead: &[u8]) -> bool {
    ahead.split(|byte| *byte == b'\n').take(LINES_LOOKED_AT_MAX).any(|line| operation_words(line).is_some())
}

/// Whether the first operation of a text stands at the beginning of its line, as in a
/// `history.txt`.
pub(super) fn is_bare(ahead: &[u8]) -> bool {
    let first = ahead.split(|byte| *byte == b'\n').find_map(|line| Some((line, operation_words(line)?.0)));
    first.is_some_and(|(line, at)| line[..at].trim_ascii().is_empty())
}

/// Replaces the colour codes of a terminal by blanks, which keeps all columns.
pub(super) fn without_colours(line: &mut [u8]) {
    if !line.contains(&0x1b) {
        return;
    }
    let mut from = 0;
    while let Some(at) = find(&line[from..], b"\x1b[") {
        let begin = from + at;
        let parameters = line[begin + 2..].iter().take_while(|byte| matches!(byte, b'0'..=b'?')).count();
        from = (begin + 2 + parameters + 1).min(line.len());
        line[begin..from].fill(b' ');
    }
}

/// Whether a text is a log of Jepsen's, even if there is no operation among its first lines.
pub(super) fn is_its_log(ahead: &[u8]) -> bool {
    find(ahead, b" jepsen.").or_else(|| find(ahead, b"\tjepsen.")).is_some()
}

/// How many lines decide what a text is.
const LINES_LOOKED_AT_MAX: usize = 200;

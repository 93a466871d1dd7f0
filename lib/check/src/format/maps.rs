//! Reads operations that are maps: Jepsen's in EDN, the same as JSON objects, and similar ones.
//!
//! A map is `{:process 3 :type :invoke :f :cas :value [0 1] :time 12 :index 7}`, in any order, or
//! `{"process":3,"type":"invoke","f":"cas","value":[0,1]}`. Other names for the same members are in
//! [`members`]. One map may also describe a whole operation, with the times of its invocation and
//! response. Old histories of Knossos have vectors, `[3 :invoke :cas [0 1]]`. An example may
//! consist of committed transactions alone, `[[:append :x 1] [:r :y [2]]]`, without a process.

use std::sync::Arc;

use super::cursor::{Cursor, shown};
use super::datum::Datum;
use super::edn;
use super::entry::Entry;
use super::error::{Fault, Place, ReadError};
use super::interner::Interner;
use super::json::{self, Layout};
use super::members::{End, Members, Role, end_named, named};
use super::objects;
use super::record::{Kind, What};
use super::row::Row;
use super::timestamp::Timestamp;
use crate::words::joined;

/// The process that injects faults.
const NEMESIS: &str = "nemesis";
/// The tag that newer versions of Jepsen write before each map.
const TAG: &str = "#jepsen.history.Op";

/// Reads operations from a vector, a list, or one after the other. Passes each record to `take`,
/// and stops if that returns false. Returns whether it read the whole text.
pub(super) fn read(
    cursor: &mut Cursor<'_>,
    is_json: bool,
    take: &mut dyn FnMut(Entry) -> bool,
) -> Result<bool, ReadError> {
    let mut maps = Maps { cursor, is_json, row: Row::default(), records: Records::default() };
    let end = maps.begin()?;
    loop {
        maps.skip_blank()?;
        let is_closed = maps.cursor.eat(|byte| Some(byte) == end)?;
        maps.skip_blank()?;
        let expected = match (is_closed, maps.cursor.peek()?) {
            (true, Some(_)) => "the end of the file after the history",
            (false, None) if end.is_some() => "an operation or the end of the sequence",
            (_, None) => return Ok(true),
            (false, Some(_)) => {
                maps.operation()?;
                if !maps.records.entries.drain(..).all(&mut *take) {
                    return Ok(false);
                }
                continue;
            }
        };
        return Err(maps.cursor.unexpected(expected));
    }
}

struct Maps<'a, 'b> {
    cursor: &'a mut Cursor<'b>,
    /// Whether the maps are written in JSON, and not in EDN.
    is_json: bool,
    row: Row,
    records: Records,
}

/// The entries of the maps that were read so far.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub entries: Vec<Entry>,
    functions: Interner,
    is_any_invoked: bool,
    /// The number of operations so far that one map described as a whole.
    whole: i64,
}

impl Maps<'_, '_> {
    /// Adds the entries of the next value.
    fn operation(&mut self) -> Result<(), ReadError> {
        let (place, cursor) = (self.cursor.place(), &mut *self.cursor);
        if !self.is_json
            && cursor.peek()? == Some(b'#')
            && cursor.ahead(TAG.len() + 1)?.strip_suffix(b"{") == Some(TAG.as_bytes())
        {
            cursor.advance(TAG.len());
        }
        if cursor.peek()? == Some(b'{') {
            if self.is_json {
                json::read_row(cursor, Layout::Free, &mut self.row)?;
            } else {
                edn::read_row(cursor, &mut self.row)?;
            }
            return Ok(self.records.take(&self.row, place)?);
        }
        let value = if self.is_json {
            json::read(cursor, Layout::Free)?
        } else {
            edn::read(cursor)?.unwrap_or_default()
        };
        // A list of maps has the ends of an operation.
        let maps = value.as_list().unwrap_or(std::slice::from_ref(&value));
        let functions = &mut self.records.functions;
        if let Some(what) = tuple(&value, functions).or_else(|| bare_transaction(&value, functions)) {
            self.records.entries.push(Entry::plain(place, what));
        } else if !maps.is_empty() && maps.iter().all(|map| map.as_map().is_some()) {
            for map in maps.iter().filter_map(Datum::as_map) {
                self.row.fill(map);
                self.records.take(&self.row, place)?;
            }
        } else {
            let example =
                if self.is_json { "{\"process\":…,\"type\":…}" } else { "`{:process … :type …}`" };
            return Err(Fault::new(place, format!("an operation, {example}"), quoted(&value)).into());
        }
        Ok(())
    }

    /// Consumes the bracket before the first operation, if there is one, and returns the bracket
    /// that closes it. A bracket before a word belongs to the first operation.
    fn begin(&mut self) -> Result<Option<u8>, ReadError> {
        self.skip_blank()?;
        let (end, inner) = match self.cursor.ahead(BRACKETS_APART_MAX)? {
            [b'[', inner @ ..] => (b']', inner.trim_ascii_start()),
            [b'(', inner @ ..] => (b')', inner.trim_ascii_start()),
            _ => return Ok(None),
        };
        if matches!(inner, [b'0'..=b'9' | b':', ..]) || begins_with_part(inner) {
            return Ok(None);
        }
        self.cursor.bump()?;
        Ok(Some(end))
    }

    /// Skips the separators between operations. One comma more or less does no harm.
    fn skip_blank(&mut self) -> Result<(), ReadError> {
        if !self.is_json {
            return edn::skip_blank(self.cursor, 0).map(drop);
        }
        self.cursor.skip(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',')).map(drop)
    }
}

impl Records {
    /// Adds the entries of a map.
    pub fn take(&mut self, row: &Row, place: Place) -> Result<(), Fault> {
        self.entries.try_reserve(2).map_err(|_| Fault::no_memory(place))?;
        let map = Map { members: row.by_role(), row, place };
        match map.content()? {
            Content::Nothing => {}
            Content::End(kind) => {
                // A response need not repeat the function.
                let is_response = kind != Kind::Invoke && self.is_any_invoked;
                self.is_any_invoked |= kind == Kind::Invoke;
                self.entries.push(map.end(kind, is_response, &mut self.functions)?);
            }
            Content::Whole(name, ending) => {
                self.whole += 1;
                let id = Some(Datum::list([Datum::Integer(self.whole)]));
                let time = |role| map.members.get(role).and_then(Timestamp::read);
                // A read has no argument, so a single value is its result.
                let function = self.functions.text(objects::canonical(name));
                let is_read = objects::is_question(&function) && map.members.get(Role::Argument).is_none();
                let argument = if is_read { Datum::Nil } else { map.argument(name)? };
                let what = map.client(Kind::Invoke, Arc::clone(&function), argument, None);
                self.entries.push(Entry {
                    place,
                    time: time(Role::Begin),
                    index: None,
                    id: id.clone(),
                    what,
                });
                if let time @ Some(_) = time(Role::End) {
                    let what = map.client(ending, function, map.result(name, ending)?, map.error());
                    self.entries.push(Entry { place, time, index: None, id, what });
                }
            }
        }
        Ok(())
    }
}

/// The greatest number of blanks between the bracket around all operations and the first operation.
const BRACKETS_APART_MAX: usize = 256;

/// The operation in a vector, `[3 :invoke :cas [0 1]]`.
fn tuple(value: &Datum, functions: &mut Interner) -> Option<What> {
    let [process, kind, function, rest @ ..] = value.as_list()? else { return None };
    let value = rest.first().cloned().unwrap_or_default();
    Some(from_words(
        process.clone(),
        Kind::named(kind.as_name()?)?,
        functions.text(function.as_name()?),
        value,
        None,
    ))
}

/// The record that the words of a vector or of a log line describe. The error of a failure may
/// stand in place of the value: `:fail :read :timed-out`.
pub(super) fn from_words(
    process: Datum,
    kind: Kind,
    function: Arc<str>,
    value: Datum,
    error: Option<Datum>,
) -> What {
    if process.as_name() == Some(NEMESIS) {
        return What::Nemesis { function, value };
    }
    let is_reason =
        matches!((kind, &value), (Kind::Fail | Kind::Info, Datum::Word(word)) if word.starts_with(':'));
    let (value, error) = if is_reason { (Datum::Nil, Some(value)) } else { (value, error) };
    What::Client { process, kind, function, key: None, value, error }
}

/// Whether a text begins with a micro-operation, `[:append …` or `["r" …`. Then the bracket before
/// it belongs to the transaction.
fn begins_with_part(text: &[u8]) -> bool {
    let Some(rest) = text.strip_prefix(b"[") else { return false };
    let rest = rest.trim_ascii_start();
    let rest = rest.strip_prefix(b":").or_else(|| rest.strip_prefix(b"\"")).unwrap_or_default();
    let name = rest.split(|byte| !byte.is_ascii_alphabetic()).next().unwrap_or_default();
    std::str::from_utf8(name).is_ok_and(|name| objects::PARTS.contains(&name))
}

/// A committed transaction that is a vector of its micro-operations.
fn bare_transaction(value: &Datum, functions: &mut Interner) -> Option<What> {
    objects::has_parts(value)
        .then(|| from_words(Datum::Nil, Kind::Ok, functions.text("txn"), value.clone(), None))
}

/// The beginning of a value, for an error.
fn quoted(value: &Datum) -> String {
    format!("`{}`", shown(value.to_string().as_bytes()))
}

/// The content of one map.
enum Content<'a> {
    /// A message of the test itself.
    Nothing,
    /// One end of an operation.
    End(Kind),
    /// A whole operation: its function and its end.
    Whole(&'a str, Kind),
}

/// How many members of a map an error names.
const MEMBERS_SHOWN_MAX: usize = 4;

/// One map of a history.
struct Map<'a> {
    row: &'a Row,
    members: Members<'a>,
    place: Place,
}

impl<'a> Map<'a> {
    fn content(&self) -> Result<Content<'a>, Fault> {
        let bad_type = |found| Fault::new(self.place, "`:type` to be :invoke, :ok, :fail or :info", found);
        let word =
            self.members.get(Role::Type).map(|word| named(word).ok_or_else(|| bad_type(format!("`{word}`"))));
        let word = word.transpose()?;
        let function = self.members.get(Role::Function).and_then(named);
        let kind = word.and_then(Kind::named);
        let end = kind.map(End::Known).or_else(|| end_named(word?));
        let is_invocation = end == Some(End::Known(Kind::Invoke));
        Ok(match (word, end) {
            (Some("sleep" | "log"), _) => Content::Nothing,
            _ if !is_invocation && self.has_both_times() => {
                // If the type is not an end of an operation, it is the function.
                let function = function.or(word.filter(|_| end.is_none())).unwrap_or("txn");
                Content::Whole(function, self.outcome(end.unwrap_or(End::Answered)))
            }
            (_, Some(end)) if kind.is_some() || function.is_some() || !is_invocation => {
                Content::End(self.outcome(end))
            }
            (Some(word), _) => return Err(bad_type(format!("`:{word}`"))),
            (None, _) => {
                let hint = "the operations of a test are in its history.edn or history.txt";
                return Err(self.lacks(format!("an operation with a `:type` ({hint})")));
            }
        })
    }

    /// Whether the map says when an operation began, and when it ended or that it did not.
    fn has_both_times(&self) -> bool {
        let is_time = |value: &Datum| Timestamp::read(value).is_some();
        self.members.get(Role::Begin).is_some_and(is_time)
            && self.members.get(Role::End).is_some_and(|end| end.is_nil() || is_time(end))
    }

    /// The end of an operation, by all members that say something about it. A response may say that
    /// there was none.
    fn outcome(&self, end: End) -> Kind {
        let members = &self.members;
        let words = [Role::Outcome, Role::Answer].into_iter().filter_map(|role| members.get(role)?.as_name());
        let mut ends = [end].into_iter().chain(words.filter_map(end_named));
        ends.find_map(|end| if let End::Known(kind) = end { Some(kind) } else { None }).unwrap_or_else(|| {
            let is_swap = members.get(Role::Function).and_then(named).is_some_and(is_swap);
            let has_failed = members.get(Role::Outcome) == Some(&Datum::Bool(false)) && !is_swap;
            // An error alone does not say that the operation did not happen.
            if has_failed || self.error().is_some() { Kind::Info } else { Kind::Ok }
        })
    }

    /// The error, unless it says that there was none.
    fn error(&self) -> Option<Datum> {
        let is_error =
            |error: &&Datum| !matches!(error, Datum::Nil | Datum::Bool(false)) && error.as_name() != Some("");
        self.members.get(Role::Error).filter(is_error).cloned()
    }

    /// One end of an operation.
    fn end(&self, kind: Kind, is_response: bool, functions: &mut Interner) -> Result<Entry, Fault> {
        let Self { members, place, .. } = self;
        let name = match members.get(Role::Function) {
            None | Some(Datum::Nil) if is_response => "",
            // Examples of transactions leave it out.
            None | Some(Datum::Nil) => "txn",
            Some(name) => named(name).ok_or_else(|| Fault::new(*place, "`:f` to be a name", quoted(name)))?,
        };
        let function = functions.text(objects::canonical(name));
        let what = if members.get(Role::Process).and_then(named) == Some(NEMESIS) {
            let value = members.get(Role::Value).cloned().unwrap_or_default();
            What::Nemesis { function, value }
        } else {
            let value = if kind == Kind::Invoke { self.argument(name)? } else { self.result(name, kind)? };
            self.client(kind, function, value, self.error())
        };
        let time = members.first(&[Role::Time, if kind == Kind::Invoke { Role::Begin } else { Role::End }]);
        let index = members.get(Role::Index).and_then(Datum::as_integer);
        let id = members.get(Role::Id).filter(|id| !id.is_nil()).cloned();
        Ok(Entry { place: *place, time: time.and_then(Timestamp::read), index, id, what })
    }

    fn client(&self, kind: Kind, function: Arc<str>, value: Datum, error: Option<Datum>) -> What {
        let (process, key) = (self.members.get(Role::Process).cloned(), self.members.get(Role::Key).cloned());
        What::Client { process: process.unwrap_or_default(), kind, function, key, value, error }
    }

    /// The argument of an operation with this name.
    fn argument(&self, name: &str) -> Result<Datum, Fault> {
        let pair = self.members.swap().filter(|_| is_swap(name));
        let value = pair.or_else(|| self.members.first(&[Role::Argument, Role::Value]).cloned());
        if value.is_none() && self.members.has_unknown && objects::needs_argument(objects::canonical(name)) {
            return Err(self.lacks(format!("the argument of the {name}, as `value`")));
        }
        Ok(objects::amount(name, value.unwrap_or_default()))
    }

    /// The result of an operation with this name.
    fn result(&self, name: &str, kind: Kind) -> Result<Datum, Fault> {
        let swapped =
            self.members.get(Role::Outcome).filter(|it| matches!(it, Datum::Bool(_)) && is_swap(name));
        let value = swapped.or(self.members.first(&[Role::Answer, Role::Value]));
        let function = || objects::canonical(name);
        if value.is_none() && self.members.has_unknown && kind == Kind::Ok && objects::is_question(function())
        {
            return Err(self.lacks(format!("the result of the {}, as `value`", function())));
        }
        Ok(value.cloned().unwrap_or_default())
    }

    /// The error for a missing member. It lists the members that are present.
    fn lacks(&self, expected: String) -> Fault {
        let entries = self.row.members();
        let names =
            entries.clone().take(MEMBERS_SHOWN_MAX).map(|(name, _)| shown(name.datum.to_string().as_bytes()));
        let more = (entries.len() > MEMBERS_SHOWN_MAX).then(|| "more".to_owned());
        let names = if entries.len() == 0 {
            "nothing".to_owned()
        } else {
            joined(names.chain(more), ", ").to_string()
        };
        Fault::new(self.place, expected, format!("a map of {names}"))
    }
}

fn is_swap(name: &str) -> bool {
    objects::canonical(name) == "cas"
}

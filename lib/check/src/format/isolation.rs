//! Reads the files of isolation checkers: sessions of transactions on registers, without times.
//!
//! - Plume, PolySI and IsoVista have `w(key,value,session,transaction)` or `r(…)` on each line. The
//!   transaction -1 has aborted.
//! - AWDIT has `w key value` or `r key value` on each line. `-----` ends a transaction, and `=====`
//!   ends a session.
//! - In dbcop's text, `[x:=1 y==2 z==?]` is a transaction, which has aborted if `!` follows. `---`
//!   ends a session.
//! - dbcop's JSON is an array of sessions, each an array of `{"events":[…],"committed":true}`.
//!
//! These files do not order the transactions of different sessions, and the log says so
//! ([`Log::has_real_time`]). A key holds 0 before its first write, unless a transaction writes 0 to
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Format;
use super::builder::Builder;
use super::cursor::{Cursor, shown};
use super::datum::Datum;
use super::entry::Entry;
use super::error::{Fault, Place, ReadError};
use super::header::{Header, Object};
use super::jepsen::find;
use super::json::{self, Layout};
use super::log::Log;
use super::record::{Kind, What};

/// The notation of such a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Plume,
    Awdit,
    DbcopText,
    DbcopJson,
}

impl Dialect {
    /// Recognizes a text by its first operation.
    pub fn of(trimmed: &[u8]) -> Option<Self> {
        let squeezed: Vec<u8> =
            trimmed.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(256).collect();
        let inner = &squeezed[squeezed.iter().take_while(|byte| b"[],".contains(byte)).count()..];
        let begins =
            |names: &[&str]| names.iter().any(|name| inner.starts_with(format!("{{\"{name}\":").as_bytes()));
        let is_wrapped = begins(&["params", "info", "data"]) && find(trimmed, b"\"events\"").is_some();
        if squeezed.starts_with(b"[[") && begins(&["events", "committed"])
            || is_wrapped && find(trimmed, b"\"data\"").is_some()
        {
            return Some(Self::DbcopJson);
        }
        let mut lines = trimmed.split(|byte| *byte == b'\n').map(|line| content(line).trim_ascii());
        match lines.find(|line| !line.iter().all(|byte| b"-=".contains(byte)))? {
            [b'r' | b'w' | b'R' | b'W', rest @ ..] if rest.trim_ascii_start().starts_with(b"(") => {
                Some(Self::Plume)
            }
            [b'r' | b'w' | b'R' | b'W', b' ' | b'\t', ..] => Some(Self::Awdit),
            [b'[', rest @ ..] => {
                let rest = rest.trim_ascii_start();
                let after =
                    rest[rest.iter().take_while(|byte| is_of_name(**byte)).count()..].trim_ascii_start();
                (after.starts_with(b":=") || after.starts_with(b"==")).then_some(Self::DbcopText)
            }
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Plume => "the text of Plume and PolySI",
            Self::Awdit => "AWDIT's text",
            Self::DbcopText => "dbcop's text",
            Self::DbcopJson => "dbcop's JSON",
        }
    }
}

/// A line without its comment.
fn content(line: &[u8]) -> &[u8] {
    if line.trim_ascii_start().starts_with(b"#") {
        &[]
    } else {
        &line[..find(line, b"//").unwrap_or(line.len())]
    }
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii() || matches!(byte, b'_' | b'-' | b'.')
}

/// Reads a whole file.
pub(super) fn read(mut cursor: Cursor<'_>, dialect: Dialect) -> Result<Log, ReadError> {
    let mut sessions = Sessions::default();
    if dialect == Dialect::DbcopJson {
        dbcop_json(&mut cursor, &mut sessions)?;
        return Ok(sessions.finish(Format::Json, dialect.name())?);
    }
    let (mut text, mut position) = (Vec::new(), Position::default());
    while let Some(number) = cursor.line(&mut text)? {
        let mut line = Line { text: content(&text), at: 0, number };
        let is_rule = |sign| line.text.trim_ascii().iter().all(|byte| *byte == sign);
        match dialect {
            _ if line.text.trim_ascii().is_empty() => {}
            Dialect::Plume => plume(&mut line, &mut sessions)?,
            Dialect::Awdit if is_rule(b'-') => position.transaction += 1,
            Dialect::Awdit if is_rule(b'=') => position.session += 1,
            Dialect::Awdit => awdit(&mut line, position, &mut sessions)?,
            _ if is_rule(b'-') => position.session += 1,
            _ => dbcop_text(&mut line, &mut position, &mut sessions)?,
        }
    }
    Ok(sessions.finish(Format::JepsenText, dialect.name())?)
}

/// The numbers of the session and the transaction that are being read.
#[derive(Clone, Copy, Default)]
struct Position {
    session: i64,
    transaction: i64,
}

impl Position {
    fn of(self, sessions: &mut Sessions, place: Place) -> &mut Transaction {
        sessions.transaction(Datum::Integer(self.session), Datum::Integer(self.transaction), place)
    }
}

fn plume(line: &mut Line<'_>, sessions: &mut Sessions) -> Result<(), Fault> {
    const EXPECTED: &str = "`r(key,value,session,transaction)` or `w(key,value,session,transaction)`";
    let (place, is_write) = (line.place(), line.is_write(EXPECTED)?);
    let mut field = |before| line.expect(before, EXPECTED).and_then(|()| line.word(EXPECTED));
    let (key, value, session, id) = (field("(")?, field(",")?, field(",")?, field(",")?);
    line.expect(")", EXPECTED)?;
    line.end()?;
    // All aborted transactions have one number, so each of their writes stands alone.
    let is_aborted = id == Datum::Integer(-1);
    if is_write || !is_aborted {
        let id = if is_aborted { Datum::list([Datum::Integer(line.number as i64)]) } else { id };
        let transaction = sessions.transaction(session, id, place);
        transaction.accesses.push(Access { is_write, key, value });
        transaction.outcome = if is_aborted { Kind::Fail } else { Kind::Ok };
    }
    Ok(())
}

fn awdit(line: &mut Line<'_>, position: Position, sessions: &mut Sessions) -> Result<(), Fault> {
    const EXPECTED: &str =
        "`r key value`, `w key value`, `-----` between transactions or `=====` between sessions";
    let (place, is_write) = (line.place(), line.is_write(EXPECTED)?);
    let (key, value) = (line.word(EXPECTED)?, line.word(EXPECTED)?);
    line.end()?;
    position.of(sessions, place).accesses.push(Access { is_write, key, value });
    Ok(())
}

fn dbcop_text(line: &mut Line<'_>, position: &mut Position, sessions: &mut Sessions) -> Result<(), Fault> {
    const EVENT: &str = "`x:=1`, `x==1`, `x==?`, or `]` at the end of the transaction";
    while line.end().is_err() {
        position.transaction += 1;
        let transaction = position.of(sessions, line.place());
        line.expect("[", "a transaction such as `[x:=1 y==2]`, or `---` between sessions")?;
        while !line.eat("]") {
            let (key, is_write) = (line.word(EVENT)?, line.eat(":="));
            if !is_write {
                line.expect("==", "`:=` for a write or `==` for a read")?;
            }
            let value = if !is_write && line.eat("?") { Datum::Nil } else { line.word("a version")? };
            transaction.accesses.push(Access { is_write, key, value });
            line.eat(",");
        }
        transaction.outcome = if line.eat("!") { Kind::Fail } else { Kind::Ok };
    }
    Ok(())
}

/// Reads an array of sessions, or an object that has one as its `data`.
fn dbcop_json(cursor: &mut Cursor<'_>, sessions: &mut Sessions) -> Result<(), ReadError> {
    let mut position = Position::default();
    let mut data = |cursor: &mut Cursor<'_>| {
        array(cursor, "an array of sessions", &mut |cursor| {
            position.session += 1;
            array(cursor, "a session, an array of transactions", &mut |cursor| {
                position.transaction += 1;
                let (place, value) = (cursor.place(), json::read(cursor, Layout::Free)?);
                Ok(dbcop_transaction(&value, position.of(sessions, place))?)
            })
        })
    };
    if Layout::Free.skip(cursor)? == Some(b'{') {
        json::sequence(cursor, Layout::Free, b'}', |cursor| {
            match json::name(cursor, Layout::Free)?.as_name() {
                Some("data") => data(cursor),
                _ => json::read(cursor, Layout::Free).map(drop),
            }
        })?;
    } else {
        data(cursor)?;
    }
    match Layout::Free.skip(cursor)? {
        None => Ok(()),
        Some(_) => Err(cursor.unexpected("the end of the file after the history")),
    }
}

fn array(
    cursor: &mut Cursor<'_>,
    expected: &str,
    item: &mut dyn FnMut(&mut Cursor<'_>) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    match Layout::Free.skip(cursor)? {
        Some(b'[') => json::sequence(cursor, Layout::Free, b']', item),
        _ => Err(cursor.unexpected(expected)),
    }
}

/// Older versions of dbcop write `success` for `committed`, and events as
/// `{"write":true,"variable":0,"value":1,"success":true}`.
fn dbcop_transaction(value: &Datum, transaction: &mut Transaction) -> Result<(), Fault> {
    let place = transaction.place;
    let bad = |expected, found| {
        Fault::new(place, expected, format!("`{}`", shown(json::Json(found).to_string().as_bytes())))
    };
    let (Some(Datum::List(events)), Some(&Datum::Bool(is_committed))) =
        (value.get("events"), value.get("committed").or(value.get("success")))
    else {
        return Err(bad(r#"a transaction, {"events":[…],"committed":true}"#, value));
    };
    let access = |event: &Datum| {
        let (is_write, key, value) = match (event.as_list(), event.as_map()) {
            (Some([name, key, value]), _) => (is_write(name.as_name()?)?, key, value),
            (_, Some([(name, it)])) => (is_write(name.as_name()?)?, it.get("variable")?, it.get("version")?),
            _ => (*event.get("write")? == Datum::Bool(true), event.get("variable")?, event.get("value")?),
        };
        Some(Access { is_write, key: key.clone(), value: value.clone() })
    };
    for event in events.iter().filter(|event| event.get("success") != Some(&Datum::Bool(false))) {
        let expected = r#"an event, {"Read":{"variable":0,"version":1}} or {"Write":{…}}"#;
        transaction.accesses.push(access(event).ok_or_else(|| bad(expected, event))?);
    }
    transaction.outcome = if is_committed { Kind::Ok } else { Kind::Fail };
    Ok(())
}

/// Whether a name stands for a write or for a read.
pub(super) fn is_write(name: &str) -> Option<bool> {
    let is_among = |names: [&str; 3]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    let is_write = is_among(["w", "write", "put"]);
    (is_write || is_among(["r", "read", "get"])).then_some(is_write)
}

/// A line that is being read.
struct Line<'a> {
    text: &'a [u8],
    at: usize,
    number: u64,
}

impl<'a> Line<'a> {
    /// The rest of the line, after the blanks that come next.
    fn rest(&mut self) -> &'a [u8] {
        let rest = self.text[self.at..].trim_ascii_start();
        self.at = self.text.len() - rest.len();
        rest
    }

    fn place(&mut self) -> Place {
        self.rest();
        let column = 1 + String::from_utf8_lossy(&self.text[..self.at]).chars().count() as u64;
        Place { line: self.number, column }
    }

    fn unexpected(&mut self, expected: &str) -> Fault {
        let found = match self.rest() {
            [] => "the end of the line".to_owned(),
            rest => format!("`{}`", shown(rest)),
        };
        Fault::new(self.place(), expected, found)
    }

    fn eat(&mut self, sign: &str) -> bool {
        let is_next = self.rest().starts_with(sign.as_bytes());
        self.at += if is_next { sign.len() } else { 0 };
        is_next
    }

    fn expect(&mut self, sign: &str, expected: &str) -> Result<(), Fault> {
        if self.eat(sign) { Ok(()) } else { Err(self.unexpected(expected)) }
    }

    fn end(&mut self) -> Result<(), Fault> {
        if self.rest().is_empty() { Ok(()) } else { Err(self.unexpected("the end of the line")) }
    }

    /// The name or the number that comes next, without consuming it.
    fn name(&mut self) -> Option<&'a str> {
        let rest = self.rest();
        let name = &rest[..rest.iter().take_while(|byte| is_of_name(**byte)).count()];
        str::from_utf8(name).ok().filter(|name| !name.is_empty())
    }

    fn word(&mut self, expected: &str) -> Result<Datum, Fault> {
        let name = self.name().ok_or_else(|| self.unexpected(expected))?;
        self.at += name.len();
        Ok(match name {
            "nil" | "null" => Datum::Nil,
            _ => name.parse().map_or_else(|_| Datum::word(name), Datum::Integer),
        })
    }

    fn is_write(&mut self, expected: &str) -> Result<bool, Fault> {
        let known = self.name().and_then(|name| Some((name.len(), is_write(name)?)));
        let (length, is_write) = known.ok_or_else(|| self.unexpected(expected))?;
        self.at += length;
        Ok(is_write)
    }
}

/// A read or a write of a register.
pub(super) struct Access {
    pub is_write: bool,
    pub key: Datum,
    pub value: Datum,
}

/// A transaction, with the place of its first access.
pub(super) struct Transaction {
    place: Place,
    pub accesses: Vec<Access>,
    pub outcome: Kind,
}

/// The transactions of each session, in the order in which the file first names them.
#[derive(Default)]
pub(super) struct Sessions {
    transactions: BTreeMap<Datum, Vec<Transaction>>,
    /// By session and id, the index of a transaction within its session.
    indices: BTreeMap<(Datum, Datum), usize>,
}

const ZERO: Datum = Datum::Integer(0);

impl Sessions {
    /// The transaction with this id in a session. A new one begins at `place`.
    pub fn transaction(&mut self, session: Datum, id: Datum, place: Place) -> &mut Transaction {
        let transactions = self.transactions.entry(session.clone()).or_default();
        let index = *self.indices.entry((session, id)).or_insert_with(|| {
            transactions.push(Transaction { place, accesses: Vec::new(), outcome: Kind::Ok });
            transactions.len() - 1
        });
        &mut transactions[index]
    }

    /// The log, in which the sessions advance side by side.
    pub fn finish(mut self, format: Format, notation: &'static str) -> Result<Log, Fault> {
        let initial = self.settle_zeros();
        let [function, read, write] = ["txn", "r", "w"].map(Arc::<str>::from);
        let part = |Access { is_write, key, value }| {
            Datum::List([Datum::Word(Arc::clone(if is_write { &write } else { &read })), key, value].into())
        };
        let mut sessions =
            Vec::from_iter(self.transactions.into_iter().map(|(name, all)| (name, all.into_iter())));
        let (mut builder, mut round) = (Builder::default(), Vec::new());
        while !sessions.is_empty() {
            sessions
                .retain_mut(|(name, all)| all.next().map(|next| round.push((name.clone(), next))).is_some());
            let mut ends = Vec::with_capacity(round.len());
            for (process, Transaction { place, accesses, outcome }) in round.drain(..) {
                let value = Datum::List(accesses.into_iter().map(part).collect());
                let end = |kind| {
                    let (process, function, value) = (process.clone(), Arc::clone(&function), value.clone());
                    Entry::plain(
                        place,
                        What::Client { process, kind, function, key: None, value, error: None },
                    )
                };
                builder.take(end(Kind::Invoke), None)?;
                ends.push(end(outcome));
            }
            ends.into_iter().try_for_each(|end| builder.take(end, None))?;
        }
        let mut log =
            builder.finish(format, Header { object: Some(Object::ReadWrite), initial, source: None })?;
        (log.origin.notation, log.origin.lacks_real_time) = (Some(notation), true);
        Ok(log)
    }

    /// Makes reads of a 0 that nobody wrote reads of the initial value, and returns that value if
    /// the file implies one.
    fn settle_zeros(&mut self) -> Option<Datum> {
        let all = self.transactions.values_mut().flatten().flat_map(|it| &mut it.accesses);
        let (writes, reads): (Vec<_>, Vec<_>) = all.filter(|it| it.value == ZERO).partition(|it| it.is_write);
        if writes.is_empty() {
            return (!reads.is_empty()).then_some(ZERO);
        }
        let written: BTreeSet<&Datum> = writes.iter().map(|write| &write.key).collect();
        reads
            .into_iter()
            .filter(|read| !written.contains(&read.key))
            .for_each(|read| read.value = Datum::Nil);
        Some(Datum::Nil)
    }
}

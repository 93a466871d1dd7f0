//! Requests to an etcd-like store and its answers, with revisions.
//!
//! A request is a map, and so is its answer; the members are those of etcd's own messages, under
//! short names. A key or a value is a text, or `{"hex":"00ff"}` if its bytes are not text. This
//! module has both directions: the laboratory and the load generator write the format that [`etcd`]
//! reads.
//!
//! | `f` | request | answer, with the `revision` of the header |
//! |---|---|---|
//! | `range` | `key`, `end`, `limit`, `count_only` | `kvs`, `count` (their number, if it is left out) |
//! | `put` | `key`, `value`, `lease`, `prev` | `prev`: the pair before, if requested |
//! | `delete` | `key`, `end`, `prev` | `deleted`, `prev`: the pairs before, if requested |
//! | `txn` | `if`, `then`, `else` | `succeeded`, `answers` |
//! | `revoke` | `lease` | |
//!
//! A pair has `key`, `value`, `create`, `mod`, `version` and `lease`. A condition has `key`, `end`,
//! `is` (`=`, `!=`, `<` or `>`), and the operand under the name of the compared field: `value`,
//! `version`, `create`, `mod` or `lease`. A request in a transaction, and its answer, is a map with
//! one member: `{"put":{…}}`. Numbers that are 0, switches that are off and empty lists may be left
//! out. A pair's `create` and `version` are null if they were not recorded.

use std::sync::Arc;

use super::super::datum::Datum;
use super::super::error::{Fault, Place};
use super::super::log::{Log, Operation};
use super::{Converted, has_failed, misfit, returned, strange_answer};
use crate::specification::key_value::{
    Answer, Blob, Compare, Operand, Pair, Relation, Reply, Request, Span, SpanEnd, Store,
};

/// The names of requests.
pub(in crate::format) const FUNCTIONS: [&str; 5] = ["range", "put", "delete", "txn", "revoke"];

/// A request to an etcd, with its answer if there is one.
///
/// # Errors
/// The operation does not fit this object; the fault says what was expected.
pub fn etcd(operation: &Operation) -> Converted<Request, Answer> {
    let function = &*operation.function;
    let requested = Members { operation, value: &operation.argument, of: function, is_answer: false };
    let request = requested.request(function)?;
    let Some(value) = returned(operation) else {
        return Ok((!has_failed(operation)).then_some((request, None)));
    };
    let answered = Members { operation, value, of: function, is_answer: true };
    let answer = Answer { revision: answered.number("revision", None)?, reply: answered.reply(&request)? };
    Ok(Some((request, Some(answer))))
}

/// The store before the first operation: `{"revision":7,"kvs":[…]}` in the header, or a new one.
///
/// # Errors
/// The header says something else.
pub fn etcd_store(log: &Log) -> Result<Store, Fault> {
    let mut store = Store::default();
    let Some(initial) = log.header.initial.as_ref().filter(|initial| !initial.is_nil()) else {
        return Ok(store);
    };
    let bad = |expected: &str| Fault::new(Place { line: 1, column: 1 }, expected, format!("`{initial}`"));
    let revision = initial.get("revision").and_then(Datum::as_unsigned).ok_or_else(|| {
        bad("\"initial\" of an etcd to be the store's {\"revision\":…,\"kvs\":[…]}, or to be left out")
    })?;
    for pair in initial.get("kvs").and_then(Datum::as_list).unwrap_or_default() {
        let is_whole = |pair: &Pair| pair.create_revision.max(pair.version) != Pair::UNRECORDED;
        store.restore(pair_of(pair).filter(is_whole).ok_or_else(|| bad(PAIR))?);
    }
    if store.revision > revision && !store.is_empty() {
        return Err(bad("an initial \"revision\" that no pair's \"mod\" is above"));
    }
    store.revision = revision;
    Ok(store)
}

/// The revision above which the store may skip revisions: `"skips_after"` of the initial state.
///
/// # Errors
/// It is not a number.
pub(crate) fn etcd_skips_after(log: &Log) -> Result<Option<u64>, Fault> {
    let given = log.header.initial.as_ref().and_then(|initial| initial.get("skips_after"));
    let bad = |found| Fault::new(Place { line: 1, column: 1 }, "a revision as \"skips_after\"", found);
    given.map(|given| given.as_unsigned().ok_or_else(|| bad(format!("`{given}`")))).transpose()
}

const PAIR: &str = "a pair with \"key\", \"value\", \"create\", \"mod\" and \"version\"";

/// The name and the argument of a request, as they are written.
pub fn etcd_request(request: &Request) -> (&'static str, Datum) {
    let part = |request: &Request| Datum::map([etcd_request(request)]);
    let members = match request {
        Request::Range { span, limit, count_only } => Written::span(span)
            .unless_empty("limit", number(*limit))
            .unless_empty("count_only", Datum::Bool(*count_only)),
        Request::Put { key, value, lease, return_previous } => Written::pair(key, value)
            .unless_empty("lease", Datum::Integer(*lease))
            .unless_empty("prev", Datum::Bool(*return_previous)),
        Request::Delete { span, return_previous } => {
            Written::span(span).unless_empty("prev", Datum::Bool(*return_previous))
        }
        Request::Txn { compares, success, failure } => Written::default()
            .list("if", compares, compare)
            .list("then", success, part)
            .list("else", failure, part),
        Request::Revoke { lease } => Written::default().put("lease", Datum::Integer(*lease)),
    };
    (etcd_name(request), members.map())
}

/// An answer as it is written.
pub fn etcd_answer(answer: &Answer) -> Datum {
    reply(Written::default().put("revision", number(answer.revision)), &answer.reply).1
}

/// The name of a reply, and its members after those that are given.
fn reply(members: Written, answer: &Reply) -> (&'static str, Datum) {
    let (name, members) = match answer {
        Reply::Range { pairs, count } if *count == pairs.len() as u64 => {
            ("range", members.list("kvs", pairs, pair))
        }
        Reply::Range { pairs, count } => {
            ("range", members.list("kvs", pairs, pair).put("count", number(*count)))
        }
        Reply::Put { previous } => {
            ("put", members.unless_empty("prev", previous.as_ref().map(pair).unwrap_or_default()))
        }
        Reply::Delete { deleted, previous } => {
            ("delete", members.unless_empty("deleted", number(*deleted)).list("prev", previous, pair))
        }
        Reply::Txn { succeeded, replies } => {
            let part = |inner: &Reply| Datum::map([reply(Written::default(), inner)]);
            ("txn", members.put("succeeded", Datum::Bool(*succeeded)).list("answers", replies, part))
        }
        Reply::Revoke => ("revoke", members),
    };
    (name, members.map())
}

/// The relations of conditions, with their signs.
const RELATIONS: [(Relation, &str); 4] =
    [(Relation::Equal, "="), (Relation::NotEqual, "!="), (Relation::Greater, ">"), (Relation::Less, "<")];

fn compare(compare: &Compare) -> Datum {
    let (name, operand) = match &compare.operand {
        Operand::Version(version) => ("version", number(*version)),
        Operand::CreateRevision(revision) => ("create", number(*revision)),
        Operand::ModRevision(revision) => ("mod", number(*revision)),
        Operand::Value(value) => ("value", text(value)),
        Operand::Lease(lease) => ("lease", Datum::Integer(*lease)),
    };
    let (_, sign) = RELATIONS.iter().find(|(known, _)| *known == compare.relation).expect("all are listed");
    Written::span(&compare.span).put(name, operand).put("is", Datum::text(sign)).map()
}

fn pair(pair: &Pair) -> Datum {
    let recorded = |value| if value == Pair::UNRECORDED { Datum::Nil } else { number(value) };
    let members = Written::pair(&pair.key, &pair.value).put("create", recorded(pair.create_revision));
    let members = members.put("mod", number(pair.mod_revision)).put("version", recorded(pair.version));
    members.unless_empty("lease", Datum::Integer(pair.lease)).map()
}

/// Bytes as a text, or as hexadecimal digits if they are not UTF-8.
fn text(bytes: &[u8]) -> Datum {
    let digits = || {
        bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).filter_map(|it| char::from_digit(it.into(), 16))
    };
    str::from_utf8(bytes)
        .map_or_else(|_| Datum::map([("hex", Datum::text(String::from_iter(digits())))]), Datum::text)
}

fn number(number: u64) -> Datum {
    Datum::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// The members of a map that is being written.
#[derive(Default)]
struct Written(Vec<(&'static str, Datum)>);

impl Written {
    fn pair(key: &[u8], value: &[u8]) -> Self {
        Self(vec![("key", text(key)), ("value", text(value))])
    }

    fn span(span: &Span) -> Self {
        let end = match &span.end {
            SpanEnd::Single => Datum::Nil,
            SpanEnd::Before(before) => text(before),
            SpanEnd::Unbounded => Datum::text("\0"),
        };
        Self::default().put("key", text(&span.from)).unless_empty("end", end)
    }

    fn put(mut self, name: &'static str, value: Datum) -> Self {
        self.0.push((name, value));
        self
    }

    /// Leaves out nil, 0 and false.
    fn unless_empty(self, name: &'static str, value: Datum) -> Self {
        if matches!(value, Datum::Nil | Datum::Integer(0) | Datum::Bool(false)) {
            self
        } else {
            self.put(name, value)
        }
    }

    fn list<T>(self, name: &'static str, items: &[T], write: impl Fn(&T) -> Datum) -> Self {
        if items.is_empty() { self } else { self.put(name, Datum::List(items.iter().map(write).collect())) }
    }

    fn map(self) -> Datum {
        Datum::map(self.0)
    }
}

/// The members of a map, which is being read. Errors name the map and the member.
#[derive(Clone, Copy)]
struct Members<'a> {
    operation: &'a Operation,
    value: &'a Datum,
    /// The kind of map, in a word.
    of: &'a str,
    is_answer: bool,
}

impl<'a> Members<'a> {
    fn fault(&self, expected: String, found: &Datum) -> Fault {
        if self.is_answer {
            return strange_answer(
                self.operation,
                &format!("the answer to a {} to have {expected}", self.of),
                found,
            );
        }
        misfit(self.operation, &format!("a {} to have {expected}", self.of), found)
    }

    fn bad<T>(&self, expected: impl Into<String>) -> Result<T, Fault> {
        Err(self.fault(expected.into(), self.value))
    }

    fn within(self, value: &'a Datum, of: &'a str) -> Self {
        Self { value, of, ..self }
    }

    fn get(&self, name: &str) -> Option<&'a Datum> {
        self.value.get(name).filter(|value| !value.is_nil())
    }

    /// The member with a name, which `read` understands if it is of this `kind`. A missing member
    /// has the value `missing`, if there is one.
    fn member<T>(
        &self,
        name: &str,
        kind: &str,
        missing: Option<T>,
        read: impl Fn(&'a Datum) -> Option<T>,
    ) -> Result<T, Fault> {
        self.get(name).map_or(missing, read).map_or_else(|| self.bad(format!("\"{name}\", {kind}")), Ok)
    }

    fn number(&self, name: &str, missing: Option<u64>) -> Result<u64, Fault> {
        self.member(name, "a whole number", missing, Datum::as_unsigned)
    }

    fn lease(&self) -> Result<i64, Fault> {
        self.member("lease", "a whole number", Some(0), Datum::as_integer)
    }

    fn flag(&self, name: &str, missing: Option<bool>) -> Result<bool, Fault> {
        self.member(name, "true or false", missing, |it| {
            if let Datum::Bool(is_on) = *it { Some(is_on) } else { None }
        })
    }

    fn blob(&self, name: &str) -> Result<Blob, Fault> {
        self.member(name, "a text, or {\"hex\":\"…\"}", None, bytes_of)
    }

    fn list(&self, name: &str) -> Result<&'a [Datum], Fault> {
        self.member(name, "a list", Some(&[]), Datum::as_list)
    }

    fn span(&self) -> Result<Span, Fault> {
        let from = self.blob("key")?;
        let end = match self.get("end").map(|_| self.blob("end")).transpose()?.as_deref() {
            None | Some([]) => SpanEnd::Single,
            Some([0]) => SpanEnd::Unbounded,
            Some(before) => SpanEnd::Before(before.into()),
        };
        Ok(Span { from, end })
    }

    fn request(&self, name: &str) -> Result<Request, Fault> {
        if !FUNCTIONS.contains(&name) {
            return Err(misfit(self.operation, "range, put, delete, txn or revoke", name));
        }
        if !matches!(self.value, Datum::Map(_)) {
            let expected = format!("a request to an etcd in a \"value\" such as {}", example(name));
            return Err(misfit(self.operation, &expected, self.value));
        }
        Ok(match name {
            "range" => Request::Range {
                span: self.span()?,
                limit: self.number("limit", Some(0))?,
                count_only: self.flag("count_only", Some(false))?,
            },
            "put" => Request::Put {
                key: self.blob("key")?,
                value: self.blob("value")?,
                lease: self.lease()?,
                return_previous: self.flag("prev", Some(false))?,
            },
            "delete" => {
                Request::Delete { span: self.span()?, return_previous: self.flag("prev", Some(false))? }
            }
            "txn" => {
                let compares = self.list("if")?.iter().map(|each| self.within(each, "condition").compare());
                Request::Txn {
                    compares: compares.collect::<Result<_, _>>()?,
                    success: self.parts("then")?,
                    failure: self.parts("else")?,
                }
            }
            _ => Request::Revoke { lease: self.lease()? },
        })
    }

    fn parts(&self, list: &str) -> Result<Vec<Request>, Fault> {
        self.list(list)?.iter().map(|each| self.part(each)).collect()
    }

    /// A request within a transaction.
    fn part(&self, part: &'a Datum) -> Result<Request, Fault> {
        let Some((name, requested)) = single(part) else {
            let expected = "requests such as {\"put\":{…}}, one in each map".to_owned();
            return Err(self.fault(expected, part));
        };
        self.within(requested, name).request(name)
    }

    fn compare(&self) -> Result<Compare, Fault> {
        let named = ["value", "version", "create", "mod", "lease"];
        let mut given = named.into_iter().filter(|name| self.get(name).is_some());
        let (Some(name), None) = (given.next(), given.next()) else {
            return self.bad("one of \"value\", \"version\", \"create\", \"mod\" and \"lease\"");
        };
        let operand = match name {
            "value" => Operand::Value(self.blob(name)?),
            "version" => Operand::Version(self.number(name, None)?),
            "create" => Operand::CreateRevision(self.number(name, None)?),
            "mod" => Operand::ModRevision(self.number(name, None)?),
            _ => Operand::Lease(self.lease()?),
        };
        let known = |sign: &Datum| Some(RELATIONS.iter().find(|(_, known)| sign.as_name() == Some(known))?.0);
        let relation = self.member("is", "one of =, !=, < and >", Some(Relation::Equal), known)?;
        Ok(Compare { span: self.span()?, operand, relation })
    }

    fn reply(&self, request: &Request) -> Result<Reply, Fault> {
        if !matches!(self.value, Datum::Map(_)) {
            return self.bad("members, as in {\"revision\":7}");
        }
        Ok(match request {
            Request::Range { .. } => {
                let pairs = self.pairs("kvs")?;
                Reply::Range { count: self.number("count", Some(pairs.len() as u64))?, pairs }
            }
            Request::Put { .. } => {
                let previous = self.get("prev").map(|previous| self.pair(previous));
                Reply::Put { previous: previous.transpose()? }
            }
            Request::Delete { .. } => {
                Reply::Delete { deleted: self.number("deleted", Some(0))?, previous: self.pairs("prev")? }
            }
            Request::Txn { success, failure, .. } => {
                let succeeded = self.flag("succeeded", None)?;
                let (list, requested) = if succeeded { ("then", success) } else { ("else", failure) };
                let answers = self.list("answers")?;
                if answers.len() != requested.len() {
                    return self.bad(format!("{} answers, as \"{list}\" has requests", requested.len()));
                }
                let replies = requested.iter().zip(answers).map(|(requested, answer)| {
                    let name = etcd_name(requested);
                    match single(answer) {
                        Some((same, answer)) if same == name => self.within(answer, name).reply(requested),
                        _ => Err(self.fault(format!("{{\"{name}\":{{…}}}} in its place"), answer)),
                    }
                });
                Reply::Txn { succeeded, replies: replies.collect::<Result<_, _>>()? }
            }
            Request::Revoke { .. } => Reply::Revoke,
        })
    }

    fn pairs(&self, name: &str) -> Result<Vec<Pair>, Fault> {
        self.list(name)?.iter().map(|each| self.pair(each)).collect()
    }

    fn pair(&self, value: &Datum) -> Result<Pair, Fault> {
        pair_of(value).ok_or_else(|| self.fault(PAIR.to_owned(), value))
    }
}

fn etcd_name(request: &Request) -> &'static str {
    match request {
        Request::Range { .. } => "range",
        Request::Put { .. } => "put",
        Request::Delete { .. } => "delete",
        Request::Txn { .. } => "txn",
        Request::Revoke { .. } => "revoke",
    }
}

/// An example of the request with this name, for error messages.
fn example(name: &str) -> &'static str {
    match name {
        "range" => "{\"key\":\"a\",\"end\":\"b\"}",
        "put" => "{\"key\":\"a\",\"value\":\"1\"}",
        "delete" => "{\"key\":\"a\"}",
        "txn" => "{\"if\":[{\"key\":\"a\",\"mod\":7}],\"then\":[{\"put\":{\"key\":\"a\",\"value\":\"1\"}}]}",
        _ => "{\"lease\":5}",
    }
}

/// The name and the value of a map with one member.
fn single(value: &Datum) -> Option<(&str, &Datum)> {
    let [(name, value)] = value.as_map()? else { return None };
    Some((name.as_name()?, value))
}

fn pair_of(value: &Datum) -> Option<Pair> {
    let number = |name| value.get(name)?.as_unsigned();
    let recorded = |name| if value.get(name)?.is_nil() { Some(Pair::UNRECORDED) } else { number(name) };
    let lease = value.get("lease").filter(|lease| !lease.is_nil()).map_or(Some(0), Datum::as_integer)?;
    Some(Pair {
        key: bytes_of(value.get("key")?)?,
        value: bytes_of(value.get("value")?)?,
        create_revision: recorded("create")?,
        mod_revision: number("mod")?,
        version: recorded("version")?,
        lease,
    })
}

/// The bytes of a text, or those that `{"hex":"…"}` tells.
fn bytes_of(value: &Datum) -> Option<Blob> {
    match value {
        Datum::Text(text) => Some(Arc::from(text.as_bytes())),
        Datum::Integer(number) => Some(Arc::from(number.to_string().as_bytes())),
        _ => {
            let digits = value.get("hex")?.as_name()?.as_bytes();
            let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
            if digits.len() % 2 != 0 || !digits.is_ascii() {
                return None;
            }
            digits.chunks(2).map(byte).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::log::Ending;
    use super::*;
    use crate::history::Client;
    use std::time::Duration;

    fn read_back(request: &Request, answer: &Answer) -> Option<(Request, Option<Answer>)> {
        let place = Place { line: 2, column: 1 };
        let (function, argument) = etcd_request(request);
        let ending = Ending::Returned { at: Duration::ZERO, value: etcd_answer(answer), place };
        let function = Arc::from(function);
        let (client, invoked) = (Client(1), Duration::ZERO);
        etcd(&Operation { client, function, key: None, argument, invoked, place, ending }).expect("it fits")
    }

    fn some_pair(value: &[u8]) -> Pair {
        let (key, value) = (b"k"[..].into(), value.into());
        Pair { key, value, create_revision: 2, mod_revision: 7, version: 3, lease: -4 }
    }

    #[test]
    fn what_is_written_is_read_back() {
        let span = Span { from: b"\xff\0"[..].into(), end: SpanEnd::Before(b"\xff\x01"[..].into()) };
        let range = Request::Range { span: span.clone(), limit: 2, count_only: false };
        let put =
            Request::Put { key: b"a"[..].into(), value: b""[..].into(), lease: 9, return_previous: true };
        let delete = Request::Delete { span: Span::everything(), return_previous: true };
        let compares = [Operand::Value(b"x"[..].into()), Operand::Lease(3), Operand::ModRevision(0)]
            .into_iter()
            .zip([Relation::Greater, Relation::Less, Relation::NotEqual])
            .map(|(operand, relation)| Compare { span: span.clone(), operand, relation });
        let txn = Request::Txn {
            compares: compares.collect(),
            success: vec![put.clone(), range.clone()],
            failure: vec![delete.clone()],
        };
        let pairs = vec![some_pair(b"1"), some_pair(b"\xfe")];
        let found = Reply::Range { pairs: pairs.clone(), count: 5 };
        let gone = Reply::Delete { deleted: 2, previous: pairs };
        let was = Reply::Put { previous: Some(some_pair(b"")) };
        let both = Reply::Txn { succeeded: true, replies: vec![was.clone(), found.clone()] };
        let other = Reply::Txn { succeeded: false, replies: vec![gone.clone()] };
        let cases = [
            (range, found),
            (put, was),
            (delete, gone),
            (txn.clone(), both),
            (txn, other),
            (Request::Revoke { lease: 77 }, Reply::Revoke),
        ];
        for (request, reply) in cases {
            let answer = Answer { revision: 8, reply };
            assert_eq!(read_back(&request, &answer), Some((request, Some(answer))));
        }
    }
}

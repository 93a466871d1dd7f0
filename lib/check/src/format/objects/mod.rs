//! Turns the operations of a log into those of a specification.
//!
//! A log only has names and values. [`Object::guess`] derives the kind of object from them. For
//! each kind there is a function here that converts an operation of the log, and names the line
//! that does not fit. Names have the meaning that Jepsen and similar tools give them.

mod etcd;
mod functions;
mod initial;
mod keys;
mod lock;
mod plain;
mod register;
mod store;

use std::collections::BTreeSet;
use std::fmt;

use super::datum::Datum;
use super::error::Fault;
use super::log::{Ending, Log, Operation};
use crate::history::{History, OperationId, Recorder};
use crate::words::{cut, joined};

pub use super::header::Object;
pub(super) use etcd::FUNCTIONS as ETCD_FUNCTIONS;
pub(crate) use etcd::etcd_skips_after;
pub use etcd::{etcd, etcd_answer, etcd_request, etcd_store};
pub(crate) use functions::is_question;
pub(super) use functions::{amount, canonical, is_repeated, needs_argument};
pub use initial::{assumed_initial, initial_value};
pub(super) use keys::nest_keyed_swap;
pub use keys::{Keying, Parts, keying};
pub use lock::lock;
pub(crate) use plain::times_changed;
pub use plain::{counter, queue, set};
pub use register::{cas_register, tells_refusals};
pub use store::{entries, entry};

impl Object {
    /// Determines the object of a log from its header, or else from its operations.
    ///
    /// # Errors
    /// Returns a sentence that names the part that is not understood.
    pub fn guess(log: &Log) -> Result<Self, String> {
        if let Some(object) = log.header.object {
            return Ok(object);
        }
        let functions: BTreeSet<&str> = log.operations.iter().map(|operation| &*operation.function).collect();
        let is_among = |names: &[&str]| functions.iter().all(|function| names.contains(function));
        let has = |name: &str| functions.contains(name);
        if functions.is_empty() {
            let example = log.format.operation();
            return Err(format!("line 1: expected operations, {example}, found none in the whole history"));
        }
        let is_request = |operation: &Operation| matches!(operation.argument, Datum::Map(_));
        if is_among(&etcd::FUNCTIONS) && log.operations.iter().all(is_request) {
            return Ok(Self::Etcd);
        }
        if has("txn") || log.operations.iter().any(is_transaction) {
            if let Some(other) = log.operations.iter().find(|operation| !is_transaction_or_empty(operation)) {
                return Err(format!(
                    "some operations are transactions, but that of line {} is not: `{} {}`",
                    other.place.line,
                    other.function,
                    cut(&other.argument.to_string(), ARGUMENT_CHARACTERS_MAX)
                ));
            }
            return Ok(transactional(log));
        }
        let returned_map =
            |read: &&Operation| &*read.function == "read" && returned(read).and_then(Datum::as_map).is_some();
        if let Some(read) = log.operations.iter().find(returned_map) {
            return Err(format!(
                "the read of line {} returned several values at once, as in a test of bank accounts; write the \
                 reads and writes of such an object as transactions (list-append or rw-register)",
                read.place.line
            ));
        }
        if let Some(object) = read_at_once(log)? {
            return Ok(object);
        }
        let guesses: &[(Self, &[&str])] = &[
            (Self::Register, &["read", "write"]),
            (Self::CasRegister, &["read", "write", "cas"]),
            (Self::KeyValue, &["get", "put", "append", "delete", "cas"]),
            (Self::Queue, &["enqueue", "dequeue"]),
            (Self::Mutex, &["acquire", "release"]),
            (Self::Lock, &["acquire", "release", "use"]),
            (Self::Counter, &["add-and-get", "add", "read"]),
            (Self::Set, &["add", "remove", "contains", "elements", "read", "final-read"]),
            (Self::Register, &ACCESSES),
            (Self::CasRegister, &["read", "r", "get", "write", "w", "put", "cas"]),
        ];
        for (object, names) in guesses {
            let fits = match object {
                // Both have additions and reads; the results of reads distinguish them.
                Self::Counter => has("add-and-get") || counts(log),
                Self::Mutex => log.operations.iter().all(|operation| operation.argument.is_nil()),
                _ => true,
            };
            if is_among(names) && fits {
                return Ok(*object);
            }
        }
        Err(unknown_object(log, &functions))
    }
}

/// The message for operations that fit no object: a hint about known tests of this kind, or the
/// kinds of objects.
fn unknown_object(log: &Log, functions: &BTreeSet<&str>) -> String {
    let first = |name: &&str| log.operations.iter().find(|operation| &*operation.function == *name);
    let names = functions.iter().take(FUNCTIONS_SHOWN_MAX).filter_map(first);
    let names = joined(names.map(|first| format!("{} (line {})", first.function, first.place.line)), ", ");
    let hint = if functions.contains("drain") {
        "a drain is many dequeues in an unknown order: write it as one dequeue each"
    } else if functions.contains("transfer") {
        "write the operations of a test of bank accounts as transactions (rw-register)"
    } else {
        &format!("name the object with --spec ({})", Object::names())
    };
    format!("no known object has the operations {names}; {hint}")
}

/// How much of an argument a sentence repeats.
const ARGUMENT_CHARACTERS_MAX: usize = 80;
/// How many functions a sentence names.
const FUNCTIONS_SHOWN_MAX: usize = 8;

/// The names of plain reads and writes.
const ACCESSES: [&str; 6] = ["read", "r", "get", "write", "w", "put"];

/// Whether single values are written and all of them are read at once. Then it is a set and not a
/// register. (Jepsen's tests of comments and of causal reverse are written this way.)
fn read_at_once(log: &Log) -> Result<Option<Object>, String> {
    let is_access = |operation: &Operation| ACCESSES.contains(&&*operation.function);
    if !log.operations.iter().all(is_access) {
        return Ok(None);
    }
    let keying = keying(log);
    let (mut one, mut several) = (None, None);
    for operation in log.operations.iter().filter(|operation| !has_failed(operation)) {
        let Ok(Parts { argument, answer, .. }) = keying.split(operation) else { return Ok(None) };
        if !is_question(&operation.function) {
            if argument.as_list().is_some() {
                return Ok(None);
            }
            continue;
        }
        match answer {
            Some(Datum::List(_)) => several = several.or(Some(operation.place.line)),
            Some(answer) if !answer.is_nil() => one = one.or(Some(operation.place.line)),
            _ => {}
        }
    }
    match (one, several) {
        (_, None) => Ok(None),
        (None, Some(_)) => Ok(Some(Object::Set)),
        (Some(one), Some(several)) => Err(format!(
            "the read of line {one} returned one value and that of line {several} a list, though none was \
             written: name the object with --spec (register or set)"
        )),
    }
}

/// Whether it is a counter: integers are added, and reads return integers if they return anything.
fn counts(log: &Log) -> bool {
    let keying = keying(log);
    let parts = |operation| keying.split(operation).ok();
    let of = |function: &'static str| log.operations.iter().filter(move |each| &*each.function == function);
    let mut added = of("add").filter_map(parts).map(|parts| parts.argument);
    let mut answers = of("read").filter_map(parts).filter_map(|parts| parts.answer).peekable();
    // If every read found nothing, it is an empty set.
    let is_any = answers.peek().is_none()
        || of("read").filter_map(parts).any(|parts| parts.answer.is_some_and(|it| !it.is_nil()));
    is_any && added.all(is_integer) && answers.all(|answer| answer.is_nil() || is_integer(answer))
}

fn is_integer(value: &Datum) -> bool {
    value.as_integer().is_some()
}

/// Whether the argument or the result is a list of micro-operations: `[[r x nil] [w y 3]]`.
fn is_transaction(operation: &Operation) -> bool {
    has_parts(&operation.argument) || returned(operation).is_some_and(has_parts)
}

/// Whether a value is a list of micro-operations.
pub(crate) fn has_parts(value: &Datum) -> bool {
    value.as_list().is_some_and(|parts| !parts.is_empty() && parts.iter().all(is_part))
}

/// Whether a value is a micro-operation: its name, a key, and a value, which a read may leave out.
pub(crate) fn is_part(value: &Datum) -> bool {
    let Some([name, _key, rest @ ..]) = value.as_list() else { return false };
    rest.len() <= 1 && name.as_name().is_some_and(|name| PARTS.contains(&name))
}

/// The names of micro-operations.
pub(crate) const PARTS: [&str; 5] = ["r", "read", "w", "write", "append"];

/// Whether it is a transaction, possibly without micro-operations.
fn is_transaction_or_empty(operation: &Operation) -> bool {
    let is_empty = |value: &Datum| value.is_nil() || value.as_list().is_some_and(<[Datum]>::is_empty);
    is_transaction(operation) || &*operation.function == "txn" || is_empty(&operation.argument)
}

/// The kind of transactions: those with appends work on lists.
fn transactional(log: &Log) -> Object {
    // A read that returns a list is of a key to which elements were appended.
    let is_of_list = |part: &Datum| matches!(part.as_list(), Some([name, _, value]) if name.as_name() == Some("append") || value.as_list().is_some());
    let values = log.operations.iter().flat_map(|operation| [Some(&operation.argument), returned(operation)]);
    if values.flatten().filter_map(Datum::as_list).flatten().any(is_of_list) {
        Object::ListAppend
    } else {
        Object::ReadWrite
    }
}

/// An operation in the terms of a specification: its input and, if it returned, its output. `None`
/// if it is not part of the history, as failed operations usually are not.
pub type Converted<I, O> = Result<Option<(I, Option<O>)>, Fault>;

/// A history of a specification, with the index of each operation in the log.
#[derive(Clone, Debug)]
pub struct Typed<I, O> {
    /// The history.
    pub history: History<I, O>,
    /// For each of its operations, the index in the log.
    pub sources: Vec<usize>,
}

/// Converts a log into a history, with `convert` for each operation.
///
/// # Errors
/// `convert` rejects an operation.
pub fn typed<I, O>(
    log: &Log,
    mut convert: impl FnMut(&Operation) -> Converted<I, O>,
) -> Result<Typed<I, O>, Fault> {
    let mut recorder = Recorder::new();
    let mut sources = Vec::new();
    let mut in_flight: Vec<Option<(OperationId, Option<O>)>> = log.operations.iter().map(|_| None).collect();
    for end in log.ends() {
        let operation = &log.operations[end.operation];
        let impossible = "the log was put together so";
        if end.is_invocation {
            let Some((input, output)) = convert(operation)? else { continue };
            let id = recorder.invoke(operation.client, end.at, input).expect(impossible);
            in_flight[end.operation] = Some((id, output));
            sources.push(end.operation);
        } else if let Some((id, output)) = in_flight[end.operation].take() {
            match output {
                Some(output) => recorder.complete(id, end.at, output).expect(impossible),
                None => recorder.abandon(id).expect(impossible),
            }
        }
    }
    Ok(Typed { history: recorder.finish(), sources })
}

/// The value with which an operation returned; `None` if it failed or is unknown.
pub(crate) fn returned(operation: &Operation) -> Option<&Datum> {
    if let Ending::Returned { value, .. } = &operation.ending { Some(value) } else { None }
}

/// Whether an operation certainly did not happen.
pub(crate) fn has_failed(operation: &Operation) -> bool {
    matches!(operation.ending, Ending::Failed { .. })
}

/// The error for an operation that does not fit the object.
fn misfit(operation: &Operation, expected: &str, found: impl fmt::Display) -> Fault {
    Fault::new(operation.place, expected, format!("`{found}`"))
}

/// The error for an unexpected result.
fn strange_answer(operation: &Operation, expected: &str, found: impl fmt::Display) -> Fault {
    let place = if let Ending::Returned { place, .. } = operation.ending { place } else { operation.place };
    Fault::new(place, expected, format!("`{found}`"))
}

//! A plain key-value store of texts: get, put, append, delete, compare-and-swap.

use std::sync::Arc;

use super::super::datum::Datum;
use super::super::log::{Ending, Log, Operation};
use super::keys::{Keying, Parts};
use super::{Converted, has_failed, misfit};
use crate::specification::{Entry, EntryInput, EntryOutput};

/// The initial text at a key. If some reads return an empty text and none returns nil, the store
/// does not distinguish the two.
pub fn entry(log: &Log) -> Entry {
    if let Some(initial) = &log.header.initial {
        return Entry { initial: text(initial) };
    }
    let mut is_empty_seen = false;
    for operation in &log.operations {
        match (&*operation.function, &operation.ending) {
            ("delete", _) | ("get", Ending::Returned { value: Datum::Nil, .. }) => return Entry::default(),
            ("get", Ending::Returned { value: Datum::Text(value), .. }) if value.is_empty() => {
                is_empty_seen = true;
            }
            _ => {}
        }
    }
    Entry { initial: is_empty_seen.then(|| Arc::from("")) }
}

/// An operation of a key-value store, at its key.
///
/// # Errors
/// The operation does not fit this object.
pub fn entries(keying: Keying, operation: &Operation) -> Converted<EntryInput, EntryOutput> {
    let Parts { argument, answer, .. } = keying.split(operation)?;
    let needed = || text(argument).ok_or_else(|| misfit(operation, "a text to put or to append", argument));
    let done = answer.map(|_| EntryOutput::Done);
    let (input, output) = match &*operation.function {
        "get" | "read" => (EntryInput::Get, answer.map(|answer| EntryOutput::Value(text(answer)))),
        "put" | "write" => (EntryInput::Put(needed()?), done),
        "append" => (EntryInput::Append(needed()?), done),
        "delete" => (EntryInput::Delete, done),
        "cas" => {
            let (expected, new) = super::register::swap(operation, argument)?;
            let new = text(new).ok_or_else(|| misfit(operation, "a text to swap in", new))?;
            let swapped = answer.map(|answer| EntryOutput::Swapped(*answer != Datum::Bool(false)));
            (EntryInput::CompareAndSwap { expected: text(expected), new }, swapped)
        }
        other => return Err(misfit(operation, "get, put, append, delete or cas", other)),
    };
    Ok((!has_failed(operation)).then_some((input, output)))
}

/// A value as a text; `None` if it is nil.
fn text(value: &Datum) -> Option<Arc<str>> {
    match value {
        Datum::Nil => None,
        Datum::Text(text) => Some(Arc::clone(text)),
        other => Some(other.to_string().into()),
    }
}

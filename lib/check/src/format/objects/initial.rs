//! The initial value of registers, if the file does not state it.
//!
//! It is nil, as in Jepsen. But many tests start with 0 without saying so. That shows when a read
//! returned 0 before any client had tried to write it, which an initial nil would make impossible.
//! So the initial value is then taken to be 0, unless some read found nil. No other value is ever
//! guessed, since reads of values that nobody wrote are what a checker should find.

use std::collections::BTreeSet;

use super::super::datum::Datum;
use super::super::log::{Log, Operation};
use super::keys::{Keying, keying};
use super::{Object, returned};

/// The usual initial value of tests that have one.
const USUAL: Datum = Datum::Integer(0);

/// The initial value that the log states or implies, or nil.
pub fn initial_value(log: &Log, object: Object) -> Datum {
    log.header.initial.clone().or_else(|| assumed_initial(log, object)).unwrap_or_default()
}

/// The initial value that the log implies without stating it; `None` for other objects.
pub fn assumed_initial(log: &Log, object: Object) -> Option<Datum> {
    let accesses = match object {
        Object::Register | Object::CasRegister => of_operation,
        Object::ReadWrite => of_transaction,
        _ => return None,
    };
    if log.header.initial.is_some() {
        return None;
    }
    let keying = keying(log);
    let mut is_shown = false;
    let mut written: BTreeSet<&Datum> = BTreeSet::new();
    for end in log.ends() {
        let operation = &log.operations[end.operation];
        let mut is_empty_seen = false;
        accesses(keying, operation, &mut |access| match access {
            Access::Write(key, value) if end.is_invocation && *value == USUAL => {
                written.insert(key);
            }
            Access::Read(key, value) if !end.is_invocation => {
                is_empty_seen |= value.is_nil();
                is_shown |= *value == USUAL && !written.contains(key);
            }
            _ => {}
        });
        if is_empty_seen {
            return None;
        }
    }
    is_shown.then_some(USUAL)
}

/// An access of an operation to one register. Attempted writes count, whether they succeeded or
/// not.
enum Access<'a> {
    Read(&'a Datum, &'a Datum),
    Write(&'a Datum, &'a Datum),
}

/// The key of the only register if there are no keys.
const ALONE: &Datum = &Datum::Nil;

fn of_operation<'a>(keying: Keying, operation: &'a Operation, access: &mut dyn FnMut(Access<'a>)) {
    let Ok(parts) = keying.split(operation) else { return };
    let key = parts.key.unwrap_or(ALONE);
    match &*operation.function {
        "read" | "r" | "get" => parts.answer.into_iter().for_each(|value| access(Access::Read(key, value))),
        "cas" => parts.argument.as_pair().into_iter().for_each(|(_, new)| access(Access::Write(key, new))),
        _ => access(Access::Write(key, parts.argument)),
    }
}

fn of_transaction<'a>(_: Keying, operation: &'a Operation, access: &mut dyn FnMut(Access<'a>)) {
    let answered = returned(operation).filter(|value| !value.is_nil());

    let list = answered.unwrap_or(&operation.argument);
    let mut own: BTreeSet<&Datum> = BTreeSet::new();
    for part in list.as_list().unwrap_or_default() {
        let Some([function, key, value]) = part.as_list() else { continue };
        match function.as_name() {
            Some("w" | "write") => {
                own.insert(key);
                access(Access::Write(key, value));
            }
            Some("r" | "read") if answered.is_some() && !own.contains(key) => {
                access(Access::Read(key, value))
            }
            _ => {}
        }
    }
}

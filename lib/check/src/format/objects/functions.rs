//! The names of operations.
//!
//! The objects know the names that Jepsen and similar tools use. Other names, such as `GET`, `set`
//! or `compareAndSwap`, are translated when they are read.

use super::super::datum::Datum;
use super::super::members::plain;

/// The canonical name of an operation, or its own if it has none.
pub(in crate::format) fn canonical(name: &str) -> &str {
    // Nearly every line has one of these names.
    if matches!(name, "read" | "write" | "cas" | "txn") {
        return name;
    }
    match &*plain(name) {
        "read" | "load" | "fetch" | "lookup" => "read",
        "get" => "get",
        "write" | "set" | "store" | "assign" => "write",
        "put" => "put",
        "cas" | "compareandswap" | "compareandset" | "compareexchange" | "cmpxchg" => "cas",
        "append" => "append",
        "delete" | "del" => "delete",
        "enqueue" | "enq" => "enqueue",
        "dequeue" | "deq" => "dequeue",
        "add" | "insert" | "increment" | "incr" | "inc" | "decrement" | "decr" | "dec" => "add",
        "addandget" => "add-and-get",
        "remove" | "erase" => "remove",
        "contains" | "has" | "member" => "contains",
        "elements" | "members" => "elements",
        "acquire" | "lock" => "acquire",
        "release" | "unlock" => "release",
        "txn" | "transaction" | "tx" => "txn",
        _ => name,
    }
}

/// The argument of a counter's operation whose name implies a part of it: `increment` is `add 1`.
pub(in crate::format) fn amount(name: &str, value: Datum) -> Datum {
    let sign = match &*plain(name) {
        "increment" | "incr" | "inc" => 1,
        "decrement" | "decr" | "dec" => -1,
        _ => return value,
    };
    match value {
        Datum::Nil => Datum::Integer(sign),
        Datum::Integer(amount) => Datum::Integer(amount.wrapping_mul(sign)),
        other => other,
    }
}

/// Whether an operation only reads: its argument can only name the object.
pub(crate) fn is_question(function: &str) -> bool {
    matches!(function, "read" | "r" | "get" | "dequeue" | "elements" | "final-read")
}

/// Whether an operation needs an argument.
pub(in crate::format) fn needs_argument(function: &str) -> bool {
    matches!(function, "write" | "w" | "put" | "append" | "cas" | "enqueue" | "add" | "remove" | "contains")
}

/// Whether a response repeats the argument of such an operation.
pub(in crate::format) fn is_repeated(function: &str) -> bool {
    matches!(function, "write" | "w" | "put" | "append" | "enqueue")
}

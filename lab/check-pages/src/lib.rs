//! The routes of the Check page, and what they share with `synod check`. This crate also compiles
//! to WebAssembly. It only serves the program `synod` and the static site, and offers no API.

mod json;
mod routes;

use synod_check::format::{Datum, Log};
use synod_check::judge::Answer;

pub use json::document;
pub use routes::mount;

/// The value that the argument of `--initial` stands for.
pub fn initial_value(text: &str) -> Datum {
    match text {
        "nil" | "null" => Datum::Nil,
        text => text.parse().map_or_else(|_| Datum::text(text), Datum::Integer),
    }
}

/// The object, and the numbers of operations and processes.
pub fn summary(log: &Log, answer: &Answer) -> String {
    let clients: std::collections::BTreeSet<_> =
        log.operations.iter().map(|operation| operation.client).collect();
    let counted = |count: usize, what: &str| match count {
        1 => format!("1 {what}"),
        _ if what.ends_with('s') => format!("{count} {what}es"),
        _ => format!("{count} {what}s"),
    };
    let (operations, processes) =
        (counted(log.operations.len(), "operation"), counted(clients.len(), "process"));
    format!("{}, {operations} of {processes}", answer.object)
}

//! One line of a history, in any notation.

use std::sync::Arc;
use std::time::Duration;

use super::datum::Datum;
use super::error::Place;
use crate::named::named_enum;

/// One recorded event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its position in the file.
    pub place: Place,
    /// The time since the beginning of the run, if the file gives one.
    pub time: Option<Duration>,
    /// The event.
    pub what: What,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum What {
    /// An invocation or a response of a client.
    Client {
        /// The process of the client.
        process: Datum,
        /// Whether the record is an invocation or a completion.
        kind: Kind,
        /// The function: `read`, `cas`, `txn`.
        function: Arc<str>,
        /// The key of the object, where the file names it apart from the value.
        key: Option<Datum>,
        /// The argument or the result.
        value: Datum,
        /// Why it failed, or is unknown.
        error: Option<Datum>,
    },
    /// Something was done to the system under test.
    Nemesis {
        /// Its name: `start`, `kill`.
        function: Arc<str>,
        /// Its target or its details.
        value: Datum,
    },
    /// A disturbance began, under a number.
    Fault {
        /// Its number.
        id: i64,
        /// Its description.
        what: String,
    },
    /// A disturbance ended.
    FaultEnd {
        /// Its number.
        id: i64,
    },
}

named_enum! {
    /// An end of an operation.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    pub enum Kind {
        /// An invocation.
        Invoke = "invoke",
        /// It returned.
        Ok = "ok",
        /// The operation did not happen and never will.
        Fail = "fail",
        /// Whether it happened, or will, is not known.
        Info = "info",
    }
}

impl Kind {
    /// The kind with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

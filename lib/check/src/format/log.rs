//! A history as it was read: operations, and disturbances of the system.
//!
//! The order of the file is the order of events, as recorded by one observer. Times are shown to
//! people; if they are missing or go back, the order of the file decides. As in Jepsen, a *failed*
//! operation did not happen. One whose end is `info`, or missing, may take effect at any time after
//! its invocation, or never.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Format;
use super::datum::Datum;
use super::error::Place;
use super::header::Header;
use crate::history::Client;

/// The greatest number of operations.
pub const OPERATIONS_MAX: usize = 50_000_000;
/// The greatest size of a history, in bytes of UTF-8.
pub const HISTORY_BYTES_MAX: u64 = 4 << 30;

/// A history as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// Its notation, or the most similar one; [`Log::notation`] has the exact name.
    pub format: Format,
    /// Its header.
    pub header: Header,
    /// The operations, in the order of invocation.
    pub operations: Vec<Operation>,
    /// Disturbances of the system, in the order of their start.
    pub faults: Vec<Disturbance>,
    /// The names of the clients, by number, where they are others.
    pub clients: BTreeMap<Client, String>,
    /// Whether the times are times, and not only an order.
    pub is_timed: bool,
    /// The invocations and completions, in the order in which they happened.
    pub(super) order: Vec<(usize, bool)>,
    /// Sentences about unused or contradictory parts of the file.
    pub(super) remarks: Vec<String>,
    /// Other courses of events that the file allows.
    pub(super) others: Vec<Other>,
    pub(super) origin: Origin,
}

/// The limits of the file from which a log was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    /// The name of its notation, if [`Format`] has none for it.
    pub notation: Option<&'static str>,
    /// Whether it orders operations only within each session.
    pub lacks_real_time: bool,
    /// The evidence that it lacks operations, as a clause.
    pub gap: Option<String>,
}

/// Another course of events that a file allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Other {
    /// The ambiguity of the file, as a clause.
    pub doubt: String,
    /// Whether only the order in time is open, and not that of any session.
    pub is_of_time: bool,
    /// The log of this course of events.
    pub log: Log,
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The client.
    pub client: Client,
    /// The function: `read`, `cas`.
    pub function: Arc<str>,
    /// The key, if there are several objects.
    pub key: Option<Datum>,
    /// The argument.
    pub argument: Datum,
    /// The time of the invocation, or without times the number of events before it.
    pub invoked: Duration,
    /// The position in the file.
    pub place: Place,
    /// How it ended.
    pub ending: Ending,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It returned.
    Returned {
        /// When it returned.
        at: Duration,
        /// The result.
        value: Datum,
        /// The position in the file.
        place: Place,
    },
    /// It did not happen.
    Failed {
        /// When that was known.
        at: Duration,
        /// The reason, if one was recorded.
        error: Option<Datum>,
        /// The repeated argument, or a result.
        value: Datum,
    },
    /// Whether it happened is not known.
    Unknown {
        /// When the client gave up; `None` if the history ends before.
        at: Option<Duration>,
        /// The reason, if one was recorded.
        error: Option<Datum>,
    },
}

/// A disturbance of the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disturbance {
    /// A description in words.
    pub what: String,
    /// When it began.
    pub from: Duration,
    /// When it ended; `None` if the history ends before.
    pub to: Option<Duration>,
}

/// One end of an operation, in the order of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The index of the operation.
    pub operation: usize,
    /// Whether it is the beginning.
    pub is_invocation: bool,
    /// The time of the event.
    pub at: Duration,
}

impl Log {
    /// The ends of all operations in the order in which they happened.
    pub fn ends(&self) -> impl Iterator<Item = End> + '_ {
        self.order.iter().filter_map(|&(operation, is_invocation)| {
            let ended = &self.operations[operation];
            let at = match (&ended.ending, is_invocation) {
                (_, true) => ended.invoked,
                (Ending::Returned { at, .. } | Ending::Failed { at, .. }, false) => *at,
                (Ending::Unknown { at, .. }, false) => (*at)?,
            };
            Some(End { operation, is_invocation, at })
        })
    }

    /// The name of its notation.
    pub fn notation(&self) -> String {
        self.origin.notation.map_or_else(|| self.format.to_string(), str::to_owned)
    }

    /// Whether the file orders the operations of different sessions. If it does not, the order of
    /// [`ends`](Self::ends) means something only within each session.
    pub fn has_real_time(&self) -> bool {
        !self.origin.lacks_real_time
    }

    /// The evidence that the file is only a part of a history, as a clause.
    pub fn gap(&self) -> Option<&str> {
        self.origin.gap.as_deref()
    }

    /// The time of the last event.
    pub fn duration(&self) -> Duration {
        self.ends().last().map_or(Duration::ZERO, |end| end.at)
    }

    /// Sentences about the parts of the file that were not used or that contradict the rest.
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// Other courses of events that the file allows. A verdict counts only if it is the same for
    /// all of them.
    pub fn others(&self) -> &[Other] {
        &self.others
    }

    /// The name of a client.
    pub fn client_name(&self, client: Client) -> String {
        if client.0 >= NOBODY_FROM {
            return "?".to_owned();
        }
        self.clients.get(&client).cloned().unwrap_or_else(|| client.0.to_string())
    }
}

/// Clients of operations without a process are numbered from here.
pub(super) const NOBODY_FROM: u64 = 1 << 63;

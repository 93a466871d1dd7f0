//! The records of a file before they are paired and ordered.

use super::datum::Datum;
use super::error::Place;
use super::record::{Kind, Record, What};
use super::timestamp::Timestamp;

/// One end of an operation, or a disturbance of the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Its position in the file.
    pub place: Place,
    /// The time of the event, if the file gives one.
    pub time: Option<Timestamp>,
    /// The number of the record, or of the operation.
    pub index: Option<i64>,
    /// The file's name for the operation or the record.
    pub id: Option<Datum>,
    /// The event.
    pub what: What,
}

impl Entry {
    /// A record with nothing else.
    pub fn plain(place: Place, what: What) -> Self {
        Self { place, time: None, index: None, id: None, what }
    }

    /// Whether it belongs to a client's operation.
    pub fn is_client(&self) -> bool {
        matches!(self.what, What::Client { .. })
    }

    /// Whether one record described the whole operation, in which case the reader has given it an
    /// id.
    pub fn is_of_whole(&self) -> bool {
        matches!(self.id, Some(Datum::List(_)))
    }

    /// The process, if the file names it.
    pub fn process(&self) -> Option<&Datum> {
        match &self.what {
            What::Client { process, .. } if !process.is_nil() => Some(process),
            _ => None,
        }
    }

    /// Whether a client invokes an operation.
    pub fn is_invocation(&self) -> bool {
        matches!(self.what, What::Client { kind: Kind::Invoke, .. })
    }
}

impl From<Record> for Entry {
    /// The reader fills in the time.
    fn from(record: Record) -> Self {
        Self::plain(record.place, record.what)
    }
}

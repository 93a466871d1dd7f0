//! The results of the entries that reach the engine together.

use synod_machine::RequestId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{Event, Events, KeyRange, Revision};

use crate::change::ChangeName;
use crate::node::{Applied, Reply};

#[derive(Default)]
pub(super) struct Batch {
    /// Whether there are watches. Otherwise no events are collected.
    pub is_watched: bool,
    pub applied: Applied,
    pub revisions: Vec<(Revision, RevisionEvents)>,
    pub replies: Vec<(RequestId, Reply)>,
    /// The transactions on a divided keyspace whose callers lacked a permission.
    pub denied: Vec<ChangeName>,
    /// The range that the last entry has given up, and the revision before that entry.
    pub abandoned: Option<(Span, Revision)>,
}

/// The changes of a revision, for watches.
pub(super) enum RevisionEvents {
    Now(Vec<Event>),
    /// A range tombstone deleted keys of this range. The history has the events later.
    Later(KeyRange),
}

impl Batch {
    /// Whether the store has to collect the events of an operation.
    pub fn events(&self) -> Events {
        if self.is_watched { Events::Collect } else { Events::Skip }
    }

    /// Keeps the events of a revision, or the range whose events come `later`.
    pub fn add_revision(&mut self, revision: Revision, events: Vec<Event>, later: Option<KeyRange>) {
        match later {
            Some(range) if self.is_watched => self.revisions.push((revision, RevisionEvents::Later(range))),
            None if !events.is_empty() => self.revisions.push((revision, RevisionEvents::Now(events))),
            _ => {}
        }
    }
}

//! The results of the entries that reach the engine together.

use synod_machine::RequestId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{Event, Events, KeyRange, Revision};

use crate::change::ChangeName;
use crate::node::{Applied, Reply};
use crate::watch::bytes_of;

/// Consecutive revisions reach a watch as one output, a *run*, up to this many events and bytes.
/// One message for many events costs the member and the client far less than one for each.
const RUN_EVENTS_MAX: usize = 256;
const RUN_BYTES_MAX: usize = 256 << 10;

/// The results that wait until their entries are in the engine (`finish_batch` in `apply.rs`).
#[derive(Default)]
pub(super) struct Batch {
    /// Whether there are watches. Otherwise no events are collected.
    pub is_watched: bool,
    /// The results for the node.
    pub applied: Applied,
    /// The results for watches: the last revision and the events of each run.
    pub revisions: Vec<(Revision, RevisionEvents)>,
    pub replies: Vec<(RequestId, Reply)>,
    /// The transactions on a divided keyspace whose callers lacked a permission.
    pub denied: Vec<ChangeName>,
    /// The lost shard that the last entry has given up. No further entry joins the batch then.
    pub abandoned: Option<AbandonedRange>,
    /// Whether the move from another cluster has a new phase.
    pub has_new_phase: bool,
    /// Whether a new copy of that cluster has replaced the store, which is durable at once.
    pub has_emptied_store: bool,
}

/// Keys whose history an entry has cut off, so that their watches have to end.
pub(super) struct AbandonedRange {
    pub span: Span,
    /// The store's revision before that entry.
    pub revision_before: Revision,
}

/// The changes of a run of revisions, for watches.
pub(super) enum RevisionEvents {
    Now {
        events: Vec<Event>,
        /// The total size of the events.
        bytes: usize,
    },
    /// A range tombstone deleted keys of this range. The history has the events later.
    Later(KeyRange),
}

impl Batch {
    /// Whether the store has to collect the events of an operation.
    pub fn events(&self) -> Events {
        if self.is_watched { Events::Collect } else { Events::Skip }
    }

    /// Keeps the events of a revision for the watches. If the revision has left a range tombstone,
    /// `later` is its range, and is kept in place of the events.
    pub fn add_revision(&mut self, revision: Revision, events: Vec<Event>, later: Option<KeyRange>) {
        match later {
            Some(range) if self.is_watched => self.revisions.push((revision, RevisionEvents::Later(range))),
            None if !events.is_empty() => self.add_events(revision, events),
            _ => {}
        }
    }

    fn add_events(&mut self, revision: Revision, events: Vec<Event>) {
        let bytes = bytes_of(&events);
        match self.revisions.last_mut() {
            Some((last, RevisionEvents::Now { events: run, bytes: run_bytes }))
                if run.len() + events.len() <= RUN_EVENTS_MAX && *run_bytes + bytes <= RUN_BYTES_MAX =>
            {
                *last = revision;
                *run_bytes += bytes;
                run.extend(events);
            }
            _ => self.revisions.push((revision, RevisionEvents::Now { events, bytes })),
        }
    }
}

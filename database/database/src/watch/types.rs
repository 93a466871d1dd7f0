//! The controls and outputs of watch streams.

use std::sync::Arc;

use synod_storage::mvcc::{Event, KeyRange, Revision};

/// The most outputs with events that a stream has and its client has not taken. Each control has
/// one more output as its answer.
pub const STREAM_OUTPUTS_MAX: u32 = 256;
/// A stream gets no more events while those that its client has not taken have this many bytes. So
/// a client must report the outputs that it has taken once they have so many bytes, however few
/// they were.
pub const STREAM_BYTES_MAX: usize = 32 << 20;

/// The size of events for [`STREAM_BYTES_MAX`]: their keys and values.
pub fn bytes_of(events: &[Event]) -> usize {
    let versions = events.iter().flat_map(|event| event.prev_kv.iter().chain([&event.kv]));
    versions.map(|kv| kv.key.len() + kv.value.len()).sum()
}

/// Identifies a watch in its stream. Never negative; the API chooses it.
pub type WatchId = i64;

/// A request to a watch stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WatchControl {
    /// Create a watch. Answered by [`WatchOutput::Created`].
    Create(WatchCreate),
    /// Cancel a watch. Answered by [`WatchOutput::Canceled`], unless the watch has ended before.
    Cancel(WatchId),
    /// Request the progress of a watch, or with `None` of the whole stream. Answered by
    /// [`WatchOutput::Progress`] as soon as all watches of the stream are synced, and not at all if
    /// the store is then below the start revision of a watch that it is about.
    Progress(Option<WatchId>),
}

/// The parameters of a new watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct WatchCreate {
    /// An id that is not in use in this stream.
    pub id: WatchId,
    /// The watched keys; never empty.
    pub range: KeyRange,
    /// The first revision to report; 0 for the next one. May be in the future. A negative one
    /// counts as compacted, except for -1 before the first compaction, which is like 0.
    pub start_revision: Revision,
    /// Report no puts.
    pub no_put: bool,
    /// Report no deletions.
    pub no_delete: bool,
    /// Report the previous version with each event. Watches may share events, so the API has to
    /// remove it for those that did not request it.
    pub prev_kv: bool,
}

/// An output of a watch stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WatchOutput {
    /// The watch was created.
    Created {
        /// The id in the request.
        id: WatchId,
        /// The store's newest revision.
        revision: Revision,
    },
    /// The events of one or more whole revisions, in order.
    Events {
        /// The watch whose range has these events.
        id: WatchId,
        /// The revision of the last event, or the store's newest if the events are from history.
        revision: Revision,
        /// The events; never empty.
        events: Arc<[Event]>,
    },
    /// The watch has ended.
    Canceled {
        /// The watch that gets no further events.
        id: WatchId,
        /// The store's newest revision.
        revision: Revision,
        /// Why it has ended, which the client is told.
        reason: WatchEnd,
    },
    /// All events up to `revision` were sent before this.
    Progress {
        /// The watch; `None` for the whole stream.
        id: Option<WatchId>,
        /// The watch, or each watch that the stream has now, gets only later events from here on.
        revision: Revision,
    },
}

/// Why a watch ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WatchEnd {
    /// The client canceled it.
    Asked,
    /// The next events are compacted. The oldest revision that a new watch can start from is given.
    Compacted(Revision),
    /// Another error, as a message for the client.
    Refused(String),
}

//! The history of some spans in pages of bounded size, for watches at other members.
//!
//! Unlike [`View::history`], a page may end within a revision, since one revision can be larger
//! than any message. It reaches back to [`View::oldest_revision`], which may be below the compacted
//! revision.
//!
//! The events come from `Log`, the store's history of changes. The key of a change there is its
//! *position*, the revision and the sub-revision. Deletions that may share a position have their
//! user key appended.

use bytes::Bytes;

use super::{
    Event, Revision, Store, StoreError, View,
    changes::place_in,
    history::event_bytes,
    record::{LoggedChange, Position, damaged},
};
use crate::kv::{Direction, Kv, Reader, Space, Span};

/// The most log entries that are read for a page, whether or not they are in its spans.
const CHANGES_MAX: usize = 10_000;
/// The size of an event without its keys and values, in bytes.
const EVENT_OVERHEAD: usize = 96;

/// A place in the history. It means the same in all stores that hold the same keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventCursor {
    /// All earlier revisions are before the place.
    pub revision: Revision,
    /// The place within the revision, as the key of `Log` at which reading goes on. It is empty at
    /// the beginning of the revision.
    pub within: Bytes,
}

/// A page of [`View::event_page`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventPage {
    /// The sub-revision and the event of each change, by revision, sub-revision and key.
    pub events: Vec<(u32, Event)>,
    /// Where the next page begins. If the page has not advanced, it has reached its last revision
    /// or a large deletion whose events are not written yet (`range_tombstones.rs`).
    pub next: EventCursor,
}

impl EventCursor {
    /// The beginning of a revision.
    pub fn at(revision: Revision) -> EventCursor {
        EventCursor { revision, within: Bytes::new() }
    }
}

impl<K: Kv> Store<K> {
    /// As [`View::event_page`] of the present view. While it is asked for previous versions, the
    /// store keeps its newest events in memory (`recent_events.rs`).
    #[doc(hidden)]
    pub fn event_page(
        &mut self,
        spans: &[Span],
        from: &EventCursor,
        until: Revision,
        prev_kv: bool,
        bytes_max: usize,
    ) -> Result<EventPage, StoreError> {
        let page = match self.recent_page(spans, from, until, prev_kv, bytes_max) {
            Some(page) => page,
            None => self.view().event_page(spans, from, until, prev_kv, bytes_max)?,
        };
        if prev_kv && !page.events.is_empty() {
            self.overlay.recent.want(self.state.revision);
        }
        Ok(page)
    }

    /// The page, if it consists of whole revisions that are in memory.
    fn recent_page(
        &self,
        spans: &[Span],
        from: &EventCursor,
        until: Revision,
        prev_kv: bool,
        bytes_max: usize,
    ) -> Option<EventPage> {
        // The events in memory have previous versions, which may be compacted by now.
        if !from.within.is_empty() || from.revision <= self.state.compacted {
            return None;
        }

        let mut end = until.min(self.flushed.revision) + 1;
        let mut events = Vec::new();
        let mut bytes = 0;
        for (sub, event) in self.overlay.recent.between(from.revision, end)? {
            if bytes >= bytes_max.max(1) {
                end = event.kv.mod_revision;
                break;
            }
            if place_in(spans, &event.kv.key).is_some() {
                let prev_kv = if prev_kv { event.prev_kv.clone() } else { None };
                let event = Event { kind: event.kind, kv: event.kv.clone(), prev_kv };
                bytes += event_bytes(&event) + EVENT_OVERHEAD;
                events.push((sub, event));
            }
        }

        // If the page is full within a revision, the view has to make it, with a cursor for that
        // place.
        let is_whole = events.last().is_none_or(|(_, last)| last.kv.mod_revision < end);
        is_whole.then(|| EventPage { events, next: EventCursor::at(end) })
    }
}

impl<S: Reader> View<S> {
    /// The changes to the keys of `spans`, which ascend, from a place up to and including revision
    /// `until`. The page ends with the event that reaches `bytes_max`.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the history from that place on is not whole any more.
    pub fn event_page(
        &self,
        spans: &[Span],
        from: &EventCursor,
        until: Revision,
        prev_kv: bool,
        bytes_max: usize,
    ) -> Result<EventPage, StoreError> {
        // The log has the deletions of a range tombstone once all of it is expanded.
        let tombstones =
            spans.iter().filter_map(|span| self.tombstones.first_overlapping(span, from.revision));
        let end = tombstones.fold(until.min(self.state.revision) + 1, Revision::min);
        // This is the page's end unless a limit is reached earlier. The cursor never moves back.
        let mut page = EventPage { events: Vec::new(), next: EventCursor::at(end).max(from.clone()) };
        if spans.is_empty() || from.revision >= end {
            return Ok(page);
        }

        self.check_unbroken(spans, from.revision)?;
        self.read_retained(spans, from.revision, |oldest| {
            let mut logged = LoggedChange::span(Position { main: from.revision, sub: 0 }, end);
            logged.start = logged.start.max(from.within.clone());
            if logged.is_empty() {
                return Ok(page);
            }

            let mut bytes = 0;
            // The position of the last change that was read.
            let mut previous = Position { main: from.revision, sub: 0 };
            let heads = self.snapshot.scan_heads(Space::Log, logged, Direction::Forward);
            for (read, entry) in heads.enumerate() {
                let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
                if bytes >= bytes_max.max(1) || read >= CHANGES_MAX {
                    page.next = cursor_before(change, previous);
                    break;
                }

                previous = change.position;
                if place_in(spans, &change.key).is_some() {
                    let Position { main, sub } = change.position;
                    // What a change at the oldest revision has replaced is older than the retained
                    // history, so its event has no previous version.
                    let event = self.event(change, prev_kv && main > oldest)?;
                    bytes += event_bytes(&event) + EVENT_OVERHEAD;
                    page.events.push((sub, event));
                }
            }
            Ok(page)
        })
    }
}

/// The cursor of a page that ends before `change`. `previous` is the position of the last change
/// that was read.
///
/// The next page may come from another store, in which the log key of a deletion may differ: a
/// store that has copied the change may have appended the user key where its source has not.
/// Positions are equal in all stores. So the cursor has a whole log key only if nothing less will
/// do.
fn cursor_before(change: LoggedChange, previous: Position) -> EventCursor {
    let revision = change.position.main;
    if revision > previous.main {
        EventCursor::at(revision)
    } else if change.position > previous {
        EventCursor { revision, within: change.position.key() }
    } else {
        // The page ends among changes that share a position.
        EventCursor { revision, within: change.log_key }
    }
}

//! History as events, for watchers that start in the past or fell behind.
//!
//! A page is read from the log of changes in order of revisions and never splits a revision. Its
//! size is limited in events, bytes and log entries read, so a watcher of one key among a million
//! changes reads many short pages, not one long one. A single revision may exceed the limits.
//!
//! As in etcd, history begins *at* the compacted revision: its events are still there, deletions
//! included, but without the previous versions.

use std::ops::Range;

use super::{
    Event, EventKind, KeyRange, KeyValue, Revision, StoreError, View,
    record::{LoggedChange, Position, damaged},
    versions::{superseded_version, version_at, written_version},
};
use crate::kv::{Direction, Reader, Space, Span};

/// Limits of a page of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// The page ends after the revision that reaches this number of events.
    pub events_max: usize,
    /// The page ends after the revision that reaches this number of bytes in keys and values.
    pub bytes_max: usize,
    /// The page ends after the revision that reaches this number of log entries, whether or not
    /// they are in the range.
    pub changes_max: usize,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self { events_max: 1_000, bytes_max: 1 << 20, changes_max: 10_000 }
    }
}

/// Events in order, whole revisions only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPage {
    /// The events of the range, from the requested revision up to `next_revision`, exclusive.
    pub events: Vec<Event>,
    /// Where the next page begins; one above the view's revision when everything has been read. If
    /// it is the requested revision, a range tombstone there is not expanded yet: try again later.
    pub next_revision: Revision,
}

/// The events of a span with their sub-revisions, whole revisions only.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpanHistory {
    /// The sub-revision and the event of each change, by revision, sub-revision and key.
    pub events: Vec<(u32, Event)>,
    /// Where the next page begins.
    pub next_revision: Revision,
    /// Whether the page ends early because a range tombstone at `next_revision` is not expanded
    /// yet. [`Store::compact_step`](super::Store::compact_step) expands it.
    pub is_waiting: bool,
}

impl<S: Reader> View<S> {
    /// The changes to the keys of `range` since revision `from`. If `from` is above the newest
    /// revision, the page is empty.
    pub fn history(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
        limits: HistoryLimits,
    ) -> Result<HistoryPage, StoreError> {
        let compacted = self.state.compacted;
        if from < compacted {
            return Err(StoreError::Compacted { requested: from, compacted });
        }
        let mut events = Vec::new();
        let (span, previous_after) = (range.span(), if prev_kv { compacted } else { Revision::MAX });
        let (revisions, add) = (from..self.state.revision + 1, |_, event| events.push(event));
        let (next_revision, _) = self.visit_events(&span, revisions, previous_after, limits, add)?;
        Ok(HistoryPage { events, next_revision })
    }

    /// The changes to the keys of `span` from revision `from` up to and including `until`, as far
    /// as the view has come. It reaches back to [`View::oldest_revision`], and has the previous
    /// versions of the changes after that.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the history from `from` on is not whole any more.
    pub fn span_history(
        &self,
        span: &Span,
        from: Revision,
        until: Revision,
        prev_kv: bool,
        limits: HistoryLimits,
    ) -> Result<SpanHistory, StoreError> {
        self.read_retained(span, from, |oldest| {
            let (mut events, previous_after) = (Vec::new(), if prev_kv { oldest } else { Revision::MAX });
            let revisions = from..until.min(self.state.revision) + 1;
            let add = |sub, event| events.push((sub, event));
            let (next_revision, is_waiting) =
                self.visit_events(span, revisions, previous_after, limits, add)?;
            Ok(SpanHistory { events, next_revision, is_waiting })
        })
    }

    /// Visits the sub-revisions and events of a page. Those after revision `previous_after` have
    /// their previous versions. Returns the next revision, and whether a range tombstone is there.
    fn visit_events(
        &self,
        span: &Span,
        revisions: Range<Revision>,
        previous_after: Revision,
        limits: HistoryLimits,
        mut visit: impl FnMut(u32, Event),
    ) -> Result<(Revision, bool), StoreError> {
        let from = revisions.start;
        // The log has the deletions of a range tombstone once all of it is expanded.
        let tombstone = self.tombstones.first_overlapping(span, from).filter(|at| *at < revisions.end);
        let end = tombstone.unwrap_or(revisions.end);
        if from >= end {
            return Ok((from, tombstone.is_some()));
        }
        let (mut events, mut bytes, mut changes, mut at) = (0, 0, 0, from);
        let logged = LoggedChange::span(Position { main: from, sub: 0 }, end);
        for entry in self.snapshot.scan(Space::Log, logged, Direction::Forward) {
            let change = LoggedChange::decode(entry?).map_err(damaged(Space::Log))?;
            let Position { main, sub } = change.position;
            let full =
                events >= limits.events_max || bytes >= limits.bytes_max || changes >= limits.changes_max;
            if full && main > at {
                return Ok((main, false));
            }
            at = main;
            changes += 1;
            if span.contains(&change.key) {
                let event = self.event(change, main > previous_after)?;
                (events, bytes) = (events + 1, bytes + event_bytes(&event));
                visit(sub, event);
            }
        }
        Ok((end, tombstone.is_some()))
    }

    pub(super) fn event(&self, change: LoggedChange, prev_kv: bool) -> Result<Event, StoreError> {
        let main = change.position.main;
        let prev_kv = if prev_kv {
            let previous = match change.previous {
                Some(pointer) if pointer.position.main < main => {
                    Some(superseded_version(&self.snapshot, pointer)?)
                }
                None if change.position.sub == 0 => None,
                // An earlier change of the same revision may have superseded it.
                _ => version_at(&self.live(), &change.key, main - 1)?,
            };
            previous.map(|version| version.into_key_value(change.key.clone()))
        } else {
            None
        };
        if change.deleted {
            let kv = KeyValue { key: change.key, mod_revision: main, ..KeyValue::default() };
            return Ok(Event { kind: EventKind::Delete, kv, prev_kv });
        }
        let version = written_version(&self.snapshot, &change)?;
        Ok(Event { kind: EventKind::Put, kv: version.into_key_value(change.key), prev_kv })
    }
}

pub(super) fn event_bytes(event: &Event) -> usize {
    let bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
    bytes(&event.kv) + event.prev_kv.as_ref().map_or(0, bytes)
}

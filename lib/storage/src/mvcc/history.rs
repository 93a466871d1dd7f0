//! History as events, for watchers that start in the past or fell behind.
//!
//! A page is read from the log of changes in order of revisions and never splits a revision. Its
//! size is limited in events, bytes and log entries read, so a watcher of one key among a million
//! changes reads many short pages, not one long one. A single revision may exceed the limits.
//!
//! As in etcd, history begins *at* the compacted revision: its events are still there, deletions
//! included, but without the previous versions.
//!
//! A large deletion is a *range tombstone* at first. Its events exist only once it is *expanded*
//! into deletions of single keys (`range_tombstones.rs`), so a page ends before it until then.

use super::{
    Event, EventKind, KeyRange, KeyValue, Revision, StoreError, View,
    changes::place_in,
    record::{LoggedChange, Position, damaged},
    versions::{as_damage, superseded_version, version_at, written_version},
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
        let mut page = HistoryPage { events: Vec::new(), next_revision: from };
        self.fill(&mut page, &[range.span()], prev_kv, limits)?;
        Ok(page)
    }

    /// Like [`View::history`], for the keys of several spans, which ascend and do not overlap. The
    /// page ends before damaged history, so only a page that begins there fails.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if `from` is compacted, and others if the store cannot be read.
    pub fn history_within(
        &self,
        spans: &[Span],
        from: Revision,
        prev_kv: bool,
        limits: HistoryLimits,
    ) -> Result<HistoryPage, StoreError> {
        let mut page = HistoryPage { events: Vec::new(), next_revision: from };
        match self.fill(&mut page, spans, prev_kv, limits) {
            Err(error) if error.is_damage() && page.next_revision > from => {
                page.events.retain(|event| event.kv.mod_revision < page.next_revision);
                Ok(page)
            }
            filled => filled.map(|()| page),
        }
    }

    /// Adds events to the page, from its `next_revision` on, and advances that. After an error, the
    /// page may have some of the events of its `next_revision`.
    fn fill(
        &self,
        page: &mut HistoryPage,
        spans: &[Span],
        prev_kv: bool,
        limits: HistoryLimits,
    ) -> Result<(), StoreError> {
        let from = page.next_revision;
        let compacted = self.state.compacted;
        if from < compacted {
            return Err(StoreError::Compacted { requested: from, compacted });
        }
        // A damaged store may have given up lost keys, which then end without an event. A watcher
        // from before that would never learn of their end, so it gets `Compacted` too.
        self.check_unbroken(spans, from)?;

        // The log has the deletions of a range tombstone once all of it is expanded.
        let tombstones = spans.iter().filter_map(|span| self.tombstones.first_overlapping(span, from));
        let end = tombstones.min().unwrap_or(self.state.revision + 1);
        if from >= end {
            return Ok(());
        }

        let mut bytes = 0;
        let logged = LoggedChange::span(Position { main: from, sub: 0 }, end);
        for (changes, entry) in self.snapshot.scan_heads(Space::Log, logged, Direction::Forward).enumerate() {
            let (log_key, head) = entry?;
            // Most changes may be of other keys, so the entry is first decoded into borrowed
            // slices, which cost no reference counts.
            let change =
                LoggedChange::decode((&log_key[..], &head.bytes[..])).map_err(damaged(Space::Log))?;
            let is_full = page.events.len() >= limits.events_max
                || bytes >= limits.bytes_max
                || changes >= limits.changes_max;
            let at = change.position.main;
            let begins_revision = page.next_revision < at;
            page.next_revision = at;
            if begins_revision && is_full {
                return Ok(());
            }

            if place_in(spans, change.key).is_some() {
                let change = LoggedChange::decode_head((log_key, head)).map_err(damaged(Space::Log))?;
                let event = self.event(change, prev_kv && at > compacted);
                let event = event.map_err(|error| as_damage(error, &self.snapshot.gaps))?;
                bytes += event_bytes(&event);
                page.events.push(event);
            }
        }
        page.next_revision = end;
        Ok(())
    }

    /// The event of a change. With `prev_kv` it has the key's version before the change's revision,
    /// unless the key was created in that revision.
    pub(super) fn event(&self, change: LoggedChange, prev_kv: bool) -> Result<Event, StoreError> {
        let main = change.position.main;
        let prev_kv = if prev_kv {
            let previous = match change.previous {
                Some(pointer) if pointer.position.main < main => {
                    Some(superseded_version(&self.snapshot, pointer)?)
                }
                // The first change of the revision has created the key.
                None if change.position.sub == 0 => None,
                // An earlier change of the same revision may have superseded the version that is
                // needed, so that is looked up by its key.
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
        let is_creation = version.create_revision == main;
        let prev_kv = if is_creation { None } else { prev_kv };
        Ok(Event { kind: EventKind::Put, kv: version.into_key_value(change.key), prev_kv })
    }
}

/// The bytes of the keys and values in an event.
pub(super) fn event_bytes(event: &Event) -> usize {
    let bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
    bytes(&event.kv) + event.prev_kv.as_ref().map_or(0, bytes)
}

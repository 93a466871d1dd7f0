//! The newest events of a store in a divided keyspace, for watches at other members.
//!
//! Each member with a watch asks for an event a moment after it has happened. From the engine, its
//! previous version costs a search of the tables and a read of a value file each time. So a store
//! that is asked for previous versions collects the events of the next operations, and keeps them.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;

use super::{Event, KeyValue, Revision};

/// The events are collected for this many revisions after a request.
const WANTED_REVISIONS: Revision = 8_192;
/// The most bytes of memory that they take, without the spare room of their queue.
const BYTES_MAX: usize = 8 << 20;

/// The events of the last revisions. `parts.rs` adds them, and `event_pages.rs` reads them.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentEvents {
    /// Oldest first.
    events: VecDeque<KeptEvent>,
    /// The sum of their bytes, at most [`BYTES_MAX`].
    bytes: usize,
    /// The revisions of which all events are kept.
    whole: Range<Revision>,
    /// The last revision whose events are collected.
    wanted_until: Revision,
}

#[derive(Clone, Debug)]
struct KeptEvent {
    sub_revision: u32,
    event: Event,
    /// The memory that it takes.
    bytes: usize,
}

impl RecentEvents {
    /// Notes that a peer has asked for previous versions while the store is at this revision.
    pub fn want(&mut self, revision: Revision) {
        self.wanted_until = revision + WANTED_REVISIONS;
    }

    /// Whether the events of this revision are to be collected.
    pub fn is_wanted(&self, revision: Revision) -> bool {
        revision <= self.wanted_until
    }

    /// Adds all events of a revision, with their sub-revisions.
    pub fn add<'e>(&mut self, revision: Revision, events: impl Iterator<Item = (u32, &'e Event)>) {
        // The kept revisions must have no hole, so after one the queue begins again.
        if revision != self.whole.end {
            *self = Self { whole: revision..revision, wanted_until: self.wanted_until, ..Self::default() };
        }
        self.whole.end += 1;

        for (sub_revision, event) in events {
            let bytes =
                Event::OWN_BYTES + event.kv.key.len() + event.kv.value.len() + event.previous_value().len();
            self.events.push_back(KeptEvent { sub_revision, event: event.detached(), bytes });
            self.bytes += bytes;
            while self.bytes > BYTES_MAX
                && let Some(oldest) = self.events.pop_front()
            {
                self.bytes -= oldest.bytes;
                // Further events of that revision may stay in the queue, but are never given out.
                self.whole.start = oldest.event.kv.mod_revision + 1;
            }
        }
    }

    /// The events from a revision on and before `end`, each with its sub-revision. `None` unless
    /// all of them are kept.
    pub fn between(&self, from: Revision, end: Revision) -> Option<impl Iterator<Item = (u32, &Event)>> {
        let are_kept = self.whole.start <= from && from < end && end <= self.whole.end;
        if !are_kept {
            return None;
        }
        let before = |revision| self.events.partition_point(|kept| kept.event.kv.mod_revision < revision);
        Some(self.events.range(before(from)..before(end)).map(|kept| (kept.sub_revision, &kept.event)))
    }
}

impl Event {
    /// A copy in one allocation. The original may keep a whole message in memory.
    #[doc(hidden)]
    pub fn detached(&self) -> Event {
        let mut all = Bytes::from([&self.kv.key, &self.kv.value, self.previous_value()].concat());
        let key = all.split_to(self.kv.key.len());
        let value = all.split_to(self.kv.value.len());
        let prev_kv =
            self.prev_kv.as_ref().map(|previous| KeyValue { key: key.clone(), value: all, ..*previous });
        Event { kind: self.kind, kv: KeyValue { key, value, ..self.kv }, prev_kv }
    }

    fn previous_value(&self) -> &[u8] {
        self.prev_kv.as_ref().map_or(&[], |previous| &previous.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::EventKind;

    #[test]
    fn only_whole_revisions_without_a_gap_are_given() {
        let mut recent = RecentEvents::default();
        // Three events fit.
        for (revision, events, oldest) in [(2, 2, 2), (3, 1, 2), (4, 1, 3), (5, 4, 6), (6, 0, 6), (8, 1, 8)] {
            let kv = KeyValue {
                value: vec![0; BYTES_MAX / 4].into(),
                mod_revision: revision,
                ..KeyValue::default()
            };
            let event = Event { kind: EventKind::Put, kv, prev_kv: None };
            recent.add(revision, (0..events).map(|sub| (sub, &event)));
            let given = (1..=revision).filter(|from| recent.between(*from, revision + 1).is_some());
            assert!(given.eq(oldest..=revision) && recent.bytes <= BYTES_MAX, "at revision {revision}");
        }
    }
}

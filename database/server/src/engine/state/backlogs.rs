//! Counts the events that watch streams have not sent yet.
//!
//! The replica gives a stream no more events once `STREAM_BYTES_MAX` of them wait, until it hears
//! that the connection has taken them. A connection usually reports that only after many outputs.
//! These counts show when a few large outputs need a report at once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_database::node::Reply;
use synod_database::watch::{STREAM_BYTES_MAX, WatchOutput, bytes_of};
use synod_machine::RequestId;

/// The backlog of each open stream.
#[derive(Default)]
pub struct Backlogs(Mutex<BTreeMap<RequestId, Arc<Backlog>>>);

#[derive(Default)]
pub struct Backlog {
    /// The events that the connection has not taken.
    events: AtomicU64,
    /// The bytes of all events since [`Backlog::take`] last returned true.
    bytes: AtomicUsize,
}

impl Backlog {
    /// Counts events as taken. Returns whether the replica must hear of it at once: no event is
    /// left, and those taken were so large that the replica may be holding further ones back.
    pub fn take(&self, events: usize) -> bool {
        // An output's bytes are added after its events. So if no event is left below, these bytes
        // are all of outputs that were taken.
        let bytes = self.bytes.load(Ordering::SeqCst);
        let is_last = self.events.fetch_sub(events as u64, Ordering::SeqCst) == events as u64;
        let is_due = is_last && bytes >= STREAM_BYTES_MAX / 2;
        if is_due {
            self.bytes.fetch_sub(bytes, Ordering::SeqCst);
        }
        is_due
    }
}

impl Backlogs {
    /// Adds the events among replies that are about to be delivered, and returns their number.
    pub fn add(&self, replies: &[(RequestId, Reply)]) -> u64 {
        // The lock is taken only if a reply has events, and then only once.
        let mut streams = None;
        let mut total = 0;
        for (stream, reply) in replies {
            if let Reply::Watch(WatchOutput::Events { events, .. }) = reply
                && let Some(backlog) = streams.get_or_insert_with(|| self.lock()).get(stream)
            {
                backlog.events.fetch_add(events.len() as u64, Ordering::SeqCst);
                backlog.bytes.fetch_add(bytes_of(events), Ordering::SeqCst);
                total += events.len() as u64;
            }
        }
        total
    }

    /// The events of all streams.
    pub fn total(&self) -> u64 {
        self.lock().values().map(|backlog| backlog.events.load(Ordering::Relaxed)).sum()
    }

    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<RequestId, Arc<Backlog>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use synod_storage::mvcc::{Event, EventKind, KeyValue};

    use super::*;

    #[test]
    fn the_replica_hears_when_the_last_of_a_few_large_events_is_taken() {
        let backlogs = Backlogs::default();
        let stream = RequestId(1);
        let backlog = Arc::clone(backlogs.lock().entry(stream).or_default());
        let add = |bytes| {
            let kv = KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() };
            let events = [Event { kind: EventKind::Put, kv, prev_kv: None }].into();
            backlogs.add(&[(stream, Reply::Watch(WatchOutput::Events { id: 0, revision: 2, events }))]);
        };
        [STREAM_BYTES_MAX / 2; 2].into_iter().for_each(add);
        assert_eq!([backlog.take(1), backlog.take(1)], [false, true]);
        add(1_000);
        assert!(!backlog.take(1), "small events are reported together");
    }
}

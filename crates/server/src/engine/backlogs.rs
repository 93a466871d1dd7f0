//! Counts the events that watch streams have not sent yet.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_database::Reply;
use synod_database::watch::WatchOutput;
use synod_machine::RequestId;

/// For each open stream, the number of events that its connection has not taken.
#[derive(Default)]
pub struct Backlogs(Mutex<BTreeMap<RequestId, Arc<AtomicU64>>>);

impl Backlogs {
    /// Adds the events among replies that are about to be delivered, and returns their number.
    pub fn add(&self, replies: &[(RequestId, Reply)]) -> u64 {
        let (mut streams, mut total) = (None, 0);
        for (stream, reply) in replies {
            if let Reply::Watch(WatchOutput::Events { events, .. }) = reply
                && let Some(backlog) = streams.get_or_insert_with(|| self.lock()).get(stream)
            {
                backlog.fetch_add(events.len() as u64, Ordering::Relaxed);
                total += events.len() as u64;
            }
        }
        total
    }

    /// The events of all streams.
    pub fn total(&self) -> u64 {
        self.lock().values().map(|backlog| backlog.load(Ordering::Relaxed)).sum()
    }

    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<RequestId, Arc<AtomicU64>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

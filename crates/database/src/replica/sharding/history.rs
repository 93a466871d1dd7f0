//! Serves history to the watches of other members, and keeps it for them after a compaction.
//!
//! A watch fetches its events after its member has applied them. A compaction may follow at once,
//! so the sweep stays behind the compacted revision for a moment.

use std::collections::VecDeque;
use std::time::Duration;

use synod_storage::kv::Kv;
use synod_storage::mvcc::{Revision, StoreError};

use super::messages::{EventsRequest, Response};
use crate::Replica;
use crate::replica::expect_engine;

#[derive(Default)]
pub(super) struct SweepDelay {
    /// The compacted revision that the sweep follows; `None` while the keyspace is whole.
    allowed: Option<Revision>,
    /// Later compacted revisions, each with the time from which it is allowed. At most one a tick.
    waiting: VecDeque<(Duration, Revision)>,
}

impl<K: Kv> Replica<K> {
    pub(super) fn serve_events(&self, request: &EventsRequest, page_bytes: usize) -> Response {
        let EventsRequest { spans, from, to, prev_kv, bytes_max } = request;
        if !spans.spans().iter().all(|span| self.held_keys().covers(span)) {
            return Response::Lacking;
        }
        let bytes_max = (*bytes_max).min(page_bytes as u64) as usize;
        match self.store.view().event_page(spans.spans(), from, *to, *prev_kv, bytes_max) {
            Ok(page) => Response::Events(page),
            Err(StoreError::Compacted { compacted, .. }) => Response::Compacted(compacted),
            Err(error) => expect_engine(Err(error)),
        }
    }

    /// Lets the sweep follow the compactions that are old enough.
    pub(super) fn delay_sweep(&mut self) {
        let (now, compacted) = (self.sharding.now, self.store.compacted());
        let (due, delay) = (now + self.sharding.config.sweep_delay, &mut self.sharding.sweep_delay);
        if compacted > delay.waiting.back().map_or(delay.allowed.unwrap_or(0), |(_, revision)| *revision) {
            delay.waiting.pop_back_if(|(time, _)| *time == due);
            delay.waiting.push_back((due, compacted));
        }
        let mut allowed = delay.allowed.unwrap_or(0);
        while let Some((_, revision)) = delay.waiting.pop_front_if(|(time, _)| *time <= now) {
            allowed = revision;
        }
        if delay.allowed.replace(allowed) != Some(allowed) {
            self.store.hold_sweep("watches", Some(allowed));
            self.compacting = true;
        }
    }

    /// The last compaction that the sweep may carry out now.
    pub(in crate::replica) fn sweepable(&self) -> Revision {
        let delay = &self.sharding.sweep_delay;
        delay.allowed.filter(|_| !delay.waiting.is_empty()).unwrap_or(Revision::MAX)
    }
}

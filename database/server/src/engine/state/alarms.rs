//! The cluster's alarms as this member has applied them. The apply thread publishes them, and each
//! request checks a flag.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_database::maintenance::{Facts, Usage};
use synod_database::replica::Replica;
use synod_storage::kv::Kv;
use tokio::sync::{oneshot, watch};

use crate::member_api::RequestError;

/// A request that has found the store full.
pub struct Refusal {
    /// The usage for which the request was refused.
    pub usage: Usage,
    /// Nothing is sent on this. The client gets its refusal when the sender is dropped, which the
    /// maintenance delays until the alarm is raised.
    pub hold: oneshot::Sender<()>,
}

#[derive(Default)]
pub struct Alarms {
    is_any_raised: AtomicBool,
    /// See [`Facts::refuses_reads`].
    refuses_reads: AtomicBool,
    /// The replica's state that the maintenance decides by, with the alarms, as last published.
    pub facts: watch::Sender<Arc<Facts>>,
    /// How often to compare replicas; `None` for the default.
    pub compare_every: watch::Sender<Option<Duration>>,
    /// The refusals that the maintenance has not seen yet.
    pub refusals: watch::Sender<Vec<Refusal>>,
}

impl Alarms {
    /// Publishes the facts of the replica, if they have changed.
    pub fn publish<K: Kv>(&self, replica: &Replica<K>) {
        if self.facts.borrow().are_current(replica) {
            return;
        }
        let facts = Facts::of(replica);
        // The flags change while the facts are locked, so whoever sees one sees the other.
        self.facts.send_modify(|published| {
            self.is_any_raised.store(!facts.cluster().alarms.is_empty(), Ordering::Release);
            self.refuses_reads.store(facts.refuses_reads(), Ordering::Release);
            *published = Arc::new(facts);
        });
    }

    pub fn facts(&self) -> Arc<Facts> {
        Arc::clone(&self.facts.borrow())
    }

    pub fn is_any_raised(&self) -> bool {
        self.is_any_raised.load(Ordering::Acquire)
    }

    /// # Errors
    /// When this member's keys are corrupt.
    pub fn check_read(&self) -> Result<(), RequestError> {
        if self.refuses_reads.load(Ordering::Acquire) { Err(RequestError::Corrupt) } else { Ok(()) }
    }

    pub fn take_refusals(&self) -> Vec<Refusal> {
        let mut taken = Vec::new();
        // The closure reports no change, or the maintenance would wake itself.
        self.refusals.send_if_modified(|refusals| {
            taken = std::mem::take(refusals);
            false
        });
        taken
    }
}

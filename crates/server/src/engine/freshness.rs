//! Whether the state that this member has applied is known to be the cluster's present one.
//!
//! It is from a successful linearizable read until the member loses its leader. In between, the
//! entries that it applies may be of any age, and the users that it knows may have changed. So:
//!
//! - After a crash, clients wait if the log has changes that the member may have shown already.
//! - A login counts as made when the member was last current; before the first time, as too old.
//! - Watch streams end when the users turn out to have changed. Their clients are checked again.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::requests::MemberBackend;
use crate::backend::{BackendError, Consistency};

/// The sentence for an operator while [`Freshness::may_be_behind`].
pub const BEHIND: &str = "this member's store may be behind its log, and clients have to wait until a leader says which \
    entries count. Start most of the members. If they are lost for good, start this one with --force-new-cluster, which \
    keeps every entry";

pub struct Freshness {
    /// Counts the losses of a leader, from 1.
    epoch: AtomicU64,
    /// The newest epoch in which a linearizable read has begun and succeeded.
    confirmed: AtomicU64,
    /// The store may lack changes that were applied before a crash.
    may_be_behind: AtomicBool,
    /// The end of the last confirmed epoch.
    lost_at: Mutex<Option<Instant>>,
}

impl Freshness {
    pub fn new(may_be_behind: bool) -> Freshness {
        let (epoch, confirmed) = (AtomicU64::new(1), AtomicU64::new(0));
        Freshness {
            epoch,
            confirmed,
            may_be_behind: AtomicBool::new(may_be_behind),
            lost_at: Mutex::default(),
        }
    }

    /// To be read before a linearizable read, for [`Freshness::confirm`].
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Records that a linearizable read of this epoch has succeeded.
    pub fn confirm(&self, epoch: u64) {
        if self.confirmed.load(Ordering::Relaxed) < epoch {
            self.may_be_behind.store(false, Ordering::Release);
            self.confirmed.fetch_max(epoch, Ordering::AcqRel);
        }
    }

    pub fn lose_leader(&self) {
        if self.is_current() {
            *self.lost_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        self.epoch.fetch_add(1, Ordering::AcqRel);
    }

    pub fn is_current(&self) -> bool {
        self.confirmed.load(Ordering::Acquire) == self.epoch()
    }

    /// Whether the member has been current at any time since its start.
    pub fn was_confirmed(&self) -> bool {
        self.confirmed.load(Ordering::Acquire) > 0
    }

    /// Whether clients have to wait for a linearizable read.
    pub fn may_be_behind(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// The earliest time at which an entry that is applied now can have been made, if it is known.
    pub fn entries_since(&self) -> Option<Instant> {
        match self.is_current() {
            true => Some(Instant::now()),
            false => *self.lost_at.lock().unwrap_or_else(PoisonError::into_inner),
        }
    }
}

/// Confirms the member's state after its start and with each new leader, until it stops.
pub async fn confirm(backend: MemberBackend) {
    let mut leaders = backend.shared.leader.subscribe();
    let follow = async {
        loop {
            drop(leaders.wait_for(|leader| leader.is_some() && !backend.shared.freshness.is_current()).await);
            match backend.wait_for(Consistency::Linearizable).await {
                Err(BackendError::Stopped) => return,
                Err(BackendError::TooManyRequests) => tokio::time::sleep(backend.config.heartbeat).await,
                _ => {}
            }
        }
    };
    tokio::select! {
        () = follow => {}
        () = backend.shared.clients.closed() => {}
    }
}

//! Whether the state that this member has applied is known to be the cluster's present one. The
//! member is then called *current*.
//!
//! It is current from a successful linearizable read until it loses its leader, or finds that its
//! process was paused. Otherwise the entries that it applies may be of any age, and the users that
//! it knows may have changed. So:
//!
//! - After a crash, clients wait if the log has changes that the member may have shown already.
//! - A login that the member applies counts as made when the member was last current. Before the
//!   first such time, it counts as expired.
//! - Watch streams end if the users change while the member is not current. Their clients are
//!   checked again when they reconnect.
//!
//! Each loss of the leader and each pause begins a new *epoch*. A linearizable read *confirms* the
//! epoch in which it has begun, and the member is current while the present epoch is confirmed. So
//! a read that began before the loss does not count after it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// How often the member notes that it is current. A token may expire this much too early.
pub const TICK: Duration = Duration::from_millis(250);

/// The message for an operator while [`Freshness::may_be_behind`].
pub const BEHIND: &str = "this member's store may be behind its log, and clients have to wait until a leader confirms which \
    entries count. Start most of the members. If they are lost for good, `synod status` names the member with the \
    newest data: start that one with --force-new-cluster, which keeps every entry";

pub struct Freshness {
    /// Counts the losses of a leader and the pauses, from 1.
    epoch: AtomicU64,
    /// The newest epoch in which a linearizable read has begun and succeeded.
    confirmed: AtomicU64,
    confirmations: Notify,
    /// The store may lack changes that were applied before a crash.
    may_be_behind: AtomicBool,
    /// When the member was last found to be current.
    current_at: Mutex<Option<Instant>>,
}

impl Freshness {
    pub fn new(may_be_behind: bool) -> Freshness {
        Freshness {
            epoch: AtomicU64::new(1),
            confirmed: AtomicU64::new(0),
            confirmations: Notify::new(),
            may_be_behind: may_be_behind.into(),
            current_at: Mutex::default(),
        }
    }

    /// Read this before a linearizable read, for [`Freshness::confirm`].
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Records that a linearizable read of this epoch has succeeded.
    pub fn confirm(&self, epoch: u64) {
        if self.confirmed.load(Ordering::Relaxed) < epoch {
            *self.current_at() = Some(Instant::now());
            self.may_be_behind.store(false, Ordering::Release);
            self.confirmed.fetch_max(epoch, Ordering::AcqRel);
            self.confirmations.notify_waiters();
        }
    }

    /// Begins a new epoch, so that the member is not current until its next linearizable read.
    pub fn lose_leader(&self) {
        self.epoch.fetch_add(1, Ordering::AcqRel);
    }

    /// Call this every [`TICK`]. A longer gap than `pause_max` means that the process was paused,
    /// which has the effect of a lost leader.
    pub fn tick(&self, now: Instant, pause_max: Duration) {
        let mut current_at = self.current_at();
        if !self.is_current() {
            return;
        }
        match *current_at {
            Some(last) if now.duration_since(last) > pause_max => self.lose_leader(),
            _ => *current_at = Some(now),
        }
    }

    pub fn is_current(&self) -> bool {
        self.confirmed.load(Ordering::Acquire) == self.epoch()
    }

    /// Whether the member has been current at any time since its start.
    pub fn was_confirmed(&self) -> bool {
        self.confirmed.load(Ordering::Acquire) > 0
    }

    /// Resolves once [`Freshness::was_confirmed`].
    pub async fn first_confirmation(&self) {
        // The future is created before the check, so that it cannot miss a confirmation in between.
        let confirmation = self.confirmations.notified();
        if !self.was_confirmed() {
            confirmation.await;
        }
    }

    /// Whether clients have to wait for a linearizable read.
    pub fn may_be_behind(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// The earliest time at which an entry that is applied now can have been made, if it is known.
    pub fn entries_since(&self) -> Option<Instant> {
        *self.current_at()
    }

    fn current_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.current_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_as_old_as_the_last_moment_at_which_the_member_was_current() {
        let freshness = Freshness::new(false);
        let pause_max = Duration::from_secs(60);
        freshness.tick(Instant::now(), pause_max);
        assert_eq!(freshness.entries_since(), None, "the log may have entries of any age");
        freshness.confirm(freshness.epoch());
        let later = Instant::now() + TICK;
        freshness.tick(later, pause_max);
        assert_eq!((freshness.entries_since(), freshness.is_current()), (Some(later), true));
        freshness.tick(later + pause_max * 2, pause_max);
        freshness.tick(later + pause_max * 2 + TICK, pause_max);
        assert_eq!((freshness.entries_since(), freshness.is_current()), (Some(later), false));
    }
}

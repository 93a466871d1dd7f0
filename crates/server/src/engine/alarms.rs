//! The cluster's alarms as this member has applied them. The apply thread publishes them, and each
//! request checks a few bits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use synod_database::{Alarm, AlarmKind, ClusterState};
use synod_machine::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::backend::BackendError;

/// Some member's store is full.
const NO_SPACE: u8 = 1;
/// This member's keys differ from the others'.
const CORRUPT: u8 = 2;
/// Members differ, and there is no majority to decide which are right.
const UNDECIDED: u8 = 4;

#[derive(Default)]
pub struct Alarms {
    /// [`NO_SPACE`], [`CORRUPT`] and [`UNDECIDED`].
    raised: AtomicU8,
    /// The state that was published last.
    pub state: watch::Sender<Arc<ClusterState>>,
    /// How often to compare replicas; `None` for the default.
    pub compare_every: watch::Sender<Option<Duration>>,
    /// Since when this member has wanted a comparison out of turn.
    pub comparison_wanted: watch::Sender<Option<Instant>>,
}

impl Alarms {
    /// Publishes the state that `me` has applied, if it has changed.
    pub fn publish(&self, me: NodeId, state: &ClusterState) {
        if **self.state.borrow() == *state {
            return;
        }
        let bit = |alarm: &Alarm| match alarm.kind {
            AlarmKind::NoSpace => NO_SPACE,
            AlarmKind::Corrupt if alarm.member == me => CORRUPT,
            AlarmKind::Corrupt if alarm.member == NodeId(0) => UNDECIDED,
            _ => 0,
        };
        let raised = state.alarms.iter().map(bit).fold(0, std::ops::BitOr::bitor);
        self.raised.store(raised, Ordering::Release);
        self.state.send_replace(Arc::new(state.clone()));
    }

    /// Requests a comparison of the replicas soon.
    pub fn compare_soon(&self) {
        self.comparison_wanted.send_replace(Some(Instant::now()));
    }

    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.borrow())
    }

    /// # Errors
    /// When this member's keys are corrupt.
    pub fn check_read(&self) -> Result<(), BackendError> {
        match self.raised.load(Ordering::Acquire) & CORRUPT {
            0 => Ok(()),
            _ => Err(BackendError::Corrupt),
        }
    }

    /// `grows` says that the change may make stores grow.
    ///
    /// # Errors
    /// When an alarm forbids the change.
    pub fn check_change(&self, grows: bool) -> Result<(), BackendError> {
        match self.raised.load(Ordering::Acquire) {
            0 => Ok(()),
            raised if raised & (CORRUPT | UNDECIDED) != 0 => Err(BackendError::Corrupt),
            raised if raised & NO_SPACE != 0 && grows => Err(BackendError::NoSpace),
            _ => Ok(()),
        }
    }
}

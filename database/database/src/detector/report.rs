//! The measurements that a member sends with each probe.

use std::time::Duration;

use crate::codec::record;

/// A member's measurements of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Report {
    /// How long a sync of its log takes at present.
    pub(super) sync: Duration,
    /// The time that it would add to each write as the leader, beside the syncs. `None` if it does
    /// not reach a majority.
    pub(super) delay: Option<Duration>,
    /// Whether its syncs take very long, its store is damaged, or its driver has found a fault.
    pub(super) is_stalled: bool,
    /// Its score of local health, which is 0 at best and rises when its timers fire late.
    pub(super) health: u32,
    /// The intervals of its heartbeats when it leads: under load, and at rest.
    pub(super) heartbeat: Duration,
    pub(super) heartbeat_at_rest: Duration,
}

record!(Report { sync, delay, is_stalled, health, heartbeat, heartbeat_at_rest });

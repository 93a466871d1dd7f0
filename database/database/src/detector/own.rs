//! What a node knows about itself: how long its syncs take, and how late its timers fire.
//!
//! A node is *stalled* if a sync takes very long, or if it is *unfit* because of damage or a fault
//! that its driver has found. Late timers show that it is short of CPU time. They raise its score
//! of *local health*, in which higher is worse, so that it waits longer before it suspects its
//! leader. Constants named `_ELECTIONS` count in election timeouts.

use std::time::Duration;

use synod_estimators::local_health::LocalHealth;
use synod_machine::Mono;
use synod_raft as raft;

/// The highest score of local health. Two points already raise the wait for the leader to its upper
/// bound.
const SCORE_MAX: u32 = 8;
/// The score falls by one after this many election timeouts without a late timer.
const CALM_ELECTIONS: u32 = 10;
/// A sync of this many election timeouts is a stall.
const STALL_ELECTIONS: u32 = 2;
/// The shortest stall: disks take some hundred milliseconds now and then.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The last sync of a disk that has long been idle counts as at most the election timeout divided
/// by this.
const IDLE_SYNC_DIVISOR: u32 = 10;
/// The weight of the past in the mean lateness, against one for the newest timer.
const LAG_WEIGHT: u32 = 3;

#[derive(Debug)]
pub(super) struct Own {
    /// The election timeout.
    unit: Duration,
    /// A timer that is later than this shows that the node is short of CPU time.
    late_after: Duration,
    last_step: Mono,
    /// When the disk began the sync that is under way.
    syncing_since: Option<Mono>,
    /// How long the last sync has taken, and when it ended.
    last_sync: Duration,
    synced_at: Mono,
    /// The moving mean of the timers' lateness.
    pub lag: Duration,
    pub health: LocalHealth,
    health_changed: Mono,
    /// The store is damaged, or the driver has found a fault that the node cannot see.
    pub is_unfit: bool,
    /// The time of the first review that knew of that fault.
    pub unfit_since: Option<Mono>,
}

impl Own {
    pub fn new(config: &raft::Config) -> Own {
        Own {
            unit: config.election_least,
            late_after: config.heartbeat / 2,
            last_step: Mono::ZERO,
            syncing_since: None,
            last_sync: Duration::ZERO,
            synced_at: Mono::ZERO,
            lag: Duration::ZERO,
            health: LocalHealth::new(SCORE_MAX),
            health_changed: Mono::ZERO,
            is_unfit: false,
            unfit_since: None,
        }
    }

    /// Notes the beginning of a step, at which a timer is late by `overdue`. Returns the time for
    /// which the node has stood still, as a paused process does. That is not the disk's fault, so
    /// it does not count towards the sync that is under way.
    pub fn begin_step(&mut self, now: Mono, overdue: Duration) -> Duration {
        let stood_still = overdue.min(now.since(self.last_step));
        self.last_step = now;
        self.syncing_since = self.syncing_since.map(|since| since + stood_still);
        stood_still
    }

    /// Starts the clock of a sync if a write waits for the disk, unless that clock runs already.
    pub fn end_step(&mut self, now: Mono, is_unsynced: bool) {
        self.syncing_since = is_unsynced.then(|| self.syncing_since.unwrap_or(now));
    }

    pub fn synced(&mut self, now: Mono) {
        if let Some(since) = self.syncing_since.take() {
            self.last_sync = now.since(since);
            self.synced_at = now;
        }
    }

    /// Notes that a timer has fired `late` after its time.
    pub fn fired(&mut self, now: Mono, late: Duration) {
        self.lag = (self.lag * LAG_WEIGHT + late.min(self.unit)) / (LAG_WEIGHT + 1);
        if late > self.late_after {
            self.health.worsen(1);
            self.health_changed = now;
        } else if now.since(self.health_changed) >= self.unit * CALM_ELECTIONS {
            self.health.improve();
            self.health_changed = now;
        }
    }

    /// How long a sync takes at present: as long as the last one, or as the one under way if that
    /// is longer. A disk that has been idle for an election timeout may have recovered, so its last
    /// sync does not count as a stall. After a longer rest it does not count as slow either.
    ///
    /// With an election timeout of 1 s, a stall begins at 2 s. A last sync of 3 s then counts fully
    /// for 1 s, as 1 s until the disk has been idle for 10 s, and as 0.1 s after that.
    pub fn sync(&self, now: Mono) -> Duration {
        // Only the time before the present sync was idle.
        let last = match self.syncing_since.unwrap_or(now).since(self.synced_at) {
            idle if idle < self.unit => self.last_sync,
            idle if idle < self.unit * CALM_ELECTIONS => self.last_sync.min(self.stall() / 2),
            _ => self.last_sync.min(self.unit / IDLE_SYNC_DIVISOR),
        };
        let under_way = self.syncing_since.map_or(Duration::ZERO, |since| now.since(since));
        last.max(under_way)
    }

    /// The duration from which a sync counts as a stall.
    pub fn stall(&self) -> Duration {
        STALL_MIN.max(self.unit * STALL_ELECTIONS)
    }

    pub fn is_stalled(&self, now: Mono) -> bool {
        self.is_unfit || self.sync(now) >= self.stall()
    }
}

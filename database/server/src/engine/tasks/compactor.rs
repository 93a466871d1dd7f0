//! Auto-compaction, as in etcd: the leader proposes compactions, and all members apply them.

use std::collections::VecDeque;
use std::time::Duration;

use synod_storage::mvcc::{Operation, Revision};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::engine::handle::MemberHandle;
use crate::engine::state::retries::Work;
use crate::member_api::MemberApi;

/// Which revisions are compacted automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    /// No revisions.
    #[default]
    Off,
    /// The revisions that are older than this.
    Periodic(Duration),
    /// All but the newest, of which this many are kept.
    Revisions(u64),
}

/// How many times between two compactions [`AutoCompaction::Periodic`] records the newest revision.
const RECORDS_PER_PERIOD: u32 = 10;
/// It does not record more often than this, however short its period is.
const RECORD_EVERY_MIN: Duration = Duration::from_millis(100);
/// [`AutoCompaction::Periodic`] compacts once in its period, but at least this often, as in etcd.
const PERIODIC_EVERY_MAX: Duration = Duration::from_secs(3600);
/// How often [`AutoCompaction::Revisions`] compacts, as in etcd.
const REVISIONS_EVERY: Duration = Duration::from_secs(300);

/// Runs until the member stops.
pub async fn auto_compact(handle: MemberHandle, mode: AutoCompaction) {
    let every = match mode {
        AutoCompaction::Off => return,
        AutoCompaction::Periodic(period) => {
            (period.min(PERIODIC_EVERY_MAX) / RECORDS_PER_PERIOD).max(RECORD_EVERY_MIN)
        }
        AutoCompaction::Revisions(_) => REVISIONS_EVERY,
    };
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut schedule = Schedule::default();
    loop {
        let now = ticks.tick().await;
        let revision = handle.position().revision;
        let target = match mode {
            AutoCompaction::Off => return,
            AutoCompaction::Revisions(kept) => {
                revision.saturating_sub(i64::try_from(kept).unwrap_or(i64::MAX))
            }
            AutoCompaction::Periodic(period) => schedule.target(period, now, revision),
        };
        // A cluster that follows another one gets its compactions from there.
        let leads = handle.leads() && handle.shared.moving.state.borrow().takes_changes();
        if leads && target > handle.shared.store.compacted() {
            let result = handle.propose(Operation::Compact { revision: target }).await;
            handle.shared.retries.note(Work::Compaction, &result, now.into_std());
            match result {
                Ok(_) => {
                    schedule.compacted_at = Some(now);
                    tracing::info!(revision = target, "compacted history");
                }
                Err(error) => tracing::warn!(revision = target, %error, "history was not compacted"),
            }
        } else {
            handle.shared.retries.forget(Work::Compaction);
        }
    }
}

/// The state of [`AutoCompaction::Periodic`].
#[derive(Default)]
struct Schedule {
    /// The newest revision at past times, the oldest first.
    records: VecDeque<(Instant, Revision)>,
    /// The newest revision that is older than the period.
    old: Revision,
    compacted_at: Option<Instant>,
}

impl Schedule {
    /// Records the newest revision, and returns the revision to compact at; 0 if none is due.
    fn target(&mut self, period: Duration, now: Instant, revision: Revision) -> Revision {
        self.records.push_back((now, revision));
        while let Some((at, recorded)) = self.records.front()
            && now.duration_since(*at) >= period
        {
            self.old = *recorded;
            self.records.pop_front();
        }
        let is_due = self.compacted_at.is_none_or(|at| now - at >= period.min(PERIODIC_EVERY_MAX));
        if is_due { self.old } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The minutes and revisions of the compactions of a store that gets one revision a minute.
    fn compactions(period_minutes: u64, minutes: i64) -> Vec<(i64, Revision)> {
        let mut schedule = Schedule::default();
        let began = Instant::now();
        let compaction = |minute: i64| {
            let now = began + Duration::from_secs(60 * minute.unsigned_abs());
            let target = schedule.target(Duration::from_secs(60 * period_minutes), now, minute + 1);
            (target > 0).then(|| {
                schedule.compacted_at = Some(now);
                (minute, target)
            })
        };
        (0..=minutes).filter_map(compaction).collect()
    }

    #[test]
    fn history_is_compacted_once_in_a_period_and_at_least_hourly() {
        assert_eq!(compactions(10, 35), [(10, 1), (20, 11), (30, 21)]);
        assert_eq!(compactions(180, 310), [(180, 1), (240, 61), (300, 121)]);
    }
}

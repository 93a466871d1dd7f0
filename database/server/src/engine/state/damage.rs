//! The damage of the store as the replica reports it, for probes, the status, readers and the log.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_database::node::Job;
use synod_database::replica::DamageReport;
use synod_storage::mvcc::Damage;

use super::Shared;
use super::inputs::CoreInput;
use crate::metrics::{Metrics, signed};

/// A repair that takes longer than this is a complaint.
const COMPLAINT_AFTER: Duration = Duration::from_secs(1);

/// The last report of the replica, and since when it has had damage.
#[derive(Default)]
pub struct PublishedDamage(Mutex<(DamageReport, Option<Instant>)>);

impl PublishedDamage {
    fn lock(&self) -> MutexGuard<'_, (DamageReport, Option<Instant>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn report(&self) -> DamageReport {
        self.lock().0.clone()
    }

    /// Replaces the report, and logs what has changed.
    pub fn publish(&self, report: DamageReport, metrics: &Metrics) {
        let mut published = self.lock();
        let since = is_damaged(&report).then(|| published.1.unwrap_or_else(Instant::now));
        let (before, was_damaged) = std::mem::replace(&mut *published, (report.clone(), since));
        drop(published);
        let Damage { newest, history, has_bad_blocks, lacks_room, .. } = report.damage;
        metrics.damaged_items.set(signed(newest + history + u64::from(has_bad_blocks)));
        if report.refused > before.refused {
            tracing::error!("refused a committed change, because it depends on a value that is lost");
        }
        let is_worse =
            (report.is_unrepaired && !before.is_unrepaired) || (lacks_room && !before.damage.lacks_room);
        metrics.repaired_entries.inc_by(report.restored - before.restored);
        metrics.repair_bytes.inc_by(report.fetched_bytes - before.fetched_bytes);
        match (was_damaged, describe(&report)) {
            (None, Some(text)) => tracing::warn!("{text}"),
            (Some(_), Some(text)) if is_worse => tracing::error!("{text}"),
            (Some(since), None) => {
                tracing::info!(took = ?since.elapsed(), "the store has no damage any more")
            }
            _ => {}
        }
    }

    /// The damage, if clients may notice it.
    pub fn complaint(&self) -> Option<String> {
        let (report, since) = &*self.lock();
        let lasts = report.is_unrepaired || since.is_some_and(|since| since.elapsed() >= COMPLAINT_AFTER);
        describe(report).filter(|_| lasts && !is_only_past(report))
    }

    /// The damage that is no complaint, because nothing but time can end it.
    pub fn remark(&self) -> Option<String> {
        let report = &self.lock().0;
        describe(report).filter(|_| is_only_past(report))
    }
}

impl Shared {
    /// Lets the replica take over the damage that the engine has found on another thread.
    pub fn review_damage(&self) {
        if self.store.views.damage().is_some() {
            // Only the core gives jobs to the replica, and this thread must not run its step.
            self.core.enqueue([CoreInput::Work(Job::Repair)]);
        }
    }
}

fn is_damaged(report: &DamageReport) -> bool {
    !report.damage.is_none() || report.stalled_at.is_some()
}

/// Whether the only copy has lost nothing but history.
fn is_only_past(report: &DamageReport) -> bool {
    report.is_last_copy && report.is_unrepaired && report.damage.newest == 0 && report.stalled_at.is_none()
}

fn describe(report: &DamageReport) -> Option<String> {
    let damage = &report.damage;
    let what = match damage.newest + damage.history {
        0 => "a block of the store is damaged".to_owned(),
        1 => format!("the disk has lost {}", damage.first),
        count => format!("the disk has lost {}, and {} more", damage.first, count - 1),
    };
    let stalled = report.stalled_at.map(|entry| format!(", and {entry} waits for that")).unwrap_or_default();
    let next = match (report.is_unrepaired, report.is_last_copy) {
        _ if damage.lacks_room => "The repair needs room for a copy of its table: free some disk space",
        _ if report.is_being_replaced => "The store is being replaced by that of a sound member",
        (true, true) if report.is_follower && !is_only_past(report) => {
            "The cluster that this one follows has a copy: if that one is sound, start this member on an \
             empty directory"
        }
        (true, true) if report.is_outcome_unknown => {
            "That entry may have been acknowledged before the last stop, and its outcome is not known. If the \
             disk cannot give the data back, stop the member and run `synod salvage`"
        }
        _ if is_only_past(report) => "The newest versions are sound, and a compaction ends this",
        (false, true) => "It is being examined",
        (false, false) => "It is being repaired",
        (true, false) => {
            "No other member has supplied it: start those that are down, or overwrite or delete the keys"
        }
        (true, true) => {
            "There is no other copy: overwrite or delete the keys, or stop the member and run `synod salvage`"
        }
    };
    is_damaged(report).then(|| format!("{what}{stalled}. {next}"))
}

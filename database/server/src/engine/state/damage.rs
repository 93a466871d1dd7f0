//! The damage of the store as the replica reports it, for probes, the status, readers and the log.
//!
//! Damage that clients may notice is a *complaint*. The watchdog treats it like a stall, so that
//! the member is not ready. Lost history that no member can repair is only a *remark* in the
//! status. Damage that is repaired at once is neither.
//!
//! A report counts damage among the `newest` versions of keys apart from that in the `history`.
//! Damage is *unrepaired* once all members have been asked for the lost data in vain. The field
//! `stalled_at` names a committed entry that has to wait for the repair.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_database::node::Job;
use synod_database::replica::DamageReport;
use synod_storage::kv::read_error_of;
use synod_storage::mvcc::{Damage, StoreError};

use super::Shared;
use super::inputs::CoreInput;
use crate::metrics::{Metrics, signed};

/// A repair that takes longer than this is a complaint.
const COMPLAINT_AFTER: Duration = Duration::from_secs(1);
/// Damage that the engine has found is a complaint if the replica has not reported it for this
/// long. On a failing disk, the entry that has met it may keep the replica busy for many seconds.
const UNREPORTED_MAX: Duration = Duration::from_secs(2);
/// This many reads that have waited for a repair in vain are a complaint, if each comes within
/// [`FAILED_READS_WITHIN`] of the one before. Repairs that each end in time may still be too slow
/// for a read of many keys.
const FAILED_READS_MIN: u32 = 2;
const FAILED_READS_WITHIN: Duration = Duration::from_secs(10);

/// What is known of the member's damage.
#[derive(Default)]
pub struct PublishedDamage(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The last report of the replica.
    report: DamageReport,
    /// Since when the store has had damage. It is `None` exactly if that report has none.
    since: Option<Instant>,
    unreported: Option<Unreported>,
    failed_reads: Option<FailedReads>,
    /// The files other than the store's tables and values that the scrubber has found damaged. The
    /// value is the system's error if a later read has failed too. Only then does the file count.
    files: BTreeMap<PathBuf, Option<String>>,
}

/// Damage that the engine has found, while the replica's last report has none.
struct Unreported {
    since: Instant,
    error: String,
}

struct FailedReads {
    count: u32,
    last_at: Instant,
    last_error: String,
}

impl PublishedDamage {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn report(&self) -> DamageReport {
        self.lock().report.clone()
    }

    /// Replaces the report, and logs what has changed.
    pub fn publish(&self, report: DamageReport, metrics: &Metrics) {
        let mut known = self.lock();
        let damaged_since = known.since;
        let found_at = known.unreported.take().map_or_else(Instant::now, |unreported| unreported.since);
        known.since = if is_damaged(&report) { Some(damaged_since.unwrap_or(found_at)) } else { None };
        let before = std::mem::replace(&mut known.report, report.clone());
        metrics.damaged_items.set(signed(known.items()));
        drop(known);

        if report.refused > before.refused {
            tracing::error!("refused a committed change, because it depends on a value that is lost");
        }
        if let Some(revision) = report.history_given_up_below
            && before.history_given_up_below != Some(revision)
        {
            tracing::warn!(
                "gave up the compacted history before revision {revision}, because no member can repair it. \
                 A standby that needs it copies anew, and a backup gets a gap"
            );
        }
        if report.replaced > before.replaced {
            tracing::warn!("replaced the damaged store by the snapshot of a sound member");
        }

        let is_worse = (report.is_unrepaired && !before.is_unrepaired)
            || (report.damage.lacks_room && !before.damage.lacks_room)
            || (report.damage.lacks_original && !before.damage.lacks_original);
        metrics.repaired_entries.inc_by(report.restored - before.restored);
        metrics.repair_bytes.inc_by(report.fetched_bytes - before.fetched_bytes);
        match (damaged_since, describe(&report)) {
            (None, Some(text)) => tracing::warn!("{text}"),
            (Some(_), Some(text)) if is_worse => tracing::error!("{text}"),
            (Some(since), None) => {
                tracing::info!(took = ?since.elapsed(), "the store has no damage any more")
            }
            _ => {}
        }
    }

    /// Notes the damage that the engine has found, and the replica has yet to take over. `None`
    /// clears the note.
    fn note_finding(&self, finding: Option<String>, now: Instant) {
        let mut known = self.lock();
        let since = known.unreported.take().map_or(now, |earlier| earlier.since);
        if let Some(error) = finding
            && known.since.is_none()
        {
            known.unreported = Some(Unreported { since, error });
        }
    }

    /// Notes a read that has waited for a repair in vain.
    pub fn note_failed_read(&self, error: &StoreError, now: Instant) {
        let mut known = self.lock();
        let count = known.recent_failures(now).map_or(0, |failed| failed.count).saturating_add(1);
        known.failed_reads = Some(FailedReads { count, last_at: now, last_error: error.to_string() });
    }

    /// Notes a damaged file outside the store's tables and values, for
    /// [`PublishedDamage::read_files_again`].
    pub fn note_file(&self, path: &Path) {
        self.lock().files.entry(path.to_owned()).or_default();
    }

    /// Reads the files that were noted, and forgets those for which the system gives no error.
    pub fn read_files_again(&self, metrics: &Metrics) {
        let paths = Vec::from_iter(self.lock().files.keys().cloned());
        for path in paths {
            // The read may take long, so the lock is not held.
            let error = read_error_of(&path).map(|error| error.to_string());
            let mut known = self.lock();
            if error.is_some() {
                known.files.insert(path, error);
            } else {
                known.files.remove(&path);
            }
            metrics.damaged_items.set(signed(known.items()));
        }
    }

    /// The damage, if clients may notice it or a file stays unreadable.
    pub fn complaint(&self) -> Option<String> {
        self.lock().complaint(Instant::now())
    }

    /// The damage that is no complaint, because nothing but time can end it.
    pub fn remark(&self) -> Option<String> {
        let report = &self.lock().report;
        if has_lost_only_history(report) { describe(report) } else { None }
    }
}

impl Known {
    /// The number of damaged things, for the metric. All bad blocks together count as one.
    fn items(&self) -> u64 {
        let Damage { newest, history, has_bad_blocks, .. } = self.report.damage;
        newest + history + u64::from(has_bad_blocks) + self.files.values().flatten().count() as u64
    }

    fn complaint(&self, now: Instant) -> Option<String> {
        let lasts = self.since.is_some_and(|since| now - since >= COMPLAINT_AFTER);
        if (lasts || self.report.is_unrepaired)
            && !has_lost_only_history(&self.report)
            && let Some(text) = describe(&self.report)
        {
            return Some(text);
        }
        if let Some(Unreported { since, error }) = &self.unreported
            && now.saturating_duration_since(*since) >= UNREPORTED_MAX
        {
            return Some(format!("{error}. It is being examined"));
        }
        if let Some(FailedReads { count, last_error, .. }) = self.recent_failures(now)
            && *count >= FAILED_READS_MIN
        {
            return Some(format!("{count} reads have waited for a repair in vain: {last_error}"));
        }
        self.files.iter().find_map(|(path, error)| {
            Some(format!("{} cannot be read: {}. Check the disk", path.display(), error.as_ref()?))
        })
    }

    fn recent_failures(&self, now: Instant) -> Option<&FailedReads> {
        self.failed_reads.as_ref().filter(|failed| now - failed.last_at < FAILED_READS_WITHIN)
    }
}

impl Shared {
    /// Lets the replica take over the damage that the engine has found on another thread.
    pub fn review_damage(&self) {
        let finding = self.store.views.damage();
        self.damage.note_finding(finding.as_ref().map(ToString::to_string), Instant::now());
        if finding.is_some() {
            // Only the core gives jobs to the replica, and this thread must not run its step.
            self.core.enqueue([CoreInput::Work(Job::Repair)]);
        }
    }
}

fn is_damaged(report: &DamageReport) -> bool {
    !report.damage.is_none() || report.stalled_at.is_some()
}

/// Whether nothing but history is lost, and no other member has it. The member serves its clients
/// then, and a restart after a failed probe would not help.
fn has_lost_only_history(report: &DamageReport) -> bool {
    // Bad blocks may turn out to hold newest versions. They are disregarded only in the last copy.
    let is_settled = report.is_unrepaired && (report.is_last_copy || !report.damage.has_bad_blocks);
    is_settled && report.damage.newest == 0 && report.stalled_at.is_none()
}

/// What is damaged and what happens next, for an operator. `None` if nothing is damaged.
fn describe(report: &DamageReport) -> Option<String> {
    if !is_damaged(report) {
        return None;
    }
    let damage = &report.damage;
    let what = match damage.newest + damage.history {
        0 => "a block of the store is damaged".to_owned(),
        1 => format!("the disk has lost {}", damage.first),
        count => format!("the disk has lost {}, and {} more", damage.first, count - 1),
    };
    let stalled = report.stalled_at.map(|entry| format!(", and {entry} waits for that")).unwrap_or_default();
    let next = next_step(report);

    let has_obstacle = damage.lacks_room || damage.lacks_original || report.is_being_replaced;
    let is_past = damage.newest == 0 && report.stalled_at.is_none();
    let advises_compaction = report.is_unrepaired && is_past && !has_obstacle;
    // The advice to compact gets a caveat, because a compaction leaves retained history in place.
    let caveat = if advises_compaction && damage.is_history_held && !only_awaits_hold(report) {
        ". History that is kept for a standby, a backup or a copy of a shard may stay damaged after that, \
         until it is no longer kept"
    } else {
        ""
    };
    Some(format!("{what}{stalled}. {next}{caveat}"))
}

/// Whether all damage is in history that is compacted, but still kept for another reader.
fn only_awaits_hold(report: &DamageReport) -> bool {
    let damage = &report.damage;
    damage.awaits_hold && damage.newest == 0 && !damage.has_bad_blocks && report.stalled_at.is_none()
}

/// What the member does about its damage, or what the operator can do.
fn next_step(report: &DamageReport) -> &'static str {
    let damage = &report.damage;
    if damage.lacks_room {
        "The repair needs room for a copy of its table: free some disk space"
    } else if report.is_being_replaced {
        "The store is being replaced by that of a sound member"
    } else if damage.lacks_original {
        "The value may come back, so the member copies its store before it replaces the value, and that \
         fails too. Make the files of the store readable again, and check the disk"
    } else if report.is_unrepaired && report.is_last_copy {
        advice_for_last_copy(report)
    } else if only_awaits_hold(report) {
        AWAITS_HOLD
    } else if report.is_unrepaired {
        advice_for_unhelpful_peers(report)
    } else if damage.has_bad_blocks {
        "It is being examined. If this lasts, the member cannot make a store without that block: check the disk"
    } else if report.is_last_copy {
        "It is being examined"
    } else {
        "It is being repaired"
    }
}

const AWAITS_HOLD: &str = "The newest versions are sound. This history is compacted, and kept for a \
    standby, a backup or a copy of a shard. If it is not repaired, start any member that is down, or make \
    its file readable again. Failing that, the damage ends when the history is no longer kept, within an hour";

/// The advice for unrepaired damage, if this member has the only copy of its keys in the cluster.
fn advice_for_last_copy(report: &DamageReport) -> &'static str {
    if report.is_follower && !has_lost_only_history(report) {
        "The cluster that this one follows has a copy: if that one is sound, start this member on an \
         empty directory"
    } else if report.is_outcome_unknown && report.is_divided {
        "That entry may have been acknowledged before the last stop, and its outcome is not known. If the \
         disk cannot give the data back, restore a backup, or stop the member and run \
         `synod shard abandon SHARD` for each shard that only it holds"
    } else if report.is_outcome_unknown {
        "That entry may have been acknowledged before the last stop, and its outcome is not known. If the \
         disk cannot give the data back, stop the member and run `synod salvage`"
    } else if only_awaits_hold(report) {
        AWAITS_HOLD
    } else if has_lost_only_history(report) {
        advice_for_lost_history(report)
    } else if report.is_divided {
        "There is no other copy in the cluster. Keep the data of former members, which may have one. The \
         keys come back if their file can be read again. If it cannot, overwrite a lost value, \
         delete a lost range of keys as a whole with `synod del --escaped`, or restore a backup"
    } else {
        "There is no other copy in the cluster. Keep the data of former members, which may have one. The \
         keys come back if their file can be read again, and `synod repair` fetches them from a backup or \
         a standby. Failing that, overwrite a lost value, delete a lost range of keys as a whole with \
         `synod del --escaped`, or stop the member and run `synod salvage`"
    }
}

/// The advice if the only copy has lost nothing but history.
fn advice_for_lost_history(report: &DamageReport) -> &'static str {
    if report.damage.awaits_compaction && report.is_follower {
        "The newest versions are sound, but keys were changed while they could not be read, so only a \
         compaction ends this. It comes from the cluster that this one follows"
    } else if report.damage.awaits_compaction {
        "The newest versions are sound, but keys were changed while they could not be read, so only a \
         compaction ends this. Put any key, and compact up to its revision"
    } else {
        "The newest versions are sound, and the history comes back if its file can be read again. If it \
         cannot, a compaction ends this"
    }
}

/// The advice for unrepaired damage, if other members should have a copy.
fn advice_for_unhelpful_peers(report: &DamageReport) -> &'static str {
    if report.stalled_at.is_some() {
        // No change is applied behind the entry that waits, so overwriting would not help.
        "No other member has supplied it: start those that are down, or make its file readable again. \
         If all of them have lost it for good, restore a backup"
    } else if report.damage.newest == 0 {
        "No other member has supplied it: start those that are down, or make its file readable again. \
         Failing that, compact the history. The newest versions are sound, but this member gives no \
         snapshot until then"
    } else {
        "No other member has supplied it: start those that are down, or make its file readable again. \
         Failing that, overwrite a lost value, or delete a lost range of keys as a whole with \
         `synod del --escaped`"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (damage): Reads that keep failing are a complaint, also if each repair is quick.
    #[test]
    fn repeated_failed_reads_are_a_complaint_until_they_stop() {
        let damage = PublishedDamage::default();
        let error = StoreError::Engine("a bad value".to_owned());
        let mut now = Instant::now();
        let mut complains_after = |pause| {
            now += pause;
            damage.note_failed_read(&error, now);
            damage.lock().complaint(now).is_some_and(|text| text.contains("a bad value"))
        };
        let pauses = [Duration::ZERO, FAILED_READS_WITHIN, FAILED_READS_WITHIN / 2];
        assert_eq!(pauses.map(&mut complains_after), [false, false, true]);
        assert_eq!(damage.lock().complaint(now + FAILED_READS_WITHIN), None);
    }

    // Guarantee (damage): Damage is a complaint also while the replica is too busy to report it.
    #[test]
    fn damage_that_waits_for_the_replica_is_a_complaint() {
        let damage = PublishedDamage::default();
        let began = Instant::now();
        let complains_at = |seconds, finding: Option<&str>| {
            let now = began + Duration::from_secs(seconds);
            damage.note_finding(finding.map(str::to_owned), now);
            damage.lock().complaint(now).is_some()
        };
        let found = Some("a bad value");
        assert!(!complains_at(0, found) && !complains_at(1, found) && complains_at(2, found));
        assert!(!complains_at(3, None) && !complains_at(4, found));
    }

    #[test]
    fn the_advice_for_lost_history_is_a_compaction() {
        let mut report = DamageReport::default();
        report.is_unrepaired = true;
        report.damage.history = 1;
        let advice = describe(&report).unwrap();
        assert!(advice.contains("compact") && !advice.contains("delete"), "{advice}");
        report.damage.newest = 1;
        assert!(describe(&report).unwrap().contains("readable again"));
    }

    // Guarantee (damage): A member with shards does not advise `synod salvage` or `synod repair`,
    // which would refuse it.
    #[test]
    fn the_advice_with_shards_names_no_command_that_refuses_them() {
        let mut report = DamageReport::default();
        report.is_unrepaired = true;
        report.is_last_copy = true;
        report.damage.newest = 1;
        for is_outcome_unknown in [false, true] {
            report.is_outcome_unknown = is_outcome_unknown;
            report.is_divided = false;
            assert!(describe(&report).unwrap().contains("`synod salvage`"));
            report.is_divided = true;
            let advice = describe(&report).unwrap();
            assert!(!advice.contains("synod salvage") && !advice.contains("synod repair"), "{advice}");
            assert!(advice.contains("restore a backup"), "{advice}");
        }
    }

    #[test]
    fn a_broken_history_does_not_wait_for_a_file() {
        let mut report = DamageReport::default();
        report.is_unrepaired = true;
        report.is_last_copy = true;
        report.damage.history = 1;
        assert!(describe(&report).unwrap().contains("if its file can be read again"));
        report.damage.awaits_compaction = true;
        assert!(describe(&report).unwrap().contains("only a compaction ends this. Put any key"));
        report.is_follower = true;
        assert!(describe(&report).unwrap().contains("only a compaction ends this. It comes from"));
    }

    #[test]
    fn an_examination_that_may_not_end_names_the_disk() {
        let mut report = DamageReport::default();
        report.damage.has_bad_blocks = true;
        assert!(describe(&report).unwrap().ends_with("check the disk"));
    }

    #[test]
    fn a_repair_that_waits_for_a_hold_says_so() {
        let mut report = DamageReport::default();
        report.damage.history = 1;
        assert!(describe(&report).unwrap().ends_with("It is being repaired"));
        report.damage.awaits_hold = true;
        assert!(describe(&report).unwrap().contains("kept for a standby"));
        report.is_unrepaired = true;
        report.is_last_copy = true;
        assert!(describe(&report).unwrap().contains("kept for a standby"), "no compaction would help");
    }

    #[test]
    fn the_advice_to_compact_names_a_hold() {
        let mut report = DamageReport::default();
        report.damage.history = 1;
        report.is_unrepaired = true;
        assert!(!describe(&report).unwrap().contains("no longer kept"));
        report.damage.is_history_held = true;
        assert!(describe(&report).unwrap().ends_with("until it is no longer kept"));
    }

    #[test]
    fn history_that_no_member_has_is_no_complaint() {
        let mut known = Known::default();
        known.report.is_unrepaired = true;
        known.report.damage.history = 1;
        assert_eq!(known.complaint(Instant::now()), None);
        known.report.damage.newest = 1;
        assert!(known.complaint(Instant::now()).is_some());
    }

    // Guarantee (damage): A file that stays unreadable is a complaint, until it can be read again.
    #[test]
    fn an_unreadable_file_is_a_complaint_while_that_lasts() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("EXTENT");
        let damage = PublishedDamage::default();
        let metrics = Metrics::new();
        // A link to itself cannot be opened, not even by root.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        damage.note_file(&path);
        assert_eq!(damage.complaint(), None, "the error may pass");
        damage.read_files_again(&metrics);
        assert!(damage.complaint().is_some_and(|text| text.contains("EXTENT cannot be read")));
        assert_eq!(metrics.damaged_items.get(), 1);
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "sound").unwrap();
        damage.read_files_again(&metrics);
        assert_eq!((damage.complaint(), metrics.damaged_items.get()), (None, 0));
    }
}

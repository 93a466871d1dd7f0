//! The ages of the cluster's continuous backups.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use synod_database::auth::AuthVersion;
use synod_database::backup::{BACKUPS_MAX, Record};
use synod_database::times::Mark;
use synod_storage::mvcc::Revision;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The milliseconds since 1970.
pub fn unix_millis() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// What this member has seen of one backup, in milliseconds since 1970.
#[derive(Clone, Copy, Default)]
struct Seen {
    /// When it last had all revisions. Its record does not tell that while the cluster is idle.
    complete_at: u64,
    /// Since when it has had no snapshot.
    useless_since: Option<u64>,
    /// The time in its record, which is from another machine's clock.
    saved_millis: u64,
    /// When that time was first seen. The backup cannot be newer than that.
    reported_at: u64,
    /// A revision that the backup of a busy cluster has yet to reach. It gives an age that needs no
    /// other clock, so a member whose own is ahead does not take the backup for stuck.
    awaited: Option<Mark>,
}

impl Seen {
    /// Takes in the backup's record, at a store with this revision and these users.
    fn observe(&mut self, record: &Record, store: (Revision, AuthVersion), now: u64) {
        if self.saved_millis != record.saved_millis {
            self.saved_millis = record.saved_millis;
            self.reported_at = now;
        }

        let (revision, users) = store;
        let is_reached = |mark: &mut Mark| record.is_complete((mark.revision, users));
        if let Some(reached) = self.awaited.take_if(is_reached) {
            self.complete_at = self.complete_at.max(reached.millis);
        }
        self.awaited.get_or_insert(Mark { millis: now, revision });
        if record.is_complete(store) {
            self.complete_at = now;
        }

        if record.has_snapshot {
            self.useless_since = None;
        } else {
            self.useless_since.get_or_insert(now);
        }
    }
}

pub struct Backups {
    /// By the id of the line.
    seen: Mutex<BTreeMap<u64, Seen>>,
    /// The frames that are being read.
    frames: Arc<Semaphore>,
}

impl Default for Backups {
    fn default() -> Self {
        Backups { seen: Mutex::default(), frames: Arc::new(Semaphore::new(2 * BACKUPS_MAX)) }
    }
}

impl Backups {
    pub fn take_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.frames).try_acquire_owned().ok()
    }

    /// The age of each backup, at a store with this revision and these users.
    pub fn review(
        &self,
        records: Vec<Record>,
        store: (Revision, AuthVersion),
        now: u64,
    ) -> Vec<(Record, Duration)> {
        self.seen().retain(|line, _| records.iter().any(|record| record.line == *line));
        let with_age = |record: Record| {
            // A restored cluster is without a backup since its start, not since 1970.
            let lag = if record.is_inherited() { Duration::ZERO } else { self.lag(&record, store, now) };
            let mut all = self.seen();
            let seen = all.entry(record.line).or_default();
            seen.observe(&record, store, now);
            let useless_millis = seen.useless_since.map_or(0, |since| now.saturating_sub(since));
            (record, lag.max(Duration::from_millis(useless_millis)))
        };
        records.into_iter().map(with_age).collect()
    }

    /// At least the age of the first change that a backup lacks.
    pub fn lag(&self, record: &Record, store: (Revision, AuthVersion), now: u64) -> Duration {
        let seen = self.seen().get(&record.line).copied().unwrap_or_default();
        let reported_at = if seen.saved_millis == record.saved_millis { seen.reported_at } else { now };
        let saved_at = record.saved_millis.min(reported_at);
        let since = if record.is_complete(store) { now } else { saved_at.max(seen.complete_at) };
        Duration::from_millis(now.saturating_sub(since))
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<u64, Seen>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Drops the records that a restored cluster has inherited, once it has a backup of its own. Until
/// then they show that its writer was not started.
pub fn retain_expected(backups: &mut Vec<(Record, Duration)>) {
    if backups.iter().any(|(record, _)| !record.is_inherited()) {
        backups.retain(|(record, _)| !record.is_inherited());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (recovery): A backup ages from the first change that it lacks, and while it has no
    // snapshot. An idle cluster's backup does not age.
    #[test]
    fn a_backup_ages_only_while_it_lacks_something() {
        let backups = Backups::default();
        let age = |has_snapshot, revision, second: u64| {
            let record =
                Record { writer: 1, saved: 7, saved_millis: 1_000, has_snapshot, ..Record::default() };
            backups.review(vec![record], (revision, AuthVersion::default()), second * 1_000)[0].1.as_secs()
        };
        assert_eq!([age(false, 7, 1), age(false, 7, 90), age(true, 7, 91)], [0, 89, 0]);
        assert_eq!([age(true, 7, 500), age(true, 8, 501), age(true, 9, 600)], [0, 1, 100]);
        let other_users = (0, AuthVersion { enabled: true, revision: 2 });
        assert_eq!(backups.lag(&Record::default(), other_users, 700_000).as_secs(), 200);
    }

    #[test]
    fn a_time_from_the_future_does_not_keep_a_backup_young() {
        let backups = Backups::default();
        let record = Record { writer: 1, saved_millis: 3_600_000, has_snapshot: true, ..Record::default() };
        let age = |now| backups.review(vec![record.clone()], (8, AuthVersion::default()), now)[0].1.as_secs();
        assert_eq!(age(1_000), 0);
        assert_eq!(age(91_000), 90);
    }

    #[test]
    fn a_clock_that_is_ahead_does_not_make_a_busy_backup_old() {
        let backups = Backups::default();
        let age = |second: u64| {
            let saved = second as i64;
            let record = Record {
                writer: 1,
                saved,
                saved_millis: second * 1_000,
                has_snapshot: true,
                ..Record::default()
            };
            let store = (saved + 1, AuthVersion::default());
            backups.review(vec![record], store, (3_600 + second) * 1_000)[0].1.as_secs()
        };
        assert_eq!(Vec::from_iter((1..6).map(age))[2..], [2, 2, 2]);
    }

    // Guarantee (recovery): A cluster that was restored from one with a backup counts as having an
    // old backup until a writer is started, or the backup is forgotten.
    #[test]
    fn an_inherited_backup_ages_until_there_is_another() {
        let backups = Backups::default();
        let ages = |records: &[Record], now| {
            let mut found = backups.review(records.to_vec(), (8, AuthVersion::default()), now);
            retain_expected(&mut found);
            Vec::from_iter(found.iter().map(|(_, age)| age.as_secs()))
        };
        let own = Record { line: 1, writer: 1, saved: 8, has_snapshot: true, ..Record::default() };
        assert_eq!(ages(&[Record::default()], 500_000), [0]);
        assert_eq!(ages(&[Record::default()], 590_000), [90]);
        assert_eq!(ages(&[Record::default(), own], 591_000), [0]);
    }
}

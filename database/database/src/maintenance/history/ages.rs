//! The ages of the cluster's continuous backups, and how long history waits for one.
//!
//! The *age* of a backup is how long it has lacked some change, or has had no snapshot. Its writer
//! reports to the cluster, which keeps the last report as a [`Record`]. The time in a record is
//! from another machine's clock, and stands still while the cluster is idle. So each member also
//! goes by what it has seen itself.
//!
//! A backup that lacks a change has lacked it at most since the later of two times: the one in its
//! record, and the one at which this member last knew it to be complete. For example, the record of
//! an idle cluster says 9:00, the member sees it complete at 9:30, and a change follows. If the
//! backup still lacks that change at 9:32, its age is 2 minutes, and not 32.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_storage::mvcc::Revision;

use crate::auth::AuthVersion;
use crate::backup::Record;
use crate::maintenance::Facts;
use crate::times::Mark;

/// While an alarm is raised, history waits for only one part in this many of the usual time.
const ALARM_SHARE: u32 = 12;

/// What one member has seen of the backups. Times are those of its wall clock, in milliseconds
/// since 1970.
#[derive(Debug)]
pub struct BackupAges {
    /// A backup of a greater age counts as stuck.
    pub(super) age_max: Duration,
    /// What was seen of each backup, by the id of its line.
    seen: BTreeMap<u64, Seen>,
}

/// What this member has seen of one backup, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    /// When it last had all revisions. Its record does not tell that while the cluster is idle.
    complete_at: u64,
    /// Since when it has had no snapshot.
    useless_since: Option<u64>,
    /// The time in its record, which is from another machine's clock.
    saved_millis: u64,
    /// When that time was first seen. The backup cannot be newer than that.
    reported_at: u64,
    /// A revision that the store had at some time, and that the backup has yet to reach. When it
    /// does, it was complete as of that time. In a busy cluster this gives an age that needs no
    /// other clock, so a member whose own clock is ahead does not take the backup for stuck.
    awaited: Option<Mark>,
}

impl BackupAges {
    /// The ages at a member that has just started. A backup beyond `age_max` counts as stuck.
    pub fn new(age_max: Duration) -> BackupAges {
        BackupAges { age_max, seen: BTreeMap::new() }
    }

    /// The age of each backup, at a store with this revision and these users.
    pub fn review(
        &mut self,
        records: Vec<Record>,
        store: (Revision, AuthVersion),
        now: u64,
    ) -> Vec<(Record, Duration)> {
        self.seen.retain(|line, _| records.iter().any(|record| record.line == *line));
        let with_age = |record: Record| {
            // A restored cluster is without a backup since its start, not since 1970.
            let lag = if record.is_inherited() { Duration::ZERO } else { self.lag(&record, store, now) };
            let seen = self.seen.entry(record.line).or_default();
            seen.observe(&record, store, now);
            let useless_millis = seen.useless_since.map_or(0, |since| now.saturating_sub(since));
            (record, lag.max(Duration::from_millis(useless_millis)))
        };
        records.into_iter().map(with_age).collect()
    }

    /// Whether compacted history may wait for a backup, at a store with this revision. It counts
    /// towards the quota, so a backup that is stuck must not keep it.
    pub fn may_hold_history(&self, record: &Record, facts: &Facts, revision: Revision, now: u64) -> bool {
        let limit = if facts.has_any_alarm() { self.age_max / ALARM_SHARE } else { self.age_max };
        // The users have no history, so a backup that lacks only them costs no room.
        // Passing the record's own users leaves them out of the comparison.
        self.lag(record, (revision, record.users), now) <= limit
    }

    /// For how long a backup has lacked a change of a `store` with this revision and these users.
    /// The result is at least the age of the first change that it lacks.
    fn lag(&self, record: &Record, store: (Revision, AuthVersion), now: u64) -> Duration {
        let seen = self.seen.get(&record.line).copied().unwrap_or_default();
        // A time in the record that this member has not seen yet counts as reported now.
        let reported_at = if seen.saved_millis == record.saved_millis { seen.reported_at } else { now };
        // The other clock may be ahead, so its time counts at most as that of the report.
        let saved_at = record.saved_millis.min(reported_at);
        let since = if record.is_complete(store) { now } else { saved_at.max(seen.complete_at) };
        Duration::from_millis(now.saturating_sub(since))
    }
}

/// Drops the records that a restored cluster has inherited, once it has a backup of its own. Until
/// then they show that its writer was not started.
pub fn retain_expected(backups: &mut Vec<(Record, Duration)>) {
    if backups.iter().any(|(record, _)| !record.is_inherited()) {
        backups.retain(|(record, _)| !record.is_inherited());
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    const AGE_MAX: Duration = Duration::from_secs(60);

    // Guarantee (recovery): A backup ages from the first change that it lacks, and while it has no
    // snapshot. An idle cluster's backup does not age.
    #[test]
    fn a_backup_ages_only_while_it_lacks_something() {
        let mut backups = BackupAges::new(AGE_MAX);
        let mut age = |has_snapshot, revision, second: u64| {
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
        let mut backups = BackupAges::new(AGE_MAX);
        let record = Record { writer: 1, saved_millis: 3_600_000, has_snapshot: true, ..Record::default() };
        let mut age =
            |now| backups.review(vec![record.clone()], (8, AuthVersion::default()), now)[0].1.as_secs();
        assert_eq!(age(1_000), 0);
        assert_eq!(age(91_000), 90);
    }

    #[test]
    fn a_clock_that_is_ahead_does_not_make_a_busy_backup_old() {
        let mut backups = BackupAges::new(AGE_MAX);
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
        let mut backups = BackupAges::new(AGE_MAX);
        let mut ages = |records: &[Record], now| {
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

//! A leader's decisions about history: the times of its revisions, and how long compacted history
//! is retained for backups and standbys. A *hold* is the claim of one of these to such history.
//! This module serves the server, and offers no API.
//!
//! # Problem
//! A time can be turned into a revision only if the leader has noted its clock. And history that is
//! retained for another process counts towards the quota, so a process that is gone for good would
//! fill the store. No client asks for a note of the time or for the end of a hold, so the leader
//! proposes both by itself.
//!
//! # How it works
//! About once a second the driver lets the [`HistoryKeeper`] review a [`Survey`] of the store. It
//! gets a [`Round`]: changes to propose, and notices for the log. The next review waits for the
//! ends of these proposals. It looks at the state again, so a refused change is repeated.
//!
//! # Rules
//! - The leader marks its newest revision, unless that has a [mark](crate::times) or its clock was
//!   never set. [`Recording`] says from when on.
//! - It ends the hold of a backup that has lacked a revision for too long, and sooner while an
//!   alarm is raised ([`BackupAges::may_hold_history`]). Every member follows the ages, so a new
//!   leader does not begin to count anew.
//! - It ends the hold of a standby that has become too large or too old.
//!
//! # What is left out
//! A backup ages by the wall clock. If the leader's goes back, the hold lasts longer by as much.

mod ages;
mod standbys;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::Mono;
use synod_storage::mvcc::Revision;

pub use self::ages::{BackupAges, retain_expected};
use self::standbys::StandbyHolds;
use self::survey::Marks;
pub use self::survey::Survey;
use super::{Facts, MaintenanceFlaw, Usage};
use crate::backup::{Record, RecordChange};
use crate::change::Change;
use crate::move_state::MoveState;
use crate::moving::Room;
use crate::times::Mark;

/// A clock before 2025 was never set. Its time would drop all marks.
const PLAUSIBLE_MILLIS_MIN: u64 = 1_735_689_600_000;
/// The pause between two warnings about the same backup.
const WARN_EVERY: Duration = Duration::from_secs(600);

/// When a leader records the times of revisions. Versions before 0.1.4 cannot read the marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// As soon as no member may need to go back to such a version, or earlier if there is a backup.
    Automatic {
        /// Whether this member has just founded the cluster, which then has no older version.
        is_founding: bool,
        /// For how long after the last sight of an older peer an upgrade can be taken back.
        way_back: Duration,
    },
    /// Always.
    On,
    /// Never. The leader removes the marks that there are.
    Off,
}

/// What a member knows at a review, beside its store.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'s> {
    /// The member's time.
    pub now: Mono,
    /// Its wall clock, in milliseconds since 1970. Read it after the [`Survey`] is made, so that a
    /// mark has no changes that are later than its time.
    pub wall_millis: u64,
    /// The facts of its replica.
    pub facts: &'s Facts,
    /// The usage of its store.
    pub usage: Usage,
    /// The state of the cluster's move.
    pub moving: &'s MoveState,
    /// Whether a peer runs an older version.
    pub has_older_peer: bool,
}

/// The result of a review.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// Give these to the node, and report the end of each to [`HistoryKeeper::answered`].
    pub proposals: Vec<Proposal>,
    /// Log these.
    pub notices: Vec<Notice>,
}

/// A change that the leader makes by itself.
#[derive(Debug, PartialEq, Eq)]
pub struct Proposal {
    /// What the driver proposes on the leader's behalf.
    pub change: Change,
    /// Log this if the change is made.
    pub notice: Option<Notice>,
}

/// What an operator should learn.
#[derive(Debug, PartialEq, Eq)]
pub enum Notice {
    /// A backup is stuck.
    BackupIsOld {
        /// The cluster's record of how far that backup has got.
        record: Record,
        /// How long it has lacked some change, or has had no snapshot.
        age: Duration,
    },
    /// The backup at this target is not stuck any more.
    BackupIsCurrent(String),
    /// Compacted history has been retained for another cluster for a while.
    HistoryIsKept(Kept),
    /// History should be retained, but this member lacks it.
    HistoryIsGone(Kept),
    /// History is no longer retained, for this reason.
    HistoryIsReleased(Kept, &'static str),
}

/// The compacted history that waits for another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    /// Its first revision.
    pub revision: Revision,
    /// Whom it is for, in words.
    pub purpose: &'static str,
}

/// The decisions of one member, from its start to its end.
#[derive(Debug)]
pub struct HistoryKeeper {
    recording: Recording,
    review_every: Duration,
    review_at: Mono,
    /// The number of proposals that have not ended.
    under_way: usize,
    /// When a peer last ran an older version, or else when this member has started.
    upgraded_at: Mono,
    /// The time of the last warning about each backup that is stuck, by the id of its line.
    warned_at: BTreeMap<u64, Mono>,
    standbys: StandbyHolds,
}

impl HistoryKeeper {
    /// The keeper of a member that starts now. Its first review is due at once.
    pub fn new(recording: Recording, review_every: Duration, now: Mono) -> HistoryKeeper {
        HistoryKeeper {
            recording,
            review_every,
            review_at: now,
            under_way: 0,
            upgraded_at: now,
            warned_at: BTreeMap::new(),
            standbys: StandbyHolds::default(),
        }
    }

    /// The time of the next review; `None` while proposals are under way.
    pub fn deadline(&self) -> Option<Mono> {
        (self.under_way == 0).then_some(self.review_at)
    }

    /// Decides what to do now. The driver owns the `ages`, because clients ask for them too.
    ///
    /// # Panics
    /// When proposals are under way.
    pub fn review(&mut self, survey: Survey, situation: Situation<'_>, ages: &mut BackupAges) -> Round {
        assert!(self.under_way == 0, "expected no proposal under way at a review, found {}", self.under_way);
        let Situation { now, wall_millis, facts, usage, .. } = situation;
        self.review_at = now + self.review_every;
        if situation.has_older_peer {
            self.upgraded_at = now;
        }

        // Followers track the ages too. `backups` has each backup's record with its age.
        let mut backups = Vec::new();
        if let Some(found) = survey.backups {
            backups = ages.review(found.records, (survey.revision, found.users), wall_millis);
            retain_expected(&mut backups);
        }

        let mut round = Round::default();
        if !survey.leads {
            // If it leads again, its log should say at once which backups are stuck.
            self.warned_at.clear();
            return round;
        }

        for (record, age) in &backups {
            round.notices.extend(self.notice_of_backup(record, *age, ages.age_max, now));
            let is_overdue = !ages.may_hold_history(record, facts, survey.revision, wall_millis);
            if record.holds_history && is_overdue && !facts.has(MaintenanceFlaw::HoldEndsOnlyWithReport) {
                round.propose(Change::Backup(RecordChange::Lapse(record.line, record.saved).into()));
            }
        }

        let room = Room {
            size_bytes: usage.bytes,
            quota_bytes: facts.quota.limit_bytes,
            is_short: facts.has_any_alarm() || usage.disk.is_full(),
        };
        self.standbys.review(&survey.holds, situation.moving, room, now, &mut round);

        if let Some(marks) = survey.marks {
            let has_backup = backups.iter().any(|(record, _)| !record.is_inherited());
            let is_on = self.is_recording(marks.last.is_some() || has_backup, now);
            let present = Mark { millis: wall_millis, revision: survey.revision };
            if let Some(change) = change_of_marks(marks, is_on, present) {
                round.propose(change);
            }
        }

        self.under_way = round.proposals.len();
        round
    }

    /// One of the proposals has succeeded, or was refused.
    ///
    /// # Panics
    /// When none is under way.
    pub fn answered(&mut self) {
        assert!(self.under_way > 0, "expected a proposal under way for an answer, found none");
        self.under_way -= 1;
    }

    /// Whether the leader records times now. `is_in_use` says that marks or backups exist, which
    /// already keep the members from going back to an older version.
    fn is_recording(&self, is_in_use: bool, now: Mono) -> bool {
        match self.recording {
            Recording::Automatic { is_founding, way_back } => {
                is_in_use || is_founding || now.since(self.upgraded_at) > way_back
            }
            Recording::On => true,
            Recording::Off => false,
        }
    }

    /// A warning for a backup that is stuck, at most once in `WARN_EVERY`, or the news that it no
    /// longer is.
    fn notice_of_backup(
        &mut self,
        record: &Record,
        age: Duration,
        age_max: Duration,
        now: Mono,
    ) -> Option<Notice> {
        if age <= age_max {
            let was_stuck = self.warned_at.remove(&record.line).is_some();
            return was_stuck.then(|| Notice::BackupIsCurrent(record.target.clone()));
        }
        if self.warned_at.get(&record.line).is_some_and(|at| now.since(*at) <= WARN_EVERY) {
            return None;
        }
        self.warned_at.insert(record.line, now);
        Some(Notice::BackupIsOld { record: record.clone(), age })
    }
}

impl Round {
    fn propose(&mut self, change: Change) {
        self.proposals.push(Proposal { change, notice: None });
    }
}

/// The change that the marks need, at a leader with the `present` revision and time.
fn change_of_marks(marks: Marks, is_on: bool, present: Mark) -> Option<Change> {
    if !is_on {
        return marks.last.is_some().then_some(Change::Time(None));
    }
    let lacks_mark = marks.last.is_none_or(|last| last.revision < present.revision);
    (lacks_mark && present.millis > PLAUSIBLE_MILLIS_MIN).then_some(Change::Time(Some(present)))
}

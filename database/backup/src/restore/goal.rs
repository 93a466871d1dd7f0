//! The point at which a restore ends, and the snapshot from which it gets there.
//!
//! A restore begins with a snapshot, at its position `to`, and replays the *chain* of pieces that
//! follow it without a gap. A snapshot is *complete* unless a damaged member has left keys out of
//! it. So an older one that is complete can be a better start than the newest one.

use synod_client::moment::format_time;
use synod_storage::mvcc::Revision;

use crate::catalogue::{File, Line, Note};

#[derive(Clone, Copy, Debug)]
pub struct Goal {
    pub revision: Revision,
    /// The time, if the user has given one. Users and leases change without a revision, so a time
    /// says more than its revision.
    pub time: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
pub struct Time {
    pub millis: u64,
    /// A revision by which the time is known to have passed: that of the leader's first mark after
    /// the time, or else the last one before a clock went back.
    pub passed_at: Option<Revision>,
}

impl Goal {
    pub fn of_revision(revision: Revision) -> Goal {
        Goal { revision, time: None }
    }

    /// The last moment of a line. Fails if there is a gap after its newest snapshot.
    pub fn last(line: &Line) -> Result<Goal, String> {
        let newest = line.snapshots.last().expect("the line has a snapshot");
        let chain = line.chain(newest.to, newest.millis);
        match chain.gap() {
            None => Ok(Goal::of_revision(chain.end.revision)),
            Some(_) => Err(ends_earlier(line, newest)),
        }
    }

    /// The best snapshot to begin with, or why the line lacks the goal.
    ///
    /// There are two candidates before the goal: the newest complete snapshot, and the newest of
    /// all. The first whose pieces lead to the goal is taken. The complete one is tried first,
    /// unless a piece between the two is known to be damaged.
    pub fn snapshot<'l>(&self, line: &'l Line) -> Result<&'l File, String> {
        let newest = line
            .snapshots
            .iter()
            .rfind(|file| self.is_at_or_after(file))
            .ok_or_else(|| begins_later(line))?;
        let complete = line.last_complete(|file| self.is_at_or_after(file)).map(|rank| &line.snapshots[rank]);
        // The note `Broken` at a snapshot says that a piece between it and the next one is damaged.
        let has_broken_piece = complete.is_some_and(|complete| {
            let mut passed = line.snapshots.iter().filter(|file| (complete.to..newest.to).contains(&file.to));
            passed.any(|file| line.has_note(file, Note::Broken))
        });
        let candidates = if has_broken_piece { [Some(newest), complete] } else { [complete, Some(newest)] };
        candidates
            .into_iter()
            .flatten()
            .find(|file| self.is_reached(line, file))
            .ok_or_else(|| ends_earlier(line, newest))
    }

    /// Compares by revision, and within one revision by time, if the goal has one.
    fn is_at_or_after(&self, snapshot: &File) -> bool {
        let is_in_time = self.time.is_none_or(|time| snapshot.millis <= time.millis);
        snapshot.to.revision < self.revision || (snapshot.to.revision == self.revision && is_in_time)
    }

    /// Whether the pieces lead from the snapshot to the goal's revision, and to its time.
    fn is_reached(&self, line: &Line, snapshot: &File) -> bool {
        let chain = line.chain(snapshot.to, snapshot.millis);
        let has_passed = |time: Time| {
            time.millis <= chain.millis
                || time.passed_at.is_some_and(|revision| revision <= chain.end.revision)
        };
        self.revision <= chain.end.revision && self.time.is_none_or(has_passed)
    }
}

/// The error for a goal before the line's first snapshot.
pub fn begins_later(line: &Line) -> String {
    let first = &line.snapshots[0];
    format!("the backup begins with {}", describe(first.to.revision, first.millis))
}

/// The error for a goal that the pieces after `snapshot` do not reach.
fn ends_earlier(line: &Line, snapshot: &File) -> String {
    let chain = line.chain(snapshot.to, snapshot.millis);
    let end = describe(chain.end.revision, chain.millis);
    match chain.gap() {
        None => format!("the backup ends with {end}"),
        Some(gap) => format!("{gap}. The last moment before that is {end}"),
    }
}

fn describe(revision: Revision, millis: u64) -> String {
    format!("revision {revision} of {}", format_time(millis))
}

//! The point at which a restore ends, and the snapshot from which it gets there.

use synod_client::moment::format_time;
use synod_storage::mvcc::Revision;

use crate::catalogue::{File, Line, Note};

#[derive(Clone, Copy, Debug)]
pub struct Goal {
    pub revision: Revision,
    /// Users and leases change without a revision, so a time says more than its revision.
    pub time: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
pub struct Time {
    pub millis: u64,
    /// A revision that the leader has marked after the time.
    pub passed_at: Option<Revision>,
}

impl Goal {
    pub fn of_revision(revision: Revision) -> Goal {
        Goal { revision, time: None }
    }

    /// The last moment of a line, or why it is in doubt.
    pub fn last(line: &Line) -> Result<Goal, String> {
        let newest = line.snapshots.last().expect("the line has a snapshot");
        let chain = line.chain(newest.to, newest.millis);
        match chain.gap() {
            None => Ok(Goal::of_revision(chain.end.revision)),
            Some(_) => Err(ends_earlier(line, newest)),
        }
    }

    /// The best snapshot to begin with, or why the line lacks the goal.
    pub fn snapshot<'l>(&self, line: &'l Line) -> Result<&'l File, String> {
        let newest =
            line.snapshots.iter().rfind(|file| self.follows(file)).ok_or_else(|| begins_later(line))?;
        let complete = line.last_complete(|file| self.follows(file)).map(|rank| &line.snapshots[rank]);
        // The way from an earlier snapshot must not lead through a piece that is known as damaged.
        let is_blocked = complete.is_some_and(|complete| {
            let mut passed = line.snapshots.iter().filter(|file| (complete.to..newest.to).contains(&file.to));
            passed.any(|file| line.has_note(file, Note::Broken))
        });
        let candidates = if is_blocked { [Some(newest), complete] } else { [complete, Some(newest)] };
        candidates
            .into_iter()
            .flatten()
            .find(|file| self.is_reached(line, file))
            .ok_or_else(|| ends_earlier(line, newest))
    }

    fn follows(&self, snapshot: &File) -> bool {
        let is_early = self.time.is_none_or(|time| snapshot.millis <= time.millis);
        snapshot.to.revision < self.revision || snapshot.to.revision == self.revision && is_early
    }

    fn is_reached(&self, line: &Line, snapshot: &File) -> bool {
        let chain = line.chain(snapshot.to, snapshot.millis);
        let has_passed = |time: Time| {
            time.millis <= chain.millis
                || time.passed_at.is_some_and(|revision| revision <= chain.end.revision)
        };
        self.revision <= chain.end.revision && self.time.is_none_or(has_passed)
    }
}

pub fn begins_later(line: &Line) -> String {
    let first = &line.snapshots[0];
    format!("the backup begins with {}", describe(first.to.revision, first.millis))
}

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

//! Measures what a request has waited for.
//!
//! # Problem
//! Time stamps for each stage of each request would slow all requests down, to explain a few.
//!
//! # How it works
//! While clients wait, the core leaves one [`Mark`] for each round of inputs, whatever the number
//! of requests in it. Only a request that turns out to be slow reads the marks of its lifetime, and
//! finds there when the core took it, when a leader was known, and when its entry was durable and
//! committed.
//!
//! # Left out
//! A member sees only its own disk. The disks of other members count as replication.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use synod_database::change::{Envelope, command_of};
use synod_database::node::Job;
use synod_machine::NodeId;

/// The marks that are kept. A request that outlives them has a stage `unknown`.
const MARKS_MAX: usize = 2_048;

/// The core's state after a round of inputs. It is unrelated to the marks in the log.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub at: Instant,
    pub term: u64,
    pub has_leader: bool,
    /// The core has taken all requests with lower ids.
    pub next_request: u64,
    /// The last index of the log, and the last durable one.
    pub last: u64,
    pub durable: u64,
    pub commits: OwnCommits,
}

/// The proposals of this member that were committed in one round.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnCommits {
    /// The lowest and the highest request id. No id is 0, so the default contains none.
    lowest: u64,
    highest: u64,
    /// The index of the last of these entries.
    index: u64,
}

impl OwnCommits {
    /// Finds the entries that the running process has proposed among those that `jobs` apply.
    pub fn among(jobs: &[Job], me: NodeId) -> OwnCommits {
        // The range of ids is empty until the first entry is found.
        let mut own = OwnCommits { lowest: u64::MAX, ..OwnCommits::default() };
        for job in jobs {
            let Job::Apply { boot, entries, .. } = job else { continue };
            for entry in entries {
                if let Some((origin, of_boot, id)) =
                    command_of(entry).and_then(|bytes| Envelope::peek_name(bytes))
                    && origin == me
                    && of_boot == *boot
                {
                    own.lowest = own.lowest.min(id);
                    own.highest = own.highest.max(id);
                    own.index = entry.index.0;
                }
            }
        }
        own
    }

    fn may_include(&self, id: u64) -> bool {
        (self.lowest..=self.highest).contains(&id)
    }
}

/// A part of a request's time. Stages are listed in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The marks of that time are gone.
    Unknown,
    /// The core had not taken the request yet.
    Queue,
    /// No leader was known, or the known one was replaced later.
    Leader,
    /// The entry was in this member's log, and not durable there.
    Disk,
    /// The entry was on its way to the leader or to a majority.
    Replication,
    /// The entry was committed.
    Apply,
    /// A read waited for the leader's confirmation, and for this member to apply that much.
    Confirm,
    /// The store was being read.
    Read,
}

/// The request whose time is split into stages.
#[derive(Clone, Copy)]
enum Timed {
    Change { id: Option<u64> },
    Read,
}

#[derive(Default)]
pub struct Timeline(Mutex<VecDeque<Mark>>);

impl Timeline {
    pub fn add(&self, mark: Mark) {
        let mut marks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back(mark);
    }

    /// Splits the time of a change. Its `id` is known only if it was answered.
    pub fn of_change(&self, began: Instant, ended: Instant, id: Option<u64>) -> Vec<(Stage, Duration)> {
        self.split(began, ended, Timed::Change { id })
    }

    /// Splits the time until a linearizable read was allowed.
    pub fn of_read(&self, began: Instant, ended: Instant) -> Vec<(Stage, Duration)> {
        self.split(began, ended, Timed::Read)
    }

    fn split(&self, began: Instant, ended: Instant, request: Timed) -> Vec<(Stage, Duration)> {
        let id = match request {
            Timed::Change { id } => id,
            Timed::Read => None,
        };
        let Lifetime { marks, is_cut } = self.lifetime(began, ended, id);
        // The position of the mark whose round has committed the request. It is the last that fits,
        // because a proposal that was sent again may be committed after later ones.
        let committed = id.and_then(|id| marks.iter().rposition(|mark| mark.commits.may_include(id)));
        let until_commit = &marks[..committed.map_or(marks.len(), |committed| committed + 1)];
        // All time before this position counts as waiting for a leader.
        let led_from = start_of_last_leadership(until_commit);

        // The time before the first mark is one stage. Then each mark decides the stage until the
        // next.
        let first_stage = if is_cut { Stage::Unknown } else { Stage::Queue };
        let mut stages = vec![(first_stage, marks.first().map_or(ended, |mark| mark.at) - began)];
        for (number, mark) in marks.iter().enumerate() {
            // The index of the request's entry. If that is unknown, the log's end stands for it.
            let index = committed.map_or(mark.last, |committed| marks[committed].commits.index);
            let stage = match committed {
                Some(committed) if number >= committed => Stage::Apply,
                _ if number < led_from => Stage::Leader,
                _ if matches!(request, Timed::Read) => Stage::Confirm,
                _ if mark.durable < index && index <= mark.last => Stage::Disk,
                _ => Stage::Replication,
            };
            let took = marks.get(number + 1).map_or(ended, |next| next.at) - mark.at;
            match stages.iter_mut().find(|(known, _)| *known == stage) {
                Some((_, time)) => *time += took,
                None => stages.push((stage, took)),
            }
        }
        stages.retain(|(_, time)| !time.is_zero());
        // This sorts them in the order of the variants of `Stage`.
        stages.sort();
        stages
    }

    fn lifetime(&self, began: Instant, ended: Instant, id: Option<u64>) -> Lifetime {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_before = |mark: &Mark| mark.at < began || id.is_some_and(|id| mark.next_request <= id);
        let first = all.partition_point(is_before);
        let marks: Vec<Mark> = all.range(first..).take_while(|mark| mark.at <= ended).copied().collect();
        Lifetime { marks, is_cut: first == 0 && all.len() == MARKS_MAX }
    }
}

/// The marks from when the core took a request until its end.
struct Lifetime {
    marks: Vec<Mark>,
    /// Whether its earliest marks may have been dropped.
    is_cut: bool,
}

/// The position from which all marks have a leader, and the term of the last mark. It is behind the
/// last mark if that has no leader.
fn start_of_last_leadership(marks: &[Mark]) -> usize {
    let Some(last) = marks.last() else { return 0 };
    let before = marks.iter().rposition(|mark| mark.term != last.term || !mark.has_leader);
    before.map_or(0, |before| before + 1)
}

#[cfg(test)]
mod tests {
    use super::Stage::*;
    use super::*;

    const ID: u64 = 7;

    /// A mark: milliseconds, term (0 without a leader), last and durable index, and whether the
    /// request is committed, at index 5. The request begins at 0 ms and ends at 100 ms.
    fn stages(marks: &[(u64, u64, u64, u64, bool)], id: Option<u64>) -> Vec<(Stage, u128)> {
        let timeline = Timeline::default();
        let began = Instant::now();
        let at = |millis| began + Duration::from_millis(millis);
        for &(millis, term, last, durable, commits) in marks {
            let commits = if commits {
                OwnCommits { lowest: ID, highest: ID, index: 5 }
            } else {
                OwnCommits::default()
            };
            let at = at(millis);
            let has_leader = term > 0;
            timeline.add(Mark { at, term, has_leader, next_request: ID + 1, last, durable, commits });
        }
        timeline
            .of_change(began, at(100), id)
            .into_iter()
            .map(|(stage, time)| (stage, time.as_millis()))
            .collect()
    }

    #[test]
    fn the_time_of_a_change_goes_to_the_stage_in_which_it_waited() {
        let at_leader = [(1, 2, 5, 4, false), (61, 2, 6, 5, false), (90, 2, 6, 5, true)];
        assert_eq!(stages(&at_leader, Some(ID)), [(Queue, 1), (Disk, 60), (Replication, 29), (Apply, 10)]);
        // Until the entry arrives, a follower's disk writes only the entries of others.
        let at_follower = [(0, 2, 4, 3, false), (70, 2, 5, 4, false), (75, 2, 5, 5, true)];
        assert_eq!(stages(&at_follower, Some(ID)), [(Disk, 5), (Replication, 70), (Apply, 25)]);
        assert_eq!(stages(&[], None), [(Queue, 100)], "the core hangs");
    }

    #[test]
    fn the_time_under_a_leader_that_failed_counts_as_waiting_for_a_leader() {
        let failover = [(0, 2, 3, 3, false), (50, 0, 3, 3, false), (95, 3, 4, 4, false), (99, 3, 5, 5, true)];
        assert_eq!(stages(&failover, Some(ID)), [(Leader, 95), (Replication, 4), (Apply, 1)]);
        assert_eq!(stages(&failover[..2], None), [(Leader, 100)], "the client gave up");
    }

    #[test]
    fn time_without_marks_is_not_explained() {
        let marks = vec![(40, 2, 5, 5, false); MARKS_MAX + 1];
        assert_eq!(stages(&marks, Some(ID)), [(Unknown, 40), (Replication, 60)]);
    }
}

//! The passes of the scrubber that somebody has asked for, and their results.
//!
//! Requested passes are numbered. A request returns the number of its pass, by which the caller
//! asks for the report later. The scrubber's thread (`threads/scrub.rs`) runs the passes.

use std::sync::OnceLock;
use std::thread::Thread;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::Shared;

/// The requests for the scrubber's thread, and its answers.
pub struct Scrubs {
    state: watch::Sender<State>,
    thread: OnceLock<Thread>,
}

/// The files that a pass reads. A wider scope compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The tables and the values, which are what a new member gets.
    Store,
    /// Also the log and the small files.
    AllFiles,
}

/// What a pass has done so far.
#[derive(Clone, Debug, Default)]
pub struct PassReport {
    pub read_bytes: u64,
    /// The number of damaged tables, values and files.
    pub findings: u64,
    /// The damage that is left, and what could not be read.
    pub problems: Vec<String>,
    /// The one among `problems` that describes damaged keys or history.
    pub store_damage: Option<String>,
    /// `None` while the pass waits or runs.
    pub ended_at: Option<Instant>,
}

struct State {
    /// The number before that of the first pass. It is random, so that a client cannot mistake a
    /// pass after a restart for its own.
    origin: u64,
    /// The number of the newest requested pass that has begun, and its report.
    begun: u64,
    report: PassReport,
    /// The report of the pass before that.
    previous: PassReport,
    /// The scope of the next pass, if one is requested.
    wanted: Option<Scope>,
    /// The pass that checks the store before a second voter is added, until its result is used.
    /// That voter could not copy a damaged store.
    for_voter: Option<u64>,
}

impl Default for Scrubs {
    fn default() -> Self {
        let origin = synod_transport::random() >> 32;
        let state = State {
            origin,
            begun: origin,
            report: PassReport::default(),
            previous: PassReport::default(),
            wanted: None,
            for_voter: None,
        };
        Scrubs { state: watch::Sender::new(state), thread: OnceLock::new() }
    }
}

impl Scrubs {
    /// Requests a pass that begins from now on, and returns its number. All requests that come
    /// before it begins share it, with the widest of their scopes.
    pub fn request(&self, scope: Scope) -> u64 {
        let mut number = 0;
        self.state.send_modify(|state| {
            let widest = state.wanted.map_or(scope, |earlier| earlier.max(scope));
            state.wanted = Some(widest);
            number = state.begun + 1;
        });
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
        number
    }

    /// The number of the pass that decides whether a second voter may be added. A repeated attempt
    /// to add one reuses the pass of an earlier attempt, unless that has ended more than `age_max`
    /// ago.
    pub fn request_for_voter(&self, age_max: Duration) -> u64 {
        let earlier = self.state.borrow().for_voter;
        if let Some(number) = earlier
            && let Some(report) = self.state.borrow().report_of(number)
            && report.ended_at.is_none_or(|at| at.elapsed() <= age_max)
        {
            return number;
        }
        let number = self.request(Scope::Store);
        self.state.send_modify(|state| state.for_voter = Some(number));
        number
    }

    /// Makes the next attempt to add a voter read the store again.
    pub fn forget_for_voter(&self) {
        self.state.send_modify(|state| state.for_voter = None);
    }

    /// The report of a pass, when that has ended or after `patience`. `None` if the number is not
    /// that of a recent pass.
    pub async fn report_within(&self, number: u64, patience: Duration) -> Option<PassReport> {
        let mut changes = self.state.subscribe();
        let has_ended =
            |state: &State| state.report_of(number).is_none_or(|report| report.ended_at.is_some());
        let _ = tokio::time::timeout(patience, changes.wait_for(has_ended)).await;
        self.state.borrow().report_of(number)
    }

    /// Makes the calling thread the one that a request wakes.
    pub fn serve_here(&self) {
        self.thread.get_or_init(std::thread::current);
    }

    pub fn is_wanted(&self) -> bool {
        self.state.borrow().wanted.is_some()
    }

    /// Begins the requested pass, if there is one.
    pub fn begin(&self) -> Option<Scope> {
        let mut scope = None;
        self.state.send_if_modified(|state| {
            scope = state.wanted.take();
            if scope.is_some() {
                state.begun += 1;
                state.previous = std::mem::take(&mut state.report);
            }
            scope.is_some()
        });
        scope
    }

    /// Replaces the report of the pass that has begun. Only its end wakes those who wait.
    pub fn publish(&self, report: PassReport) {
        self.state.send_if_modified(|state| {
            state.report = report;
            state.report.ended_at.is_some()
        });
    }
}

impl Shared {
    /// The damage of the store in words, if the engine or the replica knows of any.
    pub fn known_damage(&self) -> Option<String> {
        if let Some(reported) = self.damage.complaint().or_else(|| self.damage.remark()) {
            return Some(reported);
        }
        if let Some(found) = self.store.views.damage() {
            return Some(found.to_string());
        }
        // A complaint is damage that clients may notice, or a file that stays unreadable. A remark
        // is damage that only time can end. During the first moments of a repair, it is neither.
        if self.damage.report().damage.is_none() { None } else { Some("a repair is under way".to_owned()) }
    }
}

impl State {
    fn report_of(&self, number: u64) -> Option<PassReport> {
        if number <= self.origin {
            None
        } else if number == self.begun {
            Some(self.report.clone())
        } else if number == self.begun - 1 {
            Some(self.previous.clone())
        } else if number == self.begun + 1 && self.wanted.is_some() {
            Some(PassReport::default())
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    fn end(scrubs: &Scrubs, findings: u64) {
        scrubs.publish(PassReport { findings, ended_at: Some(Instant::now()), ..PassReport::default() });
    }

    #[tokio::test]
    async fn a_request_is_answered_only_by_a_pass_that_begins_after_it() {
        let scrubs = Scrubs::default();
        let first = scrubs.request(Scope::Store);
        assert_eq!(scrubs.begin(), Some(Scope::Store));
        let second = scrubs.request(Scope::AllFiles);
        assert_eq!(scrubs.request(Scope::Store), second);
        end(&scrubs, 1);
        assert_eq!(scrubs.report_within(second, Duration::ZERO).await.unwrap().ended_at, None);
        assert_eq!(scrubs.begin(), Some(Scope::AllFiles));
        end(&scrubs, 2);
        assert_eq!(scrubs.begin(), None);
        for (number, findings) in [(first - 1, None), (first, Some(1)), (second, Some(2)), (second + 1, None)]
        {
            assert_eq!(scrubs.report_within(number, LONG).await.map(|report| report.findings), findings);
        }
    }

    // Guarantee (damage): Repeated attempts to add a voter share one pass, so that a client with a
    // short deadline succeeds in the end.
    #[test]
    fn the_pass_for_a_voter_outlasts_an_attempt_and_is_used_once() {
        let scrubs = Scrubs::default();
        let first = scrubs.request_for_voter(LONG);
        scrubs.begin();
        assert_eq!(scrubs.request_for_voter(LONG), first);
        end(&scrubs, 0);
        assert_eq!(scrubs.request_for_voter(LONG), first);
        scrubs.forget_for_voter();
        assert_eq!(scrubs.request_for_voter(LONG), first + 1);
    }
}

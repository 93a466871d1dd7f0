//! What a member notes about itself for the service Inspect: timings, slow requests, copies of its
//! log, and [recordings](recorder) of its steps.

mod last_minute;
mod log_view;
pub mod recorder;
mod sizes;
mod slow_requests;
mod syncs;
mod timeline;
mod words;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use synod_database::raft::Role;
use tokio::sync::watch;

pub use self::log_view::LogView;
pub use self::sizes::{Count, Sizes};
pub use self::slow_requests::SlowRequest;
use self::slow_requests::SlowRequests;
use self::syncs::Syncs;
use self::timeline::Timeline;
pub use self::timeline::{Mark, OwnCommits, Stage};
pub use self::words::{Words, counted};

/// How long [`Question::ask`] waits for a new answer.
const PATIENCE: Duration = Duration::from_millis(100);

/// The measurements that only the services Inspect and Load read.
pub struct Inspection {
    pub began: Instant,
    pub timeline: Timeline,
    pub syncs: Syncs,
    /// The core answers this.
    pub log: Question<LogView>,
    pub slow: SlowRequests,
    /// The number of held keys. The answer is `None` if the store could not be read.
    pub keys: Question<Option<KeyCount>>,
    pub sizes: Question<Sizes>,
}

/// The number of keys that the member held at a revision.
#[derive(Clone, Copy)]
pub struct KeyCount {
    pub keys: i64,
    pub revision: i64,
}

impl Default for Inspection {
    fn default() -> Self {
        let began = Instant::now();
        Inspection {
            began,
            timeline: Timeline::default(),
            syncs: Syncs::new(began),
            log: Question::default(),
            slow: SlowRequests::new(began),
            keys: Question::default(),
            sizes: Question::default(),
        }
    }
}

/// A question to a thread that may hang. At most one is open, so questions never pile up.
pub struct Question<T> {
    is_open: AtomicBool,
    answer: watch::Sender<Option<T>>,
}

impl<T> Default for Question<T> {
    fn default() -> Self {
        Question { is_open: AtomicBool::new(false), answer: watch::Sender::new(None) }
    }
}

impl<T: Clone> Question<T> {
    /// Calls `send`, which must lead to a call of [`Question::answer`], unless the question is
    /// open. Returns the new answer, or the last one if the new one takes too long.
    pub async fn ask(&self, send: impl FnOnce()) -> Option<T> {
        let mut answers = self.answer.subscribe();
        if !self.is_open.swap(true, Ordering::AcqRel) {
            send();
        }
        let _ = tokio::time::timeout(PATIENCE, answers.changed()).await;
        self.last()
    }

    pub fn last(&self) -> Option<T> {
        self.answer.borrow().clone()
    }

    pub fn answer(&self, answer: T) {
        self.is_open.store(false, Ordering::Release);
        self.answer.send_replace(Some(answer));
    }
}

/// A member without a vote is an observer, unless it `is_learner`.
pub fn role_name(role: Role, lacks_vote: bool, is_learner: bool) -> &'static str {
    match role {
        Role::Follower if lacks_vote && is_learner => "learner",
        Role::Follower if lacks_vote => "observer",
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

/// An id for JSON. It is text, because the numbers of JavaScript have only 53 bits.
pub fn hex(id: u64) -> String {
    format!("{id:x}")
}

pub fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_thread_that_hangs_is_asked_once_and_its_last_answer_is_used() {
        let question = Question::default();
        let mut asked = 0;
        assert_eq!(question.ask(|| question.answer(1)).await, Some(1));
        assert_eq!(question.ask(|| asked += 1).await, Some(1));
        assert_eq!(question.ask(|| asked += 1).await, Some(1));
        assert_eq!(asked, 1);
        question.answer(2);
        assert_eq!(question.ask(|| question.answer(3)).await, Some(3));
    }
}

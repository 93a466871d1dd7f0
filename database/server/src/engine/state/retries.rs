//! The work in the background that keeps failing.
//!
//! No request waits for it, so the member is not stalled, and its probes pass. But a member that
//! cannot do it will fail later, so its status and a metric name it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A shorter failure may pass by itself.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// Work that is tried again after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// The engine frees the space of dead values.
    Collection,
    /// The leader compacts history automatically.
    Compaction,
    /// The store gets its newest format.
    Conversion,
    /// The list of members is saved in the data directory.
    Members,
    /// The member's progress is saved for its next start.
    Progress,
    /// The scrubber reads the store.
    Scrub,
}

impl Work {
    pub const ALL: [Work; 6] =
        [Work::Collection, Work::Compaction, Work::Conversion, Work::Members, Work::Progress, Work::Scrub];

    /// Its label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Work::Collection => "collection",
            Work::Compaction => "compaction",
            Work::Conversion => "conversion",
            Work::Members => "members",
            Work::Progress => "progress",
            Work::Scrub => "scrub",
        }
    }

    fn purpose(self) -> &'static str {
        match self {
            Work::Collection => "move or remove values",
            Work::Compaction => "compact the history",
            Work::Conversion => "convert its store",
            Work::Members => "save the list of members",
            Work::Progress => "note its progress for the next start",
            Work::Scrub => "scrub its store",
        }
    }
}

/// The failures of each work since its last success.
#[derive(Default)]
pub struct Retries(Mutex<BTreeMap<Work, Failures>>);

struct Failures {
    first_at: Instant,
    last_at: Instant,
    last_error: String,
}

impl Retries {
    /// Notes the result of an attempt that has ended `now`.
    pub fn note<T>(&self, work: Work, result: &Result<T, impl Display>, now: Instant) {
        let Err(error) = result else {
            self.forget(work);
            return;
        };
        let mut failing = self.lock();
        let first_at = failing.get(&work).map_or(now, |failures| failures.first_at);
        failing.insert(work, Failures { first_at, last_at: now, last_error: error.to_string() });
    }

    /// Notes that the work is no longer needed.
    pub fn forget(&self, work: Work) {
        self.lock().remove(&work);
    }

    /// For how long the attempts at a work have failed; zero until that is worth a report.
    pub fn failing_for(&self, work: Work) -> Duration {
        self.lock().get(&work).and_then(Failures::lasted).unwrap_or_default()
    }

    /// Each work that keeps failing, as the rest of a sentence about the member.
    pub fn warnings(&self) -> Vec<String> {
        let failing = self.lock();
        let lasting = failing.iter().filter(|(_, failures)| failures.lasted().is_some());
        lasting
            .map(|(work, failures)| format!("keeps failing to {}: {}", work.purpose(), failures.last_error))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Work, Failures>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Failures {
    /// How long the failures have lasted, if that is worth a report. The time ends at the last
    /// attempt, since the next one may succeed, however late it comes.
    fn lasted(&self) -> Option<Duration> {
        let lasted = self.last_at - self.first_at;
        (lasted >= REPORT_AFTER).then_some(lasted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (node): Work in the background that keeps failing is reported until it
    // succeeds.
    #[test]
    fn only_repeated_failures_are_reported() {
        let retries = Retries::default();
        let began = Instant::now();
        let after = |seconds, result: Result<(), &str>| {
            retries.note(Work::Members, &result, began + Duration::from_secs(seconds));
            retries.warnings()
        };
        assert_eq!(after(0, Err("no space")), [""; 0]);
        assert_eq!(after(4, Err("no space")), [""; 0]);
        assert_eq!(after(9, Err("no inode")), ["keeps failing to save the list of members: no inode"]);
        assert_eq!(retries.failing_for(Work::Members).as_secs(), 9);
        assert_eq!(after(10, Ok(())), [""; 0]);
        assert_eq!(after(20, Err("no space")), [""; 0]);
    }
}

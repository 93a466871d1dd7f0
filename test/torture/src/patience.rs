//! A time limit for a member's start or catch-up, which is renewed while a snapshot is arriving.
//!
//! After a burst of large values, a snapshot can have a gigabyte.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use synod_test_cluster::Member;

/// The words with which a member reports the progress of a snapshot.
const REPORT: &str = "receiving database snapshot";
/// Snapshots that start again and again must not pass for progress.
const RENEWALS_MAX: u32 = 10;

#[derive(Debug)]
pub struct Patience {
    /// The logs of the members that are waited for.
    logs: Vec<PathBuf>,
    began: Instant,
    limit: Duration,
    renewals: u32,
    /// How many reports the members had written at the start, or at the last renewal.
    reports: usize,
}

impl Patience {
    pub fn new<'m>(limit: Duration, awaited: impl IntoIterator<Item = &'m Member>) -> Self {
        let logs: Vec<PathBuf> = awaited.into_iter().map(|member| member.log.clone()).collect();
        Self { reports: reports(&logs), logs, began: Instant::now(), limit, renewals: 0 }
    }

    /// The time since the start, if it is too long.
    pub fn exhausted(&mut self) -> Option<Duration> {
        let waited = self.began.elapsed();
        self.is_over(waited, reports).then_some(waited)
    }

    fn is_over(&mut self, waited: Duration, reports: impl FnOnce(&[PathBuf]) -> usize) -> bool {
        if waited < self.limit * (self.renewals + 1) {
            return false;
        }
        let reports = reports(&self.logs);
        let is_over = reports <= self.reports || self.renewals == RENEWALS_MAX;
        if !is_over {
            (self.reports, self.renewals) = (reports, self.renewals + 1);
        }
        is_over
    }
}

/// The reports of all processes that have written to these logs.
fn reports(logs: &[PathBuf]) -> usize {
    let count =
        |log| String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).matches(REPORT).count();
    logs.iter().map(count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_reports_renew_the_limit_and_not_for_ever() {
        let limit = Duration::from_secs(30);
        let new = || Patience::new(limit, []);
        let mut patience = new();
        assert!(!patience.is_over(limit / 2, |_| 0));
        assert!(!patience.is_over(limit, |_| 3));
        assert!(patience.is_over(limit * 2, |_| 3));

        let mut patience = new();
        let end = (1..100).find(|&round| patience.is_over(limit * round, |_| round as usize));
        assert_eq!(end, Some(RENEWALS_MAX + 1));
    }
}

//! A time limit for a member's start or catch-up, which is renewed while a snapshot is arriving.
//!
//! After a burst of large values, a snapshot can have a gigabyte.

use std::time::{Duration, Instant};

use synod_harness::Cluster;

/// The words with which a member reports the start, the progress and the end of a snapshot.
const REPORT: &str = "database snapshot";
/// Snapshots that start again and again must not pass for progress.
const RENEWALS_MAX: u32 = 10;

#[derive(Debug)]
pub struct Patience {
    began: Instant,
    limit: Duration,
    renewals: u32,
    /// How many reports the members had written at the start, or at the last renewal.
    reports: usize,
}

impl Patience {
    pub fn new(limit: Duration, cluster: &Cluster) -> Self {
        Self { began: Instant::now(), limit, renewals: 0, reports: reports(cluster) }
    }

    /// The time since the start, if it is too long.
    pub fn exhausted(&mut self, cluster: &Cluster) -> Option<Duration> {
        let waited = self.began.elapsed();
        self.is_over(waited, || reports(cluster)).then_some(waited)
    }

    fn is_over(&mut self, waited: Duration, reports: impl FnOnce() -> usize) -> bool {
        if waited < self.limit * (self.renewals + 1) {
            return false;
        }
        let reports = reports();
        let is_over = reports == self.reports || self.renewals == RENEWALS_MAX;
        if !is_over {
            (self.reports, self.renewals) = (reports, self.renewals + 1);
        }
        is_over
    }
}

fn reports(cluster: &Cluster) -> usize {
    cluster.members.iter().map(|member| member.output().matches(REPORT).count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_reports_renew_the_limit_and_not_for_ever() {
        let limit = Duration::from_secs(30);
        let new = || Patience { began: Instant::now(), limit, renewals: 0, reports: 0 };
        let mut patience = new();
        assert!(!patience.is_over(limit / 2, || 0));
        assert!(!patience.is_over(limit, || 3));
        assert!(patience.is_over(limit * 2, || 3));

        let mut patience = new();
        let end = (1..100).find(|&round| patience.is_over(limit * round, || round as usize));
        assert_eq!(end, Some(RENEWALS_MAX + 1));
    }
}

//! How long ago the leader had the oldest entry that this member still lacks.
//!
//! A follower may answer and know its leader, and yet acknowledge nothing: its snapshot fails again
//! and again, or it is too slow for the load. If another voter fails, writes have to wait for it.

use std::collections::VecDeque;
use std::time::Duration;

use synod_database::raft::{EntryId, Index, Term};

/// A shorter lag is that of ordinary load.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// The most observations that are kept. Further ones are merged into the newest, which overstates
/// the lag for a while after it has shrunk.
const OBSERVATIONS_MAX: usize = 1_024;

/// The leader's entries that this member lacks, with the time when it first saw each.
#[derive(Default)]
pub struct Lag {
    /// The clock of this type: the sum of all intervals between observations. The caller bounds
    /// each interval, so a process that was suspended has no lag.
    now: Duration,
    /// The term of the leader's last entry, as of the last observation.
    term: Term,
    /// The ends of the leader's log that this member has not reached, the oldest first. Each has
    /// the value of `now` at which it was first seen.
    lacking: VecDeque<(Index, Duration)>,
}

impl Lag {
    /// Compares the end of this member's log with that of the leader's, `elapsed` after the last
    /// call. `of_leader` is `None` if that is not known, and then there is no lag.
    pub fn observe(&mut self, elapsed: Duration, own: Index, of_leader: Option<EntryId>) {
        self.now += elapsed;
        let Some(last) = of_leader else {
            self.lacking.clear();
            return;
        };
        // The last entries of an earlier leader may never come.
        if last.term != self.term {
            self.term = last.term;
            self.lacking.retain(|(index, _)| *index <= last.index);
        }
        if self.lacking.len() == OBSERVATIONS_MAX {
            // The next entry inherits the time of the one that is dropped.
            let (_, seen_at) = self.lacking.pop_back().expect("it is full");
            self.lacking.push_back((last.index, seen_at));
        } else if self.lacking.back().is_none_or(|(index, _)| *index < last.index) {
            self.lacking.push_back((last.index, self.now));
        }
        self.lacking.retain(|(index, _)| *index > own);
    }

    /// The lag, if it is long enough to report.
    pub fn notable(&self) -> Option<Duration> {
        let (_, seen_at) = self.lacking.front()?;
        let lag = self.now - *seen_at;
        (lag >= REPORT_AFTER).then_some(lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag in each second, while the leader appends ten entries in each.
    fn lags(own_after: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut lag = Lag::default();
        let observe = |second: u64| {
            let last = EntryId { term: Term(1), index: Index(10 * second) };
            lag.observe(Duration::from_secs(1), Index(own_after(second)), Some(last));
            lag.notable().map_or(0, |lag| lag.as_secs())
        };
        (1..=10).map(observe).collect()
    }

    // Guarantee (node): A follower that lacks the leader's entries of five seconds ago says
    // so, also if it makes progress.
    #[test]
    fn a_follower_is_behind_while_it_lacks_old_entries() {
        assert_eq!(lags(|second| 10 * second - 9), [0; 10]);
        assert_eq!(lags(|second| if second < 9 { 0 } else { 10 * second }), [0, 0, 0, 0, 0, 5, 6, 7, 0, 0]);
        assert_eq!(lags(|second| 10 * second.saturating_sub(7)), [0, 0, 0, 0, 0, 5, 6, 6, 6, 6]);
    }
}

//! The last gaps between the heartbeats of a process: the paper's sampling window.

use alloc::collections::VecDeque;
use core::time::Duration;

/// Gaps with their sums. These are whole numbers, so that no error adds up while gaps come and go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gaps {
    nanoseconds: VecDeque<u64>,
    sum: u128,
    squares: u128,
}

/// A longer gap counts as one of this length.
const GAP_MAX: Duration = Duration::from_secs(3_600);
/// Before the first gap, the standard deviation is the interval divided by this, as in Akka.
const FIRST_DEVIATION: u32 = 4;

impl Gaps {
    /// Two made-up gaps, so that there is an estimate before the first heartbeat.
    pub fn expecting(interval: Duration) -> Self {
        let deviation = interval / FIRST_DEVIATION;
        let mut gaps = Gaps::default();
        gaps.add(interval.saturating_sub(deviation), 2);
        gaps.add(interval.saturating_add(deviation), 2);
        gaps
    }

    /// Adds a gap, and drops the oldest ones beyond `window`.
    pub fn add(&mut self, gap: Duration, window: usize) {
        let gap = gap.min(GAP_MAX).as_nanos() as u64;
        self.nanoseconds.push_back(gap);
        self.sum += u128::from(gap);
        self.squares += u128::from(gap).pow(2);
        while self.nanoseconds.len() > window
            && let Some(oldest) = self.nanoseconds.pop_front()
        {
            self.sum -= u128::from(oldest);
            self.squares -= u128::from(oldest).pow(2);
        }
    }

    /// The number of gaps.
    pub fn len(&self) -> usize {
        self.nanoseconds.len()
    }

    /// Whether there are no gaps.
    pub fn is_empty(&self) -> bool {
        self.nanoseconds.is_empty()
    }

    /// The mean in seconds; 0 if there are no gaps.
    pub fn mean(&self) -> f64 {
        self.sum as f64 / self.count() as f64 / 1e9
    }

    /// The standard deviation in seconds.
    pub fn deviation(&self) -> f64 {
        let count = self.count();
        // The variance is computed in integers, so it is never negative.
        let variance = count * self.squares - self.sum.pow(2);
        libm::sqrt(variance as f64) / count as f64 / 1e9
    }

    fn count(&self) -> u128 {
        self.nanoseconds.len().max(1) as u128
    }
}

//! A limit on the rate of one kind of line in the log.

use std::time::{Duration, Instant};

/// The lines that may come at once. After them, there is one in each [`PERIOD`].
const BURST_LINES: u32 = 10;
const PERIOD: Duration = Duration::from_secs(1);

/// A token bucket that is kept as one time: each admitted line moves `rested_at` on by a period.
#[derive(Debug, Default)]
pub struct Throttle {
    /// When a whole burst is allowed again.
    rested_at: Option<Instant>,
    /// The number of lines that were left out since the last admitted one.
    skipped: u64,
}

impl Throttle {
    /// Decides whether a line is logged. If so, returns the number of lines that were left out
    /// before it.
    pub fn admit(&mut self, now: Instant) -> Option<u64> {
        let rested_at = self.rested_at.map_or(now, |at| at.max(now)) + PERIOD;
        if rested_at > now + PERIOD * BURST_LINES {
            self.skipped += 1;
            return None;
        }
        self.rested_at = Some(rested_at);
        Some(std::mem::take(&mut self.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (hostile): Slow requests cannot fill the log.
    #[test]
    fn a_burst_is_followed_by_one_line_a_second() {
        let mut throttle = Throttle::default();
        let began = Instant::now();
        let mut offer = |seconds| {
            Vec::from_iter((0..100).filter_map(|_| throttle.admit(began + Duration::from_secs(seconds))))
        };
        assert_eq!(offer(0), [0; 10]);
        assert_eq!(offer(1), [90]);
        assert_eq!(offer(3), [99, 0]);
        assert_eq!(offer(3_600).len(), 10);
    }
}

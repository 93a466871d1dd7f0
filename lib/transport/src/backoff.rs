//! Exponential backoff with jitter.
//!
//! Jitter keeps the peers of a restarted node from dialing it at the same time. Each wait is random
//! between half the current step and all of it, so it is never close to zero. The caller sleeps.

use std::time::Duration;

use crate::random_fraction;

/// The backoff of one link.
#[derive(Debug)]
pub(crate) struct Backoff {
    min: Duration,
    max: Duration,
    step: Duration,
}

impl Backoff {
    pub(crate) fn new(min: Duration, max: Duration) -> Backoff {
        Backoff { min, max, step: min }
    }

    /// The next wait.
    pub(crate) fn next_wait(&mut self) -> Duration {
        let half = self.step / 2;
        let wait = half + half.mul_f64(random_fraction());
        self.step = (self.step * 2).min(self.max);
        wait
    }

    /// Begins again with the shortest wait.
    pub(crate) fn reset(&mut self) {
        self.step = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_within_bounds_and_begin_again_after_a_reset() {
        let (min, max) = (Duration::from_millis(50), Duration::from_secs(2));
        let mut backoff = Backoff::new(min, max);
        let mut step = min;
        for _ in 0..20 {
            let wait = backoff.next_wait();
            assert!(wait >= step / 2 && wait <= step, "expected {:?}..={step:?}, found {wait:?}", step / 2);
            step = (step * 2).min(max);
        }
        backoff.reset();
        assert!(backoff.next_wait() <= min);
    }

    #[test]
    fn two_links_do_not_wait_in_step() {
        let waits = || {
            let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
            (0..8).map(|_| backoff.next_wait()).collect::<Vec<_>>()
        };
        assert_ne!(waits(), waits());
    }
}

//! The options of a detector.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::config_error::ConfigError;

use super::{Fit, Gaps, Phi};

/// The options of a detector.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The time between two heartbeats.
    pub interval: Duration,
    /// The levels at which applications act, in rising order (`Φ`).
    pub thresholds: Vec<Phi>,
    /// The distribution that is fitted to the gaps.
    pub fit: Fit,
    /// The number of gaps to which it is fitted.
    pub window: usize,
    /// The lower bound of the standard deviation (Akka's `min-std-deviation`). On a quiet network
    /// the measured one is so small that the slightest delay is suspicious.
    pub deviation_min: Duration,
    /// Added to the mean gap, for pauses and lost messages (Akka's `acceptable-heartbeat-pause`).
    pub pause: Duration,
    /// A planted bug: the time that a process was down counts as a gap.
    #[doc(hidden)]
    pub counts_downtime: bool,
}

/// The most gaps of a window. The sums of this many gaps cannot overflow.
const WINDOW_MAX: usize = 1 << 20;

impl Default for Config {
    /// The window of the paper, and one application with the threshold that Cassandra and Akka
    /// have.
    fn default() -> Self {
        Config {
            interval: Duration::from_millis(100),
            thresholds: [Phi::thousandths(8_000)].into(),
            fit: Fit::Normal,
            window: 1_000,
            deviation_min: Duration::from_millis(10),
            pause: Duration::ZERO,
            counts_downtime: false,
        }
    }
}

impl Config {
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (!self.interval.is_zero(), "expected a time between heartbeats"),
            ((2..=WINDOW_MAX).contains(&self.window), "expected a window of 2 to 1,048,576 gaps"),
            (!self.thresholds.is_empty(), "expected at least one threshold"),
            (
                self.thresholds.is_sorted_by(|lower, higher| lower < higher),
                "expected thresholds in rising order",
            ),
        ])
    }

    /// The mean and the standard deviation that the fit has, in seconds.
    pub fn estimate(&self, gaps: &Gaps) -> (f64, f64) {
        (gaps.mean() + self.pause.as_secs_f64(), gaps.deviation().max(self.deviation_min.as_secs_f64()))
    }

    /// The time from the last heartbeat until the level reaches a threshold.
    pub fn patience(&self, threshold: Phi, gaps: &Gaps) -> Duration {
        let (mean, deviation) = self.estimate(gaps);
        Duration::from_secs_f64(self.fit.gap(threshold.value(), mean, deviation).max(0.0))
    }
}

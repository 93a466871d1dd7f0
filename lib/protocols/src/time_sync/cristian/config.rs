//! The parameters of a client, with the paper's names in brackets.

use core::time::Duration;

use super::estimate::drift;
use crate::config_error::ConfigError;

/// The bounds of the network and the clocks, and the required precision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The shortest time that a message takes (`min`). Zero is always safe.
    pub delay_min: Duration,
    /// The highest drift of a clock, in parts per billion (`ρ`).
    pub drift_ppb: u32,
    /// A reading with a larger error is discarded (`ε`).
    pub error_max: Duration,
    /// The furthest that the client's clock may be from the server's between two readings (`ms`).
    pub deviation_max: Duration,
    /// The number of failed attempts in a row after which the server counts as lost (`k`).
    pub attempts_max: u32,
    /// The time between two attempts (`W`).
    pub attempt_interval: Duration,
}

/// The longest time between two readings, however steady the clocks are.
pub const READING_INTERVAL_MAX: Duration = Duration::from_secs(86_400);

impl Default for Config {
    /// A client in a local network.
    fn default() -> Self {
        Config {
            delay_min: Duration::ZERO,
            drift_ppb: 15_000,
            error_max: Duration::from_millis(1),
            deviation_max: Duration::from_millis(5),
            attempts_max: 8,
            attempt_interval: Duration::from_secs(1),
        }
    }
}

impl Config {
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let attempts = self.attempt_interval.saturating_mul(self.attempts_max.saturating_add(1));
        let while_reading = drift(attempts, self.drift_ppb.saturating_mul(2));
        ConfigError::check(&[
            (self.attempts_max > 0, "expected at least one attempt"),
            (
                self.attempt_interval >= self.round_trip_max(),
                "expected an attempt to end before the next one begins",
            ),
            (
                self.deviation_max >= self.error_max.saturating_add(while_reading),
                "expected a deviation of at least the error of a reading and the drift during all attempts",
            ),
        ])
    }

    /// The longest round trip whose reading is good enough (`2U`): twice the sum of `error_max` and
    /// `delay_min`, less the drift in that time.
    pub fn round_trip_max(&self) -> Duration {
        let bound = self.error_max.saturating_add(self.delay_min).saturating_mul(2);
        bound.saturating_sub(drift(bound, self.drift_ppb.saturating_mul(2)))
    }

    /// The delay from a reading with this error to the next attempt (`DNA`). It is so short that
    /// the clock stays within the deviation even if only the last attempt succeeds.
    pub fn reading_interval(&self, error: Duration) -> Duration {
        // Both clocks drift, so the error grows at twice the rate.
        let rate = u128::from(self.drift_ppb.max(1)) * 2;
        // The time in which the error grows to `deviation_max`.
        let allowed = self.deviation_max.saturating_sub(error).as_nanos() * 1_000_000_000 / rate;
        let allowed = Duration::from_nanos(u64::try_from(allowed).unwrap_or(u64::MAX));
        let attempts = self.attempt_interval.saturating_mul(self.attempts_max);
        allowed.saturating_sub(attempts).min(READING_INTERVAL_MAX).max(self.attempt_interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With the defaults: 4 ms at 30 ppm last 133 s, less 8 attempts.
    #[test]
    fn the_next_reading_comes_before_the_clock_is_too_far_off() {
        let config = Config::default();
        config.validate().expect("the defaults fit together");
        let next = config.reading_interval(config.error_max);
        assert_eq!(next.as_secs(), 125);
        let last_attempt = next + config.attempt_interval * config.attempts_max;
        assert!(config.error_max + drift(last_attempt, 30_000) <= config.deviation_max);
        let steady = Config { drift_ppb: 0, ..config };
        assert_eq!(steady.reading_interval(Duration::ZERO), READING_INTERVAL_MAX);
    }

    #[test]
    fn what_does_not_fit_together_is_named() {
        let hasty = Config { attempt_interval: Duration::from_millis(1), ..Config::default() };
        let error = hasty.validate().expect_err("answers take up to 2 ms");
        assert_eq!(error.0, "expected an attempt to end before the next one begins");
        let strict = Config { deviation_max: Duration::from_millis(1), ..Config::default() };
        assert!(strict.validate().is_err());
    }
}

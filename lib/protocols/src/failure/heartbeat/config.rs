//! The options of a detector, and the times of heartbeats that follow from them. The symbols in
//! brackets, and the algorithms NFD-S and NFD-E, are those of *the paper*: Chen, Toueg and
//! Aguilera, "On the Quality of Service of Failure Detectors", 2002.
//!
//! A process is trusted while its latest heartbeat is *fresh*, which is until the next one is
//! overdue.

use core::time::Duration;

use crate::config_error::ConfigError;

/// The options of a detector. All processes have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The time between two heartbeats (`η`).
    pub interval: Duration,
    /// How late a heartbeat may arrive before its sender is suspected (`δ`).
    pub shift: Duration,
    /// How a process finds out until when a heartbeat is fresh.
    pub freshness: Freshness,
    /// The wall-clock time from which heartbeats are numbered (`σ_0`).
    pub origin: Duration,
    /// How many processes must suspect one before it counts as failed.
    pub confirmations: u32,
    /// A planted bug: a process that names a suspect in several heartbeats counts as several
    /// confirmations.
    #[doc(hidden)]
    pub counts_repeats: bool,
}

/// How a process finds out until when a heartbeat is fresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Freshness {
    /// Synchronized clocks show when it was sent (NFD-S).
    Synchronized,
    /// The mean delay of the last heartbeats gives an estimate (NFD-E). Clocks may differ by any
    /// offset.
    Estimated {
        /// The number of heartbeats in that mean.
        window: usize,
    },
    /// A timeout of `η + δ` begins at its receipt, as in the paper's "common algorithm". So a
    /// heartbeat that was slow delays the detection of a crash.
    SinceReceipt,
}

impl Default for Config {
    /// Processes in a local network with synchronized clocks.
    fn default() -> Self {
        Config {
            interval: Duration::from_millis(100),
            shift: Duration::from_millis(150),
            freshness: Freshness::Synchronized,
            origin: Duration::ZERO,
            confirmations: 2,
            counts_repeats: false,
        }
    }
}

impl Config {
    /// Checks that the options fit together.
    ///
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (!self.interval.is_zero(), "expected a time between heartbeats"),
            (self.confirmations > 0, "expected that at least one process suspects another"),
            (
                self.freshness != Freshness::Estimated { window: 0 },
                "expected at least one heartbeat from which the next one is estimated",
            ),
        ])
    }

    /// When a heartbeat is sent (`σ_i`), in nanoseconds on the wall clock.
    pub(super) fn sent_at(&self, number: u64) -> u128 {
        self.origin.as_nanos() + self.interval.as_nanos() * u128::from(number)
    }

    /// The number of the last heartbeat that is due at a wall-clock time.
    pub(super) fn number_at(&self, wall: Duration) -> u64 {
        let number = wall.saturating_sub(self.origin).as_nanos() / self.interval.as_nanos();
        u64::try_from(number).unwrap_or(u64::MAX)
    }

    /// The time until a heartbeat is due.
    pub(super) fn until(&self, number: u64, wall: Duration) -> Duration {
        duration(self.sent_at(number).saturating_sub(wall.as_nanos()))
    }

    /// The time until a heartbeat is not fresh any more: until `τ_(i+1) = σ_(i+1) + δ`.
    pub(super) fn is_fresh_for(&self, number: u64, wall: Duration) -> Duration {
        let fresh_until = self.sent_at(number) + self.interval.saturating_add(self.shift).as_nanos();
        duration(fresh_until.saturating_sub(wall.as_nanos()))
    }
}

/// A duration of so many nanoseconds, but at most `u64::MAX` of them.
pub(super) fn duration(nanoseconds: u128) -> Duration {
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
}

//! The cost of heartbeats and their detection time, as formulas.

use core::time::Duration;

use super::Config;

/// Messages in each interval, if each of `processes` watches all others.
pub const fn messages_per_interval(processes: u64) -> u64 {
    processes * processes.saturating_sub(1)
}

/// The longest time from a crash until the process is suspected for good, with synchronized clocks:
/// the shift `δ` plus the interval `η`.
pub fn detection_time_max(config: &Config) -> Duration {
    config.shift.saturating_add(config.interval)
}

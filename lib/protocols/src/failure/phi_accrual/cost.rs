//! The detection time of a threshold, as a formula.

use core::time::Duration;

use super::{Config, Gaps, Phi};
pub use crate::failure::heartbeat::messages_per_interval;

/// The mean time from a crash until a threshold is reached, with these gaps: half an interval has
/// passed since the last heartbeat, which has been under way for `delay`.
pub fn detection_time(config: &Config, threshold: Phi, gaps: &Gaps, delay: Duration) -> Duration {
    (config.patience(threshold, gaps) + delay).saturating_sub(config.interval / 2)
}

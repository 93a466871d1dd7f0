//! The detection time of a threshold, as a formula.

use core::time::Duration;

use super::{Config, Gaps, Phi};
pub use crate::failure::heartbeat::messages_per_interval;

/// The mean time from a crash until a threshold is reached, with these gaps between heartbeats. The
/// wait begins when the last heartbeat arrives. That takes `delay`, and it was sent half an
/// interval before the crash on average.
pub fn detection_time(config: &Config, threshold: Phi, gaps: &Gaps, delay: Duration) -> Duration {
    (config.patience(threshold, gaps) + delay).saturating_sub(config.interval / 2)
}

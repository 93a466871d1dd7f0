//! Formulas for the cost of primary-backup replication. `servers` includes the primary.

/// Messages of an update between servers: one to each backup, and its acknowledgement.
pub fn update_messages(servers: u64) -> u64 {
    2 * servers.saturating_sub(1)
}

/// Message delays between servers until an update is acknowledged.
pub fn update_delays(servers: u64, synchronous: bool) -> u64 {
    if synchronous && servers > 1 { 2 } else { 0 }
}

/// The share of acknowledged updates that an asynchronous primary loses if updates arrive evenly
/// and its process is killed once in `period` seconds of service. A message takes `delay` seconds.
/// Updates gather while the last batch is under way and acknowledged, so that a kill finds those of
/// half a round trip on average.
pub fn lost_share(delay: f64, period: f64) -> f64 {
    delay / period
}

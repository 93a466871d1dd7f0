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
/// New updates wait at the primary until the previous batch is acknowledged, which takes a round
/// trip. On average a kill comes in the middle of that wait, and so loses the updates of `delay`.
pub fn lost_share(delay: f64, period: f64) -> f64 {
    delay / period
}

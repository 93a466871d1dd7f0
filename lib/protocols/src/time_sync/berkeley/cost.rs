//! The cost of a round, and the precision of the clocks after it.

use core::time::Duration;

use super::Config;
use crate::time_sync::cristian::drift;

/// Messages per round with `members` clocks: a question, an answer and a correction for each but
/// the master.
pub const fn messages_per_round(members: u64) -> u64 {
    3 * members.saturating_sub(1)
}

/// Messages of an election: the candidate asks each of the others, and each answers.
pub const fn messages_per_election(members: u64) -> u64 {
    2 * members.saturating_sub(1)
}

/// How far two clocks of a group can be apart once their corrections are made. A difference is
/// measured with an error of up to half the longest round trip less the shortest delay, ε, and each
/// clock drifts by up to ρ until the next round is over: `2ε + 2ρ (T + round trip)`, where T is the
/// interval between rounds.
pub fn precision(config: &Config) -> Duration {
    let error = (config.round_trip_max / 2).saturating_sub(config.delay_min);
    let lasts = config.interval.saturating_add(config.round_trip_max);
    error * 2 + drift(lasts, config.drift_ppb) * 2
}

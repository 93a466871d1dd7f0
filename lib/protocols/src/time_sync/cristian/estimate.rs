//! The estimate of another clock from one request and its answer.

use core::time::Duration;

use super::clock::offset;
use crate::time_sync::ntp::Timestamp;

/// The time of another clock, and by how much that may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Estimate {
    /// The time that the other clock shows now.
    pub time: Timestamp,
    /// It shows `time ± error`.
    pub error: Duration,
}

/// Reads another clock (Cristian 1989). It showed `answer` when it was asked, `round_trip` passed
/// here between question and answer, a message takes at least `delay_min`, and both clocks drift by
/// at most `drift_ppb`, in parts per billion.
///
/// With T for the answer, 2D for the round trip, `min` for the shortest delay and ρ for the drift,
/// the other clock now shows a time between these two:
///
/// ```text
/// T + min (1 - ρ)    and    T + 2D (1 + 2ρ) - min (1 + ρ)
/// ```
///
/// The middle is the best guess. It is wrong by at most `D (1 + 2ρ) - min`.
pub fn estimate(answer: Timestamp, round_trip: Duration, delay_min: Duration, drift_ppb: u32) -> Estimate {
    // The least and the most that the other clock can have advanced since it showed `answer`.
    let least = delay_min.saturating_sub(drift(delay_min, drift_ppb));
    let most = round_trip
        .saturating_add(drift(round_trip, drift_ppb.saturating_mul(2)))
        .saturating_sub(delay_min)
        .saturating_sub(drift(delay_min, drift_ppb));
    // This saturates only if the round trip is less than two shortest delays, which contradicts the
    // configuration.
    let error = most.saturating_sub(least) / 2;
    Estimate { time: answer + offset(least.saturating_add(error)), error: error + ROUNDING }
}

/// An allowance in the error, because halves and drifts are rounded to whole nanoseconds.
const ROUNDING: Duration = Duration::from_nanos(2);

/// How much a clock can gain or lose in `time`, if it drifts by at most `ppb` parts per billion.
pub fn drift(time: Duration, ppb: u32) -> Duration {
    let nanoseconds = time.as_nanos().saturating_mul(u128::from(ppb)).div_ceil(1_000_000_000);
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::time_sync::ntp::Offset;

    const DRIFT_PPM: i64 = 100;

    proptest! {
        /// Both clocks drift, the messages take any time above the shortest, and the answer is held
        /// up at the server on either side of its reading: the other clock is within the error.
        #[test]
        fn the_other_clock_is_within_the_error(
            ahead in -10_000_000_000_i64..10_000_000_000,
            delay_min in 0_i64..1_000_000,
            more in prop::array::uniform2(0_i64..50_000_000),
            drifts in prop::array::uniform2(-DRIFT_PPM..=DRIFT_PPM),
        ) {
            let by = |elapsed: i64, ppm: i64| elapsed + elapsed * ppm / 1_000_000;
            let (there, back) = (delay_min + more[0], delay_min + more[1]);
            let start = Timestamp::since_epoch(Duration::from_secs(1_000));
            let server = |elapsed: i64| start + Offset::from_nanoseconds(ahead + by(elapsed, drifts[1]));
            let round_trip = Duration::from_nanos(by(there + back, drifts[0]).unsigned_abs());
            let delay_min = Duration::from_nanos(delay_min.unsigned_abs());
            let read = estimate(server(there), round_trip, delay_min, DRIFT_PPM as u32 * 1_000);
            let off = read.time - server(there + back);
            prop_assert!(off.magnitude() <= read.error, "off by {off}, with {read:?}");
            let half = round_trip / 2 + drift(round_trip, DRIFT_PPM as u32 * 1_000);
            prop_assert!(read.error <= half.saturating_sub(delay_min) + 2 * ROUNDING);
        }
    }
}

//! The offset of a member's clock, from the time in one of its answers.

use std::fmt;
use std::time::Duration;

/// How far a member's clock is ahead of this host's. The true offset is within `seconds ± error`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ClockOffset {
    pub seconds: f64,
    pub error_seconds: f64,
}

impl ClockOffset {
    /// The member has read its clock as `told` at some moment of the round trip that began at
    /// `asked` (Cristian, 1989). Both times count from 1970.
    pub fn of(asked: Duration, round_trip: Duration, told: Duration) -> ClockOffset {
        let middle = asked + round_trip / 2;
        let distance = told.abs_diff(middle).as_secs_f64();
        let seconds = if told < middle { -distance } else { distance };
        ClockOffset { seconds, error_seconds: round_trip.as_secs_f64() / 2.0 }
    }
}

impl fmt::Display for ClockOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The error is rounded up to 0.1 ms, after 0.05 ms are added for the rounding of the
        // offset. So it stays a bound.
        let error = (self.error_seconds * 1e4 + 0.5).ceil() / 10.0;
        write!(f, "{:+.1} ±{error:.1} ms", self.seconds * 1e3)
    }
}

#[test]
fn the_bound_holds_whenever_the_member_reads_its_clock() {
    let micros = Duration::from_micros;
    for (read_after, ahead) in [(0, 0.25), (400, 0.25), (800, -0.25), (0, -0.25)] {
        let told = Duration::from_secs_f64(1_000.0 + ahead) + micros(read_after);
        let offset = ClockOffset::of(Duration::from_secs(1_000), micros(800), told);
        assert!((offset.seconds - ahead).abs() <= offset.error_seconds + 1e-9, "{offset:?}");
        assert_eq!(offset.error_seconds, 0.0004);
    }
}

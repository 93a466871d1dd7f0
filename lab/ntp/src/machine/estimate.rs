//! [`Estimate`]: how far a clock is ahead of this host's, now and later.

use synod_protocols::time_sync::ntp::{Oscillator, Timestamp};

/// The highest drift of this host's monotonic clock that the bounds allow for. The RFC's 15 ppm is
/// the drift after correction, and a computer's quartz drifts more by itself.
pub const DRIFT_MAX: f64 = 100e-6;

/// An offset from the *hardware time*: the monotonic clock, which is never adjusted here, counted
/// from the system's time at the start. Times are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    /// The hardware time at which the rest holds.
    pub at: Timestamp,
    pub offset: f64,
    /// How much the offset grows in a second.
    pub frequency: f64,
    /// The bound on the error of the offset.
    pub error: f64,
}

impl Estimate {
    /// The estimate at a later time. Its error stays a bound even if the frequency is wrong.
    pub fn aged(self, now: Timestamp) -> Estimate {
        let quartz = Oscillator { frequency: self.frequency, phi: DRIFT_MAX };
        let age = (now - self.at).seconds();
        let (offset, error) = (self.offset + quartz.gain(age), self.error + quartz.error(age));
        Estimate { at: now, offset, error, ..self }
    }
}

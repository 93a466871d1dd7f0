//! [`Clock`]: the time that a node serves, and the bound on its error.

use synod_protocols::time_sync::ntp::Timestamp;

use super::estimate::Estimate;

/// A larger correction is a step, in seconds (the RFC's `STEPT`).
const SLEW_MAX: f64 = 0.128;
/// A smaller one changes the speed of the clock by this share until it is made.
const SLEW_RATE: f64 = 0.01;

/// The correction of the hardware time. Times are in seconds.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    line: Estimate,
    /// How far the clock was ahead of the line when it got it.
    ahead: f64,
    /// Where the true time must be.
    pub bound: Estimate,
    /// Where it is according to later votes that have not steered the clock.
    pub rival: Option<Estimate>,
}

impl Clock {
    /// The clock that steers from `old` to `line`, and the step that this takes, if any.
    pub fn steer(old: Option<Clock>, line: Estimate, bound: Estimate) -> (Clock, Option<f64>) {
        let ahead = old.map_or(0.0, |old| old.correction(line.at)) - line.offset;
        match old.is_some() && ahead.abs() <= SLEW_MAX {
            true => (Clock { line, ahead, bound, rival: None }, None),
            false => (Clock { line, ahead: 0.0, bound, rival: None }, Some(-ahead)),
        }
    }

    pub fn correction(&self, now: Timestamp) -> f64 {
        let left = self.ahead.abs() - SLEW_RATE * (now - self.line.at).seconds();
        self.line.aged(now).offset + left.max(0.0).copysign(self.ahead)
    }

    pub fn error(&self, now: Timestamp) -> f64 {
        let bounds = [self.bound].into_iter().chain(self.rival).map(|bound| bound.aged(now));
        bounds.map(|bound| (self.correction(now) - bound.offset).abs() + bound.error).fold(0.0, f64::max)
    }
}

//! A software clock that can be adjusted, based on a hardware clock that cannot.
//!
//! A machine gets its node's monotonic time and cannot set any clock. So it has its own clock as a
//! value: the hardware time (the wall clock at the start of the process, plus the monotonic time
//! since) and a *correction*. The correction changes by a frequency, by a *slew*, which adds an
//! offset gradually with an exponential decay, and by *steps*, which add one at once. It is
//! computed on demand, without ticks.
//!
//! Samples from servers are stored relative to the hardware time, which is never adjusted. So they
//! stay comparable through slews and steps. An old sample is brought up to date with the learned
//! frequency of the oscillator. That is wrong by at most the highest drift, which bounds the error
//! from the sample's age.

use super::{Offset, Timestamp};

/// The software clock: the correction that is added to the hardware time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SoftwareClock {
    /// The hardware time of the last change.
    since: Timestamp,
    /// The correction at that time, in seconds.
    correction: f64,
    /// The frequency correction, in seconds per second.
    frequency: f64,
    /// The rest of the slew at that time, in seconds.
    pending: f64,
    /// The time in seconds in which a slew decays to 1/e.
    time_constant: f64,
}

impl SoftwareClock {
    /// A clock that begins at the hardware time, with a frequency correction in seconds per second.
    pub fn new(hardware: Timestamp, frequency: f64) -> Self {
        SoftwareClock { since: hardware, correction: 0.0, frequency, pending: 0.0, time_constant: 1.0 }
    }

    /// The time of the clock at a hardware time.
    pub fn read(&self, hardware: Timestamp) -> Timestamp {
        hardware + Offset::from_seconds(self.correction(hardware))
    }

    /// The correction at a hardware time, in seconds.
    pub fn correction(&self, hardware: Timestamp) -> f64 {
        let elapsed = self.elapsed(hardware);
        self.correction + self.frequency * elapsed + self.pending * (1.0 - self.left(elapsed))
    }

    /// The rest of the slew, in seconds.
    pub fn pending(&self, hardware: Timestamp) -> f64 {
        self.pending * self.left(self.elapsed(hardware))
    }

    /// The frequency correction, in seconds per second.
    pub fn frequency(&self) -> f64 {
        self.frequency
    }

    /// Begins to slew by `seconds`, instead of any earlier slew.
    pub(super) fn slew(&mut self, hardware: Timestamp, seconds: f64, time_constant: f64) {
        self.apply_elapsed(hardware);
        self.pending = seconds;
        self.time_constant = time_constant;
    }

    /// Steps by `seconds`, and ends any slew.
    pub(super) fn step(&mut self, hardware: Timestamp, seconds: f64) {
        self.apply_elapsed(hardware);
        self.correction += seconds;
        self.pending = 0.0;
    }

    /// Changes the frequency correction, in seconds per second.
    pub(super) fn set_frequency(&mut self, hardware: Timestamp, frequency: f64) {
        self.apply_elapsed(hardware);
        self.frequency = frequency;
    }

    /// Moves `since` up to `hardware`, so that a following change affects only later times.
    fn apply_elapsed(&mut self, hardware: Timestamp) {
        // Both are computed from the old fields, before any of them changes.
        let correction = self.correction(hardware);
        let pending = self.pending(hardware);
        self.since = hardware;
        self.correction = correction;
        self.pending = pending;
    }

    fn elapsed(&self, hardware: Timestamp) -> f64 {
        (hardware - self.since).seconds().max(0.0)
    }

    /// The share of the slew that is still to be made `elapsed` seconds after `since`.
    fn left(&self, elapsed: f64) -> f64 {
        if self.pending == 0.0 { 0.0 } else { libm::exp(-elapsed / self.time_constant) }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::since_epoch(Duration::from_secs(seconds))
    }

    #[test]
    fn a_clock_gains_by_frequency_slew_and_step() {
        let mut clock = SoftwareClock::new(at(100), 100e-6);
        assert!((clock.correction(at(1_100)) - 0.1).abs() < 1e-9);
        clock.slew(at(1_100), 0.05, 100.0);
        clock.set_frequency(at(1_100), 0.0);
        assert!((clock.correction(at(1_200)) - (0.1 + 0.05 * (1.0 - libm::exp(-1.0)))).abs() < 1e-9);
        assert!((clock.pending(at(1_200)) - 0.05 * libm::exp(-1.0)).abs() < 1e-9);
        assert!((clock.correction(at(9_100)) - 0.15).abs() < 1e-9);
        clock.step(at(9_100), -1.0);
        assert!((clock.read(at(9_101)) - at(9_101)).seconds() + 0.85 < 1e-6);
    }

    #[test]
    fn without_a_step_it_never_goes_back() {
        let mut clock = SoftwareClock::new(at(0), -500e-6);
        clock.slew(at(0), -0.128, 16.0);
        let mut last = clock.read(at(0));
        for tenth in 1..1_000 {
            let now = clock.read(Timestamp::since_epoch(Duration::from_millis(tenth * 100)));
            assert!(now > last);
            last = now;
        }
    }
}

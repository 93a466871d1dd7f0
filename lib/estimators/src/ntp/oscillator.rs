//! How far a hardware clock drifts while a sample ages.

/// The hardware's oscillator.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Oscillator {
    /// The learned frequency error: how much true time gains on it, in seconds per second.
    pub frequency: f64,
    /// Its highest drift in seconds per second (`PHI`).
    pub phi: f64,
}

impl Oscillator {
    /// How much true time gains on it in `seconds`, by the learned frequency.
    pub fn gain(self, seconds: f64) -> f64 {
        self.frequency * seconds
    }

    /// The error of this gain. The oscillator drifts by at most phi, whatever was learned.
    pub fn error(self, seconds: f64) -> f64 {
        (self.phi + self.frequency.abs()) * seconds.max(0.0)
    }
}

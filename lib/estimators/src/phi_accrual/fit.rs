//! The distributions that are fitted to the gaps, and the level that follows. Times are in seconds.

use core::f64::consts::{LN_10, LOG10_E, SQRT_2};

/// A distribution with the mean, and mostly the standard deviation, of the gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Fit {
    /// Normal, as in the paper.
    #[default]
    Normal,
    /// Normal, with a logistic function in place of the integral, as in Akka. From four standard
    /// deviations on its levels are too high.
    Logistic,
    /// Exponential, as in Cassandra. It does not use the deviation.
    Exponential,
}

/// The highest level. The probability is too small for a number of 64 bits soon after.
pub const PHI_MAX: f64 = 300.0;

/// A gap so many standard deviations above or below the mean is beyond every level.
const DEVIATIONS_MAX: f64 = 64.0;
/// Halvings of the range above, until a step is a rounding error.
const HALVINGS: u32 = 60;

impl Fit {
    /// The level after `gap` seconds without a heartbeat: `-log10` of the probability that a gap is
    /// longer.
    pub fn phi(self, gap: f64, mean: f64, deviation: f64) -> f64 {
        match self {
            Fit::Exponential => (gap / mean * LOG10_E).min(PHI_MAX),
            // Without deviation, a gap is either impossible or certain.
            Fit::Normal | Fit::Logistic if deviation <= 0.0 => {
                if gap > mean {
                    PHI_MAX
                } else {
                    0.0
                }
            }
            Fit::Normal | Fit::Logistic => self.of_deviations((gap - mean) / deviation),
        }
    }

    /// The gap after which the level is `phi`.
    pub fn gap(self, phi: f64, mean: f64, deviation: f64) -> f64 {
        let phi = phi.min(PHI_MAX);
        match self {
            Fit::Exponential => phi * mean * LN_10,
            Fit::Normal | Fit::Logistic => mean + self.deviations(phi) * deviation,
        }
    }

    /// The level of a gap by how many standard deviations it is above the mean.
    fn of_deviations(self, deviations: f64) -> f64 {
        let phi = match self {
            Fit::Normal => -libm::log10(libm::erfc(deviations / SQRT_2) / 2.0),
            _ => {
                // P_later = 1 / (1 + e^x). Where e^x is large, the 1 does not matter.
                let x = deviations * (1.5976 + 0.070566 * deviations * deviations);
                if x > 40.0 { x * LOG10_E } else { libm::log10(1.0 + libm::exp(x)) }
            }
        };
        phi.clamp(0.0, PHI_MAX)
    }

    /// The inverse of the above. The level rises with the gap, so it is found by halving.
    fn deviations(self, phi: f64) -> f64 {
        let (mut below, mut above) = (-DEVIATIONS_MAX, DEVIATIONS_MAX);
        for _ in 0..HALVINGS {
            let middle = (below + above) / 2.0;
            *(if self.of_deviations(middle) < phi { &mut below } else { &mut above }) = middle;
        }
        above
    }
}

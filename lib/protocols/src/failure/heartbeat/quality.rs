//! The quality of service of NFD-S: its value for given parameters, and the parameters that meet
//! given demands. All times are in seconds.
//!
//! NFD-S is the detector with synchronized clocks in *the paper*: Chen, Toueg and Aguilera, "On the
//! Quality of Service of Failure Detectors", 2002. A heartbeat is sent every `η`, and its
//! *freshness point* is `δ` later. From that point on, the sender is suspected unless this
//! heartbeat or a later one has arrived. A *mistake* is the suspicion of a process that is up.

/// A link: its losses and delays. Both are independent from message to message.
#[derive(Clone, Copy, Debug)]
pub struct Link<D> {
    /// The probability that a message is lost (`p_L`).
    pub loss: f64,
    /// The function that gives the probability that a message takes longer than a time above zero,
    /// `Pr(D > x)`.
    pub takes_longer: D,
}

/// The function `takes_longer` for delays with an exponential distribution.
pub fn exponential(mean: f64) -> impl Fn(f64) -> f64 + Clone {
    move |time| libm::exp(-time / mean)
}

/// The worst case for delays of which only mean and variance are known. It follows from the
/// one-sided inequality of Chebyshev, which the paper uses for unknown distributions.
pub fn mean_and_variance(mean: f64, variance: f64) -> impl Fn(f64) -> f64 + Clone {
    move |time| {
        let beyond = time - mean;
        if beyond <= 0.0 { 1.0 } else { variance / (variance + beyond * beyond) }
    }
}

impl<D: Fn(f64) -> f64> Link<D> {
    /// The probability that a message has not arrived this long after it was sent. It is 1 at zero
    /// and below.
    fn is_missing(&self, after: f64) -> f64 {
        if after <= 0.0 { 1.0 } else { self.loss + (1.0 - self.loss) * (self.takes_longer)(after) }
    }
}

/// The parameters of NFD-S.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Parameters {
    /// The time between two heartbeats (`η`).
    pub interval: f64,
    /// How long after it is sent a heartbeat may arrive (`δ`).
    pub shift: f64,
}

/// How often and for how long a live process is suspected.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quality {
    /// The mean time from one mistake to the next (`E(T_MR)`).
    pub mistake_recurrence: f64,
    /// The mean time until a mistake is corrected (`E(T_M)`).
    pub mistake_duration: f64,
    /// The probability that the process is trusted at any moment (`P_A`).
    pub query_accuracy: f64,
}

/// The number of pieces into which `sum` cuts its range.
const PIECES: u32 = 4_096;

impl Parameters {
    /// The paper's analysis of NFD-S.
    ///
    /// From one freshness point to the next, a process is suspected until a heartbeat arrives that
    /// is still fresh: `u(x)` is the probability that none has within `x`. A mistake begins at a
    /// freshness point where none has, although the heartbeat before was there.
    pub fn quality<D: Fn(f64) -> f64>(&self, link: &Link<D>) -> Quality {
        let Parameters { interval, shift } = *self;
        // The number of later heartbeats that are sent before the next freshness point.
        let fresh = libm::ceil(shift / interval) as u32;
        // This is `u`: the heartbeat of this freshness point and all later ones are missing.
        let is_suspected = |x: f64| -> f64 {
            (0..=fresh).map(|later| link.is_missing(shift + x - f64::from(later) * interval)).product()
        };
        // The probability that a mistake begins at a given freshness point.
        let begins = (1.0 - link.is_missing(shift + interval)) * is_suspected(0.0);
        // `suspected` is the mean time of suspicion in one interval, the integral of `u`. It is
        // summed in two parts, because `u` has a bend where the last heartbeat that counts is sent.
        let bend = (f64::from(fresh) * interval - shift).clamp(0.0, interval);
        let suspected = sum(0.0, bend, is_suspected) + sum(bend, interval, is_suspected);
        Quality {
            mistake_recurrence: interval / begins,
            mistake_duration: suspected / begins,
            query_accuracy: 1.0 - suspected / interval,
        }
    }
}

/// The integral of a function, by the midpoints of small pieces.
fn sum(from: f64, to: f64, function: impl Fn(f64) -> f64) -> f64 {
    let piece = (to - from) / f64::from(PIECES);
    (0..PIECES).map(|index| function(from + (f64::from(index) + 0.5) * piece) * piece).sum()
}

/// The quality that a detector must reach.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Demands {
    /// A crash is detected within this time (`T_D`).
    pub detection_time_max: f64,
    /// The least mean time between two mistakes (`E(T_MR)`).
    pub mistake_recurrence_min: f64,
    /// The longest mean duration of a mistake (`E(T_M)`).
    pub mistake_duration_max: f64,
}

/// The number of evenly spaced intervals that `configure` tries, from the longest down.
const STEPS: u32 = 10_000;
/// How often `configure` then halves the step between the last interval that fails and the first
/// that does not.
const HALVINGS: u32 = 50;

/// The longest time between heartbeats with which NFD-S meets the demands, and the shift that goes
/// with it: the paper's configuration procedure. `None` if no interval does, because no message
/// arrives in time.
pub fn configure<D: Fn(f64) -> f64>(demands: &Demands, link: &Link<D>) -> Option<Parameters> {
    let detection = demands.detection_time_max;
    // The probability that a heartbeat arrives within the detection time.
    let arrives = 1.0 - link.is_missing(detection);
    // The longest interval that meets the demands on the duration of a mistake and on detection.
    let longest = (arrives * demands.mistake_duration_max).min(detection);
    // Whether mistakes are rare enough with this interval.
    let is_rare = |interval: f64| {
        // A mistake needs every heartbeat that could be there to be missing. The loop ends as soon
        // as that is rare enough.
        let mut later = 1_u32;
        let mut missing = 1.0;
        loop {
            let after = detection - f64::from(later) * interval;
            let is_enough = interval >= demands.mistake_recurrence_min * arrives * missing;
            if is_enough || after <= 0.0 {
                return is_enough;
            }
            missing *= link.is_missing(after);
            later += 1;
        }
    };

    let at = |step: u32| longest * f64::from(step) / f64::from(STEPS);
    // If no message arrives in time, the longest interval is zero, and nothing is tried.
    let step = (1..=STEPS).rev().find(|step| longest > 0.0 && is_rare(at(*step)))?;

    let mut interval = at(step);
    let mut too_long = at((step + 1).min(STEPS));
    for _ in 0..HALVINGS {
        let middle = (interval + too_long) / 2.0;
        if is_rare(middle) {
            interval = middle;
        } else {
            too_long = middle;
        }
    }
    Some(Parameters { interval, shift: detection - interval })
}

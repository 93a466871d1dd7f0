//! [`History`]: the last samples of one server, and the line through them.
//!
//! The offset of a server's clock grows evenly, by the drift of this host's quartz. So a regression
//! gives both the offset and the frequency, from the third sample on. A sample counts less the
//! longer it was queued. The line rests on as many of the newest samples as it fits, so it forgets
//! the time before a step of the server or a change of the frequency.

use synod_protocols::time_sync::ntp::{Sample, Timestamp};

use super::estimate::{DRIFT_MAX, Estimate};

const SAMPLES_MAX: usize = 32;
/// Any two samples are on a line, so they say nothing about the frequency.
const FITTED_MIN: usize = 3;
/// A server's line does not steer the clock before it has given so many samples.
const SETTLED_SAMPLES: usize = 4;
/// The RFC's `MAXFREQ`.
const FREQUENCY_MAX: f64 = 500e-6;
/// How far a line may miss a sample beyond the sample's own error, in seconds.
const MISFIT_MAX: f64 = 100e-6;
/// A new sample may be so many seconds further from where it was expected than its errors explain.
const SURPRISE_MAX: f64 = 0.002;

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The newest last.
    samples: Vec<Sample>,
    line: Estimate,
    /// The number of samples on which the line rests.
    fitted: usize,
    is_in_doubt: bool,
}

/// What a sample has done to a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    First,
    Expected,
    /// It is far from the line, and was dropped. The next sample decides.
    Doubtful,
    /// It contradicts the earlier samples, and has replaced them.
    Break,
}

impl History {
    /// Adds a sample, unless it is a single spike.
    pub fn offer(&mut self, sample: Sample) -> News {
        let surprise = |expected: Estimate| (sample.offset.seconds() - expected.offset).abs() - SURPRISE_MAX;
        let is_off = surprise(self.line.aged(sample.at)) > 2.0 * path_error(&sample);
        let news = match self.bound(sample.at) {
            None => News::First,
            Some(_) if is_off && !self.is_in_doubt => News::Doubtful,
            Some(bound) if surprise(bound) > bound.error + error(&sample) => News::Break,
            Some(_) => News::Expected,
        };
        self.is_in_doubt = news == News::Doubtful;
        if news == News::Break {
            self.clear();
        }
        if !self.is_in_doubt {
            self.add(sample);
        }
        news
    }

    /// Adds a sample, whatever it says.
    pub fn add(&mut self, sample: Sample) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.remove(0);
        }
        self.samples.push(sample);
        let mut counts = (FITTED_MIN..=self.samples.len()).rev();
        let longest = counts.find_map(|count| Some((fit(self.newest(count))?, count)));
        (self.line, self.fitted) = longest.unwrap_or((self.through(&sample), 1));
    }

    /// Forgets the samples. The frequency is that of this host's quartz, and stays.
    pub fn clear(&mut self) {
        self.samples.clear();
        self.fitted = 0;
    }

    pub fn samples(&self) -> &[Sample] {
        &self.samples
    }

    pub fn fitted(&self) -> usize {
        self.fitted
    }

    pub fn is_settled(&self) -> bool {
        self.samples.len() >= SETTLED_SAMPLES
    }

    /// The sample whose error is the least by now.
    pub fn best(&self, now: Timestamp) -> Option<&Sample> {
        let aged = |sample| self.through(sample).aged(now).error;
        self.newest(self.fitted).iter().min_by(|one, other| aged(one).total_cmp(&aged(other)))
    }

    /// Where the true time must be if the server is right. This does not rest on the line.
    pub fn bound(&self, now: Timestamp) -> Option<Estimate> {
        Some(self.through(self.best(now)?).aged(now))
    }

    /// Where the server's time probably is. The error is that of a fresh sample, and no bound.
    pub fn line(&self, now: Timestamp) -> Option<Estimate> {
        Some(Estimate { error: error(self.best(now)?), ..self.line.aged(now) })
    }

    fn newest(&self, count: usize) -> &[Sample] {
        &self.samples[self.samples.len() - count..]
    }

    fn through(&self, sample: &Sample) -> Estimate {
        Estimate { at: sample.at, offset: sample.offset.seconds(), error: error(sample), ..self.line }
    }
}

/// The most by which a sample can be away from its server's clock.
fn path_error(sample: &Sample) -> f64 {
    sample.delay / 2.0 + sample.dispersion
}

/// The most by which it can be away from the true time: the root distance.
pub fn error(sample: &Sample) -> f64 {
    path_error(sample) + sample.root_delay / 2.0 + sample.root_dispersion
}

/// The line of weighted least squares; `None` if it misses a sample.
fn fit(samples: &[Sample]) -> Option<Estimate> {
    let last = samples.last()?;
    let fastest = samples.iter().map(|sample| sample.delay).fold(f64::INFINITY, f64::min);
    let point = |sample: &Sample| ((sample.at - last.at).seconds(), (sample.offset - last.offset).seconds());
    let sum = |term: &dyn Fn((f64, f64)) -> f64| -> f64 {
        // All of a longer delay may be in one direction, and some of the shortest one varies too.
        let noise = |sample: &Sample| (sample.delay - fastest) / 2.0 + fastest / 8.0 + sample.dispersion;
        samples.iter().map(|sample| term(point(sample)) / noise(sample).powi(2)).sum()
    };
    let weight = sum(&|_| 1.0);
    let (time, offset) = (sum(&|(x, _)| x) / weight, sum(&|(_, y)| y) / weight);
    // The last term keeps a few noisy samples from suggesting a drift that no quartz has.
    let spread = sum(&|(x, _)| (x - time).powi(2)) + DRIFT_MAX.powi(-2);
    let frequency = (sum(&|(x, y)| (x - time) * (y - offset)) / spread).clamp(-FREQUENCY_MAX, FREQUENCY_MAX);
    let at_last = offset - frequency * time;
    let fits = |sample: &Sample| {
        let (x, y) = point(sample);
        (y - at_last - frequency * x).abs() <= path_error(sample) + MISFIT_MAX
    };
    let line = Estimate { at: last.at, offset: last.offset.seconds() + at_last, frequency, error: 0.0 };
    samples.iter().all(fits).then_some(line)
}

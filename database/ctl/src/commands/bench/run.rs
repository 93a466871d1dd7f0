//! The result of a run of `synod bench` or `synod check perf`.

use std::time::Duration;

use hdrhistogram::Histogram;
use synod_load::History;

/// The highest latency of the histogram, in microseconds.
const LATENCY_MICROS_MAX: u64 = 60_000_000;
/// Pause after an error, since a server may refuse at once.
pub const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(10);

/// The result of a measurement.
pub struct Measurement {
    /// Latencies in microseconds.
    pub latency: Histogram<u64>,
    pub errors: u64,
    pub first_error: Option<String>,
    /// Time until the last answer.
    pub took: Duration,
    /// CPU time of this process.
    pub cpu: Duration,
    /// Number of puts, if watchers were measured.
    pub puts: Option<u64>,
    /// The clients' histories, if they were recorded.
    pub histories: Vec<History>,
}

impl Measurement {
    pub fn new() -> Self {
        let latency =
            Histogram::new_with_max(LATENCY_MICROS_MAX, 3).expect("three digits up to a minute fit");
        Self {
            latency,
            errors: 0,
            first_error: None,
            took: Duration::ZERO,
            cpu: Duration::ZERO,
            puts: None,
            histories: Vec::new(),
        }
    }

    /// Counts an answer.
    pub fn answered(&mut self, after: Duration) {
        self.latency.saturating_record(after.as_micros() as u64);
    }

    /// Counts a request that failed.
    pub fn failed(&mut self, reason: &str) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| reason.to_owned());
    }

    /// Adds up the results of several connections. It leaves `cpu` and `puts` to the caller.
    pub fn sum(parts: Vec<Measurement>) -> Self {
        let mut sum = Self::new();
        for part in parts {
            sum.latency.add(part.latency).expect("all histograms have one shape");
            sum.errors += part.errors;
            sum.took = sum.took.max(part.took);
            sum.first_error = sum.first_error.or(part.first_error);
            sum.histories.extend(part.histories);
        }
        sum
    }

    /// Answers per second.
    pub fn rate(&self) -> f64 {
        self.latency.len() as f64 / self.took.as_secs_f64()
    }
}

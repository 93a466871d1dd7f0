//! Percentiles of the log's syncs in the last minute.
//!
//! The histogram among the metrics cannot give them: it counts since the start, and its first
//! bucket holds all syncs of a quick disk.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::last_minute::LastMinute;
use super::millis;

/// The histogram has *classes* of durations, which work like floating-point numbers: the highest
/// bit of the microseconds and this many further bits select the class. So a percentile is at most
/// an eighth too high.
const FINE_BITS: u32 = 3;
const CLASSES: usize = 32 << FINE_BITS;

/// A histogram for each slice of the last minute. `LastMinute` calls such a slice a *bucket*.
pub struct Syncs(Mutex<LastMinute<Histogram>>);

struct Histogram {
    counts: [u32; CLASSES],
    longest: Duration,
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram { counts: [0; CLASSES], longest: Duration::ZERO }
    }
}

impl Syncs {
    pub fn new(began: Instant) -> Syncs {
        Syncs(Mutex::new(LastMinute::new(began)))
    }

    pub fn add(&self, now: Instant, took: Duration) {
        let class = class_of(took);
        let mut minute = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let bucket = minute.bucket(now);
        bucket.counts[class] += 1;
        bucket.longest = bucket.longest.max(took);
    }

    pub fn to_json(&self, now: Instant) -> Value {
        let mut all = Histogram::default();
        for bucket in self.0.lock().unwrap_or_else(PoisonError::into_inner).recent(now) {
            for (total, count) in all.counts.iter_mut().zip(bucket.counts) {
                *total += count;
            }
            all.longest = all.longest.max(bucket.longest);
        }

        let syncs: u64 = all.counts.iter().copied().map(u64::from).sum();
        // The end of the class that has this share of the syncs at or below it; `None` without
        // syncs.
        let percentile = |percent: u64| {
            let mut seen = 0;
            let class = all.counts.iter().position(|count| {
                seen += u64::from(*count);
                seen >= (syncs * percent).div_ceil(100).max(1)
            })?;
            Some(millis(end_of(class).min(all.longest)))
        };
        json!({
            "syncs": syncs,
            "sync_p50_ms": percentile(50),
            "sync_p99_ms": percentile(99),
            "sync_max_ms": percentile(100),
        })
    }
}

/// The index of a duration's class. `shift` is its exponent, and `fine` its mantissa without the
/// leading 1. For example, 100 µs are `0b1_100_100`: `shift` is 3, `fine` is `0b100`, and the class
/// is 3 · 8 + 4 = 28. It has the times from 96 to 103 µs.
fn class_of(took: Duration) -> usize {
    let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX).max(1 << FINE_BITS);
    let shift = micros.ilog2() - FINE_BITS;
    let fine = (micros >> shift) % (1 << FINE_BITS);
    ((shift << FINE_BITS) + fine) as usize
}

/// The shortest time that is too long for a class.
fn end_of(class: usize) -> Duration {
    let shift = class >> FINE_BITS;
    let fine = class as u64 % (1 << FINE_BITS);
    Duration::from_micros(((1 << FINE_BITS) + fine + 1) << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_close_and_cover_the_last_minute_only() {
        let began = Instant::now();
        let syncs = Syncs::new(began);
        let at = |seconds| began + Duration::from_secs(seconds);
        syncs.add(at(5), Duration::from_secs(3));
        (1..=1_000).for_each(|micros| syncs.add(at(25), Duration::from_micros(micros)));
        let figure = |seconds, name: &str| syncs.to_json(at(seconds))[name].as_f64();
        assert!((0.5..0.57).contains(&figure(30, "sync_p50_ms").unwrap()));
        assert!((0.99..1.12).contains(&figure(30, "sync_p99_ms").unwrap()));
        let longest = [59, 60, 80].map(|seconds| figure(seconds, "sync_max_ms"));
        assert_eq!(longest, [Some(3_000.0), Some(1.0), None]);
    }
}

//! Measurements that expire: one bucket for each ten seconds of the last minute.

use std::time::{Duration, Instant};

const BUCKET_SECONDS: u64 = 10;
const BUCKETS: usize = 6;

pub struct LastMinute<T> {
    began: Instant,
    /// Each bucket with the number of its period.
    buckets: [(u64, T); BUCKETS],
}

impl<T: Default> LastMinute<T> {
    pub fn new(began: Instant) -> Self {
        LastMinute { began, buckets: Default::default() }
    }

    /// The bucket for a measurement at `now`.
    pub fn bucket(&mut self, now: Instant) -> &mut T {
        let period = self.period(now);
        let bucket = &mut self.buckets[period as usize % BUCKETS];
        if bucket.0 < period {
            *bucket = (period, T::default());
        }
        &mut bucket.1
    }

    /// When the bucket of `now` ends, as the time since the beginning.
    pub fn bucket_end(&self, now: Instant) -> Duration {
        Duration::from_secs((self.period(now) + 1) * BUCKET_SECONDS)
    }

    /// The buckets that began within the last minute.
    pub fn recent(&self, now: Instant) -> impl Iterator<Item = &T> {
        let period = self.period(now);
        self.buckets.iter().filter(move |(of, _)| of + BUCKETS as u64 > period).map(|(_, bucket)| bucket)
    }

    fn period(&self, now: Instant) -> u64 {
        (now - self.began).as_secs() / BUCKET_SECONDS
    }
}

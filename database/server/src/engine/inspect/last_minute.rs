//! Measurements that expire: one bucket for each ten seconds of the last minute.

use std::time::{Duration, Instant};

const BUCKET_SECONDS: u64 = 10;
const BUCKETS: usize = 6;

pub struct LastMinute<T> {
    began: Instant,
    /// A ring. A bucket is emptied when a later period first uses it.
    buckets: [Bucket<T>; BUCKETS],
}

#[derive(Default)]
struct Bucket<T> {
    /// The number of the ten seconds that it covers, counted from `began`.
    period: u64,
    measured: T,
}

impl<T: Default> LastMinute<T> {
    pub fn new(began: Instant) -> Self {
        LastMinute { began, buckets: Default::default() }
    }

    /// The bucket for a measurement at `now`.
    pub fn bucket(&mut self, now: Instant) -> &mut T {
        let period = self.period(now);
        let bucket = &mut self.buckets[period as usize % BUCKETS];
        if bucket.period < period {
            *bucket = Bucket { period, measured: T::default() };
        }
        &mut bucket.measured
    }

    /// When the bucket of `now` ends, as the time since the beginning.
    pub fn bucket_end(&self, now: Instant) -> Duration {
        Duration::from_secs((self.period(now) + 1) * BUCKET_SECONDS)
    }

    /// The buckets that began within the last minute.
    pub fn recent(&self, now: Instant) -> impl Iterator<Item = &T> {
        let period = self.period(now);
        let is_recent = move |bucket: &&Bucket<T>| bucket.period + BUCKETS as u64 > period;
        self.buckets.iter().filter(is_recent).map(|bucket| &bucket.measured)
    }

    fn period(&self, now: Instant) -> u64 {
        (now - self.began).as_secs() / BUCKET_SECONDS
    }
}

//! Limits the answers to each address, in a fixed amount of memory.
//!
//! Each address has a bucket of tokens, which is stored as the time at which it will be full again.
//! A hash chooses the bucket, so addresses may share one, but none can be pushed out.

use core::net::IpAddr;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use synod_machine::Mono;

const BUCKETS: usize = 1 << 16;
/// The requests that an address may send at once.
pub const BURST: u32 = 64;
/// An address gets at most one kiss code in this time.
const KISS_INTERVAL: Duration = Duration::from_secs(1);

/// What a request gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Answer,
    Kiss,
    Silence,
}

pub struct RateLimit {
    /// The time in which a bucket gains a token.
    interval: Duration,
    /// Keeps strangers from choosing the bucket of another address.
    salt: u64,
    buckets: Vec<Bucket>,
}

#[derive(Clone, Copy, Default)]
struct Bucket {
    full_at: Duration,
    next_kiss: Duration,
}

impl RateLimit {
    pub fn new(interval: Duration, salt: u64) -> RateLimit {
        RateLimit { interval, salt, buckets: vec![Bucket::default(); BUCKETS] }
    }

    pub fn admit(&mut self, source: IpAddr, now: Mono) -> Admission {
        let mut hasher = DefaultHasher::new();
        match source.to_canonical() {
            IpAddr::V4(address) => (self.salt, address).hash(&mut hasher),
            // One host may have a whole network of 64 bits.
            IpAddr::V6(address) => (self.salt, address.to_bits() >> 64).hash(&mut hasher),
        }
        let (bucket, now) = (&mut self.buckets[hasher.finish() as usize % BUCKETS], now.since_start());
        let full_at = bucket.full_at.max(now) + self.interval;
        if full_at <= now + self.interval * BURST {
            bucket.full_at = full_at;
            Admission::Answer
        } else if now >= bucket.next_kiss {
            bucket.next_kiss = now + KISS_INTERVAL;
            Admission::Kiss
        } else {
            Admission::Silence
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (ntp): An address is held to its limit, and others are still served.
    #[test]
    fn a_flood_gets_its_burst_its_rate_and_one_kiss_a_second() {
        let mut limit = RateLimit::new(Duration::from_millis(125), 1);
        let at = |milliseconds| Mono::from_start(Duration::from_millis(milliseconds));
        let host = |last: u16| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, last]);
        let flood: Vec<_> = (0..10_000).map(|now| limit.admit(host(now), at(now.into()))).collect();
        let count = |admission| flood.iter().filter(|found| **found == admission).count();
        assert_eq!((count(Admission::Answer), count(Admission::Kiss)), (BURST as usize + 79, 10));
        assert_eq!(limit.admit([192, 0, 2, 1].into(), at(9_999)), Admission::Answer);
    }
}

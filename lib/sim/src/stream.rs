//! Random numbers: many named streams from one seed.
//!
//! A run must be reproducible, and a new draw in one place must not change the draws in another, or
//! every change to the simulator would change what saved seeds mean. So there is no common
//! generator: each link, each node's timers and each label of [`Choices::choose`] has a [`Stream`]
//! of its own, seeded with the run's seed and the stream's name. The generator is xoshiro256++,
//! whose output is defined by its authors and does not change between versions of a library.

use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use synod_machine::Choices;

/// A stream of random numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stream(Xoshiro256PlusPlus);

impl Stream {
    /// The stream of that name under `seed`.
    pub fn named(seed: u64, label: &str) -> Self {
        Stream(Xoshiro256PlusPlus::seed_from_u64(salt(seed, label)))
    }

    /// One of several streams of that name, such as one for each link.
    pub fn numbered(seed: u64, label: &str, index: u64) -> Self {
        Stream::named(mix(seed ^ mix(index)), label)
    }

    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number below `end`, which is at least 1. Its bias, less than `end` in 2^64, does not
    /// matter to a simulation.
    pub fn below(&mut self, end: u64) -> u64 {
        assert!(end > 0, "expected at least one item to draw from");
        scaled(self.bits(), end)
    }

    /// A number in `least..=most`.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        assert!(least <= most, "a draw's range must not be empty, found {least}..={most}");
        match (most - least).checked_add(1) {
            Some(width) => least + self.below(width),
            None => self.bits(),
        }
    }

    /// A duration in `least..=most`.
    pub fn duration(&mut self, least: Duration, most: Duration) -> Duration {
        Duration::from_nanos(self.between(nanos(least), nanos(most)))
    }

    /// Whether something with these odds happens.
    pub fn happens(&mut self, odds: Odds) -> bool {
        odds.hit(self.bits())
    }

    /// One of `items`, which must not be empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len() as u64) as usize]
    }

    /// Puts `items` in a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

/// A probability in parts per million, so that plans compare and print exactly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Odds(u32);

impl Odds {
    /// Probability 0.
    pub const NEVER: Odds = Odds(0);
    /// Probability 1.
    pub const ALWAYS: Odds = Odds(1_000_000);

    /// Parts in a million, at most a million.
    pub const fn per_million(parts: u32) -> Self {
        Odds(if parts > 1_000_000 { 1_000_000 } else { parts })
    }

    /// Parts in a hundred.
    pub const fn percent(parts: u32) -> Self {
        Odds::per_million(parts.saturating_mul(10_000))
    }

    /// The probability in parts per million.
    pub const fn parts(self) -> u32 {
        self.0
    }

    /// Whether it happens, decided by 64 random bits.
    pub fn hit(self, bits: u64) -> bool {
        self.0 != 0 && scaled(bits, 1_000_000) < u64::from(self.0)
    }
}

/// The choices of one process of a node: one stream for each label.
#[derive(Clone, Debug)]
pub struct NodeChoices {
    seed: u64,
    // There are few labels, so searching a list is faster than a map.
    streams: Vec<(&'static str, Stream)>,
    entropy: Stream,
}

impl NodeChoices {
    /// The choices of a node after `life` restarts. They differ between processes, because a
    /// restarted node would otherwise draw the same "unique" identities again.
    pub fn new(seed: u64, node: u64, life: u64) -> Self {
        let seed = mix(seed ^ mix(node ^ mix(life)));
        NodeChoices { seed, streams: Vec::new(), entropy: Stream::named(seed, "entropy") }
    }
}

impl Choices for NodeChoices {
    fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        let place = self.streams.iter().position(|(known, _)| *known == label).unwrap_or_else(|| {
            self.streams.push((label, Stream::named(self.seed, label)));
            self.streams.len() - 1
        });
        self.streams[place].1.below(u64::from(options)) as u32
    }

    fn entropy(&mut self) -> u64 {
        self.entropy.bits()
    }
}

/// Scales `bits` to `0..end`. This takes the high half of the product, which needs no division.
pub(crate) fn scaled(bits: u64, end: u64) -> u64 {
    ((u128::from(bits) * u128::from(end)) >> 64) as u64
}

/// A duration in nanoseconds. Simulated times are far below the 584 years that fit.
pub(crate) fn nanos(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(u64::from(duration.subsec_nanos()))
}

fn salt(seed: u64, label: &str) -> u64 {
    // FNV-1a over the label, mixed so that similar seeds give unrelated streams.
    let hash = label.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    mix(seed ^ mix(hash))
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood 2014).
pub(crate) fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_never_change() {
        // If this fails, every saved seed gives another run.
        assert_eq!(Stream::named(42, "link").bits(), 1_814_784_227_280_363_535);
    }

    #[test]
    fn a_new_label_shifts_no_other() {
        let mut plain = NodeChoices::new(7, 1, 0);
        let mut more = NodeChoices::new(7, 1, 0);
        let expected: Vec<u32> = (0..20).map(|_| plain.choose("peer", 1000)).collect();
        let found: Vec<u32> = (0..20)
            .map(|_| {
                more.choose("other", 3);
                more.entropy();
                more.choose("peer", 1000)
            })
            .collect();
        assert_eq!(expected, found);
    }

    #[test]
    fn draws_cover_their_range() {
        let mut stream = Stream::named(1, "range");
        let mut seen = [false; 5];
        for _ in 0..200 {
            seen[stream.between(10, 14) as usize - 10] = true;
        }
        assert_eq!(seen, [true; 5]);
        assert!(!stream.happens(Odds::NEVER));
        assert!(stream.happens(Odds::ALWAYS));
        let hits = (0..10_000).filter(|_| stream.happens(Odds::percent(30))).count();
        assert!((2_700..3_300).contains(&hits), "30 % of 10,000 should be near 3,000, found {hits}");
    }

    #[test]
    fn restarts_and_nodes_differ() {
        let mut first = NodeChoices::new(7, 1, 0);
        assert_ne!(first.entropy(), NodeChoices::new(7, 1, 1).entropy());
        assert_ne!(NodeChoices::new(7, 1, 0).entropy(), NodeChoices::new(7, 2, 0).entropy());
    }
}

//! Random choices from one seed.

use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

/// 2^64 divided by the golden ratio. It spreads the name of a stream over all bits.
const NAME_SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// A source of random choices.
#[derive(Clone, Debug)]
pub struct Rng(Xoshiro256PlusPlus);

impl Rng {
    /// The stream of random choices that a seed has under the number `name`. Streams with different
    /// names are independent.
    pub fn new(seed: u64, name: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed ^ name.wrapping_mul(NAME_SPREAD)))
    }

    /// A number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// An index below `length`, which must not be 0.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).expect("a number below a length is an index")
    }

    /// An element of a slice, which must not be empty.
    pub fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.index(of.len())]
    }

    /// `true` with a probability in percent.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    /// A duration of at least `from` and less than `to` milliseconds.
    pub fn milliseconds(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.below(to - from))
    }

    /// A positive id that is almost certainly unique.
    pub fn identity(&mut self) -> i64 {
        i64::try_from(self.0.next_u64() >> 2).expect("62 bits fit") | 1
    }
}

//! The random choices of a real node.

use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use synod_machine::Choices;

use crate::packet::random;

/// The words of entropy that one system call fetches.
const WORDS: usize = 32;

/// Choices and delays come from a fast generator. Entropy may become a key, so it comes from the
/// operating system.
pub(crate) struct Draw {
    generator: Xoshiro256PlusPlus,
    /// The words that were fetched and are not used yet.
    entropy: Vec<u64>,
}

impl Draw {
    pub(crate) fn new() -> Draw {
        Draw { generator: Xoshiro256PlusPlus::from_seed(random()), entropy: Vec::new() }
    }

    /// A time that is drawn evenly between `least` and `most`.
    pub(crate) fn delay(&mut self, least: Duration, most: Duration) -> Duration {
        // `mul_f64` panics on an overflow, as with `Duration::MAX`. So the share is drawn below one
        // half, and the product is doubled with saturation.
        let share = f64::from(self.generator.next_u32()) / 2_f64.powi(33);
        least.saturating_add((most - least).mul_f64(share).saturating_mul(2))
    }
}

impl Choices for Draw {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        (self.generator.next_u64() % u64::from(options)) as u32
    }

    fn entropy(&mut self) -> u64 {
        if self.entropy.is_empty() {
            let bytes = random::<{ WORDS * 8 }>();
            self.entropy.extend(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes));
        }
        self.entropy.pop().expect("it has just been filled")
    }
}

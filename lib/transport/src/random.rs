//! The one source of random numbers that need not be secret: ids, tags and jitter.

use std::hash::{BuildHasher, Hasher, RandomState};

/// A random number, which differs between calls and between processes. It is not fit for keys or
/// tokens.
pub fn random() -> u64 {
    // The standard library seeds its hasher from the system's random source, and changes the seed
    // with each call.
    RandomState::new().build_hasher().finish()
}

/// A random number from 0 up to, but not including, 1.
pub fn random_fraction() -> f64 {
    (random() >> 11) as f64 / (1_u64 << 53) as f64
}

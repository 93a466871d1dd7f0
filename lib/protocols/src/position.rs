//! Positions of names on a ring of 2^64.
//!
//! Consistent hashing needs a hash function that spreads names evenly and never changes, not even
//! between builds and machines, because it determines where data is stored. This function does not
//! resist an adversary who chooses names that collide. Chord's SHA-1 was meant to (Stoica et al.
//! 2003, section 3.1), and did at the time.
//!
//! Eight bytes at a time are added to the state, which is then mixed by two rounds of multiply and
//! shift (the finalizer of Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators",
//! 2014, with their constants). The length is added last, so that trailing zeros count.

/// The position of a name. Rings with different seeds give a name independent positions.
pub fn of_bytes(bytes: &[u8], seed: u64) -> u64 {
    let mut state = mix(seed ^ GOLDEN);
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        state = mix(state.wrapping_add(GOLDEN) ^ u64::from_le_bytes(word));
    }
    mix(state.wrapping_add(GOLDEN) ^ bytes.len() as u64)
}

/// The position of a name that is a number. Such a name can have many points on the ring, and
/// `index` selects one of them.
pub fn of_numbers(name: u64, index: u64, seed: u64) -> u64 {
    mix(mix(mix(seed ^ GOLDEN).wrapping_add(name)).wrapping_add(GOLDEN) ^ index)
}

/// 2^64 divided by the golden ratio, odd.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// A bijection of 64-bit words in which every bit of the input moves about half of the bits of the
/// output.
fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

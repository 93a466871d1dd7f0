//! The order in which a member probes the slots of its table: a random permutation that needs no
//! list.
//!
//! A shuffled list would take memory for all members at each member, and as much time for each new
//! order. This is a keyed permutation instead: a Feistel network over the next power of four,
//! applied again until the result is in range (cycle walking; Black and Rogaway, "Ciphers with
//! Arbitrary Finite Domains", 2002). The next element takes a few multiplications, and the state is
//! three numbers.

/// The rounds of the Feistel network.
const ROUNDS: u64 = 6;

/// The numbers `0..slots`, each once, in random order. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Permutation {
    key: u64,
    slots: u32,
    /// How many numbers were returned so far.
    taken: u32,
}

impl Permutation {
    /// The permutation that `key` selects.
    pub fn new(key: u64, slots: u32) -> Self {
        Permutation { key, slots, taken: 0 }
    }
}

impl Iterator for Permutation {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        if self.taken >= self.slots {
            return None;
        }
        let mut slot = self.taken;
        self.taken += 1;
        loop {
            slot = permute(self.key, self.slots, slot);
            if slot < self.slots {
                return Some(slot);
            }
        }
    }
}

/// Permutes the numbers below the smallest power of four that is at least `slots`.
fn permute(key: u64, slots: u32, index: u32) -> u32 {
    // The bits of the highest slot, at least one for each half of the network.
    let bits = (32 - slots.saturating_sub(1).leading_zeros()).max(2);
    let half = bits.div_ceil(2);
    let mask = (1_u64 << half) - 1;
    let mut left = u64::from(index) >> half;
    let mut right = u64::from(index) & mask;
    for round in 0..ROUNDS {
        let scrambled = left ^ (mix(key ^ mix(round << 32 | right)) & mask);
        left = right;
        right = scrambled;
    }
    (left << half | right) as u32
}

/// The finalizer of SplitMix64 (Steele, Lea and Flood, 2014).
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_pass_takes_every_seat_once() {
        for slots in (0..70).chain([1000, 4095, 4096, 4097]) {
            let taken: Vec<u32> = Permutation::new(u64::from(slots) * 77, slots).collect();
            assert_eq!(taken.len(), slots as usize);
            assert_eq!(taken.iter().copied().collect::<BTreeSet<_>>(), (0..slots).collect());
        }
    }

    #[test]
    fn every_order_of_few_seats_is_about_as_likely() {
        // 24 orders of four slots, 24,000 permutations: 1,000 of each expected, standard deviation
        // 31.
        let mut orders = alloc::collections::BTreeMap::<Vec<u32>, u32>::new();
        for key in 0..24_000 {
            *orders.entry(Permutation::new(mix(key), 4).collect()).or_default() += 1;
        }
        assert_eq!(orders.len(), 24);
        let (least, most) = (orders.values().min(), orders.values().max());
        assert!(least > Some(&850) && most < Some(&1150), "from {least:?} to {most:?} of 1,000 expected");
    }

    #[test]
    fn a_seat_comes_at_any_place_of_a_pass_alike() {
        const SEATS: usize = 100;
        let mut places = vec![0_u32; SEATS];
        for key in 0..10_000 {
            let index = Permutation::new(mix(key ^ 0xabcd), SEATS as u32).position(|slot| slot == 17);
            places[index.expect("a pass takes every slot")] += 1;
        }
        // 100 expected at each place, standard deviation 10.
        assert!(places.iter().all(|count| (55..150).contains(count)), "{places:?}");
    }
}

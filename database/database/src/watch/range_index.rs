//! Finds the watched ranges that contain a key, in logarithmic time for each.
//!
//! The ranges lie in an array, ordered by their begins. The middle of each part of it is the root
//! of a binary tree, and knows the last end in its part, so that parts which end before the key are
//! skipped (an augmented interval tree: Cormen, Leiserson, Rivest and Stein, section 14.3). Ranges
//! seldom change between two events, so the array is built anew when they have.

use bytes::Bytes;

/// A range by its begin and end.
pub type Range = (Bytes, Bytes);

/// The end that is above every key.
const INFINITE: &[u8] = b"\0";

#[derive(Clone, Debug, Default)]
pub struct RangeIndex {
    ranges: Vec<Range>,
    /// The last end in the subtree of each range.
    last_ends: Vec<Bytes>,
}

impl RangeIndex {
    /// The ranges come in the order of their begins.
    pub fn new<'r>(ranges: impl Iterator<Item = &'r Range>) -> Self {
        let ranges: Vec<Range> = ranges.cloned().collect();
        let last_ends = ranges.iter().map(|(_, end)| end.clone()).collect();
        let mut index = RangeIndex { ranges, last_ends };
        index.find_last_end(0, index.ranges.len());
        index
    }

    /// Calls `found` with each range that contains the key.
    pub fn containing<'i>(&'i self, key: &[u8], found: &mut impl FnMut(&'i Range)) {
        self.search(0, self.ranges.len(), key, found);
    }

    fn find_last_end(&mut self, from: usize, to: usize) -> Option<Bytes> {
        if from >= to {
            return None;
        }
        let middle = from.midpoint(to);
        let parts = [self.find_last_end(from, middle), self.find_last_end(middle + 1, to)];
        for end in parts.into_iter().flatten() {
            if self.last_ends[middle][..] != *INFINITE && ends_after(&end, &self.last_ends[middle]) {
                self.last_ends[middle] = end;
            }
        }
        Some(self.last_ends[middle].clone())
    }

    fn search<'i>(&'i self, from: usize, to: usize, key: &[u8], found: &mut impl FnMut(&'i Range)) {
        if from >= to {
            return;
        }
        let middle = from.midpoint(to);
        if !ends_after(&self.last_ends[middle], key) {
            return;
        }
        self.search(from, middle, key, found);
        let range = &self.ranges[middle];
        if range.0[..] <= *key {
            if ends_after(&range.1, key) {
                found(range);
            }
            self.search(middle + 1, to, key, found);
        }
    }
}

fn ends_after(end: &[u8], key: &[u8]) -> bool {
    end == INFINITE || end > key
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(0_u8..4, 0..4).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn it_finds_what_a_look_at_each_range_finds(
            ranges in proptest::collection::btree_set((key(), key()), 0..40),
            key in key(),
        ) {
            let index = RangeIndex::new(ranges.iter());
            let mut found = BTreeSet::new();
            index.containing(&key, &mut |range| {
                assert!(found.insert(range.clone()), "{range:?} is found twice");
            });
            let contains = |(begin, end): &Range| *begin <= key && (end[..] == *INFINITE || key < *end);
            prop_assert_eq!(found, ranges.iter().filter(|range| contains(range)).cloned().collect());
        }
    }
}

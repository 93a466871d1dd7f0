//! The memtable: changes in memory, above the tables on disk.

use bytes::Bytes;

use super::{Batch, Direction, Space, Span, tree::Tree};

/// Estimated memory of an entry beside its key and value: its place in a half-filled node, and two
/// allocations.
const ENTRY_BYTES: u64 = 128;
/// Its fraction in 64 bits. The multiples spread evenly, and have no period.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The last change of each key. A clone costs a few reference counts and does not see later
/// changes.
#[derive(Clone, Debug, Default)]
pub struct Memtable {
    spaces: [Tree<Option<Bytes>>; Space::COUNT],
    bounds: [ValueBounds; Space::COUNT],
}

/// Upper bounds for the values of a space. They can save a scan.
#[derive(Clone, Copy, Debug, Default)]
pub struct ValueBounds {
    pub bytes_max: usize,
    pub first_byte_max: u8,
}

impl Memtable {
    /// Adds a batch's changes.
    pub fn apply(&mut self, batch: Batch) {
        for write in batch.into_writes() {
            self.set(write.space, write.key, write.value);
        }
    }

    /// Sets the value of a key.
    pub fn insert(&mut self, space: Space, key: Bytes, value: Bytes) {
        self.set(space, key, Some(value));
    }

    fn set(&mut self, space: Space, key: Bytes, value: Option<Bytes>) {
        if let Some(value @ [first, ..]) = value.as_deref() {
            let bounds = &mut self.bounds[space as usize];
            bounds.bytes_max = bounds.bytes_max.max(value.len());
            bounds.first_byte_max = bounds.first_byte_max.max(*first);
        }
        self.spaces[space as usize].insert(key, value);
    }

    /// Bounds for the values of a space, including those that were replaced.
    pub fn value_bounds(&self, space: Space) -> ValueBounds {
        self.bounds[space as usize]
    }

    /// The change of a key, if there is one: a value, or `None` for a removal.
    pub fn get(&self, space: Space, key: &[u8]) -> Option<&Option<Bytes>> {
        self.spaces[space as usize].get(key)
    }

    /// The changes of a span, in order.
    pub fn changes(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + use<> {
        self.spaces[space as usize].scan(span, direction)
    }

    /// All changes, ordered by space and key.
    pub fn all(&self) -> impl Iterator<Item = (Space, Bytes, Option<Bytes>)> {
        Space::ALL.into_iter().flat_map(|space| {
            self.changes(space, Span::ALL, Direction::Forward).map(move |(key, value)| (space, key, value))
        })
    }

    /// One of each `step` changes. Its place among them varies, because keys come in patterns.
    pub fn sample(&self, step: u64) -> impl Iterator<Item = (Space, Bytes, Option<Bytes>)> {
        // Otherwise the lowest key of each space would be in every sample.
        let salt = self.entries();
        let place = move |group: u64| (((group + salt).wrapping_mul(GOLDEN_RATIO) >> 32) * step) >> 32;
        Space::ALL.into_iter().flat_map(move |space| {
            let (mut changes, mut passed) = (self.changes(space, Span::ALL, Direction::Forward), 0);
            (0..).map_while(move |group| {
                // A skipped change costs nothing, while a filter would clone it.
                let at = group * step + place(group);
                let (key, value) = changes.nth((at - std::mem::replace(&mut passed, at + 1)) as usize)?;
                Some((space, key, value))
            })
        })
    }

    /// The number of changed keys.
    pub fn entries(&self) -> u64 {
        self.spaces.iter().map(Tree::entries).sum()
    }

    /// Its approximate size in memory.
    pub fn bytes(&self) -> u64 {
        self.spaces.iter().map(|tree| tree.bytes() + ENTRY_BYTES * tree.entries()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_its_share_of_each_place_in_a_pattern() {
        let mut memtable = Memtable::default();
        for key in 0..12_000_u16 {
            memtable.insert(Space::Current, key.to_be_bytes().to_vec().into(), Bytes::new());
        }
        for (step, period) in [(2_usize, 2_usize), (6, 3), (12, 12), (10, 4)] {
            let mut found = vec![0; period];
            for (_, key, _) in memtable.sample(step as u64) {
                found[usize::from(u16::from_be_bytes([key[0], key[1]])) % period] += 1;
            }
            let share = 12_000 / step / period;
            assert!(found.iter().all(|count| share.abs_diff(*count) < share / 5), "{step}: {found:?}");
        }
    }
}

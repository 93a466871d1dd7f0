//! The memtable of the engine on disk (`fjall/`): the changes that are in memory, and hide the
//! entries of their keys in the tables.

use bytes::Bytes;

use super::{Batch, Direction, Space, Span, Write, tree::Tree};

/// Estimated memory of an entry beside its key and value: its place in a half-filled node, and two
/// allocations.
const ENTRY_BYTES: u64 = 128;
/// The fractional part of the golden ratio, in 64 bits. Its wrapping multiples spread evenly, and
/// have no period.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The last change of each key. A clone costs a few reference counts and does not see later
/// changes.
#[derive(Clone, Debug, Default)]
pub struct Memtable {
    /// One tree for each space. The value `None` is a removal, which has to hide older entries.
    spaces: [Tree<Option<Bytes>>; Space::COUNT],
}

impl Memtable {
    /// Adds a batch's changes.
    pub fn apply(&mut self, batch: Batch) {
        for write in batch.into_writes() {
            self.spaces[write.space as usize].insert(write.key, write.value);
        }
    }

    /// Sets the value of a key.
    pub fn insert(&mut self, space: Space, key: Bytes, value: Bytes) {
        self.spaces[space as usize].insert(key, Some(value));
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
    pub fn writes(&self) -> Vec<Write> {
        let mut writes = Vec::with_capacity(self.entries() as usize);
        for space in Space::ALL {
            let changes = self.changes(space, Span::ALL, Direction::Forward);
            writes.extend(changes.map(|(key, value)| Write { space, key, value }));
        }
        writes
    }

    /// Whether a clone or a scan of its present state exists.
    pub fn is_shared(&self) -> bool {
        self.spaces.iter().any(Tree::is_shared)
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

/// Picks one write from each group of `step` neighbours. Its place in the group varies, because
/// keys come in patterns. A short last group may give none.
pub fn sample(writes: &[Write], step: usize) -> impl Iterator<Item = &Write> {
    // The groups are numbered from the count of writes on. Number 0 always picks the first place,
    // so the lowest key would otherwise be in every sample.
    let groups = writes.chunks(step).zip(writes.len() as u64..);
    groups.filter_map(move |(group, number)| {
        // A fraction of 2^32, which is scaled to the size of a group.
        let fraction = number.wrapping_mul(GOLDEN_RATIO) >> 32;
        let place = (fraction * step as u64) >> 32;
        group.get(place as usize)
    })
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
            for Write { key, .. } in sample(&memtable.writes(), step) {
                found[usize::from(u16::from_be_bytes([key[0], key[1]])) % period] += 1;
            }
            let share = 12_000 / step / period;
            assert!(found.iter().all(|count| share.abs_diff(*count) < share / 5), "{step}: {found:?}");
        }
    }
}

//! Counts the keys in a range without walking them.
//!
//! # Problem
//! The answer to a range request says how many keys the range has, whatever the limit. A page of
//! one key out of a million would then cost a walk over all of them.
//!
//! # How it works
//! The keys, in order, are divided into blocks of up to [`BLOCK_KEYS_MAX`]. These have nothing to
//! do with the blocks of a table on disk. The engine's space `Count` has one entry for each block:
//! its *fence*, the lowest key that can be in the block, and the number of its keys. The first
//! fence is below all keys. Entries are written in the same batch as the keys, so every view has
//! matching counts, and they are as durable as the keys. A snapshot does not contain them: its
//! receiver counts the keys once. The count of a range adds the counts of the blocks inside, and
//! walks the blocks at its two ends.
//!
//! The thread that applies also keeps the blocks in memory, to find a key's block without reading
//! the engine.
//!
//! # Cost
//! A new or deleted key adds one small entry to the batch; an overwritten one adds nothing. A full
//! block is walked once and split. Counting walks two blocks and reads one entry for each block in
//! the range: 2,000 for a million keys. Block boundaries depend on the order of operations and on
//! snapshots; they have no meaning, and no hash includes them.
//!
//! # Left out
//! A tree of counts, which would make counting logarithmic. Counts at old revisions are derived
//! from the newest ones (`range_counts.rs`).

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use bytes::Bytes;

use super::{StoreError, encoding::DecodeError, overlay::Overlay, record::damaged};
use crate::kv::{Batch, Direction, Entry, Kv, KvError, Reader, Space, Span, successor};

/// A block with more keys is split.
const BLOCK_KEYS_MAX: usize = 1_024;
/// The first byte of each entry's key, before the fence: the engine refuses empty keys.
const FENCE_PREFIX: u8 = 0;
/// A block is small, and is merged into the one before it, if it has fewer keys than the maximum
/// divided by this.
const SMALL_FRACTION: usize = 8;

/// A key that an operation has created or deleted.
#[derive(Clone, Debug)]
pub(super) struct CountChange {
    pub key: Bytes,
    pub is_created: bool,
}

impl CountChange {
    pub fn created(key: Bytes) -> Self {
        Self { key, is_created: true }
    }

    pub fn deleted(key: Bytes) -> Self {
        Self { key, is_created: false }
    }
}

/// The number of keys in each block, by fence, as of the last operation.
#[derive(Clone, Debug)]
pub(super) struct KeyCounts {
    /// Never empty: the first fence is the empty key.
    blocks: BTreeMap<Bytes, u32>,
    /// [`BLOCK_KEYS_MAX`], except in tests.
    block_keys_max: usize,
}

impl KeyCounts {
    /// Loads the blocks. If the store has none yet, the keys are counted, and the next flush writes
    /// the blocks.
    pub fn load<K: Reader>(overlay: &mut Overlay<K>) -> Result<Self, StoreError> {
        Self::load_with(overlay, BLOCK_KEYS_MAX)
    }

    fn load_with<K: Reader>(overlay: &mut Overlay<K>, block_keys_max: usize) -> Result<Self, StoreError> {
        let mut counts = Self { blocks: BTreeMap::new(), block_keys_max };
        for entry in overlay.scan(Space::Count, Span::ALL, Direction::Forward) {
            let (key, value) = entry?;
            counts.blocks.insert(fence_of(&key), decode(&value)?);
        }
        match counts.blocks.first_key_value() {
            None => counts.split(overlay, &Bytes::new())?,
            Some((first, _)) if first.is_empty() => {}
            Some(_) => {
                return Err(damaged(Space::Count)(DecodeError::Truncated { what: "fence below all keys" }));
            }
        }
        Ok(counts)
    }

    /// Applies the changes of an operation, which are in its order.
    pub fn update<K: Reader>(
        &mut self,
        overlay: &mut Overlay<K>,
        changes: &[CountChange],
    ) -> Result<(), StoreError> {
        let mut touched = BTreeSet::new();
        for CountChange { key, is_created } in changes {
            let block = self.blocks.range_mut::<Bytes, _>(..=key).next_back();
            let (fence, count) = block.expect("the first fence is below all keys");
            *count = if *is_created { *count + 1 } else { count.saturating_sub(1) };
            if !touched.contains(fence) {
                touched.insert(fence.clone());
            }
        }

        for fence in touched {
            let Some(count) = self.blocks.get(&fence).copied() else { continue };
            if count as usize > self.block_keys_max {
                match self.split(overlay, &fence) {
                    // A block that is too large is only slow, and its next change tries again.
                    Err(error) if error.is_damage() => {
                        overlay.put(Space::Count, block_key(&fence), encode(count))
                    }
                    split => split?,
                }
            } else if self.is_small(count) {
                self.merge(overlay, &fence);
            } else {
                overlay.put(Space::Count, block_key(&fence), encode(count));
            }
        }
        Ok(())
    }

    /// Counts the blocks of a span again, after its lost keys were restored or given up. A block
    /// that cannot be read keeps its count.
    pub fn recount<K: Reader>(&mut self, overlay: &mut Overlay<K>, span: &Span) {
        for fence in Vec::from_iter(self.overlapping(span).map(|(fence, _)| fence.clone())) {
            let _ = self.split(overlay, &fence);
        }
    }

    /// The entries that `Count` has after a flush.
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        self.blocks.iter().map(|(fence, count)| (block_key(fence), encode(*count)))
    }

    /// An upper bound for the number of keys in a span.
    pub fn upper_bound(&self, span: &Span) -> u64 {
        self.overlapping(span).map(|(_, count)| u64::from(*count)).sum()
    }

    /// Removes all keys of a span from the counts, while the overlay still shows them. Returns how
    /// many there were.
    pub fn clear<K: Reader>(&mut self, overlay: &mut Overlay<K>, span: &Span) -> Result<u64, StoreError> {
        let mut emptied = 0;
        let fences = Vec::from_iter(self.overlapping(span).map(|(fence, _)| fence.clone()));
        let mut fences = fences.into_iter().peekable();
        while let Some(fence) = fences.next() {
            let Some(count) = self.blocks.get_mut(&fence) else { continue };
            let is_last = fences.peek().is_none();
            // The first and the last block may reach beyond the span, and are walked in that case.
            let is_within = fence >= span.start && (!is_last || span.end.is_none());
            let gone = if is_within {
                *count
            } else {
                let end = fences.peek().cloned().or_else(|| span.end.clone());
                walk(&overlay.live(), Span { start: fence.clone().max(span.start.clone()), end })? as u32
            };
            *count = count.saturating_sub(gone);
            emptied += u64::from(gone);
            overlay.put(Space::Count, block_key(&fence), encode(*count));
        }
        Ok(emptied)
    }

    /// Merges the small blocks that begin in a span.
    pub fn merge_small<K>(&mut self, overlay: &mut Overlay<K>, span: &Span) {
        let begins_within = |fence: &Bytes| !fence.is_empty() && span.contains(fence);
        let fences: Vec<Bytes> = self
            .overlapping(span)
            .filter(|(fence, count)| self.is_small(**count) && begins_within(fence))
            .map(|(fence, _)| fence.clone())
            .collect();
        for fence in fences {
            self.merge(overlay, &fence);
        }
    }

    fn is_small(&self, count: u32) -> bool {
        (count as usize) < self.block_keys_max / SMALL_FRACTION
    }

    /// The blocks that may have keys in a span.
    fn overlapping(&self, span: &Span) -> impl Iterator<Item = (&Bytes, &u32)> {
        let first = self.blocks.range::<Bytes, _>(..=&span.start).next_back();
        let after = self.blocks.range::<Bytes, _>((Bound::Excluded(&span.start), Bound::Unbounded));
        first
            .into_iter()
            .chain(after.take_while(|(fence, _)| span.end.as_ref().is_none_or(|end| *fence < end)))
    }

    /// Walks a block, and replaces it by blocks that are at most half full. For a small block, this
    /// only corrects its count.
    fn split<K: Reader>(&mut self, overlay: &mut Overlay<K>, fence: &Bytes) -> Result<(), StoreError> {
        let next = self.blocks.range(successor(fence)..).next().map(|(fence, _)| fence.clone());
        let span = Span { start: fence.clone(), end: next };
        let mut blocks = vec![(fence.clone(), 0)];
        for entry in overlay.live().scan_heads(Space::Current, span, Direction::Forward) {
            let (key, _) = entry?;
            match blocks.last_mut() {
                Some((_, count)) if (*count as usize) < self.block_keys_max / 2 => *count += 1,
                // A copy, since the key is a slice of a larger buffer.
                _ => blocks.push((Bytes::copy_from_slice(&key), 1)),
            }
        }

        for (fence, count) in blocks {
            overlay.put(Space::Count, block_key(&fence), encode(count));
            self.blocks.insert(fence, count);
        }
        Ok(())
    }

    /// Merges a small block into the one before it, if they are at most half full together.
    /// Otherwise it only writes the block's count.
    fn merge<K>(&mut self, overlay: &mut Overlay<K>, fence: &Bytes) {
        let count = self.blocks[fence];
        let before = self.blocks.range_mut(..fence.clone()).next_back();
        match before.filter(|(_, before)| (**before + count) as usize <= self.block_keys_max / 2) {
            None => overlay.put(Space::Count, block_key(fence), encode(count)),
            Some((before, merged)) => {
                *merged += count;
                overlay.put(Space::Count, block_key(before), encode(*merged));
                overlay.remove(Space::Count, block_key(fence));
                self.blocks.remove(fence);
            }
        }
    }
}

/// Counts the keys of a span.
pub(super) fn count<R: Reader>(reader: &R, span: &Span) -> Result<u64, StoreError> {
    if span.is_empty() {
        return Ok(0);
    }
    // The block in which the span begins has the last fence up to its start.
    let up_to_start = Span { start: Bytes::new(), end: Some(successor(&block_key(&span.start))) };
    let Some((first, _)) = reader.first(Space::Count, up_to_start, Direction::Backward)? else {
        // A store whose blocks are not flushed yet.
        return Ok(walk(reader, span.clone())?);
    };

    let blocks = Span { start: first, end: span.end.as_ref().map(|end| block_key(end)) };
    let mut blocks = reader.scan(Space::Count, blocks, Direction::Forward).peekable();
    let mut total = 0;
    while let Some(block) = blocks.next() {
        let (fence, value) = block?;
        let fence = fence_of(&fence);
        let next = match blocks.peek() {
            Some(Ok((next, _))) => Some(fence_of(next)),
            _ => None,
        };
        // The last block of a span with an end may extend beyond it.
        let is_within = fence >= span.start && (next.is_some() || span.end.is_none());
        total += if is_within {
            u64::from(decode(&value)?)
        } else {
            walk(reader, Span { start: fence, end: next }.intersection(span))?
        };
    }
    Ok(total)
}

/// Counts the keys of a span by reading each of them.
fn walk<R: Reader>(reader: &R, span: Span) -> Result<u64, KvError> {
    reader.count(Space::Current, span)
}

/// Writes the first block with a count of 0 if damage has lost it, so that a salvage can load the
/// counts. They stay wrong.
pub(super) fn restore_first_fence(engine: &mut impl Kv) -> Result<(), KvError> {
    if engine.get(Space::Count, &block_key(&[]))?.is_some() {
        return Ok(());
    }
    let mut batch = Batch::default();
    batch.push(Space::Count, block_key(&[]), Some(encode(0)));
    engine.write(batch)
}

fn block_key(fence: &[u8]) -> Bytes {
    let mut key = Vec::with_capacity(fence.len() + 1);
    key.push(FENCE_PREFIX);
    key.extend_from_slice(fence);
    key.into()
}

/// The reverse of [`block_key`].
fn fence_of(block_key: &Bytes) -> Bytes {
    block_key.slice(size_of_val(&FENCE_PREFIX)..)
}

fn encode(count: u32) -> Bytes {
    Bytes::copy_from_slice(&count.to_le_bytes())
}

fn decode(value: &Bytes) -> Result<u32, StoreError> {
    let bytes = value[..].try_into().map_err(|_| DecodeError::Truncated { what: "count of a block" });
    bytes.map(u32::from_le_bytes).map_err(damaged(Space::Count))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kv::MemoryKv;

    const BLOCK_KEYS: usize = 16;

    fn key(number: u8) -> Bytes {
        format!("k{number:03}").into()
    }

    proptest! {
        // Guarantee (store): The count of a range is exact, although most of its keys are not
        // scanned.
        /// Whatever operations came before, the count of any span is right.
        #[test]
        fn counts_are_those_of_a_set(
            operations in prop::collection::vec(prop::collection::vec((any::<u8>(), any::<bool>()), 1..40), 1..40),
            spans in prop::collection::vec((any::<u8>(), any::<Option<u8>>()), 10),
        ) {
            let mut overlay = Overlay::new(MemoryKv::new());
            let mut counts = KeyCounts::load_with(&mut overlay, BLOCK_KEYS).unwrap();
            let mut model = BTreeSet::new();
            for operation in operations {
                let mut changes = Vec::new();
                for (number, is_there) in operation {
                    let key = key(number);
                    let changed = if is_there { model.insert(key.clone()) } else { model.remove(&key) };
                    if changed {
                        changes.push(CountChange { key: key.clone(), is_created: is_there });
                        if is_there {overlay.put(Space::Current, key, Bytes::new())} else {overlay.remove(Space::Current, key)}
                    }
                }
                counts.update(&mut overlay, &changes).unwrap();
            }
            prop_assert!(counts.blocks.values().all(|count| *count as usize <= BLOCK_KEYS));
            let batch = overlay.take_batch();
            overlay.engine.write(batch).unwrap();
            for (start, end) in spans {
                let span = Span { start: key(start), end: end.map(key) };
                let expected = model.iter().filter(|key| span.contains(key)).count() as u64;
                prop_assert_eq!(count(&overlay.engine, &span), Ok(expected));
            }
            prop_assert_eq!(count(&overlay.engine, &Span::ALL), Ok(model.len() as u64));
            let again = KeyCounts::load_with(&mut overlay, BLOCK_KEYS).unwrap();
            prop_assert_eq!(again.blocks, counts.blocks);
        }
    }

    #[test]
    fn a_store_without_blocks_is_counted_once() {
        let mut overlay = Overlay::new(MemoryKv::new());
        for number in 0..100 {
            overlay.put(Space::Current, key(number), Bytes::new());
        }
        let batch = overlay.take_batch();
        overlay.engine.write(batch).unwrap();
        assert_eq!(count(&overlay.engine, &Span::ALL), Ok(100));
        let counts = KeyCounts::load_with(&mut overlay, BLOCK_KEYS).unwrap();
        assert_eq!(counts.blocks.len(), 13, "halves of full blocks");
        assert_eq!(counts.blocks.values().sum::<u32>(), 100);
    }
}

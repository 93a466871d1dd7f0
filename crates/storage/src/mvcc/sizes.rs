//! Estimates the size of a span, and finds keys that cut it into pieces of equal size.
//!
//! The counts of blocks (`key_counts.rs`) say how the keys are distributed. Neighbouring blocks
//! form a group, whose first keys are the sample for the size of its keys. A small span is read
//! whole. Sizes are those of the newest keys and values, without history or compression.

use bytes::Bytes;

use super::{StoreError, View, key_counts::blocks};
use crate::kv::{Direction, Reader, Space, Span};

/// The most groups of blocks that are sampled.
const GROUPS_MAX: usize = 256;
/// The most keys and bytes in all samples together. Each sample has at least one key.
const SAMPLED_KEYS_MAX: usize = 8_192;
const SAMPLED_BYTES_MAX: usize = 16 << 20;
/// A cut may miss its place by this fraction of a piece, if that saves reading a block.
const TOLERANCE_FRACTION: u64 = 16;

/// The size of a span at the newest revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpanSize {
    /// The number of keys.
    pub keys: u64,
    /// An estimate of the bytes of the keys and their values.
    pub bytes: u64,
}

impl<S: Reader> View<S> {
    /// The size of `span`. It reads one count for about 700 keys, and up to about 16 MiB of keys.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn span_size(&self, span: &Span) -> Result<SpanSize, StoreError> {
        let add = |sum: SpanSize, (_, size): &(Span, SpanSize)| SpanSize {
            keys: sum.keys + size.keys,
            bytes: sum.bytes + size.bytes,
        };
        Ok(self.block_sizes(span)?.iter().fold(SpanSize::default(), add))
    }

    /// Up to `pieces - 1` ascending keys that cut `span` into pieces of about equal bytes. Each is
    /// the first key of a piece, and no piece is empty.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn cut_keys(&self, span: &Span, pieces: usize) -> Result<Vec<Bytes>, StoreError> {
        let blocks = self.block_sizes(span)?;
        let piece = (blocks.iter().map(|(_, size)| size.bytes).sum::<u64>() / pieces.max(1) as u64).max(1);
        let (live, mut cuts, mut before) = (self.live(), Vec::new(), 0);
        let next_cut = |cuts: &Vec<Bytes>| match cuts.len() + 1 {
            next if next < pieces => piece * next as u64,
            _ => u64::MAX,
        };
        for (block, size) in blocks {
            let (mut at, end) = (before, before + size.bytes);
            before = end;
            if next_cut(&cuts) >= end {
                continue;
            }
            let is_small = size.bytes <= piece / TOLERANCE_FRACTION;
            for entry in live.scan_heads(Space::Current, block, Direction::Forward) {
                let (key, head) = entry?;
                if is_small || at >= next_cut(&cuts) {
                    cuts.push(Bytes::copy_from_slice(&key));
                }
                if next_cut(&cuts) >= end {
                    break;
                }
                at += (key.len() + head.bytes.len() + head.omitted_bytes) as u64;
            }
        }
        Ok(cuts)
    }

    /// The parts of the blocks that have keys in `span`, with their sizes.
    fn block_sizes(&self, span: &Span) -> Result<Vec<(Span, SpanSize)>, StoreError> {
        let live = self.live();
        let mut blocks = blocks(&live, span)?;
        blocks.retain(|(_, keys)| *keys > 0);
        let groups = blocks.chunks(blocks.len().div_ceil(GROUPS_MAX).max(1));
        let (keys_max, bytes_max) =
            (SAMPLED_KEYS_MAX / groups.len().max(1), SAMPLED_BYTES_MAX / groups.len().max(1));
        let mut sizes = Vec::with_capacity(blocks.len());
        for group in groups {
            let (mut sampled, mut bytes) = (0, 0);
            for entry in live.scan_uncached(Space::Current, group[0].0.clone()).take(keys_max) {
                let (key, value) = entry?;
                (sampled, bytes) = (sampled + 1, bytes + key.len() + value.len());
                if bytes >= bytes_max {
                    break;
                }
            }
            let size = |keys: u64| SpanSize { keys, bytes: keys * bytes as u64 / sampled.max(1) };
            sizes.extend(group.iter().map(|(block, keys)| (block.clone(), size(*keys))));
        }
        Ok(sizes)
    }
}

//! Memory for many small records that are freed together: those of a memtable, or of its flush.
//!
//! Records with an allocation each are scattered, and another thread reads and frees them later:
//! each costs several cache misses. So records are written one after the other into chunks, with
//! one reference count for a chunk. A record keeps its whole chunk in memory, so whatever outlives
//! a memtable must be a copy.

use bytes::{Bytes, BytesMut};

/// The size of the largest chunk. The first ones are smaller, since a simulation has many stores.
const CHUNK_BYTES_MAX: usize = 32 << 10;
/// A larger record has its own allocation, so at most an eighth of a chunk stays unused.
const RECORD_BYTES_MAX: usize = CHUNK_BYTES_MAX / 8;

/// The memory for records; see the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct Arena {
    /// The unused end of the newest chunk.
    free: BytesMut,
    /// The size of the newest chunk. The next one is twice as large, up to the limit.
    chunk_bytes: usize,
    /// Empty between uses; kept for its allocation.
    head: Vec<u8>,
}

/// A clone begins with chunks of its own.
impl Clone for Arena {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Arena {
    /// Stores a record: the bytes that `write_head` writes, followed by `tail`.
    pub fn store(&mut self, write_head: impl FnOnce(&mut Vec<u8>), tail: &[u8]) -> Bytes {
        self.head.clear();
        write_head(&mut self.head);
        let bytes = self.head.len() + tail.len();
        if bytes > RECORD_BYTES_MAX {
            return [&self.head, tail].concat().into();
        }

        if bytes > self.free.capacity() {
            self.chunk_bytes = (2 * self.chunk_bytes).clamp(bytes, CHUNK_BYTES_MAX);
            self.free = BytesMut::with_capacity(self.chunk_bytes);
        }
        self.free.extend_from_slice(&self.head);
        self.free.extend_from_slice(tail);
        self.free.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_records_share_chunks_and_large_ones_do_not() {
        let mut arena = Arena::default();
        let mut store = |number: u8, bytes| arena.store(|head| head.push(number), &vec![number; bytes]);
        let records: Vec<Bytes> = (0..=255).map(|number| store(number, 999)).collect();
        assert!(records.iter().zip(0..=255).all(|(record, number)| record[..] == [number; 1_000]));
        let adjacent = records.windows(2).filter(|pair| pair[0].as_ptr_range().end == pair[1].as_ptr());
        assert!(adjacent.count() > 230);
        assert!(store(7, RECORD_BYTES_MAX).is_unique());
    }
}

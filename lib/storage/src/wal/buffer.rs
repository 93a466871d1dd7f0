//! Memory that is aligned for direct writes, and the buffered end of a segment.

use memmap2::MmapMut;

use super::format::BLOCK_BYTES;

/// The size of a huge page on Linux, on x86-64 and most of ARM.
const HUGE_BYTES: usize = 2 << 20;
/// A buffer of at least this size is in huge pages.
const LARGE_BYTES_MIN: usize = HUGE_BYTES / 4;

/// Zeroed bytes that begin at a multiple of [`BLOCK_BYTES`] in memory.
///
/// Large buffers are in huge pages if the system has them. A disk is given the address of each
/// piece of contiguous memory, and with ordinary pages each page is a piece: a direct write of 280
/// kB took 350 µs in 68 pieces, and 120 µs in one.
#[derive(Debug)]
pub(super) struct AlignedBuffer {
    memory: Memory,
    /// The offset in `memory` of the first aligned byte.
    start: usize,
    /// A multiple of the block size.
    length: usize,
}

#[derive(Debug)]
enum Memory {
    Small(Vec<u8>),
    Large(MmapMut),
}

impl AlignedBuffer {
    /// `bytes` zeros, rounded up to whole blocks.
    pub fn zeroed(bytes: usize) -> AlignedBuffer {
        let length = bytes.next_multiple_of(BLOCK_BYTES);
        let (memory, alignment) = if length < LARGE_BYTES_MIN {
            (Memory::Small(vec![0; length + BLOCK_BYTES]), BLOCK_BYTES)
        } else {
            (Memory::Large(map_huge(length)), HUGE_BYTES)
        };
        let start = memory.bytes().as_ptr().align_offset(alignment);
        assert!(start < alignment, "an address is at most as far away from a multiple of that");
        AlignedBuffer { memory, start, length }
    }

    /// The aligned bytes, whole blocks.
    pub fn bytes(&self) -> &[u8] {
        &self.memory.bytes()[self.start..self.start + self.length]
    }

    /// The aligned bytes, whole blocks.
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let memory = match &mut self.memory {
            Memory::Small(memory) => &mut memory[..],
            Memory::Large(memory) => &mut memory[..],
        };
        &mut memory[self.start..self.start + self.length]
    }
}

impl Memory {
    fn bytes(&self) -> &[u8] {
        match self {
            Memory::Small(memory) => memory,
            Memory::Large(memory) => memory,
        }
    }
}

/// Maps memory with room for `length` bytes from the first multiple of [`HUGE_BYTES`] on. Pages
/// that are not touched take no memory.
fn map_huge(length: usize) -> MmapMut {
    let room = length.next_multiple_of(HUGE_BYTES) + HUGE_BYTES;
    let memory = MmapMut::map_anon(room).expect("there is address space for the log's buffer");
    // Without huge pages, writes are only slower.
    #[cfg(target_os = "linux")]
    let _ = memory.advise(memmap2::Advice::HugePage);
    memory
}

/// The most memory that an empty buffer keeps after a large batch.
const KEPT_BYTES_MAX: usize = 2 * HUGE_BYTES;

/// The last partial block of a segment, and what is to be written after it.
#[derive(Debug)]
pub(super) struct TailBuffer {
    memory: AlignedBuffer,
    /// The offset of the buffer in the segment, a multiple of the block size.
    start: usize,
    /// The number of bytes in use, from the beginning of the buffer.
    used: usize,
    /// The number of bytes at its beginning that are already in the file, at most `used`.
    written: usize,
}

impl TailBuffer {
    /// An empty buffer at offset `start` of a segment, a multiple of the block size.
    pub fn new(start: usize) -> TailBuffer {
        assert!(start.is_multiple_of(BLOCK_BYTES), "a buffer begins with a block, not at {start}");
        TailBuffer { memory: AlignedBuffer::zeroed(HUGE_BYTES), start, used: 0, written: 0 }
    }

    /// Continues at offset `start` of another segment. Everything must have been written.
    pub fn go_on_at(&mut self, start: usize) {
        assert_eq!(self.waiting_bytes(), 0, "what waits belongs to the old segment");
        self.start = start;
        self.used = 0;
        self.written = 0;
    }

    /// The offset of the next byte in the segment.
    pub fn end(&self) -> usize {
        self.start + self.used
    }

    /// The number of bytes that are not written yet.
    pub fn waiting_bytes(&self) -> usize {
        self.used - self.written
    }

    /// Appends a frame's header and payload, and zeros up to a total of `bytes`.
    pub fn push_frame(&mut self, header: &[u8], payload: &[u8], bytes: usize) {
        self.reserve(bytes);
        let frame = &mut self.memory.bytes_mut()[self.used..self.used + bytes];
        frame[..header.len()].copy_from_slice(header);
        let content = header.len() + payload.len();
        frame[header.len()..content].copy_from_slice(payload);
        frame[content..].fill(0);
        self.used += bytes;
    }

    /// The blocks to write, with zeros at the end, and their offset.
    pub fn blocks(&mut self) -> (&[u8], u64) {
        let whole = self.used.next_multiple_of(BLOCK_BYTES);
        self.memory.bytes_mut()[self.used..whole].fill(0);
        (&self.memory.bytes()[..whole], self.start as u64)
    }

    /// Records that all blocks are written. Only the partial one at the end is kept.
    pub fn mark_written(&mut self) {
        let whole = self.used / BLOCK_BYTES * BLOCK_BYTES;
        let rest = self.used - whole;
        if self.memory.bytes().len() > KEPT_BYTES_MAX {
            let mut memory = AlignedBuffer::zeroed(HUGE_BYTES);
            memory.bytes_mut()[..rest].copy_from_slice(&self.memory.bytes()[whole..self.used]);
            self.memory = memory;
        } else {
            self.memory.bytes_mut().copy_within(whole..whole + rest, 0);
        }

        self.start += whole;
        self.used = rest;
        self.written = rest;
    }

    /// Grows the buffer, if it has no room for `more` bytes after those in use.
    fn reserve(&mut self, more: usize) {
        let needed = self.used + more;
        if needed > self.memory.bytes().len() {
            let mut memory = AlignedBuffer::zeroed(needed.max(2 * self.memory.bytes().len()));
            memory.bytes_mut()[..self.used].copy_from_slice(&self.memory.bytes()[..self.used]);
            self.memory = memory;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_pushed_is_what_the_blocks_say() {
        let mut buffer = TailBuffer::new(2 * BLOCK_BYTES);
        let mut file = vec![0xAAu8; 4 << 20];
        let mut expected = vec![0xAAu8; 2 * BLOCK_BYTES];
        for round in 0..300usize {
            let payload = vec![round as u8; round * 37 % 9000];
            let bytes = (payload.len() + 16).next_multiple_of(8);
            buffer.push_frame(&[0x55; 16], &payload, bytes);
            expected.extend([0x55; 16]);
            expected.extend(&payload);
            expected.resize(expected.len().next_multiple_of(8), 0);
            if round % 3 == 0 {
                let (blocks, at) = buffer.blocks();
                assert_eq!(blocks.as_ptr().align_offset(BLOCK_BYTES), 0, "direct writes need aligned memory");
                file[at as usize..at as usize + blocks.len()].copy_from_slice(blocks);
                buffer.mark_written();
                assert_eq!(buffer.waiting_bytes(), 0);
                assert_eq!(buffer.end(), expected.len());
                assert!(file[..expected.len()] == expected[..], "the file differs after round {round}");
            }
        }
    }

    #[test]
    fn a_batch_larger_than_the_memory_fits_and_leaves_nothing_behind() {
        let mut buffer = TailBuffer::new(2 * BLOCK_BYTES);
        let payload = vec![7u8; 3 * HUGE_BYTES + 100];
        buffer.push_frame(&[0x55; 16], &payload, payload.len() + 20);
        let (blocks, at) = buffer.blocks();
        assert_eq!(
            blocks.as_ptr().align_offset(HUGE_BYTES),
            0,
            "a huge page begins at a multiple of its size"
        );
        assert_eq!(at, 2 * BLOCK_BYTES as u64);
        assert!(blocks[..16] == [0x55; 16] && blocks[16..16 + payload.len()] == payload[..]);
        assert!(blocks[16 + payload.len()..].iter().all(|byte| *byte == 0));
        buffer.mark_written();
        assert_eq!(buffer.memory.bytes().len(), HUGE_BYTES, "what a large batch took is given back");

        buffer.go_on_at(4 * BLOCK_BYTES);
        buffer.push_frame(&[0x66; 16], &[], 16);
        let (blocks, at) = buffer.blocks();
        assert_eq!((blocks.len(), at), (BLOCK_BYTES, 4 * BLOCK_BYTES as u64));
        assert!(
            blocks[..16] == [0x66; 16] && blocks[16..].iter().all(|byte| *byte == 0),
            "nothing of the old segment"
        );
    }
}

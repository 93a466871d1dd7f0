//! The argument stack: memory that two processes share. It has this crate's only `unsafe`.
//!
//! # Why it is sound
//!
//! The other process may write any bytes at any time, and may try anything on the file.
//!
//! 1. **The memory stays.** The file is sealed against shrinking, and a seal cannot be removed.
//!    [`Stack::open`] checks the seal, and only then the size, so no access lies beyond the end of
//!    the file, where it would raise `SIGBUS`. A hole that is punched into the file reads as zeros.
//! 2. **Every access is atomic.** The memory is only ever seen as atomic integers, for which all
//!    bit patterns are valid, and which the compiler expects to change. The header and the data do
//!    not overlap, so this process never accesses one place with two sizes.
//! 3. **No reference outlives the mapping.** References borrow from the `Stack`, which owns it.
//!
//! Nothing that is read from the memory is trusted. Data is copied out before anybody looks at it,
//! and a length is checked against the size that this process keeps for itself.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use memmap2::{MmapOptions, MmapRaw};
use rustix::fs::{self, MemfdFlags, SealFlags};

const HEADER_BYTES: usize = 64;
const WORD_BYTES: usize = size_of::<usize>();
const _: () = assert!(size_of::<Header>() <= HEADER_BYTES && HEADER_BYTES.is_multiple_of(WORD_BYTES));

/// A header, followed by room for the arguments of a call, which its results replace.
#[derive(Debug)]
pub struct Stack {
    mapping: MmapRaw,
    capacity: usize,
}

/// The lane of calls, and that of answers.
pub type Header = [Lane; 2];

/// The words with which one side hands the stack to the other.
#[repr(C)]
pub struct Lane {
    /// The number of hand-offs so far. It wraps around.
    pub sequence: AtomicU32,
    /// The procedure of a call, or the status of an answer.
    pub code: AtomicU32,
    /// The number of bytes on the stack.
    pub length: AtomicU32,
    /// The core on which the sender last ran.
    pub core: AtomicU32,
    /// Whether and how the receiver sleeps.
    pub sleep: AtomicU32,
}

impl Stack {
    /// Creates a stack, and the file by which the other process opens it.
    pub fn create(capacity: usize) -> io::Result<(Stack, OwnedFd)> {
        let file = fs::memfd_create("synod-lrpc", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        fs::ftruncate(&file, file_bytes(capacity) as u64)?;
        fs::fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        Ok((Stack::open(&file, capacity)?, file))
    }

    pub fn open(file: &OwnedFd, capacity: usize) -> io::Result<Stack> {
        let bytes = file_bytes(capacity);
        let is_sealed = fs::fcntl_get_seals(file).is_ok_and(|seals| seals.contains(SealFlags::SHRINK));
        if !is_sealed || usize::try_from(fs::fstat(file)?.st_size) != Ok(bytes) {
            let problem = format!("expected a sealed stack of {bytes} bytes, found another file");
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        Ok(Stack { mapping: MmapOptions::new().len(bytes).map_raw(file)?, capacity })
    }

    /// The most bytes of arguments or results.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn header(&self) -> &Header {
        self.parts().0
    }

    /// Copies bytes onto the stack. They must fit.
    pub fn write(&self, bytes: &[u8]) {
        assert!(bytes.len() <= self.capacity, "expected {} bytes, found {}", self.capacity, bytes.len());
        let (words, (whole, rest)) = (self.parts().1, bytes.as_chunks());
        for (word, chunk) in words.iter().zip(whole) {
            word.store(usize::from_ne_bytes(*chunk), Relaxed);
        }
        if !rest.is_empty() {
            let mut last = [0; WORD_BYTES];
            last[..rest.len()].copy_from_slice(rest);
            words[whole.len()].store(usize::from_ne_bytes(last), Relaxed);
        }
    }

    /// Replaces `copy` with the first `length` bytes, or returns false if there are not so many.
    #[must_use]
    pub fn read(&self, length: usize, copy: &mut Vec<u8>) -> bool {
        if length > self.capacity {
            return false;
        }
        copy.resize(length.next_multiple_of(WORD_BYTES), 0);
        for (chunk, word) in copy.as_chunks_mut().0.iter_mut().zip(self.parts().1) {
            *chunk = word.load(Relaxed).to_ne_bytes();
        }
        copy.truncate(length);
        true
    }

    #[allow(unsafe_code)]
    fn parts(&self) -> (&Header, &[AtomicUsize]) {
        let start = self.mapping.as_mut_ptr();
        let words = (self.mapping.len() - HEADER_BYTES) / WORD_BYTES;
        // SAFETY: The mapping is readable and writable, starts on a page, and has room for the
        // header and `words` words, so both parts are aligned and in bounds. The module's
        // documentation shows that they stay valid, whatever the other process does.
        unsafe { (&*start.cast(), std::slice::from_raw_parts(start.add(HEADER_BYTES).cast(), words)) }
    }
}

fn file_bytes(capacity: usize) -> usize {
    HEADER_BYTES + capacity.next_multiple_of(WORD_BYTES)
}

//! Reads files that may be damaged: around bad sectors, and past the page cache.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

use super::{
    KvError,
    errors::{failed, is_bad_sector},
};
use crate::wal::{directory::request_direct, format::BLOCK_BYTES};

/// The bytes of one read.
pub const PIECE_BYTES: u64 = 1 << 20;

/// The content of a file on the disk itself, with zeros for its bad sectors.
///
/// # Errors
/// When it cannot be opened, or the disk fails as a whole.
pub fn read_from_disk(path: &Path) -> Result<Vec<u8>, KvError> {
    read(path, 0..path.metadata().map_or(0, |found| found.len()), true)
}

/// Reads a part of a file, with zeros for what is missing or cannot be read.
pub fn read(path: &Path, part: Range<u64>, is_direct: bool) -> Result<Vec<u8>, KvError> {
    let (skipped, length) = (part.start as usize % BLOCK_BYTES, (part.end - part.start) as usize);
    let whole = (skipped + length).next_multiple_of(BLOCK_BYTES);
    let mut buffer = vec![0; whole + BLOCK_BYTES];
    let aligned = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let mut options = File::options();
    if is_direct {
        request_direct(&mut options);
    }
    let blocks = &mut buffer[aligned..][..whole];
    match options.read(true).open(path).and_then(|file| fill(&file, part.start - skipped as u64, blocks)) {
        // Some file systems have no direct reads.
        Err(error) if is_direct && error.kind() == io::ErrorKind::InvalidInput => {
            return read(path, part, false);
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("reading", path)(error)),
        _ => {}
    }
    buffer.drain(..aligned + skipped);
    buffer.truncate(length);
    Ok(buffer)
}

fn fill(file: &File, offset: u64, blocks: &mut [u8]) -> io::Result<()> {
    let (mut done, mut piece) = (0, PIECE_BYTES as usize);
    while done < blocks.len() {
        let end = blocks.len().min(done + piece);
        match file.read_at(&mut blocks[done..end], offset + done as u64) {
            Ok(read) if read == 0 || read % BLOCK_BYTES != 0 => break,
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if !is_bad_sector(&error) => return Err(error),
            // A bad sector costs only its block.
            Err(_) if piece > BLOCK_BYTES => piece = BLOCK_BYTES,
            Err(_) => done = end,
        }
    }
    Ok(())
}

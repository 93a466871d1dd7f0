//! Reads files that may be damaged. A part that cannot be read becomes zeros, and the read goes on
//! behind it. A *direct* read bypasses the page cache, which may hide what the disk has lost.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

use super::{
    KvError,
    errors::{io_failure, is_unreadable},
};
use crate::wal::{directory::request_direct, format::BLOCK_BYTES};

/// The bytes of one read.
pub const PIECE_BYTES: u64 = 1 << 20;

/// The way in which a file is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Through the page cache.
    Cached,
    /// Past the page cache, if the file system allows that.
    Direct,
}

/// What was read of a file.
pub struct Content {
    /// The bytes, with zeros for what is missing or cannot be read.
    pub bytes: Vec<u8>,
    /// The last error of the system. If it is temporary, a later read finds data for the zeros.
    pub error: Option<io::Error>,
}

/// What was read into a buffer.
struct Buffered {
    /// Where the requested bytes are in the buffer.
    place: Range<usize>,
    error: Option<io::Error>,
}

/// The content of a file on the disk itself, with zeros for what cannot be read.
///
/// # Errors
/// When the process has too many open files.
pub fn read_from_disk(path: &Path) -> Result<Vec<u8>, KvError> {
    Ok(read_whole(path, Access::Direct).map_err(io_failure("reading", path))?.bytes)
}

/// Like [`read_from_disk`], but into a `buffer` that serves many files. New memory costs more CPU
/// time than the read itself. Also returns whether the system has given an error.
pub fn read_from_disk_into<'b>(path: &Path, buffer: &'b mut Vec<u8>) -> (&'b [u8], bool) {
    match path.metadata().and_then(|found| read_into(buffer, path, 0..found.len(), Access::Direct)) {
        Ok(read) => (&buffer[read.place], read.error.is_some()),
        Err(_) => (&[], true),
    }
}

/// The error that the system gives for some part of a file that exists, past the page cache.
pub fn read_error_of(path: &Path) -> Option<io::Error> {
    read_whole(path, Access::Direct).ok()?.error.filter(|error| error.kind() != io::ErrorKind::NotFound)
}

/// Reads a file. It fails only if the process has too many open files.
pub fn read_whole(path: &Path, access: Access) -> io::Result<Content> {
    match path.metadata() {
        Ok(found) => read(path, 0..found.len(), access),
        Err(error) => Ok(Content { bytes: Vec::new(), error: Some(error) }),
    }
}

/// As [`read_whole`], for a part of a file.
pub fn read(path: &Path, part: Range<u64>, access: Access) -> io::Result<Content> {
    let mut bytes = Vec::new();
    let Buffered { place, error } = read_into(&mut bytes, path, part, access)?;
    bytes.truncate(place.end);
    bytes.drain(..place.start);
    Ok(Content { bytes, error })
}

fn read_into(buffer: &mut Vec<u8>, path: &Path, part: Range<u64>, access: Access) -> io::Result<Buffered> {
    // A direct read needs whole blocks, in memory with the same alignment.
    let skipped = part.start as usize % BLOCK_BYTES;
    let length = (part.end - part.start) as usize;
    let padded_length = (skipped + length).next_multiple_of(BLOCK_BYTES);
    // One more block leaves room to begin at an aligned address.
    if buffer.len() < padded_length + BLOCK_BYTES {
        *buffer = vec![0; padded_length + BLOCK_BYTES];
    }

    let aligned_start = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let mut options = File::options();
    let is_direct = access == Access::Direct;
    if is_direct {
        request_direct(&mut options);
    }

    let blocks = &mut buffer[aligned_start..][..padded_length];
    let error = match options.read(true).open(path) {
        Ok(file) => fill(&file, part.start - skipped as u64, blocks),
        Err(error) if is_unreadable(&error) => {
            blocks.fill(0);
            Some(error)
        }
        Err(error) => return Err(error),
    };

    // Some file systems have no direct reads.
    if is_direct && error.as_ref().is_some_and(|error| error.kind() == io::ErrorKind::InvalidInput) {
        return read_into(buffer, path, part, Access::Cached);
    }
    let start = aligned_start + skipped;
    Ok(Buffered { place: start..start + length, error })
}

/// Fills `blocks` from `offset` on, with zeros for what is unreadable or beyond the file's end.
/// Returns the last error.
fn fill(file: &File, offset: u64, blocks: &mut [u8]) -> Option<io::Error> {
    let mut done = 0;
    let mut piece = PIECE_BYTES as usize;
    let mut last_error = None;
    while done < blocks.len() {
        let end = blocks.len().min(done + piece);
        match file.read_at(&mut blocks[done..end], offset + done as u64) {
            Ok(0) => {
                blocks[done..].fill(0);
                break;
            }
            // A read also ends early before a bad sector, so only the length tells the file's end.
            Ok(read) if read % BLOCK_BYTES != 0 && is_at_end(file, offset + (done + read) as u64) => {
                blocks[done + read..].fill(0);
                break;
            }
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // The file system may have no direct reads. The caller then tries an ordinary one.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                blocks[done..].fill(0);
                return Some(error);
            }
            // Go on block by block, so that a bad sector costs only its own block.
            Err(_) if piece > BLOCK_BYTES => piece = BLOCK_BYTES,
            Err(error) => {
                let end = (done + 1).next_multiple_of(BLOCK_BYTES);
                blocks[done..end].fill(0);
                done = end;
                last_error = Some(error);
            }
        }
    }
    last_error
}

fn is_at_end(file: &File, offset: u64) -> bool {
    file.metadata().is_ok_and(|found| found.len() <= offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_keeps_nothing_of_the_file_before() {
        let folder = tempfile::tempdir().unwrap();
        let (long, short) = (folder.path().join("long"), folder.path().join("short"));
        std::fs::write(&long, [7; 20_000]).unwrap();
        std::fs::write(&short, [1; 5_000]).unwrap();
        let mut buffer = Vec::new();
        for (path, kept) in [(&short, 5_000), (&folder.path().join("missing"), 0)] {
            assert_eq!(read_from_disk_into(&long, &mut buffer), (&[7; 20_000][..], false));
            let read = read_into(&mut buffer, path, 0..20_000, Access::Direct).unwrap();
            assert_eq!(read.error.is_some(), kept == 0);
            assert_eq!(buffer[read.place], [vec![1; kept], vec![0; 20_000 - kept]].concat());
        }
    }
}

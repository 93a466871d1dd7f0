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
    read(path, whole(path), true)
}

/// Like [`read_from_disk`], but into a `buffer` that serves many files. New memory costs more CPU
/// time than the read itself.
///
/// # Errors
/// When the file cannot be opened, or the disk fails as a whole.
pub fn read_from_disk_into<'b>(path: &Path, buffer: &'b mut Vec<u8>) -> Result<&'b [u8], KvError> {
    read_into(buffer, path, whole(path), true).map(|place| &buffer[place])
}

fn whole(path: &Path) -> Range<u64> {
    0..path.metadata().map_or(0, |found| found.len())
}

/// Reads a part of a file, with zeros for what is missing or cannot be read.
pub fn read(path: &Path, part: Range<u64>, is_direct: bool) -> Result<Vec<u8>, KvError> {
    let mut buffer = Vec::new();
    let place = read_into(&mut buffer, path, part, is_direct)?;
    buffer.truncate(place.end);
    buffer.drain(..place.start);
    Ok(buffer)
}

/// Returns the place of the part in `buffer`.
fn read_into(
    buffer: &mut Vec<u8>,
    path: &Path,
    part: Range<u64>,
    is_direct: bool,
) -> Result<Range<usize>, KvError> {
    let (skipped, length) = (part.start as usize % BLOCK_BYTES, (part.end - part.start) as usize);
    let whole = (skipped + length).next_multiple_of(BLOCK_BYTES);
    if buffer.len() < whole + BLOCK_BYTES {
        *buffer = vec![0; whole + BLOCK_BYTES];
    }
    let aligned = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let mut options = File::options();
    if is_direct {
        request_direct(&mut options);
    }
    let blocks = &mut buffer[aligned..][..whole];
    match options.read(true).open(path).and_then(|file| fill(&file, part.start - skipped as u64, blocks)) {
        // Some file systems have no direct reads.
        Err(error) if is_direct && error.kind() == io::ErrorKind::InvalidInput => {
            return read_into(buffer, path, part, false);
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("reading", path)(error)),
        Err(_) => blocks.fill(0),
        Ok(()) => {}
    }
    Ok(aligned + skipped..aligned + skipped + length)
}

fn fill(file: &File, offset: u64, blocks: &mut [u8]) -> io::Result<()> {
    let (mut done, mut piece) = (0, PIECE_BYTES as usize);
    while done < blocks.len() {
        let end = blocks.len().min(done + piece);
        match file.read_at(&mut blocks[done..end], offset + done as u64) {
            Ok(read) if read == 0 || read % BLOCK_BYTES != 0 => {
                blocks[done + read..].fill(0);
                break;
            }
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if !is_bad_sector(&error) => return Err(error),
            // A bad sector costs only its block.
            Err(_) if piece > BLOCK_BYTES => piece = BLOCK_BYTES,
            Err(_) => {
                blocks[done..end].fill(0);
                done = end;
            }
        }
    }
    Ok(())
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
            assert_eq!(read_from_disk_into(&long, &mut buffer).unwrap(), [7; 20_000]);
            let place = read_into(&mut buffer, path, 0..20_000, true).unwrap();
            assert_eq!(buffer[place], [vec![1; kept], vec![0; 20_000 - kept]].concat());
        }
    }
}

//! The file `EXTENT`, which names the segments that belong to the log.
//!
//! A copy of the directory that is laid over another copy replaces the files that both have, and
//! leaves the others. Such leftovers look like a log with a gap. This file is in both copies, so it
//! describes the one that came last.
//!
//! It is overwritten in place, within one sector, so it needs no room on a full disk. The log does
//! without it if it is missing or damaged. Earlier versions of the program do not update it, so it
//! may be too low at both ends.

use super::buffer::AlignedBuffer;
use super::directory::{Directory, read_start, write_blocks};
use super::error::is_bad_sector;
use super::format::{BLOCK_BYTES, LogId};
use std::io;

/// The name of the file.
pub(super) const EXTENT_NAME: &str = "EXTENT";
/// The id, both sequences, and a checksum of these.
const CONTENT_BYTES: usize = 16 + 8 + 8 + 4;

/// The sequences of a log's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub log_id: LogId,
    /// The oldest segment of the log. The records of all earlier ones were forgotten.
    pub first: u64,
    /// The newest segment that was prepared. This is durable before the segment has its name.
    pub last: u64,
}

impl Extent {
    /// `None` if the file is missing, damaged or unreadable.
    pub fn read(directory: &dyn Directory) -> io::Result<Option<Extent>> {
        let read = directory.open_to_read(EXTENT_NAME).and_then(|file| read_start(&*file, CONTENT_BYTES));
        match read {
            Ok(bytes) => Ok(Extent::decode(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_unusable(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the file durably, unless it cannot be opened any more. The caller syncs the directory
    /// if the file may be new.
    pub fn write(&self, directory: &dyn Directory) -> io::Result<()> {
        let file = match directory.open_to_write(EXTENT_NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => directory.create(EXTENT_NAME)?,
            // The file then stays outdated, as after an earlier version of the program.
            Err(error) if is_unusable(&error) => return Ok(()),
            file => file?,
        };

        let mut block = AlignedBuffer::zeroed(BLOCK_BYTES);
        block.bytes_mut()[..CONTENT_BYTES].copy_from_slice(&self.encode());
        write_blocks(&*file, block.bytes(), 0)?;
        file.sync()
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = self.log_id.0.to_le_bytes().to_vec();
        bytes.extend(self.first.to_le_bytes());
        bytes.extend(self.last.to_le_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Extent> {
        let (log_id, rest) = bytes.split_first_chunk()?;
        let (first, rest) = rest.split_first_chunk()?;
        let extent = Extent {
            log_id: LogId(u128::from_le_bytes(*log_id)),
            first: u64::from_le_bytes(*first),
            last: u64::from_le_bytes(*rest.first_chunk()?),
        };
        // Encoding it again checks the checksum.
        (extent.encode() == bytes).then_some(extent)
    }
}

/// Whether the file cannot be read or written any more, so that the log does without it.
fn is_unusable(error: &io::Error) -> bool {
    is_bad_sector(error) || error.kind() == io::ErrorKind::PermissionDenied
}

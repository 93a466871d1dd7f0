//! The free space of a file system, and the reserve that a member keeps on its own.
//!
//! Making room takes room: a start saves small files, and a deletion is flushed before anything is
//! freed. Another program may leave none. So a member keeps a file without content, and removes it
//! when it needs its space.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::FallocateFlags;
use synod_database::maintenance::DiskSpace;

/// The size of the reserve: a segment of the log, and the flushes of several memtables.
const RESERVE_BYTES: u64 = 64 << 20;
/// On a small disk it takes one part in this many.
const RESERVE_SHARE: u64 = 8;
/// The unit in which the system counts the blocks of a file.
const BLOCK_BYTES: u64 = 512;

/// The reserve of a data directory.
pub struct Reserve(PathBuf);

impl Reserve {
    /// The reserve of the member in `data_dir`, which may be missing.
    pub fn of(data_dir: &Path) -> Reserve {
        Reserve(data_dir.join("member").join("reserve"))
    }

    /// The disk as it is with the whole reserve. The space of a released one is not for new data.
    ///
    /// # Errors
    /// When the disk cannot be measured.
    pub fn disk(&self) -> io::Result<DiskSpace> {
        let disk = space_of(&self.0.with_file_name(""))?;
        let missing = wanted_bytes(disk).saturating_sub(bytes_on_disk(&self.0));
        Ok(DiskSpace::new(disk.free_bytes.saturating_sub(missing), disk.size_bytes))
    }

    /// Makes the file unless the disk is full. A sparse copy of it gets its blocks back.
    ///
    /// # Errors
    /// When it cannot be written, or the file system does not allocate space in advance.
    pub fn keep(&self) -> io::Result<()> {
        let disk = self.disk()?;
        if disk.is_full() || bytes_on_disk(&self.0) >= wanted_bytes(disk) {
            return Ok(());
        }
        let file = File::options().append(true).create(true).mode(0o600).open(&self.0)?;
        Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), 0, wanted_bytes(disk))?)
    }

    /// Removes the file if the disk is full.
    pub fn release(&self) {
        if self.disk().is_ok_and(DiskSpace::is_full) && fs::remove_file(&self.0).is_ok() {
            tracing::warn!(
                file = %self.0.display(),
                "the disk is nearly full, so the member uses its reserve; it makes a new one when there is room"
            );
        }
    }
}

fn wanted_bytes(disk: DiskSpace) -> u64 {
    RESERVE_BYTES.min(disk.size_bytes / RESERVE_SHARE)
}

/// The space on the disk of a directory.
///
/// # Errors
/// When it cannot be measured.
pub fn space_of(directory: &Path) -> io::Result<DiskSpace> {
    let disk = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok(DiskSpace::new(bytes(disk.f_bavail), bytes(disk.f_blocks)))
}

pub(crate) fn free_bytes(directory: &Path) -> io::Result<u64> {
    Ok(space_of(directory)?.free_bytes)
}

/// The space that a file takes, or all files below a directory. Those that vanish count as empty.
pub fn bytes_on_disk(path: &Path) -> u64 {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => {
            fs::read_dir(path).into_iter().flatten().flatten().map(|entry| bytes_on_disk(&entry.path())).sum()
        }
        found => found.map_or(0, |found| found.blocks() * BLOCK_BYTES),
    }
}

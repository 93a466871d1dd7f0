//! The free space of a file system.

use std::io;
use std::path::Path;

/// The free bytes on the disk of a directory.
pub fn free_bytes(directory: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

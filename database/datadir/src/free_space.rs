//! The free space of a file system, and the reserve that a member keeps on the disk of its data.
//!
//! Making room takes room: a start saves small files, and a deletion is flushed before anything is
//! freed. Another program may leave none. So a member keeps a file that holds no data, and removes
//! it when it needs its space. It keeps inodes (`spare_inodes.rs`) for the same reason.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, StatVfs, StatVfsMountFlags};
use synod_database::maintenance::DiskSpace;

use crate::removal::{self, Proof};
use crate::spare_inodes::{Need, SpareInodes};

/// The size of the reserve: a segment of the log, and the flushes of several memtables.
const RESERVE_BYTES: u64 = 64 << 20;
/// On a small disk it takes one part in this many.
const RESERVE_SHARE: u64 = 8;
/// The unit in which the system counts the blocks of a file.
const BLOCK_BYTES: u64 = 512;

/// The reserve of a data directory, by the path of its file.
pub struct Reserve(PathBuf);

impl Reserve {
    /// The reserve of the member in `data_dir`, which may be missing.
    pub fn of(data_dir: &Path) -> Reserve {
        Reserve(data_dir.join("member").join(removal::RESERVE))
    }

    /// The free space and inodes as they would be with the whole reserve in place. So the space of
    /// a released reserve does not count as free for new data.
    ///
    /// # Errors
    /// When the disk cannot be measured.
    pub fn disk(&self) -> io::Result<DiskSpace> {
        let mut disk = space_and_inodes_of(&self.directory())?;
        let missing_bytes = wanted_bytes(disk).saturating_sub(bytes_on_disk(&self.0));
        disk.free_bytes = disk.free_bytes.saturating_sub(missing_bytes);
        disk.free_inodes = disk.free_inodes.saturating_sub(self.inodes().missing(disk));
        Ok(disk)
    }

    /// Creates the reserve's file, unless the disk is full. If copying the directory has made the
    /// file sparse, it gets its blocks back.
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

    /// Frees some inodes if the disk has hardly any, and takes them back when it has more. More are
    /// freed if the store `is_stuck`, because a flush or a merge fails without them.
    pub fn balance_inodes(&self, is_stuck: bool) {
        self.balance_inodes_for(if is_stuck { Need::Stuck } else { Need::Soon });
    }

    /// Frees the bytes and the inodes for a start or a defragmentation, if the disk lacks them.
    pub fn release(&self) {
        self.release_bytes();
        if self.disk().is_ok_and(DiskSpace::lacks_inodes) {
            self.balance_inodes_for(Need::Start);
        }
    }

    /// Removes the file if the disk has too few free bytes.
    pub fn release_bytes(&self) {
        if !self.disk().is_ok_and(DiskSpace::lacks_bytes) {
            return;
        }
        if removal::remove(&self.0, Proof::HoldsNoData).is_ok() {
            tracing::warn!(
                file = %self.0.display(),
                "the disk is nearly full, so the member uses its reserve; it makes a new one when there is room"
            );
        }
    }

    fn balance_inodes_for(&self, need: Need) {
        if let Ok(disk) = space_and_inodes_of(&self.directory()) {
            self.inodes().balance(disk, need);
        }
    }

    /// The directory that has the reserve's file.
    fn directory(&self) -> PathBuf {
        self.0.with_file_name("")
    }

    fn inodes(&self) -> SpareInodes {
        SpareInodes::at(self.0.with_extension("inodes"))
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
    Ok(bytes_of(&rustix::fs::statvfs(directory)?))
}

/// The space and the inodes on the disk of a member's directory.
///
/// # Errors
/// When it cannot be measured.
pub fn space_and_inodes_of(directory: &Path) -> io::Result<DiskSpace> {
    let disk = rustix::fs::statvfs(directory)?;
    // Some network file systems have no limit, and always report 0 free inodes.
    if disk.f_files > 0 && disk.f_favail == 0 && gives_inode(directory) {
        return Ok(bytes_of(&disk));
    }
    Ok(bytes_of(&disk).with_inodes(disk.f_favail, disk.f_files))
}

/// Whether the file system still creates something in this directory.
fn gives_inode(directory: &Path) -> bool {
    let probe = directory.join("inode.probe");
    let is_created = fs::create_dir(&probe).is_ok();
    // It is removed even if it was not created here, because a crash may have left it.
    let _ = fs::remove_dir(&probe);
    is_created
}

fn bytes_of(disk: &StatVfs) -> DiskSpace {
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    DiskSpace::new(bytes(disk.f_bavail), bytes(disk.f_blocks))
}

/// The directory of a member's store or log, if its file system has become read-only, as many do
/// after an error. Nothing is written, so this costs an idle member no I/O.
pub fn read_only_directory(data_dir: &Path) -> Option<PathBuf> {
    let is_read_only = |directory: &Path, file: &str| {
        let flags = rustix::fs::statvfs(directory).map(|disk| disk.f_flag);
        // After an error, ext4 in newer kernels refuses writes without setting that flag.
        let opened = File::options().write(true).open(directory.join(file));
        flags.is_ok_and(|flags| flags.contains(StatVfsMountFlags::RDONLY))
            || opened.is_err_and(|error| error.kind() == io::ErrorKind::ReadOnlyFilesystem)
    };
    let member = data_dir.join("member");
    if is_read_only(&member, "identity") {
        return Some(member);
    }
    let log = member.join("wal");
    is_read_only(&log, "EXTENT").then_some(log)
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

//! The file system under the log, as two small traits and their implementation.
//!
//! Tests implement the traits with a disk that loses unsynced sectors, fails a sync or is full. The
//! traits promise no more than a file system does: a write is durable after [`File::sync`] of that
//! file, and a name after [`Directory::sync`].

use super::error::LogError;
use super::format::BLOCK_BYTES;
use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// A flat directory of files.
pub trait Directory: Send + Sync + fmt::Debug {
    /// The names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates an empty file for writing. An existing file of that name is truncated.
    fn create(&self, name: &str) -> io::Result<Box<dyn File>>;
    /// Opens a file to overwrite it. Writes consist of whole blocks at multiples of
    /// [`BLOCK_BYTES`], from memory with the same alignment.
    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn File>>;
    /// Opens a file for reading.
    fn open_to_read(&self, name: &str) -> io::Result<Box<dyn File>>;
    /// Renames a file. An existing file of the new name is replaced.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all names durable.
    fn sync(&self) -> io::Result<()>;
}

/// An open file.
pub trait File: Send + Sync + fmt::Debug {
    /// The size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads up to `buffer.len()` bytes; 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes some of `bytes`, and returns how many.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Cuts or extends the file.
    fn set_size(&self, bytes: u64) -> io::Result<()>;
    /// Makes all writes durable, and the size if it has changed.
    fn sync(&self) -> io::Result<()>;
}

/// Writes all of `bytes`, which are whole blocks. After a short write it continues at the last
/// whole block, so that direct writes stay aligned.
pub(super) fn write_blocks(file: &dyn File, bytes: &[u8], offset: u64) -> io::Result<()> {
    assert!(
        bytes.len().is_multiple_of(BLOCK_BYTES) && offset.is_multiple_of(BLOCK_BYTES as u64),
        "expected whole blocks, found {} bytes at offset {offset}",
        bytes.len()
    );

    let mut done = 0;
    while done < bytes.len() {
        match file.write_at(&bytes[done..], offset + done as u64) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
            Ok(written) if written == bytes.len() - done => return Ok(()),
            Ok(written) if written < BLOCK_BYTES => {
                return Err(io::Error::new(io::ErrorKind::WriteZero, "the file took less than a block"));
            }
            Ok(written) => done += written / BLOCK_BYTES * BLOCK_BYTES,
        }
    }
    Ok(())
}

/// Reads up to `bytes_max` bytes from the beginning of the file.
pub(super) fn read_start(file: &dyn File, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    read_start_into(file, bytes_max, &mut bytes)?;
    Ok(bytes)
}

/// Like [`read_start`], but replaces the content of `bytes`.
pub(super) fn read_start_into(file: &dyn File, bytes_max: usize, bytes: &mut Vec<u8>) -> io::Result<()> {
    let size = file.size()?.min(bytes_max as u64) as usize;
    // A new vector gets pages that the system has zeroed already, whereas `resize` would write the
    // zeros of a whole segment itself.
    if bytes.len() < size {
        *bytes = vec![0; size];
    }
    bytes.truncate(size);

    let mut done = 0;
    while done < size {
        match file.read_at(&mut bytes[done..], done as u64) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
            Ok(0) => break,
            Ok(read) => done += read,
        }
    }
    bytes.truncate(done);
    Ok(())
}

/// A directory of the operating system. It is locked while this value exists.
#[derive(Debug)]
pub struct DiskDirectory {
    path: PathBuf,
    /// Holds the lock. The operating system releases it when the process ends for any reason.
    lock: fs::File,
    /// Whether the file system accepts writes past the page cache.
    direct: bool,
}

/// The file on which a log holds an exclusive lock.
#[doc(hidden)]
pub const LOCK_NAME: &str = "LOCK";
/// The permissions of a new directory: the log contains all data that clients write.
const PRIVATE_DIRECTORY: u32 = 0o700;

impl DiskDirectory {
    /// Opens the directory, creates it if it is missing, and locks it.
    pub fn open(path: &Path) -> Result<DiskDirectory, LogError> {
        let shown = path.display();
        create_durably(path).map_err(LogError::io(format!("creating the log directory {shown}")))?;

        let lock = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join(LOCK_NAME))
            .map_err(LogError::io(format!("opening the lock file in {shown}")))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Err(LogError::Locked { directory: path.to_owned() }),
            Err(fs::TryLockError::Error(error)) => {
                return Err(LogError::io(format!("locking the log directory {shown}"))(error));
            }
        }

        let direct = direct::works(&path.join(LOCK_NAME));
        Ok(DiskDirectory { path: path.to_owned(), lock, direct })
    }

    /// The options for opening a file to write, past the page cache if that works here.
    fn writing(&self) -> fs::OpenOptions {
        let mut options = fs::OpenOptions::new();
        options.write(true);
        if self.direct {
            direct::request(&mut options);
        }
        options
    }
}

impl Drop for DiskDirectory {
    /// Unlocks explicitly. A child process that another thread is starting has a copy of the
    /// handle, which would keep the lock after this one is closed.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

impl Directory for DiskDirectory {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // A name that is not UTF-8 is none of the log's.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let file = self.writing().create(true).truncate(true).open(self.path.join(name))?;
        in_place::request(&file);
        Ok(Box::new(DiskFile(file)))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(DiskFile(self.writing().open(self.path.join(name))?)))
    }

    fn open_to_read(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(DiskFile(fs::File::open(self.path.join(name))?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        sync_directory(&self.path)
    }
}

#[derive(Debug)]
struct DiskFile(fs::File);

impl File for DiskFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        std::os::unix::fs::FileExt::read_at(&self.0, buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        std::os::unix::fs::FileExt::write_at(&self.0, bytes, offset)
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.0.set_len(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// Creates the directory and its missing parents, accessible for this user only, and makes each new
/// name durable.
fn create_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Err(io::Error::new(io::ErrorKind::NotFound, "the path has no parent")),
    };
    create_durably(parent)?;
    match fs::DirBuilder::new().mode(PRIVATE_DIRECTORY).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => sync_directory(parent),
    }
}

fn sync_directory(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(feature = "disk")]
pub(crate) use self::direct::request as request_direct;

/// Writes past the page cache, where the system and the file system support it.
mod direct {
    use std::fs;
    use std::path::Path;

    /// Whether a direct write to this file succeeds. Some file systems refuse to open the file,
    /// others only refuse the write.
    #[cfg(target_os = "linux")]
    pub fn works(probe: &Path) -> bool {
        let mut options = fs::OpenOptions::new();
        request(options.write(true));
        let zeros = crate::wal::buffer::AlignedBuffer::zeroed(super::BLOCK_BYTES);
        options
            .open(probe)
            .and_then(|file| std::os::unix::fs::FileExt::write_at(&file, zeros.bytes(), 0))
            .is_ok_and(|written| written == zeros.bytes().len())
    }

    #[cfg(target_os = "linux")]
    pub fn request(options: &mut fs::OpenOptions) {
        std::os::unix::fs::OpenOptionsExt::custom_flags(options, libc::O_DIRECT);
    }

    #[cfg(not(target_os = "linux"))]
    pub fn works(_: &Path) -> bool {
        false
    }

    #[cfg(not(target_os = "linux"))]
    pub fn request(_: &mut fs::OpenOptions) {}
}

/// Makes btrfs overwrite blocks in place. Otherwise it would write them elsewhere.
mod in_place {
    use std::fs;

    /// Works only while the file is empty. Other file systems overwrite in place anyway, or do not
    /// know the flag.
    #[cfg(target_os = "linux")]
    pub fn request(file: &fs::File) {
        use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
        let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
    }

    #[cfg(not(target_os = "linux"))]
    pub fn request(_: &fs::File) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_handle_does_not_keep_the_lock() {
        let folder = tempfile::tempdir().unwrap();
        let directory = DiskDirectory::open(folder.path()).unwrap();
        let _of_a_child = directory.lock.try_clone().unwrap();
        assert!(matches!(DiskDirectory::open(folder.path()), Err(LogError::Locked { .. })));
        drop(directory);
        DiskDirectory::open(folder.path()).unwrap();
    }
}

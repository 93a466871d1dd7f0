//! A log directory that is only read, on a disk that may be read-only or failing.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use synod_storage::wal::LogError;
use synod_storage::wal::directory::{Directory, File, LOCK_NAME};

/// A log directory that refuses every change, and reports every error of a file as a bad sector,
/// which a reader of the log goes past. No member can start in it while this value exists.
#[derive(Debug)]
pub(crate) struct InspectedDirectory {
    path: PathBuf,
    /// The lock file, which is locked in shared mode. `None` if it cannot be opened, and so cannot
    /// be held by a member that starts either.
    lock: Option<fs::File>,
}

#[derive(Debug)]
struct InspectedFile(fs::File);

impl InspectedDirectory {
    /// # Errors
    /// [`LogError::Locked`] while the member runs.
    pub fn open(path: &Path) -> Result<Self, LogError> {
        let lock = fs::File::open(path.join(LOCK_NAME)).ok();
        // NFS gives only a shared lock on a file that is open for reading.
        if let Some(Err(fs::TryLockError::WouldBlock)) = lock.as_ref().map(fs::File::try_lock_shared) {
            return Err(LogError::Locked { directory: path.to_owned() });
        }
        Ok(Self { path: path.to_owned(), lock })
    }
}

impl Drop for InspectedDirectory {
    /// Unlocks explicitly. A child process that another thread is starting has a copy of the
    /// handle, which would keep the lock.
    fn drop(&mut self) {
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

impl Directory for InspectedDirectory {
    fn list(&self) -> io::Result<Vec<String>> {
        let entries = fs::read_dir(&self.path)?.map_while(Result::ok);
        Ok(entries.filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    fn open_to_read(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(InspectedFile(fs::File::open(self.path.join(name)).map_err(as_bad_sector)?)))
    }

    fn create(&self, _: &str) -> io::Result<Box<dyn File>> {
        refuse()
    }

    fn open_to_write(&self, _: &str) -> io::Result<Box<dyn File>> {
        refuse()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn sync(&self) -> io::Result<()> {
        refuse()
    }
}

impl File for InspectedFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata().map_err(as_bad_sector)?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset).map_err(as_bad_sector)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        refuse()
    }

    fn set_size(&self, _: u64) -> io::Result<()> {
        refuse()
    }

    fn sync(&self) -> io::Result<()> {
        refuse()
    }
}

fn as_bad_sector(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::Interrupted => error,
        _ => rustix::io::Errno::IO.into(),
    }
}

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

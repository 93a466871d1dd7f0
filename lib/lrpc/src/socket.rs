//! The socket file of a server: claiming its path, replacing a stale one, and connecting to it.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::retry_on_intr;
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use crate::error::Error;
use crate::limits::BIND_TIMEOUT;

const BACKLOG: i32 = 1_024;

/// A socket file that is removed when this is dropped.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    inode: u64,
    lock: File,
}

impl SocketFile {
    pub fn listen(path: &Path, mode: u32) -> Result<(SocketFile, UnixListener), Error> {
        let failed = |cause| Error::Export { path: path.to_owned(), cause };
        let in_use = |owner| Error::PathInUse { path: path.to_owned(), owner };
        let address = SocketAddrUnix::new(path).map_err(|error| failed(error.into()))?;
        // The process may change its directory before it removes the file.
        let absolute = std::path::absolute(path).map_err(failed)?;
        if fs::symlink_metadata(path).is_ok_and(|file| !file.file_type().is_socket()) {
            return Err(in_use("a file that is not a socket"));
        }
        // Without the lock, two servers that start together could remove each other's socket. Its
        // file stays, because removing that would bring the same race back.
        let flags = OFlags::CREATE | OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let lock = rustix::fs::open(path.with_added_extension("lock"), flags, Mode::RUSR | Mode::WUSR);
        let lock = File::from(lock.map_err(|error| failed(error.into()))?);
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => in_use("a running server"),
            TryLockError::Error(cause) => failed(cause),
        })?;
        // Other programs do not take the lock.
        match connect(path) {
            Ok(_) => return Err(in_use("a running server")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                fs::remove_file(path).map_err(failed)?;
            }
            Err(error) => return Err(failed(error)),
        }
        let listen = || {
            let socket = unconnected()?;
            net::bind(&socket, &address)?;
            let file = SocketFile { path: absolute, inode: fs::symlink_metadata(path)?.ino(), lock };
            // Nobody can connect before `listen`, so the mode of the umask never admits anyone.
            fs::set_permissions(path, Permissions::from_mode(mode))?;
            net::listen(&socket, BACKLOG)?;
            Ok((file, UnixListener::from(socket)))
        };
        listen().map_err(failed)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|file| file.ino() == self.inode) {
            // If this fails, the next server finds a stale file.
            let _ = fs::remove_file(&self.path);
        }
        // Closing would not release it while a child that is being started has a copy.
        let _ = self.lock.unlock();
    }
}

/// Connects, with a limit on the wait for the connection and for each read.
pub fn connect(path: &Path) -> io::Result<UnixStream> {
    let (socket, address) = (UnixStream::from(unconnected()?), SocketAddrUnix::new(path)?);
    socket.set_write_timeout(Some(BIND_TIMEOUT))?;
    socket.set_read_timeout(Some(BIND_TIMEOUT))?;
    retry_on_intr(|| net::connect(&socket, &address))?;
    Ok(socket)
}

fn unconnected() -> io::Result<std::os::fd::OwnedFd> {
    Ok(net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?)
}

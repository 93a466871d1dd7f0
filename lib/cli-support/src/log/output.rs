//! The places that the log is written to.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime as TimeFormat};

use super::queue::Queue;
use super::rotating_file::RotatingFile;
use super::rotation::Rotation;
use crate::{Failure, note};

/// How long the start waits for a file to open.
const OPEN_TIME_MAX: Duration = Duration::from_secs(5);

/// Standard output or standard error, without the lock of the standard library. Whoever else takes
/// that lock would wait for a write that blocks.
pub struct Unlocked<S>(pub S);

impl<S: AsFd> Write for Unlocked<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(&self.0, bytes)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A file of the log or the audit log. It is opened when it is written to, until that succeeds,
/// and again when its path names another file, as after logrotate.
pub struct LogFile {
    path: PathBuf,
    rotation: Option<Rotation>,
    file: Option<Box<dyn Write + Send>>,
    /// What the path named just before it was opened. A file that takes its place in between is
    /// then opened a second time, but never missed.
    inode: Option<Inode>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Inode {
    device: u64,
    number: u64,
}

impl LogFile {
    pub fn new(path: PathBuf, rotation: Option<Rotation>) -> LogFile {
        LogFile { path, rotation, file: None, inode: None }
    }

    fn close_if_replaced(&mut self) {
        let inode = match fs::metadata(&self.path) {
            Ok(found) => Some(Inode { device: found.dev(), number: found.ino() }),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // This says nothing about the open file, which may still work.
            Err(_) => return,
        };
        if inode.is_none() || inode != self.inode {
            self.file = None;
            self.inode = inode;
        }
    }

    fn open(&mut self) -> io::Result<&mut Box<dyn Write + Send>> {
        self.close_if_replaced();
        let file: Box<dyn Write + Send> = match (self.file.take(), self.rotation) {
            (Some(file), _) => file,
            (None, Some(rotation)) => Box::new(RotatingFile::open(&self.path, rotation)?),
            (None, None) => Box::new(OpenOptions::new().create(true).append(true).open(&self.path)?),
        };
        Ok(self.file.insert(file))
    }

    /// Opens the file, which may hang, and sends whether its path is right. A full disk is no
    /// mistake in the settings.
    pub fn check(&mut self, result: &Sender<io::Result<()>>) {
        let is_full =
            |error: &io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let opened = self.open().map(drop).or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) });
        // The start may have gone on without the result.
        let _ = result.send(opened);
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.open()?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the queue of a file. It fails if the path is wrong. A file that hangs gets its lines when
/// it has opened.
pub fn open_file(
    flag: &str,
    path: &Path,
    rotation: Option<Rotation>,
    start: impl FnOnce(Box<dyn FnOnce() -> LogFile + Send>) -> io::Result<Queue>,
) -> Result<Queue, Failure> {
    let (mut file, (sender, checked)) = (LogFile::new(path.to_owned(), rotation), mpsc::channel());
    let queue = start(Box::new(move || {
        file.check(&sender);
        file
    }));
    let queue =
        queue.map_err(|error| Failure::internal(format!("cannot start a thread for {flag}: {error}")))?;
    match checked.recv_timeout(OPEN_TIME_MAX) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(Failure::usage(format!("{flag} {}: {error}", path.display()))),
        Err(_) => note!("Note: {flag} {}: the file does not open; starting without it", path.display()),
    }
    Ok(queue)
}

pub fn time_now() -> String {
    let mut time = String::new();
    TimeFormat.format_time(&mut Writer::new(&mut time)).expect("a string takes all that is written");
    time
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (node): After another program has renamed or removed a log or an audit log, the
    // next line goes to the file of the configured name.
    #[test]
    fn a_file_that_was_rotated_is_opened_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let old = directory.path().join("log.1");
        let mut log = LogFile::new(path.clone(), None);
        log.write_all(b"one\n").unwrap();

        fs::rename(&path, &old).unwrap();
        fs::write(&path, "").unwrap();
        log.write_all(b"two\n").unwrap();
        assert_eq!(fs::read_to_string(&old).unwrap(), "one\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), "two\n");

        fs::remove_file(&path).unwrap();
        log.write_all(b"three\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "three\n");
    }
}

//! Values that are reloaded when their files change, so that certificates can be renewed while the
//! process runs.
//!
//! Nothing watches the files. Each use checks them with a few `stat` calls. That is once per
//! connection, whose handshake costs a thousand times as much. The certificate and its key are
//! seldom replaced in one step. So files that do not match are not an error: the old value stays in
//! use, and the mismatch is logged once. A failed load is repeated at every use, because its cause
//! may pass without any change of the files, as a lack of file descriptors does.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use tracing::{info, warn};

/// A value that is reloaded when its files change.
pub struct Reloadable<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    last: Mutex<Last<T>>,
}

struct Last<T> {
    seen: Vec<Option<Stamp>>,
    value: Arc<T>,
    /// Why the files that were seen could not be loaded.
    error: Option<String>,
}

/// Changes with the content of a file. Tools such as `cp -p` set the time of modification, and a
/// renewed key is as long as the old one. No tool can set the time of the inode's last change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    changed: (i64, i64),
    bytes: u64,
}

impl<T> Reloadable<T> {
    /// Loads the value for the first time.
    ///
    /// # Errors
    /// When `load` fails.
    pub fn read<E: Display>(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Reloadable<T>, E> {
        // The stamps are read before the content, so that a change in between is noticed the next
        // time.
        let seen = stamps(&files);
        let last = Mutex::new(Last { seen, value: Arc::new(load()?), error: None });
        Ok(Reloadable { files, load: Box::new(move || load().map_err(|error| error.to_string())), last })
    }

    /// The value of the files as they are now, or as they were when they were last valid.
    pub fn current(&self) -> Arc<T> {
        let seen = stamps(&self.files);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let has_changed = last.seen != seen;
        if has_changed || last.error.is_some() {
            last.seen = seen;
            let files = || self.files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>();
            match (self.load)() {
                Ok(value) => {
                    (last.value, last.error) = (Arc::new(value), None);
                    info!(files = files().join(", "), "renewed certificates are in use");
                }
                Err(error) if !has_changed && last.error.as_ref() == Some(&error) => {}
                Err(error) => {
                    warn!(files = files().join(", "), %error, "certificates changed and cannot be used: the old ones stay in use");
                    last.error = Some(error);
                }
            }
        }
        Arc::clone(&last.value)
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |file: &PathBuf| {
        let metadata = fs::metadata(file).ok()?;
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        Some(Stamp { inode: metadata.ino(), changed, bytes: metadata.len() })
    };
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    // Guarantee (tls): A renewed key, authority or revocation list that could not be read once is
    // read again.
    #[test]
    fn a_failed_load_is_repeated_though_the_files_stay_the_same() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (path, is_readable) = (file.path().to_owned(), Arc::new(AtomicBool::new(true)));
        let load = {
            let (path, is_readable) = (path.clone(), Arc::clone(&is_readable));
            move || match is_readable.load(Ordering::Relaxed) {
                true => Ok(fs::read_to_string(&path).unwrap()),
                false => Err("too many open files"),
            }
        };
        let text = Reloadable::read(vec![path.clone()], load).unwrap();
        fs::write(&path, "renewed").unwrap();
        is_readable.store(false, Ordering::Relaxed);
        assert_eq!(*text.current(), "");
        is_readable.store(true, Ordering::Relaxed);
        assert_eq!(*text.current(), "renewed");
    }

    #[test]
    fn a_file_with_the_size_and_the_time_of_the_old_one_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| {
            let path = directory.path().join(name);
            fs::write(&path, name).unwrap();
            fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
            path
        });
        let path = old.clone();
        let text = Reloadable::read(vec![old.clone()], move || fs::read_to_string(&path)).unwrap();
        fs::rename(new, old).unwrap();
        assert_eq!(*text.current(), "new");
    }

    #[test]
    fn files_are_read_again_when_they_change_and_bad_ones_are_not_used() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        fs::write(&file, "7").unwrap();
        let read = {
            let file = file.clone();
            move || fs::read_to_string(&file).unwrap_or_default().parse::<u32>()
        };
        let number = Reloadable::read(vec![file.clone()], read.clone()).unwrap();
        assert_eq!(*number.current(), 7);
        fs::write(&file, "12").unwrap();
        assert_eq!(*number.current(), 12);
        fs::write(&file, "nonsense").unwrap();
        assert_eq!(*number.current(), 12);
        fs::remove_file(&file).unwrap();
        assert_eq!(*number.current(), 12);
        fs::write(&file, "345").unwrap();
        assert_eq!(*number.current(), 345);
        fs::write(&file, "nonsense").unwrap();
        assert!(Reloadable::read(vec![file], read).is_err());
    }
}

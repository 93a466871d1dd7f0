//! Values that are reloaded when their files change, so that certificates can be renewed while the
//! process runs.
//!
//! Nothing watches the files. Each use checks them with a few `stat` calls. That is once per
//! connection, whose handshake costs a thousand times as much. The certificate and its key are
//! seldom replaced in one step. So files that do not match are not an error: the old value stays in
//! use, and the mismatch is logged once for each state of the files.

use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use tracing::{info, warn};

/// The former name of [`Reloadable`].
#[deprecated(note = "renamed to Reloadable")]
pub type Renewed<T> = Reloadable<T>;

/// A value that is reloaded when its files change.
pub struct Reloadable<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    last: Mutex<Last<T>>,
}

struct Last<T> {
    seen: Vec<Option<Stamp>>,
    value: Arc<T>,
}

/// Changes with the content of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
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
        let last = Mutex::new(Last { seen, value: Arc::new(load()?) });
        Ok(Reloadable { files, load: Box::new(move || load().map_err(|error| error.to_string())), last })
    }

    /// The value of the files as they are now, or as they were when they were last valid.
    pub fn current(&self) -> Arc<T> {
        let seen = stamps(&self.files);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.seen != seen {
            last.seen = seen;
            let files = || self.files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>();
            match (self.load)() {
                Ok(value) => {
                    last.value = Arc::new(value);
                    info!(files = files().join(", "), "renewed certificates are in use");
                }
                Err(error) => {
                    warn!(files = files().join(", "), %error, "certificates changed and cannot be used: the old ones stay in use");
                }
            }
        }
        Arc::clone(&last.value)
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |file: &PathBuf| {
        let metadata = fs::metadata(file).ok()?;
        Some(Stamp { modified: metadata.modified().ok(), bytes: metadata.len() })
    };
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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

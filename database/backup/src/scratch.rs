//! A temporary directory for unpacked keys. They are secret, so a signal must not leave them
//! behind.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};

use futures_util::future::OptionFuture;
use synod_cli_support::{Exit, Failure, Signals, note};
use tempfile::TempDir;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The attempts to remove a directory. One can fail because work that still runs creates a file.
const REMOVALS_MAX: usize = 10;

/// The directory that a signal removes. The program has only one at a time.
static NEWEST: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Makes a directory below `parent`, which the user has named in `--directory`.
pub fn create(parent: &Path, prefix: &str) -> Result<TempDir, Failure> {
    let directory = TempDir::with_prefix_in(prefix, parent).map_err(|error| {
        Failure::usage(format!("{}: {error}; expected a writable directory in --directory", parent.display()))
    })?;
    remove_at_signal(directory.path());
    Ok(directory)
}

/// From now on, a signal removes this directory and ends the program.
pub fn remove_at_signal(directory: &Path) {
    static LISTENER: OnceLock<()> = OnceLock::new();
    let newest = || NEWEST.lock().unwrap_or_else(PoisonError::into_inner);
    let end_at_signal = async move {
        let mut signals = Signals::listen()?;
        let mut hangups = if heeds_hangups() { signal(SignalKind::hangup()).ok() } else { None };
        tokio::select! {
            () = signals.next() => {}
            Some(_) = OptionFuture::from(hangups.as_mut().map(Signal::recv)) => {}
        }
        if let Some(path) = &*newest() {
            remove(path);
        }
        note!("Error: interrupted");
        std::process::exit(Exit::Bad.code().into())
    };
    LISTENER.get_or_init(|| {
        std::thread::spawn(|| synod_ctl::block_on::<()>(end_at_signal));
    });
    *newest() = Some(directory.to_owned());
}

/// Whether SIGHUP ends the program. Under `nohup` it is ignored, and must stay so.
fn heeds_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // SIGHUP is the lowest bit in the mask of ignored signals.
    ignored.is_none_or(|signals| signals & 1 == 0)
}

/// Removes a directory, or tells the user to do that.
pub fn remove(directory: &Path) {
    for _ in 0..REMOVALS_MAX {
        if std::fs::remove_dir_all(directory).is_ok() || !directory.exists() {
            return;
        }
    }
    note!("{} has a copy of the keys and cannot be removed. Delete it.", directory.display());
}

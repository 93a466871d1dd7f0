//! A temporary directory for unpacked keys. They are secret, so a signal must not leave them
//! behind.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};

use synod_cli_support::{Exit, Failure, Signals, note};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// Work that still runs may create a file while its directory is being removed.
const REMOVALS_MAX: usize = 10;

/// The newest directory. The earlier ones are gone.
static NEWEST: Mutex<Option<PathBuf>> = Mutex::new(None);

pub fn create(parent: &Path) -> Result<TempDir, Failure> {
    static LISTENER: OnceLock<()> = OnceLock::new();
    let newest = || NEWEST.lock().unwrap_or_else(PoisonError::into_inner);
    let end_at_signal = async move {
        let hangups = signal(SignalKind::hangup()).map_err(|error| Failure::internal(error.to_string()));
        let (mut signals, mut hangups) = (Signals::listen()?, hangups?);
        tokio::select! {
            () = signals.next() => {}
            _ = hangups.recv() => {}
        }
        newest().iter().for_each(|path| _ = (0..REMOVALS_MAX).any(|_| std::fs::remove_dir_all(path).is_ok()));
        note!("Error: interrupted");
        std::process::exit(Exit::Bad.code().into())
    };
    LISTENER.get_or_init(|| drop(std::thread::spawn(|| synod_ctl::block_on::<()>(end_at_signal))));
    let directory = TempDir::with_prefix_in("synod-backup-", parent).map_err(|error| {
        Failure::usage(format!("{}: {error}; expected a writable directory in --directory", parent.display()))
    })?;
    *newest() = Some(directory.path().to_owned());
    Ok(directory)
}

//! The flag `--timeout` of etcdutl's commands, which waits for a member that is still stopping.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::{Duration, Instant};

use synod_cli_support::Failure;
use synod_cli_support::go_syntax::duration;

/// The system offers no wait for a lock with a timeout.
const TRY_EVERY: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, clap::Args)]
pub struct LockTimeout {
    /// Wait this long while a running member has the files. 0 means no limit [default: do not wait]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    timeout: Option<Duration>,
}

impl LockTimeout {
    /// Waits until no other process has locked the file. Other errors are left to the command.
    pub fn wait(&self, path: &Path) -> Result<(), Failure> {
        let Some(timeout) = self.timeout else { return Ok(()) };
        let Ok(file) = File::open(path) else { return Ok(()) };
        let began = Instant::now();
        while matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            if !timeout.is_zero() && began.elapsed() >= timeout {
                let (path, waited) = (path.display(), duration::format(timeout));
                return Err(Failure::refused(format!(
                    "{path} is still locked after {waited}: stop the member that uses it, or raise --timeout"
                )));
            }
            std::thread::sleep(TRY_EVERY);
        }
        Ok(())
    }
}

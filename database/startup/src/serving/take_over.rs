//! Takes over the data directory of an etcd at the first start.
//!
//! That may take minutes. Meanwhile the progress goes to the log and to the service manager, with a
//! request for more time, and a signal interrupts the work so that the next start continues it.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use synod_cli_support::{Exit, Failure, size};
use synod_server::engine::{
    ImportProgress, RestoreError, TakeOverError, TakeOverOptions, data_of_etcd, members_of_etcd,
    take_over_etcd_with,
};

use super::shutdown::Shutdown;
use super::{force, notify};
use crate::config::ServeConfig;

/// The interval between two reports of progress.
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// The service manager waits this long after a report. The last step, which counts all keys and
/// waits for the disk, makes no reports.
const TIME_AFTER_REPORT: Duration = Duration::from_secs(300);

/// Takes over the data of an etcd that used this directory. Returns whether there was any.
///
/// A signal interrupts the work with a `Failure` whose exit code is 0.
pub fn take_over_etcd(config: &ServeConfig) -> Result<bool, Failure> {
    let mut options = TakeOverOptions::default();
    options.wal_dir.clone_from(&config.wal_dir);
    options.force_new_cluster = config.force_new_cluster;
    options.quota_bytes = config.quota_bytes.unwrap_or(0);
    // A forced take-over first asks the other members that etcd's data lists.
    if config.force_new_cluster
        && let Some(etcd) = members_of_etcd(&config.data_dir, &options).map_err(failure)?
    {
        let read = || Ok(data_of_etcd(&config.data_dir, &options).map_err(failure)?.unwrap_or_default());
        return force::take_over_unless_refused(config, &etcd, read, || take_over(config, &options));
    }
    take_over(config, &options)
}

fn take_over(config: &ServeConfig, options: &TakeOverOptions) -> Result<bool, Failure> {
    let mut shutdown = None;
    let mut reported: Option<Instant> = None;
    let taken = take_over_etcd_with(&config.data_dir, options, |progress| {
        // Signals are caught only from here on. Before, there is no work to save, and a signal may
        // end the process at once.
        let shutdown = shutdown.get_or_insert_with(Shutdown::watch_signals);
        if reported.is_none_or(|at| at.elapsed() >= REPORT_EVERY) {
            reported = Some(Instant::now());
            report(progress);
        }
        let must_stop = shutdown.as_ref().is_ok_and(Shutdown::is_requested);
        if must_stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let taken = taken.map_err(failure)?;
    if reported.is_some() {
        notify::status("");
    }
    let Some(taken) = taken else { return Ok(false) };
    for message in &taken.notes {
        tracing::warn!("{message}");
    }
    tracing::info!(
        revision = taken.revision,
        kept = %taken.kept.display(),
        "has taken over the data of etcd. etcd's own files are kept so that you can go back; delete \
         them when you no longer need them"
    );
    Ok(true)
}

/// Chooses the exit code for an error. After a failure of the system, such as a full disk, a
/// service manager must try again. A refusal of the data would only be repeated.
fn failure(error: TakeOverError) -> Failure {
    let may_pass = match &error {
        TakeOverError::Interrupted => {
            tracing::info!("{error}");
            return Failure { exit: Exit::Fine, message: None };
        }
        TakeOverError::Restore(RestoreError::File { source, .. }) => {
            // `WouldBlock` means that another process has locked etcd's file.
            source.raw_os_error().is_some() || source.kind() == ErrorKind::WouldBlock
        }
        TakeOverError::Restore(
            RestoreError::Engine(_) | RestoreError::Log(_) | RestoreError::Directory(_),
        ) => true,
        _ => false,
    };
    if may_pass {
        Failure::internal(format!("cannot take over the data of etcd: {error}"))
    } else {
        Failure::usage(error.to_string())
    }
}

fn report(progress: ImportProgress) {
    let status = match progress {
        ImportProgress { revision: 0, .. } => "taking over the data of etcd: reading its log".to_owned(),
        ImportProgress { revision, newest_revision, bytes, .. } => format!(
            "taking over the data of etcd: at revision {revision} of {newest_revision}, {} read",
            size(bytes as i64)
        ),
    };
    tracing::info!("{status}");
    notify::extend_timeout(TIME_AFTER_REPORT);
    notify::status(&status);
}

#[cfg(test)]
mod tests {
    use synod_server::engine::StartError;

    use super::*;
    use crate::config;

    #[test]
    fn a_full_disk_ends_with_a_code_after_which_the_start_is_repeated() {
        let (path, full) = (std::path::PathBuf::new, || std::io::Error::from(rustix::io::Errno::NOSPC));
        for error in [
            RestoreError::File { path: path(), source: full() },
            StartError::Directory { path: path(), source: full() }.into(),
        ] {
            assert_eq!(failure(error.into()).exit, Exit::Internal);
        }
        let damaged = RestoreError::File { path: path(), source: ErrorKind::InvalidData.into() };
        assert_eq!(failure(damaged.into()).exit, Exit::Usage);
    }

    // Guarantee (configuration): Damaged etcd data is rejected and left untouched.
    #[test]
    fn damaged_data_of_etcd_is_refused_and_stays() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("member/snap/db");
        std::fs::create_dir_all(directory.path().join("member/snap")).expect("created");
        std::fs::write(&file, b"nonsense").expect("written");
        let flags = [format!("--data-dir={}", directory.path().display())];
        let loaded = config::load(&flags, []).expect("valid");
        let failure = take_over_etcd(&loaded.config).expect_err("refused");
        assert_eq!(failure.exit, Exit::Usage);
        assert_eq!(std::fs::read(file).expect("it stays"), b"nonsense");
    }
}

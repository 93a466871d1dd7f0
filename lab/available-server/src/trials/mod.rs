//! Commands that start real processes of this program on loopback, and judge or measure them.

pub mod bench;
pub mod compare;
mod database;
mod group;
mod judge;
mod network;
mod process;
pub mod torture;

use synod_cli_support::{Exit, Failure, Signals};

/// A signal drops the trial, which kills its processes.
pub async fn until_signal(trial: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    let mut signals = Signals::listen()?;
    tokio::select! {
        biased;
        () = signals.next() => Err(Failure { exit: Exit::Partial, message: Some("interrupted".to_owned()) }),
        ended = trial => ended,
    }
}

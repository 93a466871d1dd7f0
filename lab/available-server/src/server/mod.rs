//! The server: a node on its data directory, with HTTP in front of it.

mod connections;
pub mod dev;
mod directory;
pub mod init;
mod member;
mod metrics;
mod origin;
mod routes;
mod seeds;
pub mod serve;
mod settings;

use rustix::fs::Mode;
use synod_cli_support::{Failure, log};

/// Must be called outside a runtime.
pub fn prepare_process() -> Result<(), Failure> {
    // The files contain all keys and values, so only their owner may read them.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    log::use_queues()
}

//! The server: a node on its data directory, with HTTP in front of it.

mod connections;
pub mod dev;
mod directory;
mod member;
mod routes;
pub mod serve;

use rustix::fs::Mode;
use synod_cli_support::{Failure, log};

/// Must be called outside a runtime.
pub fn prepare_process() -> Result<(), Failure> {
    // The files contain all keys and values, so only their owner may read them.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    log::use_queues()
}

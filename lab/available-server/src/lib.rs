//! `synod available`: the server of the available store, and its commands. This crate only serves
//! the program `synod`, and offers no API.
//!
//! `synod_available` takes the decisions, and `synod_run` gives it sockets, a log and a clock. The
//! `server` adds a data directory and HTTP. The `trials` start the program as real processes, and
//! judge or measure them from outside.

mod access;
mod client;
mod hunt;
mod members;
mod protocol;
mod secret;
mod server;
mod transfer;
mod trials;

use synod_cli_support::{Exit, Failure};

/// The commands of the available store.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Run a local group for experiments
    Dev(server::dev::Arguments),
    /// Found a group
    Init(server::init::Arguments),
    /// Run one node of a group
    Serve(server::serve::Arguments),
    /// Show the members of a group, as one node sees them
    Status(members::StatusArguments),
    /// Make a member hand over its keys and leave
    Leave(members::LeaveArguments),
    /// Remove a member that will not return
    Remove(members::RemoveArguments),
    /// List the keys
    Keys(transfer::KeysArguments),
    /// Save all values, counters and sets in a file
    Export(transfer::ExportArguments),
    /// Restore values, counters and sets from an export
    Import(transfer::ImportArguments),
    /// Partition the database and this store, and show what each gives up
    Compare(trials::compare::Arguments),
    /// Search simulated runs with random faults for a broken promise
    Hunt(hunt::Arguments),
    /// Kill, pause and partition real nodes, and judge the store's promises
    Torture(trials::torture::Arguments),
    /// Measure puts beside the database, memory, and the keys that a join moves
    Bench(trials::bench::Arguments),
}

/// Runs a command to its end.
pub fn run(command: Command) -> Result<Exit, Failure> {
    /// A node has one thread for its machine, which more threads for HTTP could not keep busier.
    const THREADS_MAX: usize = 4;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads((cores / 2).clamp(1, THREADS_MAX)).thread_name("synod-http").enable_all();
    let runtime = runtime.build().map_err(|error| Failure::internal(format!("cannot start: {error}")))?;
    if matches!(command, Command::Dev(_) | Command::Init(_) | Command::Serve(_)) {
        server::prepare_process()?;
    }
    runtime.block_on(async {
        match command {
            Command::Dev(arguments) => server::dev::run(arguments).await,
            Command::Init(arguments) => server::init::run(arguments),
            Command::Serve(arguments) => server::serve::run(arguments).await,
            Command::Status(arguments) => members::status(arguments).await,
            Command::Leave(arguments) => members::leave(arguments).await,
            Command::Remove(arguments) => members::remove(arguments).await,
            Command::Keys(arguments) => transfer::keys(arguments).await,
            Command::Export(arguments) => transfer::export(arguments).await,
            Command::Import(arguments) => transfer::import(arguments).await,
            Command::Compare(arguments) => trials::until_signal(trials::compare::run(arguments)).await,
            Command::Hunt(arguments) => hunt::run(arguments),
            Command::Torture(arguments) => trials::until_signal(trials::torture::run(arguments)).await,
            Command::Bench(arguments) => trials::until_signal(trials::bench::run(arguments)).await,
        }
    })
}

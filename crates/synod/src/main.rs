//! The program `synod`.
//!
//! Each command has a module in [`commands`]. The others are shared: [`cli`] parses the command
//! line, [`client`] connects to a cluster, [`format`] prints answers, [`failure`] has the exit
//! codes, and [`serving`] runs members. Data goes to standard output; notes, prompts and errors go
//! to standard error.

mod cli;
mod client;
mod commands;
mod config;
mod failure;
mod format;
mod go_syntax;
mod serving;

use std::io::Write;
use std::process::ExitCode;

/// Servers allocate many small objects on one thread and free them on another, which is slow with
/// the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let command_line = match cli::parse(std::env::args_os(), |name| std::env::var_os(name)) {
        Ok(command_line) => command_line,
        Err(refusal) => return refusal.print().into(),
    };
    match commands::run(command_line) {
        Ok(exit) => exit.into(),
        Err(failure) => {
            if let Some(message) = failure.message {
                note(format_args!("Error: {message}"));
            }
            failure.exit.into()
        }
    }
}

/// Writes a line to standard error, whole, so that a reader never sees half of it. Errors are
/// ignored, since nobody can be told.
pub(crate) fn note(message: std::fmt::Arguments<'_>) {
    let message = message.to_string();
    if !serving::log::note(&message) {
        let _ = std::io::stderr().write_all(format!("{message}\n").as_bytes());
    }
}

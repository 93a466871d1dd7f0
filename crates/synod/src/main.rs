//! The program `synod`.
//!
//! Each command has a module in [`commands`]. The others are shared: [`command_line`] parses the
//! arguments, [`client`] connects to a cluster, [`format`] prints answers, [`failure`] has the exit
//! codes, and [`serving`] runs members. Data goes to standard output; notes, prompts and errors go
//! to standard error.

/// Formats a line and writes it to standard error with [`serving::log::note`].
macro_rules! note {
    ($($message:tt)*) => { $crate::serving::log::note(&format!($($message)*)) };
}

mod cli;
mod client;
mod command_line;
mod commands;
mod config;
mod failure;
mod format;
mod go_syntax;
mod key_range;
mod pages;
mod serving;

use std::process::ExitCode;

/// Servers allocate many small objects on one thread and free them on another, which is slow with
/// the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let command_line = match command_line::parse(std::env::args_os(), |name| std::env::var_os(name)) {
        Ok(command_line) => command_line,
        Err(refusal) => return refusal.print().into(),
    };
    let exit = commands::run(command_line).unwrap_or_else(|failure| {
        if let Some(message) = failure.message {
            note!("Error: {message}");
        }
        failure.exit
    });
    serving::log::flush();
    exit.into()
}

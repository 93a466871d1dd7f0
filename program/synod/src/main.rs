//! The program `synod`.
//!
//! [`command_line`] parses the arguments, and [`commands`] passes them to the crate that has the
//! command. Data goes to standard output; notes, prompts and errors go to standard error.

mod allocator;
mod command_line;
mod commands;

use std::process::ExitCode;

use synod_cli_support::{end_at_signal_as_init, log, note};

fn main() -> ExitCode {
    allocator::shorten_purge_delay();
    allocator::allow_huge_pages_elsewhere();
    let command_line = match command_line::parse(std::env::args_os(), |name| std::env::var_os(name)) {
        Ok(command_line) => command_line,
        Err(refusal) => return refusal.print().into(),
    };
    let result = end_at_signal_as_init().and_then(|()| commands::run(command_line));
    let exit = result.unwrap_or_else(|failure| {
        if let Some(message) = failure.message {
            note!("Error: {message}");
        }
        failure.exit
    });
    log::flush();
    exit.into()
}

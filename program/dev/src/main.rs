//! The program `synod-dev`: `synod dev` alone, for a first look.
//!
//! It lacks the client commands, backups, proxies, checkers and the laboratory, so it is built much
//! sooner than `synod`.

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser};
use rustix::fs::Mode;
use rustix::process::umask;
use synod_cli_support::{Exit, Failure, end_at_signal_as_init, log, note};

const EXAMPLES: &str = "\
Examples:
  synod-dev                              three members on ports 2379 to 2384,
                                         and web pages on port 2378
  synod-dev --nodes 1
  synod-dev --data ./data --listen 127.0.0.1:12379
";

/// Run a local cluster for experiments and development
#[derive(Parser)]
#[command(name = "synod-dev", version, before_help = EXAMPLES)]
struct CommandLine {
    #[command(flatten)]
    arguments: synod_dev::Arguments,
    /// A command of `synod`, with its arguments
    #[arg(hide = true, trailing_var_arg = true)]
    command: Vec<String>,
}

fn main() -> ExitCode {
    let exit = run(CommandLine::parse()).unwrap_or_else(|failure| {
        if let Some(message) = failure.message {
            note!("Error: {message}");
        }
        failure.exit
    });
    log::flush();
    exit.into()
}

fn run(command_line: CommandLine) -> Result<Exit, Failure> {
    if command_line.command == ["help"] {
        CommandLine::command().print_help()?;
        return Ok(Exit::Fine);
    }
    if let Some(command) = command_line.command.first() {
        return Err(Failure::usage(format!(
            "this program only runs a local cluster, and takes no command. The whole program has all \
             commands: cargo run --profile quick -- {command}"
        )));
    }
    end_at_signal_as_init()?;
    log::use_queues()?;
    // The members' files contain all keys and values.
    umask(Mode::RWXG | Mode::RWXO);
    synod_dev::run(command_line.arguments, |site| site)
}

//! `synod lab merge`: joins the reports of shares into what one machine would have printed.

use std::path::PathBuf;

use synod_cli_support::{Exit, Failure};

use super::{grade, hunt, share};

const EXAMPLES: &str = "\
Example:
  synod lab hunt raft --runs 10000 --shares 2 --share 0 > 0.json
  synod lab hunt raft --runs 10000 --shares 2 --share 1 > 1.json
  synod lab merge 0.json 1.json

The exit code is that of the whole command.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The outputs of `hunt` or `grade` with --shares; a file may be a log with several of them
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Print the command's JSON
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let (command, given, results) = share::read(&arguments.files)?;
    let damaged = |error| Failure::usage(format!("the reports are damaged: {error}"));
    match command.as_str() {
        "hunt" => {
            let parts = serde_json::from_value(results.into()).map_err(damaged)?;
            hunt::merge(serde_json::from_value(given).map_err(damaged)?, parts, arguments.json)
        }
        _ => grade::merge(&given, serde_json::from_value(results.into()).map_err(damaged)?, arguments.json),
    }
}

//! `synod node`: runs one node of a mechanism on real sockets and a real disk.

use std::io::Write;

use synod_cli_support::{Exit, Failure, Signals};
use synod_lab::{catalogue, standalone};
use synod_live::{NodeError, NodeOptions};

const EXAMPLES: &str = "\
Examples:
  synod node raft --id n1 &               start a group of three on this machine
  synod node raft --id n2 &
  synod node raft --id n3 &
  synod node raft --id n1 --send 'propose blue'
  synod node raft --examples              show its commands and options
  synod node swim --id n2 --secret-file group.key \\
      --peers n1=10.0.0.1:7101,n2=10.0.0.2:7101

A node takes commands from its standard input and from --send. It also takes
`state`, `counters` and `help`. Events and replies go to standard output.
";

/// The arguments of `synod node`.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct NodeArguments {
    /// The mechanism; `synod lab list` lists them
    #[arg(value_name = "MECHANISM")]
    name: String,
    /// Show an example of each command and option of the mechanism
    #[arg(long)]
    examples: bool,
    #[command(flatten)]
    options: NodeOptions,
}

/// Runs the node until it gets a signal, or gives a command to one that runs.
pub fn run_node(arguments: &NodeArguments) -> Result<Exit, Failure> {
    let entry = catalogue::entry(&arguments.name).map_err(Failure::usage)?;
    let mechanism = standalone::of(entry)
        .ok_or_else(|| Failure::usage("a node of the database is a member; start one with `synod serve`"))?;
    if arguments.examples {
        let commands =
            mechanism.commands.iter().chain(&["state", "counters"]).map(|line| format!("--send '{line}'\n"));
        let options = mechanism.options.iter().map(|option| format!("--set {option}\n"));
        std::io::stdout().write_all(commands.chain(options).collect::<String>().as_bytes())?;
        return Ok(Exit::Fine);
    }
    if arguments.options.runs_node() {
        Signals::take_over();
    }
    arguments.options.run(&mechanism).map(|()| Exit::Fine).map_err(|error| match error {
        NodeError::Usage(problem) => Failure::usage(problem),
        error => Failure::refused(error.to_string()),
    })
}

//! `synod txn`: runs a transaction from a script on standard input.
//!
//! A script has three sections, each ended by an empty line: comparisons, requests if all of them
//! hold, and requests if one does not.
//!
//! ```text
//! mod("key1") > "0"
//!
//! put key1 "overwrote-key1"
//!
//! put key1 "created-key1"
//! put key2 "some extra key"
//!
//! ```
//!
//! An incomplete script is an error, since its missing part might matter.

mod compare;
mod script;
pub mod words;

use std::io::IsTerminal as _;

use synod_cli_support::{Exit, Failure, note};
use synod_client::call;

use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod txn -i
  synod txn <<'END'
  version(\"greeting\") = \"0\"

  put greeting hello

  get greeting

  END

The script on standard input has three sections, and an empty line ends each:
the comparisons, the requests to run if all comparisons are true, and the
requests to run otherwise.

A comparison has the form TARGET(\"key\") OPERATOR \"value\". The target is
version, create, mod, value or lease. The operator is =, !=, > or <.
The value of create and mod is a revision or a time.
A request is a get, put or del command with its usual arguments.
";

/// How the script is read.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Print a prompt before each section
    #[arg(short, long)]
    interactive: bool,
}

/// Reads the script from standard input, sends it as one request, and prints the answer.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let printer = context.printer_without_table()?;
    let client = context.client()?;
    let is_typed = std::io::stdin().is_terminal();
    let prompt = |section: &str| {
        if arguments.interactive {
            // If the reader is gone, printing the answer reports it.
            let _ = context.printer().line(format_args!("{section}"));
        } else if is_typed {
            note!("{section}");
        }
    };
    // A time in the script is turned into a revision by asking the cluster.
    let at = |moment, is_first| super::get::look_up(&client, moment, is_first);
    let request = script::read(std::io::stdin().lock(), prompt, &at).map_err(Failure::usage)?;
    // `Forbidden`: if the answer is lost, a second attempt could take effect twice.
    let answer = block_on(call!(client, Forbidden, kv.txn(request)))?;
    printer.finish(&answer)
}

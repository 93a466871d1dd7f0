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

use super::{Context, block_on};
use crate::client::{self, Repeat};
use crate::failure::{Exit, Failure};
use crate::note;

const EXAMPLES: &str = "\
Examples:
  synod txn -i
  synod txn <<'END'
  version(\"greeting\") = \"0\"

  put greeting hello

  get greeting

  END

Three sections, each ended by an empty line: comparisons, requests if all
hold, requests if not. A comparison is TARGET(\"key\") OPERATOR \"value\" with
version, create, mod, value or lease, and =, !=, > or <. A request is get, put
or del with the arguments of that command.
";

#[derive(Debug, clap::Args)]
#[command(help_template = crate::cli::TEMPLATE, before_help = EXAMPLES)]
pub struct Arguments {
    /// Ask for each section
    #[arg(short, long)]
    interactive: bool,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let mut printer = context.printer();
    printer.require_no_table()?;
    let client = context.client()?;
    let is_typed = std::io::stdin().is_terminal();
    let prompt = |section: &str| {
        if arguments.interactive {
            // If the reader is gone, printing the answer reports it.
            let _ = context.printer().line(format_args!("{section}"));
        } else if is_typed {
            note(format_args!("{section}"));
        }
    };
    let request = script::read(std::io::stdin().lock(), prompt).map_err(Failure::usage)?.into_request();
    let send = async |channel| client::kv(channel).txn(request.clone()).await;
    printer.print(&block_on(client.call(Repeat::Forbidden, send))?)?;
    Ok(Exit::Fine)
}

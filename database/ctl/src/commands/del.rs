//! `synod del`: deletes a key, a range or a prefix, and prints the number of deleted keys.

use synod_api::etcdserverpb::DeleteRangeRequest;
use synod_cli_support::{Exit, Failure};
use synod_client::call;

use super::{Context, block_on};
use crate::key_range::RangeArguments;

const EXAMPLES: &str = "\
Examples:
  synod del greeting
  synod del a f                          keys from a up to, but excluding, f
  synod del --prefix app/ --prev-kv      also print the deleted keys
  synod del --escaped 'a\\x00' 'f\\x00'    a range as a report of damage names it
";

/// The arguments, also of a request in a transaction's script.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    keys: RangeArguments,
    /// Print the deleted keys and their values
    #[arg(long)]
    prev_kv: bool,
    /// Has no effect; it is accepted for compatibility with etcdctl
    #[arg(long = "range", hide_short_help = true)]
    _range: bool,
}

/// Deletes the keys in one request, and prints the answer.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let request = arguments.request()?;
    let printer = context.printer_without_table()?;
    let client = context.client()?;
    // `Forbidden`: if the answer is lost, a second attempt could delete newer keys.
    let answer = block_on(call!(client, Forbidden, kv.delete_range(request)))?;
    printer.finish(&answer)
}

impl Arguments {
    /// The request for these arguments.
    pub fn request(&self) -> Result<DeleteRangeRequest, Failure> {
        let range = self.keys.range()?;
        Ok(DeleteRangeRequest { key: range.start, range_end: range.end, prev_kv: self.prev_kv })
    }
}

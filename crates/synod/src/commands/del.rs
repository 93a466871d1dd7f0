//! `synod del`: deletes a key, a range or a prefix, and prints the number of deleted keys.

use synod_server::proto::etcdserverpb::DeleteRangeRequest;

use super::key_range::RangeArguments;
use super::{Context, block_on};
use crate::client::{self, Repeat};
use crate::failure::{Exit, Failure};

const EXAMPLES: &str = "\
Examples:
  synod del greeting
  synod del a f                          keys from a to before f
  synod del --prefix app/ --prev-kv      and show what was deleted
";

/// The arguments, also of a request in a transaction's script.
#[derive(Debug, clap::Args)]
#[command(help_template = crate::cli::TEMPLATE, before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    keys: RangeArguments,
    /// Show what is deleted
    #[arg(long)]
    prev_kv: bool,
    /// Confirm that a range is meant, as etcdctl asks for; it changes nothing
    #[arg(long = "range", hide_short_help = true)]
    _range: bool,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let request = arguments.request()?;
    let mut printer = context.printer();
    printer.require_no_table()?;
    let client = context.client()?;
    let send = async |channel| client::kv(channel).delete_range(request.clone()).await;
    printer.print(&block_on(client.call(Repeat::Forbidden, send))?)?;
    Ok(Exit::Fine)
}

impl Arguments {
    /// The request for these arguments.
    pub fn request(&self) -> Result<DeleteRangeRequest, Failure> {
        let range = self.keys.range()?;
        Ok(DeleteRangeRequest { key: range.start, range_end: range.end, prev_kv: self.prev_kv })
    }
}

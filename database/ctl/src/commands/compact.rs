//! `synod compact`: deletes the history before a revision.

use std::time::Instant;

use synod_api::etcdserverpb::CompactionRequest;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::moment::Moment;
use synod_client::{self as client, Repeat};

use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod compact 1000
  synod compact '1 hour ago'
  synod compact 1000 --physical          wait until the old data is removed
";

/// The revision, and whether to wait until the history before it is gone.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The oldest revision to keep, or a time
    revision: Moment,
    /// Wait until the old versions are removed from the store
    #[arg(long)]
    physical: bool,
}

/// Compacts the history. The request is not repeated if its answer is lost. A physical compaction
/// has no timeout by default.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let client = context.client()?;
    // For a time, the cluster is asked for the newest revision at that time.
    let revision = block_on(arguments.revision.revision(&client))?;
    let request = CompactionRequest { revision, physical: arguments.physical };
    let send = async |channel| client::kv(channel).compact(request).await;
    if arguments.physical {
        let began = Instant::now();
        let how_far = || format!("Compacting: {:.0?}", began.elapsed());
        block_on(show_while(how_far, client.call_patiently(Repeat::Forbidden, send)))?;
    } else {
        block_on(client.call(Repeat::Forbidden, send))?;
    }
    context.printer().line(format_args!("compacted revision {revision}"))?;
    Ok(Exit::Fine)
}

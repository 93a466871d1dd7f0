//! `synod history`: the changes of some keys, with their revisions and times.

mod backup;
mod cluster;
mod report;
mod times;
mod watch;

use synod_cli_support::{Exit, Failure};
use synod_client::moment::Moment;
use synod_ctl::{Context, RangeArguments, block_on};

use self::report::{Period, Report};
use crate::past::cluster::Past;
use crate::past::listing::Listing;
use crate::past::{self, Source};

const EXAMPLES: &str = "\
Examples:
  synod history /app/config
  synod history --prefix /app/ --from '5 min ago' --keys-only
  synod history /app/config --from 10:41 --to 10:42 --from-backup /backup/synod

Times are in UTC unless they have an offset. The oldest change comes first.
The exit code is 2 if the backup lacks some of the revisions.
";

/// The keys, and the period.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    keys: RangeArguments,
    /// The first revision to show, or a time [default: the oldest that is kept]
    #[arg(long, value_name = "MOMENT")]
    from: Option<Moment>,
    /// The last revision to show, or a time [default: now, or the last moment of the backup]
    #[arg(long, value_name = "MOMENT")]
    to: Option<Moment>,
    /// Show no values
    #[arg(long)]
    keys_only: bool,
    /// The most changes to show. 0 means all
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    limit: usize,
    #[command(flatten)]
    source: Source,
}

/// Lists the changes.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let listing = Listing::new(context.wants_json()?, arguments.limit);
    let range = past::selected(&arguments.keys)?;
    past::check_moments([arguments.from, arguments.to], "--from and --to")?;
    let period = Period { from: arguments.from, to: arguments.to };
    let report = Report::new(listing, !arguments.keys_only);
    match arguments.source.backup()? {
        Some(target) => backup::list(target, &arguments.source.selection, &range, period, report),
        None => block_on(cluster::list(Past { client: &context.client()?, range: &range }, period, report)),
    }
}

//! `synod salvage`: saves what is sound in the data directory of a stopped member.

use std::io::Write as _;
use std::path::PathBuf;

use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure};
use synod_server::engine::{salvage_offline, salvage_whole_log};

const EXAMPLES: &str = "\
Examples:
  synod salvage /var/lib/synod
  synod salvage /var/lib/synod --output /mnt/other/rest.db

It writes a snapshot, and lists what that lacks. It writes nothing in the data
directory, which may be read-only, and goes on past files that cannot be read.
A member of a cluster needs none of this while the others have its data.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The data directory of the stopped member
    #[arg(value_name = "DIR")]
    data_dir: PathBuf,
    /// The snapshot to write. Its disk needs room for twice the store
    #[arg(long, value_name = "FILE", default_value = "salvaged.db")]
    output: PathBuf,
    /// Also apply the last entries of a cluster's log, which may never have been committed
    #[arg(long)]
    whole_log: bool,
}

pub fn run(Arguments { data_dir, output, whole_log }: &Arguments) -> Result<Exit, Failure> {
    let (from, to) = (data_dir.display(), output.display());
    let salvage = if *whole_log { salvage_whole_log } else { salvage_offline };
    let report = show_time(&format!("Reading {from}"), || salvage(data_dir, output));
    let report = report.map_err(|error| Failure::refused(format!("cannot salvage {from}: {error}")))?;
    let mut lines = vec![format!("Saved {} keys at revision {} to {to}", report.keys, report.revision)];
    lines.extend(report.left_out.iter().map(|part| format!("Left out: {part}")));
    lines.extend(report.left_out.is_empty().then(|| "Nothing was left out".to_owned()));
    lines.push(format!("To make a member of it: synod snapshot restore {to} --data-dir NEW_DIR"));
    let printed = writeln!(std::io::stdout(), "{}", lines.join("\n"));
    printed.map_err(|error| Failure::refused(format!("{to} is saved, but its report is lost: {error}")))?;
    Ok(Exit::Fine)
}

//! `synod backup`: its subcommands and their dispatch. The two small ones, `list` and `snapshot`,
//! are implemented here.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure, log};
use synod_client::moment::exact_time;
use synod_ctl::cli::example;
use synod_ctl::{Context, block_on};

use crate::archive::Archive;
use crate::catalogue::{Chain, File, Line, Note};
use crate::output::print;
use crate::overview::{bytes_of, describe};
use crate::restore::selection::{Selection, newest};
use crate::{removal, status, verify, writer};

const RUN_EXAMPLES: &str = "\
Examples:
  synod backup run /backup/synod
  synod backup run s3://backups/prod --keep 30d --encrypt-to age1...

For S3, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION, or use
the machine's role. AWS_ENDPOINT_URL names a server other than Amazon's,
and AWS_CA_BUNDLE its certificate authority.
";
const VERIFY_EXAMPLES: &str = "\
Examples:
  synod backup verify /backup/synod
  synod backup verify s3://backups/prod --newest --identity key.txt

The exit code is 1 for a problem, and 2 if no hash could be compared.
";

/// The commands for continuous backups.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Store snapshots and every later revision, until you stop it
    #[command(before_help = RUN_EXAMPLES)]
    Run(writer::Arguments),
    /// Show the moments that can be restored
    #[command(before_help = example("backup list s3://backups/prod"))]
    List {
        /// A directory, or s3://BUCKET/PREFIX
        target: PathBuf,
    },
    /// Restore a backup without a cluster, and compare it with the cluster's hashes
    #[command(before_help = VERIFY_EXAMPLES)]
    Verify(verify::Arguments),
    /// Ask the writer for a new snapshot
    #[command(before_help = example("backup snapshot s3://backups/prod"))]
    Snapshot {
        /// A directory, or s3://BUCKET/PREFIX
        target: PathBuf,
    },
    /// Delete a line of history that has ended
    #[command(before_help = example("backup remove s3://backups/prod --line 1"))]
    Remove(removal::Arguments),
    /// Show the backups that a cluster knows, and the state of their writers
    #[command(before_help = example("backup status"))]
    Status,
    /// Tell a cluster that a backup has ended for good. Its files stay
    #[command(before_help = example("backup forget s3://backups/prod"))]
    Forget {
        /// The target, as `synod backup status` shows it
        target: String,
    },
}

/// Runs a command.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let is_json = context.wants_json()?;
    match command {
        Command::Run(arguments) => {
            let client = context.client()?;
            if is_json {
                log::use_json();
            }
            if !context.global.debug {
                log::start_for("synod_backup");
            }
            block_on(writer::run(&client, arguments))
        }
        Command::List { target } => list(target, is_json),
        Command::Verify(arguments) => verify::run(arguments, is_json),
        Command::Snapshot { target } => ask_for_snapshot(target, is_json),
        Command::Remove(arguments) => removal::run(arguments, is_json),
        Command::Status => block_on(status::run(&context.client()?, None, is_json)),
        Command::Forget { target } => block_on(status::run(&context.client()?, Some(target), is_json)),
    }
}

fn list(target: &Path, is_json: bool) -> Result<Exit, Failure> {
    let lines = Archive::open(target, &[])?.lines()?;
    let text = if is_json {
        format!("{}\n", json!({ "lines": Vec::from_iter(lines.iter().map(line_json)) }))
    } else {
        lines.iter().map(describe).collect()
    };
    print(&text)?;
    Ok(Exit::Fine)
}

/// Leaves a request for a new snapshot in each line that may still have a writer. The writer finds
/// it in its next listing of the target.
fn ask_for_snapshot(target: &Path, is_json: bool) -> Result<Exit, Failure> {
    let archive = Archive::open(target, &[])?;
    let lines = Selection::default().among(archive.lines()?)?;
    let mut numbers = Vec::new();
    for line in newest(&lines) {
        let snapshot = line.snapshots.last().expect("a selected line has a snapshot");
        let path = line.note_path(Note::Renew, snapshot.to, snapshot.millis);
        archive.runtime.block_on(archive.target.put(&path, Vec::new()))?;
        numbers.push(line.number);
    }
    if is_json {
        print(&format!("{}\n", json!({ "lines": numbers })))?;
    } else {
        print("A running writer begins a snapshot within a minute. `synod backup list` will show it.\n")?;
    }
    Ok(Exit::Fine)
}

fn line_json(line: &Line) -> Value {
    let range = |(first, chain): (&File, Chain<'_>)| {
        json!({
            "first_revision": first.to.revision,
            "first_time": exact_time(first.millis),
            "last_revision": chain.end.revision,
            "last_time": exact_time(chain.millis),
            "gap": chain.gap(),
        })
    };
    json!({
        "line": line.number,
        "snapshots": line.snapshots.len(),
        "incomplete_snapshots": line.snapshots.iter().filter_map(|snapshot| line.lacks_of(snapshot)).count(),
        "damaged_snapshots": line.snapshots.iter().filter(|snapshot| line.is_damaged(snapshot)).count(),
        "keep_seconds": line.settings().map(|settings| settings.keep_millis / 1_000),
        "snapshot_bytes": bytes_of(&line.snapshots),
        "change_bytes": bytes_of(&line.pieces),
        "verified": line.verified.last().copied().map(exact_time),
        "ranges": Vec::from_iter(line.ranges().into_iter().map(range)),
    })
}

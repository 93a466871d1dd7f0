//! `synod snapshot`: saves a member's store to a file, describes such a file, and restores it as a
//! new cluster.

mod restore;

use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure, note};
use synod_ctl::Context;
use synod_ctl::cli::example;
use synod_ctl::snapshot::{SaveArguments, SnapshotStatus, print_status, save};
use synod_server::engine::{SnapshotSummary, snapshot_summary};

use super::file_lock::LockTimeout;

const SAVE_EXAMPLES: &str = "\
Examples:
  synod snapshot save /backup/monday
  synod snapshot save --endpoints 10.0.0.2:2379 /backup/monday
  synod snapshot save --format etcd /backup/monday.db
";

const RESTORE_EXAMPLES: &str = "\
Examples:
  Restore a cluster with one member:
      synod snapshot restore /backup/monday --data-dir /var/lib/synod
      synod serve --data-dir /var/lib/synod

  Restore for Kubernetes, whose controllers have seen newer revisions:
      synod snapshot restore /backup/monday --data-dir /var/lib/etcd \\
        --bump-revision 1000000000 --mark-compacted

  Restore a moment of a continuous backup:
      synod snapshot restore s3://backups/prod --to '2027-01-10 10:41' \\
        --data-dir /var/lib/synod

  Restore one of six members, so that three of them hold each key:
      synod snapshot restore /backup/monday --copies 3 --name n1 \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster \"$SIX_MEMBERS\"

  Restore the first of three members; use the same file for the other two:
      synod snapshot restore /backup/monday --name n1 \\
        --data-dir /var/lib/synod \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster-token after-monday \\
        --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,\\
n3=http://10.0.0.3:2380
";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Save the data of a running member to a file
    #[command(before_help = SAVE_EXAMPLES)]
    Save(SaveArguments),
    /// Show the hash, revision, number of keys and size of a snapshot
    #[command(before_help = example("snapshot status /backup/monday -w table"))]
    Status(StatusArguments),
    /// Create the data directory of one member of a new cluster from a snapshot
    ///
    /// The new cluster has the keys, revisions and leases of the snapshot. Restore every member
    /// from the same file, with the flags that you will start it with. The new cluster gets a new
    /// ID, so members of the old cluster cannot join it.
    ///
    /// The file may also be a snapshot of etcd, or the data directory of a stopped etcd.
    #[command(before_help = RESTORE_EXAMPLES)]
    Restore(Box<restore::Arguments>),
}

#[derive(Debug, clap::Args)]
pub struct StatusArguments {
    /// The file that `synod snapshot save` or `etcdctl snapshot save` wrote
    file: PathBuf,
    #[command(flatten)]
    lock: LockTimeout,
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    match command {
        Command::Save(arguments) => save(context, arguments),
        Command::Status(arguments) => status(context, arguments),
        Command::Restore(arguments) => restore::run(arguments, context.is_etcds_tool()),
    }
}

fn status(context: &Context, arguments: &StatusArguments) -> Result<Exit, Failure> {
    let path = database_file(&arguments.file);
    arguments.lock.wait(&path)?;
    let SnapshotSummary { status: read, keys, version, oversized, .. } =
        snapshot_summary(&path).map_err(|error| Failure::usage(error.to_string()))?;
    let keys = keys.unwrap_or(read.entries);
    let status =
        SnapshotStatus { hash: read.hash, revision: read.revision, keys, bytes: read.bytes, version };
    print_status(context, &status)?;
    oversized.inspect(|text| note!("This file cannot be restored: {text}"));
    Ok(Exit::Fine)
}

/// The file itself, or the database file of a data directory.
pub fn database_file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join("member/snap/db") } else { path.to_owned() }
}

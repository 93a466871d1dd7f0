//! `synod hashkv`: the hash of the keys in a snapshot, to compare with `endpoint hashkv`.

use std::error::Error;
use std::path::{Path, PathBuf};

use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure};
use synod_ctl::Context;
use synod_ctl::snapshot::{FileHash, print_hash};
use synod_server::engine::{Rehearsal, hash_file};

use super::file_lock::LockTimeout;
use super::snapshot::database_file;

const EXAMPLES: &str = "\
Examples:
  synod hashkv /backup/monday
  synod hashkv /backup/monday --rev 100 -w json
  synod hashkv /backup/monday --etcd
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// A snapshot in either format, or the database file of a stopped etcd. It is unpacked in
    /// TMPDIR
    file: PathBuf,
    /// The revision to hash. 0 means the newest
    #[arg(long, default_value_t = 0, value_name = "REVISION", hide_default_value = true)]
    rev: i64,
    /// Show the hash that etcd has for the same data, instead of Synod's own
    #[arg(long)]
    etcd: bool,
    #[command(flatten)]
    lock: LockTimeout,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let path = database_file(&arguments.file);
    arguments.lock.wait(&path)?;
    let found = show_time(&format!("Hashing {}", path.display()), || hash(&path, arguments));
    let found = found.map_err(|error| Failure::usage(error.to_string()))?;
    let compacted = if found.compacted == 0 { -1 } else { found.compacted };
    print_hash(context, &FileHash { compacted, ..found })?;
    Ok(Exit::Fine)
}

fn hash(path: &Path, &Arguments { rev, etcd, .. }: &Arguments) -> Result<FileHash, Box<dyn Error>> {
    if !etcd {
        let found = hash_file(path, rev)?;
        return Ok(FileHash { hash: found.hash, revision: found.hash_revision, compacted: found.compacted });
    }
    let copy = Rehearsal::of(path, &std::env::temp_dir())?;
    let revision = if rev > 0 { rev } else { copy.revision() };
    Ok(FileHash { hash: copy.etcd_hash(revision)?, revision, compacted: copy.compacted() })
}

//! `synod hashkv`: the hash of the keys in a snapshot, to compare with `endpoint hashkv`.

use std::error::Error;
use std::path::{Path, PathBuf};

use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure};
use synod_client::moment::{Moment, format_time, now_millis};
use synod_ctl::Context;
use synod_ctl::snapshot::{FileHash, print_hash};
use synod_database::query::fold_hash;
use synod_database::times;
use synod_server::engine::Rehearsal;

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
    /// The revision to hash, or a time. 0 means the newest
    #[arg(long, default_value = "0", value_name = "REVISION", hide_default_value = true)]
    rev: Moment,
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
    let (copy, file) = (Rehearsal::of(path, &std::env::temp_dir())?, path.display());
    let revision = match rev {
        Moment::Revision(..=0) => copy.revision(),
        Moment::Revision(revision) => revision,
        Moment::Time(millis) => revision_at(&copy, millis)?,
    };
    let hash = if etcd {
        copy.etcd_hash(revision)?
    } else {
        fold_hash(copy.view().hash_kv(revision).map_err(|error| format!("{file}: {error}"))?.hash)
    };
    Ok(FileHash { hash, revision, compacted: copy.compacted() })
}

fn revision_at(copy: &Rehearsal, millis: u64) -> Result<i64, Box<dyn Error>> {
    if let Some(setback) = times::doubt(&copy.view(), millis, now_millis())? {
        return Err(setback.to_string().into());
    }
    let (early, later) = times::split(&copy.view(), |mark| mark.millis <= millis, 1)?;
    match (early, later.first()) {
        (Some(mark), _) => Ok(mark.revision),
        (None, Some(first)) => {
            let [asked, first] = [millis, first.millis].map(format_time);
            Err(format!("{asked} is too early: the file has the times since {first}").into())
        }
        (None, None) => Err("the file has no times: give a revision".into()),
    }
}

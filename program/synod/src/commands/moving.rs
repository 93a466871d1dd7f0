//! `synod move`: the steps of a move from a running etcd, and of a switch to a standby.

use std::path::{Path, PathBuf};
use std::time::Instant;

use synod_backup::scratch;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure, size};
use synod_ctl::move_check::{Download, Report, Verdict, examine};
use synod_ctl::snapshot::FileHash;
use synod_ctl::{Context, block_on, moving};
use synod_server::engine::{Rehearsal, RestoreError, space_of};

const CHECK_EXAMPLES: &str = "\
Examples:
  synod move check --endpoints 10.0.0.1:2379
  synod move check --endpoints 10.0.0.1:2379 --user root --directory /var/lib

It changes nothing in etcd. One member hashes its keys and sends a snapshot.
Give all endpoints, so that this is a follower.
The exit code is 1 for an obstacle, and 2 if something could not be checked.
";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Rehearse the import of a running etcd, and list every obstacle
    #[command(before_help = CHECK_EXAMPLES)]
    Check {
        /// Where to rehearse, best on the disk that Synod will use. Nothing stays there
        #[arg(long, value_name = "DIR", default_value = ".")]
        directory: PathBuf,
        /// Do not ask etcd for its hash, which makes the writes at that member wait
        #[arg(long)]
        skip_hash: bool,
    },
    #[command(flatten)]
    Follow(moving::Command),
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let (directory, skip_hash) = match command {
        Command::Check { directory, skip_hash } => (directory, skip_hash),
        Command::Follow(command) => return block_on(moving::run(context, command)),
    };
    context.require_simple_format()?;
    // A prompt for a password must come before signals are caught.
    context.client_options()?;
    let unusable = |error| {
        let path = directory.display();
        Failure::usage(format!("{path}: {error}; expected a writable directory in --directory"))
    };
    let free_bytes = space_of(directory).map_err(unusable)?.free_bytes;
    let scratch = scratch::create(directory, "synod-move-check-")?;
    let report = block_on(check(context, scratch.path().to_owned(), free_bytes, *skip_hash));
    scratch::remove(scratch.path());
    report?.print(context)
}

async fn check(
    context: &Context,
    scratch: PathBuf,
    free_bytes: u64,
    skips_hash: bool,
) -> Result<Report, Failure> {
    let (snapshot, mut report) = (scratch.join("etcd.db"), Report::default());
    let Some(download) = examine(context, (&snapshot, free_bytes), skips_hash, &mut report).await? else {
        report.add(Verdict::Unknown, "import", "keys and users cannot be checked without a snapshot");
        return Ok(report);
    };
    let began = Instant::now();
    let work = tokio::task::spawn_blocking(move || {
        rehearse(&snapshot, &scratch, download, &mut report);
        report
    });
    let line = || format!("Rehearsing the import, {} s", began.elapsed().as_secs());
    show_while(line, work).await.map_err(|error| Failure::internal(error.to_string()))
}

fn rehearse(snapshot: &Path, scratch: &Path, download: Download, report: &mut Report) {
    // The name of the temporary file says nothing to the user.
    let reason = |error| match error {
        RestoreError::File { source, .. } => source.to_string(),
        RestoreError::NoCopy { found, .. } => format!("the snapshot: {found}"),
        error => error.to_string(),
    };
    match Rehearsal::check_users(snapshot) {
        Ok(()) => report.add(Verdict::Passed, "users", "all users, roles and leases can be imported"),
        Err(error) => report.add(Verdict::Obstacle, "users", reason(error)),
    }
    let began = Instant::now();
    let imported = Rehearsal::of(snapshot, scratch).and_then(|mut copy| Ok((copy.quota_bytes()?, copy)));
    let (counted, copy) = match imported {
        Ok(imported) => imported,
        Err(error) => return report.add(Verdict::Obstacle, "import", reason(error)),
    };
    let (seconds, bytes) = (began.elapsed().as_secs_f64(), size(copy.bytes_on_disk() as i64));
    let text = format!("the keys up to revision {} took {seconds:.1} s and {bytes}", copy.revision());
    report.add(
        Verdict::Passed,
        "import",
        format!("{text}\nThey count as {} towards the quota", size(counted as i64)),
    );
    let compared = download.hash.and_then(|theirs| compare(&copy, &theirs));
    let (verdict, text) = compared.unwrap_or_else(|reason| (Verdict::Unknown, reason));
    report.add(verdict, "hash", text);
}

fn compare(copy: &Rehearsal, theirs: &FileHash) -> Result<(Verdict, String), String> {
    let FileHash { hash, revision, compacted } = *theirs;
    if compacted != copy.compacted() {
        return Err("etcd has compacted between its hash and its snapshot\nCheck again".to_owned());
    }
    let own = copy.etcd_hash(revision).map_err(|error| error.to_string())?;
    if own == hash {
        return Ok((Verdict::Passed, format!("the copy has etcd's hash at revision {revision}: {hash}")));
    }
    let cure =
        "Compare etcd's members with `etcdctl endpoint hashkv --cluster`, and check again after a compaction";
    Ok((Verdict::Obstacle, format!("etcd has {hash} at revision {revision}, and the copy has {own}\n{cure}")))
}

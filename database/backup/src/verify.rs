//! `synod backup verify`: restores each snapshot and its changes, and compares the cluster's
//! hashes.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use serde_json::json;
use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::{Moment, now_millis};
use synod_client::words::counted;
use synod_database::Repetition;
use synod_database::query::fold_hash;
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::Revision;

use crate::archive::Archive;
use crate::catalogue::{File, Hash, Line};
use crate::output::print;
use crate::restore::{Course, Selection, repeat, unpack};

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    target: PathBuf,
    /// Verify only the newest snapshot, and the changes after it
    #[arg(long)]
    newest: bool,
    /// Where to unpack. It needs room for one snapshot and its store, and nothing stays there
    #[arg(long, value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// What was found from one snapshot up to the next.
#[derive(Default)]
struct Finding {
    /// The last revision that was restored.
    reached: Option<Revision>,
    /// The revisions at which the hash was the cluster's.
    equal: Vec<Revision>,
    problems: Vec<String>,
}

pub fn run(arguments: &Arguments, is_json: bool) -> Result<Exit, Failure> {
    let archive = Archive::open(&arguments.target, &arguments.selection.identity)?;
    let lines = arguments.selection.among(archive.lines()?)?;
    let skipped = |count: usize| if arguments.newest { count - 1 } else { 0 };
    let (mut parts, mut hashes, mut problems) = (Vec::new(), 0, 0);
    for line in lines.iter().skip(skipped(lines.len())) {
        let before = (hashes, problems);
        for (rank, snapshot) in line.snapshots.iter().enumerate().skip(skipped(line.snapshots.len())) {
            let mut finding = Finding::default();
            match verify(
                &archive,
                line,
                (snapshot, line.snapshots.get(rank + 1)),
                &arguments.directory,
                &mut finding,
            ) {
                Err(failure) if failure.exit == Exit::Bad => finding.problems.extend(failure.message),
                result => result?,
            }
            if !is_json {
                print(&finding.describe(line, snapshot))?;
            }
            (hashes, problems) = (hashes + finding.equal.len(), problems + finding.problems.len());
            parts.push(json!({
                "line": line.number,
                "snapshot": snapshot.path,
                "first_revision": snapshot.to.revision,
                "last_revision": finding.reached,
                "equal_hashes": finding.equal,
                "problems": finding.problems,
            }));
        }
        if hashes > before.0 && problems == before.1 {
            let noted =
                archive.runtime.block_on(archive.target.put(&line.verified_path(now_millis()), Vec::new()));
            noted.unwrap_or_else(|_| {
                note!("Note: the target is not writable, so it does not show this verification.")
            });
        }
    }
    let (exit, verdict) = match (problems, hashes) {
        (0, 0) => (
            Exit::Partial,
            "The files can be restored, but there is no hash of the cluster to compare.".into(),
        ),
        (0, _) => (Exit::Fine, "The backup can be restored, and gives the cluster's hashes.".into()),
        _ => (Exit::Bad, format!("The backup has {}.", counted(problems, "problem"))),
    };
    print(&format!(
        "{}\n",
        if is_json { json!({ "verdict": verdict, "parts": parts }).to_string() } else { verdict }
    ))?;
    Ok(exit)
}

fn verify(
    archive: &Archive,
    line: &Line,
    (snapshot, next): (&File, Option<&File>),
    directory: &Path,
    finding: &mut Finding,
) -> Result<(), Failure> {
    let chain = line.chain(snapshot.to, 0);
    if next.is_none_or(|next| chain.end.revision < next.to.revision) {
        let lost =
            |next: &File| format!("revisions after {} are missing before {}", chain.end.revision, next.path);
        finding.problems.extend(chain.gap().or(next.map(lost)));
    }
    if let Some(list) = line.lacks_of(snapshot) {
        let lacks = archive.lacks(list).join(", ");
        finding.problems.push(format!("{} is from a damaged member, and lacks {lacks}", snapshot.path));
    }
    let until = next.map_or(Revision::MAX, |next| next.to.revision).min(chain.end.revision);
    let what = format!("Unpacking revision {}", snapshot.to.revision);
    let (_scratch, mut founding) = show_time(&what, || unpack(archive, snapshot, directory))?;
    let is_within = |hash: &&Hash| (snapshot.to.revision..=until).contains(&hash.revision);
    let mut hashes = VecDeque::from_iter(line.hashes.iter().filter(is_within));
    let visit = &mut |store: &mut Repetition<'_, FjallKv>| {
        let (revision, _) = store.position();
        while let Some(expected) = hashes.pop_front_if(|hash| hash.revision <= revision) {
            let failed = |error| Failure::internal(format!("cannot hash the restored keys: {error}"));
            store.compact(expected.compacted).map_err(failed)?;
            // The snapshot may be compacted further than the member was that has made the hash.
            if store.view().compacted() == expected.compacted {
                let found = store.view().hash_kv(expected.revision).map_err(failed)?.hash;
                match fold_hash(found) {
                    found if found == expected.hash => finding.equal.push(expected.revision),
                    found => finding.problems.push(format!(
                        "revision {} has the hash {found}, and the cluster had {}",
                        expected.revision, expected.hash
                    )),
                }
            }
        }
        finding.reached = Some(revision);
        Ok(hashes.iter().map(|hash| hash.compacted).min().unwrap_or(Revision::MAX))
    };
    repeat(
        archive,
        line,
        snapshot,
        &mut founding,
        Course { goal: Moment::Revision(until), is_strict: true, needs_history: true, visit },
    )
    .map(drop)
}

impl Finding {
    fn describe(&self, line: &Line, snapshot: &File) -> String {
        let (number, first) = (line.number, snapshot.to.revision);
        let compared = self.equal.last().map_or_else(
            || "No hash was equal".to_owned(),
            |last| {
                format!("The hash was equal {}, last at revision {last}", counted(self.equal.len(), "time"))
            },
        );
        let restored = self
            .reached
            .map(|last| format!("Line {number}: restored revisions {first} to {last}. {compared}.\n"));
        let problems = self.problems.iter().map(|problem| format!("Line {number}: {problem}.\n"));
        restored.into_iter().chain(problems).collect()
    }
}

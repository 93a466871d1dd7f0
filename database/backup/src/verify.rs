//! `synod backup verify`: restores each snapshot and its changes, and compares the cluster's
//! hashes.
//!
//! Each snapshot is unpacked into a temporary store, and the changes are repeated up to the next
//! snapshot. On the way, the store is hashed at each revision for which the writer has saved the
//! cluster's hash. The findings go into the target as notes, where the writer sees them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::{exact_time, now_millis, parse_period, period_words};
use synod_client::words::counted;
use synod_database::query::fold_hash;
use synod_database::{Founding, Repetition};
use synod_datadir::{RestoreError, snapshot_file};
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::Revision;

use crate::archive::{Archive, Unfetched, damaged_snapshot};
use crate::catalogue::{Chain, File, Hash, Line, Note};
use crate::encryption::NO_KEY;
use crate::output::{print, time_and_age};
use crate::restore::goal::Goal;
use crate::restore::replay::{Course, repeat};
use crate::restore::selection::{Selection, newest};
use crate::scratch;

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    target: PathBuf,
    /// Verify only the newest snapshot, and the changes after it
    #[arg(long)]
    newest: bool,
    /// Report a problem if the last moment is older than this. An idle cluster's is up to 1m old
    #[arg(long, value_name = "PERIOD", value_parser = parse_period)]
    max_age: Option<Duration>,
    /// Where to unpack. It needs room for one snapshot and its store, and nothing stays there
    #[arg(long, value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// What was found from one snapshot up to the next.
#[derive(Default)]
struct Finding {
    /// The last revision that was restored; `None` if not even the snapshot was.
    reached: Option<Revision>,
    /// The revisions at which the hash was the cluster's.
    equal: Vec<Revision>,
    problems: Vec<String>,
    /// Whether the snapshot cannot be read, or leads to another hash than the cluster's.
    is_damaged: bool,
    /// Whether a piece after it is damaged.
    is_broken: bool,
}

/// The findings of one line, or of all, added up.
#[derive(Default)]
struct Tally {
    /// The JSON for each snapshot.
    parts: Vec<Value>,
    equal_hashes: usize,
    problems: usize,
}

pub fn run(arguments: &Arguments, is_json: bool) -> Result<Exit, Failure> {
    let archive = Archive::open(&arguments.target, &arguments.selection.identity)?;
    let lines = arguments.selection.among(archive.lines()?)?;
    let current = newest(&lines);
    let chosen = if arguments.newest { current.clone() } else { Vec::from_iter(&lines) };

    let mut total = Tally::default();
    for line in chosen {
        let tally = verify_line(&archive, line, arguments, is_json)?;
        total.parts.extend(tally.parts);
        total.equal_hashes += tally.equal_hashes;
        total.problems += tally.problems;
    }

    let last_millis = current.iter().map(|line| line.last_millis()).max().unwrap_or(0);
    let age = Duration::from_millis(now_millis().saturating_sub(last_millis));
    let exceeded_age = arguments.max_age.filter(|limit| age > *limit);
    let (exit, verdict) = judge(&total, exceeded_age);
    if is_json {
        let result =
            json!({ "verdict": verdict, "last_time": exact_time(last_millis), "parts": total.parts });
        print(&format!("{result}\n"))?;
    } else {
        print(&format!("The last moment is {}.\n{verdict}\n", time_and_age(last_millis)))?;
    }
    Ok(exit)
}

/// The exit code and the last sentence. `exceeded_age` is `--max-age`, if the backup is older.
fn judge(total: &Tally, exceeded_age: Option<Duration>) -> (Exit, String) {
    if total.problems > 0 {
        (Exit::Bad, format!("The backup has {}.", counted(total.problems, "problem")))
    } else if let Some(limit) = exceeded_age {
        (Exit::Bad, format!("The backup is older than {} (--max-age).", period_words(limit)))
    } else if total.equal_hashes == 0 {
        (Exit::Partial, "The files can be restored, but there is no hash of the cluster to compare.".into())
    } else {
        (Exit::Fine, "The backup can be restored, and gives the cluster's hashes.".into())
    }
}

/// Verifies the snapshots of a line, or only its newest one, and leaves the notes in the target.
fn verify_line(
    archive: &Archive,
    line: &Line,
    arguments: &Arguments,
    is_json: bool,
) -> Result<Tally, Failure> {
    let mut tally = Tally::default();
    let skipped = if arguments.newest { line.snapshots.len() - 1 } else { 0 };
    for (rank, snapshot) in line.snapshots.iter().enumerate().skip(skipped) {
        let finding = examine(archive, line, snapshot, line.snapshots.get(rank + 1), &arguments.directory)?;
        for note in finding.notes(snapshot).into_iter().filter(|note| !line.has_note(snapshot, *note)) {
            leave_note(archive, &line.note_path(note, snapshot.to, snapshot.millis));
        }
        if !is_json {
            print(&finding.describe(line, snapshot))?;
        }
        tally.equal_hashes += finding.equal.len();
        tally.problems += finding.problems.len();
        tally.parts.push(json!({
            "line": line.number,
            "snapshot": snapshot.path,
            "first_revision": snapshot.to.revision,
            "last_revision": finding.reached,
            "equal_hashes": finding.equal,
            "problems": finding.problems,
        }));
    }

    if tally.equal_hashes > 0 && tally.problems == 0 {
        leave_note(archive, &line.verified_path(now_millis()));
    }
    Ok(tally)
}

/// Verifies a snapshot, and the changes up to the `next`. Damage is a finding, and no failure.
fn examine(
    archive: &Archive,
    line: &Line,
    snapshot: &File,
    next: Option<&File>,
    directory: &Path,
) -> Result<Finding, Failure> {
    let mut finding = Finding::default();
    match restore_and_compare(archive, line, snapshot, next, directory, &mut finding) {
        Ok(()) => {}
        Err(failure) if failure.exit == Exit::Bad => {
            // A piece whose private key was not given may be intact, so it gets no note.
            if !lacks_key(&failure) {
                if finding.reached.is_some() {
                    finding.is_broken = true;
                } else {
                    finding.is_damaged = true;
                }
            }
            finding.problems.extend(failure.message);
        }
        // The loss of an earlier key must not keep the later files from being verified.
        Err(failure) if lacks_key(&failure) && line.has_earlier_keys(snapshot) => {
            finding.problems.extend(failure.message);
        }
        Err(failure) => return Err(failure),
    }
    Ok(finding)
}

/// Does the work of `examine`. What it has entered into `finding` stays valid if it fails.
fn restore_and_compare(
    archive: &Archive,
    line: &Line,
    snapshot: &File,
    next: Option<&File>,
    directory: &Path,
    finding: &mut Finding,
) -> Result<(), Failure> {
    // The pieces that follow the snapshot, up to their first gap.
    let chain = line.chain(snapshot.to, 0);
    finding.problems.extend(missing_revisions(&chain, next));
    if let Some(list) = line.lacks_of(snapshot) {
        let lacks = archive.lacks(list).join(", ");
        finding.problems.push(format!("{} is from a damaged member, and lacks {lacks}", snapshot.path));
    }

    let until = next.map_or(Revision::MAX, |next| next.to.revision).min(chain.end.revision);
    let what = format!("Unpacking revision {}", snapshot.to.revision);
    let scratch = scratch::create(directory, "synod-backup-")?;
    let mut founding = show_time(&what, || unpack(archive, snapshot, scratch.path()))?;

    let is_within = |hash: &&Hash| (snapshot.to.revision..=until).contains(&hash.revision);
    let mut hashes = VecDeque::from_iter(line.hashes.iter().filter(is_within));
    if line.lacks_of(snapshot).is_some() {
        // A member that was repaired since has hashed the keys that this snapshot lacks.
        hashes.clear();
    }
    // Compares the hashes that the store has reached. It returns how far the store may be
    // compacted, which is no further than the cluster was for any of the remaining hashes.
    let visit = &mut |store: &mut Repetition<'_, FjallKv>| {
        let (revision, _) = store.position();
        while let Some(expected) = hashes.pop_front_if(|hash| hash.revision <= revision) {
            finding.compare(store, expected)?;
        }
        finding.reached = Some(revision);
        Ok(hashes.iter().map(|hash| hash.compacted).min().unwrap_or(Revision::MAX))
    };
    let course = Course { goal: Goal::of_revision(until), is_strict: true, needs_history: true, visit };
    repeat(archive, line, snapshot, &mut founding, course).map(drop)
}

/// The problem if the pieces do not reach the `next` snapshot. After the newest snapshot, any gap
/// is a problem.
fn missing_revisions(chain: &Chain<'_>, next: Option<&File>) -> Option<String> {
    let Some(next) = next else { return chain.gap() };
    let reached = chain.end.revision;
    if reached >= next.to.revision {
        return None;
    }
    Some(chain.gap().unwrap_or_else(|| format!("revisions after {reached} are missing before {}", next.path)))
}

/// Whether a file could not be decrypted, because its private key was not given.
fn lacks_key(failure: &Failure) -> bool {
    failure.message.as_ref().is_some_and(|message| message.contains(NO_KEY))
}

fn unpack(archive: &Archive, snapshot: &File, scratch: &Path) -> Result<Founding<FjallKv>, Failure> {
    let path = archive.snapshot(snapshot, scratch).map_err(|unfetched| match unfetched {
        Unfetched::Damaged(failure) | Unfetched::Withheld(failure) | Unfetched::Failed(failure) => failure,
    })?;
    snapshot_file::unpack(&path, scratch).map_err(|error| match error {
        RestoreError::NoCopy { found, .. } => damaged_snapshot(snapshot, &found),
        error => Failure::internal(error.to_string()),
    })
}

/// Stores an empty file, whose name tells the writer and `synod backup list` what was found.
fn leave_note(archive: &Archive, path: &str) {
    if archive.runtime.block_on(archive.target.put(path, Vec::new())).is_err() {
        note!("Note: the target is not writable, so it does not show this verification.");
    }
}

impl Finding {
    /// Compacts the store as far as the cluster was, and compares its hash with the cluster's.
    fn compare(&mut self, store: &mut Repetition<'_, FjallKv>, expected: &Hash) -> Result<(), Failure> {
        let failed = |error| Failure::internal(format!("cannot hash the restored keys: {error}"));
        store.compact(expected.compacted).map_err(failed)?;
        // A hash covers the history since the compaction. If the snapshot is compacted further than
        // the member was when it made the hash, the two cannot be compared.
        if store.view().compacted() != expected.compacted {
            return Ok(());
        }

        let found = store.view().hash_kv(expected.revision).map_err(failed)?;
        let found = fold_hash(found.hash);
        if found == expected.hash {
            self.equal.push(expected.revision);
        } else {
            self.is_damaged = true;
            self.problems.push(format!(
                "revision {} has the hash {found}, and the cluster had {}",
                expected.revision, expected.hash
            ));
        }
        Ok(())
    }

    /// The notes to leave about the snapshot. One that was restored gets its size confirmed.
    fn notes(&self, snapshot: &File) -> Vec<Note> {
        let mut notes = Vec::new();
        if self.is_broken {
            notes.push(Note::Broken);
        }
        if self.is_damaged {
            notes.push(Note::Damaged);
        } else if self.reached.is_some() {
            notes.push(Note::Size(snapshot.bytes));
        }
        notes
    }

    fn describe(&self, line: &Line, snapshot: &File) -> String {
        let number = line.number;
        let first = snapshot.to.revision;
        let compared = match self.equal.last() {
            Some(last) => {
                format!("The hash was equal {}, last at revision {last}", counted(self.equal.len(), "time"))
            }
            None => "No hash was equal".to_owned(),
        };
        let mut text = String::new();
        if let Some(last) = self.reached {
            text += &format!("Line {number}: restored revisions {first} to {last}. {compared}.\n");
        }
        for problem in &self.problems {
            text += &format!("Line {number}: {problem}.\n");
        }
        text
    }
}

//! Restores a moment of a backup: chooses the line and the snapshot, and repeats the later changes.
//!
//! `synod snapshot restore` makes a member from the result, through `with_snapshot` and `repeat`.
//! The commands `diff`, `undo` and `repair` only read a temporary store, through `rehearse`.
//!
//! The user's moment becomes a `Goal`: a revision, and the time if the user has given one. The
//! snapshot is unpacked into a `Founding`. A `Repetition` then applies the changes to that store.

pub(crate) mod goal;
pub(crate) mod replay;
pub(crate) mod selection;
mod timing;

use std::cell::Cell;
use std::hash::Hasher as _;
use std::path::Path;

use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::{Moment, exact_time, format_time};
use synod_database::{Founding, Repetition};
use synod_datadir::etcd_files::snapshot_status;
use synod_datadir::{RestoreError, snapshot_file};
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::Revision;

use self::goal::Goal;
use self::replay::{Course, repeat};
use self::selection::Selection;
use crate::archive::{Archive, Unfetched, damaged_snapshot};
use crate::catalogue::{File, Line};
use crate::output::time_and_age;
use crate::scratch;

/// A moment that a backup has, with the line and the snapshot from which it is restored.
pub struct Restore {
    archive: Archive,
    line: Line,
    snapshot: File,
    goal: Goal,
    /// The time of the moment. If the user gave a revision, it is `None` until the changes have
    /// been repeated.
    millis: Cell<Option<u64>>,
}

impl Restore {
    /// Finds the moment, by default the last one.
    pub fn plan(target: &Path, selection: &Selection, moment: Option<Moment>) -> Result<Restore, Failure> {
        let archive = Archive::open(target, &selection.identity)?;
        // The writer may merge a piece after the listing. So if the moment is not found, the
        // target is listed once more.
        let mut is_second_listing = false;
        loop {
            let lines = selection.among(archive.lines()?)?;
            let line = selection::choose(&lines, moment)?;
            let goal = match moment {
                None => Goal::last(line),
                Some(Moment::Revision(revision)) => Ok(Goal::of_revision(revision)),
                Some(Moment::Time(millis)) => timing::resolve(&archive, line, millis),
            };
            let found = goal.and_then(|goal| Ok((goal, goal.snapshot(line)?)));
            let (goal, snapshot) = match found {
                Ok(found) => found,
                Err(problem) if is_second_listing => return Err(explain(&problem, line, moment)),
                Err(_) => {
                    is_second_listing = true;
                    continue;
                }
            };

            let millis = match moment {
                // The last moment is where the pieces after the snapshot end.
                None => Some(line.chain(snapshot.to, snapshot.millis).millis),
                Some(_) => goal.time.map(|time| time.millis),
            };
            let millis = Cell::new(millis);
            return Ok(Restore { line: line.clone(), snapshot: snapshot.clone(), goal, millis, archive });
        }
    }

    /// The number of the line of history.
    pub fn line(&self) -> u64 {
        self.line.number
    }

    /// The random id of that line, which the cluster's record has too.
    pub(crate) fn line_id(&self) -> u64 {
        self.line.id
    }

    /// The revision of the moment.
    pub(crate) fn revision(&self) -> Revision {
        self.goal.revision
    }

    /// The moment in words, with its time and its age. It is complete after [`Restore::repeat`].
    pub fn moment(&self) -> String {
        let time = self.millis.get().map(|millis| format!(", as of {}", time_and_age(millis)));
        format!("revision {} of line {}{}", self.goal.revision, self.line.number, time.unwrap_or_default())
    }

    /// The flags with which other members get the same moment.
    pub fn flags(&self) -> String {
        let to = self.goal.time.map_or(self.goal.revision.to_string(), |time| exact_time(time.millis));
        format!("--line {} --to {to}", self.line.number)
    }

    /// A phrase for each part of the keys that a damaged member has left out of the snapshot; empty
    /// if it is complete. Keys that were written again before the moment are restored anyway.
    pub fn lacks(&self) -> Vec<String> {
        self.line.lacks_of(&self.snapshot).map(|list| self.archive.lacks(list)).unwrap_or_default()
    }

    /// The last revision that the changes lead to from the newest complete snapshot, among those up
    /// to the chosen one. `None` if there is no such snapshot.
    pub fn last_complete_revision(&self) -> Option<Revision> {
        let rank = self.line.last_complete(|file| file.to <= self.snapshot.to)?;
        let complete = &self.line.snapshots[rank];
        Some(self.line.chain(complete.to, 0).end.revision)
    }

    /// Calls `work` with the path of the snapshot, which may have to be copied into `scratch`. If
    /// that file is unusable, it tries the earlier ones from which the changes lead to the moment.
    pub fn with_snapshot<T>(
        &mut self,
        scratch: &Path,
        mut work: impl FnMut(&Restore, &Path) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        // The failures of the snapshots that were tried, in that order.
        let mut unusable: Vec<Failure> = Vec::new();
        loop {
            let fetched =
                show_time("Fetching the snapshot", || self.archive.snapshot(&self.snapshot, scratch));
            let failure = match fetched {
                Ok(path) => match work(self, &path) {
                    Ok(result) => {
                        warn_of_skipped(unusable);
                        return Ok(result);
                    }
                    // Another snapshot can help only if this one is the cause.
                    Err(failure) => match self.damage(&path) {
                        Some(damage) => damage,
                        None => return Err(failure),
                    },
                },
                Err(Unfetched::Damaged(failure) | Unfetched::Withheld(failure)) => failure,
                Err(Unfetched::Failed(failure)) => return Err(failure),
            };

            unusable.push(failure);
            let has_another = self.fall_back();
            if !has_another {
                return Err(no_snapshot_left(unusable.swap_remove(0)));
            }
        }
    }

    /// What is wrong with the snapshot at `path`. `None` means that a failure had another cause.
    fn damage(&self, path: &Path) -> Option<Failure> {
        let problem = match snapshot_status(path) {
            Ok(status) if status.revision == self.snapshot.to.revision => return None,
            Ok(status) => format!("it has revision {}", status.revision),
            Err(RestoreError::NoCopy { found, .. }) => found,
            Err(error) => error.to_string(),
        };
        Some(damaged_snapshot(&self.snapshot, &problem))
    }

    /// Drops the chosen snapshot, and chooses another for the goal. Returns whether there is one.
    fn fall_back(&mut self) -> bool {
        self.line.snapshots.retain(|file| *file != self.snapshot);
        if self.line.snapshots.is_empty() {
            return false;
        }
        let Ok(earlier) = self.goal.snapshot(&self.line) else { return false };
        self.snapshot = earlier.clone();
        true
    }

    /// Brings the unpacked snapshot in `founding` to the moment. Returns a fingerprint of the
    /// result, so that members which were restored to different states form different clusters.
    /// Without `needs_history`, any part of the history may be missing, and the caller must compact
    /// all of it.
    pub fn repeat(&self, founding: &mut Founding<FjallKv>, needs_history: bool) -> Result<u64, Failure> {
        let store = self.reach(founding, needs_history)?;
        let (revision, index) = store.position();
        let compacted = if needs_history { store.view().compacted() } else { revision };
        let mut hasher = xxhash_rust::xxh3::Xxh3::new();
        for number in [revision.unsigned_abs(), index, compacted.unsigned_abs()] {
            hasher.write(&number.to_le_bytes());
        }
        Ok(hasher.finish())
    }

    /// Repeats the changes up to the goal, and learns the time of the moment if that is unknown.
    fn reach<'f>(
        &self,
        founding: &'f mut Founding<FjallKv>,
        needs_history: bool,
    ) -> Result<Repetition<'f, FjallKv>, Failure> {
        // `visit` returns the highest revision that may be compacted, so this one sets no limit.
        let course =
            Course { goal: self.goal, is_strict: false, needs_history, visit: &mut |_| Ok(Revision::MAX) };
        let reached = repeat(&self.archive, &self.line, &self.snapshot, founding, course)?;
        self.millis.update(|known| known.or(Some(reached.millis)));
        Ok(reached.store)
    }

    /// Restores the moment into a temporary store below `parent`, and passes that to `read`. Fails
    /// if the snapshot lacks keys.
    pub(crate) fn rehearse<T>(
        &mut self,
        parent: &Path,
        mut read: impl FnMut(&Repetition<'_, FjallKv>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let scratch = scratch::create(parent, "synod-backup-")?;
        self.with_snapshot(scratch.path(), |restore, path| {
            // To the reader, a key that is left out would seem not to have existed.
            let lacks = restore.lacks();
            if !lacks.is_empty() {
                return Err(Failure::refused(format!(
                    "the backup of that moment lacks {}. Restore it into another cluster, and copy the keys \
                     from there",
                    lacks.join(", ")
                )));
            }

            let directory = tempfile::tempdir_in(scratch.path());
            let directory = directory.map_err(|error| Failure::internal(error.to_string()))?;
            let founding =
                show_time("Unpacking the snapshot", || snapshot_file::unpack(path, directory.path()));
            let mut founding = founding.map_err(|error| Failure::internal(error.to_string()))?;
            let needs_history = true;
            let store = restore.reach(&mut founding, needs_history)?;
            read(&store)
        })
    }
}

/// Tells the user why each of the `unusable` snapshots was passed over.
fn warn_of_skipped(unusable: Vec<Failure>) {
    for problem in unusable.into_iter().filter_map(|failure| failure.message) {
        note!("Warning: {problem}. The restore has begun at an earlier snapshot.");
    }
}

/// The error when no snapshot is left to try. It is the failure of the `first` one that was tried.
fn no_snapshot_left(mut first: Failure) -> Failure {
    let advice = "No earlier snapshot leads to this moment; `synod backup verify` shows what is sound";
    if first.exit == Exit::Bad {
        first.message = first.message.map(|problem| format!("{problem}. {advice}"));
    }
    first
}

/// The error for a moment that the line lacks. It adds a hint if the number that was given as a
/// revision looks like a Unix time within the line.
fn explain(problem: &str, line: &Line, moment: Option<Moment>) -> Failure {
    let mut text = format!("{problem}. `synod backup list` shows what can be restored");
    if let Some(Moment::Revision(number)) = moment {
        let millis = number.unsigned_abs().saturating_mul(1_000);
        if (line.snapshots[0].millis..=line.millis()).contains(&millis) {
            text +=
                &format!(". A number is a revision; for the time {}, write @{number}", format_time(millis));
        }
    }
    Failure::refused(text)
}

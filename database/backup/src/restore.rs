//! Chooses the snapshot for a moment, and repeats the changes after it.

use std::hash::Hasher as _;
use std::path::{Path, PathBuf};

use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Failure, note};
use synod_client::moment::{Moment, exact_time, format_time};
use synod_database::backup::Frame;
use synod_database::{Founding, Repetition};
use synod_datadir::{RestoreError, snapshot_file};
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::{Revision, StoreError};
use tempfile::TempDir;

use crate::archive::{Archive, Unread, damaged_snapshot};
use crate::catalogue::{File, Line};
use crate::scratch;

/// The listings in a row that bring nothing, after which a piece counts as missing. A listing may
/// miss both a merged piece and those that it replaces.
const LISTINGS_MAX: usize = 2;

/// How a backup is read.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Selection {
    /// A file with a private key of age, for an encrypted backup. May be given several times
    #[arg(long, value_name = "FILE")]
    pub identity: Vec<PathBuf>,
    /// The backup's line of history, if several have the moment. `synod backup list` shows them
    #[arg(long, value_name = "NUMBER")]
    pub line: Option<u64>,
}

/// A moment that a backup has.
pub struct Restore {
    archive: Archive,
    line: Line,
    snapshot: File,
    goal: Moment,
}

/// Where a repetition ends, and what it does on its way.
pub(crate) struct Course<'a> {
    pub goal: Moment,
    /// Whether a damaged piece is an error even if the store has all its keys already.
    pub is_strict: bool,
    /// Whether the store is read at earlier revisions than the goal.
    pub needs_history: bool,
    /// It is called at the beginning and after each frame. It returns the highest revision at which
    /// the store may be compacted.
    pub visit: &'a mut dyn FnMut(&mut Repetition<'_, FjallKv>) -> Result<Revision, Failure>,
}

impl Restore {
    /// Finds the moment, by default the last one, from the names of the files.
    pub fn plan(target: &Path, selection: &Selection, goal: Option<Moment>) -> Result<Restore, Failure> {
        let archive = Archive::open(target, &selection.identity)?;
        let mut lines = selection.among(archive.lines()?)?;
        if goal.is_none() {
            lines.drain(..lines.len() - 1);
        }
        let mut found = Vec::from_iter(lines.iter().map(|line| (line, find(line, goal))));
        let numbers =
            Vec::from_iter(found.iter().filter(|it| it.1.is_ok()).map(|it| it.0.number.to_string()));
        if numbers.len() > 1 {
            return Err(Failure::usage(format!(
                "the lines {} have this moment: add --line",
                numbers.join(" and ")
            )));
        }
        found.sort_by_key(|(_, found)| found.is_ok());
        let (line, found) = found.pop().expect("there is a line");
        let advice =
            |problem| Failure::refused(format!("{problem}. `synod backup list` shows what can be restored"));
        let (snapshot, goal) = found.map_err(advice)?;
        Ok(Restore { line: line.clone(), snapshot: snapshot.clone(), goal, archive })
    }

    /// The flags with which other members get the same moment.
    pub fn flags(&self) -> String {
        match self.goal {
            Moment::Revision(revision) => format!("--line {} --to {revision}", self.line.number),
            Moment::Time(millis) => format!("--line {} --to {}", self.line.number, exact_time(millis)),
        }
    }

    /// The words for the keys that a damaged member has left out of the snapshot. Those that were
    /// written again before the moment are there.
    pub fn lacks(&self) -> Vec<String> {
        self.line.lacks_of(&self.snapshot).map(|list| self.archive.lacks(list)).unwrap_or_default()
    }

    /// The last revision before the moment that the backup has with all keys, if there is one.
    pub fn last_complete_revision(&self) -> Option<Revision> {
        let complete = &self.line.snapshots[self.line.last_complete(|file| file.to <= self.snapshot.to)?];
        Some(self.line.chain(complete.to, 0).end.revision)
    }

    /// The path of the snapshot, which may have to be copied into `scratch`.
    pub fn snapshot(&self, scratch: &Path) -> Result<PathBuf, Failure> {
        self.archive.snapshot(&self.snapshot, scratch)
    }

    /// Brings the snapshot to the moment. Returns its revision, and a number that differs for other
    /// results. Without `needs_history`, any part of the history may be missing, and the caller
    /// must compact all of it.
    pub fn repeat(
        &self,
        founding: &mut Founding<FjallKv>,
        needs_history: bool,
    ) -> Result<(Revision, u64), Failure> {
        let course =
            Course { goal: self.goal, is_strict: false, needs_history, visit: &mut |_| Ok(Revision::MAX) };
        let repetition = repeat(&self.archive, &self.line, &self.snapshot, founding, course)?;
        let (revision, index) = repetition.position();
        let compacted = if needs_history { repetition.view().compacted() } else { revision };
        let mut hasher = xxhash_rust::xxh3::Xxh3::new();
        for number in [revision.unsigned_abs(), index, compacted.unsigned_abs()] {
            hasher.write(&number.to_le_bytes());
        }
        Ok((revision, hasher.finish()))
    }

    /// Passes the store of the moment to `read`. It is made below `parent`, and removed again.
    pub(crate) fn rehearse<T>(
        &self,
        parent: &Path,
        read: impl FnOnce(&Repetition<'_, FjallKv>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        // To the reader, a key that is left out would seem not to have existed.
        let lacks = self.lacks();
        if !lacks.is_empty() {
            return Err(Failure::refused(format!(
                "the backup of that moment lacks {}. Restore it into another cluster, and copy the keys from there",
                lacks.join(", ")
            )));
        }
        let (_scratch, mut founding) = unpack(&self.archive, &self.snapshot, parent)?;
        let course = Course {
            goal: self.goal,
            is_strict: false,
            needs_history: true,
            visit: &mut |_| Ok(Revision::MAX),
        };
        read(&repeat(&self.archive, &self.line, &self.snapshot, &mut founding, course)?)
    }
}

impl Selection {
    /// The selected lines that have a snapshot. There is at least one.
    pub(crate) fn among(&self, mut lines: Vec<Line>) -> Result<Vec<Line>, Failure> {
        lines.retain(|line| !line.snapshots.is_empty() && self.line.is_none_or(|it| it == line.number));
        let unknown = || Failure::usage("--line: expected a line that `synod backup list` shows");
        if lines.is_empty() { Err(unknown()) } else { Ok(lines) }
    }
}

/// The snapshot and the goal for a moment, or why a line lacks it.
fn find(line: &Line, goal: Option<Moment>) -> Result<(&File, Moment), String> {
    let is_early = |file: &&File| match goal {
        Some(Moment::Revision(revision)) => file.to.revision <= revision,
        Some(Moment::Time(millis)) => file.millis <= millis,
        None => true,
    };
    let Some(snapshot) = line.snapshots.iter().rfind(is_early) else {
        let first = &line.snapshots[0];
        return Err(format!("the backup begins with {}", describe(first.to.revision, first.millis)));
    };
    let complete = line.last_complete(|file| is_early(&file)).map(|rank| &line.snapshots[rank]);
    let from_complete = complete.and_then(|complete| reach(line, complete, goal).ok());
    // The last moment must not be an older one than the newest snapshot gives.
    let from_complete = from_complete.filter(|(_, found)| match found {
        Moment::Revision(revision) => *revision >= snapshot.to.revision,
        Moment::Time(_) => true,
    });
    from_complete.map_or_else(|| reach(line, snapshot, goal), Ok)
}

fn describe(revision: Revision, millis: u64) -> String {
    format!("revision {revision} of {}", format_time(millis))
}

/// The snapshot and the goal for a moment, or why the pieces after that snapshot do not reach it.
fn reach<'l>(line: &Line, snapshot: &'l File, goal: Option<Moment>) -> Result<(&'l File, Moment), String> {
    let chain = line.chain(snapshot.to, snapshot.millis);
    let end = describe(chain.end.revision, chain.millis);
    match (goal, chain.gap()) {
        (Some(goal @ Moment::Revision(revision)), _) if revision <= chain.end.revision => {
            Ok((snapshot, goal))
        }
        (Some(goal @ Moment::Time(millis)), _) if millis <= chain.millis => Ok((snapshot, goal)),
        (None, None) => Ok((snapshot, Moment::Revision(chain.end.revision))),
        (_, None) => Err(format!("the backup ends with {end}")),
        (_, Some(gap)) => Err(format!("{gap}. The last moment before that is {end}")),
    }
}

/// Restores a snapshot into a temporary store below `parent`.
pub(crate) fn unpack(
    archive: &Archive,
    snapshot: &File,
    parent: &Path,
) -> Result<(TempDir, Founding<FjallKv>), Failure> {
    let scratch = scratch::create(parent, "synod-backup-")?;
    let founding = snapshot_file::unpack(&archive.snapshot(snapshot, scratch.path())?, scratch.path());
    let founding = founding.map_err(|error| match error {
        RestoreError::NoCopy { found, .. } => damaged_snapshot(snapshot, &found),
        error => Failure::internal(error.to_string()),
    })?;
    Ok((scratch, founding))
}

/// Repeats the pieces after a snapshot, up to a goal that the line has.
pub(crate) fn repeat<'f>(
    archive: &Archive,
    line: &Line,
    snapshot: &File,
    founding: &'f mut Founding<FjallKv>,
    course: Course<'_>,
) -> Result<Repetition<'f, FjallKv>, Failure> {
    let mut store = Repetition::begin(founding).map_err(|error| Failure::internal(error.to_string()))?;
    let (revision, _) = store.position();
    if revision != snapshot.to.revision {
        return Err(damaged_snapshot(snapshot, &format!("it has revision {revision}")));
    }
    if line.lacks_of(snapshot).is_some() {
        store.expect_lacking_keys();
    }
    let (end, mut progress) = (line.chain(snapshot.to, 0).end, ProgressLine::new());
    let (until, millis) = match course.goal {
        Moment::Revision(revision) => (revision, u64::MAX),
        Moment::Time(millis) => (end.revision, millis),
    };
    if !course.needs_history {
        store.expect_compaction(until);
    }
    let mut cursor = Cursor { store, course, until, millis, known: revision, compacted_max: 0 };
    cursor.compacted_max = (cursor.course.visit)(&mut cursor.store)?;
    let (mut line, mut at, mut listings) = (line.clone(), snapshot.to, 0);
    loop {
        let chain = line.chain(at, 0);
        for (piece, frames) in chain.pieces.iter().zip(archive.read(&chain.pieces)) {
            if piece.from.revision > cursor.until {
                break;
            }
            let revision = cursor.store.position().0;
            let damaged = |problem: String| {
                let path = &piece.path;
                Failure::refused(format!(
                    "{path} cannot be used: {problem}. Revision {revision} can be restored"
                ))
            };
            match frames {
                Ok(frames) => frames.iter().try_for_each(|frame| cursor.add(frame, &damaged))?,
                Err(Unread::Damaged(problem)) if revision == cursor.until && !cursor.course.is_strict => {
                    let lost = "The keys are whole, but the last changes of users and leases may be missing";
                    note!("Warning: {} cannot be used: {problem}. {lost}.", piece.path);
                    return Ok(cursor.store);
                }
                Err(Unread::Damaged(problem)) => return Err(damaged(problem)),
                Err(Unread::Failed(failure)) => return Err(failure),
                Err(Unread::Missing) => break,
            }
            (at, listings) = (at.join(piece.to), 0);
            if progress.is_due() {
                progress.show(&format!("Repeating changes: revision {} of {}", at.revision, cursor.until));
            }
        }
        if at.revision > cursor.until || at.covers(end) {
            progress.clear();
            return Ok(cursor.store);
        }
        listings += 1;
        if listings > LISTINGS_MAX {
            let gap = chain.gap().unwrap_or_else(|| "its last pieces have vanished".to_owned());
            return Err(Failure::refused(format!("{gap}. Revision {} can be restored", at.revision)));
        }
        line = archive.lines()?.into_iter().find(|it| it.id == line.id).unwrap_or_default();
    }
}

/// A store on its way to a goal.
struct Cursor<'f, 'a> {
    store: Repetition<'f, FjallKv>,
    course: Course<'a>,
    /// The last revision. For a time it is lowered by the first frame after that time.
    until: Revision,
    /// The last time.
    millis: u64,
    /// The newest revision that is known to have existed at that time.
    known: Revision,
    compacted_max: Revision,
}

impl Cursor<'_, '_> {
    fn add(&mut self, frame: &Frame, damaged: &dyn Fn(String) -> Failure) -> Result<(), Failure> {
        let is_early = frame.millis <= self.millis;
        let marked = frame.marks.iter().filter(|mark| mark.millis <= self.millis).map(|mark| mark.revision);
        self.known = marked.chain(is_early.then_some(frame.revision)).fold(self.known, Revision::max);
        if !is_early {
            self.until = self.until.min(self.known);
        }
        if frame.after > self.until {
            return Ok(());
        }
        let mut add = || {
            self.store.add_changes(frame, self.until)?;
            if is_early && frame.revision <= self.until {
                self.store.add_state(frame)?;
                self.store.compact(frame.compacted.min(self.compacted_max))?;
            }
            Ok(())
        };
        add().map_err(|error| match error {
            StoreError::Snapshot(problem) => damaged(problem),
            error => Failure::internal(error.to_string()),
        })?;
        self.compacted_max = (self.course.visit)(&mut self.store)?;
        Ok(())
    }
}

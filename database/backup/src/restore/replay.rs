//! Repeats the changes after a snapshot, for a restore or a verification.
//!
//! A *line* of a backup has snapshots and *pieces*, and a piece has frames. A *chain* is the pieces
//! that follow a position without a gap. A position has a log index beside its revision, because
//! users and leases change without a revision.
//!
//! The writer may merge pieces meanwhile. So if a piece has vanished, the target is listed again,
//! and the repetition goes on from the position that it has reached.

use std::ops::ControlFlow;

use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Failure, note};
use synod_database::backup::Frame;
use synod_database::{Founding, Repetition};
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::{Revision, StoreError};

use super::goal::Goal;
use crate::archive::{Archive, Unread, damaged_snapshot};
use crate::catalogue::{File, Line, Position};

/// The listings in a row that bring nothing, after which a piece counts as missing.
const LISTINGS_MAX: usize = 2;
/// The time for the start of a chain whose own time is not needed.
const NO_TIME: u64 = 0;

/// Where a repetition ends, and what it does on its way.
pub struct Course<'a> {
    pub goal: Goal,
    /// Whether a damaged piece is an error even if the store has reached the goal's revision, so
    /// that only changes of users and leases can be missing.
    pub is_strict: bool,
    /// Whether the store is read at earlier revisions than the goal.
    pub needs_history: bool,
    /// A callback for the store at the beginning and after each frame. It returns the highest
    /// revision at which the store may be compacted.
    pub visit: &'a mut dyn FnMut(&mut Repetition<'_, FjallKv>) -> Result<Revision, Failure>,
}

/// A store at its goal.
pub struct Reached<'f> {
    pub store: Repetition<'f, FjallKv>,
    /// The first time at which the cluster is known to have had the goal's revision.
    pub millis: u64,
}

/// Repeats the pieces after a snapshot, up to a goal that the line has.
pub fn repeat<'f>(
    archive: &Archive,
    line: &Line,
    snapshot: &File,
    founding: &'f mut Founding<FjallKv>,
    course: Course<'_>,
) -> Result<Reached<'f>, Failure> {
    let mut store = Repetition::begin(founding).map_err(|error| Failure::internal(error.to_string()))?;
    let (revision, _) = store.position();
    if revision != snapshot.to.revision {
        return Err(damaged_snapshot(snapshot, &format!("it has revision {revision}")));
    }

    if line.lacks_of(snapshot).is_some() {
        store.expect_lacking_keys();
    }
    let until = course.goal.revision;
    if !course.needs_history {
        store.expect_compaction(until);
    }

    let compacted_max = (course.visit)(&mut store)?;
    let reached_at = (revision == until).then_some(snapshot.millis);
    let mut cursor =
        Cursor { store, course, position: snapshot.to, compacted_max, is_late: false, reached_at };
    cursor.run(archive, line.clone())?;
    Ok(Reached { store: cursor.store, millis: cursor.reached_at.unwrap_or(snapshot.millis) })
}

/// A store on its way to a goal.
struct Cursor<'f, 'a> {
    store: Repetition<'f, FjallKv>,
    course: Course<'a>,
    /// The position up to which whole pieces were read.
    position: Position,
    /// The last result of `Course::visit`.
    compacted_max: Revision,
    /// Whether a frame was from after the goal's time, so that its leases and users were left out.
    /// Those of later frames build on them, and are left out too.
    is_late: bool,
    /// The value for `Reached::millis`; `None` until the goal's revision is seen.
    reached_at: Option<u64>,
}

impl Cursor<'_, '_> {
    /// Adds pieces up to the goal, and lists the target again whenever they end too early.
    fn run(&mut self, archive: &Archive, mut line: Line) -> Result<(), Failure> {
        let until = self.course.goal.revision;
        // The pieces of the first listing reach this position. If a later listing does not, some
        // have vanished.
        let end = line.chain(self.position, NO_TIME).end;
        let mut progress = ProgressLine::new();
        // The listings that this loop makes are numbered from 1, and anew after each advance.
        let mut next_listing = 0;
        loop {
            let start = self.position;
            let chain = line.chain(start, NO_TIME);
            let flow = self.add_pieces(archive, &chain.pieces, &mut progress)?;
            if flow.is_break() {
                return Ok(());
            }
            // Reaching the goal's revision is not enough, because further pieces may change users
            // and leases at that revision.
            if self.position.revision > until || self.position.covers(end) {
                progress.clear();
                return Ok(());
            }

            let has_advanced = self.position != start;
            next_listing = if has_advanced { 1 } else { next_listing + 1 };
            if next_listing > LISTINGS_MAX {
                let gap = chain.gap().unwrap_or_else(|| "its last pieces have vanished".to_owned());
                let revision = self.position.revision;
                return Err(Failure::refused(format!("{gap}. Revision {revision} can be restored")));
            }
            let lines = archive.lines()?;
            // A line that has vanished counts as one without pieces.
            line = lines.into_iter().find(|listed| listed.id == line.id).unwrap_or_default();
        }
    }

    /// Adds the pieces of a chain, until one has vanished or begins after the goal. Returns `Break`
    /// if the repetition ends at a damaged piece that it can do without.
    fn add_pieces(
        &mut self,
        archive: &Archive,
        pieces: &[&File],
        progress: &mut ProgressLine,
    ) -> Result<ControlFlow<()>, Failure> {
        let until = self.course.goal.revision;
        for (piece, frames) in pieces.iter().zip(archive.read(pieces)) {
            if piece.from.revision > until {
                break;
            }
            let (revision, _) = self.store.position();
            let damaged = |problem: String| {
                let problem = Unread::Damaged(problem).describe(piece);
                Failure::refused(format!("{problem}. Revision {revision} can be restored"))
            };
            match frames {
                Ok(frames) => frames.iter().try_for_each(|frame| self.add(frame, &damaged))?,
                Err(Unread::Damaged(problem)) if revision == until && !self.course.is_strict => {
                    let lost = "The keys are whole, but the last changes of users and leases may be missing";
                    note!("Warning: {} cannot be used: {problem}. {lost}.", piece.path);
                    return Ok(ControlFlow::Break(()));
                }
                Err(Unread::Damaged(problem)) => return Err(damaged(problem)),
                Err(Unread::Failed(failure)) => return Err(failure),
                Err(Unread::Missing) => break,
            }
            self.position = self.position.join(piece.to);
            if progress.is_due() {
                progress.show(&format!("Repeating changes: revision {} of {until}", self.position.revision));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Applies what a frame has up to the goal. `damaged` makes the error for a frame that does not
    /// fit the store.
    fn add(&mut self, frame: &Frame, damaged: &dyn Fn(String) -> Failure) -> Result<(), Failure> {
        let Goal { revision: until, time } = self.course.goal;
        if frame.after > until {
            return Ok(());
        }
        // Only a frame whose member had reached the goal's revision can be late. One of an earlier
        // revision is early, whatever its member's clock says.
        if frame.revision >= until {
            if time.is_some_and(|time| frame.millis > time.millis) {
                self.is_late = true;
            }
            // A mark is the better time, because the frames of a writer that catches up are much
            // later than their changes.
            let mark = frame.marks.iter().find(|mark| mark.revision >= until);
            self.reached_at.get_or_insert(mark.map_or(frame.millis, |mark| mark.millis));
        }

        self.apply(frame, until).map_err(|error| match error {
            StoreError::Snapshot(problem) => damaged(problem),
            error => Failure::internal(error.to_string()),
        })?;
        self.compacted_max = (self.course.visit)(&mut self.store)?;
        Ok(())
    }

    /// Takes the changes up to `until`, and the leases and users if the frame is not past the goal.
    fn apply(&mut self, frame: &Frame, until: Revision) -> Result<(), StoreError> {
        self.store.add_changes(frame, until)?;
        if !self.is_late && frame.revision <= until {
            self.store.add_state(frame)?;
            self.store.compact(frame.compacted.min(self.compacted_max))?;
        }
        Ok(())
    }
}

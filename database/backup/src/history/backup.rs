//! Lists the changes in a backup. The pieces have all that is needed, so no snapshot is unpacked.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::path::Path;

use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Exit, Failure};
use synod_client::moment::Moment;
use synod_database::backup::Frame;
use synod_database::times::Mark;
use synod_storage::mvcc::{CopyPage, KeyChange, KeyRange, Revision, StoreError};

use super::report::{Change, Period, Report, Scope};
use crate::archive::{Archive, Unread};
use crate::catalogue::{File, Line};
use crate::encryption::NO_KEY;
use crate::output::time_and_age;
use crate::past::check_order;
use crate::restore::Restore;
use crate::restore::selection::{Selection, choose};

/// A piece that has vanished was probably merged, so the target is listed again. After this many
/// listings in a row without progress, the piece counts as lost.
const LISTINGS_MAX: usize = 2;

pub fn list(
    target: &Path,
    selection: &Selection,
    range: &KeyRange,
    period: Period,
    report: Report,
) -> Result<Exit, Failure> {
    let archive = Archive::open(target, &selection.identity)?;
    let lines = selection.among(archive.lines()?)?;
    let line = choose(&lines, period.from.or(period.to))?;
    let is_all_encrypted = line.pieces.first().is_some_and(File::is_encrypted) && line.is_encrypted();
    if selection.identity.is_empty() && is_all_encrypted {
        return Err(Failure::usage(format!("{}: {NO_KEY}", line.folder())));
    }

    let selection = Selection { line: Some(line.number), ..selection.clone() };
    let resolve = |moment| match moment {
        Moment::Revision(revision) => Ok(revision),
        Moment::Time(_) => Restore::plan(target, &selection, Some(moment)).map(|plan| plan.revision()),
    };
    let from = period.from.map(resolve).transpose()?;
    let to = period.to.map(resolve).transpose()?;

    // `Restore::plan` makes its own listing, so it may have found a revision that ours lacks.
    let line = listed_again(&archive, line)?;
    let revisions = revisions_to_list(&line, period, from, to)?;
    let mut reader = Reader {
        archive: &archive,
        range,
        at: *revisions.start() - 1,
        last: *revisions.end(),
        marks: VecDeque::new(),
        problem: None,
        report,
    };
    reader.run(line.clone())?;

    let remark = remark_on_open_ends(&line, &lines, period);
    reader.report.finish(Scope { revisions, line: Some(line.number), remark })
}

/// The revisions of `period`, if the line reaches over them. `from` and `to` are the revisions that
/// its moments stand for. Without a moment, the period goes to that end of the line.
fn revisions_to_list(
    line: &Line,
    period: Period,
    from: Option<Revision>,
    to: Option<Revision>,
) -> Result<RangeInclusive<Revision>, Failure> {
    let files = line.pieces.iter().chain(&line.snapshots);
    // The first revision whose changes the line can have.
    let oldest = files.map(|file| file.from.revision + 1).min().unwrap_or(1);
    let newest = line.last_revision();
    let first = from.map_or(oldest, |from| period.first(from));
    let last = to.unwrap_or(newest);
    if let (Some(from), Some(to)) = (from, to) {
        check_order(from, to)?;
    }

    // A period may end just before `oldest`, at the revision from which the line starts. It then
    // has no changes.
    let is_too_early = first < oldest || last < oldest - 1;
    let is_too_late = from.is_some_and(|from| from > newest) || last > newest;
    if is_too_early || is_too_late {
        return Err(Failure::refused(format!(
            "line {} of the backup has the changes after revision {}, and up to revision {newest}",
            line.number,
            oldest - 1
        )));
    }
    Ok(first..=last)
}

/// Tells the user where the line ends if `period` has no end, and names an earlier one of `lines`
/// if it has no beginning.
fn remark_on_open_ends(line: &Line, lines: &[Line], period: Period) -> Option<String> {
    let mut remarks = Vec::new();
    if period.to.is_none() {
        remarks.push(format!("The line ends at {}.", time_and_age(line.millis())));
    }
    if period.from.is_none()
        && let Some(earlier) = lines.iter().rfind(|other| other.number < line.number && !other.is_empty())
    {
        remarks.push(format!("Line {} has earlier changes; see --line.", earlier.number));
    }
    (!remarks.is_empty()).then(|| remarks.join(" "))
}

fn listed_again(archive: &Archive, line: &Line) -> Result<Line, Failure> {
    let found = archive.lines()?.into_iter().find(|listed| listed.id == line.id);
    found.ok_or_else(|| Failure::refused(format!("{} has vanished", line.folder())))
}

/// Goes through the pieces in their order, and adds their changes and gaps to the report.
struct Reader<'a> {
    archive: &'a Archive,
    range: &'a KeyRange,
    /// The last revision that is listed, or reported as missing.
    at: Revision,
    /// The last revision to list.
    last: Revision,
    /// The marks that may date the next changes, in ascending order. A change gets the time of the
    /// first mark at or after its revision.
    marks: VecDeque<Mark>,
    /// Why the first piece after `at` could not be read.
    problem: Option<String>,
    report: Report,
}

/// How a pass over the pieces of one listing has ended.
enum Pass {
    Complete,
    /// A piece has vanished. A new listing may find its replacement.
    PieceVanished,
}

impl Reader<'_> {
    fn run(&mut self, mut line: Line) -> Result<(), Failure> {
        self.read_earlier_marks(&line);
        let mut listings_without_progress = 0;
        loop {
            let before = self.at;
            let is_last_listing = listings_without_progress == LISTINGS_MAX;
            match self.read_pieces(&line, is_last_listing)? {
                Pass::Complete => break,
                Pass::PieceVanished if self.at > before => listings_without_progress = 0,
                Pass::PieceVanished => listings_without_progress += 1,
            }
            line = listed_again(self.archive, &line)?;
        }
        self.skip_to(self.last)
    }

    /// Collects the marks that came in the pieces before the first wanted change. A writer that
    /// catches up gets the marks with its first frame, long before their changes.
    fn read_earlier_marks(&mut self, line: &Line) {
        let earlier = line.distinct_pieces().into_iter().rev().filter(|piece| piece.to.revision <= self.at);
        for piece in earlier {
            let Some(Ok(frames)) = self.archive.read(&[piece]).next() else { return };
            for frame in frames.iter().rev() {
                // A frame has the changes up to `until`, and its member was at `revision`. If these
                // are equal, the writer had caught up, so the marks up to this frame are for
                // earlier changes.
                if frame.until == frame.revision {
                    return;
                }
                for mark in frame.marks.iter().rev() {
                    self.marks.push_front(*mark);
                }
            }
        }
    }

    /// Lists the changes of the line's pieces. It stops at a vanished piece, except in the last
    /// listing.
    fn read_pieces(&mut self, line: &Line, is_last_listing: bool) -> Result<Pass, Failure> {
        // Small pieces that a merged one has replaced are wanted too, in case that one is damaged.
        let is_wanted = |piece: &&File| {
            piece.from.revision < piece.to.revision
                && self.at < piece.to.revision
                && piece.from.revision < self.last
        };
        let pieces = Vec::from_iter(line.pieces.iter().filter(is_wanted));
        let mut progress = ProgressLine::new();
        for (piece, frames) in pieces.iter().zip(self.archive.read(&pieces)) {
            if self.at >= self.last || self.report.is_cut() {
                break;
            }
            match frames {
                // An earlier piece has covered this one.
                _ if piece.to.revision <= self.at => {}
                Ok(frames) => self.add_piece(piece, &frames)?,
                Err(Unread::Failed(failure)) => return Err(failure),
                Err(Unread::Missing) if !is_last_listing => return Ok(Pass::PieceVanished),
                Err(unread) => {
                    self.problem.get_or_insert_with(|| unread.describe(piece));
                }
            }
            self.report.flush()?;
            // On a terminal, the progress would get between the changes.
            if !progress.is_terminal && progress.is_due() {
                progress.show(&format!("Reading changes: revision {} of {}", self.at, self.last));
            }
        }
        Ok(Pass::Complete)
    }

    fn add_piece(&mut self, piece: &File, frames: &[Frame]) -> Result<(), Failure> {
        for frame in frames {
            let newest = self.marks.back().map_or(self.at, |mark| mark.revision);
            self.marks.extend(frame.marks.iter().filter(|mark| mark.revision > newest));
            let until = frame.until.min(self.last);
            if until <= self.at {
                continue;
            }
            let changes = match self.changes_in(frame) {
                Ok(changes) => changes,
                Err(error) => {
                    self.problem.get_or_insert_with(|| Unread::Damaged(error.to_string()).describe(piece));
                    continue;
                }
            };

            self.skip_to(frame.after.min(until))?;
            for KeyChange { kv, deleted, .. } in changes {
                self.forget_marks_before(kv.mod_revision);
                // A change that has no mark yet is about as old as its frame.
                let millis = self.marks.front().map_or(frame.millis, |mark| mark.millis);
                self.report.add(&Change { version: kv, is_deletion: deleted, millis: Some(millis) })?;
            }
            self.forget_marks_before(until + 1);
            self.at = until;
            self.problem = None;
        }
        Ok(())
    }

    /// The wanted changes after `at`. With shards, several pages may have parts of a revision.
    fn changes_in(&self, frame: &Frame) -> Result<Vec<KeyChange>, StoreError> {
        let mut changes = Vec::new();
        for page in &frame.pages {
            let page = CopyPage::of(page)?.between(self.at, frame.until.min(self.last));
            changes.extend(page.changes().filter(|change| self.range.contains(&change.kv.key)));
        }
        changes.sort_by_key(|change| (change.kv.mod_revision, change.sub_revision));
        Ok(changes)
    }

    fn forget_marks_before(&mut self, revision: Revision) {
        self.marks.drain(..self.marks.partition_point(|mark| mark.revision < revision));
    }

    /// Reports the revisions after `at`, up to this one, as a gap. There may be none.
    fn skip_to(&mut self, revision: Revision) -> Result<(), Failure> {
        if self.at < revision && !self.report.is_cut() {
            let cause = self.problem.take().unwrap_or_else(|| "no piece has these changes".to_owned());
            self.report.add_gap(self.at + 1..=revision, &cause)?;
            self.at = revision;
        }
        Ok(())
    }
}

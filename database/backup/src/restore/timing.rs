//! Finds the revision of a time.
//!
//! The leader's marks decide, as they do in the cluster. The times in the names of files only say
//! where to begin reading, since they may be from the wrong clock of another member.

use synod_cli_support::note;
use synod_client::moment::format_time;
use synod_database::backup::Frame;
use synod_database::times::Mark;
use synod_storage::mvcc::Revision;

use super::goal::{Goal, Time, begins_later};
use crate::archive::Archive;
use crate::catalogue::{File, Line, SKEW_MILLIS_MAX};

/// A revision is marked within this time, unless the cluster has no leader.
const MARK_DELAY_MILLIS: u64 = 2_000;
/// Changes without any mark for this long show that the cluster records no times.
const UNMARKED_MILLIS_MAX: u64 = 60_000;

/// What the frames around a time say about it.
#[derive(Default)]
struct Evidence {
    millis: u64,
    /// The last mark at or before the time.
    early: Option<Mark>,
    /// The first mark after that one.
    late: Option<Mark>,
    /// The last revision that a member had at the time, by its own clock.
    seen: Option<Revision>,
}

/// The goal for a time, or why the line lacks it.
pub fn resolve(archive: &Archive, line: &Line, millis: u64) -> Result<Goal, String> {
    let pieces = line.distinct_pieces();
    let start = pieces.iter().rposition(|piece| piece.millis <= millis).map_or(0, |rank| rank + 1);
    let (before, after) = pieces.split_at(start);
    let mut evidence = Evidence { millis, ..Evidence::default() };
    evidence.read_on(archive, after)?;
    let unread = evidence.read_back(archive, before);

    let mut revision = evidence.early.map(|mark| mark.revision);
    if evidence.late.is_none() {
        revision = revision.max(evidence.seen);
    }
    // The marks before a line's first snapshot are in no piece.
    let snapshot = line.snapshots.iter().rfind(|file| file.millis <= millis && evidence.admits(file));
    if let Some((piece, problem)) = unread
        && snapshot.is_none_or(|file| file.to.revision < piece.to.revision)
    {
        return Err(problem);
    }
    let revision = revision.max(snapshot.map(|file| file.to.revision)).ok_or_else(|| begins_later(line))?;
    if let Some(ahead) = before.iter().find(|piece| piece.millis > millis.saturating_add(SKEW_MILLIS_MAX)) {
        note!(
            "Warning: a clock has gone back, so {} may have occurred twice. This is the later one; the \
             earlier one is at about revision {}.",
            format_time(millis),
            ahead.from.revision
        );
    }
    Ok(Goal { revision, time: Some(Time { millis, passed_at: evidence.late.map(|mark| mark.revision) }) })
}

impl Evidence {
    /// Reads up to the first late mark.
    fn read_on(&mut self, archive: &Archive, pieces: &[&File]) -> Result<(), String> {
        let mut first_change = None;
        for (rank, (piece, frames)) in pieces.iter().zip(archive.read(pieces)).enumerate() {
            let frames = match frames {
                Ok(frames) => frames,
                Err(unread) if rank == 0 => return Err(unread.describe(piece)),
                // It begins after the time, so the restore does not need it.
                Err(_) => break,
            };
            for frame in &frames {
                self.see(frame);
                for mark in &frame.marks {
                    if mark.millis > self.millis {
                        self.late = Some(*mark);
                        return Ok(());
                    }
                    self.early = Some(*mark);
                }
                if self.lacks_marks(frame, &mut first_change) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Reads backwards up to the first early mark. Returns the piece that was in the way, and why.
    fn read_back<'f>(&mut self, archive: &Archive, pieces: &[&'f File]) -> Option<(&'f File, String)> {
        if self.early.is_some() {
            return None;
        }
        let pieces = Vec::from_iter(pieces.iter().rev().copied());
        let mut first_change = None;
        for (piece, frames) in pieces.iter().zip(archive.read(&pieces)) {
            let frames = match frames {
                Ok(frames) => frames,
                Err(unread) => return Some((piece, unread.describe(piece))),
            };
            for frame in frames.iter().rev() {
                self.see(frame);
                for mark in frame.marks.iter().rev() {
                    if mark.millis <= self.millis {
                        self.early = Some(*mark);
                        return None;
                    }
                    self.late = Some(*mark);
                }
                if self.lacks_marks(frame, &mut first_change) {
                    return None;
                }
            }
        }
        None
    }

    fn see(&mut self, frame: &Frame) {
        if frame.millis <= self.millis {
            self.seen = self.seen.max(Some(frame.revision));
        }
    }

    /// Whether further reading is useless. `first_change` is the time of the first that was read.
    fn lacks_marks(&self, frame: &Frame, first_change: &mut Option<u64>) -> bool {
        if self.early.is_some() || self.late.is_some() || frame.until == frame.after {
            return false;
        }
        first_change.get_or_insert(frame.millis).abs_diff(frame.millis) > UNMARKED_MILLIS_MAX
    }

    /// Whether the marks agree that a snapshot has nothing from after the time.
    fn admits(&self, snapshot: &File) -> bool {
        let Some(late) = self.late else { return true };
        let revision = snapshot.to.revision;
        if late.millis <= self.millis.saturating_add(MARK_DELAY_MILLIS) {
            return revision <= late.revision;
        }
        self.early.map_or(revision < late.revision, |early| revision <= early.revision)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use synod_database::codec::Codec as _;

    use super::*;
    use crate::catalogue::Position;
    use crate::piece;

    const HOUR: i64 = 3_600;

    fn millis_of(second: i64) -> u64 {
        (1_800_000_000 + second).unsigned_abs() * 1_000
    }

    /// The revisions of some seconds, in a backup where second `n` has made revision `n`. Its
    /// member's clock is off by `error` seconds.
    fn revisions(has_marks: bool, error: impl Fn(i64) -> i64, seconds: &[i64]) -> Vec<Option<Revision>> {
        let directory = tempfile::tempdir().unwrap();
        let line = Line { number: 1, id: 7, ..Line::default() };
        fs::create_dir(directory.path().join(line.folder())).unwrap();
        let at = |revision: i64| Position { revision, index: revision.unsigned_abs() };
        for revision in 2..100 {
            let millis = millis_of(revision + error(revision));
            let mark = Mark { millis: millis_of(revision), revision };
            let marks = Vec::from_iter(has_marks.then_some(mark));
            let frame =
                Frame { after: revision - 1, until: revision, revision, millis, marks, ..Frame::default() };
            let path = line.piece_path(at(revision - 1), at(revision), millis, false);
            fs::write(directory.path().join(&path), piece::encode(&path, &frame.to_bytes())).unwrap();
        }
        for revision in [1, 50] {
            let path = line.snapshot_path(at(revision), millis_of(revision + error(revision)), false);
            fs::write(directory.path().join(path), "").unwrap();
        }
        let archive = Archive::open(directory.path(), &[]).unwrap();
        let line = archive.lines().unwrap().remove(0);
        let revision = |second: &i64| Some(resolve(&archive, &line, millis_of(*second)).ok()?.revision);
        seconds.iter().map(revision).collect()
    }

    // Guarantee (recovery): A restore to a time gives the revision of the leader's marks, whatever
    // the clock of the member says that has fed the backup.
    #[test]
    fn the_marks_decide_and_not_the_names() {
        let seconds = [10, 21, 40, 50, 70];
        let jump = |second| if (20..23).contains(&second) { HOUR } else { 0 };
        assert_eq!(revisions(true, |_| -15, &seconds), seconds.map(Some));
        assert_eq!(revisions(true, |_| HOUR, &seconds), seconds.map(Some));
        assert_eq!(revisions(true, jump, &seconds), seconds.map(Some));
    }

    #[test]
    fn without_marks_the_members_clock_counts() {
        assert_eq!(revisions(false, |_| 0, &[0, 1, 10, 70]), [None, Some(1), Some(10), Some(70)]);
    }
}

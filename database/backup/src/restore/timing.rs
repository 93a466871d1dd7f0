//! Finds the revision of a time, for a restore.
//!
//! A backup has two kinds of times. Marks have the leader's, and they decide, as they do in the
//! cluster. They are in the frames, which in turn are in the pieces. Each frame has the time of the
//! member that has sent it, and that counts only where the cluster has made no marks. The last mark
//! at or before the sought time is called *early*, and the first one after it *late*.
//!
//! The times in the names of files only say where to begin reading, since they may be from the
//! wrong clock of another member. A *crossing* is a place in the list of pieces at which those
//! times pass the sought one. Its *rank* is the index of the first piece after it.
//!
//! After a clock has gone back, there is more than one crossing. One that the clock has run through
//! in a small step counts before one that it has leapt across. If that leaves a doubt, the operator
//! must give a revision. For example, pieces dated 10:00, 10:01, 9:30 and 11:00 cross 10:00:30 at
//! the ranks 1 and 3. The first crossing is a small step, and the second a leap.
//!
//! From a crossing, the frames are read forward to the late mark, and backward to the early one if
//! that has not turned up yet. The revision is the highest of three: that of the early mark, that
//! of a frame in a period without marks, and that of a snapshot up to the time.

use synod_cli_support::note;
use synod_client::moment::format_time;
use synod_client::words::listed;
use synod_database::backup::Frame;
use synod_database::times::Mark;
use synod_storage::mvcc::Revision;

use super::goal::{Goal, Time, begins_later};
use crate::archive::{Archive, Unread};
use crate::catalogue::{File, Line, SKEW_MILLIS_MAX};

/// A revision is marked within this time, unless the cluster has no leader.
const MARK_DELAY_MILLIS: u64 = 2_000;
/// Changes without any mark for this long show that the cluster records no times.
const UNMARKED_MILLIS_MAX: u64 = 60_000;
/// The longest step that is no leap. A running writer stores a piece within this time, also for an
/// idle cluster.
const STEP_MILLIS_MAX: u64 = 120_000;

/// What the frames around a time say about it.
#[derive(Default)]
struct Evidence {
    sought_millis: u64,
    /// The last mark at or before the time.
    early: Option<Mark>,
    /// The first mark after that one.
    late: Option<Mark>,
    /// The time of the frame that has brought the late mark.
    late_frame_millis: u64,
    /// The time and the member's revision of each frame that was read and is dated up to the time.
    /// These are not marks of the leader.
    frame_times: Vec<Mark>,
    /// The last revision before a clock went back, after it had passed the time.
    ceiling: Option<Revision>,
    /// The last and the highest of the times of pieces and frames that are not after the sought
    /// one. They differ if a clock has gone back.
    last_millis: u64,
    highest_millis: u64,
}

/// The goal for a time, or why the line lacks it.
pub fn resolve(archive: &Archive, line: &Line, millis: u64) -> Result<Goal, String> {
    let pieces = line.distinct_pieces();
    let all = crossings(&pieces, millis);
    let likely = likely_crossings(archive, line, &pieces, &all, millis);

    let mut goals = Vec::new();
    for rank in &likely {
        goals.push(resolve_at(archive, line, &pieces, *rank, millis)?);
    }
    goals.dedup_by_key(|goal| goal.revision);

    let time = format_time(millis);
    let [goal] = goals[..] else {
        let revisions = listed(&Vec::from_iter(goals.iter().map(|goal| goal.revision.to_string())));
        return Err(format!(
            "a clock has gone back, so the revisions {revisions} each have the time {time}: give a revision"
        ));
    };
    if likely.len() < all.len() {
        note!(
            "Warning: a clock has leapt across {time}. This is the moment at which it ran through that time."
        );
    }
    Ok(goal)
}

/// The crossings to examine among `all`: the only one, or those in small steps, or else the leaps.
fn likely_crossings(
    archive: &Archive,
    line: &Line,
    pieces: &[&File],
    all: &[usize],
    millis: u64,
) -> Vec<usize> {
    if all.len() == 1 {
        return all.to_vec();
    }
    let is_small_step = |rank: &usize| {
        let before = pieces[..*rank].last().copied().or(line.snapshots.first());
        match (before, pieces.get(*rank)) {
            (Some(before), Some(piece)) => runs_through(archive, before, piece, millis),
            _ => false,
        }
    };
    let small_steps = Vec::from_iter(all.iter().copied().filter(is_small_step));
    if !small_steps.is_empty() {
        return small_steps;
    }
    // A line that begins after the time has not crossed it at rank 0.
    let begins_after_time = line.snapshots.first().is_none_or(|file| file.millis > millis);
    all.iter().copied().filter(|rank| *rank > 0 || !begins_after_time).collect()
}

/// Whether the clock passes a time in a small step between two files. A merged piece has many
/// steps.
fn runs_through(archive: &Archive, before: &File, piece: &File, millis: u64) -> bool {
    let is_small = |from: u64, to: u64| (from..to).contains(&millis) && to - from <= STEP_MILLIS_MAX;
    if is_small(before.millis, piece.millis) {
        return true;
    }
    // A piece that cannot be read may have the time too.
    let Some(Ok(frames)) = archive.read(&[piece]).next() else { return true };
    let readings = Vec::from_iter([before.millis].into_iter().chain(frames.iter().map(|frame| frame.millis)));
    readings.windows(2).any(|step| is_small(step[0], step[1]))
}

/// The ranks of all crossings. The places before the first piece and after the last one count too,
/// so there is at least one.
fn crossings(pieces: &[&File], millis: u64) -> Vec<usize> {
    let is_crossing = |rank: &usize| {
        pieces[..*rank].last().is_none_or(|piece| piece.millis <= millis)
            && pieces.get(*rank).is_none_or(|piece| piece.millis > millis)
    };
    (0..=pieces.len()).filter(is_crossing).collect()
}

/// The goal for a time, according to the frames around the crossing with this rank.
fn resolve_at(
    archive: &Archive,
    line: &Line,
    pieces: &[&File],
    rank: usize,
    millis: u64,
) -> Result<Goal, String> {
    let (before, after) = pieces.split_at(rank);
    let mut evidence = Evidence { sought_millis: millis, ..Evidence::default() };
    for piece in before {
        evidence.note_clock(piece.millis);
    }
    evidence.read_forward(archive, after)?;
    if evidence.last_millis + SKEW_MILLIS_MAX < evidence.highest_millis {
        return Err(format!(
            "a clock went back after {}, so no revision is known for {}: give an earlier time, or a revision",
            format_time(evidence.highest_millis),
            format_time(millis)
        ));
    }
    let unread = evidence.read_backward(archive, before);

    // The higher of the two revisions, or the only one that is known.
    let revision = evidence.early.map(|mark| mark.revision).max(evidence.unmarked_revision());
    // A snapshot can give the revision too, because the marks before a line's first snapshot are in
    // no piece.
    let snapshot = line.snapshots.iter().rfind(|file| file.millis <= millis && evidence.admits(file));
    // A piece that cannot be read does no harm if that snapshot has all its revisions.
    if let Some((piece, problem)) = unread
        && snapshot.is_none_or(|file| file.to.revision < piece.to.revision)
    {
        return Err(problem);
    }
    // `None` is less than any revision, so this fails only if neither is known.
    let revision = revision.max(snapshot.map(|file| file.to.revision)).ok_or_else(|| begins_later(line))?;
    let passed_at = evidence.late.map(|mark| mark.revision).or(evidence.ceiling);
    Ok(Goal { revision, time: Some(Time { millis, passed_at }) })
}

impl Evidence {
    /// Reads the pieces after the crossing, up to the first late mark. It stops sooner if the clock
    /// goes back across the time, or if the cluster makes no marks.
    fn read_forward(&mut self, archive: &Archive, pieces: &[&File]) -> Result<(), String> {
        let mut first_change = None;
        // Whether a frame was dated shortly after the time.
        let mut has_passed = false;
        for (index, (piece, frames)) in pieces.iter().zip(archive.read(pieces)).enumerate() {
            let frames = match frames {
                Ok(frames) => frames,
                // By its name, a piece after the first begins after the time. Its damage is
                // permanent, so all members that restore with the same private keys skip it, and
                // get the same revision.
                Err(unread @ Unread::Damaged(_)) if index > 0 => {
                    note!(
                        "Warning: {}. If the clock of the backup's source was ahead, the restore lacks \
                         the changes in that file from before {}.",
                        unread.describe(piece),
                        format_time(self.sought_millis)
                    );
                    break;
                }
                // The piece may have the deciding mark, and another member may be able to read it.
                Err(unread) => return Err(unread.describe(piece)),
            };
            for frame in &frames {
                let has_clock_gone_back = has_passed && frame.millis + SKEW_MILLIS_MAX < self.sought_millis;
                if has_clock_gone_back {
                    self.ceiling = Some(frame.after);
                    return Ok(());
                }
                let is_just_after =
                    frame.millis > self.sought_millis && frame.millis - self.sought_millis <= STEP_MILLIS_MAX;
                if is_just_after {
                    has_passed = true;
                }
                self.note_clock(frame.millis);
                self.note_frame_time(frame);
                for mark in &frame.marks {
                    if mark.millis > self.sought_millis {
                        self.late = Some(*mark);
                        self.late_frame_millis = frame.millis;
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

    /// Reads the pieces before the crossing backwards, until it has an early mark or finds that the
    /// cluster made none. If an unreadable piece stops it, it returns that piece and the reason.
    fn read_backward<'f>(&mut self, archive: &Archive, pieces: &[&'f File]) -> Option<(&'f File, String)> {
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
                self.note_frame_time(frame);
                for mark in frame.marks.iter().rev() {
                    if mark.millis <= self.sought_millis {
                        self.early = Some(*mark);
                        return None;
                    }
                    self.late = Some(*mark);
                    self.late_frame_millis = frame.millis;
                }
                // These changes got no mark until long after, so the cluster made no marks then.
                let has_changes = frame.until > frame.after;
                let is_long_unmarked = has_changes
                    && frame.millis <= self.sought_millis
                    && frame.millis + UNMARKED_MILLIS_MAX < self.late_frame_millis;
                if is_long_unmarked || self.lacks_marks(frame, &mut first_change) {
                    return None;
                }
            }
        }
        None
    }

    fn note_clock(&mut self, millis: u64) {
        if millis <= self.sought_millis {
            self.last_millis = millis;
            self.highest_millis = self.highest_millis.max(millis);
        }
    }

    fn note_frame_time(&mut self, frame: &Frame) {
        if frame.millis <= self.sought_millis {
            self.frame_times.push(Mark { millis: frame.millis, revision: frame.revision });
        }
    }

    /// The highest revision that a frame shows up to the time, for a period without marks. If there
    /// is a late mark, a frame counts only if it is not beyond that mark's revision, and the mark
    /// came too long after it to be its regular one. That delay is taken between two frames, so
    /// that an error of their clock cancels out. For example, if the late mark came in a frame
    /// dated 10:00:05, a frame dated 10:00:01 counts, and one dated 10:00:04 does not.
    fn unmarked_revision(&self) -> Option<Revision> {
        let is_unmarked = |seen: &&Mark| {
            self.late.is_none_or(|late| {
                seen.revision <= late.revision && seen.millis + MARK_DELAY_MILLIS < self.late_frame_millis
            })
        };
        self.frame_times.iter().filter(is_unmarked).map(|seen| seen.revision).max()
    }

    /// Whether the frames have had changes but no mark for so long that further reading is useless.
    /// `first_change` keeps the time of the first frame with changes that was read.
    fn lacks_marks(&self, frame: &Frame, first_change: &mut Option<u64>) -> bool {
        if self.early.is_some() || self.late.is_some() || frame.until == frame.after {
            return false;
        }
        let first_millis = *first_change.get_or_insert(frame.millis);
        first_millis.abs_diff(frame.millis) > UNMARKED_MILLIS_MAX
    }

    /// Whether the marks agree that a snapshot has nothing from after the time.
    fn admits(&self, snapshot: &File) -> bool {
        let revision = snapshot.to.revision;
        let Some(late) = self.late else { return self.ceiling.is_none_or(|ceiling| revision <= ceiling) };
        // A mark this soon after the time may be for revisions that were made before it.
        if late.millis <= self.sought_millis.saturating_add(MARK_DELAY_MILLIS) {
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
    /// member's clock is off by `error` seconds, and `marked` gives the second of a mark.
    fn revisions(
        marked: impl Fn(i64) -> Option<i64>,
        error: impl Fn(i64) -> i64,
        seconds: &[i64],
    ) -> Vec<Option<Revision>> {
        revisions_in_pieces(0, marked, error, seconds)
    }

    /// Like `revisions`, where one piece has all revisions up to `merged`.
    fn revisions_in_pieces(
        merged: Revision,
        marked: impl Fn(i64) -> Option<i64>,
        error: impl Fn(i64) -> i64,
        seconds: &[i64],
    ) -> Vec<Option<Revision>> {
        let directory = backup(merged, marked, error);
        let archive = Archive::open(directory.path(), &[]).unwrap();
        let line = archive.lines().unwrap().remove(0);
        let revision = |second: &i64| Some(resolve(&archive, &line, millis_of(*second)).ok()?.revision);
        seconds.iter().map(revision).collect()
    }

    fn backup(
        merged: Revision,
        marked: impl Fn(i64) -> Option<i64>,
        error: impl Fn(i64) -> i64,
    ) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let line = Line { number: 1, id: 7, ..Line::default() };
        fs::create_dir(directory.path().join(line.folder())).unwrap();
        let at = |revision: i64| Position { revision, index: revision.unsigned_abs() };
        let mut frames = Vec::new();
        for revision in 2..100 {
            let millis = millis_of(revision + error(revision));
            let marks =
                Vec::from_iter(marked(revision).map(|second| Mark { millis: millis_of(second), revision }));
            let frame =
                Frame { after: revision - 1, until: revision, revision, millis, marks, ..Frame::default() };
            frame.encode(&mut frames);
            if revision >= merged {
                let after = if revision == merged { 1 } else { revision - 1 };
                let path = line.piece_path(at(after), at(revision), millis, false);
                fs::write(directory.path().join(&path), piece::encode(&path, &frames)).unwrap();
                frames.clear();
            }
        }
        for revision in [1, 50] {
            let path = line.snapshot_path(at(revision), millis_of(revision + error(revision)), false);
            fs::write(directory.path().join(path), "").unwrap();
        }
        directory
    }

    #[test]
    fn a_piece_that_may_be_readable_later_is_not_passed_over() {
        // The names are 15 s ahead, so the marks of second 40 lie 15 pieces beyond that name.
        let directory = backup(0, Some, |_| 15);
        let archive = Archive::open(directory.path(), &[]).unwrap();
        let line = archive.lines().unwrap().remove(0);
        let piece = line.distinct_pieces().into_iter().find(|piece| piece.to.revision == 30).unwrap();
        let path = directory.path().join(&piece.path);
        let revision = || resolve(&archive, &line, millis_of(40)).map(|goal| goal.revision);
        assert_eq!(revision(), Ok(40));

        fs::write(&path, "damaged").unwrap();
        assert_eq!(revision(), Ok(29));
        fs::remove_file(&path).unwrap();
        assert_eq!(revision(), Err(format!("{} has vanished", piece.path)));
    }

    // Guarantee (recovery): A restore to a time gives the revision of the leader's marks, whatever
    // the clock of the member says that has fed the backup.
    #[test]
    fn the_marks_decide_and_not_the_names() {
        let seconds = [10, 21, 40, 50, 70];
        let jump = |second| if (20..23).contains(&second) { HOUR } else { 0 };
        assert_eq!(revisions(Some, |_| -15, &seconds), seconds.map(Some));
        assert_eq!(revisions(Some, |_| HOUR, &seconds), seconds.map(Some));
        assert_eq!(revisions(Some, jump, &seconds), seconds.map(Some));
    }

    #[test]
    fn without_marks_the_members_clock_counts() {
        assert_eq!(revisions(|_| None, |_| 0, &[0, 1, 10, 70]), [None, Some(1), Some(10), Some(70)]);
    }

    #[test]
    fn the_members_clock_counts_before_the_first_mark() {
        let marked = |second| (second >= 40).then_some(second);
        assert_eq!(revisions(marked, |_| 0, &[10, 35, 45]), [10, 35, 45].map(Some));
    }

    // Guarantee (recovery): After the leader's clock has gone back, a restore to a time gives no
    // later changes. It refuses a time that has occurred twice, or that the clock has left out.
    #[test]
    fn a_step_of_the_leaders_clock_brings_no_later_changes() {
        let brief = |second| if (49..52).contains(&second) { -HOUR } else { 0 };
        let found = revisions(|second| Some(second + brief(second)), brief, &[10, 47, 50, 70]);
        assert_eq!(found, [Some(10), Some(47), None, Some(70)]);

        let lasting = |second| if second >= 80 { -70 } else { 0 };
        let found = revisions(|second| Some(second + lasting(second)), lasting, &[5, 20]);
        assert_eq!(found, [Some(5), None]);
    }

    #[test]
    fn a_merged_piece_is_no_leap() {
        // Each revision takes five seconds, and the clock goes back by 180 at revision 70.
        let error = |second: i64| second * 4 - if second >= 70 { 180 } else { 0 };
        let found = revisions_in_pieces(60, |second| Some(second + error(second)), error, &[100, 250]);
        assert_eq!(found, [Some(20), None]);
    }
}

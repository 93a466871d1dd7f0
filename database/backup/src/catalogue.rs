//! The names of a backup's files, and what follows from them.
//!
//! ```text
//! line-0001-5c1f09a2b7e4d630/                       a line of history: its number and its id
//!     snapshot-REVISION-INDEX-TIME
//!     lacks-REVISION-INDEX-TIME                     the keys that a damaged member left out of it
//!     size-REVISION-INDEX-TIME-BYTES                its size when it was written or verified
//!     damaged-REVISION-INDEX-TIME                   it cannot be read, or gives other keys
//!     broken-REVISION-INDEX-TIME                    a piece before the next snapshot is damaged
//!     renew-REVISION-INDEX-TIME                     an operator asks for a newer one
//!     changes-REVISION-INDEX-REVISION-INDEX-TIME    a piece, from one position to another
//!     hash-REVISION-COMPACTED-HASH
//!     verified-TIME
//!     settings-SERIAL-KEEP-KEYS-INDEX-TIME-SHARED   see `Settings`
//! ```
//!
//! Times are in milliseconds since 1970. An encrypted file has the suffix `.age`. Pieces may
//! overlap, because small ones are merged, and because a write that seems to have failed is
//! repeated.
//!
//! The five kinds of names below `snapshot` each say something about the snapshot with the same
//! revision, index and time. Everything here follows from a listing of the target, and no file is
//! read.
//!
//! A snapshot is *complete* if it lacks no keys, and *whole* if it still has the size that was
//! noted for it and is not known to be damaged. A *rank* is an index into a line's snapshots.
//!
//! A restore begins at a snapshot, and follows the *chain* of pieces from its position up to the
//! first gap. With a snapshot at revision 10 and pieces from 8 to 15, 15 to 20 and 25 to 30, the
//! chain has the first two pieces, and revisions 21 to 25 are missing.
//!
//! A field or parameter with the name `keys` is not about the store's keys. It is the fingerprint
//! of the public keys for which files are encrypted, and 0 without encryption.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use synod_storage::mvcc::Revision;

const ENCRYPTED: &str = ".age";
/// A file with this number or a higher one in its name is ignored.
const NUMBER_LIMIT: i64 = 1 << 62;
/// Times that are further out of order show that a clock was wrong.
pub const SKEW_MILLIS_MAX: u64 = 60_000;

/// A point in a line. Leases and users change without a revision, so the log's index counts too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub revision: Revision,
    pub index: u64,
}

impl Position {
    /// Whether this position is at or after `other`, both in its revision and in its index.
    pub fn covers(self, other: Position) -> bool {
        self.revision >= other.revision && self.index >= other.index
    }

    /// The earliest position that covers both.
    pub fn join(self, other: Position) -> Position {
        Position { revision: self.revision.max(other.revision), index: self.index.max(other.index) }
    }
}

/// A snapshot or a piece. A note and a list of lacking keys have the position and the time of their
/// snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path within the target.
    pub path: String,
    pub bytes: u64,
    /// Where a piece begins. For a snapshot it equals `to`.
    pub from: Position,
    /// Where a piece ends, or the position of a snapshot. The index in a snapshot's name is read
    /// before the snapshot is taken, so its content may have a higher one.
    pub to: Position,
    /// A snapshot has no change from after this time. For a piece, the cluster had no revision
    /// after `to` up to this time.
    pub millis: u64,
}

impl File {
    pub fn is_encrypted(&self) -> bool {
        self.path.ends_with(ENCRYPTED)
    }
}

/// The cluster's answer to `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hash {
    pub revision: Revision,
    pub compacted: Revision,
    pub hash: u32,
}

/// What a writer must not forget at a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Settings {
    /// Files never change, so new settings get a new file. The one with the highest serial counts.
    pub serial: u64,
    /// How far back a restore must reach (`--keep`).
    pub keep_millis: u64,
    /// The fingerprint of the public keys; 0 without encryption.
    pub keys: u64,
    /// The index of the log from which on all files are encrypted for these keys.
    pub keys_since: u64,
    /// When the line began. Pruning removes the files that would show it.
    pub began_millis: u64,
    /// Whether the writer goes on although another cluster still writes an earlier line of the
    /// target.
    pub is_shared: bool,
}

/// An empty file that says something about a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The snapshot had this many bytes when it was written or verified.
    Size(u64),
    /// The snapshot cannot be read, has changed its size, or does not give the cluster's hash.
    Damaged,
    /// A piece between this snapshot and the next one is damaged.
    Broken,
    /// An operator has asked the writer for a newer snapshot.
    Renew,
}

/// The history of one cluster, until it is restored or loses revisions. All lists but `lacks` and
/// `notes` are sorted in ascending order.
#[derive(Clone, Debug, Default)]
pub struct Line {
    /// The number by which operators name the line. A new line gets the next one.
    pub number: u64,
    /// A random id, which the cluster's record of the backup has too.
    pub id: u64,
    pub snapshots: Vec<File>,
    /// The lists of what incomplete snapshots lack. Each is stored before its snapshot.
    pub lacks: Vec<File>,
    pub pieces: Vec<File>,
    pub hashes: Vec<Hash>,
    /// The times of successful verifications.
    pub verified: Vec<u64>,
    pub notes: Vec<(Note, File)>,
    /// Every version of the settings. Lines that Synod 0.1.4 has written have none.
    pub all_settings: Vec<Settings>,
}

/// The pieces that follow a position without a gap.
#[derive(Debug)]
pub struct Chain<'l> {
    pub pieces: Vec<&'l File>,
    /// The position that the pieces lead to.
    pub end: Position,
    /// The time up to which the chain has all changes.
    pub millis: u64,
    /// The first piece after the gap that ends the chain; `None` if no piece follows.
    pub beyond: Option<&'l File>,
}

/// The lines of a target with these files and sizes, by number. Other files are left alone.
pub fn lines(files: impl IntoIterator<Item = (String, u64)>) -> Vec<Line> {
    let mut lines = BTreeMap::new();
    for (path, bytes) in files {
        let Some(LinePath { number, id, name }) = LinePath::parse(&path) else { continue };
        let name = name.to_owned();
        let line = lines.entry((number, id)).or_insert(Line { number, id, ..Line::default() });
        line.add(&name, path, bytes);
    }
    for line in lines.values_mut() {
        line.snapshots.sort_by_key(|file| (file.to, file.millis));
        // A merged piece comes before the small ones that it replaces, so that a chain prefers it.
        line.pieces.sort_by_key(|file| (file.from, Reverse(file.to), file.millis));
        line.hashes.sort_unstable();
        line.verified.sort_unstable();
        line.all_settings.sort_unstable();
    }
    lines.into_values().collect()
}

/// The path of a file in the folder of a line.
struct LinePath<'p> {
    number: u64,
    id: u64,
    name: &'p str,
}

impl LinePath<'_> {
    fn parse(path: &str) -> Option<LinePath<'_>> {
        let (folder, name) = path.strip_prefix("line-")?.split_once('/')?;
        let (number, id) = folder.split_once('-')?;
        let number: u32 = number.parse().ok()?;
        let id = u64::from_str_radix(id, 16).ok()?;
        Some(LinePath { number: number.into(), id, name })
    }
}

impl Line {
    /// Adds a file by what its name says. A name that cannot be read adds nothing.
    fn add(&mut self, name: &str, path: String, bytes: u64) -> Option<()> {
        let (kind, numbers) = name.strip_suffix(ENCRYPTED).unwrap_or(name).split_once('-')?;
        let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number < NUMBER_LIMIT);
        let numbers: Vec<i64> = numbers.split('-').map(number).collect::<Option<_>>()?;

        let at = |revision, index: i64| Position { revision, index: index.unsigned_abs() };
        let file = |from, to, millis: i64| File { path, bytes, from, to, millis: millis.unsigned_abs() };
        match (kind, &numbers[..]) {
            ("snapshot", &[revision, index, millis]) => {
                self.snapshots.push(file(at(revision, index), at(revision, index), millis));
            }
            ("lacks", &[revision, index, millis]) => {
                self.lacks.push(file(at(revision, index), at(revision, index), millis));
            }
            ("size", &[revision, index, millis, size]) => {
                let note = Note::Size(size.unsigned_abs());
                self.notes.push((note, file(at(revision, index), at(revision, index), millis)));
            }
            ("damaged" | "broken" | "renew", &[revision, index, millis]) => {
                let note = match kind {
                    "damaged" => Note::Damaged,
                    "broken" => Note::Broken,
                    _ => Note::Renew,
                };
                self.notes.push((note, file(at(revision, index), at(revision, index), millis)));
            }
            ("settings", &[serial, keep_millis, keys, keys_since, began_millis, shared]) => {
                self.all_settings.push(Settings {
                    serial: serial.unsigned_abs(),
                    keep_millis: keep_millis.unsigned_abs(),
                    keys: keys.unsigned_abs(),
                    keys_since: keys_since.unsigned_abs(),
                    began_millis: began_millis.unsigned_abs(),
                    is_shared: shared != 0,
                });
            }
            ("changes", &[after, first, until, last, millis]) => {
                self.pieces.push(file(at(after, first), at(until, last), millis));
            }
            ("hash", &[revision, compacted, hash]) => {
                self.hashes.push(Hash { revision, compacted, hash: hash.try_into().ok()? });
            }
            ("verified", &[millis]) => self.verified.push(millis.unsigned_abs()),
            _ => {}
        }
        Some(())
    }

    pub fn folder(&self) -> String {
        format!("line-{:04}-{:016x}", self.number, self.id)
    }

    pub fn snapshot_path(&self, at: Position, millis: u64, is_encrypted: bool) -> String {
        let suffix = if is_encrypted { ENCRYPTED } else { "" };
        format!("{}/snapshot-{:012}-{}-{millis}{suffix}", self.folder(), at.revision, at.index)
    }

    pub fn lacks_path(&self, at: Position, millis: u64, is_encrypted: bool) -> String {
        self.snapshot_path(at, millis, is_encrypted).replace("/snapshot-", "/lacks-")
    }

    /// The list of the keys that a snapshot lacks; `None` if it has all.
    pub fn lacks_of(&self, snapshot: &File) -> Option<&File> {
        self.lacks.iter().find(|list| list.to == snapshot.to && list.millis == snapshot.millis)
    }

    pub fn note_path(&self, note: Note, at: Position, millis: u64) -> String {
        let is_encrypted = false;
        let path = |kind| self.snapshot_path(at, millis, is_encrypted).replace("/snapshot-", kind);
        match note {
            Note::Size(bytes) => format!("{}-{bytes}", path("/size-")),
            Note::Damaged => path("/damaged-"),
            Note::Broken => path("/broken-"),
            Note::Renew => path("/renew-"),
        }
    }

    /// The notes about the snapshot with this position and time.
    fn notes_of(&self, at: Position, millis: u64) -> impl Iterator<Item = &(Note, File)> {
        self.notes.iter().filter(move |(_, file)| file.to == at && file.millis == millis)
    }

    pub fn has_note(&self, snapshot: &File, wanted: Note) -> bool {
        self.notes_of(snapshot.to, snapshot.millis).any(|(note, _)| *note == wanted)
    }

    /// Whether the snapshot itself is known to be damaged, whatever the pieces after it are.
    pub fn is_damaged(&self, snapshot: &File) -> bool {
        let shows_damage = |note: Note| match note {
            Note::Size(bytes) => bytes != snapshot.bytes,
            Note::Damaged => true,
            Note::Broken | Note::Renew => false,
        };
        snapshot.bytes == 0
            || self.notes_of(snapshot.to, snapshot.millis).any(|(note, _)| shows_damage(*note))
    }

    /// Whether the snapshot has its noted size and no known damage, so that the files which it
    /// replaces may be deleted. Snapshots of 0.1.4 have no noted size until they are verified.
    pub fn is_whole(&self, snapshot: &File) -> bool {
        self.has_note(snapshot, Note::Size(snapshot.bytes)) && !self.is_damaged(snapshot)
    }

    /// Whether an operator has asked for a newer snapshot than the one with this position and time.
    pub fn wants_successor(&self, at: Position, millis: u64) -> bool {
        self.notes_of(at, millis).any(|(note, _)| *note == Note::Renew)
    }

    /// The time at which the line began, as far as that is known; 0 if it is not.
    pub fn began_millis(&self) -> u64 {
        let stored = self.settings().map(|settings| settings.began_millis);
        stored.into_iter().chain(self.snapshots.first().map(|file| file.millis)).min().unwrap_or(0)
    }

    pub fn settings(&self) -> Option<Settings> {
        self.all_settings.last().copied()
    }

    pub fn settings_path(&self, settings: Settings) -> String {
        let Settings { serial, keep_millis, keys, keys_since, began_millis, is_shared } = settings;
        let shared = u8::from(is_shared);
        format!(
            "{}/settings-{serial}-{keep_millis}-{keys}-{keys_since}-{began_millis}-{shared}",
            self.folder()
        )
    }

    /// Whether the line's last writer has encrypted its files.
    pub fn is_encrypted(&self) -> bool {
        match self.pieces.iter().max_by_key(|piece| piece.to).or(self.snapshots.last()) {
            Some(file) => file.is_encrypted(),
            None => self.settings().is_some_and(|settings| settings.keys != 0),
        }
    }

    /// Whether the last writer is known to have used the public keys with this fingerprint, or no
    /// encryption if it is 0.
    pub fn is_sealed_with(&self, keys: u64) -> bool {
        self.settings().unwrap_or_default().keys == keys && self.is_encrypted() == (keys != 0)
    }

    /// Whether the public keys have changed since a snapshot was taken.
    pub fn has_earlier_keys(&self, snapshot: &File) -> bool {
        snapshot.to.index < self.settings().unwrap_or_default().keys_since
    }

    /// The newest snapshot, if a writer with the fingerprint `keys` can build on it. The snapshot
    /// and all later pieces must be encrypted for those public keys, and have no known damage or
    /// gap.
    pub fn base(&self, keys: u64) -> Option<&File> {
        let newest = self.snapshots.last()?;
        let has_keys = self.is_sealed_with(keys)
            && newest.is_encrypted() == (keys != 0)
            && !self.has_earlier_keys(newest);
        let is_sound = !self.is_damaged(newest)
            && !self.has_note(newest, Note::Broken)
            && self.chain(newest.to, 0).beyond.is_none();
        (has_keys && is_sound).then_some(newest)
    }

    /// The rank of the newest snapshot that `fits`, is complete, and is not known to be damaged.
    pub fn last_complete(&self, fits: impl Fn(&File) -> bool) -> Option<usize> {
        self.snapshots
            .iter()
            .rposition(|file| self.lacks_of(file).is_none() && !self.is_damaged(file) && fits(file))
    }

    pub fn piece_path(&self, from: Position, to: Position, millis: u64, is_encrypted: bool) -> String {
        let suffix = if is_encrypted { ENCRYPTED } else { "" };
        let [from, to] = [from, to].map(|at| format!("{:012}-{}", at.revision, at.index));
        format!("{}/changes-{from}-{to}-{millis}{suffix}", self.folder())
    }

    pub fn hash_path(&self, Hash { revision, compacted, hash }: Hash) -> String {
        format!("{}/hash-{revision:012}-{compacted}-{hash}", self.folder())
    }

    pub fn verified_path(&self, millis: u64) -> String {
        format!("{}/verified-{millis}", self.folder())
    }

    /// The pieces that lead on from `start`, up to the first gap. `millis` is the time of `start`.
    /// Callers that do not need the chain's time pass 0.
    pub fn chain(&self, start: Position, millis: u64) -> Chain<'_> {
        let mut chain = Chain { pieces: Vec::new(), end: start, millis, beyond: None };
        for piece in &self.pieces {
            let follows_gap = !chain.end.covers(piece.from);
            if follows_gap {
                chain.beyond = Some(piece);
                break;
            }
            let extends_chain = !chain.end.covers(piece.to);
            if extends_chain {
                chain.end = chain.end.join(piece.to);
                chain.pieces.push(piece);
                // A later piece with a much earlier time shows that the chain's time was from the
                // future. That time must not outlast the correction of its clock.
                if piece.millis + SKEW_MILLIS_MAX < chain.millis {
                    chain.millis = piece.millis;
                }
            }
            // The piece of an idle cluster brings only its time.
            if piece.to.revision >= chain.end.revision {
                chain.millis = chain.millis.max(piece.millis);
            }
        }
        chain
    }

    /// The pieces without those that a merged one has replaced.
    pub fn distinct_pieces(&self) -> Vec<&File> {
        let mut distinct: Vec<&File> = Vec::new();
        for piece in &self.pieces {
            if distinct.last().is_none_or(|last| !last.to.covers(piece.to)) {
                distinct.push(piece);
            }
        }
        distinct
    }

    /// The stretches of the line in which every moment can be restored, each as its first snapshot
    /// and the chain from there.
    pub fn ranges(&self) -> Vec<(&File, Chain<'_>)> {
        let mut ranges: Vec<(&File, Chain<'_>)> = Vec::new();
        for snapshot in &self.snapshots {
            match ranges.last_mut() {
                // The last stretch runs to the end of the line, and has this snapshot's revision. A
                // snapshot at its very end can still extend its time.
                Some((_, chain)) if chain.end.revision >= snapshot.to.revision && chain.beyond.is_none() => {
                    if snapshot.to.revision == chain.end.revision {
                        chain.millis = chain.millis.max(snapshot.millis);
                    }
                }
                // The last stretch ends at a gap, but only after this snapshot.
                Some((_, chain)) if chain.end.covers(snapshot.to) => {}
                _ => ranges.push((snapshot, self.chain(snapshot.to, snapshot.millis))),
            }
        }
        ranges
    }

    /// The time of the file with the highest position; 0 without files. An earlier file may have a
    /// later time, from a wrong clock.
    pub fn millis(&self) -> u64 {
        let files = self.snapshots.iter().chain(&self.pieces);
        files.max_by_key(|file| (file.to, file.millis)).map_or(0, |file| file.millis)
    }

    /// The time of the last moment that can be restored; 0 without a snapshot.
    pub fn last_millis(&self) -> u64 {
        self.snapshots.last().map_or(0, |file| self.chain(file.to, file.millis).millis)
    }

    pub fn last_revision(&self) -> Revision {
        self.snapshots.iter().chain(&self.pieces).map(|file| file.to.revision).max().unwrap_or(0)
    }

    pub fn is_empty(&self) -> bool {
        self.snapshots.is_empty() && self.pieces.is_empty()
    }

    pub fn bytes(&self) -> u64 {
        self.snapshots.iter().chain(&self.pieces).map(|file| file.bytes).sum()
    }

    /// All its files. Snapshots come first, so that an interrupted removal leaves no gap.
    pub fn paths(&self) -> Vec<String> {
        let notes = self.notes.iter().map(|(_, file)| file);
        let files = self.snapshots.iter().chain(&self.lacks).chain(notes).chain(&self.pieces);
        files
            .map(|file| file.path.clone())
            .chain(self.hashes.iter().map(|hash| self.hash_path(*hash)))
            .chain(self.verified.iter().map(|millis| self.verified_path(*millis)))
            .chain(self.all_settings.iter().map(|settings| self.settings_path(*settings)))
            .collect()
    }

    /// The paths of the files that no restore to the time `since` or a later one needs. `now` shows
    /// which files are dated in the future. Snapshots come first, so that an interrupted removal
    /// leaves no gap.
    pub fn expired(&self, since: u64, now: u64) -> Vec<String> {
        // A file from the future does not count as recent, or it would stay for ever.
        let is_recent =
            |file: &File| file.millis > since && file.millis <= now.saturating_add(SKEW_MILLIS_MAX);
        let first_recent = self.snapshots.iter().find(|file| is_recent(file));
        // A snapshot that is dated too early must not take recent ones with it. So it is old only
        // if its position is not after that of the first recent one.
        let is_old =
            |file: &File| file.millis <= since && first_recent.is_none_or(|recent| file.to <= recent.to);
        let is_usable = |file: &File| is_old(file) && self.is_whole(file);
        let Some(kept_rank) = self.oldest_needed(is_usable) else { return Vec::new() };

        // `kept` is the oldest snapshot that stays. The other variables are what expires, by kind.
        let kept = &self.snapshots[kept_rank];
        let snapshots = &self.snapshots[..kept_rank];
        let lacks = snapshots.iter().filter_map(|file| self.lacks_of(file));
        // An upload that has failed at its end leaves a note without a snapshot.
        let notes = self.notes.iter().map(|(_, file)| file);
        let notes = notes.filter(|file| (file.to, file.millis) < (kept.to, kept.millis));
        // The last piece stays, because it shows a writer where to continue.
        let pieces = &self.pieces[..self.pieces.len().saturating_sub(1)];
        let pieces = pieces.iter().filter(|file| kept.to.covers(file.to) && !is_recent(file));
        let hashes = self.hashes.iter().filter(|hash| hash.revision < kept.to.revision);
        let hashes = hashes.map(|hash| self.hash_path(*hash));
        // Only the newest verification stays.
        let verified = self.verified.iter().rev().skip(1).map(|millis| self.verified_path(*millis));

        let files = snapshots.iter().chain(lacks).chain(notes).chain(pieces);
        files.map(|file| file.path.clone()).chain(hashes).chain(verified).collect()
    }

    /// The rank of the oldest snapshot that must stay. `is_usable` says whether a snapshot may take
    /// the place of the earlier ones. `None` if no snapshot may, so that all stay.
    fn oldest_needed(&self, is_usable: impl Fn(&File) -> bool) -> Option<usize> {
        if let Some(rank) = self.last_complete(&is_usable) {
            return Some(rank);
        }
        // Every usable snapshot lacks keys. So the first complete one before them stays even if it
        // is damaged, because it may be the last copy of those keys.
        let usable = self.snapshots.iter().rposition(is_usable)?;
        let complete = self.snapshots[..usable].iter().position(|file| self.lacks_of(file).is_none());
        Some(complete.unwrap_or(usable))
    }
}

impl Chain<'_> {
    /// Names the gap at its end, if there is one.
    pub fn gap(&self) -> Option<String> {
        let last = self.end.revision;
        let next = self.beyond?;
        let lost = match next.from.revision - last {
            ..=0 => format!("changes of leases or users at revision {last} are"),
            1 => format!("revision {} is", last + 1),
            _ => format!("revisions {} to {} are", last + 1, next.from.revision),
        };
        Some(format!("{lost} missing before {}", next.path))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Step `n` is at second `n`. Every third step makes no revision.
    fn at(step: u64) -> Position {
        Position { revision: (step - step / 3) as i64 + 1, index: step }
    }

    fn line_of(snapshots: &[u64], pieces: &[(u64, u64)]) -> Line {
        let line = Line { number: 1, id: 7, ..Line::default() };
        let sizes = snapshots.iter().map(|step| line.note_path(Note::Size(1), at(*step), step * 1_000));
        let snapshots = snapshots.iter().map(|step| line.snapshot_path(at(*step), step * 1_000, false));
        let pieces = pieces.iter().map(|(from, to)| line.piece_path(at(*from), at(*to), to * 1_000, true));
        let strays = ["notes.txt", "line-1-7/changes-1-2", "line-1-7/snapshot-1-1-1#3"].map(String::from);
        lines(snapshots.chain(sizes).chain(pieces).chain(strays).map(|path| (path, 1))).remove(0)
    }

    fn add_note(line: &mut Line, note: Note, rank: usize) {
        line.notes.push((note, line.snapshots[rank].clone()));
    }

    fn expired_snapshots(line: &Line, since: u64) -> usize {
        let expired = line.expired(since, 10_000);
        line.snapshots.iter().filter(|file| expired.contains(&file.path)).count()
    }

    /// The last step that a restore reaches from the one at `start`.
    fn reach(start: u64, pieces: &[(u64, u64)]) -> u64 {
        let further =
            pieces.iter().filter(|(from, to)| *from <= start && *to > start).map(|(_, to)| *to).max();
        further.map_or(start, |to| reach(to, pieces))
    }

    proptest! {
        // Guarantee (recovery): A restore uses the pieces of a backup up to the first missing one,
        // however they overlap. Pruning keeps every moment of the retained period.
        #[test]
        fn a_chain_ends_at_the_first_gap_and_survives_pruning(
            snapshots in prop::collection::btree_set(0..30u64, 1..4),
            pieces in prop::collection::vec((0..30u64, 0..6u64).prop_map(|(from, length)| (from, from + length)), 0..40),
            kept_since in 0..35u64,
        ) {
            let line = line_of(&Vec::from_iter(snapshots.clone()), &pieces);
            for start in &snapshots {
                let (chain, end) = (line.chain(at(*start), start * 1_000), reach(*start, &pieces));
                prop_assert_eq!((chain.end, chain.millis), (at(end), end * 1_000));
                prop_assert_eq!(chain.gap().is_some(), pieces.iter().any(|(from, _)| *from > end));
            }
            let expired = line.expired(kept_since * 1_000, 40_000);
            let all = line.snapshots.iter().chain(&line.pieces).map(|file| (file.path.clone(), 1));
            let pruned = lines(all.filter(|(path, _)| !expired.contains(path))).remove(0);
            let has = |line: &Line, step: u64| {
                let base = line.snapshots.iter().rfind(|file| file.to.index <= step);
                base.is_some_and(|base| line.chain(base.to, 0).end.covers(at(step)))
            };
            for step in kept_since..36 {
                prop_assert_eq!(has(&pruned, step), has(&line, step), "step {}", step);
            }
            prop_assert!(pruned.snapshots.iter().filter(|file| file.to.index <= kept_since).count() <= 1);
        }
    }

    // Guarantee (recovery): A snapshot that lacks keys does not make an earlier one expire.
    #[test]
    fn the_last_complete_snapshot_stays() {
        let mut line = line_of(&[0, 2, 4], &[(0, 2), (2, 4), (4, 9)]);
        let path = line.lacks_path(at(4), 4_000, false);
        line.lacks = lines([(path, 1)]).remove(0).lacks;
        assert_eq!(
            line.expired(9_001, 10_000),
            [&line.snapshots[0], &line.notes[0].1, &line.pieces[0]].map(|file| file.path.clone())
        );
        add_note(&mut line, Note::Damaged, 0);
        add_note(&mut line, Note::Damaged, 1);
        assert_eq!(expired_snapshots(&line, 9_001), 0);
    }

    // Guarantee (recovery): A snapshot that a verification has found damaged, or that a wrong clock
    // has dated too early, does not make an earlier one expire.
    #[test]
    fn a_damaged_or_misdated_snapshot_replaces_none() {
        let mut line = line_of(&[2, 4], &[]);
        assert_eq!(expired_snapshots(&line, 5_000), 1);
        add_note(&mut line, Note::Damaged, 1);
        assert!(line.expired(5_000, 9_000).is_empty());

        let mut line = line_of(&[2, 4], &[]);
        line.snapshots[1].millis = 0;
        add_note(&mut line, Note::Size(1), 1);
        assert!(line.expired(1_000, 9_000).is_empty());
    }

    #[test]
    fn a_time_from_the_future_does_not_last() {
        let mut line = line_of(&[0, 4], &[(0, 2), (2, 4), (4, 9)]);
        line.snapshots[0].millis = 3_600_000;
        line.pieces[0].millis = 3_600_000;
        assert_eq!(line.ranges()[0].1.millis, 9_000);
        assert_eq!(line.millis(), 9_000);
        assert_eq!(line.expired(5_000, 9_000).len(), 4);
    }

    // Guarantee (recovery): A snapshot makes an earlier one expire only if it has the size with
    // which it was written.
    #[test]
    fn a_snapshot_of_another_or_an_unknown_size_replaces_none() {
        let mut line = line_of(&[2, 4], &[]);
        line.snapshots[1].bytes = 7;
        assert!(line.is_damaged(&line.snapshots[1]));
        assert_eq!(expired_snapshots(&line, 5_000), 0);
        line.notes.clear();
        assert!(!line.is_damaged(&line.snapshots[1]));
        assert_eq!(expired_snapshots(&line, 5_000), 0);
    }
}

//! The check of a member's own log at its start.
//!
//! A log that has lost its end looks like one whose last writes were torn by a crash, so the
//! evidence must lie elsewhere. The driver keeps a [`LogNote`] apart from the log, and renews it
//! several times a second without a sync. A note that is old is still true.
//!
//! Not every record that is missing is a loss. The next start needs only the term, the vote, the
//! boot number and the entries that the store lacks. If the records behind the last damage and the
//! note have all of these, the member goes on with its vote. Otherwise it goes on with a log that
//! it once had, as a [recovering](super::Condition::Recovering) member.
//!
//! The *base* of a log is the point after which its entries begin. A *run* is a sequence of intact
//! records without a gap. Damage cuts a log into several runs, and [`LogEvidence::judge`] builds
//! the new log from one of them.
//!
//! Records and entries are numbered separately. A record holds one write: a boot number, a vote, a
//! base, or some entries. If records 4 and 5 of 8 are damaged, the runs are 1 to 3 and 6 to 8. A
//! note that was taken at record 5 or later still has any vote that was in the gap.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{self as raft, Configuration, Entry, EntryId, Index, Payload, SnapshotMeta, Term};
use synod_storage::mvcc::StoreError;

use crate::codec::{Codec, decode, unknown_version};
use crate::metadata::{META_HELD, META_POINT, decode_point};
use crate::node::{Node, Write};
use crate::repair::remnant::Remnant;

/// How far a log had reached when the note was taken. The fields other than `records` and `durable`
/// may include writes that were not durable yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogNote {
    /// The durable records, counted over all lives.
    pub records: u64,
    term: Term,
    vote: Option<NodeId>,
    boot: u64,
    /// The last entry.
    last: EntryId,
    /// The last durable entry after the base, or the default if none is known. The binary form of
    /// a note was released without it, so a driver stores it separately.
    pub durable: EntryId,
}

impl Codec for LogNote {
    fn encode(&self, out: &mut impl BufMut) {
        self.records.encode(out);
        self.term.encode(out);
        self.vote.encode(out);
        self.boot.encode(out);
        self.last.encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<LogNote> {
        Some(LogNote {
            records: decode(bytes)?,
            term: decode(bytes)?,
            vote: decode(bytes)?,
            boot: decode(bytes)?,
            last: decode(bytes)?,
            durable: EntryId::default(),
        })
    }
}

/// What a start has found in the log.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FoundLog {
    /// The sound writes, oldest first.
    pub writes: Vec<Write>,
    /// For each of the `writes`, the number of its record, from 1. A gap shows damaged records.
    pub numbers: Vec<u64>,
    /// The number of the last record; `None` if the end is damaged.
    pub records: Option<u64>,
    /// Whether the log cannot be opened as it is.
    pub is_damaged: bool,
}

/// What a start knows of the log without reading it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogEvidence {
    /// The last note. Older versions leave none.
    pub note: Option<LogNote>,
    /// An entry that is known to be committed.
    pub committed: EntryId,
    /// The records in the log, if the last life has ended in order.
    pub stopped_at: Option<u64>,
    /// The store's last entry.
    pub applied: SnapshotMeta,
    /// The base of a log that was never compacted: index 0, with the founders.
    origin: SnapshotMeta,
    /// Whether the keyspace is divided.
    is_divided: bool,
}

/// The result of [`LogEvidence::judge`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogVerdict {
    /// The member starts on its log as it is.
    Sound,
    /// The log must be replaced, and the member has lost nothing that it needs.
    Whole(NewLog),
    /// The log must be replaced, and the member may have lost votes and entries. It must be
    /// recovering, durably, before that.
    Lost(NewLog),
    /// The store lacks entries that the log has dropped, up to this one.
    StoreBehind(Index),
}

/// The log that takes the place of a damaged one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewLog {
    /// The number of the record before its first. Peers must not see the count go back.
    pub after: u64,
    /// Its records. The first two are the boot number and the vote.
    pub writes: Vec<Write>,
    /// The last entry that the member still has, in the log or in the store.
    pub last: Index,
    /// The voters as of that entry.
    pub voters: BTreeSet<NodeId>,
}

impl NewLog {
    /// Takes the boot number, the vote and the count of records from the result of a reading that
    /// has found more of the log.
    pub fn take_votes_of(&mut self, fuller: &NewLog) {
        self.writes[..2].clone_from_slice(&fuller.writes[..2]);
        self.after = self.after.max(fuller.after);
    }
}

impl LogNote {
    /// The note of a node that has started, and has been told that this many `records` are durable.
    pub fn of(node: &Node, records: u64) -> LogNote {
        let raft = node.raft();
        let log = raft.log();
        // Raft counts the base as durable before its record is, so only a later entry is evidence.
        let durable = match log.term(log.durable()) {
            Some(term) if log.durable() > log.base().index => EntryId { term, index: log.durable() },
            _ => EntryId::default(),
        };
        LogNote {
            records,
            term: raft.term(),
            vote: raft.vote(),
            boot: node.boot(),
            last: log.last(),
            durable,
        }
    }
}

impl FoundLog {
    /// Adds a write with the number of its record.
    pub fn push(&mut self, number: u64, write: Write) {
        self.numbers.push(number);
        self.writes.push(write);
    }

    /// The runs, oldest first. If the end of the log is known, the last run reaches it, and may be
    /// empty for that.
    fn runs(&self) -> Vec<Run<'_>> {
        let mut runs = Vec::new();
        let mut rest = &self.writes[..];
        for numbers in self.numbers.chunk_by(|number, next| number + 1 == *next) {
            let writes = rest.split_off(..numbers.len()).expect("each write has a number");
            runs.push(Run::of(numbers[0] - 1, writes));
        }
        if let Some(records) = self.records
            && self.numbers.last() != Some(&records)
        {
            runs.push(Run::of(records, &[]));
        }
        runs
    }
}

impl LogEvidence {
    /// The evidence of a store whose metadata `meta` reads, in a cluster that has begun with these
    /// `founders`. The caller adds what the member has noted.
    ///
    /// # Errors
    /// When the store cannot be read, or is of another version.
    pub fn of_store<E: From<StoreError>>(
        meta: impl Fn(&[u8]) -> Result<Option<Bytes>, E>,
        founders: Configuration,
    ) -> Result<LogEvidence, E> {
        let origin = SnapshotMeta { configuration: founders, ..SnapshotMeta::default() };
        let applied = match meta(META_POINT)? {
            Some(bytes) => {
                let (point, _) =
                    decode_point(bytes).ok_or_else(|| unknown_version("log position and membership"))?;
                point
            }
            None => origin.clone(),
        };
        let is_divided = meta(META_HELD)?.is_some();
        Ok(LogEvidence {
            note: None,
            committed: EntryId::default(),
            stopped_at: None,
            applied,
            origin,
            is_divided,
        })
    }

    /// Decides with which log a member starts.
    pub fn judge(&self, found: &FoundLog) -> LogVerdict {
        let mut runs = found.runs();
        let base = runs.iter().filter_map(|run| Some(run.base?.index)).max();
        if let Some(base) = base.filter(|base| *base > self.applied.index) {
            return LogVerdict::StoreBehind(base);
        }

        let last_noted = self.note.map_or(0, |note| note.records);
        let last_found = found.records.or(found.numbers.last().copied()).unwrap_or(0);
        // This is the number of the last record that is known to have been written.
        let last_written = last_noted.max(last_found);
        let has_end = found.records == Some(last_written);
        if has_end && !found.is_damaged && self.is_one_whole_run(&runs) {
            return LogVerdict::Sound;
        }

        // After an orderly stop, the note describes the very end of the log. It can then stand in
        // for lost last records, as an empty run.
        let is_noted_to_end =
            self.note.is_some() && self.stopped_at == Some(last_noted) && last_noted == last_written;
        let lacks_last_records = !has_end && found.numbers.last() != Some(&last_written);
        if is_noted_to_end && lacks_last_records {
            runs.push(Run::of(last_written, &[]));
        }
        // The damage does not matter if the last run has all that a start needs.
        if (has_end || is_noted_to_end)
            && let Some(last) = runs.last()
            && self.replaces_all_before(last)
            && let Some(log) = self.log_of(last)
        {
            return LogVerdict::Whole(self.new_log(last_written, &runs, log));
        }

        LogVerdict::Lost(self.new_log(last_written, &runs, self.log_after_loss(&runs)))
    }

    /// What a log that is [`LogVerdict::Lost`] still has, if its vote and its last entry are known.
    pub fn remnant(&self, found: &FoundLog) -> Option<Remnant> {
        let runs = found.runs();
        let note = self.note?;
        let last_run = runs.last()?;
        // Only the note knows what was in the missing records. So it must have been taken after the
        // last gap, and the log must reach at least as far as the note.
        let is_note_in_last_run = (last_run.after..=found.records?).contains(&note.records);
        if !is_note_in_last_run {
            return None;
        }
        let last = if last_run.sets_end { last_run.entries.last()?.id() } else { note.last };
        let entries = runs.iter().map(|run| run.entries.iter().copied().cloned().collect());
        Some(Remnant::new(last, entries.collect()))
    }

    /// Whether there is only one run, which lacks no earlier records that a start needs.
    fn is_one_whole_run(&self, runs: &[Run<'_>]) -> bool {
        let [run] = runs else { return false };
        run.is_whole_log(self.applied.index) && !self.note.is_some_and(|note| run.lacks(note.durable))
    }

    /// The log of a member that may have lost something: the usable one that reaches furthest, or
    /// else an empty one.
    fn log_after_loss<'a>(&'a self, runs: &'a [Run<'a>]) -> UsableLog<'a> {
        let newest = runs.iter().filter_map(|run| self.log_of(run)).max_by_key(UsableLog::last);
        // In a divided keyspace an empty log begins at the origin, because other replicas may need
        // old entries.
        let base = if self.is_divided { &self.origin } else { &self.applied };
        newest.unwrap_or(UsableLog { base, entries: &[] })
    }

    /// Whether the records before a run are not needed, because the run and the note have the vote
    /// and the boot number, and show where the entries end. A note counts only if it is at least as
    /// new as those records.
    fn replaces_all_before(&self, run: &Run<'_>) -> bool {
        match self.note.filter(|note| note.records >= run.after) {
            Some(note) => run.sets_end || note.last.index <= self.applied.index,
            None => run.sets_end && run.vote.is_some() && run.boot.is_some(),
        }
    }

    /// The log that a run leaves; `None` if its entries cannot be joined to its base or to the
    /// store's last entry.
    fn log_of<'a>(&'a self, run: &'a Run<'a>) -> Option<UsableLog<'a>> {
        // A base alone says nothing about the entries after it.
        if let Some(base) = run.fitting_base()
            && (run.sets_end || base.index >= self.applied.index)
        {
            return Some(UsableLog { base, entries: &run.entries });
        }
        // With shards a log must reach back as far as the others do, for replicas that are behind.
        if self.is_divided {
            return None;
        }
        self.log_after_store(run)
    }

    /// The log whose base is the store's last entry, with the later entries of a run; `None` if
    /// these may not continue that entry.
    fn log_after_store<'a>(&'a self, run: &'a Run<'a>) -> Option<UsableLog<'a>> {
        let applied = self.applied.last_included();
        let committed = self.committed;
        let applied_count = run.entries.partition_point(|entry| entry.index <= applied.index);
        let (before, entries) = run.entries.split_at(applied_count);
        // Entries that are not committed may continue another history than the store's. So the run
        // must go on in the term of the store's last entry, have that entry itself, or have a later
        // one that is known to be committed.
        let is_committed = |entry: &&Entry| entry.term == committed.term && entry.index <= committed.index;
        let follows = |first: &&Entry| {
            first.index == applied.index.next()
                && (first.term == applied.term
                    || before.last().is_some_and(|last| last.id() == applied)
                    || entries.iter().any(is_committed))
        };
        entries.first().is_none_or(follows).then_some(UsableLog { base: &self.applied, entries })
    }

    /// The records that replace the log: the highest boot number and the latest vote of all `runs`
    /// and the note, and then `log`. `after` is as in `NewLog`.
    fn new_log(&self, after: u64, runs: &[Run<'_>], log: UsableLog<'_>) -> NewLog {
        let note = self.note.unwrap_or_default();
        // The highest term wins. Within a term, a vote is greater than `None`.
        let (term, vote) = runs.iter().filter_map(|run| run.vote).fold((note.term, note.vote), Ord::max);
        let number = runs.iter().filter_map(|run| run.boot).fold(note.boot, Ord::max);
        let mut writes = vec![
            Write::Boot { number },
            Write::Raft(raft::Write::Vote { term, vote }),
            Write::Raft(raft::Write::Reset(log.base.clone())),
        ];
        for &entry in log.entries {
            writes.push(Write::Raft(raft::Write::Append(vec![entry.clone()])));
        }

        let mut last = self.applied.index;
        let mut voters = &self.applied.configuration.voters;
        for entry in log.entries.iter().filter(|entry| entry.index > self.applied.index) {
            last = entry.index;
            if let Payload::Configuration(configuration) = &entry.payload {
                voters = &configuration.voters;
            }
        }
        NewLog { after, writes, last, voters: voters.clone() }
    }
}

/// A base and the entries after it, with which a member can start.
struct UsableLog<'a> {
    base: &'a SnapshotMeta,
    entries: &'a [&'a Entry],
}

impl UsableLog<'_> {
    fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base.last_included(), |last| last.id())
    }
}

/// The state that records without a gap leave behind.
#[derive(Default)]
struct Run<'a> {
    /// The number of the record before the first.
    after: u64,
    vote: Option<(Term, Option<NodeId>)>,
    boot: Option<u64>,
    base: Option<&'a SnapshotMeta>,
    entries: Vec<&'a Entry>,
    /// Whether it shows where the log's entries end. An append or a reset does, because it drops
    /// all later entries of earlier records.
    sets_end: bool,
}

impl<'a> Run<'a> {
    fn of(after: u64, writes: &'a [Write]) -> Run<'a> {
        let mut run = Run { after, ..Run::default() };
        for write in writes {
            match write {
                Write::Boot { number } => run.boot = run.boot.max(Some(*number)),
                Write::Raft(raft::Write::Vote { term, vote }) => run.vote = Some((*term, *vote)),
                Write::Raft(raft::Write::Append(entries)) => {
                    let Some(first) = entries.first() else { continue };
                    run.entries.truncate(run.entries.partition_point(|entry| entry.index < first.index));
                    run.entries.extend(entries);
                    run.sets_end = true;
                }
                Write::Raft(raft::Write::Base(point)) => {
                    run.entries.drain(..run.entries.partition_point(|entry| entry.index <= point.index));
                    run.base = Some(point);
                }
                Write::Raft(raft::Write::Reset(point)) => {
                    run.entries.clear();
                    run.base = Some(point);
                    run.sets_end = true;
                }
            }
        }
        run
    }

    /// Its base, unless entries are missing between that and its first one.
    fn fitting_base(&self) -> Option<&'a SnapshotMeta> {
        self.base.filter(|base| self.entries.first().is_none_or(|first| first.index == base.index.next()))
    }

    /// Whether it has a base but no append or reset, although a later entry than that base was
    /// `durable`. The records that follow a compaction look like a whole log, but the entries after
    /// their base are in earlier records, which are then missing.
    fn lacks(&self, durable: EntryId) -> bool {
        !self.sets_end && self.base.is_some_and(|base| base.last_included() < durable)
    }

    /// Whether no records that a start needs are missing before it, at a store that has `applied`
    /// this entry. A node forgets old records only after it has written its base, its vote and its
    /// boot number again.
    fn is_whole_log(&self, applied: Index) -> bool {
        match self.after {
            // No record precedes it. But a store that has applied entries cannot have an empty log.
            0 => applied == Index(0) || self.vote.is_some() || self.boot.is_some() || self.sets_end,
            _ => self.fitting_base().is_some() && self.vote.is_some() && self.boot.is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);

    fn point(index: u64) -> SnapshotMeta {
        SnapshotMeta { index: Index(index), term: Term(index.min(1)), configuration: Configuration::of([ME]) }
    }

    fn append(index: u64) -> Write {
        let entry = Entry { term: Term(1), index: Index(index), payload: Payload::Noop };
        Write::Raft(raft::Write::Append(vec![entry]))
    }

    /// A boot, a vote and a base, and then a record for each entry.
    fn log_after(base: u64, last: u64) -> Vec<Write> {
        let start = [raft::Write::Vote { term: Term(1), vote: Some(ME) }, raft::Write::Reset(point(base))];
        let entries = (base + 1..=last).map(append);
        [Write::Boot { number: 1 }].into_iter().chain(start.map(Write::Raft)).chain(entries).collect()
    }

    fn found(without: &[u64], records: Option<u64>) -> FoundLog {
        let mut found = FoundLog { records, ..FoundLog::default() };
        let kept = (1..).zip(log_after(0, 5)).filter(|(number, _)| !without.contains(number));
        kept.for_each(|(number, write)| found.push(number, write));
        found
    }

    fn evidence(applied: u64) -> LogEvidence {
        let last = point(5).last_included();
        let note = LogNote { records: 8, term: Term(1), vote: Some(ME), boot: 1, last, durable: last };
        let empty = LogEvidence::of_store(|_| Ok::<_, StoreError>(None), point(0).configuration).unwrap();
        LogEvidence { note: Some(note), applied: point(applied), ..empty }
    }

    fn new_log(base: u64, last: u64) -> NewLog {
        NewLog { after: 8, writes: log_after(base, last), last: Index(last), voters: [ME].into() }
    }

    // Guarantee (recovery): A log that is shorter than the member has noted counts as lost data.
    #[test]
    fn a_log_that_ends_before_its_note_is_lost() {
        assert_eq!(evidence(2).judge(&found(&[], Some(8))), LogVerdict::Sound);
        let short = found(&[7, 8], Some(6));
        assert_eq!(evidence(2).judge(&short), LogVerdict::Lost(new_log(0, 3)));
        assert_eq!(LogEvidence { note: None, ..evidence(2) }.judge(&short), LogVerdict::Sound);
    }

    // Guarantee (recovery): Damage to records that the store no longer needs costs nothing.
    #[test]
    fn a_gap_costs_nothing_if_the_store_has_its_entries_and_the_note_its_vote() {
        for gap in [&[1][..], &[2], &[1, 2, 3, 4], &[6]] {
            let LogVerdict::Whole(log) = evidence(3).judge(&found(gap, Some(8))) else { panic!("{gap:?}") };
            assert_eq!((&log.writes[..2], log.last), (&log_after(0, 0)[..2], Index(5)), "{gap:?}");
        }
        assert_eq!(evidence(3).judge(&found(&[7], Some(8))), LogVerdict::Lost(new_log(0, 3)));
        let mut early = evidence(3);
        early.note.as_mut().unwrap().records = 5;
        let verdict = early.judge(&found(&[6], Some(8)));
        assert!(matches!(verdict, LogVerdict::Lost(_)), "record 6 may have been a vote");
    }

    #[test]
    fn a_log_has_a_remnant_only_if_no_unknown_write_is_lost() {
        let last = |evidence: LogEvidence, log| evidence.remnant(&log).map(|remnant| remnant.last.index);
        assert_eq!(last(evidence(2), found(&[7], Some(8))), Some(Index(5)));
        assert_eq!(last(evidence(2), found(&[7, 8], Some(8))), Some(Index(5)), "the note has it");
        assert_eq!(last(evidence(2), found(&[8], Some(7))), None, "the end may be later than the note");
        assert_eq!(last(evidence(2), found(&[8], None)), None);
        let mut early = evidence(2);
        early.note.as_mut().unwrap().records = 6;
        assert_eq!(last(early, found(&[7], Some(8))), None, "record 7 may have been a vote");
    }

    #[test]
    fn a_damaged_end_costs_nothing_only_after_an_orderly_stop_with_all_entries_in_the_store() {
        let gone = found(&[1, 2, 3, 4, 5, 6, 7, 8], None);
        let stopped = |applied| LogEvidence { stopped_at: Some(8), ..evidence(applied) };
        assert_eq!(stopped(5).judge(&gone), LogVerdict::Whole(new_log(5, 5)));
        assert_eq!(stopped(4).judge(&gone), LogVerdict::Lost(new_log(4, 4)));
        assert_eq!(evidence(5).judge(&gone), LogVerdict::Lost(new_log(5, 5)));
    }

    #[test]
    fn a_base_after_lost_entries_does_not_shorten_the_log() {
        let mut log = found(&[8], Some(9));
        log.push(9, Write::Raft(raft::Write::Base(point(2))));
        let LogVerdict::Whole(log) = evidence(5).judge(&log) else { panic!("the store has all entries") };
        assert_eq!(log.writes, log_after(5, 5));
    }

    // Guarantee (recovery): A missing oldest segment is noticed also if no entry has followed it.
    #[test]
    fn the_records_of_a_compaction_do_not_pass_for_the_whole_log() {
        let compacted_to = |base| {
            let mut log = FoundLog { records: Some(11), ..FoundLog::default() };
            log.push(9, Write::Raft(raft::Write::Base(point(base))));
            log.push(10, Write::Raft(raft::Write::Vote { term: Term(1), vote: Some(ME) }));
            log.push(11, Write::Boot { number: 1 });
            log
        };
        assert!(matches!(evidence(4).judge(&compacted_to(2)), LogVerdict::Lost(_)));
        assert!(matches!(evidence(5).judge(&compacted_to(2)), LogVerdict::Whole(_)));
        assert_eq!(evidence(5).judge(&compacted_to(5)), LogVerdict::Sound);
        // A crash may take an entry that was not durable yet.
        let mut torn = evidence(4);
        torn.note.as_mut().unwrap().durable = point(4).last_included();
        assert_eq!(torn.judge(&compacted_to(4)), LogVerdict::Sound);
    }

    #[test]
    fn with_shards_a_new_log_never_begins_later_than_the_old_one() {
        let divided = LogEvidence { is_divided: true, ..evidence(3) };
        let LogVerdict::Lost(log) = divided.judge(&found(&[3], Some(8))) else { panic!("it has no base") };
        assert_eq!(log.writes, log_after(0, 0));
    }
}

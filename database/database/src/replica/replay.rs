//! Brings a replica up to its own log at a start, before there is a leader.
//!
//! After a crash the store may be many entries behind the log, and Raft reports these only when a
//! leader names the commit index. Until then the member would decide with old users, alarms and
//! members, and show old keys. So its driver notes the commit index from time to time, and the
//! entries up to there are applied at once. The later ones may or may not be committed: if they
//! change anything, clients have to wait for a leader.
//!
//! An earlier life may have applied some of these entries, and clients may have seen the results.
//! In a damaged store such an entry must have its *first outcome* again, so the member saves the
//! outcomes beside the log, and recalls them before the replay.

use synod_machine::Output;
use synod_raft::{self as raft, Entry, EntryId, Index};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{FirstOutcome, StoreError, Tolerance};

use super::Replica;
use super::apply::apply;
use super::base::Base;
use super::damage::Outcomes;
use super::sharding::Sharding;
use crate::Level;
use crate::change::{Change, Envelope, command_of};
use crate::node::{StartState, Write};

/// The number of entries that the known bug `apply_again_after_restart` applies again.
const ENTRIES_APPLIED_AGAIN: u64 = 3;
/// The most entries in one batch of the engine.
const BATCH_ENTRIES_MAX: usize = 4_096;

/// The result of [`Replica::replay`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// The number of entries that were applied.
    pub entries: usize,
    /// Whether the replica may have applied more changes before the crash. Then its keys, users and
    /// alarms must not be used until a linearizable read has succeeded.
    pub may_be_behind: bool,
}

impl<K: Kv> Replica<K> {
    /// Takes the [`Replica::outcomes`] that an earlier life has saved beside the log `saved`.
    /// `is_complete` says that this life applied no further entry after it had saved them. Call
    /// this before [`Replica::replay`].
    #[doc(hidden)]
    pub fn recall_outcomes(&mut self, outcomes: Outcomes, saved: &[Write], is_complete: bool) {
        recall_outcomes(&mut self.base, outcomes, saved, is_complete);
    }

    /// Applies the entries of the log `saved` up to `committed`, an entry that was once known to be
    /// committed. Call this before [`Replica::start_state`].
    ///
    /// # Panics
    /// When the engine fails.
    pub fn replay(&mut self, saved: &[Write], committed: EntryId) -> Replayed {
        replay(&mut self.base, &mut self.sharding, saved, committed)
    }

    /// Replays the log into a damaged store that no other member will repair. A single voter
    /// applies its whole log, and any other member the entries up to `committed`. The replay ends
    /// before an entry whose first outcome cannot be found. Returns the number of changes that are
    /// left out for that reason.
    ///
    /// # Errors
    /// When the engine fails.
    #[doc(hidden)]
    pub fn replay_last_copy(&mut self, saved: &[Write], committed: EntryId) -> Result<usize, StoreError> {
        replay_last_copy(&mut self.base, &mut self.sharding, saved, committed)
    }

    /// The state from which the node starts.
    ///
    /// # Errors
    /// When the engine cannot be read.
    pub fn start_state(&self) -> Result<StartState, StoreError> {
        let state = &self.base.state;
        let mut applied = state.point.clone();
        if state.config.flaws.apply_again_after_restart {
            applied.index = Index(applied.index.0.saturating_sub(ENTRIES_APPLIED_AGAIN));
        }
        let level = state.cluster.status.level;
        let boot = state.sessions.boot(self.node());
        Ok(StartState { applied, leases: state.leases()?, level, boot })
    }
}

/// Applies the entries of the log up to `committed`, from where the store is, so a second call goes
/// on where the first has stopped. It also notes which entries an earlier life may have applied.
fn replay<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    saved: &[Write],
    committed: EntryId,
) -> Replayed {
    let log = entries_after(base.state.point.index, saved);
    if let Some(last) = log.last() {
        base.state.outcomes.inherit_log(last.index);
    }

    let replayable = count_replayable(&log, committed);
    for batch in log[..replayable].chunks(BATCH_ENTRIES_MAX) {
        let entries = batch.iter().copied().cloned().collect();
        apply(base, sharding, base.state.boot, entries, &mut Output::default());
    }
    // Entries that need damaged data are dropped here. The node passes them again once it runs, and
    // then the store can be repaired.
    let dropped = base.impairment.drop_stalled();
    let applied = replayable - dropped;
    // The output of the replay has reached no node, so the next job must report the status again.
    base.reports.forget_status();
    let may_be_behind =
        base.state.point.index < committed.index || log[applied..].iter().any(|entry| is_change(entry));
    Replayed { entries: applied, may_be_behind }
}

/// The number of first entries of `log` that are known to be committed, and that this program can
/// apply.
fn count_replayable(log: &[&Entry], committed: EntryId) -> usize {
    // The log may lack `committed` itself. But an earlier entry of its term comes from the same
    // leader, so that entry is committed, with all before it.
    let is_committed = |entry: &&Entry| entry.term == committed.term && entry.index <= committed.index;
    let known = log.iter().rposition(is_committed).map_or(0, |last| last + 1);
    // The replay stops before an entry that needs a newer program. The running member reports that.
    log[..known].iter().take_while(|entry| level(entry) <= Level::NEWEST).count()
}

/// See [`Replica::recall_outcomes`].
fn recall_outcomes<K: Kv>(base: &mut Base<K>, outcomes: Outcomes, saved: &[Write], is_complete: bool) {
    let state = &mut base.state;
    let log = entries_after(state.point.index, saved);
    let is_of_this_log =
        |last: EntryId| last.index <= state.point.index || log.iter().any(|entry| entry.id() == last);
    // The record is ignored if it is about other entries: a forced start on a shortened log uses
    // the lost indexes again.
    if outcomes.last().is_none_or(is_of_this_log) {
        state.outcomes.recall(outcomes, is_complete, &state.store);
        state.outcomes.forget_through(state.point.index);
    }
}

/// See [`Replica::replay_last_copy`].
fn replay_last_copy<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    saved: &[Write],
    committed: EntryId,
) -> Result<usize, StoreError> {
    let log = entries_after(base.state.point.index, saved);
    let last = log.last().map(|entry| entry.id());
    if let Some(last) = last
        && base.state.point.configuration.members().count() > 1
    {
        // Another member may have acknowledged what this one has never applied.
        base.state.outcomes.expect_repeats_through(last.index);
    }

    // A running member replaces an unreadable value only once a preserved store has it. Here
    // entries need not wait for that, and they may also replace keys that may be lost.
    base.state.store.keep_no_values();
    base.state.store.set_tolerance(Tolerance::LastCopy);
    // The replay has up to three passes. The first applies the entries that are known to be
    // committed, since they decide whether this member is the only voter. If it is, the second
    // applies the rest of the log.
    replay(base, sharding, saved, committed);
    let is_only_voter = base.state.point.configuration.voters.len() == 1;
    let committed = if is_only_voter { last.unwrap_or(committed) } else { committed };
    replay(base, sharding, saved, committed);
    let is_next_entry_new = base.state.first_outcome(base.state.point.index.next()) == FirstOutcome::None;
    if is_next_entry_new {
        // The passes above may stop at an entry that depends on lost data. No client has seen the
        // outcome of the entries from there on. So the third pass does what the member would do: it
        // refuses such entries, and goes on.
        base.state.store.set_tolerance(Tolerance::Refusing);
        replay(base, sharding, saved, committed);
    }

    let is_left_out =
        |entry: &&&Entry| entry.index > base.state.point.index && entry.index <= committed.index;
    let left_out = log.iter().filter(is_left_out).filter(|entry| is_change(entry)).count();
    while base.state.store.has_range_tombstones() {
        base.state.store.compact_step(BATCH_ENTRIES_MAX)?;
    }
    // The store may have lost its position, and a snapshot needs one.
    base.state.flush();
    Ok(left_out)
}

/// The entries after `applied` of the log that the `saved` writes make.
pub(super) fn entries_after(applied: Index, saved: &[Write]) -> Vec<&Entry> {
    let mut log: Vec<&Entry> = Vec::new();
    for write in saved.iter().filter_map(Write::of_raft) {
        match write {
            raft::Write::Append(entries) => {
                let Some(first) = entries.first() else { continue };
                // An append replaces the entries from its first index on.
                log.truncate(log.partition_point(|entry| entry.index < first.index));
                log.extend(entries.iter().filter(|entry| entry.index > applied));
            }
            raft::Write::Reset(_) => log.clear(),
            raft::Write::Vote { .. } | raft::Write::Base(_) => {}
        }
    }
    log
}

fn level(entry: &Entry) -> Level {
    command_of(entry).map_or(Level::FIRST, |bytes| Envelope::peek_level(bytes))
}

/// Whether an entry may change an answer to a client.
fn is_change(entry: &Entry) -> bool {
    // These records do not count. The members make them by themselves, so one may be at the end of
    // any log.
    let is_record = |envelope: Envelope| {
        matches!(envelope.change, Change::Publish(_) | Change::Time(_) | Change::Backup(_))
    };
    command_of(entry).is_some() && !Envelope::of(entry).is_some_and(is_record)
}

#[cfg(test)]
mod tests {
    use synod_machine::NodeId;
    use synod_raft::{Payload, Term};
    use synod_storage::mvcc::Operation;

    use super::*;
    use crate::backup::RecordChange;

    #[test]
    fn an_entry_that_no_client_can_notice_keeps_no_client_waiting() {
        let counts = |change| {
            let payload = Payload::Command(Envelope::new((NodeId(1), 1, 1), 0, change).encode());
            is_change(&Entry { term: Term(1), index: Index(1), payload })
        };
        assert!(!counts(Change::Time(None)) && !counts(Change::Backup(RecordChange::Forget(1).into())));
        assert!(counts(Change::Store(Operation::LeaseRevoke { id: 1 })));
    }
}

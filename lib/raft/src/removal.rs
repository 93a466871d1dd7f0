//! The only functions that remove entries from a node's log.
//!
//! Each takes the proof that no committed entry is lost, and checks it against the node's state.

use super::{EntryId, Event, Fx, Index, Raft, SnapshotMeta, Write};

/// The proof for a compaction: the state machine durably includes all entries up to this index.
#[derive(Clone, Copy)]
pub(super) struct DurablyApplied(pub Index);

impl Raft {
    /// Removes the entries from the index of `conflict` on. The proof is `conflict`, an entry of
    /// another term that takes that place.
    pub(super) fn truncate_log(&mut self, conflict: EntryId, fx: &mut Fx) {
        let index = conflict.index;
        assert!(!self.is_leader(), "expected a follower to cut its log, found the leader of {}", self.term);
        assert!(index > self.commit, "expected to cut after the commit at {}, found {index}", self.commit);
        let own = self.log.term(index);
        assert!(
            own.is_some_and(|term| term != conflict.term),
            "expected an entry that conflicts with {conflict:?}, found the term {own:?}"
        );

        let kept = index.previous();
        let before = self.log.configuration_index();
        fx.note("raft.truncated", self.log.last().index.0 - kept.0);
        self.log.truncate(index);
        if self.log.configuration_index() != before {
            fx.emit(Event::Configured(self.log.configuration().clone()));
        }

        let last = self.log.last().index;
        assert!(last == kept, "expected a log that was cut to {kept}, found one up to {last}");
        self.assert_log_is_whole();
    }

    /// Removes the entries up to `base`, in memory and on disk.
    pub(super) fn compact_log(&mut self, base: Index, proof: DurablyApplied, fx: &mut Fx) {
        let DurablyApplied(applied) = proof;
        let commit = self.commit;
        assert!(base <= applied, "expected to compact up to the applied entry {applied}, found {base}");
        assert!(applied <= commit, "expected an applied entry up to the commit at {commit}, found {applied}");

        let last = self.log.last();
        self.log.compact(base);
        let found = self.log.last();
        assert!(found == last, "expected a compacted log that still ends at {last:?}, found {found:?}");
        self.write_base(Write::Base(self.log.base_meta()), fx);
    }

    /// Makes the log begin after `point`, in memory and on disk. Later entries stay if the log
    /// contained `point`. The proof is `point`, which the state machine durably includes.
    pub(super) fn reset_log(&mut self, point: SnapshotMeta, fx: &mut Fx) {
        let included = point.last_included();
        assert!(
            included.term <= self.term,
            "expected a snapshot up to {}, found {}",
            self.term,
            included.term
        );
        assert!(
            included.index >= self.commit || !self.checks_itself(),
            "expected a snapshot that includes the commit at {}, found one at {}",
            self.commit,
            included.index
        );

        let keeps_later_entries = self.log.rebase(point);
        let found = self.log.base();
        assert!(found == included, "expected a log that begins after {included:?}, found {found:?}");
        let base = self.log.base_meta();
        self.write_base(if keeps_later_entries { Write::Base(base) } else { Write::Reset(base) }, fx);
    }
}

//! The checks that a running node makes, also in release builds.
//!
//! A node asserts after each step that it has kept its own rules. The functions that change its
//! term, its vote, its log, its base or its configuration also assert what they expect and what
//! they leave. All this holds whatever the peers send.
//!
//! A node also compares a leader's messages with its own committed and acknowledged entries. They
//! can differ only if some node has lost its stable storage, or if the message is invalid. So the
//! message is dropped, and the embedding program decides what follows: see [`Raft::contradiction`].

use core::fmt;

use synod_machine::NodeId;

use super::{Entry, EntryId, Flaws, Fx, Index, Raft, Term};

/// A leader's message that is impossible as long as all nodes keep their stable storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Contradiction {
    /// The leader has another entry at an index that this node has committed. So a voter of its
    /// election had lost entries or votes.
    Committed {
        /// The node whose entry contradicts the committed one.
        leader: NodeId,
        /// The last entry that this node has committed.
        commit: EntryId,
        /// The leader's entry.
        found: EntryId,
    },
    /// The leader counts on entries that this node has acknowledged and lacks.
    Acknowledged {
        /// The node that counts on the lost entries.
        leader: NodeId,
        /// The last entry that this node is known to have acknowledged.
        acknowledged: Index,
        /// The end of this node's log.
        last: Index,
    },
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Contradiction::Committed { commit, found, .. } => write!(
                f,
                "expected the leader's log to have all entries that are committed here, up to index {} of term {}; \
                 found another entry at index {}, of term {}",
                commit.index.0, commit.term.0, found.index.0, found.term.0
            ),
            Contradiction::Acknowledged { acknowledged, last, .. } => write!(
                f,
                "expected a log up to index {}, which this member had acknowledged to the leader; found one up to {}",
                acknowledged.0, last.0
            ),
        }
    }
}

/// The state at the beginning or the end of a step, which [`Raft::assert_step`] compares.
#[derive(Clone, Copy)]
pub(super) struct Marks {
    term: Term,
    commit: Index,
    /// While this node leads, the generation of its log, which changes only if entries are removed.
    leading: Option<u64>,
}

impl Raft {
    /// The first message of a leader that contradicted this node's log. It was dropped. A program
    /// that trusts its peers should stop: acknowledged entries were lost somewhere.
    pub fn contradiction(&self) -> Option<Contradiction> {
        self.contradiction
    }

    /// Whether the checks are on. They are off with a deliberate bug, which is left for the
    /// checkers of the tests to find.
    pub(super) fn checks_itself(&self) -> bool {
        self.config.flaws == Flaws::default()
    }

    pub(super) fn marks(&self) -> Marks {
        let leading = self.is_leader().then(|| self.log.generation());
        Marks { term: self.term, commit: self.commit, leading }
    }

    /// Asserts the rules of one step, which began at `before`.
    pub(super) fn assert_step(&self, before: Marks) {
        let now = self.marks();
        let last = self.log.last();
        let has_only_appended = before.leading.zip(now.leading).is_none_or(|(before, now)| before == now);
        let holds = now.term >= before.term
            && now.commit >= before.commit
            && now.commit <= last.index
            && last.term <= now.term
            && has_only_appended;
        if holds || !self.checks_itself() {
            return;
        }
        // Some rule is broken. The following lines only find out which, for the message.
        assert!(now.term >= before.term, "expected at least term {}, found {}", before.term.0, now.term.0);
        assert!(
            (before.commit..=last.index).contains(&now.commit),
            "expected a commit index from {} to {}, found {}",
            before.commit.0,
            last.index.0,
            now.commit.0
        );
        assert!(last.term <= now.term, "expected entries up to term {}, found {}", now.term.0, last.term.0);
        panic!("expected the leader of term {} only to append, found its log truncated", now.term.0);
    }

    /// Asserts that the term and the vote may replace those on disk (paper, figure 2).
    pub(super) fn assert_vote_continues_disk(&self) {
        let (term, vote) = self.durable_vote();
        assert!(self.term >= term, "expected to write at least {term}, found {}", self.term);
        assert!(
            self.term > term || vote.is_none() || self.vote == vote,
            "expected to write the durable vote {vote:?} of {term} again, found {:?}",
            self.vote
        );
    }

    /// Asserts that nothing refers to entries that were just removed from the log.
    pub(super) fn assert_log_is_whole(&self) {
        let base = self.log.base().index;
        let last = self.log.last().index;
        let durable = self.log.durable();
        assert!(
            (base..=last).contains(&durable),
            "expected a durable entry from {base} to {last}, found {durable}"
        );
        let configured = self.log.configuration_index();
        assert!(configured <= last, "expected a configuration up to {last}, found one at {configured}");
    }

    /// Whether the leader's entries `previous` and `entries` differ from committed ones. If so, it
    /// records the contradiction, and the caller drops the message.
    pub(super) fn contradicts_committed(
        &mut self,
        leader: NodeId,
        previous: EntryId,
        entries: &[Entry],
        fx: &mut Fx,
    ) -> bool {
        if previous.index > self.commit {
            return false;
        }
        let Some(term) = self.log.term(self.commit) else { return false };
        let commit = EntryId { term, index: self.commit };
        // The term of a compacted entry is unknown, but it is at most that of later entries.
        let differs = |id: EntryId| self.log.term(id.index).map_or(id.term > term, |own| own != id.term);
        // The payloads are compared too. After a loss of votes, two leaders of one term can have
        // different commands under the same index and term.
        let is_other = |entry: &&Entry| {
            differs(entry.id()) || self.log.entry(entry.index).is_some_and(|own| own != *entry)
        };
        let mut known = entries.iter().take_while(|entry| entry.index <= commit.index);
        let found = if differs(previous) { Some(previous) } else { known.find(is_other).map(Entry::id) };
        let Some(found) = found else { return false };
        if !self.checks_itself() {
            return false;
        }
        self.contradict(Contradiction::Committed { leader, commit, found }, fx);
        true
    }

    /// Records that a message was dropped as impossible.
    pub(super) fn contradict(&mut self, contradiction: Contradiction, fx: &mut Fx) {
        fx.note("raft.nonsense", 1);
        if self.checks_itself() {
            self.contradiction.get_or_insert(contradiction);
        }
    }
}

//! How a follower accepts entries from a leader (paper, section 5.3).

use alloc::vec::Vec;

use synod_machine::{Context, NodeId};

use super::{Contradiction, Entry, EntryId, Fx, Index, Message, Payload, Raft};

impl Raft {
    pub(super) fn on_append(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        mut previous: EntryId,
        mut entries: Vec<Entry>,
        commit: Index,
        fx: &mut Fx,
    ) {
        if !self.is_well_formed(previous, &entries) {
            fx.note("raft.nonsense", 1);
            return;
        }
        if self.is_installing_last() {
            // The state machine is being replaced by the snapshot. Entries committed meanwhile
            // would be applied twice.
            fx.note("raft.append_during_install", 1);
            return;
        }
        if self.contradicts_committed(from, previous, &entries, fx) {
            return;
        }
        if previous.index < self.commit {
            // Every leader has the entries that are committed here, so only later ones can be new.
            let known = entries.iter().take_while(|entry| entry.index <= self.commit).count();
            entries.drain(..known);
            let index = self.commit;
            if entries.is_empty() {
                self.send_matched(from, index, fx);
                return;
            }
            previous = EntryId { term: self.log.term(index).unwrap_or(previous.term), index };
        }
        if !self.log.matches(previous) && !self.skips_check(previous) {
            let hint = self.log.find_conflict_by_term(previous);
            let message = Message::Rejected { term: self.term, previous: previous.index, hint };
            self.send(from, message, fx);
            return;
        }
        let matched = entries.last().map_or(previous.index, |entry| entry.index);
        self.append_new(cx, entries, fx);
        // A recovering node acknowledges only entries that are committed.
        self.send_matched(from, self.acknowledgeable(matched, commit), fx);
        self.advance_commit(commit.min(matched), fx);
    }

    /// Repairs the damaged log of a recovering node that has no leader, with consecutive entries
    /// that the log once had. They are ignored unless they are known to continue the log: they
    /// begin at index 1, or the log has one of them, or it has an entry of the same term right
    /// before one of them.
    #[doc(hidden)]
    pub fn restore_entries(&mut self, cx: &Context<'_>, entries: &[Entry], fx: &mut Fx) {
        let before = self.marks();
        let new = self.continuation_in(entries);
        if let Some(first) = new.first()
            && first.index > self.commit
            && let Some(term) = self.log.term(first.index.previous())
            && self.is_well_formed(EntryId { term, index: first.index.previous() }, new)
            && self.is_recovering()
            && self.leader.is_none()
            && !self.is_installing_last()
        {
            self.append_new(cx, new.to_vec(), fx);
        }
        self.finish_step(cx, before, fx);
    }

    /// The part of `entries` that continues the log: all after the last one that the log has. If it
    /// has none of them, the part begins with the first one that has index 1, or that follows a
    /// logged entry of the same term.
    fn continuation_in<'e>(&self, entries: &'e [Entry]) -> &'e [Entry] {
        if let Some(known) = entries.iter().rposition(|entry| self.log.matches(entry.id())) {
            return &entries[known + 1..];
        }
        let follows = |entry: &Entry| {
            entry.index <= Index(1) || self.log.term(entry.index.previous()) == Some(entry.term)
        };
        match entries.iter().position(follows) {
            Some(start) => &entries[start..],
            None => &[],
        }
    }

    /// Acknowledges the entries up to `matched`, once they are durable.
    fn send_matched(&mut self, to: NodeId, matched: Index, fx: &mut Fx) {
        let message = Message::Appended { term: self.term, matched };
        self.send_when_durable(matched, to, message, fx);
    }

    /// Whether the entries are consecutive and follow `previous`, their terms do not fall or exceed
    /// the leader's, and every configuration has voters.
    fn is_well_formed(&self, previous: EntryId, entries: &[Entry]) -> bool {
        let mut before = previous;
        for entry in entries {
            if Some(entry.index.0) != before.index.0.checked_add(1)
                || entry.term < before.term
                || entry.term > self.term
                || matches!(&entry.payload, Payload::Configuration(to) if to.voters.is_empty())
            {
                return false;
            }
            before = entry.id();
        }
        true
    }

    /// Whether the deliberate bug `append_without_check` accepts entries after a conflicting one.
    fn skips_check(&self, previous: EntryId) -> bool {
        self.config.flaws.append_without_check && self.log.term(previous.index).is_some()
    }

    /// Appends the entries that the log does not have. An entry of another term is removed with all
    /// that follow it.
    fn append_new(&mut self, cx: &Context<'_>, mut entries: Vec<Entry>, fx: &mut Fx) {
        let known = entries.iter().take_while(|entry| self.log.matches(entry.id())).count();
        entries.drain(..known);
        let Some(first) = entries.first() else { return };
        let first = first.id();
        if first.index <= self.log.last().index {
            self.truncate_log(first, fx);
        }
        if first.term < self.log.last().term {
            // Only the flaw `append_without_check` gets here.
            return;
        }
        let before = self.log.configuration_index();
        self.write_entries(entries, fx);
        if self.log.configuration_index() != before {
            self.follow_configuration(cx, fx);
        }
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        commit: Index,
        round: u64,
        quiesce: bool,
        fx: &mut Fx,
    ) {
        self.learn_commit(from, commit, fx);
        // A follower that agrees to quiesce stops its timer, and does not answer.
        if quiesce && self.quiesce_follower(commit, fx) {
            return;
        }
        let message = Message::Alive { term: self.term, round };
        self.send(from, message, fx);
    }

    /// Commits up to the leader's commit index. A leader names none beyond the entries that this
    /// node has acknowledged, so one beyond this log is recorded as a contradiction, and ignored.
    pub(super) fn learn_commit(&mut self, leader: NodeId, commit: Index, fx: &mut Fx) {
        if self.is_installing_last() {
            return;
        }
        let last = self.log.last().index;
        if commit > last {
            self.contradict(Contradiction::Acknowledged { leader, acknowledged: commit, last }, fx);
            return;
        }
        self.advance_commit(commit, fx);
    }
}

//! Restarting a node from what it wrote, and which writes the next restart needs.
//!
//! The writes that come back are the last ones, beginning at or before [`Raft::oldest_ticket`].
//! They must be durable: if the operating system may still hold them in memory, the driver must
//! sync them before it starts the node. The *base* of the log is the entry after which it begins.
//!
//! The state machine may be ahead of the log, if a node crashed after it installed a snapshot but
//! before it wrote the new base, or if it applied committed entries before they were on its own
//! disk. Then the log begins anew after the state machine, which includes everything that is
//! missing. With `Raft::keep_log_behind_state` the log stays as it is instead. The state machine
//! must never be behind the log's base.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Ticket};

use super::election::HardState;
use super::read::ForwardedReads;
use super::{Entry, Event, Fx, Index, Log, NodeId, PendingForget, Raft, SnapshotMeta, Term, Write};

/// The result of replaying the writes.
#[derive(Debug, Default)]
struct Saved {
    term: Term,
    vote: Option<NodeId>,
    /// The last base that was written, if any.
    base: Option<SnapshotMeta>,
    entries: Vec<Entry>,
}

impl Saved {
    fn replay(writes: Vec<Write>) -> Saved {
        let mut saved = Saved::default();
        for write in writes {
            match write {
                Write::Vote { term, vote } => {
                    saved.term = term;
                    saved.vote = vote;
                }
                Write::Append(entries) => saved.append(entries),
                Write::Base(point) => {
                    saved.entries.retain(|entry| entry.index > point.index);
                    saved.base = Some(point);
                }
                Write::Reset(point) => {
                    saved.entries.clear();
                    saved.base = Some(point);
                }
            }
        }
        saved
    }

    /// Replays a [`Write::Append`], which replaces the entries from the index of its first one on.
    fn append(&mut self, mut entries: Vec<Entry>) {
        let base = self.base.as_ref().map_or(Index(0), |point| point.index);
        entries.retain(|entry| entry.index > base);
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        // A write that only repeats known entries comes from `Raft::renew`, and must not cut off
        // the entries after them: a crash may have kept `renew` from repeating those too.
        let start = self.entries.partition_point(|entry| entry.index < first);
        let known = self.entries[start..].iter().take(entries.len());
        let is_repetition = known.map(Entry::id).eq(entries.iter().map(Entry::id));
        if is_repetition {
            return;
        }
        while self.entries.last().is_some_and(|entry| entry.index >= first) {
            self.entries.pop();
        }
        if let Some(last) = self.entries.last() {
            let expected = last.index.next();
            assert!(first == expected, "expected a logged entry at {expected}, found {first}");
        }
        self.entries.append(&mut entries);
    }
}

impl Raft {
    /// Makes a log that ends before the state machine stay as it is at the start, so that the
    /// leader sends the missing entries. The state machine must skip the entries and snapshots
    /// that it includes already. Call this before the start.
    pub fn keep_log_behind_state(&mut self) {
        self.keeps_log = true;
        self.commit = Index(0);
    }

    /// Restores the term, the vote and the log from the saved writes, and arms the election timer.
    pub(super) fn start(&mut self, cx: &Context<'_>, writes: Vec<Write>, fx: &mut Fx) {
        let has_no_writes = writes.is_empty();
        let saved = Saved::replay(writes);
        let applied = self.applied.clone();
        self.restore_term_and_vote(&saved, applied.term);
        self.forwarded = ForwardedReads::new(fx.entropy());
        self.start_recovery(fx);
        self.contact.heard = cx.now;
        self.contact.silent_since = cx.now;
        self.restore_saved_log(saved, &applied);

        self.commit = applied.index;
        // Whether the log lacks the last entry that the state machine includes.
        let is_behind = !self.log.matches(applied.last_included());
        if is_behind && self.keeps_log {
            self.commit = self.log.base().index;
        } else if has_no_writes || is_behind {
            self.reset_log(applied, fx);
        }
        fx.emit(Event::Configured(self.log.configuration().clone()));
        self.emit_role(fx);
        self.arm_first_election(cx, fx);
    }

    /// Takes the highest term of the saved vote, the log and the state machine.
    fn restore_term_and_vote(&mut self, saved: &Saved, applied_term: Term) {
        let last_term = saved.entries.last().map_or(Term(0), |entry| entry.term);
        self.term = saved.term.max(last_term).max(applied_term);
        // A saved vote counts only in the term in which it was cast.
        let keeps_vote = saved.term == self.term && !self.config.flaws.forget_vote;
        self.vote = if keeps_vote { saved.vote } else { None };
        self.hard_state = HardState::restored(self.term, self.vote);
    }

    /// Rebuilds the log. Without a saved base it begins after `applied`, the state machine's point.
    fn restore_saved_log(&mut self, saved: Saved, applied: &SnapshotMeta) {
        let base = saved.base.unwrap_or_else(|| applied.clone());
        assert!(
            applied.index >= base.index,
            "expected a state machine that includes the log's base at {}, found one at {}",
            base.index,
            applied.index
        );
        let expected = base.index.next();
        if let Some(first) = saved.entries.first().map(|entry| entry.index) {
            assert!(first == expected, "expected the first logged entry at {expected}, found {first}");
        }
        self.log = Log::new(base);
        self.log.append(&saved.entries);
        self.log.confirm_all();
    }

    fn arm_first_election(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let configuration = self.log.configuration();
        let is_only_voter =
            configuration.voters.len() == 1 && !configuration.is_joint() && configuration.is_voter(self.me);
        if is_only_voter && !self.is_recovering() {
            // The only voter need not wait for another leader.
            self.arm_election_timer(Duration::ZERO..=Duration::ZERO, fx);
            self.suspect_leader();
        } else if let Some(longest_wait) = self.config.suspicion
            && self.config.pre_vote
            && self.config.lease_drift_ppm.is_none()
            && self.is_promotable()
        {
            // Send a pre-vote soon. If there is a leader, it fails without any effect.
            self.arm_election_timer(longest_wait / 4..=longest_wait, fx);
            self.suspect_leader();
        } else {
            self.arm_election(cx, fx);
        }
    }

    /// The oldest write that the next start needs. If several groups share a log, it must be kept
    /// from the smallest of these tickets on.
    pub fn oldest_ticket(&self) -> Ticket {
        let fixed = self.base_ticket.min(self.hard_state.written);
        self.log.oldest_ticket().map_or(fixed, |ticket| ticket.min(fixed))
    }

    /// Writes everything again that the next start needs, so that older writes can be forgotten.
    /// Otherwise the few entries of an idle group would keep the whole log of the node. This writes
    /// all entries that are in memory: compact first.
    pub fn renew(&mut self, fx: &mut Fx) {
        self.base_ticket = fx.write(Write::Base(self.log.base_meta()));
        self.rewrite_hard_state(fx);
        let entries: Vec<Entry> =
            self.log.range(self.log.base().index, self.log.last().index).cloned().collect();
        let tickets: Vec<Ticket> =
            self.cut_into_writes(entries).map(|piece| fx.write(Write::Append(piece))).collect();
        if let Some(first) = tickets.first() {
            self.log.rewritten(*first);
        }
        // The older writes may be forgotten only when the last of the new ones is durable.
        let after = tickets.last().copied().unwrap_or(self.hard_state.written);
        self.pending_forget = Some(PendingForget { after, before: self.oldest_ticket() });
    }
}

//! Quiescence: an idle group stops its heartbeats and timers (`Config::quiesce`; the idea is
//! CockroachDB's).
//!
//! When every member has every entry, all entries are committed, and nothing has happened for a
//! heartbeat interval, the leader sends a last heartbeat with the flag `quiesce` and stops its
//! timers. Followers that agree stop their election timers. Any event wakes a node: a proposal, a
//! read, a message other than that heartbeat, or a broken connection. A follower that missed the
//! last heartbeat eventually sends a pre-vote, which is refused and wakes the leader. A learner or
//! a recovering node sends [`Message::Outdated`] instead, if it knows the members. The drawback: if
//! the leader dies or such a node is wiped without a broken connection, this is noticed only at the
//! next request.

use alloc::vec::Vec;

use synod_machine::Context;

use super::{Fx, Index, Message, Mode, Raft, State, Timer};

impl Raft {
    /// Whether everything is replicated and committed, and no request waits.
    pub(super) fn is_settled(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let last = self.log.last().index;
        leader.established
            && leader.reads.is_empty()
            && leader.change.is_none()
            && self.leadership_transfer.is_none()
            && !self.log.configuration().is_joint()
            && self.commit == last
            && self.log.durable() == last
            && leader.progress.values().all(|progress| {
                !progress.down && progress.matched == last && !matches!(progress.mode, Mode::Snapshot(_))
            })
    }

    /// The leader sends the last heartbeat and stops its timers.
    pub(super) fn quiesce_leader(&mut self, fx: &mut Fx) {
        let Raft { term, commit, .. } = *self;
        let Some(leader) = self.as_leader_mut() else { return };
        // This is not a new round: no read waits for it, and followers that agree do not answer.
        let round = leader.round;
        let peers: Vec<_> = leader.progress.keys().copied().collect();
        for peer in peers {
            self.send(peer, Message::Heartbeat { term, commit, round, quiesce: true }, fx);
        }
        self.quiescent = true;
        fx.note("raft.quiesced", 1);
        fx.disarm(Timer::Heartbeat);
        fx.disarm(Timer::CheckQuorum);
    }

    /// A follower stops its election timer if it agrees that nothing is left to do. Returns whether
    /// it does.
    pub(super) fn quiesce_follower(&mut self, commit: Index, fx: &mut Fx) -> bool {
        let done = self.log.last().index == commit
            && self.log.durable() == commit
            && self.commit == commit
            && self.installing.is_none()
            && self.forwarded.is_empty()
            && matches!(self.state, State::Follower);
        if !(done && self.config.quiesce) {
            return false;
        }
        self.quiescent = true;
        fx.disarm(Timer::Election);
        true
    }

    /// Whether this node has to look for a leader that may be quiescent. It knows none, and as a
    /// learner or a recovering node it sends no pre-votes that would wake one.
    pub(super) fn seeks_leader(&self) -> bool {
        let has_no_vote = self.is_recovering() || self.log.configuration().learners.contains(&self.me);
        self.config.quiesce && self.leader.is_none() && has_no_vote
    }

    /// Wakes an unknown leader by sending `Outdated` to all members. That message counts for no
    /// majority, so a node without a vote may send it.
    pub(super) fn seek_leader(&mut self, fx: &mut Fx) {
        if !self.seeks_leader() {
            return;
        }
        let peers: Vec<_> = self.log.configuration().members().filter(|peer| *peer != self.me).collect();
        for peer in peers {
            self.send(peer, Message::Outdated { term: self.term }, fx);
        }
        self.arm_randomized_election(fx);
    }

    /// Starts the timers again, because something happened.
    pub(super) fn wake(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if !self.quiescent {
            return;
        }
        self.quiescent = false;
        fx.note("raft.woken", 1);
        if let State::Leader(leader) = &mut self.state {
            // No follower had to answer while the group was idle, so silence counts from now on.
            for progress in leader.progress.values_mut() {
                progress.heard = cx.now;
            }
            self.arm_leader_timers(fx);
            self.start_round(cx, fx);
        } else {
            // Give the leader time to send a heartbeat before this node, or a candidate that
            // requests its vote, considers it dead.
            self.contact.silent_since = cx.now;
            self.contact.heard = cx.now;
            self.arm_election(cx, fx);
        }
    }
}

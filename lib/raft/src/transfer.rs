//! Transfer of leadership (thesis, section 3.10).
//!
//! The leader accepts no more proposals, sends its successor all entries, and then `TimeoutNow`,
//! which starts an election at once. The successor's requests for votes are marked, so that voters
//! grant them although the leader is alive.
//!
//! A leader with a [`Timing`](super::Timing) sends `TimeoutNow` right behind the last entries,
//! without waiting for their acknowledgement, which saves a round trip and a sync in which nobody
//! can write. If they are lost, the election may fail.
//!
//! `TimeoutNow` may be delayed, so the successor may start its election at any later time.
//! Therefore the leader has no lease for the rest of its term, even if the transfer is given up.

use synod_machine::{Context, NodeId, RequestId};

use super::{Fx, Message, Mode, Raft, Refusal, Reply, State, Timer};
use crate::election::Initiative;

/// A transfer in progress. It is kept after this node has stepped down, since it succeeds when the
/// successor leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LeadershipTransfer {
    id: RequestId,
    target: NodeId,
    /// Whether `TimeoutNow` was sent to the target.
    is_sent: bool,
}

impl Raft {
    pub(super) fn transfer(&mut self, cx: &Context<'_>, id: RequestId, target: NodeId, fx: &mut Fx) {
        let refusal = match &self.state {
            State::Leader(_) if self.leadership_transfer.is_some() => Some(Refusal::Busy),
            State::Leader(_) if target == self.me || !self.log.configuration().voters.contains(&target) => {
                Some(Refusal::Invalid)
            }
            State::Leader(_) if self.is_follower_recovering(target) => Some(Refusal::Invalid),
            State::Leader(_) => None,
            _ => Some(Refusal::NotLeader(self.leader)),
        };
        if let Some(refusal) = refusal {
            Self::refuse(id, refusal, fx);
            return;
        }
        self.wake(cx, fx);
        self.leadership_transfer = Some(LeadershipTransfer { id, target, is_sent: false });
        // The transfer is given up after an election timeout, when others would start elections,
        // plus the time that the target's own election needs.
        let patience = self.config.election_least.saturating_add(self.election_time());
        fx.arm(Timer::Transfer, patience..=patience);
        self.send_appends(cx, target, fx);
        self.advance_transfer(cx, target, fx);
    }

    /// Sends `TimeoutNow` to the successor once it has all entries. It does nothing unless `from`
    /// is the target of a transfer.
    pub(super) fn advance_transfer(&mut self, cx: &Context<'_>, from: NodeId, fx: &mut Fx) {
        let last = self.log.last().index;
        // Whether `TimeoutNow` may follow entries that are not acknowledged yet. Behind a long
        // queue, it would arrive after the transfer was given up. `adaptive` is set if this node
        // has a `Timing`, and `transit` is the time that large messages need to get there.
        let trusts_link = self.adaptive.is_some() && cx.credit.transit(from) < self.config.election_least / 2;
        let is_ready = self.progress_mut(from).is_some_and(|progress| {
            let has_sent_all = matches!(progress.mode, Mode::Replicate(_)) && progress.next > last;
            progress.matched == last || (trusts_link && has_sent_all)
        });
        if let Some(transfer) = &mut self.leadership_transfer
            && transfer.target == from
            && !transfer.is_sent
            && is_ready
        {
            transfer.is_sent = true;
            self.send_timeout_now(from, fx);
        }
    }

    /// Makes a follower start an election at once.
    pub(super) fn send_timeout_now(&mut self, successor: NodeId, fx: &mut Fx) {
        if let Some(leader) = self.as_leader_mut() {
            leader.lease_void = true;
        }
        self.send(successor, Message::TimeoutNow { term: self.term }, fx);
    }

    pub(super) fn on_timeout_now(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.is_promotable() {
            self.become_candidate(cx, Initiative::Leader, fx);
        }
    }

    pub(super) fn on_transfer_timer(&mut self, fx: &mut Fx) {
        if let Some(transfer) = self.leadership_transfer.take() {
            Self::refuse(transfer.id, Refusal::Unknown, fx);
        }
    }

    /// Ends a transfer now that a leader is known: it succeeded if that is the target.
    pub(super) fn finish_transfer(&mut self, leader: NodeId, fx: &mut Fx) {
        if let Some(transfer) = self.leadership_transfer.take() {
            fx.disarm(Timer::Transfer);
            if transfer.target == leader {
                fx.reply(transfer.id, Reply::Completed);
            } else {
                Self::refuse(transfer.id, Refusal::Unknown, fx);
            }
        }
    }
}

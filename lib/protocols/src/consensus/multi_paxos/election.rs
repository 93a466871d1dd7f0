//! Becoming a leader: phase 1, once for all slots, after a random time without a message from a
//! leader.
//!
//! Any member may win, also one that lags. Promises report only slots that are not known to be
//! chosen, so a candidate first learns the chosen values that an acceptor knows, and leads after
//! that.
//!
//! A refused proposer takes a higher ballot after a random time up to one heartbeat, unless another
//! leader appears by then. So a node that was cut off, and promised itself a high ballot meanwhile,
//! costs the leader one round of phase 1 when it returns.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::time::Duration;

use synod_machine::{Context, NodeId};

use super::leader::Leadership;
use super::{Ballot, Event, Fx, Memberships, Message, MultiPaxos, Refusal, Slot, Timer, Vote, Write};

/// A candidate, or a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Proposer {
    pub ballot: Ballot,
    /// The acceptors that have promised, each with the last slot that it knew to be chosen. A
    /// promise reports no votes up to that slot, so it counts only for later ones.
    promises: BTreeMap<NodeId, Slot>,
    /// The highest reported vote in each slot that has no proposal of this ballot.
    pub reported: BTreeMap<Slot, Vote>,
    /// The leader's state; `None` until phase 1 is complete.
    pub leadership: Option<Leadership>,
}

impl Proposer {
    /// Whether a majority of the members that choose this slot has promised, and reported its votes
    /// there.
    pub fn may_propose(&self, slot: Slot, members: &Memberships) -> bool {
        members.decide(slot, |node| self.promises.get(&node).is_some_and(|known| *known < slot))
    }

    pub fn has_promise(&self, node: NodeId) -> bool {
        self.promises.contains_key(&node)
    }
}

impl MultiPaxos {
    pub(super) fn arm_election(&self, fx: &mut Fx) {
        fx.arm(Timer::Election, self.config.election_least..=self.config.election_most);
    }

    /// Becomes a candidate, unless this node leads, has heard its leader lately, or is no member.
    pub(super) fn on_election_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.leads() {
            return;
        }
        let silent = cx.now.since(self.heard);
        let least = self.config.election_least;
        let most = self.config.election_most;
        if self.leader.is_some() && silent < least {
            // Heartbeats restart the timer, but proposals only update `heard`. So the timer is set
            // for the rest of the time.
            fx.arm(Timer::Election, least - silent..=most - silent);
        } else if self.is_member() {
            self.campaign(fx);
        } else {
            self.arm_election(fx);
        }
    }

    /// Whether this node is among the members that choose the next slot, or a later one as far as
    /// the log shows.
    pub(super) fn is_member(&self) -> bool {
        self.log.members().from(self.log.chosen().next()).contains(&self.me)
    }

    /// Phase 1a: takes a ballot above all that were seen.
    fn campaign(&mut self, fx: &mut Fx) {
        fx.note("multi_paxos.campaign", 1);
        self.follow(None, fx);
        let ballot = self.seen.max(self.log.promised()).next(self.me);
        self.seen = ballot;
        self.proposer = Some(Box::new(Proposer {
            ballot,
            promises: BTreeMap::new(),
            reported: BTreeMap::new(),
            leadership: None,
        }));
        self.arm_election(fx);

        // After this write the ballot cannot be used again, and all requests wait for it.
        self.persist(Write::Promise(ballot), fx);
        let after = self.log.chosen();
        self.send_promise(ballot, after, fx);
        for peer in self.peers() {
            self.send_when_durable(peer, Message::Prepare { ballot, after }, fx);
        }
    }

    /// Collects a promise, and keeps the highest vote of each slot that has no proposal yet.
    pub(super) fn on_promise(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        ballot: Ballot,
        chosen: Slot,
        votes: BTreeMap<Slot, Vote>,
        fx: &mut Fx,
    ) {
        let known = self.log.chosen();
        let Some(proposer) = &mut self.proposer else { return };
        if proposer.ballot != ballot {
            return;
        }

        // The first slot that is not known to be chosen, and has no proposal of this ballot.
        let next = proposer.leadership.as_ref().map_or(known.next(), |leadership| leadership.next);
        proposer.promises.entry(from).or_insert(chosen);
        for (slot, vote) in votes.into_iter().filter(|(slot, _)| *slot >= next) {
            let is_highest = proposer.reported.get(&slot).is_none_or(|other| other.ballot < vote.ballot);
            if is_highest {
                proposer.reported.insert(slot, vote);
            }
        }

        if proposer.leadership.is_some() {
            // The promise is from a new member or a slow one, and may allow further proposals.
            self.propose_waiting(cx, fx);
            return;
        }
        // This promise does not count until the candidate has learned the slots up to `chosen`.
        if chosen > known {
            fx.send(from, Message::Ask { after: known });
        }
        self.lead_if_possible(cx, fx);
    }

    /// Leads if phase 1 is complete for the next slot.
    pub(super) fn lead_if_possible(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let next = self.log.chosen().next();
        let is_member = self.is_member();
        let Some(proposer) = &mut self.proposer else { return };
        if !is_member || proposer.leadership.is_some() || !proposer.may_propose(next, self.log.members()) {
            return;
        }

        // Drops the votes in the slots that this node has meanwhile learned to be chosen.
        proposer.reported = proposer.reported.split_off(&next);
        if self.config.flaws.ignore_votes {
            proposer.reported.clear();
        }
        proposer.leadership = Some(Leadership::new(next));

        fx.note("multi_paxos.leader", 1);
        fx.disarm(Timer::Election);
        self.follow(Some(self.me), fx);
        self.on_heartbeat_timer(cx, fx);
        self.propose_waiting(cx, fx);
    }

    /// Gives up `ballot`, because an acceptor has promised a higher one, and soon tries again.
    pub(super) fn on_refused(&mut self, ballot: Ballot, promised: Ballot, fx: &mut Fx) {
        self.seen = self.seen.max(promised);
        if self.proposer.as_ref().is_some_and(|proposer| proposer.ballot == ballot) {
            fx.note("multi_paxos.refused", 1);
            self.step_down(fx);
            fx.arm(Timer::Election, Duration::ZERO..=self.config.heartbeat);
        }
    }

    /// Ends a candidacy or leadership, and answers the clients that wait.
    pub(super) fn step_down(&mut self, fx: &mut Fx) {
        let Some(proposer) = self.proposer.take() else { return };
        self.arm_election(fx);
        let Some(leadership) = proposer.leadership else { return };
        fx.note("multi_paxos.step_down", 1);
        fx.disarm(Timer::Heartbeat);
        self.follow(None, fx);

        // A command that was proposed may still be chosen under the next leader.
        let (proposed, waiting) = leadership.into_requests();
        for id in proposed {
            Self::refuse(id, Refusal::Unknown, fx);
        }
        for id in waiting {
            Self::refuse(id, Refusal::NotLeader(None), fx);
        }
    }

    /// Follows the leader of `ballot`, which has just sent a message that this node accepts.
    pub(super) fn hear_leader(&mut self, cx: &Context<'_>, ballot: Ballot, fx: &mut Fx) {
        self.step_down(fx);
        self.heard = cx.now;
        self.follow(Some(ballot.proposer), fx);
    }

    /// Notes who leads, if anybody, and reports a change.
    pub(super) fn follow(&mut self, leader: Option<NodeId>, fx: &mut Fx) {
        if self.leader != leader {
            self.leader = leader;
            fx.emit(Event::Leader(leader));
        }
    }

    /// Whether this node has a live leader that is not this candidate.
    pub(super) fn trusts_other_leader(&self, cx: &Context<'_>, candidate: NodeId) -> bool {
        let is_alive = self.leads() || cx.now.since(self.heard) < self.config.election_least;
        self.config.trust_leader && is_alive && self.leader.is_some_and(|leader| leader != candidate)
    }
}

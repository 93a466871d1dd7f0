//! Heartbeats, and linearizable reads by them.
//!
//! A leader's log is current if no other node leads. Another one leads only after a majority of the
//! members that choose the next slot has promised a higher ballot. So a read waits until a majority
//! of them has answered a heartbeat that was sent after the read arrived. One round serves all
//! reads that arrived before it. A new leader first has the values chosen that it found in phase 1,
//! since a client may know of them.

use alloc::collections::{BTreeMap, VecDeque};

use synod_machine::{Context, Mono, NodeId, RequestId};

use super::{Fx, Message, MultiPaxos, Refusal, Reply};

/// A leader's numbered rounds of heartbeats, and the reads that wait for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rounds {
    /// The newest round; the first is 1.
    round: u64,
    answers: BTreeMap<NodeId, Answer>,
    /// The reads that wait, oldest first.
    reads: VecDeque<Read>,
}

/// A member's answers to heartbeats.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Answer {
    /// The newest round that it has answered; 0 if none.
    round: u64,
    /// When its last answer came. Before the first one, the time of the first heartbeat.
    at: Mono,
}

/// A read that waits until a majority has answered this round.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Read {
    id: RequestId,
    round: u64,
}

impl Rounds {
    pub fn into_reads(self) -> impl Iterator<Item = RequestId> {
        self.reads.into_iter().map(|read| read.id)
    }
}

impl MultiPaxos {
    /// Sends the next round of heartbeats to all peers, if this node leads.
    pub(super) fn start_round(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let chosen = self.log.chosen();
        let peers = self.peers();
        let Some(proposer) = &mut self.proposer else { return };
        let ballot = proposer.ballot;
        let Some(leadership) = &mut proposer.leadership else { return };
        leadership.rounds.round += 1;
        let round = leadership.rounds.round;
        for peer in peers {
            leadership.rounds.answers.entry(peer).or_insert(Answer { round: 0, at: cx.now });
            fx.send(peer, Message::Heartbeat { ballot, round, chosen });
        }
    }

    /// Notes a peer's answer to a heartbeat, unless that round has not begun.
    pub(super) fn on_alive(&mut self, cx: &Context<'_>, from: NodeId, round: u64, fx: &mut Fx) {
        let Some(leadership) = self.leadership_mut() else { return };
        let rounds = &mut leadership.rounds;
        if round <= rounds.round {
            let answer = rounds.answers.entry(from).or_insert(Answer { round, at: cx.now });
            answer.round = answer.round.max(round);
            answer.at = cx.now;
            self.serve_reads(cx, fx);
        }
    }

    /// Whether a majority has answered within the time after which others become candidates.
    pub(super) fn hears_majority(&self, cx: &Context<'_>) -> bool {
        let Some(rounds) = self.leadership().map(|leadership| &leadership.rounds) else { return false };
        // A node without an entry counts as heard. It is either the leader itself, or a new member
        // that has not been sent a heartbeat yet.
        let is_heard = |node| {
            let answer = rounds.answers.get(&node);
            answer.is_none_or(|answer| cx.now.since(answer.at) < self.config.election_least)
        };
        self.log.members().decide(self.log.chosen().next(), is_heard)
    }

    /// Queues a client's read for the next round of heartbeats.
    pub(super) fn read(&mut self, cx: &Context<'_>, id: RequestId, fx: &mut Fx) {
        let requests_max = self.config.requests_max;
        let Some(leadership) = self.leadership_mut() else {
            Self::refuse(id, Refusal::NotLeader(self.leader), fx);
            return;
        };
        let rounds = &mut leadership.rounds;
        if rounds.reads.len() >= requests_max {
            Self::refuse(id, Refusal::Overloaded, fx);
            return;
        }

        // During a round for other reads, this one waits for the next.
        let begins = rounds.reads.is_empty();
        rounds.reads.push_back(Read { id, round: rounds.round + 1 });
        if begins {
            self.start_round(cx, fx);
        }
        self.serve_reads(cx, fx);
    }

    /// Answers the reads whose round a majority has answered.
    pub(super) fn serve_reads(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let me = self.me;
        let chosen = self.log.chosen();
        let members = self.log.members();
        let next = chosen.next();
        let Some(proposer) = &mut self.proposer else { return };
        // The log is current only if no earlier leader can have had a later slot chosen. So phase 1
        // must be complete for the next slot and report no vote there, and all slots that this
        // leader has proposed again must be chosen.
        let is_free = proposer.may_propose(next, members) && !proposer.reported.contains_key(&next);
        let Some(leadership) = &mut proposer.leadership else { return };
        let is_current = is_free && leadership.recovered <= chosen;

        let Rounds { round, answers, reads, .. } = &mut leadership.rounds;
        let has_answered =
            |node, round| node == me || answers.get(&node).is_some_and(|answer| answer.round >= round);
        let is_confirmed = |round| is_current && members.decide(next, |node| has_answered(node, round));
        let is_flawed = self.config.flaws.read_without_quorum;
        while let Some(read) = reads.pop_front_if(|read| is_flawed || is_confirmed(read.round)) {
            fx.reply(read.id, Reply::ReadAt(chosen));
        }

        // The reads that arrived during the last round need one of their own.
        let needs_new_round = reads.front().is_some_and(|read| read.round > *round);
        if needs_new_round {
            self.start_round(cx, fx);
        }
    }
}

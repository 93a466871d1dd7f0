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

/// The heartbeats of a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rounds {
    /// The newest round; the first is 1.
    round: u64,
    /// The newest round that each member has answered, and when the answer came. Before the first
    /// answer, the time is that of the first heartbeat.
    answers: BTreeMap<NodeId, (u64, Mono)>,
    /// Reads, each with the round that it waits for.
    reads: VecDeque<(RequestId, u64)>,
}

impl Rounds {
    pub fn into_reads(self) -> impl Iterator<Item = RequestId> {
        self.reads.into_iter().map(|(id, _)| id)
    }
}

impl MultiPaxos {
    pub(super) fn start_round(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let (chosen, peers) = (self.log.chosen(), self.peers());
        let Some(proposer) = &mut self.proposer else { return };
        let ballot = proposer.ballot;
        let Some(leadership) = &mut proposer.leadership else { return };
        leadership.rounds.round += 1;
        let round = leadership.rounds.round;
        for peer in peers {
            leadership.rounds.answers.entry(peer).or_insert((0, cx.now));
            fx.send(peer, Message::Heartbeat { ballot, round, chosen });
        }
    }

    pub(super) fn on_alive(&mut self, cx: &Context<'_>, from: NodeId, round: u64, fx: &mut Fx) {
        let Some(leadership) = self.leadership_mut() else { return };
        let rounds = &mut leadership.rounds;
        if round <= rounds.round {
            let answer = rounds.answers.entry(from).or_insert((round, cx.now));
            *answer = (answer.0.max(round), cx.now);
            self.serve_reads(cx, fx);
        }
    }

    /// Whether a majority has answered within the time after which others become candidates.
    pub(super) fn hears_majority(&self, cx: &Context<'_>) -> bool {
        let Some(rounds) = self.leadership().map(|leadership| &leadership.rounds) else { return false };
        // A new member has not been sent a heartbeat yet.
        let is_heard = |node| {
            let answer = rounds.answers.get(&node);
            answer.is_none_or(|(_, at)| cx.now.since(*at) < self.config.election_least)
        };
        self.log.members().decide(self.log.chosen().next(), is_heard)
    }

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
        rounds.reads.push_back((id, rounds.round + 1));
        if begins {
            self.start_round(cx, fx);
        }
        self.serve_reads(cx, fx);
    }

    /// Answers the reads whose round a majority has answered.
    pub(super) fn serve_reads(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let (me, chosen, members) = (self.me, self.log.chosen(), self.log.members());
        let next = chosen.next();
        let Some(proposer) = &mut self.proposer else { return };
        // An earlier leader may have used the next slot.
        let is_free = proposer.may_propose(next, members) && !proposer.reported.contains_key(&next);
        let Some(leadership) = &mut proposer.leadership else { return };
        let is_current = is_free && leadership.recovered <= chosen;
        let Rounds { round, answers, reads, .. } = &mut leadership.rounds;
        let has_answered = |node, round| node == me || answers.get(&node).is_some_and(|(to, _)| *to >= round);
        let is_confirmed = |round| is_current && members.decide(next, |node| has_answered(node, round));
        let is_flawed = self.config.flaws.read_without_quorum;
        while let Some((id, _)) = reads.pop_front_if(|(_, round)| is_flawed || is_confirmed(*round)) {
            fx.reply(id, Reply::ReadAt(chosen));
        }
        if reads.front().is_some_and(|(_, awaited)| *awaited > *round) {
            self.start_round(cx, fx);
        }
    }
}

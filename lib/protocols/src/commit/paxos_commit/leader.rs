//! The leader: it asks for votes, learns from the acceptors which are chosen, and uses higher
//! ballots to finish the transactions of another leader.
//!
//! Each participant's vote is decided by an instance of Paxos, and a ballot serves all instances of
//! a transaction. The *first leader* is the node that got the client's command. It begins in ballot
//! 0, which is `Ballot::default()`, where the participants propose their own votes.

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::{NodeId, RequestId};

use super::{
    Accepted, Ballot, Body, Event, Fx, Message, Outcome, PaxosCommit, Record, Refusal, Reply, Resource,
    Timeout, TransactionId, Vote, Votes,
};

/// An open transaction at a node that wants to know its outcome: the first leader, or a participant
/// that voted Yes and leads after a timeout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Round {
    /// The client's request at the first leader; `None` at other nodes, and after a restart.
    pub client: Option<RequestId>,
    /// The nodes whose votes decide the outcome: a commit needs a chosen Yes of each.
    pub participants: BTreeSet<NodeId>,
    /// This node's ballot. In ballot 0 the participants propose.
    pub ballot: Ballot,
    /// The highest ballot that an acceptor named in a rejection.
    pub seen: Ballot,
    /// Phase 1: the acceptors' reports under this ballot.
    pub promises: BTreeMap<NodeId, Accepted>,
    /// Phase 2: the last answer of each acceptor, as the ballot and the votes that it accepted.
    pub accepted: BTreeMap<NodeId, (Ballot, Votes)>,
    /// The number of ballots that this node has begun.
    pub attempts: u32,
}

impl Round {
    /// The outcome, if the votes that a quorum accepted under this ballot decide it.
    fn outcome(&self, ballot: Ballot, quorum: usize) -> Option<Outcome> {
        let chosen = |participant: &NodeId, vote: Vote| {
            let accepted = self.accepted.values().filter(|(under, _)| *under == ballot);
            accepted.filter(|(_, votes)| votes.get(participant) == Some(&vote)).count() >= quorum
        };
        if self.participants.iter().any(|participant| chosen(participant, Vote::No)) {
            return Some(Outcome::Abort);
        }
        self.participants.iter().all(|participant| chosen(participant, Vote::Yes)).then_some(Outcome::Commit)
    }
}

/// How often the upper bound of the wait before the next ballot is doubled at most.
const DOUBLINGS_MAX: u32 = 3;

impl<R: Resource> PaxosCommit<R> {
    /// Starts a transaction as its first leader: asks each participant to prepare its part.
    pub(super) fn begin(
        &mut self,
        client: RequestId,
        number: u64,
        work: BTreeMap<NodeId, R::Work>,
        fx: &mut Fx<R>,
    ) {
        let transaction = TransactionId { coordinator: self.me, number };
        let is_known =
            self.rounds.contains_key(&transaction) || !self.log_state.participant.is_new(transaction);
        if is_known || work.is_empty() {
            fx.reply(client, Reply::Refused(Refusal::Invalid));
            return;
        }
        if self.rounds.len() >= self.config.transactions_max {
            fx.reply(client, Reply::Refused(Refusal::Overloaded));
            return;
        }

        let participants: BTreeSet<NodeId> = work.keys().copied().collect();
        for (participant, work) in work {
            let participants = participants.clone();
            self.send(participant, transaction, Body::Prepare { work, participants }, fx);
        }
        self.rounds.insert(transaction, Round { client: Some(client), participants, ..Round::default() });
        fx.arm(Timeout(transaction), self.config.votes_within..=self.config.votes_within);
    }

    /// Sets the timer after which this node begins its next ballot. The wait is random, and its
    /// upper bound doubles with each ballot, so that one of several leaders finishes before the
    /// next one begins.
    pub(super) fn wait(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let attempts = self.rounds.get(&transaction).map_or(0, |round| round.attempts);
        let retry = self.config.retry;
        fx.arm(Timeout(transaction), retry..=retry * (2 << attempts.min(DOUBLINGS_MAX)));
    }

    /// Phase 1a: begins a ballot for all instances. Its number is durable before it is sent.
    pub(super) fn begin_ballot(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(round) = self.rounds.get_mut(&transaction) else { return };
        // The ballot is recorded as this node's own promise, even if it is not an acceptor.
        let mut pledge = self.log_state.pledges.get(&transaction).cloned().unwrap_or_default();
        let ballot = pledge.promised.max(round.seen).next(self.me);
        round.ballot = ballot;
        round.promises.clear();
        round.attempts = round.attempts.saturating_add(1);
        pledge.promised = ballot;

        fx.note("paxos_commit.ballot", 1);
        if self.log_state.participant.prepared.contains_key(&transaction) {
            self.journal.emit(Event::InDoubt(transaction));
        }

        self.write(transaction, Record::Pledged { transaction, pledge }, fx);
        for acceptor in self.config.clone().acceptors.iter() {
            self.send(*acceptor, transaction, Body::Phase1a(ballot), fx);
        }
        self.wait(transaction, fx);
    }

    /// Phase 2a, with promises from a quorum. Each instance gets the vote with the highest ballot
    /// that was reported. If there is none, no vote of the participant has been chosen, and the
    /// leader proposes No.
    pub(super) fn on_phase1b(
        &mut self,
        from: NodeId,
        transaction: TransactionId,
        ballot: Ballot,
        accepted: Accepted,
        fx: &mut Fx<R>,
    ) {
        let flaws = self.config.flaws;
        let Some(round) = self.rounds.get_mut(&transaction).filter(|round| round.ballot == ballot) else {
            return;
        };
        // A ballot proposes only once, when the promise arrives that completes the quorum.
        let is_known = round.promises.insert(from, accepted).is_some();
        if is_known || round.promises.len() != self.config.quorum() {
            return;
        }

        let vote = |participant: &NodeId| {
            let reported = round.promises.values().filter_map(|accepted| accepted.get(participant));
            match reported.max_by_key(|proposal| proposal.ballot) {
                Some(proposal) if !flaws.ignore_accepted => proposal.value,
                None if flaws.presume_yes => Vote::Yes,
                _ => Vote::No,
            }
        };

        let participants = round.participants.clone();
        let votes: Votes = participants.iter().map(|participant| (*participant, vote(participant))).collect();
        for acceptor in self.config.clone().acceptors.iter() {
            let votes = votes.clone();
            let participants = participants.clone();
            self.send(*acceptor, transaction, Body::Phase2a { ballot, votes, participants }, fx);
        }
    }

    /// Counts an acceptor's votes, and ends the transaction once a quorum has decided it.
    pub(super) fn on_phase2b(
        &mut self,
        from: NodeId,
        transaction: TransactionId,
        ballot: Ballot,
        votes: Votes,
        fx: &mut Fx<R>,
    ) {
        let Some(round) = self.rounds.get_mut(&transaction) else { return };
        round.accepted.insert(from, (ballot, votes));
        let Some(outcome) = round.outcome(ballot, self.config.quorum()) else { return };
        let participants = round.participants.clone();

        // The leader of the deciding ballot tells the participants. In ballot 0 that is the first
        // leader, except with Faster Paxos Commit, where they get the votes from the acceptors.
        let announces = if ballot == Ballot::default() {
            round.client.is_some() && !self.config.faster
        } else {
            ballot.proposer == self.me
        };
        self.finish(transaction, outcome, fx);
        if announces {
            for participant in participants.into_iter().filter(|participant| *participant != self.me) {
                fx.send(participant, Message { transaction, body: Body::Decision(outcome) });
            }
        }
    }

    /// Notes a higher ballot, which this node's next one must exceed. That begins at the timeout.
    pub(super) fn on_rejected(&mut self, transaction: TransactionId, promised: Ballot) {
        if let Some(round) = self.rounds.get_mut(&transaction) {
            round.seen = round.seen.max(promised);
        }
    }

    /// Ends the transaction at this node. The client's answer need not wait for a record, because
    /// the acceptors have the votes on their disks.
    pub(super) fn finish(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        self.write(transaction, Record::Resolved { transaction, outcome }, fx);
        self.journal.emit(Event::Decided(transaction, outcome));
        fx.disarm(Timeout(transaction));
        if let Some(client) = self.rounds.remove(&transaction).and_then(|round| round.client) {
            fx.reply(client, Reply::Decided(outcome));
        }
    }
}

//! The participant, or resource manager: it votes, and waits for the outcome.
//!
//! Its vote is decided by an instance of Paxos. It proposes the vote to the acceptors, and if no
//! outcome arrives in time, it becomes a leader itself (`leader.rs`).

use alloc::collections::BTreeSet;

use synod_machine::NodeId;

use super::{
    Ballot, Body, Event, Fx, Outcome, PaxosCommit, Record, Resource, Round, TransactionId, Vote, Votes,
};

impl<R: Resource> PaxosCommit<R> {
    /// Votes by a proposal in its own instance: ballot 0 belongs to the participant, so it needs no
    /// phase 1.
    pub(super) fn on_prepare(
        &mut self,
        transaction: TransactionId,
        work: R::Work,
        mut participants: BTreeSet<NodeId>,
        fx: &mut Fx<R>,
    ) {
        participants.insert(self.me);
        let state = &self.log_state.participant;
        let vote = if state.prepared.contains_key(&transaction) {
            // The request was repeated, so the vote is repeated.
            Vote::Yes
        } else if !state.is_new(transaction) {
            // It has voted No, or received the outcome.
            return;
        } else if state.can_promise(&work) {
            let peers = participants.clone();
            self.write(transaction, Record::Prepared { transaction, work, participants: peers }, fx);
            self.journal.emit(Event::Voted(transaction, Vote::Yes));
            // The coordinator already has a `Round` and a timer, from the client's command.
            if transaction.coordinator != self.me {
                let round = Round { participants: participants.clone(), ..Round::default() };
                self.rounds.insert(transaction, round);
                self.wait(transaction, fx);
            }
            Vote::Yes
        } else {
            if transaction.coordinator != self.me {
                // After a No the transaction cannot commit, so this participant aborts at once. The
                // coordinator instead goes on as leader, and waits for the acceptors.
                self.finish(transaction, Outcome::Abort, fx);
            }
            self.journal.emit(Event::Voted(transaction, Vote::No));
            Vote::No
        };

        let votes = Votes::from([(self.me, vote)]);
        for acceptor in self.config.clone().first_acceptors() {
            let votes = votes.clone();
            let participants = participants.clone();
            let ballot = Ballot::default();
            self.send(acceptor, transaction, Body::Phase2a { ballot, votes, participants }, fx);
        }
    }

    /// Ends a transaction whose outcome another node has sent.
    pub(super) fn on_decision(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        let state = &self.log_state.participant;
        // An abort that arrives before the request to prepare is recorded, so that this participant
        // does not promise anything afterwards.
        let is_early_abort = outcome == Outcome::Abort && state.is_new(transaction);
        if self.rounds.contains_key(&transaction) || is_early_abort {
            self.finish(transaction, outcome, fx);
        }
    }
}

//! The protocol while no node fails: vote, pre-commit, commit.
//!
//! The timeouts that are set here fire in `termination.rs`, which handles failures.

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::{NodeId, RequestId};

use super::{
    Body, Event, Fx, Outcome, Phase, Record, Refusal, Reply, Resource, ThreePhase, TransactionId, Vote,
};

impl<R: Resource> ThreePhase<R> {
    /// The first phase at the coordinator: asks each participant for its vote.
    pub(super) fn begin(
        &mut self,
        client: RequestId,
        number: u64,
        work: BTreeMap<NodeId, R::Work>,
        fx: &mut Fx<R>,
    ) {
        let transaction = TransactionId { coordinator: self.me, number };
        if self.is_open(transaction) || !self.log_state.is_new(transaction) || work.is_empty() {
            fx.reply(client, Reply::Refused(Refusal::Invalid));
            return;
        }
        if self.phases.len() >= self.config.transactions_max {
            fx.reply(client, Reply::Refused(Refusal::Overloaded));
            return;
        }

        let participants: BTreeSet<NodeId> = work.keys().copied().collect();
        for (participant, work) in work {
            let participants = participants.clone();
            self.send(participant, transaction, Body::Prepare { work, participants }, fx);
        }
        self.phases.insert(transaction, Phase::Voting { client, participants, willing: BTreeSet::new() });
        self.wait(transaction, self.config.votes_within, fx);
    }

    /// The first phase at a participant: it votes, and writes its promise before a Yes.
    pub(super) fn on_prepare(
        &mut self,
        transaction: TransactionId,
        work: R::Work,
        mut participants: BTreeSet<NodeId>,
        fx: &mut Fx<R>,
    ) {
        if !self.log_state.is_new(transaction) {
            // The request is repeated, or an abort has overtaken it.
            let is_prepared = self.log_state.prepared.contains_key(&transaction);
            let vote = if is_prepared { Vote::Yes } else { Vote::No };
            self.send(transaction.coordinator, transaction, Body::Vote(vote), fx);
            return;
        }

        let vote = if self.log_state.can_promise(&work) { Vote::Yes } else { Vote::No };
        if vote == Vote::Yes {
            participants.insert(self.me);
            self.write(transaction, Record::Prepared { transaction, work, participants }, fx);
            // A transaction has one timer at a node, and the coordinator's waits for the votes.
            if transaction.coordinator != self.me {
                self.wait(transaction, self.config.patience, fx);
            }
        } else if transaction.coordinator != self.me {
            // A participant that votes No aborts at once. The coordinator instead aborts when its
            // own vote arrives, because it must tell the others.
            self.finish(transaction, Outcome::Abort, fx);
        }
        self.journal.emit(Event::Voted(transaction, vote));
        self.send(transaction.coordinator, transaction, Body::Vote(vote), fx);
    }

    /// Counts a vote at the coordinator. One No aborts, and the last Yes begins the second phase.
    pub(super) fn on_vote(&mut self, from: NodeId, transaction: TransactionId, vote: Vote, fx: &mut Fx<R>) {
        let Some(Phase::Voting { participants, willing, .. }) = self.phases.get_mut(&transaction) else {
            return;
        };
        if !participants.contains(&from) {
            fx.note("three_phase.nonsense", 1);
        } else if vote == Vote::No {
            // The sender has aborted already, so it is left out of those that get the decision.
            participants.remove(&from);
            self.decide(transaction, Outcome::Abort, fx);
        } else {
            let is_new = willing.insert(from);
            if is_new && willing.len() == participants.len() {
                self.begin_precommit(transaction, fx);
            }
        }
    }

    /// The coordinator's second phase. PRE-COMMIT waits until its record is durable, and the
    /// coordinator sends a copy to itself. Only that copy starts the timeout for the answers of the
    /// others, so that a slow disk does not use the time up.
    fn begin_precommit(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(Phase::Voting { client, participants, .. }) = self.phases.remove(&transaction) else {
            return;
        };
        fx.disarm(super::Timeout(transaction));
        let record = Record::Precommitted { transaction, participants: participants.clone() };
        self.write(transaction, record, fx);

        let mut silent = participants;
        silent.remove(&self.me);
        for participant in silent.iter().copied().chain([self.me]) {
            self.send(participant, transaction, Body::Precommit, fx);
        }
        self.phases.insert(transaction, Phase::Precommitting { client: Some(client), silent });
    }

    /// Enters PRECOMMIT. A participant also acknowledges the message.
    pub(super) fn on_precommit(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        match self.phases.get(&transaction) {
            // The coordinator's own copy: its record is durable.
            Some(Phase::Precommitting { silent, .. }) if from == self.me => {
                let is_alone = silent.is_empty();
                self.precommitted.insert(transaction);
                self.wait(transaction, self.config.answers_within, fx);
                if is_alone {
                    self.decide(transaction, Outcome::Commit, fx);
                }
            }
            // After a crash it takes no part in the decision, and the sender does not wait for it.
            Some(Phase::Recovering { .. }) => {}
            // The sender leads, so this participant gives up any election of its own.
            _ if self.log_state.prepared.contains_key(&transaction) => {
                self.precommitted.insert(transaction);
                self.send(from, transaction, Body::Ack, fx);
                self.follow(transaction, fx);
            }
            _ => {}
        }
    }

    /// The third phase: commits when the last acknowledgement arrives.
    pub(super) fn on_ack(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        if let Some(Phase::Precommitting { silent, .. }) = self.phases.get_mut(&transaction)
            && silent.remove(&from)
            && silent.is_empty()
        {
            self.decide(transaction, Outcome::Commit, fx);
        }
    }

    /// Decides, as coordinator or backup, and sends the decision to the others.
    pub(super) fn decide(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        let me = self.me;
        let members = self.members(transaction);
        self.finish(transaction, outcome, fx);
        for member in members.into_iter().filter(|member| *member != me) {
            self.send(member, transaction, Body::Decision(outcome), fx);
        }
    }

    /// Ends the transaction at this node, and answers the client if there is one.
    pub(super) fn finish(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        self.write(transaction, Record::Resolved { transaction, outcome }, fx);
        self.journal.emit(Event::Decided(transaction, outcome));
        self.precommitted.remove(&transaction);
        fx.disarm(super::Timeout(transaction));

        if let Some(Phase::Voting { client, .. } | Phase::Precommitting { client: Some(client), .. }) =
            self.phases.remove(&transaction)
        {
            let reply = Reply::Decided(outcome);
            // A commit must be durable first. An abort need not be, because a node without a record
            // aborts too.
            if outcome == Outcome::Commit
                && let Some(ticket) = self.journal.unsynced(transaction)
            {
                fx.hold(ticket, |fx| fx.reply(client, reply));
            } else {
                fx.reply(client, reply);
            }
        }
    }

    /// Ends a transaction whose outcome another node has sent.
    pub(super) fn on_decision(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        // An abort that arrives before the request to prepare is recorded, so that this participant
        // does not promise anything afterwards.
        let is_early_abort = outcome == Outcome::Abort && self.log_state.is_new(transaction);
        if self.is_open(transaction) || is_early_abort {
            self.finish(transaction, outcome, fx);
        }
    }
}

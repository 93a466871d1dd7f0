//! The participant: it votes, and after a Yes it waits for the decision, in doubt until it comes.
//!
//! A message is *forced* if it waits until the transaction's newest record is durable.

use alloc::collections::BTreeSet;

use synod_machine::NodeId;

use super::{
    Event, FORCED, Fx, Message, Outcome, Prepared, Presumption, Record, Resource, Timer, TransactionId,
    TwoPhase, UNFORCED, Vote,
};

impl<R: Resource> TwoPhase<R> {
    /// The voting phase: votes Yes after a *prepared* record, read-only without one, or No.
    pub(super) fn on_prepare(
        &mut self,
        transaction: TransactionId,
        work: R::Work,
        peers: BTreeSet<NodeId>,
        fx: &mut Fx<R>,
    ) {
        if self.log_state.prepared.contains_key(&transaction) {
            // The request was repeated, so the vote is repeated.
            self.vote(transaction, Vote::Yes, fx);
        } else if self.log_state.outcomes.get(&transaction) == Some(&Outcome::Commit) {
            // The transaction is already committed; this request came late.
        } else if R::reads_only(&work) {
            // No record is kept. A repeated request is checked again, and each answer is right when
            // it is given.
            let vote = if self.log_state.can_promise(&work) { Vote::ReadOnly } else { Vote::No };
            self.journal.emit(Event::Voted(transaction, vote));
            self.vote(transaction, vote, fx);
        } else if self.log_state.is_new(transaction) && self.log_state.can_promise(&work) {
            self.write(transaction, Record::Prepared { transaction, work, peers }, fx);
            self.journal.emit(Event::Voted(transaction, Vote::Yes));
            self.vote(transaction, Vote::Yes, fx);
            fx.arm(Timer::InDoubt(transaction), self.config.retry..=self.config.retry);
        } else {
            self.refuse(transaction, fx);
        }
    }

    /// Votes No and aborts its part. A repeated request is refused again.
    fn refuse(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        if self.log_state.is_new(transaction) {
            self.resolve(transaction, Outcome::Abort, fx);
            self.journal.emit(Event::Voted(transaction, Vote::No));
        }
        self.vote(transaction, Vote::No, fx);
    }

    /// Sends a vote once the record that it depends on is durable. With abort presumed, a No
    /// depends on none.
    fn vote(&mut self, transaction: TransactionId, vote: Vote, fx: &mut Fx<R>) {
        let forced = match vote {
            Vote::Yes => !self.config.flaws.vote_before_durable,
            Vote::No => self.config.presumption != Presumption::Abort,
            Vote::ReadOnly => false,
        };
        self.send(transaction.coordinator, Message::Vote { transaction, vote }, forced, fx);
    }

    /// Ends the transaction at this participant.
    fn resolve(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        self.write(transaction, Record::Resolved { transaction, outcome }, fx);
        self.journal.emit(Event::Decided(transaction, outcome));
        fx.disarm(Timer::InDoubt(transaction));
    }

    /// Ends the transaction with the outcome that another node has sent, and acknowledges it if the
    /// presumption requires that.
    pub(super) fn on_decision(
        &mut self,
        from: NodeId,
        transaction: TransactionId,
        outcome: Outcome,
        fx: &mut Fx<R>,
    ) {
        let in_doubt = self.log_state.prepared.contains_key(&transaction);
        // An abort that arrives before the request to prepare is recorded. Otherwise this
        // participant would then vote Yes.
        let is_early_abort = outcome == Outcome::Abort && self.log_state.is_new(transaction);
        if in_doubt || is_early_abort {
            self.resolve(transaction, outcome, fx);
        }

        // The decision may come from another participant, but only the coordinator waits for an
        // acknowledgement.
        if from == transaction.coordinator && self.config.presumption.acknowledges(outcome) {
            self.send(from, Message::Ack { transaction }, FORCED, fx);
        }
    }

    /// Requests the decision from the nodes that may know it, after a timeout.
    pub(super) fn on_doubt_timer(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(Prepared { peers, .. }) = self.log_state.prepared.get(&transaction) else { return };
        let peers = if self.config.cooperative { peers.clone() } else { BTreeSet::new() };
        if self.config.flaws.abort_in_doubt {
            self.resolve(transaction, Outcome::Abort, fx);
            return;
        }

        fx.note("two_phase.in_doubt", 1);
        self.journal.emit(Event::InDoubt(transaction));
        self.send(transaction.coordinator, Message::Inquire { transaction }, UNFORCED, fx);
        for peer in peers {
            self.send(peer, Message::Inquire { transaction }, UNFORCED, fx);
        }
        fx.arm(Timer::InDoubt(transaction), self.config.retry..=self.config.retry);
    }

    /// Answers another participant that is in doubt (cooperative termination). If this one knows
    /// the outcome it sends it. If it has never voted it aborts, and then cannot vote Yes any more.
    /// If it is in doubt itself, or may have forgotten the outcome, it does not answer.
    pub(super) fn on_peer_inquiry(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        if self.log_state.is_new(transaction) {
            self.resolve(transaction, Outcome::Abort, fx);
        }
        if let Some(outcome) = self.log_state.outcomes.get(&transaction).copied() {
            self.send(from, Message::Decision { transaction, outcome }, FORCED, fx);
        }
    }
}

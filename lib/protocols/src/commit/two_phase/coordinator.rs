//! The coordinator: it collects the votes, decides, and repeats the decision until the participants
//! have acknowledged it.
//!
//! About a transaction that it does not know, a coordinator answers with the presumed outcome. So
//! the `Presumption` determines which decisions it must record and have acknowledged. A message is
//! *forced* if it waits until the transaction's newest record is durable. A participant is
//! *in doubt* from its vote Yes until it learns the decision.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::{NodeId, RequestId};

use super::{
    Event, FORCED, Fx, Message, Outcome, Presumption, Record, Refusal, Reply, Resource, Timer, TransactionId,
    TwoPhase, Vote,
};

/// The phase of a transaction at its coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase<W> {
    /// It waits for votes.
    Voting {
        /// The request that gets the outcome.
        client: RequestId,
        /// Each participant's part.
        work: BTreeMap<NodeId, W>,
        /// The votes so far.
        votes: BTreeMap<NodeId, Vote>,
    },
    /// It waits for acknowledgements of the decision.
    Telling {
        /// The decision.
        outcome: Outcome,
        /// The participants that have not acknowledged it.
        unacknowledged: BTreeSet<NodeId>,
    },
}

impl<R: Resource> TwoPhase<R> {
    /// Starts the voting phase, unless the command must be refused.
    pub(super) fn begin(
        &mut self,
        id: RequestId,
        number: u64,
        work: BTreeMap<NodeId, R::Work>,
        fx: &mut Fx<R>,
    ) {
        let transaction = TransactionId { coordinator: self.me, number };
        let known = self.coordinating.contains_key(&transaction)
            || self.log_state.coordinated.contains_key(&transaction);
        if known || work.is_empty() {
            fx.reply(id, Reply::Refused(Refusal::Invalid));
            return;
        }
        if self.coordinating.len() >= self.config.transactions_max {
            fx.reply(id, Reply::Refused(Refusal::Overloaded));
            return;
        }

        // With commit presumed, a `Collecting` record is written first. Without it, a crash before
        // the decision would leave no record, which means commit. It leaves out the read-only
        // participants, which are never in doubt. If there are no others the record is useless, and
        // after a crash it would abort a transaction that was reported to the client as committed.
        let participants: BTreeSet<NodeId> =
            work.iter().filter(|(_, part)| !R::reads_only(part)).map(|(node, _)| *node).collect();
        let collects = self.config.presumption == Presumption::Commit && !participants.is_empty();
        if collects && !self.config.flaws.skip_collecting {
            self.write(transaction, Record::Collecting { transaction, participants }, fx);
        }

        self.ask_for_votes(transaction, &work, fx);
        self.coordinating.insert(transaction, Phase::Voting { client: id, work, votes: BTreeMap::new() });
        fx.arm(Timer::Votes(transaction), self.config.votes_within..=self.config.votes_within);
    }

    /// Sends each participant its part, once the `Collecting` record is durable if there is one.
    fn ask_for_votes(
        &mut self,
        transaction: TransactionId,
        work: &BTreeMap<NodeId, R::Work>,
        fx: &mut Fx<R>,
    ) {
        // The participants that one in doubt may ask. A read-only one keeps no record, so it would
        // take the transaction for a new one and abort it.
        let askable = |part: &R::Work| !R::reads_only(part) || self.config.flaws.ask_readers;
        let changing: BTreeSet<NodeId> =
            work.iter().filter(|(_, part)| askable(part)).map(|(node, _)| *node).collect();
        for (participant, part) in work {
            let peers = changing.iter().filter(|peer| *peer != participant).copied().collect();
            self.send(*participant, Message::Prepare { transaction, work: part.clone(), peers }, FORCED, fx);
        }
    }

    /// Counts a vote, and decides at the first No or when all have voted.
    pub(super) fn on_vote(&mut self, from: NodeId, transaction: TransactionId, vote: Vote, fx: &mut Fx<R>) {
        let Some(Phase::Voting { work, votes, .. }) = self.coordinating.get_mut(&transaction) else { return };
        if !work.contains_key(&from) {
            fx.note("two_phase.nonsense", 1);
            return;
        }
        votes.insert(from, vote);
        if vote == Vote::No {
            self.decide(transaction, Outcome::Abort, fx);
        } else if votes.len() == work.len() {
            self.decide(transaction, Outcome::Commit, fx);
        }
    }

    /// Aborts because a vote is missing. The coordinator may do so until it has written a decision.
    pub(super) fn on_votes_timer(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        if let Some(Phase::Voting { .. }) = self.coordinating.get(&transaction) {
            fx.note("two_phase.vote_missed", 1);
            let is_flawed = self.config.flaws.commit_without_all_votes;
            self.decide(transaction, if is_flawed { Outcome::Commit } else { Outcome::Abort }, fx);
        }
    }

    /// The decision phase: records the outcome if the presumption requires it, and tells the
    /// participants and the client.
    fn decide(&mut self, transaction: TransactionId, outcome: Outcome, fx: &mut Fx<R>) {
        let Some(Phase::Voting { client, work, votes }) = self.coordinating.remove(&transaction) else {
            return;
        };
        fx.disarm(Timer::Votes(transaction));

        // Participants that voted No or read-only need no decision. Silent ones may have voted Yes.
        let concerned = |node: &NodeId| matches!(votes.get(node), None | Some(Vote::Yes));
        let recipients: BTreeSet<NodeId> = work.keys().copied().filter(concerned).collect();

        let forced = self.record_decision(transaction, outcome, &recipients, fx);
        for participant in &recipients {
            self.send(*participant, Message::Decision { transaction, outcome }, forced, fx);
        }
        self.journal.emit(Event::Decided(transaction, outcome));
        let reply = Reply::Decided(outcome);
        if forced && let Some(ticket) = self.journal.unsynced(transaction) {
            fx.hold(ticket, |fx| fx.reply(client, reply));
        } else {
            fx.reply(client, reply);
        }

        if !recipients.is_empty() && self.config.presumption.acknowledges(outcome) {
            self.coordinating.insert(transaction, Phase::Telling { outcome, unacknowledged: recipients });
            fx.arm(Timer::Acks(transaction), self.config.retry..=self.config.retry);
        }
    }

    /// Writes the record that a decision for these `recipients` needs, if any. Returns whether the
    /// decision is forced, so that its messages and the reply wait for that record.
    fn record_decision(
        &mut self,
        transaction: TransactionId,
        outcome: Outcome,
        recipients: &BTreeSet<NodeId>,
        fx: &mut Fx<R>,
    ) -> bool {
        if recipients.is_empty() {
            // Before the decision, the only possible record is `Collecting`.
            if self.log_state.coordinated.contains_key(&transaction) {
                // No participant is in doubt, so nothing waits for this record.
                self.write(transaction, Record::Ended { transaction }, fx);
            }
            return false;
        }
        if !self.config.presumption.records(outcome) {
            return false;
        }
        self.write(transaction, Record::Decided { transaction, outcome, told: recipients.clone() }, fx);
        !self.config.flaws.tell_before_durable
    }

    /// Counts an acknowledgement. After the last one, the coordinator forgets the transaction.
    pub(super) fn on_ack(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(Phase::Telling { unacknowledged, .. }) = self.coordinating.get_mut(&transaction) else {
            return;
        };
        unacknowledged.remove(&from);
        if unacknowledged.is_empty() {
            self.coordinating.remove(&transaction);
            fx.disarm(Timer::Acks(transaction));
            if self.log_state.coordinated.contains_key(&transaction) {
                self.write(transaction, Record::Ended { transaction }, fx);
            }
        }
    }

    /// Sends the decision again to the participants that have not acknowledged it.
    pub(super) fn resend_decision(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(Phase::Telling { outcome, unacknowledged }) = self.coordinating.get(&transaction) else {
            return;
        };
        let outcome = *outcome;
        let silent: Vec<NodeId> = unacknowledged.iter().copied().collect();
        for participant in silent {
            self.send(participant, Message::Decision { transaction, outcome }, FORCED, fx);
        }
        fx.arm(Timer::Acks(transaction), self.config.retry..=self.config.retry);
    }

    /// Answers a participant in doubt. During the vote there is no answer yet. For an unknown
    /// transaction the presumed outcome is sent once the record that it depends on is durable.
    pub(super) fn on_inquiry(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        let outcome = match self.coordinating.get(&transaction) {
            Some(Phase::Voting { .. }) => return,
            Some(Phase::Telling { outcome, .. }) => *outcome,
            None => self.config.presumption.presumed(),
        };
        self.send(from, Message::Decision { transaction, outcome }, FORCED, fx);
    }

    /// Continues after a restart: repeats the decisions, and aborts what was undecided.
    pub(super) fn resume_coordinating(&mut self, fx: &mut Fx<R>) {
        for (transaction, coordinated) in self.log_state.coordinated.clone() {
            let outcome = coordinated.outcome.unwrap_or(Outcome::Abort);
            if coordinated.outcome.is_none() {
                self.journal.emit(Event::Decided(transaction, outcome));
            }
            self.coordinating
                .insert(transaction, Phase::Telling { outcome, unacknowledged: coordinated.told });
            self.resend_decision(transaction, fx);
        }
    }
}

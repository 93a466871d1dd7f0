//! The protocol after a failure: the participants elect a backup coordinator, which ends the
//! transaction, and restarted nodes request the outcome.
//!
//! The *members* of a transaction are its coordinator and then its participants by id, and the
//! first of them that is up leads. A member that does not answer within `answers_within` counts as
//! down. A member that has restarted is *recovering*, and takes no part in the decision unless all
//! members are recovering.

use alloc::collections::BTreeSet;

use synod_machine::NodeId;

use super::{Body, Event, Fx, Outcome, Phase, Resource, State, ThreePhase, TransactionId};

impl<R: Resource> ThreePhase<R> {
    /// Goes on without the messages that this node has waited for in vain.
    pub(super) fn on_timeout(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        match self.phases.get(&transaction) {
            Some(Phase::Voting { .. }) => {
                fx.note("three_phase.vote_missed", 1);
                self.decide(transaction, Outcome::Abort, fx);
            }
            // The participants that did not acknowledge are down.
            Some(Phase::Precommitting { .. }) => self.decide(transaction, Outcome::Commit, fx),
            // No member before this one can lead.
            Some(Phase::Electing) => self.collect_states(transaction, fx),
            // The members that did not report their states are down.
            Some(Phase::Collecting { .. }) => self.terminate(transaction, fx),
            Some(Phase::Recovering { .. }) => self.ask_for_outcome(transaction, fx),
            None if self.config.flaws.decide_alone => {
                let is_precommitted = self.precommitted.contains(&transaction);
                let outcome = if is_precommitted { Outcome::Commit } else { Outcome::Abort };
                self.on_decision(transaction, outcome, fx);
            }
            // A participant that only waits has no phase. Its leader has been silent for too long.
            None => self.elect(transaction, fx),
        }
    }

    /// Leaves the lead to another node, and waits for its next message.
    pub(super) fn follow(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        self.phases.remove(&transaction);
        self.wait(transaction, self.config.patience, fx);
    }

    /// Asks the members before this one whether they are up. The first that is up leads.
    fn elect(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        if !self.log_state.prepared.contains_key(&transaction) {
            return;
        }
        fx.note("three_phase.in_doubt", 1);
        self.journal.emit(Event::InDoubt(transaction));
        let me = self.me;
        for member in self.members(transaction).into_iter().take_while(|member| *member != me) {
            self.send(member, transaction, Body::Inquire, fx);
        }
        self.phases.insert(transaction, Phase::Electing);
        self.wait(transaction, self.config.answers_within, fx);
    }

    /// Makes this node the backup coordinator, and asks for the states of the members after it. All
    /// members before it are down or recovering, and their messages have arrived.
    fn collect_states(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        fx.note("three_phase.backup", 1);
        let silent: BTreeSet<NodeId> =
            self.members(transaction).into_iter().skip_while(|member| *member != self.me).skip(1).collect();
        for member in &silent {
            self.send(*member, transaction, Body::Inquire, fx);
        }

        let is_alone = silent.is_empty();
        self.phases.insert(transaction, Phase::Collecting { silent, waiting: BTreeSet::new() });
        self.wait(transaction, self.config.answers_within, fx);
        if is_alone {
            self.terminate(transaction, fx);
        }
    }

    /// The termination protocol. If a running member has received PRE-COMMIT, all are brought to
    /// PRECOMMIT before the commit: if this node crashes as well, the next one must reach the same
    /// decision. Otherwise a commit is impossible, and the transaction is aborted.
    fn terminate(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let Some(Phase::Collecting { waiting, .. }) = self.phases.get(&transaction) else { return };
        let waiting = waiting.clone();
        if !self.precommitted.contains(&transaction) {
            self.decide(transaction, Outcome::Abort, fx);
        } else if waiting.is_empty() {
            self.decide(transaction, Outcome::Commit, fx);
        } else {
            for member in &waiting {
                self.send(*member, transaction, Body::Precommit, fx);
            }
            self.phases.insert(transaction, Phase::Precommitting { client: None, silent: waiting });
            self.wait(transaction, self.config.answers_within, fx);
        }
    }

    /// Answers with the outcome if this node knows it, and otherwise with its state.
    pub(super) fn on_inquire(&mut self, from: NodeId, transaction: TransactionId, fx: &mut Fx<R>) {
        if self.log_state.is_new(transaction) && !self.is_open(transaction) {
            // It has never voted, or as coordinator it had not sent PRE-COMMIT before it crashed.
            // Either way a commit is impossible.
            self.finish(transaction, Outcome::Abort, fx);
        }
        if let Some(outcome) = self.log_state.outcomes.get(&transaction).copied() {
            self.send(from, transaction, Body::Decision(outcome), fx);
            return;
        }

        let state = match self.phases.get(&transaction) {
            Some(Phase::Recovering { .. }) => State::Recovering,
            // The transaction is so old that its outcome may have been forgotten.
            _ if !self.is_open(transaction) => return,
            _ if self.precommitted.contains(&transaction) => State::Precommit,
            _ => State::Wait,
        };
        self.send(from, transaction, Body::State(state), fx);
    }

    /// Handles the answer to an `Inquire`, whose meaning depends on the phase that sent it.
    pub(super) fn on_state(
        &mut self,
        from: NodeId,
        transaction: TransactionId,
        state: State,
        fx: &mut Fx<R>,
    ) {
        match self.phases.get_mut(&transaction) {
            // A member before this one is up, and leads.
            Some(Phase::Electing) if state != State::Recovering => self.follow(transaction, fx),
            Some(Phase::Collecting { silent, waiting }) => {
                if !silent.remove(&from) {
                    return;
                }
                match state {
                    State::Wait => {
                        waiting.insert(from);
                    }
                    // All have voted Yes, so `terminate` will commit.
                    State::Precommit => {
                        self.precommitted.insert(transaction);
                    }
                    State::Recovering => {}
                }
                if silent.is_empty() {
                    self.terminate(transaction, fx);
                }
            }
            Some(Phase::Recovering { recovering }) if state == State::Recovering => {
                recovering.insert(from);
                self.check_total_failure(transaction, fx);
            }
            _ => {}
        }
    }

    /// Continues after a restart. This node may have missed what the others decided without it.
    pub(super) fn recover(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        self.phases.insert(transaction, Phase::Recovering { recovering: BTreeSet::from([self.me]) });
        self.ask_for_outcome(transaction, fx);
        self.check_total_failure(transaction, fx);
    }

    fn ask_for_outcome(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        let me = self.me;
        for member in self.members(transaction).into_iter().filter(|member| *member != me) {
            self.send(member, transaction, Body::Inquire, fx);
        }
        self.wait(transaction, self.config.patience, fx);
    }

    /// Aborts if all members have crashed and are recovering, because then no decision is on any
    /// disk.
    fn check_total_failure(&mut self, transaction: TransactionId, fx: &mut Fx<R>) {
        if let Some(Phase::Recovering { recovering }) = self.phases.get(&transaction)
            && self.members(transaction).iter().all(|member| recovering.contains(member))
        {
            fx.note("three_phase.total_failure", 1);
            self.decide(transaction, Outcome::Abort, fx);
        }
    }
}

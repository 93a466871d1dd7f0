//! The proposer: it collects promises, proposes the value that they allow, and backs off if another
//! proposer is ahead.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{NodeId, Ticket};

use super::{Ballot, Fx, Message, Paxos, Proposal, Timer, Value, Write};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Proposer<V> {
    /// The highest ballot used here or seen in a message.
    pub seen: Ballot,
    /// The first value that a client proposed here.
    pub wanted: Option<V>,
    pub phase: Phase<V>,
    /// The number of its ballots that were refused in a row.
    pub refusals: u32,
}

/// The phase of a proposer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase<V> {
    /// It has nothing to propose, or knows the outcome.
    Idle,
    /// Its ballot was refused, and it waits for the next attempt.
    BackingOff,
    /// Phase 1: it collects promises.
    Preparing {
        /// The ballot that it asks the acceptors to promise.
        ballot: Ballot,
        /// The write after which the ballot cannot be used again. Requests wait until it is
        /// durable. It is `None` only with a planted bug.
        written: Option<Ticket>,
        /// The acceptors that promised, and the proposal that each had accepted.
        promises: BTreeMap<NodeId, Option<Proposal<V>>>,
    },
    /// Phase 2: it collects acceptances.
    Accepting(Proposal<V>),
}

impl<V> Default for Proposer<V> {
    fn default() -> Self {
        Proposer { seen: Ballot::default(), wanted: None, phase: Phase::Idle, refusals: 0 }
    }
}

impl<V> Phase<V> {
    /// The current ballot.
    pub fn ballot(&self) -> Option<Ballot> {
        match self {
            Phase::Idle | Phase::BackingOff => None,
            Phase::Preparing { ballot, .. } => Some(*ballot),
            Phase::Accepting(proposal) => Some(proposal.ballot),
        }
    }
}

impl<V: Value> Paxos<V> {
    /// Begins to propose a client's value. If an earlier client has given one, that value stays.
    pub(super) fn propose(&mut self, value: V, fx: &mut Fx<V>) {
        self.proposer.wanted.get_or_insert(value);
        if self.proposer.phase == Phase::Idle {
            self.attempt(fx);
        }
    }

    /// Phase 1a: begins a ballot above all that were seen.
    pub(super) fn attempt(&mut self, fx: &mut Fx<V>) {
        if self.learner.learned.is_some() || self.proposer.wanted.is_none() {
            return;
        }
        let ballot = self.proposer.seen.max(self.acceptor.pledge.promised).next(self.me);
        self.proposer.seen = ballot;
        fx.note("paxos.attempt", 1);

        // The ballot goes to disk, so that it is never used twice. A node that is an acceptor
        // records it by its own promise.
        let written = if self.is_acceptor() {
            Some(self.promise(ballot, fx))
        } else if self.config.flaws.reuse_ballot {
            None
        } else {
            let ticket = fx.write(Write::Attempted(ballot));
            fx.forget(ticket);
            Some(ticket)
        };
        self.proposer.phase = Phase::Preparing { ballot, written, promises: BTreeMap::new() };

        if self.is_acceptor() {
            let accepted = self.acceptor.pledge.accepted.clone();
            self.send_when_durable(self.me, Message::Promise { ballot, accepted }, fx);
        }
        self.send_requests(fx);
    }

    /// Sends the current request to the acceptors that have not answered it. Repeated after each
    /// [`Config::retry`](super::Config::retry).
    pub(super) fn send_requests(&mut self, fx: &mut Fx<V>) {
        let (message, written) = match &self.proposer.phase {
            Phase::Idle | Phase::BackingOff => return,
            Phase::Preparing { ballot, written, .. } => (Message::Prepare { ballot: *ballot }, *written),
            Phase::Accepting(proposal) => (Message::Accept(proposal.clone()), None),
        };
        for acceptor in self.unanswered() {
            // No other node may receive a ballot that this one could forget and use again.
            match written {
                Some(ticket) => fx.hold(ticket, |fx| fx.send(acceptor, message.clone())),
                None => fx.send(acceptor, message.clone()),
            }
        }
        fx.arm(Timer::Retry, self.config.retry..=self.config.retry);
    }

    /// The other acceptors that have not answered the current request.
    pub(super) fn unanswered(&self) -> Vec<NodeId> {
        let answered = |acceptor: &NodeId| match &self.proposer.phase {
            Phase::Idle | Phase::BackingOff => true,
            Phase::Preparing { promises, .. } => promises.contains_key(acceptor),
            Phase::Accepting(proposal) => self.learner.has_accepted(*acceptor, proposal.ballot),
        };
        let others = self.config.acceptors.iter().filter(|acceptor| **acceptor != self.me);
        others.filter(|acceptor| !answered(acceptor)).copied().collect()
    }

    /// Collects a promise of the current ballot. Phase 2 begins when a quorum has promised.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        accepted: Option<Proposal<V>>,
        fx: &mut Fx<V>,
    ) {
        let Phase::Preparing { ballot: current, promises, .. } = &mut self.proposer.phase else { return };
        if *current != ballot {
            return;
        }
        promises.insert(from, accepted);
        if promises.len() >= self.config.prepare_quorum {
            self.begin_accept_phase(fx);
        }
    }

    /// Phase 2a. The proposer may choose the value only if no promise reports one. Otherwise it
    /// adopts that of the highest ballot ("Paxos Made Simple", section 2.2, P2c).
    fn begin_accept_phase(&mut self, fx: &mut Fx<V>) {
        let Phase::Preparing { ballot, promises, .. } = &self.proposer.phase else { return };
        let reported = promises.values().flatten();
        let adopted = if self.config.flaws.ignore_accepted {
            None
        } else if self.config.flaws.adopt_lowest {
            reported.min_by_key(|proposal| proposal.ballot)
        } else {
            reported.max_by_key(|proposal| proposal.ballot)
        };
        let value = match adopted {
            Some(proposal) => proposal.value.clone(),
            None => self.proposer.wanted.clone().expect("an attempt begins with a value that is wanted"),
        };

        let proposal = Proposal { ballot: *ballot, value };
        self.proposer.phase = Phase::Accepting(proposal.clone());
        self.send_requests(fx);
        if self.is_acceptor() {
            self.on_accept(proposal, fx);
        }
    }

    /// Gives up a ballot that was refused because another proposer is ahead, and waits for a random
    /// time. The bound of that wait grows with each refusal, which makes it more likely that one
    /// proposer completes its ballot before the other begins.
    pub(super) fn on_rejected(&mut self, ballot: Ballot, promised: Ballot, fx: &mut Fx<V>) {
        self.proposer.seen = self.proposer.seen.max(promised);
        if self.proposer.phase.ballot() != Some(ballot) {
            return;
        }
        self.proposer.refusals = self.proposer.refusals.saturating_add(1);
        self.proposer.phase = Phase::BackingOff;
        fx.note("paxos.gave_way", 1);
        fx.disarm(Timer::Retry);
        fx.arm(Timer::Attempt, Duration::ZERO..=self.config.backoff(self.proposer.refusals));
    }
}

//! The acceptor: it promises ballots and accepts proposals, and never forgets either.
//!
//! Its state is a `Pledge`: the promised ballot and the last accepted proposal. Sections and the
//! requirement P1a are those of Lamport's "Paxos Made Simple", *the paper*.

use alloc::collections::VecDeque;

use synod_machine::{NodeId, Ticket};

use super::{Announce, Ballot, Fx, Message, Paxos, Pledge, Proposal, Value, Write};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Acceptor<V> {
    /// The current state.
    pub pledge: Pledge<V>,
    /// The durable state.
    pub durable: Pledge<V>,
    /// States that are written but not yet durable.
    pub(super) unsynced: VecDeque<Unsynced<V>>,
}

/// A state that is durable once its write is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Unsynced<V> {
    pub ticket: Ticket,
    pub pledge: Pledge<V>,
}

/// An answer of a node's acceptor to its own proposer or learner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LocalAnswer<V> {
    /// The write that must be durable first, if there is one.
    pub after: Option<Ticket>,
    pub message: Message<V>,
}

impl<V> Default for Acceptor<V> {
    fn default() -> Self {
        Acceptor { pledge: Pledge::default(), durable: Pledge::default(), unsynced: VecDeque::new() }
    }
}

impl<V: Value> Acceptor<V> {
    /// The state after a restart.
    pub fn restored(pledge: Pledge<V>) -> Self {
        Acceptor { pledge: pledge.clone(), durable: pledge, unsynced: VecDeque::new() }
    }

    /// The newest write that is not durable.
    pub fn newest_unsynced(&self) -> Option<Ticket> {
        self.unsynced.back().map(|write| write.ticket)
    }

    /// Records that writes up to `ticket` are durable.
    pub fn confirm(&mut self, ticket: Ticket) {
        while let Some(write) = self.unsynced.pop_front_if(|write| write.ticket <= ticket) {
            self.durable = write.pledge;
        }
    }

    /// Changes the state and writes it. Answers that depend on it wait for the write.
    pub fn persist(&mut self, pledge: Pledge<V>, fx: &mut Fx<V>) -> Ticket {
        self.pledge = pledge.clone();
        let ticket = fx.write(Write::Pledged(pledge.clone()));
        self.unsynced.push_back(Unsynced { ticket, pledge });
        // The newest write replaces all older ones, so the log stays one record long.
        fx.forget(ticket);
        ticket
    }
}

impl<V: Value> Paxos<V> {
    /// Phase 1b (paper, section 2.2): promises unless a higher ballot is promised. A repeated
    /// request for the promised ballot is answered again, without a write.
    pub(super) fn on_prepare(&mut self, from: NodeId, ballot: Ballot, fx: &mut Fx<V>) {
        if ballot < self.acceptor.pledge.promised {
            self.reject(from, ballot, fx);
            return;
        }
        if ballot > self.acceptor.pledge.promised {
            self.promise(ballot, fx);
        }
        let accepted = self.acceptor.pledge.accepted.clone();
        self.send_when_durable(from, Message::Promise { ballot, accepted }, fx);
    }

    /// Promises a ballot, which must be higher than all before.
    pub(super) fn promise(&mut self, ballot: Ballot, fx: &mut Fx<V>) -> Ticket {
        let accepted = self.acceptor.pledge.accepted.clone();
        self.acceptor.persist(Pledge { promised: ballot, accepted }, fx)
    }

    /// Phase 2b (P1a): accepts unless a higher ballot is promised. If this acceptor was not in the
    /// quorum of phase 1, it promises the ballot by accepting.
    pub(super) fn on_accept(&mut self, proposal: Proposal<V>, fx: &mut Fx<V>) {
        let Pledge { promised, accepted } = &self.acceptor.pledge;
        let promised = *promised;
        let proposer = proposal.ballot.proposer;
        if proposal.ballot < promised && !self.config.flaws.accept_below_promise {
            self.reject(proposer, proposal.ballot, fx);
            return;
        }

        let is_repeated = accepted.as_ref() == Some(&proposal);
        if !is_repeated {
            let is_ballot_used = accepted.as_ref().is_some_and(|old| old.ballot == proposal.ballot);
            if is_ballot_used && !self.config.flaws.reuse_ballot {
                // Two values under one ballot: the proposer violates the protocol.
                fx.note("paxos.nonsense", 1);
                return;
            }
            let promised = promised.max(proposal.ballot);
            self.acceptor.persist(Pledge { promised, accepted: Some(proposal.clone()) }, fx);
        }
        self.send_accepted(proposal, fx);
    }

    /// Sends a vote to its proposer once it is durable, and to the learners if acceptors announce.
    fn send_accepted(&mut self, proposal: Proposal<V>, fx: &mut Fx<V>) {
        let proposer = proposal.ballot.proposer;
        if self.config.announce == Announce::ByAcceptors {
            let config = self.config.clone();
            for learner in config.learners.iter().filter(|learner| **learner != proposer) {
                self.send_when_durable(*learner, Message::Accepted(proposal.clone()), fx);
            }
        }
        self.send_when_durable(proposer, Message::Accepted(proposal), fx);
    }

    /// Answers a learner with the accepted proposal, once it is durable.
    pub(super) fn on_inquire(&mut self, from: NodeId, fx: &mut Fx<V>) {
        if let Some(proposal) = self.acceptor.pledge.accepted.clone() {
            self.send_when_durable(from, Message::Accepted(proposal), fx);
        }
    }

    /// Tells a proposer that a higher ballot is promised. This need not wait for the disk: a
    /// rejection promises nothing.
    fn reject(&mut self, to: NodeId, ballot: Ballot, fx: &mut Fx<V>) {
        let message = Message::Rejected { ballot, promised: self.acceptor.pledge.promised };
        if to == self.me {
            self.local.push_back(LocalAnswer { after: None, message });
        } else {
            fx.send(to, message);
        }
    }
}

//! The acceptor: promises ballots and accepts values, for all slots, and never forgets either.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use synod_machine::{Context, NodeId, Ticket};

use super::weight::{LAGGING_BYTES_MAX, LAGGING_VOTES_MAX, weight};
use super::{Ballot, Fx, Message, MultiPaxos, Slot, Value, Write};

/// The writes that are not durable yet, and the promise that is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    unsynced: VecDeque<Unsynced>,
    pub promised: Ballot,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Unsynced {
    ticket: Ticket,
    /// The promise that is durable with this write.
    promised: Ballot,
    /// The first and the last slot that it is about, if any.
    slots: Option<(Slot, Slot)>,
}

impl Disk {
    fn newest(&self) -> Option<Ticket> {
        self.unsynced.back().map(|write| write.ticket)
    }

    /// Whether no write about this slot is on its way to the disk.
    pub fn has(&self, slot: Slot) -> bool {
        let is_about =
            |write: &Unsynced| write.slots.is_some_and(|(first, last)| first <= slot && slot <= last);
        !self.unsynced.iter().any(is_about)
    }

    /// Writes up to `ticket` are durable.
    pub fn confirm(&mut self, ticket: Ticket) {
        while let Some(write) = self.unsynced.pop_front_if(|write| write.ticket <= ticket) {
            self.promised = write.promised;
        }
    }
}

impl MultiPaxos {
    /// Changes the log, and writes the change.
    pub(super) fn persist(&mut self, write: Write, fx: &mut Fx) -> Ticket {
        let before = self.log.chosen();
        self.log.apply(&write);
        let after = self.log.chosen();
        let slots = match &write {
            Write::Votes { first, values, .. } => Some((*first, last_slot(*first, values))),
            _ => (after > before).then(|| (before.next(), after)),
        };
        let ticket = fx.write(write);
        self.disk.unsynced.push_back(Unsynced { ticket, promised: self.log.promised(), slots });
        ticket
    }

    /// Sends a message once everything that was written so far is durable. A message of this node
    /// to itself waits as long.
    pub(super) fn send_when_durable(&mut self, to: NodeId, message: Message, fx: &mut Fx) {
        let after = self.disk.newest().filter(|_| !self.config.flaws.answer_before_durable);
        if to == self.me {
            self.own.push_back((after, message));
            return;
        }
        match after {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// Delivers this node's messages to itself that no longer wait for the disk.
    pub(super) fn deliver_own(&mut self, cx: &Context<'_>, durable: Option<Ticket>, fx: &mut Fx) {
        while let Some((_, message)) = self.own.pop_front_if(|(after, _)| *after <= durable) {
            self.receive(cx, self.me, message, fx);
        }
    }

    /// Phase 1b: promises unless a higher ballot is promised, or another leader is alive.
    pub(super) fn on_prepare(&mut self, cx: &Context<'_>, ballot: Ballot, after: Slot, fx: &mut Fx) {
        let candidate = ballot.proposer;
        if ballot < self.log.promised() {
            self.refuse_ballot(ballot, fx);
            return;
        }
        if ballot > self.log.promised() {
            if self.trusts_other_leader(cx, candidate) {
                fx.note("multi_paxos.promise_withheld", 1);
                // The candidate may have missed its own removal.
                self.on_ask(cx, candidate, after, fx);
                return;
            }
            self.step_down(fx);
            if self.leader != Some(candidate) {
                self.follow(None, fx);
            }
            // Gives the candidate time to win.
            self.arm_election(fx);
            self.persist(Write::Promise(ballot), fx);
        }
        self.send_promise(ballot, after, fx);
    }

    /// Reports this acceptor's votes in the slots that neither it nor the candidate knows to be
    /// chosen.
    pub(super) fn send_promise(&mut self, ballot: Ballot, after: Slot, fx: &mut Fx) {
        let votes = self.log.votes().range(after.next()..).map(|(slot, vote)| (*slot, vote.clone()));
        let message = Message::Promise { ballot, chosen: self.log.chosen(), votes: votes.collect() };
        self.send_when_durable(ballot.proposer, message, fx);
    }

    /// Phase 2b: accepts unless a higher ballot is promised.
    pub(super) fn on_accept(
        &mut self,
        cx: &Context<'_>,
        ballot: Ballot,
        first: Slot,
        values: Vec<Value>,
        chosen: Slot,
        fx: &mut Fx,
    ) {
        if ballot < self.log.promised() && !self.config.flaws.accept_below_promise {
            self.refuse_ballot(ballot, fx);
            return;
        }
        self.hear_leader(cx, ballot, fx);
        self.learn_votes(ballot, chosen, fx);
        if self.log.chosen() < chosen
            && (self.log.votes().len() >= LAGGING_VOTES_MAX
                || self.log.vote_bytes() + weight(&values) > LAGGING_BYTES_MAX)
        {
            // The proposal counts as lost. There is room again when this node has caught up.
            return fx.note("multi_paxos.too_far_ahead", 1);
        }
        let last = last_slot(first, &values);
        // A repeated request may contain values that were accepted before. Each is written once.
        let (chosen, votes) = (self.log.chosen(), self.log.votes());
        let is_known =
            |slot: Slot| slot <= chosen || votes.get(&slot).is_some_and(|vote| vote.ballot == ballot);
        let slots = (first.0..=last.0).map(Slot).zip(values);
        let fresh: Vec<(Slot, Value)> = slots.filter(|(slot, _)| !is_known(*slot)).collect();
        for run in fresh.chunk_by(|(slot, _), (next, _)| slot.next() == *next) {
            let values = run.iter().map(|(_, value)| value.clone()).collect();
            self.persist(Write::Votes { ballot, first: run[0].0, values, chosen }, fx);
        }
        self.send_when_durable(ballot.proposer, Message::Accepted { ballot, first, last }, fx);
    }

    /// This need not wait for the disk: a refusal promises nothing.
    pub(super) fn refuse_ballot(&mut self, ballot: Ballot, fx: &mut Fx) {
        let message = Message::Refused { ballot, promised: self.log.promised() };
        fx.send(ballot.proposer, message);
    }
}

/// The slot of the last of these values.
pub(super) fn last_slot(first: Slot, values: &[Value]) -> Slot {
    Slot(first.0.saturating_add((values.len() as u64).saturating_sub(1)))
}

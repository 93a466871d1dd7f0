//! The acceptor: promises ballots and accepts values, for all slots, and never forgets either.
//!
//! Every change of a node's log goes to the disk through `persist`. `Disk` tracks these writes
//! until they are durable, so that answers can wait for them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use synod_machine::{Context, NodeId, Ticket};

use super::weight::{LAGGING_BYTES_MAX, LAGGING_VOTES_MAX, weight};
use super::{Ballot, Fx, Message, MultiPaxos, Slot, Value, Write};

/// The writes that are not durable yet, and the promise that is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    /// The writes that are not durable yet, oldest first.
    unsynced: VecDeque<Unsynced>,
    /// The highest promise that is durable.
    pub promised: Ballot,
}

/// A write on its way to the disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Unsynced {
    ticket: Ticket,
    /// The promise that is durable with this write.
    promised: Ballot,
    /// The first and the last slot whose vote or chosen value it writes, if there are any.
    slots: Option<(Slot, Slot)>,
}

/// A message of this node's acceptor to its own proposer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnMessage {
    /// The write that must be durable first, if there is one.
    after: Option<Ticket>,
    message: Message,
}

impl Disk {
    /// The ticket of the last write; `None` if all writes are durable.
    fn newest(&self) -> Option<Ticket> {
        self.unsynced.back().map(|write| write.ticket)
    }

    /// Whether no write about this slot is on its way to the disk.
    pub fn has(&self, slot: Slot) -> bool {
        let is_about =
            |write: &Unsynced| write.slots.is_some_and(|(first, last)| first <= slot && slot <= last);
        !self.unsynced.iter().any(is_about)
    }

    /// Notes that the writes up to `ticket` are durable.
    pub fn confirm(&mut self, ticket: Ticket) {
        while let Some(write) = self.unsynced.pop_front_if(|write| write.ticket <= ticket) {
            self.promised = write.promised;
        }
    }
}

impl MultiPaxos {
    /// Applies a write to the log in memory, and sends it to the disk.
    pub(super) fn persist(&mut self, write: Write, fx: &mut Fx) -> Ticket {
        let before = self.log.chosen();
        self.log.apply(&write);
        let after = self.log.chosen();
        let slots = match &write {
            Write::Votes { first, values, .. } => Some((*first, last_slot(*first, values))),
            // Chosen values or a snapshot have made the chosen prefix longer.
            _ if after > before => Some((before.next(), after)),
            _ => None,
        };
        let ticket = fx.write(write);
        self.disk.unsynced.push_back(Unsynced { ticket, promised: self.log.promised(), slots });
        ticket
    }

    /// Sends a message once everything that was written so far is durable. A message of this node
    /// to itself waits as long.
    pub(super) fn send_when_durable(&mut self, to: NodeId, message: Message, fx: &mut Fx) {
        let after = if self.config.flaws.answer_before_durable { None } else { self.disk.newest() };
        if to == self.me {
            self.own.push_back(OwnMessage { after, message });
            return;
        }
        match after {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// Delivers this node's messages to itself that no longer wait for the disk. `durable` is the
    /// ticket of this step's `Input::Durable`, and `None` in any other step.
    pub(super) fn deliver_own(&mut self, cx: &Context<'_>, durable: Option<Ticket>, fx: &mut Fx) {
        // `None` is less than any ticket, so a message that waits for no write is ready.
        while let Some(own) = self.own.pop_front_if(|own| own.after <= durable) {
            self.receive(cx, self.me, own.message, fx);
        }
    }

    /// Phase 1b: promises unless a higher ballot is promised, or another leader is alive. The
    /// candidate knows the chosen values up to `after`.
    pub(super) fn on_prepare(&mut self, cx: &Context<'_>, ballot: Ballot, after: Slot, fx: &mut Fx) {
        let candidate = ballot.proposer;
        if ballot < self.log.promised() {
            self.refuse_ballot(ballot, fx);
            return;
        }

        if ballot > self.log.promised() {
            if self.trusts_other_leader(cx, candidate) {
                fx.note("multi_paxos.promise_withheld", 1);
                // The candidate may have missed its own removal, so it is sent the chosen values
                // that it lacks.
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

    /// Phase 2b: accepts unless a higher ballot is promised. `chosen` is the last slot of the
    /// leader's chosen prefix.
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
        // The votes of a node that lags pile up, because it cannot count them as chosen until it
        // has the slots before them. They are bounded, since a promise must carry them all.
        let is_lagging = self.log.chosen() < chosen;
        if is_lagging && !self.has_room_for(&values) {
            // The proposal counts as lost. There is room again when this node has caught up.
            fx.note("multi_paxos.too_far_ahead", 1);
            return;
        }

        let last = last_slot(first, &values);
        self.write_new_votes(ballot, first, values, fx);
        self.send_when_durable(ballot.proposer, Message::Accepted { ballot, first, last }, fx);
    }

    /// Whether a node that lags may keep votes for these values too.
    fn has_room_for(&self, values: &[Value]) -> bool {
        self.log.votes().len() < LAGGING_VOTES_MAX
            && self.log.vote_bytes() + weight(values) <= LAGGING_BYTES_MAX
    }

    /// Writes the votes for values in consecutive slots. It skips the slots that are chosen, and
    /// those that already have a vote under this ballot because the request is repeated.
    fn write_new_votes(&mut self, ballot: Ballot, first: Slot, values: Vec<Value>, fx: &mut Fx) {
        let chosen = self.log.chosen();
        let votes = self.log.votes();
        let is_known =
            |slot: Slot| slot <= chosen || votes.get(&slot).is_some_and(|vote| vote.ballot == ballot);
        let last = last_slot(first, &values);
        let slots = (first.0..=last.0).map(Slot).zip(values);
        let fresh: Vec<(Slot, Value)> = slots.filter(|(slot, _)| !is_known(*slot)).collect();

        // One write for each run of consecutive slots.
        for run in fresh.chunk_by(|(slot, _), (next, _)| slot.next() == *next) {
            let (first, _) = run[0];
            let values = run.iter().map(|(_, value)| value.clone()).collect();
            self.persist(Write::Votes { ballot, first, values, chosen }, fx);
        }
    }

    /// Tells a proposer that a higher ballot is promised. This need not wait for the disk: a
    /// refusal promises nothing.
    pub(super) fn refuse_ballot(&mut self, ballot: Ballot, fx: &mut Fx) {
        let message = Message::Refused { ballot, promised: self.log.promised() };
        fx.send(ballot.proposer, message);
    }
}

/// The slot of the last of these values.
pub(super) fn last_slot(first: Slot, values: &[Value]) -> Slot {
    Slot(first.0.saturating_add((values.len() as u64).saturating_sub(1)))
}

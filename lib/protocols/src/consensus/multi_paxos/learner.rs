//! The learner: it learns the chosen values from the leader, or from another node that has them.
//!
//! The leader sends the last slot up to which all values are chosen. A follower that has accepted
//! the leader's own proposals up to there needs no more: under one ballot a slot has one value.
//! Otherwise it requests the values. An answer has a limited number of them, or a snapshot if they
//! are gone.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::{Context, NodeId, RequestId};

use super::weight::{CHECKPOINT_BYTES_MAX, fitting, weight};
use super::{Ballot, Event, Fx, Message, MultiPaxos, Refusal, Reply, Slot, Snapshot, Value, Write};

impl MultiPaxos {
    /// Answers a leader's heartbeat, and requests the chosen values that this node lacks.
    pub(super) fn on_heartbeat(
        &mut self,
        cx: &Context<'_>,
        ballot: Ballot,
        round: u64,
        chosen: Slot,
        fx: &mut Fx,
    ) {
        if ballot < self.log.promised() {
            self.refuse_ballot(ballot, fx);
            return;
        }
        self.hear_leader(cx, ballot, fx);
        self.arm_election(fx);
        self.learn_votes(ballot, chosen, fx);
        fx.send(ballot.proposer, Message::Alive { ballot, round });
        if self.log.chosen() < chosen {
            fx.send(ballot.proposer, Message::Ask { after: self.log.chosen() });
        }
    }

    /// Learns from the leader of `ballot` that all slots up to `chosen` are chosen. This node's own
    /// votes supply the values, up to the first slot in which it has no vote under that ballot.
    pub(super) fn learn_votes(&mut self, ballot: Ballot, chosen: Slot, fx: &mut Fx) {
        let mut last = self.log.chosen();
        let has_its_proposal =
            |slot: Slot| self.log.votes().get(&slot).is_some_and(|vote| vote.ballot == ballot);
        while last < chosen && has_its_proposal(last.next()) {
            last = last.next();
        }
        self.choose_votes(last, fx);
    }

    /// Marks this node's votes up to `last` as chosen, and reports their values.
    pub(super) fn choose_votes(&mut self, last: Slot, fx: &mut Fx) {
        let first = self.log.chosen().next();
        self.log.choose_votes(last);
        self.report_from(first, fx);
    }

    /// Reports the chosen values from this slot on to the program that embeds the node.
    pub(super) fn report_from(&self, first: Slot, fx: &mut Fx) {
        let values: Vec<Value> = self.log.values_from(first).cloned().collect();
        if !values.is_empty() {
            fx.emit(Event::Chosen { first, values });
        }
    }

    /// Sends the chosen values after a slot, or the snapshot if it has replaced them. A large
    /// answer is left out if the same one was sent a moment ago.
    pub(super) fn on_ask(&mut self, cx: &Context<'_>, from: NodeId, after: Slot, fx: &mut Fx) {
        let chosen = self.log.chosen();
        if after >= chosen {
            return;
        }
        if after < self.log.snapshot().slot {
            if self.answers.admits(from, after.0, self.log.snapshot().state.len(), cx.now) {
                fx.note("multi_paxos.snapshot_sent", 1);
                fx.send(from, Message::Snapshot(self.log.snapshot().clone()));
            }
            return;
        }

        let first = after.next();
        let values = || fitting(self.log.values_from(first).take(self.config.catch_up_max));
        if self.answers.admits(from, after.0, weight(values()), cx.now) {
            fx.send(from, Message::Chosen { first, values: values().cloned().collect(), chosen });
        }
    }

    /// Adds chosen values from another node, which knows all values up to `chosen`. A leader
    /// ignores them and learns only from its own proposals: if other nodes know more, it has been
    /// deposed.
    pub(super) fn on_chosen(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        first: Slot,
        mut values: Vec<Value>,
        chosen: Slot,
        fx: &mut Fx,
    ) {
        let next = self.log.chosen().next();
        // The number of values at the start of the message that this node already has.
        let known = usize::try_from(next.0.saturating_sub(first.0)).unwrap_or(usize::MAX);
        if self.leads() || first > next || known >= values.len() {
            return;
        }

        fx.note("multi_paxos.caught_up", (values.len() - known) as u64);
        self.persist(Write::Chosen { first: next, values: values.split_off(known) }, fx);
        self.report_from(next, fx);
        self.ask_for_more(from, chosen, fx);
        self.lead_if_possible(cx, fx);
    }

    fn ask_for_more(&self, from: NodeId, chosen: Slot, fx: &mut Fx) {
        if self.log.chosen() < chosen {
            fx.send(from, Message::Ask { after: self.log.chosen() });
        }
    }

    /// Replaces the log by another node's snapshot, if that is ahead and this node does not lead.
    pub(super) fn on_snapshot(&mut self, cx: &Context<'_>, from: NodeId, snapshot: Snapshot, fx: &mut Fx) {
        if self.leads() || snapshot.slot <= self.log.chosen() {
            return;
        }
        fx.note("multi_paxos.snapshot_installed", 1);
        self.checkpoint(self.log.restored(snapshot.clone()), fx);
        fx.emit(Event::Restored(snapshot));
        // The sender may have chosen values after its snapshot. If it has none, it does not answer.
        fx.send(from, Message::Ask { after: self.log.chosen() });
        self.lead_if_possible(cx, fx);
    }

    /// Takes a snapshot from the state machine, and drops the log up to its slot.
    pub(super) fn take_snapshot(&mut self, id: RequestId, slot: Slot, state: Bytes, fx: &mut Fx) {
        if slot > self.log.chosen() {
            Self::refuse(id, Refusal::Invalid, fx);
            return;
        }
        if slot > self.log.snapshot().slot {
            // The bytes that a checkpoint has left for the values and votes after the snapshot. If
            // the state alone is too large, waiting would not help.
            let room = CHECKPOINT_BYTES_MAX.checked_sub(state.len());
            let log = self.log.compacted(slot, state);
            if room.is_some_and(|room| log.tail_bytes() > room) {
                // The checkpoint does not fit into one write, and a crash between two parts of it
                // would lose votes. So only the log in memory is cut. The disk keeps the longer
                // one, until a later snapshot has fewer bytes after it.
                fx.note("multi_paxos.checkpoint_put_off", 1);
                self.log = log;
            } else {
                self.checkpoint(log, fx);
            }
        }
        fx.reply(id, Reply::Completed);
    }

    /// Writes the whole log anew, so that nothing written before is needed.
    fn checkpoint(&mut self, log: super::Log, fx: &mut Fx) {
        let ticket = self.persist(Write::Checkpoint(log.into()), fx);
        fx.forget(ticket);
    }
}

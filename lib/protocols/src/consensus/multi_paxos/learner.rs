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

    /// The leader of `ballot` reports that all slots up to `chosen` are chosen.
    pub(super) fn learn_votes(&mut self, ballot: Ballot, chosen: Slot, fx: &mut Fx) {
        let mut last = self.log.chosen();
        let has_its_proposal =
            |slot: Slot| self.log.votes().get(&slot).is_some_and(|vote| vote.ballot == ballot);
        while last < chosen && has_its_proposal(last.next()) {
            last = last.next();
        }
        self.choose_votes(last, fx);
    }

    /// This node's votes up to `last` are chosen.
    pub(super) fn choose_votes(&mut self, last: Slot, fx: &mut Fx) {
        let first = self.log.chosen().next();
        self.log.choose_votes(last);
        self.report_from(first, fx);
    }

    /// Reports the chosen values from this slot on.
    pub(super) fn report_from(&self, first: Slot, fx: &mut Fx) {
        let values: Vec<Value> = self.log.values_from(first).cloned().collect();
        if !values.is_empty() {
            fx.emit(Event::Chosen { first, values });
        }
    }

    /// Sends the chosen values after a slot, or the snapshot if it has replaced them.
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

    /// A leader learns from its own proposals only: if other nodes know more, it is deposed.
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

    pub(super) fn on_snapshot(&mut self, cx: &Context<'_>, from: NodeId, snapshot: Snapshot, fx: &mut Fx) {
        if self.leads() || snapshot.slot <= self.log.chosen() {
            return;
        }
        fx.note("multi_paxos.snapshot_installed", 1);
        self.checkpoint(self.log.restored(snapshot.clone()), fx);
        fx.emit(Event::Restored(snapshot));
        // There may be more, and the answer is short if not.
        fx.send(from, Message::Ask { after: self.log.chosen() });
        self.lead_if_possible(cx, fx);
    }

    /// The state machine hands over a snapshot, and the log before it goes.
    pub(super) fn take_snapshot(&mut self, id: RequestId, slot: Slot, state: Bytes, fx: &mut Fx) {
        if slot > self.log.chosen() {
            Self::refuse(id, Refusal::Invalid, fx);
            return;
        }
        if slot > self.log.snapshot().slot {
            let room = CHECKPOINT_BYTES_MAX.checked_sub(state.len());
            let log = self.log.compacted(slot, state);
            if room.is_some_and(|room| log.tail_bytes() > room) {
                // A crash between the parts of a checkpoint would lose votes. So the disk keeps the
                // longer log, until a snapshot has less after it.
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

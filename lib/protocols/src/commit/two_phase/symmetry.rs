//! Permutations of node ids, for state-space exploration that treats participants as
//! interchangeable (symmetry reduction).

use synod_machine::{NodeId, Rename};

use super::super::common::rename_keys;
use super::{Message, Phase, Record, Resource, Timer, TwoPhase};

impl<W> Rename for Message<W> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        match self {
            Message::Prepare { transaction, work: _, peers } => {
                transaction.rename(names);
                peers.rename(names);
            }
            Message::Vote { transaction, vote: _ }
            | Message::Decision { transaction, outcome: _ }
            | Message::Ack { transaction }
            | Message::Inquire { transaction } => transaction.rename(names),
        }
    }
}

impl<R: Resource> Rename for Record<R> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        match self {
            Record::Collecting { transaction, participants: nodes }
            | Record::Decided { transaction, outcome: _, told: nodes }
            | Record::Prepared { transaction, work: _, peers: nodes } => {
                transaction.rename(names);
                nodes.rename(names);
            }
            Record::Ended { transaction } | Record::Resolved { transaction, outcome: _ } => {
                transaction.rename(names);
            }
            Record::Checkpoint(log_state) => log_state.rename(names),
        }
    }
}

impl Rename for Timer {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let (Timer::Votes(transaction) | Timer::Acks(transaction) | Timer::InDoubt(transaction)) = self;
        transaction.rename(names);
    }
}

impl<W> Rename for Phase<W> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        match self {
            Phase::Voting { client: _, work, votes } => {
                rename_keys(work, names);
                votes.rename(names);
            }
            Phase::Telling { outcome: _, unacknowledged } => unacknowledged.rename(names),
        }
    }
}

impl<R: Resource> Rename for TwoPhase<R> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let TwoPhase { me, config: _, log_state, coordinating, journal } = self;
        me.rename(names);
        log_state.rename(names);
        coordinating.rename(names);
        journal.rename(names);
    }
}

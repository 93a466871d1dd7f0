//! Permutations of node ids, for state-space exploration that treats acceptors or learners as
//! interchangeable (symmetry reduction).
//!
//! Proposers are not interchangeable, because ballots are ordered by their ids.

use synod_machine::{NodeId, Rename};

use super::acceptor::{Acceptor, LocalAnswer, Unsynced};
use super::learner::Learner;
use super::proposer::Proposer;
use super::{Ballot, Command, Config, Event, Message, Paxos, Phase, Pledge, Proposal, Reply, Timer, Write};

/// Implements [`Rename`] from patterns. The brackets after each pattern list its bindings that
/// contain node ids.
macro_rules! rename {
    ($($type:ident $(<$value:ident>)? { $($pattern:pat => [$($field:ident),*]),+ $(,)? })+) => {$(
        impl$(<$value>)? Rename for $type$(<$value>)? {
            #[allow(unused_variables, reason = "some types name no node")]
            fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
                match self {
                    $($pattern => { $($field.rename(names);)* })+
                }
            }
        }
    )+};
}

rename! {
    Proposal<V> { Self { ballot, value: _ } => [ballot] }
    Pledge<V> { Self { promised, accepted } => [promised, accepted] }
    Message<V> {
        Self::Prepare { ballot } => [ballot],
        Self::Promise { ballot, accepted } => [ballot, accepted],
        Self::Accept(proposal) | Self::Accepted(proposal) => [proposal],
        Self::Rejected { ballot, promised } => [ballot, promised],
        Self::Chosen(_) | Self::Inquire => [],
    }
    Write<V> { Self::Attempted(ballot) => [ballot], Self::Pledged(pledge) => [pledge] }
    Command<V> { _ => [] }
    Reply<V> { _ => [] }
    Event<V> { _ => [] }
    Timer { _ => [] }
    Phase<V> {
        Self::Idle | Self::BackingOff => [],
        Self::Preparing { ballot, written: _, promises } => [ballot, promises],
        Self::Accepting(proposal) => [proposal],
    }
    Proposer<V> { Self { seen, wanted: _, phase, refusals: _ } => [seen, phase] }
    Acceptor<V> { Self { pledge, durable, unsynced } => [pledge, durable, unsynced] }
    Unsynced<V> { Self { ticket: _, pledge } => [pledge] }
    LocalAnswer<V> { Self { after: _, message } => [message] }
    Learner<V> { Self { learned: _, votes, waiting: _ } => [votes] }
    Config { Self { proposers, acceptors, learners, .. } => [proposers, acceptors, learners] }
}

impl Rename for Ballot {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Ballot { round: _, proposer } = self;
        // The default ballot has no proposer.
        if *proposer != Ballot::default().proposer {
            proposer.rename(names);
        }
    }
}

impl<V> Rename for Paxos<V> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Paxos { me, config, proposer, acceptor, learner, local } = self;
        me.rename(names);
        let mut renamed = Config::clone(config);
        renamed.rename(names);
        // Usually no role changes its members, and the shared configuration is kept.
        if renamed != **config {
            *config = renamed.into();
        }
        proposer.rename(names);
        acceptor.rename(names);
        learner.rename(names);
        local.rename(names);
    }
}

//! The types of a Paxos node's interface: ballots, messages, commands, replies, events and writes.

use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::{Data, NodeId};

/// A value that can be chosen: anything that can be copied, compared, printed and hashed.
pub trait Value: Data + Eq {}
impl<T: Data + Eq> Value for T {}

/// The number of a proposal: `n` in "Paxos Made Simple", ballot in "The Part-Time Parliament". The
/// proposer's id makes it unique, so that no two proposers use the same (section 2.2: "different
/// proposals have different numbers"). The default is below all and means no ballot.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// A number that rises with every attempt.
    pub round: u64,
    /// The node that uses the ballot.
    pub proposer: NodeId,
}

impl Ballot {
    /// The first ballot of `proposer` in the next round.
    ///
    /// # Panics
    /// After 2^64 rounds.
    pub fn next(self, proposer: NodeId) -> Ballot {
        let round = self.round.checked_add(1).expect("rounds rise by one an attempt and do not run out");
        Ballot { round, proposer }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Ballot::default() {
            return f.write_str("none");
        }
        write!(f, "{}.{}", self.round, self.proposer)
    }
}

/// A value and the ballot under which it is proposed.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proposal<V> {
    /// The number of the proposal.
    pub ballot: Ballot,
    /// The proposed value.
    pub value: V,
}

/// A message between two nodes, whatever their roles.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message<V> {
    /// Phase 1a, proposer to acceptor: requests a promise of this ballot.
    Prepare {
        /// The ballot to promise.
        ballot: Ballot,
    },
    /// Phase 1b, acceptor to proposer: it will accept nothing below `ballot` any more.
    Promise {
        /// The promised ballot.
        ballot: Ballot,
        /// The highest-numbered proposal that the acceptor has accepted, if any.
        accepted: Option<Proposal<V>>,
    },
    /// Phase 2a, proposer to acceptor: requests a vote for this proposal.
    Accept(Proposal<V>),
    /// Phase 2b, acceptor to proposer, and to learners if so configured: it has accepted this
    /// proposal.
    Accepted(Proposal<V>),
    /// Acceptor to proposer: a higher ballot is already promised. Not needed for safety (section
    /// 2.2: "a performance optimization"), but without it the proposer would wait for its timeout.
    Rejected {
        /// The ballot of the refused request.
        ballot: Ballot,
        /// The promised ballot.
        promised: Ballot,
    },
    /// This value is chosen. It is sent to learners, and answers requests that come too late.
    Chosen(V),
    /// Learner to acceptor: requests its vote.
    Inquire,
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command<V> {
    /// Propose this value. The reply has the chosen value, which may be another one.
    Propose(V),
    /// Request the chosen value. Proposes nothing: if no proposer is active it may wait for ever.
    Learn,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply<V> {
    /// The chosen value, which never changes.
    Chosen(V),
    /// The command was refused.
    Refused(Refusal),
}

/// Why a command was refused; it had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node is not a proposer.
    NotProposer,
    /// [`Config::requests_max`](super::Config::requests_max) clients wait already.
    Overloaded,
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event<V> {
    /// This node has learned the chosen value. It reports this at most once after each start.
    Chosen(V),
}

/// The state of an acceptor. It must survive every crash, or the guarantees do not hold.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pledge<V> {
    /// The acceptor accepts nothing below this ballot any more.
    pub promised: Ballot,
    /// The highest-numbered proposal that it has accepted.
    pub accepted: Option<Proposal<V>>,
}

impl<V> Default for Pledge<V> {
    fn default() -> Self {
        Pledge { promised: Ballot::default(), accepted: None }
    }
}

/// The state that must survive a crash. The newest write replaces all older ones.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write<V> {
    /// Written by a proposer that is not an acceptor: the highest ballot it has used (section 2.5:
    /// it "remembers in stable storage the highest-numbered proposal it has tried to issue").
    Attempted(Ballot),
    /// Written by an acceptor. If it also proposes, its own promise records the ballot.
    Pledged(Pledge<V>),
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A proposer tries again after backing off.
    Attempt,
    /// A proposer repeats its request to the acceptors that did not answer.
    Retry,
    /// A learner repeats its request.
    Learn,
}

impl<V> Message<V> {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

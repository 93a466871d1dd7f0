//! The messages and the log records of nodes.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Ballot, Outcome, Prepared, Proposal, Resource, TransactionId, Vote};
use crate::commit::{LogState as ParticipantState, drop_oldest};

/// The votes of some participants.
pub type Votes = BTreeMap<NodeId, Vote>;

/// The vote that an acceptor accepted last for each participant.
pub type Accepted = BTreeMap<NodeId, Proposal<Vote>>;

/// The content of a message. The phases are those of Paxos. Each participant's vote is decided by
/// an instance of Paxos, and one message serves all instances of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body<W> {
    /// Leader to participant: asks whether it can do its part.
    Prepare {
        /// The participant's part.
        work: W,
        /// The nodes whose votes decide the outcome. The receiver needs them if it has to lead.
        participants: BTreeSet<NodeId>,
    },
    /// Leader to acceptor: asks it to promise this ballot.
    Phase1a(Ballot),
    /// Acceptor to leader: it will accept nothing below `ballot` any more.
    Phase1b {
        /// The promised ballot.
        ballot: Ballot,
        /// The vote that it accepted last for each participant.
        accepted: Accepted,
    },
    /// To an acceptor: asks it to accept these votes. In ballot 0 a participant sends its own vote,
    /// in higher ballots a leader sends those of all.
    Phase2a {
        /// An acceptor that has promised a higher ballot rejects the votes.
        ballot: Ballot,
        /// The vote that is proposed for each of these participants.
        votes: Votes,
        /// All participants, so that the acceptor knows when it has the votes of all.
        participants: BTreeSet<NodeId>,
    },
    /// Acceptor to leader: it has accepted these votes.
    Phase2b {
        /// The ballot of the `Phase2a` that this answers.
        ballot: Ballot,
        /// Each is chosen once a majority of the acceptors has accepted it in one ballot.
        votes: Votes,
    },
    /// Acceptor to leader: this higher ballot is already promised.
    Rejected(Ballot),
    /// Leader to participant, or from a node that knows the outcome to one that asks for votes.
    Decision(Outcome),
}

/// An acceptor's promise and accepted votes for a transaction. A leader that is no acceptor records
/// its ballots here, so that it never uses one twice.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pledge {
    /// The acceptor accepts nothing below this ballot any more.
    pub promised: Ballot,
    /// The vote that it accepted last for each participant.
    pub accepted: Accepted,
}

/// A record of the log, which survives crashes. A record is *forced* if something waits until it is
/// durable.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(
    serialize = "R: Serialize, R::Work: Serialize",
    deserialize = "R: Deserialize<'de>, R::Work: Deserialize<'de>"
))]
pub enum Record<R: Resource> {
    /// Participant: it has voted Yes and is bound by the decision.
    Prepared {
        /// The transaction that stays in doubt until a `Resolved` record follows.
        transaction: TransactionId,
        /// Its part, as redo record and as locks.
        work: R::Work,
        /// The nodes whose votes decide the outcome, kept so that it can lead after a restart.
        participants: BTreeSet<NodeId>,
    },
    /// Acceptor: its state, which replaces the one before.
    Pledged {
        /// An acceptor has a separate state for each transaction.
        transaction: TransactionId,
        /// The state.
        pledge: Pledge,
    },
    /// Any node: the outcome.
    Resolved {
        /// The transaction that is no longer in doubt at this node.
        transaction: TransactionId,
        /// Whether the work takes effect. It is final.
        outcome: Outcome,
    },
    /// The state that all earlier records add up to.
    Checkpoint(Box<LogState<R>>),
}

/// The result of applying all records. In memory it includes records that are not durable yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(
    serialize = "R: Serialize, R::Work: Serialize",
    deserialize = "R: Deserialize<'de>, R::Work: Deserialize<'de>"
))]
pub struct LogState<R: Resource> {
    /// Participant: its data, promises and outcomes.
    pub participant: ParticipantState<R>,
    /// Acceptor: its promises and votes.
    pub pledges: BTreeMap<TransactionId, Pledge>,
}

impl<R: Resource> Default for LogState<R> {
    fn default() -> Self {
        LogState { participant: ParticipantState::default(), pledges: BTreeMap::new() }
    }
}

impl<R: Resource> Record<R> {
    /// Applies the record to the state that a log adds up to. `outcomes_max` bounds both the
    /// outcomes and the pledges that are kept for each coordinator.
    pub(super) fn apply(self, state: &mut LogState<R>, outcomes_max: usize) {
        match self {
            Record::Prepared { transaction, work, participants } => {
                state.participant.prepared.insert(transaction, Prepared { work, peers: participants });
            }
            Record::Pledged { transaction, pledge } => {
                state.pledges.insert(transaction, pledge);
                let coordinator = transaction.coordinator;
                // The acceptor shares the participant's mark of what is forgotten, and does not
                // answer about a transaction whose pledge it may have dropped.
                if let Some(number) = drop_oldest(&mut state.pledges, coordinator, outcomes_max) {
                    state.participant.forget(coordinator, number);
                }
            }
            Record::Resolved { transaction, outcome } => {
                state.participant.resolve(transaction, outcome, outcomes_max);
            }
            Record::Checkpoint(checkpoint) => *state = *checkpoint,
        }
    }
}

impl<W> Body<W> {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

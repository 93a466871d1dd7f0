//! The messages and the log records of nodes.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Coordinated, LogState, Outcome, Prepared, Resource, TransactionId, Vote};

/// The content of a message.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body<W> {
    /// Coordinator to participant, first phase: asks whether it can do its part.
    Prepare {
        /// The participant's part.
        work: W,
        /// The nodes that must finish the transaction among themselves if the coordinator fails.
        participants: BTreeSet<NodeId>,
    },
    /// Participant to coordinator: the answer to `Prepare`, Yes or No.
    Vote(Vote),
    /// To a participant, second phase: all voted Yes.
    Precommit,
    /// The answer to `Precommit`.
    Ack,
    /// The outcome, in the third phase or as the answer to `Inquire`.
    Decision(Outcome),
    /// Asks for the receiver's state.
    Inquire,
    /// The answer to `Inquire` of a node that knows no outcome. It is sent at once, so that a node
    /// with a slow disk is not taken for one that is down.
    State(State),
}

/// The state of a node that knows no outcome.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum State {
    /// It voted Yes, or collects votes.
    Wait,
    /// It knows that all voted Yes.
    Precommit,
    /// It crashed after its vote. It takes no part in the decision, and waits for the outcome.
    Recovering,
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
        /// The nodes that it can ask for the outcome after a restart.
        participants: BTreeSet<NodeId>,
    },
    /// Coordinator: all have voted Yes. Without this record it aborts after a crash.
    Precommitted {
        /// The transaction that the coordinator may no longer abort on its own.
        transaction: TransactionId,
        /// The nodes that have voted, kept so that the coordinator finds them after a restart.
        participants: BTreeSet<NodeId>,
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

impl<W> Body<W> {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

impl State {
    /// Its name in the literature.
    pub fn name(self) -> &'static str {
        match self {
            State::Wait => "WAIT",
            State::Precommit => "PRECOMMIT",
            State::Recovering => "recovering",
        }
    }
}

impl<R: Resource> Record<R> {
    /// Applies the record to the state that a log adds up to.
    pub(super) fn apply(self, state: &mut LogState<R>, outcomes_max: usize) {
        match self {
            Record::Prepared { transaction, work, participants } => {
                state.prepared.insert(transaction, Prepared { work, peers: participants });
            }
            Record::Precommitted { transaction, participants } => {
                state.coordinated.insert(transaction, Coordinated { outcome: None, told: participants });
            }
            Record::Resolved { transaction, outcome } => {
                state.coordinated.remove(&transaction);
                state.resolve(transaction, outcome, outcomes_max);
            }
            Record::Checkpoint(checkpoint) => *state = *checkpoint,
        }
    }
}

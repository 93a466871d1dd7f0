//! Messages, records and timers.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Coordinated, LogState, Outcome, Prepared, Presumption, Resource, TransactionId, Vote};

/// A message between a coordinator and a participant, or between participants.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message<W> {
    /// Coordinator to participant, first phase: asks whether it can do its part.
    Prepare {
        /// It also names the coordinator, which gets the vote.
        transaction: TransactionId,
        /// The participant's part.
        work: W,
        /// The other participants that change something. This one may ask them if it is in doubt.
        peers: BTreeSet<NodeId>,
    },
    /// Participant to coordinator: the answer to `Prepare`.
    Vote {
        /// As in the `Prepare` that this answers.
        transaction: TransactionId,
        /// A Yes binds the participant until it learns the outcome.
        vote: Vote,
    },
    /// The outcome, which a participant gets in the second phase or as the answer to `Inquire`.
    Decision {
        /// The transaction that the receiver may now finish.
        transaction: TransactionId,
        /// Whether the receiver applies its work or drops it.
        outcome: Outcome,
    },
    /// Participant to coordinator: it has recorded the decision and will not ask for it.
    Ack {
        /// As in the `Decision` that this answers.
        transaction: TransactionId,
    },
    /// A participant in doubt asks the coordinator or another participant for the outcome.
    Inquire {
        /// The transaction in which the sender has voted Yes.
        transaction: TransactionId,
    },
}

/// A record of the log, which survives crashes. A record is *forced* if something waits until it is
/// durable. Others become durable with the next forced one.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(
    serialize = "R: Serialize, R::Work: Serialize",
    deserialize = "R: Deserialize<'de>, R::Work: Deserialize<'de>"
))]
pub enum Record<R: Resource> {
    /// Coordinator, presumed commit only: written before the first message, with the participants
    /// that may later be in doubt.
    Collecting {
        /// After a crash it is aborted, unless a `Decided` or `Ended` record follows.
        transaction: TransactionId,
        /// The nodes to tell of that abort, since they would otherwise presume a commit.
        participants: BTreeSet<NodeId>,
    },
    /// Coordinator: the decision.
    Decided {
        /// The transaction whose voting this record ends.
        transaction: TransactionId,
        /// It is a commit only if all participants have voted, and none has voted No.
        outcome: Outcome,
        /// The participants that must acknowledge it.
        told: BTreeSet<NodeId>,
    },
    /// Coordinator: no participant will ask any more.
    Ended {
        /// The transaction that the coordinator may now forget.
        transaction: TransactionId,
    },
    /// Participant: it has voted Yes and is bound by the decision.
    Prepared {
        /// The transaction that stays in doubt until a `Resolved` record follows.
        transaction: TransactionId,
        /// Its part, as redo record and as locks.
        work: R::Work,
        /// The participants that it may ask.
        peers: BTreeSet<NodeId>,
    },
    /// Participant: the outcome.
    Resolved {
        /// The transaction that is no longer in doubt at this node.
        transaction: TransactionId,
        /// Whether the work takes effect. It is final.
        outcome: Outcome,
    },
    /// The state that all earlier records add up to.
    Checkpoint(Box<LogState<R>>),
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A coordinator stops waiting for votes.
    Votes(TransactionId),
    /// A coordinator repeats its decision.
    Acks(TransactionId),
    /// A participant in doubt asks for the outcome.
    InDoubt(TransactionId),
}

impl<W> Message<W> {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }

    /// The transaction that the message is about.
    pub fn transaction(&self) -> TransactionId {
        match self {
            Message::Prepare { transaction, .. }
            | Message::Vote { transaction, .. }
            | Message::Decision { transaction, .. }
            | Message::Ack { transaction }
            | Message::Inquire { transaction } => *transaction,
        }
    }
}

impl<R: Resource> Record<R> {
    /// The transaction; `None` for a checkpoint, which contains all.
    pub fn transaction(&self) -> Option<TransactionId> {
        match self {
            Record::Collecting { transaction, .. }
            | Record::Decided { transaction, .. }
            | Record::Ended { transaction }
            | Record::Prepared { transaction, .. }
            | Record::Resolved { transaction, .. } => Some(*transaction),
            Record::Checkpoint(_) => None,
        }
    }
    /// Applies the record to the state that a log adds up to.
    pub(super) fn apply(self, state: &mut LogState<R>, presumption: Presumption, outcomes_max: usize) {
        match self {
            Record::Collecting { transaction, participants } => {
                state.coordinated.insert(transaction, Coordinated { outcome: None, told: participants });
            }
            Record::Decided { transaction, outcome, told } if presumption.acknowledges(outcome) => {
                state.coordinated.insert(transaction, Coordinated { outcome: Some(outcome), told });
            }
            // The coordinator can forget the transaction: either the decision is the presumed
            // outcome, or no participant will ask any more.
            Record::Decided { transaction, .. } | Record::Ended { transaction } => {
                state.coordinated.remove(&transaction);
            }
            Record::Prepared { transaction, work, peers } => {
                state.prepared.insert(transaction, Prepared { work, peers });
            }
            Record::Resolved { transaction, outcome } => {
                state.resolve(transaction, outcome, outcomes_max);
            }
            Record::Checkpoint(checkpoint) => *state = *checkpoint,
        }
    }
}

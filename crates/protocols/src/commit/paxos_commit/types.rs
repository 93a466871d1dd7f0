//! The messages and the log records of nodes.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use core::fmt;

use synod_machine::NodeId;

use super::{Ballot, Outcome, Prepared, Proposal, Resource, TransactionId, Vote};
use crate::commit::{LogState as ParticipantState, drop_oldest};

/// The votes of some participants.
pub type Votes = BTreeMap<NodeId, Vote>;

/// The vote that an acceptor accepted last for each participant.
pub type Accepted = BTreeMap<NodeId, Proposal<Vote>>;

/// The content of a message. The phases are those of Paxos. Each participant's vote is decided by
/// an instance of Paxos, and one message serves all instances of a transaction.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Body<W> {
    /// Leader to participant: asks whether it can do its part.
    Prepare {
        /// The participant's part.
        work: W,
        /// All participants.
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
        /// The ballot.
        ballot: Ballot,
        /// The votes.
        votes: Votes,
        /// All participants, so that the acceptor knows when it has the votes of all.
        participants: BTreeSet<NodeId>,
    },
    /// Acceptor to leader: it has accepted these votes.
    Phase2b {
        /// The ballot.
        ballot: Ballot,
        /// The votes.
        votes: Votes,
    },
    /// Acceptor to leader: this higher ballot is already promised.
    Rejected(Ballot),
    /// Leader to participant, or from a node that knows the outcome to one that asks for votes.
    Decision(Outcome),
}

/// An acceptor's promise and accepted votes for a transaction. A leader that is no acceptor records
/// its ballots here, so that it never uses one twice.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Pledge {
    /// The acceptor accepts nothing below this ballot any more.
    pub promised: Ballot,
    /// The vote that it accepted last for each participant.
    pub accepted: Accepted,
}

/// A record of the log, which survives crashes. A record is *forced* if something waits until it is
/// durable.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Record<R: Resource> {
    /// Participant: it has voted Yes and is bound by the decision.
    Prepared {
        /// The transaction.
        transaction: TransactionId,
        /// Its part, as redo record and as locks.
        work: R::Work,
        /// All participants.
        participants: BTreeSet<NodeId>,
    },
    /// Acceptor: its state, which replaces the one before.
    Pledged {
        /// The transaction.
        transaction: TransactionId,
        /// The state.
        pledge: Pledge,
    },
    /// Any node: the outcome.
    Resolved {
        /// The transaction.
        transaction: TransactionId,
        /// The outcome.
        outcome: Outcome,
    },
    /// The state that all earlier records add up to.
    Checkpoint(Box<LogState<R>>),
}

/// The result of applying all records. In memory it includes records that are not durable yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogState<R: Resource> {
    /// Participant: its data, promises and outcomes.
    pub participant: ParticipantState<R>,
    /// Acceptor: what it has promised and accepted.
    pub pledges: BTreeMap<TransactionId, Pledge>,
}

impl<R: Resource> Default for LogState<R> {
    fn default() -> Self {
        LogState { participant: ParticipantState::default(), pledges: BTreeMap::new() }
    }
}

impl<R: Resource> Record<R> {
    /// Applies the record to the state that a log adds up to.
    pub(super) fn apply(self, state: &mut LogState<R>, outcomes_max: usize) {
        match self {
            Record::Prepared { transaction, work, participants } => {
                state.participant.prepared.insert(transaction, Prepared { work, peers: participants });
            }
            Record::Pledged { transaction, pledge } => {
                state.pledges.insert(transaction, pledge);
                let coordinator = transaction.coordinator;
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
    /// The name of its kind in diagrams and fault lines.
    pub fn name(&self) -> &'static str {
        match self {
            Body::Prepare { .. } => "prepare",
            Body::Phase1a(_) => "1a",
            Body::Phase1b { .. } => "1b",
            Body::Phase2a { .. } => "2a",
            Body::Phase2b { .. } => "2b",
            Body::Rejected(_) => "rejected",
            Body::Decision(outcome) => outcome.name(),
        }
    }
}

impl<W: fmt::Debug> fmt::Debug for Body<W> {
    /// The ballot is left out if it is the participants' own.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Body::Prepare { work, .. } => write!(f, " {work:?}"),
            Body::Phase1a(ballot) | Body::Rejected(ballot) => write!(f, " {ballot}"),
            Body::Phase1b { ballot, accepted } => {
                write!(f, " {ballot}")?;
                format_votes(accepted.iter().map(|(node, proposal)| (node, &proposal.value)), f)
            }
            Body::Phase2a { ballot, votes, .. } | Body::Phase2b { ballot, votes } => {
                if *ballot != Ballot::default() {
                    write!(f, " {ballot}")?;
                }
                format_votes(votes.iter(), f)
            }
            Body::Decision(_) => Ok(()),
        }
    }
}

/// Votes by participant: ` n1:yes n2:no`.
fn format_votes<'a>(
    mut votes: impl Iterator<Item = (&'a NodeId, &'a Vote)>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    votes.try_for_each(|(node, vote)| write!(f, " {node}:{}", vote.name()))
}

impl fmt::Debug for Pledge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.promised == Ballot::default() {
            true => f.write_str("ballot 0")?,
            false => write!(f, "ballot {}", self.promised)?,
        }
        format_votes(self.accepted.iter().map(|(node, proposal)| (node, &proposal.value)), f)
    }
}

impl<R: Resource> fmt::Debug for Record<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Prepared { transaction, work, .. } => write!(f, "prepared {transaction} {work:?}"),
            Record::Pledged { transaction, pledge } => write!(f, "pledged {transaction} {pledge:?}"),
            Record::Resolved { transaction, outcome } => write!(f, "{} {transaction}", outcome.name()),
            Record::Checkpoint(_) => f.write_str("checkpoint"),
        }
    }
}

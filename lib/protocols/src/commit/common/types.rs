//! The types that clients and embedding programs see, whatever the protocol: transactions, votes,
//! outcomes, commands, replies and events.

use alloc::collections::BTreeMap;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// Identifies a transaction. An id is never used twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionId {
    /// The coordinator: the node that got the client's command.
    pub coordinator: NodeId,
    /// Chosen by the client and unique at this coordinator. Numbers should roughly rise, because a
    /// participant forgets the outcomes of the lowest ones first.
    pub number: u64,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.coordinator, self.number)
    }
}

/// The outcome of a transaction, the same at all participants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// All of its work takes effect.
    Commit,
    /// None of its work takes effect.
    Abort,
}

impl Outcome {
    /// Its name in diagrams, and in the lines that describe faults to the simulator.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Commit => "commit",
            Outcome::Abort => "abort",
        }
    }
}

/// A participant's vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Vote {
    /// It can do its part, even after a crash, and will not abort by itself. From now on it is *in
    /// doubt*: it keeps its locks until it learns the outcome.
    Yes,
    /// It has aborted its part.
    No,
    /// Its part changes nothing, so it needs no decision.
    ReadOnly,
}

impl Vote {
    /// Its name in diagrams.
    pub fn name(self) -> &'static str {
        match self {
            Vote::Yes => "yes",
            Vote::No => "no",
            Vote::ReadOnly => "read-only",
        }
    }
}

/// A message between two nodes that take part in a transaction. `B` is the content, which depends
/// on the protocol.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message<B> {
    /// The transaction that `body` is about.
    pub transaction: TransactionId,
    /// The content.
    pub body: B,
}

/// A request to a node.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command<W> {
    /// Do all of this work or none. The node that gets the command coordinates.
    Commit {
        /// The transaction's number at this coordinator.
        number: u64,
        /// Each participant's part; not empty.
        work: BTreeMap<NodeId, W>,
    },
}

impl<W> Command<W> {
    /// The number of the transaction at its coordinator.
    pub fn number(&self) -> u64 {
        let Command::Commit { number, .. } = self;
        *number
    }
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The transaction has this outcome, which cannot be lost.
    Decided(Outcome),
    /// The transaction was not started.
    Refused(Refusal),
}

/// Why a transaction was not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node already coordinates as many transactions as its configuration allows.
    Overloaded,
    /// It has no participant, or its number is already used.
    Invalid,
}

/// A report to the program that embeds the node, sent once its content is durable.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// This participant has voted.
    Voted(TransactionId, Vote),
    /// This node has reached a decision, as coordinator or participant.
    Decided(TransactionId, Outcome),
    /// This participant voted Yes and has waited for the decision for too long. It is in doubt and
    /// keeps its locks.
    InDoubt(TransactionId),
}

impl Event {
    /// The transaction that the event is about.
    pub fn transaction(&self) -> TransactionId {
        let (Event::Voted(transaction, _) | Event::Decided(transaction, _) | Event::InDoubt(transaction)) =
            self;
        *transaction
    }
}

/// The one timer that an open transaction has at a node, where the protocol needs no more: the node
/// has waited long enough for the next message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timeout(pub TransactionId);

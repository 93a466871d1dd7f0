//! The conditions of the atomic commitment problem (Bernstein, Hadzilacos and Goodman, 1987,
//! section 7.3), as functions.
//!
//! A [`History`] observes each node after each of its steps, with the events of that step, and so
//! knows every durable vote and decision. [`agreement`] needs no history: it is for state-space
//! exploration, which checks each state by itself.
//!
//! The conditions are AC1 (all nodes decide alike), AC2 (no node reverses its decision), AC3 (a
//! commit needs the consent of all participants), AC4 (with that consent and without failures, the
//! decision is commit) and AC5 (all nodes decide in the end).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;

use synod_machine::{Machine, NodeId, Observed};

use crate::BrokenInvariant;

use super::{Event, Outcome, TransactionId, Vote};

/// A node of any protocol, as the conditions see it.
pub trait CommitNode {
    /// The id by which messages and lists of participants name this node.
    fn id(&self) -> NodeId;
    /// The transactions whose votes it collects, with their participants.
    fn voting(&self) -> impl Iterator<Item = (TransactionId, BTreeSet<NodeId>)>;
    /// The outcomes that it knows.
    fn decided(&self) -> impl Iterator<Item = (TransactionId, Outcome)>;
    /// The transactions that it has not finished.
    fn undecided(&self) -> impl Iterator<Item = TransactionId>;
}

/// The votes and decisions of the past.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The participants of each transaction, as its coordinator had them during the vote.
    participants: BTreeMap<TransactionId, BTreeSet<NodeId>>,
    /// The vote of each participant on each transaction.
    votes: BTreeMap<(TransactionId, NodeId), Vote>,
    /// For each transaction, the nodes that have decided, with their outcomes.
    decisions: BTreeMap<TransactionId, BTreeMap<NodeId, Outcome>>,
}

impl History {
    /// Observes a node after a step that emitted `events`.
    ///
    /// # Errors
    /// The first condition that does not hold, as a sentence.
    pub fn observe<'a>(
        &mut self,
        node: &impl CommitNode,
        events: impl IntoIterator<Item = &'a Event>,
    ) -> Result<(), BrokenInvariant> {
        for (transaction, participants) in node.voting() {
            self.participants.entry(transaction).or_insert(participants);
        }
        events.into_iter().try_for_each(|event| self.note(node.id(), event))
    }

    /// Observes an event or a step of the node `id`, in the form that `Describe::observe` gets.
    pub(in crate::commit) fn see<N>(
        &mut self,
        id: NodeId,
        seen: Observed<'_, N>,
    ) -> Result<(), BrokenInvariant>
    where
        N: Machine<Event = Event> + CommitNode,
    {
        match seen {
            Observed::Event(event) => self.note(id, event),
            Observed::Step(node) => self.observe(node, []),
            _ => Ok(()),
        }
    }

    fn note(&mut self, node: NodeId, event: &Event) -> Result<(), BrokenInvariant> {
        match *event {
            Event::Voted(transaction, vote) => self.note_vote(transaction, node, vote),
            Event::Decided(transaction, outcome) => self.note_decision(transaction, node, outcome),
            Event::InDoubt(_) => Ok(()),
        }
    }

    /// The outcome of a transaction, if some node has decided.
    pub fn outcome(&self, transaction: TransactionId) -> Option<Outcome> {
        self.decisions.get(&transaction)?.values().next().copied()
    }

    /// How many transactions had this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.decisions.values().filter(|nodes| nodes.values().next() == Some(&outcome)).count()
    }

    /// AC4: if nothing failed and all voted Yes, the decision is commit. Only for runs without any
    /// failure.
    ///
    /// # Errors
    /// The transaction that aborted without a reason, as a sentence.
    pub fn commits_unless_refused(&self) -> Result<(), BrokenInvariant> {
        for (transaction, participants) in &self.participants {
            let willing =
                |node: &NodeId| self.votes.get(&(*transaction, *node)).is_some_and(|vote| *vote != Vote::No);
            if participants.iter().all(willing) && self.outcome(*transaction) == Some(Outcome::Abort) {
                return Err(BrokenInvariant::new(
                    "AC4",
                    format!("nothing failed and all voted for {transaction}, and it was aborted"),
                ));
            }
        }
        Ok(())
    }

    /// Records a vote, and checks that no Yes is followed by a No.
    fn note_vote(
        &mut self,
        transaction: TransactionId,
        node: NodeId,
        vote: Vote,
    ) -> Result<(), BrokenInvariant> {
        let known = self.votes.entry((transaction, node)).or_insert(vote);
        match *known {
            Vote::Yes if vote == Vote::No => Err(BrokenInvariant::new(
                "promises kept",
                format!("{node} voted Yes for {transaction}, and then No"),
            )),
            // It needs no decision any more, so its answer to a repeated request does not matter.
            Vote::ReadOnly => Ok(()),
            _ => {
                *known = vote;
                Ok(())
            }
        }
    }

    /// Records a decision, and checks AC3, AC2 and AC1.
    fn note_decision(
        &mut self,
        transaction: TransactionId,
        node: NodeId,
        outcome: Outcome,
    ) -> Result<(), BrokenInvariant> {
        if outcome == Outcome::Commit
            && let Some(participants) = self.participants.get(&transaction)
        {
            let unwilling = |participant: &&NodeId| {
                !matches!(self.votes.get(&(transaction, **participant)), Some(Vote::Yes | Vote::ReadOnly))
            };
            if let Some(missing) = participants.iter().find(unwilling) {
                return Err(BrokenInvariant::new(
                    "AC3",
                    format!("{node} commits {transaction} without the promise of {missing}"),
                ));
            }
        }

        let decisions = self.decisions.entry(transaction).or_default();
        let before = decisions.insert(node, outcome);
        if let Some(before) = before
            && before != outcome
        {
            return Err(BrokenInvariant::new(
                "AC2",
                format!("{node} decided {before:?} for {transaction}, and then {outcome:?}"),
            ));
        }

        match decisions.iter().find(|(_, other)| **other != outcome) {
            None => Ok(()),
            Some((other, _)) => Err(BrokenInvariant::new(
                "AC1",
                format!("{other} decided {:?} for {transaction}, and {node} {outcome:?}", decisions[other]),
            )),
        }
    }
}

/// AC1 in a single state: no two nodes know different outcomes of a transaction.
///
/// # Errors
/// Which nodes disagree, as a sentence.
pub fn agreement<'a, N: CommitNode + 'a>(
    nodes: impl IntoIterator<Item = &'a N>,
) -> Result<(), BrokenInvariant> {
    let mut known: BTreeMap<TransactionId, (NodeId, Outcome)> = BTreeMap::new();
    for node in nodes {
        for (transaction, outcome) in node.decided() {
            let (first, other) = *known.entry(transaction).or_insert((node.id(), outcome));
            if other != outcome {
                return Err(BrokenInvariant::new(
                    "AC1",
                    format!("{first} knows {other:?} for {transaction}, and {} {outcome:?}", node.id()),
                ));
            }
        }
    }
    Ok(())
}

/// AC2 for clients: no node knows another outcome than a client received, even after crashes.
/// `told` has the outcomes that clients have received.
///
/// # Errors
/// The node and the two outcomes, as a sentence.
pub fn as_told<'a, N: CommitNode + 'a>(
    nodes: impl IntoIterator<Item = &'a N>,
    told: &BTreeMap<TransactionId, Outcome>,
) -> Result<(), BrokenInvariant> {
    for node in nodes {
        let differs =
            |(name, outcome): &(TransactionId, Outcome)| told.get(name).is_some_and(|told| told != outcome);
        if let Some((transaction, outcome)) = node.decided().find(differs) {
            let id = node.id();
            let told = told[&transaction];
            let sentence = format!("a client received {told:?} for {transaction}, but {id} has {outcome:?}");
            return Err(BrokenInvariant::new("AC2", sentence));
        }
    }
    Ok(())
}

/// AC5: the transactions that some node has not finished. Must be empty in the end.
pub fn undecided<'a, N: CommitNode + 'a>(nodes: impl IntoIterator<Item = &'a N>) -> BTreeSet<TransactionId> {
    nodes.into_iter().flat_map(N::undecided).collect()
}

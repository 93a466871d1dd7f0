//! The state that a node's log adds up to, and that survives a crash.
//!
//! All three commit protocols use it, each with records of its own. A participant is *in doubt*
//! from its Yes vote until it learns the outcome.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Outcome, Resource, TransactionId};

/// The result of applying all records. In memory it includes records that are not durable yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(
    serialize = "R: Serialize, R::Work: Serialize",
    deserialize = "R: Deserialize<'de>, R::Work: Deserialize<'de>"
))]
pub struct LogState<R: Resource> {
    /// The resource with the changes of all committed transactions.
    pub resource: R,
    /// Coordinator: transactions that participants may be in doubt about.
    pub coordinated: BTreeMap<TransactionId, Coordinated>,
    /// Participant: transactions that it is in doubt about.
    pub prepared: BTreeMap<TransactionId, Prepared<R::Work>>,
    /// Participant: the outcomes of the latest transactions that have ended at this node.
    pub outcomes: BTreeMap<TransactionId, Outcome>,
    /// Participant: the highest transaction number of each coordinator whose outcome was forgotten.
    pub forgotten: BTreeMap<NodeId, u64>,
}

/// A coordinator's record of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Coordinated {
    /// The decision; `None` if the record was written before the decision.
    pub outcome: Option<Outcome>,
    /// The participants that must be told the decision.
    pub told: BTreeSet<NodeId>,
}

/// The record of a participant that voted Yes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Prepared<W> {
    /// Its part, which is also what it locks.
    pub work: W,
    /// The participants that it may ask besides the coordinator.
    pub peers: BTreeSet<NodeId>,
}

impl<R: Resource> Default for LogState<R> {
    fn default() -> Self {
        LogState {
            resource: R::default(),
            coordinated: BTreeMap::new(),
            prepared: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            forgotten: BTreeMap::new(),
        }
    }
}

impl<R: Resource> LogState<R> {
    /// Ends a transaction at this node: makes its changes if it is committed, and remembers the
    /// outcome. Of each coordinator, only the `outcomes_max` outcomes with the highest numbers are
    /// kept.
    pub(in crate::commit) fn resolve(
        &mut self,
        transaction: TransactionId,
        outcome: Outcome,
        outcomes_max: usize,
    ) {
        if let Some(prepared) = self.prepared.remove(&transaction)
            && outcome == Outcome::Commit
        {
            self.resource.apply(&prepared.work);
        }
        self.outcomes.insert(transaction, outcome);
        if let Some(number) = drop_oldest(&mut self.outcomes, transaction.coordinator, outcomes_max) {
            self.forget(transaction.coordinator, number);
        }
    }

    /// Records that a coordinator's transactions up to `number` may have been forgotten, so that
    /// none of them is taken for a new one.
    pub(in crate::commit) fn forget(&mut self, coordinator: NodeId, number: u64) {
        let forgotten = self.forgotten.entry(coordinator).or_default();
        *forgotten = number.max(*forgotten);
    }

    /// Whether something about the transaction may have been forgotten.
    pub(in crate::commit) fn may_have_forgotten(&self, transaction: TransactionId) -> bool {
        self.forgotten.get(&transaction.coordinator).is_some_and(|number| transaction.number <= *number)
    }

    /// Whether this participant has certainly never voted on the transaction: nothing is known of
    /// it, and it is too new to have been forgotten.
    pub(in crate::commit) fn is_new(&self, transaction: TransactionId) -> bool {
        !self.prepared.contains_key(&transaction)
            && !self.outcomes.contains_key(&transaction)
            && !self.may_have_forgotten(transaction)
    }

    /// Whether the work can be promised besides what is promised already.
    pub(in crate::commit) fn can_promise(&self, work: &R::Work) -> bool {
        self.resource.can_promise(work, self.prepared.values().map(|prepared| &prepared.work))
    }
}

/// If `known` has more than `most` transactions of a coordinator, removes the one with the lowest
/// number, and returns that number.
pub(in crate::commit) fn drop_oldest<V>(
    known: &mut BTreeMap<TransactionId, V>,
    coordinator: NodeId,
    most: usize,
) -> Option<u64> {
    let all = TransactionId { coordinator, number: 0 }..=TransactionId { coordinator, number: u64::MAX };
    if known.range(all.clone()).count() <= most {
        return None;
    }
    let (&oldest, _) = known.range(all).next()?;
    known.remove(&oldest);
    Some(oldest.number)
}

//! The data that a transaction changes: the part of a resource manager that the commit protocol
//! needs. [`Accounts`] is an example.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::Data;

/// The data of a participant. There is no table of locks: a transaction that is prepared locks
/// whatever its work touches. So recovery need not take the locks again.
pub trait Resource: Data + Eq + Default {
    /// A transaction's part at one participant. It must be sufficient to do the changes (redo) and
    /// to find conflicts. Undo is not needed, since nothing changes before the decision.
    type Work: Data + Eq;

    /// Whether the work changes nothing, so that its participant needs no decision.
    fn reads_only(work: &Self::Work) -> bool;

    /// Whether the work can be promised besides the `prepared` works: it conflicts with none of
    /// them, and violates no rule whatever their outcomes are.
    fn can_promise<'a>(&self, work: &Self::Work, prepared: impl Iterator<Item = &'a Self::Work>) -> bool
    where
        Self: 'a;

    /// Makes the changes of a committed work.
    fn apply(&mut self, work: &Self::Work);
}

/// Accounts that must not be overdrawn. Each has its own lock.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Accounts {
    /// The balances; an account that is missing has 0.
    pub balances: BTreeMap<char, i64>,
}

/// One operation on one account.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// Reads the balance.
    Read(char),
    /// Adds an amount, which may be negative.
    Add(char, i64),
}

impl Operation {
    fn account(self) -> char {
        match self {
            Operation::Read(account) | Operation::Add(account, _) => account,
        }
    }

    fn reads(self) -> bool {
        matches!(self, Operation::Read(_))
    }
}

impl Resource for Accounts {
    type Work = Vec<Operation>;

    fn reads_only(work: &Vec<Operation>) -> bool {
        work.iter().all(|operation| operation.reads())
    }

    fn can_promise<'a>(
        &self,
        work: &Vec<Operation>,
        prepared: impl Iterator<Item = &'a Vec<Operation>>,
    ) -> bool {
        // Strict two-phase locking without waiting: shared locks to read, exclusive ones to change,
        // and a conflict refuses the work.
        let conflict = |a: &Operation, b: &Operation| a.account() == b.account() && !(a.reads() && b.reads());
        let conflicts_with_work = |theirs: &Operation| work.iter().any(|ours| conflict(ours, theirs));
        if prepared.flatten().any(conflicts_with_work) {
            return false;
        }

        // No account may be overdrawn.
        let mut after = self.clone();
        after.apply(work);
        work.iter().all(|operation| after.balances.get(&operation.account()).copied().unwrap_or(0) >= 0)
    }

    fn apply(&mut self, work: &Vec<Operation>) {
        for operation in work {
            if let Operation::Add(account, amount) = operation {
                let balance = self.balances.entry(*account).or_default();
                *balance = balance.saturating_add(*amount);
            }
        }
    }
}

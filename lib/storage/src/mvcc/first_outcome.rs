//! Lets a damaged store repeat an operation without a guess.
//!
//! After a crash the log is applied again. Clients have seen the first outcome of these operations,
//! and later operations compare the revisions that it gave. So one operation that ends differently
//! undoes all that follow. A sound store gets the same outcome by itself. A damaged one needs to be
//! told what it was, or has to stop at the operation.
//!
//! The replica records a [`FirstOutcome`] for each operation, and hands it back before it repeats
//! the operation. The outcome of a transaction is its *path*: a *choice* for each transaction that
//! ran, nested ones included, which says whether its comparisons held.
//!
//! A `FirstOutcome` is `None` for an operation that runs for the first time. Otherwise it is
//! `Unchanged` if no key has changed, `Changed` with the path in its bits, or `Unknown` if no
//! record tells. The path "held, failed, held" has `failures: 0b010`.

use super::{
    Compare, CompareTarget, FirstOutcome, Outcome, RequestOp, ResponseOp, Store, StoreError, Tolerance,
    TxnRequest, TxnResponse, overlay::Overlay,
};
use crate::kv::{Kv, Space};

/// The number of a transaction's choices whose failure [`FirstOutcome::Changed`] can hold.
const CHOICES_MAX: usize = 7;

impl FirstOutcome {
    /// The outcome of an operation that has taken a revision in an undivided keyspace.
    pub fn of_change(outcome: &Result<Outcome, StoreError>) -> FirstOutcome {
        let mut choices = Choices::default();
        match outcome {
            Ok(Outcome::Txn(response)) => choices.add_response(response),
            Ok(_) => {}
            // The change is done, but damage has hidden its answer.
            Err(_) => return FirstOutcome::Unknown,
        }
        choices.outcome()
    }

    /// The outcome of an operation that has taken this [path](super::Decision::path).
    pub fn of_path(path: &[bool]) -> FirstOutcome {
        let mut choices = Choices::default();
        for has_succeeded in path {
            choices.add(*has_succeeded);
        }
        choices.outcome()
    }
}

/// The choices of a transaction so far.
#[derive(Default)]
struct Choices {
    count: usize,
    /// One bit for each of the first [`CHOICES_MAX`] choices, which is set if it has failed.
    failures: u8,
    /// Whether a choice has failed for which there is no bit.
    has_late_failure: bool,
}

impl Choices {
    fn add(&mut self, has_succeeded: bool) {
        if !has_succeeded && self.count < CHOICES_MAX {
            self.failures |= 1 << self.count;
        } else if !has_succeeded {
            self.has_late_failure = true;
        }
        self.count += 1;
    }

    fn add_response(&mut self, response: &TxnResponse) {
        self.add(response.succeeded);
        for inner in &response.responses {
            if let ResponseOp::Txn { response, .. } = inner {
                self.add_response(response);
            }
        }
    }

    fn outcome(&self) -> FirstOutcome {
        if self.has_late_failure {
            return FirstOutcome::Unknown;
        }
        FirstOutcome::Changed { failures: self.failures }
    }
}

impl<K: Kv> Store<K> {
    /// Tells the store what the next operations did when they were first applied. It matters only
    /// while the store is damaged.
    #[doc(hidden)]
    pub fn set_first_outcome(&mut self, outcome: FirstOutcome) {
        self.overlay.first_outcome = outcome;
    }
}

impl<K> Overlay<K> {
    /// The first outcome, if the present operation has to follow it. With
    /// [`Tolerance::Strict`] the store finds the outcome by itself, or fails.
    fn binding_outcome(&self) -> FirstOutcome {
        if self.tolerance == Tolerance::Strict { FirstOutcome::None } else { self.first_outcome }
    }

    /// Whether the present operation has to leave all keys as they are.
    pub fn must_change_nothing(&self) -> bool {
        self.binding_outcome() == FirstOutcome::Unchanged
    }

    /// The path that a transaction has to take; `None` if its comparisons decide.
    ///
    /// # Errors
    /// Damage, if the comparisons would have to decide, and may not give what they gave at first.
    pub fn first_path(&self, txn: &TxnRequest) -> Result<Option<Vec<bool>>, StoreError> {
        if self.first_outcome == FirstOutcome::None {
            return Ok(None);
        }
        let FirstOutcome::Changed { failures } = self.binding_outcome() else {
            // The transaction may have run before, but no recorded path binds it.
            self.check_counters(txn)?;
            return Ok(None);
        };
        let mut path = Vec::new();
        follow(txn, failures, &mut path);
        Ok(Some(path))
    }

    /// Fails if a transaction compares the version or the creation of a key in a gap, where keys
    /// may be lost. An earlier put may have created that key anew when it was repeated, although it
    /// had only changed the key at first.
    fn check_counters(&self, txn: &TxnRequest) -> Result<(), StoreError> {
        if self.gaps.is_empty() {
            return Ok(());
        }
        for compare in txn.compare.iter().filter(|compare| reads_counter(compare)) {
            self.gaps.check(Space::Current, &compare.range.span())?;
        }
        for operation in txn.success.iter().chain(&txn.failure) {
            if let RequestOp::Txn(nested) = operation {
                self.check_counters(nested)?;
            }
        }
        Ok(())
    }
}

/// Whether a comparison depends on a key's version number or create revision. One with zero does
/// not: it only asks whether the key exists.
fn reads_counter(compare: &Compare) -> bool {
    matches!(compare.target, CompareTarget::Version(than) | CompareTarget::Create(than) if than != 0)
}

/// Appends the choices of a transaction and of those that run within it, as the bits of `failures`
/// give them. Choices without a bit have succeeded, or the outcome would be unknown.
fn follow(txn: &TxnRequest, failures: u8, path: &mut Vec<bool>) {
    let has_failed = path.len() < CHOICES_MAX && failures & (1 << path.len()) != 0;
    path.push(!has_failed);
    let branch = if has_failed { &txn.failure } else { &txn.success };
    for operation in branch {
        if let RequestOp::Txn(nested) = operation {
            follow(nested, failures, path);
        }
    }
}

//! The argument of Gilbert and Lynch in two small worlds: two nodes, a write at one and a read at
//! the other, and a network that may lose everything.

use synod_check::model::Model;

use synod_protocols::replication::shared_memory::{Command, Key, Level, Replica};
use synod_sim::explore::{Budgets, SmallWorld};

use crate::entry::*;
use crate::mechanism::replication::consistency::explore::{Seen, at, unchecked, world};
use crate::mechanism::shorthand::*;

const X: Key = Key(0);
const OPERATIONS: &[(u64, Command)] = &[(1, Command::Write(X, 1)), (2, Command::Read(X))];
/// Enough to lose every message of the small world.
const LOSSES: Budgets = Budgets { losses: 4, ..Budgets::NONE };

pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// The store that answers every request: the read returns the old value after the write is
    /// complete.
    Exploration::new(
        "available",
        &[],
        explorer!(|_| world(at(Level::Eventual), OPERATIONS, Model::Linearizable).budgets(LOSSES)),
    )
    .violates("linearizability"),
    /// The store that keeps one order: the read waits for the other node, and is never answered.
    Exploration::new("consistent", &[], explorer!(|_| answering())).violates("availability"),
];

/// Every operation is answered in the end.
fn answering() -> SmallWorld<Replica, Seen> {
    let world = unchecked(at(Level::Linearizable), OPERATIONS, None).budgets(LOSSES);
    world.eventually("availability", |view| match view.history().answers {
        answers if answers == OPERATIONS.len() => Ok(()),
        answers => Err(format!("expected {} answers, found {answers}", OPERATIONS.len())),
    })
}

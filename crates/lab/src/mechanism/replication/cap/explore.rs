//! The argument of Gilbert and Lynch in two small worlds: two nodes, a write at one and a read at
//! the other, and a network that may lose everything.

use synod_check::model::Model;
use synod_machine::NodeId;
use synod_protocols::replication::shared_memory::{Command, Config, Key, Level, Replica, Reply};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::replication::consistency::explore::{asking, world};

const X: Key = Key(0);
const OPERATIONS: &[(u64, Command)] = &[(1, Command::Write(X, 1)), (2, Command::Read(X))];
/// Enough to lose every message of the small world.
const LOSSES: Budgets = Budgets { losses: 4, ..Budgets::NONE };

pub(super) static EXPLORATIONS: [Exploration; 2] = [
    Exploration {
        name: "available",
        sentence: "The store that answers every request: the read returns the old value after the write is complete.",
        violates: Some("linearizability"),
        run: |_, explore, progress| {
            let world = world(at(Level::Eventual), OPERATIONS, Model::Linearizable);
            explore.run_with(&world.budgets(LOSSES), progress)
        },
        ..Exploration::EMPTY
    },
    Exploration {
        name: "consistent",
        sentence: "The store that keeps one order: the read waits for the other node, and is never answered.",
        violates: Some("availability"),
        run: |_, explore, progress| explore.run_with(&answering(), progress),
        ..Exploration::EMPTY
    },
];

fn at(level: Level) -> Config {
    Config { level, ..Config::default() }
}

/// Every operation is answered in the end.
fn answering() -> SmallWorld<Replica, usize> {
    let boot = |node| Replica::new(node, [1, 2].map(NodeId), at(Level::Linearizable));
    let count = |answers: &mut usize, observation: Observation<'_, Replica>| {
        let is_answer =
            matches!(observation, Observation::Reply { reply: Reply::Value(_) | Reply::Written, .. });
        *answers += usize::from(is_answer);
    };
    let world = SmallWorld::with_history(2, boot, 0, count).budgets(LOSSES);
    asking(world, OPERATIONS).eventually("availability", |view| match *view.history() {
        answers if answers == OPERATIONS.len() => Ok(()),
        answers => Err(format!("expected {} answers, found {answers}", OPERATIONS.len())),
    })
}

//! Three-phase commit in small worlds, for the model checker.

use std::sync::Arc;

use synod_protocols::commit::Outcome;
use synod_sim::explore::{Budgets, SmallWorld, StateView};

use super::Node;
use crate::entry::*;
use crate::mechanism::commit::explore::*;
use crate::mechanism::shorthand::*;

/// The worlds.
pub const EXPLORATIONS: &[Exploration] = explained![
    /// n1 coordinates, and the others participate. A node crashes at any moment, and restarts.
    Exploration::new("one-transaction", WITH_CRASHES, explorer!(|s| transaction(s).budgets(restarts(s)))),
    /// A crashed node stays down. The survivors commit or abort without the coordinator.
    Exploration::new("survivors", WITH_CRASHES, explorer!(|settings| survivors(settings))),
    /// No node crashes, but messages are lost, as in a partition. The nodes decide differently.
    Exploration::new(
        "lost-messages",
        &[participants(1), TIMEOUTS],
        explorer!(|s| transaction(s).budgets(Budgets { losses: 3, ..timeouts(s) })),
    )
    .violates("AC1"),
    /// No node crashes, but timers may fire before a message arrives. The nodes decide differently.
    Exploration::new(
        "late-messages",
        &[participants(1), TIMEOUTS],
        explorer!(|s| transaction(s).budgets(timeouts(s)).timers_wait(false)),
    )
    .violates("AC1"),
];

parameters! {
    /// Timers that fire.
    const TIMEOUTS = integer("timeouts", 4, 0..=8);
}
const WITH_CRASHES: &[Parameter] =
    &[participants(2), Parameter::integer("crashes", 1, 0..=3, "Crashes."), TIMEOUTS];

/// A world with one transaction.
fn transaction(settings: &Settings) -> SmallWorld<Node> {
    world(Arc::default(), 2..=1 + settings.integer("participants"))
}

fn survivors(settings: &Settings) -> SmallWorld<Node> {
    let all_know = |outcome| {
        move |view: &StateView<'_, Node, ()>| {
            view.down().any(|node| node == COORDINATOR)
                && view.machines().all(|(_, node)| knows(node, outcome))
        }
    };
    transaction(settings)
        .budgets(Budgets { restarts: 0, ..restarts(settings) })
        .sometimes("survivors commit", all_know(Outcome::Commit))
        .sometimes("survivors abort", all_know(Outcome::Abort))
}

//! Two-phase commit in small worlds, for the model checker.

use synod_machine::NodeId;
use synod_protocols::commit::two_phase::{Accounts, Config, TwoPhase};
use synod_sim::explore::{Budgets, SmallWorld, StateView};

use super::measure::presumption;
use crate::entry::*;
use crate::mechanism::commit::explore::*;
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub static EXPLORATIONS: [Exploration; 2] = [
    Exploration::new("one-transaction", WITH_CRASHES, explorer!(|s| transaction(s, restarts(s))))
        .sentence("n1 coordinates, and the others participate. A node crashes at any moment, and restarts."),
    Exploration::new(
        "blocking",
        &[participants(2), PRESUMPTION, Parameter::integer("timeouts", 2, 0..=4, "Timers that fire.")],
        explorer!(|s| transaction(s, Budgets { crashes: 1, ..timeouts(s) }).always("no blocking", blocked)),
    )
    .sentence("The coordinator crashes and stays down. All other nodes voted Yes, and none may decide.")
    .violates("no blocking"),
];

const WITH_CRASHES: &[Parameter] = &[
    participants(2),
    PRESUMPTION,
    Parameter::integer("crashes", 1, 0..=2, "Crashes."),
    Parameter::integer("timeouts", 1, 0..=4, "Timers that fire."),
];

parameters! {
    /// The presumed outcome.
    const PRESUMPTION = word("presumption", &["abort", "nothing", "commit"]);
}

/// Skeen's blocking state: all nodes that are up voted Yes and know no decision, no message in
/// flight contains one, and the nodes that know it never restart. Timeouts can only make the nodes
/// ask each other.
fn blocked(view: &StateView<'_, TwoPhase<Accounts>, ()>) -> Result<(), String> {
    let is_over = view.down().any(|node| node == COORDINATOR) && view.left().restarts == 0;
    let is_in_doubt = |node: &TwoPhase<Accounts>| node.in_doubt().next().is_some();
    if !is_over || view.under_way().next().is_some() || !view.machines().all(|(_, node)| is_in_doubt(node)) {
        return Ok(());
    }
    let names: Vec<String> = view.machines().map(|(id, _)| id.to_string()).collect();
    Err(format!(
        "{COORDINATOR} is down, and {} voted Yes: they may neither commit nor abort",
        names.join(", ")
    ))
}

/// A world with one transaction.
pub fn transaction(settings: &Settings, budgets: Budgets) -> SmallWorld<TwoPhase<Accounts>> {
    let participants = 2..=1 + settings.integer("participants");
    let config = Config { presumption: presumption(settings), ..Config::default() };
    // All participants have the same work.
    world(config.into(), participants.clone()).budgets(budgets).interchangeable(participants.map(NodeId))
}

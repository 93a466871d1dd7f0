//! Elections in small worlds, for the model checker.

use synod_machine::NodeId;
use synod_protocols::time_sync::berkeley::{Berkeley, Role};
use synod_sim::explore::{Budgets, SmallWorld};

use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The worlds.
pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// Members stand for election at any time; all answers arrive before a candidate counts them.
    Exploration::new("election", PARAMETERS, explorer!(|settings| world(settings).timers_wait(true))),
    /// The same world, but a candidate may count before the answers arrive: there are two masters
    /// for a time.
    Exploration::new("late-answers", PARAMETERS, explorer!(|settings| world(settings).timers_wait(false)))
        .violates("one master"),
];

static PARAMETERS: &[Parameter] = parameters![
    /// Members of the group.
    integer("nodes", 3, 2..=4),
    /// How many timers fire.
    integer("timeouts", 4, 1..=8),
];

fn world(settings: &Settings) -> SmallWorld<Berkeley> {
    let nodes = settings.integer("nodes");
    SmallWorld::<Berkeley>::described(nodes as usize, settings.config::<Berkeley>(nodes))
        .budgets(Budgets { timeouts: settings.integer("timeouts") as u32, ..Budgets::NONE })
        .always("one master", |view| {
            let is_master = |(_, member): &(NodeId, &Berkeley)| member.role() == Role::Master;
            let masters: Vec<String> =
                view.machines().filter(is_master).map(|(node, _)| node.to_string()).collect();
            match masters.len() {
                0 | 1 => Ok(()),
                _ => Err(format!("{} are masters at once", masters.join(" and "))),
            }
        })
        .sometimes("there is a master", |view| {
            view.machines().any(|(_, member)| member.role() == Role::Master)
        })
}

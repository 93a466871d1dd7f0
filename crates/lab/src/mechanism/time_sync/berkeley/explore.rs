//! Elections in small worlds, for the model checker.

use synod_machine::NodeId;
use synod_protocols::time_sync::berkeley::{Berkeley, Config, Role};
use synod_sim::explore::{Budgets, SmallWorld};

use super::timekeeper::ROLES;
use crate::entry::*;

/// The worlds.
pub(super) static EXPLORATIONS: [Exploration; 2] = [
    Exploration {
        name: "election",
        sentence: "Members stand for election at any time; all answers arrive before a candidate counts them.",
        parameters: PARAMETERS,
        run: |settings, explore, progress| explore.run_with(&world(settings).timers_wait(true), progress),
        ..Exploration::EMPTY
    },
    Exploration {
        name: "late-answers",
        sentence: "The same world, but a candidate may count before the answers arrive: there are two masters for a time.",
        parameters: PARAMETERS,
        violates: Some("one master"),
        run: |settings, explore, progress| explore.run_with(&world(settings).timers_wait(false), progress),
    },
];

static PARAMETERS: &[Parameter] = parameters![
    /// Members of the group.
    integer("nodes", 3, 2..=4),
    /// How many timers fire.
    integer("timeouts", 4, 1..=8),
];

fn world(settings: &Settings) -> SmallWorld<Berkeley> {
    let nodes = settings.integer("nodes");
    let members: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    let boot = move |me| Berkeley::new(me, Config { members: members.clone(), ..Config::default() });
    SmallWorld::new(nodes as usize, boot)
        .budgets(Budgets { timeouts: settings.integer("timeouts") as u32, ..Budgets::NONE })
        .role(|member| match member.role() {
            Role::Master => 'M',
            Role::Candidate => 'c',
            Role::Member => '·',
        })
        .role_names(ROLES)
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

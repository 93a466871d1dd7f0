//! Paxos in small worlds, for the model checker.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_protocols::consensus::paxos::{Command, Config, Paxos};
use synod_sim::explore::{Budgets, SmallWorld};

use crate::entry::*;
use crate::mechanism::consensus::shared::budgets;
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub static EXPLORATIONS: [Exploration; 4] = [
    Exploration::new("duel", DUEL, explorer!(|settings| duel(settings, "none"))).sentence(
        "Each node plays every role; n1 proposes X, and n2 proposes Y. The order of events picks one.",
    ),
    Exploration::new("acceptors", &ROLES, explorer!(|settings| roles(settings))).sentence(
        "n1 proposes X and n2 proposes Y to separate acceptors, which the search treats as interchangeable.",
    ),
    Exploration::new("forgetful-acceptor", DUEL, explorer!(|settings| duel(settings, "none").budgets(WIPE)))
        .sentence("In the duel, one node may lose its disk: two values are chosen.")
        .violates("agreement"),
    Exploration::new("ignore-accepted", DUEL, explorer!(|settings| duel(settings, "ignore-accepted")))
        .sentence("In the duel, proposers ignore the proposals that promises report: two values are chosen.")
        .violates("agreement"),
];

const WIPE: Budgets = Budgets { wipes: 1, restarts: 1, ..Budgets::NONE };

parameters! {
    /// Crashes, each with a restart from the disk.
    const CRASHES = integer("crashes", 0, 0..=2);
    /// Timers that fire, so that refused proposers try again.
    const TIMEOUTS = integer("timeouts", 0, 0..=3);
}

const DUEL: &[Parameter] =
    &[Parameter::integer("nodes", 3, 2..=4, "Nodes, each in every role."), CRASHES, TIMEOUTS];

/// The parameters of [`roles`].
pub static ROLES: [Parameter; 3] =
    [Parameter::integer("acceptors", 2, 1..=5, "Acceptors beside the two proposers."), CRASHES, TIMEOUTS];

/// A world with two proposers, which also learn, and separate acceptors.
pub fn roles(settings: &Settings) -> SmallWorld<Paxos<char>> {
    let (proposers, nodes) = ([NodeId(1), NodeId(2)], 2 + settings.integer("acceptors"));
    let acceptors = (3..=nodes).map(NodeId);
    world(settings, nodes, Config::separate(proposers, acceptors.clone(), proposers))
        .interchangeable(acceptors)
}

fn duel(settings: &Settings, bug: &str) -> SmallWorld<Paxos<char>> {
    let nodes = settings.integer("nodes");
    let mut config = Config::colocated((1..=nodes).map(NodeId));
    config.flaws.set(bug).expect("the catalogue names a known bug");
    world(settings, nodes, config)
}

/// A world in which n1 and n2 propose different values.
fn world(settings: &Settings, nodes: u64, config: Config) -> SmallWorld<Paxos<char>> {
    SmallWorld::<Paxos<char>>::described(nodes as usize, Arc::new(config))
        .command(NodeId(1), Command::Propose('X'))
        .command(NodeId(2), Command::Propose('Y'))
        .budgets(budgets(settings))
        // All messages wait for the writes before them, so a crash between a step and its sync adds
        // no behaviour.
        .synchronous_disk()
        .sometimes("X is chosen", |view| view.machines().any(|(_, node)| node.learned() == Some(&'X')))
        .sometimes("Y is chosen", |view| view.machines().any(|(_, node)| node.learned() == Some(&'Y')))
}

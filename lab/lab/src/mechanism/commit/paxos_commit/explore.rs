//! Paxos Commit in small worlds, for the model checker.

use synod_machine::NodeId;
use synod_protocols::commit::paxos_commit::Config;
use synod_sim::explore::SmallWorld;

use super::Node;
use crate::entry::*;
use crate::mechanism::commit::explore::{restarts, world};
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub const EXPLORATIONS: &[Exploration] = explained![
    /// n1 leads, the last nodes participate, and all accept. A node in doubt may lead at any
    /// moment.
    Exploration::new("one-transaction", PARAMETERS, explorer!(|settings| transaction(settings, false))),
    /// The same, but new leaders ignore the reports of the acceptors. The nodes decide differently.
    Exploration::new("ignore-accepted", PARAMETERS, explorer!(|settings| transaction(settings, true)))
        .violates("AC1"),
];

const PARAMETERS: &[Parameter] = parameters![
    /// Nodes. All are acceptors, if their number is odd.
    integer("nodes", 3, 1..=5),
    /// Participants.
    integer("participants", 1, 1..=3),
    /// Crashes, each with a restart.
    integer("crashes", 0, 0..=2),
    /// Timers that fire: ballots of new leaders.
    integer("timeouts", 1, 0..=3),
];

/// A world with one transaction.
fn transaction(settings: &Settings, ignore_accepted: bool) -> SmallWorld<Node> {
    let nodes = settings.integer("nodes");
    let participants = settings.integer("participants").min(nodes);
    let mut config = Config::new((1..=(nodes - 1) / 2 * 2 + 1).map(NodeId));
    config.flaws.ignore_accepted = ignore_accepted;
    world(config.into(), nodes + 1 - participants..=nodes).budgets(restarts(settings))
}

//! One transaction of any protocol, for the model checker.

use std::ops::RangeInclusive;

use synod_machine::NodeId;
use synod_protocols::commit::invariants::agreement;
use synod_protocols::commit::{Command, Outcome};
use synod_sim::explore::{Budgets, Explorable, SmallWorld};

use super::bank::Node;
use super::measure::work;
use crate::entry::*;
use crate::mechanism::shorthand::small;

pub(super) const COORDINATOR: NodeId = NodeId(1);

pub(super) const fn participants(default: u64) -> Parameter {
    Parameter::integer("participants", default, 1..=3, "Participants other than the coordinator.")
}

/// The timeouts of the settings, and no fault.
pub(super) fn timeouts(settings: &Settings) -> Budgets {
    Budgets { timeouts: small(settings, "timeouts"), ..Budgets::NONE }
}

/// The timeouts and the crashes of the settings, each crash with a restart.
pub(super) fn restarts(settings: &Settings) -> Budgets {
    let crashes = small(settings, "crashes");
    Budgets { crashes, restarts: crashes, ..timeouts(settings) }
}

/// A world in which n1 coordinates one transaction. The last participant is the last node.
pub(super) fn world<N: Node + Explorable>(
    config: N::Config,
    participants: RangeInclusive<u64>,
) -> SmallWorld<N> {
    SmallWorld::described(*participants.end() as usize, config)
        .command(COORDINATOR, Command::Commit { number: 1, work: work(participants) })
        // Every message that leads to a commit waits for the writes before it. So a crash between a
        // step and its sync adds no behaviour.
        .synchronous_disk()
        .always("AC1", |view| {
            agreement(view.machines().map(|(_, node)| node)).map_err(|broken| broken.sentence)
        })
        .sometimes("committed", |view| view.machines().any(|(_, node)| knows(node, Outcome::Commit)))
}

/// Whether the node knows that the transaction has this outcome.
pub(super) fn knows(node: &impl Node, outcome: Outcome) -> bool {
    node.decided().any(|(_, known)| known == outcome)
}

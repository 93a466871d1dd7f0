//! Measures the cost of a decision in the simulator.

use std::time::Duration;

use synod_protocols::consensus::paxos::Announce;
use synod_sim::Plan;

use super::group::Group;
use super::{ANNOUNCE, separate};
use crate::entry::*;
use crate::mechanism::shorthand::{constant_delay, exact, row, simulate_clean};

const SIMPLE: &str = "Lamport 2001, sections 2.2 and 2.3";

/// The delay of a message, compared with which disks and clients are fast.
const DELAY: Duration = secs(1);

pub(super) const COST: Experiment = Experiment {
    name: "paxos-cost",
    sentence: "The messages, message delays and forced writes of one decision. The only proposer is not an acceptor.",
    parameters: parameters![
        /// Acceptors (n), on other nodes than the proposer.
        integer("acceptors", 3, 1..=63),
        /// Learners, on further nodes.
        integer("learners", 0, 0..=63),
        ANNOUNCE,
    ],
    runs: 1,
    rows: &[row(
        &[("acceptors", "*"), ("announce", "*")],
        &[
            exact("messages", SIMPLE, |settings| 4.0 * settings.integer("acceptors") as f64),
            Expected::is("delays until the proposer knows", 4.0, Tolerance::Relative(0.01), SIMPLE),
            exact("forced writes", "Lamport 2001, section 2.5", |settings| {
                1.0 + 2.0 * settings.integer("acceptors") as f64
            }),
        ],
    )],
    run: measure_cost,
};

fn measure_cost(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let last_acceptor = 1 + trial.settings.integer("acceptors");
    let nodes = last_acceptor + trial.settings.integer("learners");
    let mut config = separate(1, last_acceptor, nodes);
    if trial.settings.word("announce") == "acceptors" {
        config.announce = Announce::ByAcceptors;
    }
    // No message is lost, so no retry is needed.
    config.retry = DELAY * 100;
    let plan = Plan { safety: DELAY * 10, ..constant_delay(trial.seed_of(0), nodes, DELAY) };
    let run = simulate_clean(plan, Group::once(config))?;
    let count = |name: &str| run.exercised.count(name) as f64;
    let delays = |name: &str| count(name) / DELAY.as_micros() as f64;
    Ok(vec![
        Measured::exact("messages", count("message.delivered")),
        Measured::exact("delays until the proposer knows", delays("paxos.decided after us")),
        Measured::exact("delays until all know", delays("paxos.learned after us")),
        Measured::exact("forced writes", count("paxos.forced writes")),
    ])
}

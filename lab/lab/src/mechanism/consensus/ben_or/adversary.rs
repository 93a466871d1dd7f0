//! The adversary of Aguilera and Toueg, which keeps three processes with a common coin undecided.
//!
//! It only orders messages: no process crashes, every message arrives, and no coin is foreseen. In
//! each round it lets one process flip, and so learns the coin. Meanwhile it has held another
//! process back in the round before. There, one message makes that process take the old coin, and
//! another one the opposite value. So the adversary can give it the opposite of the new coin, and
//! the values differ again. With local coins, the process that was held back flips anew, so the
//! adversary soon loses.

use synod_machine::NodeId;
use synod_protocols::consensus::ben_or::{Process, Step};
use synod_protocols::consensus::binary::Bit;
use synod_sim::manual::Cluster;

use super::measure::{decide, split};
use crate::entry::*;
use crate::mechanism::shorthand::row;

const UNDECIDED: &str = "undecided at the limit";

pub(super) const ADVERSARY: Experiment = Experiment {
    name: "ben-or-adversary",
    sentence: "Three processes against a scheduler that reacts to each coin once a process has flipped it. It \
               foresees no coin, every message arrives, and no process crashes. With a common coin, half of the \
               runs never decide; with local coins, all do.",
    parameters: parameters![
        /// Whether all processes see the same coin, or each flips its own.
        word("coin", &["common", "local"]),
        /// The rounds after which a run is cut off.
        integer("rounds", 100, 1..=1_000_000),
    ],
    runs: 1_000,
    rows: &[
        row(
            &[("rounds", "*")],
            &[Expected::is(
                UNDECIDED,
                0.5,
                Tolerance::Absolute(0.06),
                "Aguilera and Toueg 2012: the adversary needs luck only with the first coin",
            )],
        ),
        row(
            &[("coin", "local")],
            &[Expected::is(UNDECIDED, 0.0, Tolerance::Exact, "Aguilera and Toueg 2012: with probability 1")],
        ),
    ],
    run: measure,
};

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let limit = trial.settings.integer("rounds");
    let runs = trial.collect(|run, stream| {
        let mut cluster = split(3, trial.settings, trial.seed_of(run));
        (!hold_up(&mut cluster, limit)).then(|| decide(&mut cluster, stream))
    });
    let mut rounds = Sample::default();
    runs.iter().for_each(|run| rounds.add_run(run.unwrap_or(limit) as f64, run.is_some()));
    let undecided = runs.iter().filter(|run| run.is_none()).count();
    Ok(vec![Measured::share(UNDECIDED, undecided as u64, runs.len() as u64), rounds.mean_as("rounds")])
}

/// Plays the adversary until it loses control. Returns whether all processes are undecided after
/// `limit` rounds.
fn hold_up(cluster: &mut Cluster<Process>, limit: u64) -> bool {
    // At the start of a round, `first` and `second` have different values.
    let [first, mut second, mut late] = [1, 2, 3].map(NodeId);
    let mut old_coin = None;
    for round in 1..=limit {
        let began_with = value(cluster, first);
        deliver(cluster, (first, second), round, Step::Report);
        deliver(cluster, (second, first), round, Step::Report);
        // Neither has seen a majority, so `first` flips.
        deliver(cluster, (second, first), round, Step::Proposal);
        let coin = value(cluster, first);
        if round > 1 {
            // In the round before, `first` proposed no value, and `second` the opposite of its
            // coin.
            let from = if old_coin == coin { second } else { first };
            deliver(cluster, (from, late), round - 1, Step::Proposal);
        }
        if value(cluster, late) == coin {
            return false;
        }
        // `late` sees a majority for its value. Its own proposal is too little to decide.
        let ally = if began_with == coin { second } else { first };
        deliver(cluster, (ally, late), round, Step::Report);
        deliver(cluster, (first, late), round, Step::Proposal);
        // The messages of earlier rounds arrive too, and change nothing.
        while let Some(index) = cluster.network.iter().position(|sent| sent.message.round < round) {
            cluster.deliver(index);
        }
        (second, late, old_coin) = (late, second, coin);
    }
    cluster.machines().all(|(_, process)| process.decided_in().is_none() && process.round() >= limit)
}

fn value(cluster: &Cluster<Process>, node: NodeId) -> Option<Bit> {
    cluster.machine(node)?.value()
}

fn deliver(cluster: &mut Cluster<Process>, link: (NodeId, NodeId), round: u64, step: Step) {
    let mut in_flight = cluster.network.iter();
    let index = in_flight.position(|sent| {
        (sent.from, sent.to) == link && (sent.message.round, sent.message.step) == (round, step)
    });
    cluster.deliver(index.expect("its sender has reached that step, and only the adversary delivers"));
}

//! Measures the number of rounds that a decision takes.

use synod_machine::Describe;
use synod_protocols::consensus::ben_or::{Process, cost};
use synod_protocols::consensus::binary::{BinaryProcess as _, Bit, Command};
use synod_sim::Stream;
use synod_sim::manual::Cluster;

use crate::entry::*;
use crate::mechanism::shorthand::{mean, row};

const fn rounds(mean: f64) -> Expected {
    Expected::is("rounds", mean, Tolerance::Relative(0.05), "Ben-Or 1983, computed for this scheduler")
}

const RABIN: &str = "Rabin 1983: a constant, if the scheduler does not see the coin";
const BOUNDED: Expected =
    Expected::is("rounds", cost::COMMON_COIN_ROUNDS_MAX as f64, Tolerance::AtMost, RABIN);

pub(super) const ROUNDS: Experiment = Experiment {
    name: "ben-or-rounds",
    sentence: "The rounds until all processes have decided, from split inputs. Any minority may crash, but none \
               does. The scheduler is fair and has no time: the messages in flight arrive in random order, before \
               all later ones.",
    parameters: &[Parameter::integer("nodes", 3, 1..=31, "Processes (N)."), super::COIN],
    runs: 3_000,
    rows: &[
        row(&[], &[rounds(2.69)]),
        row(&[("nodes", "5")], &[rounds(3.86)]),
        row(&[("nodes", "7")], &[rounds(5.30)]),
        row(&[("nodes", "*"), ("coin", "common")], &[BOUNDED]),
    ],
    run: |trial| {
        let runs = trial.collect(|run, stream| {
            let mut cluster = split(trial.settings.integer("nodes"), trial.settings, trial.seed_of(run));
            (decide(&mut cluster, stream), cluster.sent)
        });
        Ok(vec![mean("rounds", &runs, |run| run.0 as f64), mean("messages", &runs, |run| run.1 as f64)])
    },
};

/// Processes that have begun with 1 and 0 in turn.
pub(super) fn split(nodes: u64, settings: &Settings, seed: u64) -> Cluster<Process> {
    let config = super::config(nodes, seed, settings);
    let mut cluster = Cluster::new().seeded(seed);
    for node in &config.processes {
        cluster.start(*node, Process::boot(&config, *node));
        cluster.command(*node, Command::Propose(Bit::of(node.0)));
    }
    cluster
}

/// Delivers messages fairly until all processes have decided. Returns the round of the last one.
pub(super) fn decide(cluster: &mut Cluster<Process>, stream: &mut Stream) -> u64 {
    while cluster.machines().any(|(_, process)| process.decision().is_none()) {
        let mut in_flight = std::mem::take(&mut cluster.network);
        stream.shuffle(&mut in_flight);
        for message in in_flight {
            cluster.receive(message);
        }
    }
    let rounds = cluster.machines().filter_map(|(_, process)| process.decided_in()).max();
    rounds.unwrap_or(0)
}

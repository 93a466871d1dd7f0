//! CAP with a partition: the answers on each side, and the differences that remain afterwards.

use std::time::Duration;

use synod_machine::{Mono, NodeId, RequestId};
use synod_protocols::replication::shared_memory::{Command, Key, Replica, Reply, Value, invariants};
use synod_sim::Delay;
use synod_sim::manual::Cluster;

use crate::entry::*;

/// The sequencer and another node on one side, a third node on the other.
const SEQUENCER: NodeId = NodeId(1);
const BESIDE: NodeId = NodeId(2);
const APART: NodeId = NodeId(3);

const GILBERT: &str = "Gilbert and Lynch 2002, theorem 1";
const ATTIYA: &str = "Attiya and Welch 1994: fast reads, slow writes";
const AHAMAD: &str = "Ahamad et al. 1995: concurrent writes are in no order";
const JOHNSON: &str = "Johnson and Thomas 1975: the last writer wins";

const fn share(figure: &'static str, value: f64, source: &'static str) -> Expected {
    Expected::is(figure, value, Tolerance::Exact, source)
}

const fn every_key(figure: &'static str, source: &'static str) -> Expected {
    Expected::of(figure, |settings| settings.integer("keys") as f64, Tolerance::Exact, source)
}

/// The sequencer's side is always answered.
const WITH: Expected = share("answered with sequencer [%]", 100.0, GILBERT);

pub(super) const PARTITION: Experiment = Experiment {
    name: "cap-partition",
    sentence: "Two nodes with the sequencer on one side of a partition and one on the other. On both sides clients write every key and read it; then the \
               partition ends. Only machines and messages run, without the simulator.",
    parameters: parameters![
        /// The consistency level of the store.
        word("level", &["linearizable", "sequential", "causal", "eventual"]),
        /// Keys, each of which both sides write once.
        integer("keys", 10, 1..=1_000),
    ],
    runs: 10,
    rows: &[
        Row {
            settings: &[("level", "linearizable"), ("keys", "*")],
            expected: &[
                WITH,
                share("answered without it [%]", 0.0, GILBERT),
                share("stale reads [%]", 0.0, GILBERT),
                share("lost writes", 0.0, GILBERT),
                share("keys that differ for good", 0.0, GILBERT),
            ],
        },
        Row {
            settings: &[("level", "sequential"), ("keys", "*")],
            expected: &[
                WITH,
                share("answered without it [%]", 50.0, ATTIYA),
                share("stale reads [%]", 50.0, ATTIYA),
                share("lost writes", 0.0, ATTIYA),
                share("keys that differ for good", 0.0, ATTIYA),
            ],
        },
        Row {
            settings: &[("level", "causal"), ("keys", "*")],
            expected: &[
                WITH,
                share("answered without it [%]", 100.0, GILBERT),
                share("stale reads [%]", 50.0, GILBERT),
                every_key("conflicting writes", AHAMAD),
                share("lost writes", 0.0, AHAMAD),
                every_key("keys that differ for good", AHAMAD),
            ],
        },
        Row {
            settings: &[("level", "eventual"), ("keys", "*")],
            expected: &[
                WITH,
                share("answered without it [%]", 100.0, GILBERT),
                share("stale reads [%]", 50.0, GILBERT),
                every_key("conflicting writes", JOHNSON),
                every_key("lost writes", JOHNSON),
                share("keys that differ for good", 0.0, JOHNSON),
            ],
        },
    ],
    run: measure,
};

/// The counts of one run.
#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    /// Operations and answers on the sequencer's side, then on the other.
    asked: [u64; 2],
    answered: [u64; 2],
    reads: u64,
    stale: u64,
    /// Pairs of writes of a key that were both acknowledged, one on each side.
    conflicts: u64,
    /// Writes of such pairs that no node has in the end.
    lost: u64,
    /// Writes that were refused, and took effect after the partition.
    late: u64,
    /// Keys of which copies differ in the end.
    differ: u64,
    repaired: Option<Duration>,
}

type Count = fn(&Outcome) -> u64;

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let outcomes = trial.collect(|run, _| play(trial.settings, trial.seed_of(run)));
    let sum = |of: Count| outcomes.iter().map(of).sum::<u64>() as f64;
    let percent = |part: Count, all: Count| 100.0 * sum(part) / sum(all).max(1.0);
    let mean = |of: Count| sum(of) / outcomes.len().max(1) as f64;
    let mut figures = vec![
        Measured::exact("answered with sequencer [%]", percent(|run| run.answered[0], |run| run.asked[0])),
        Measured::exact("answered without it [%]", percent(|run| run.answered[1], |run| run.asked[1])),
        Measured::exact("stale reads [%]", percent(|run| run.stale, |run| run.reads)),
        Measured::exact("conflicting writes", mean(|run| run.conflicts)),
        Measured::exact("lost writes", mean(|run| run.lost)),
        Measured::exact("refused, but took effect", mean(|run| run.late)),
        Measured::exact("keys that differ for good", mean(|run| run.differ)),
    ];
    let repaired = outcomes.iter().filter_map(|run| run.repaired);
    let repaired: Sample = repaired.map(|time| time.as_secs_f64() * 1e3).collect();
    if !repaired.is_empty() {
        figures.push(repaired.mean_as("copies equal after [ms]"));
    }
    Ok(figures)
}

fn play(settings: &Settings, seed: u64) -> Outcome {
    let (nodes, config) = settings.config::<Replica>(3);
    let mut cluster = Cluster::new().seeded(seed);
    cluster.delay = Delay::Constant(ms(1));
    nodes.iter().for_each(|node| cluster.start(*node, Replica::new(*node, nodes.clone(), config.clone())));
    cluster.isolate(APART);
    let keys: Vec<Key> = (0..settings.integer("keys")).map(Key).collect();
    let operations: Vec<Operations> = keys.iter().map(|key| Operations::of(*key, &mut cluster)).collect();
    // By then every request that waits for the sequencer is refused.
    cluster.run(config.patience * 2, |_| ());
    let mut outcome = Outcome::default();
    operations.iter().for_each(|key| key.count(&cluster, &mut outcome));
    cluster.cut.clear();
    let (healed, mut repaired): (Mono, Option<Mono>) = (cluster.now, None);
    cluster.run(config.exchange_every * 100, |cluster| {
        let is_equal = invariants::converged(cluster.machines().map(|(_, replica)| replica)).is_ok();
        repaired = if is_equal { repaired.or(Some(cluster.now)) } else { None };
    });
    outcome.repaired = repaired.map(|at| at - healed);
    operations.iter().for_each(|key| key.compare(&cluster, &mut outcome));
    outcome
}

/// The operations on one key during the partition.
struct Operations {
    key: Key,
    /// With the sequencer, then without it.
    writes: [RequestId; 2],
    reads: [RequestId; 2],
}

impl Operations {
    /// Both sides write, one after the other, and then both read.
    fn of(key: Key, cluster: &mut Cluster<Replica>) -> Self {
        let mut ask = |node, command| {
            let id = cluster.command(node, command);
            cluster.run(ms(5), |_| ());
            id
        };
        let writes = [ask(SEQUENCER, Command::Write(key, 1)), ask(APART, Command::Write(key, 2))];
        let reads = [ask(BESIDE, Command::Read(key)), ask(APART, Command::Read(key))];
        Operations { key, writes, reads }
    }

    /// Counts the answers to clients.
    fn count(&self, cluster: &Cluster<Replica>, outcome: &mut Outcome) {
        let is_answered = |id: RequestId| cluster.reply(id).is_some_and(|reply| *reply != Reply::Unavailable);
        let written = self.writes.map(is_answered);
        // The value of the last write that was acknowledged when the reads began.
        let latest: Value = if written[1] { 2 } else { 1 };
        for (side, (is_written, read)) in written.into_iter().zip(self.reads).enumerate() {
            outcome.asked[side] += 2;
            outcome.answered[side] += u64::from(is_written) + u64::from(is_answered(read));
            if let Some(Reply::Value(value)) = cluster.reply(read) {
                outcome.reads += 1;
                outcome.stale += u64::from(*value != latest);
            }
        }
        outcome.conflicts += u64::from(written == [true; 2]);
    }

    /// Counts lost and late writes, and copies that differ.
    fn compare(&self, cluster: &Cluster<Replica>, outcome: &mut Outcome) {
        let copies: Vec<Value> = cluster.machines().map(|(_, replica)| replica.value(self.key)).collect();
        let was_refused = cluster.reply(self.writes[1]) == Some(&Reply::Unavailable);
        outcome.late += u64::from(was_refused && copies.contains(&2));
        outcome.differ += u64::from(copies.iter().any(|value| *value != copies[0]));
        if !was_refused {
            outcome.lost += [1, 2].iter().filter(|value| !copies.contains(value)).count() as u64;
        }
    }
}

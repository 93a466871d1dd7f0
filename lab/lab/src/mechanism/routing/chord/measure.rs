//! Measures the path length of lookups, also after many nodes failed at once, and how evenly keys
//! are distributed.

use std::collections::BTreeMap;

use synod_protocols::routing::chord::cost;

use super::tables::{Tables, Walked};
use crate::entry::*;
use crate::mechanism::shorthand::*;

const PAPER: &str = "Stoica et al. 2003, section 6.3 and figure 10";

pub(super) const LOOKUP: Experiment = Experiment {
    name: "chord-lookup",
    sentence: "Path lengths on an ideal ring, without the first node and the owner. Uses the mechanism's own lookup over tables in memory instead of the simulator: 2^20 nodes take seconds.",
    parameters: parameters![
        /// Nodes (N).
        integer("nodes", 1_024, 2..=1 << 22),
        /// Successors that a node knows beside its fingers (r).
        integer("successors", 1, 1..=64),
        /// Lookups in a run; each run has a ring of its own.
        integer("lookups", 2_000, 1..=100_000_000),
    ],
    runs: 20,
    rows: &[
        Row {
            settings: &[("lookups", "*")],
            expected: &[Expected::is("mean path", 4.87, Tolerance::Absolute(0.15), PAPER), NONE_FAILS],
        },
        Row {
            settings: &[("nodes", "*"), ("lookups", "*")],
            expected: &[
                Expected::of(
                    "mean path",
                    |settings| cost::mean_path((settings.integer("nodes") as f64).log2()),
                    Tolerance::Absolute(0.25),
                    "log2(N) / 2: Stoica et al. 2003, section 6.3",
                ),
                NONE_FAILS,
            ],
        },
    ],
    run: |trial| look_up(trial, None),
};

const NONE_FAILS: Expected =
    Expected::is("failed lookups", 0.0, Tolerance::Exact, "Stoica et al. 2003, theorem 2");

const TABLE: &str = "Stoica et al. 2003, table II";

/// A row of the paper's table: the share of failed nodes, the mean path length and the timeouts.
macro_rules! row {
    ($failed:literal, $path:literal, $timeouts:literal) => {
        Row {
            settings: &[("failed", $failed), ("lookups", "*")],
            expected: &[
                Expected::is("mean path", $path, Tolerance::Relative(0.05), TABLE),
                Expected::is("timeouts a lookup", $timeouts, Tolerance::Relative(0.25), TABLE),
                Expected::is("failed lookups", 0.0, Tolerance::Exact, TABLE),
            ],
        }
    };
}

pub(super) const FAILURES: Experiment = Experiment {
    name: "chord-failures",
    sentence: "Path lengths and timeouts after a share of the nodes failed at once and before any stabilization. Uses the mechanism's own lookup over \
               tables in memory.",
    parameters: parameters![
        /// Nodes (N).
        integer("nodes", 1_000, 2..=1 << 22),
        /// Successors that a node knows (r).
        integer("successors", 20, 1..=64),
        /// The share of the nodes that failed (p).
        number("failed", 0.1, 0.0..=0.9),
        /// Lookups in a run; each run has a ring of its own.
        integer("lookups", 2_000, 1..=100_000_000),
    ],
    runs: 20,
    rows: &[row!("0", 3.84, 0.0), row!("0.1", 4.03, 0.60), row!("0.2", 4.22, 1.17), row!("0.3", 4.44, 2.02)],
    run: |trial| look_up(trial, Some(trial.settings.number("failed"))),
};

/// Makes lookups in a ring, after a share of its nodes has `failed`.
fn look_up(trial: &Trial<'_>, failed: Option<f64>) -> Result<Vec<Measured>, String> {
    let [nodes, successors, lookups] =
        ["nodes", "successors", "lookups"].map(|name| trial.settings.integer(name));
    let runs = trial.collect(|_, draw| {
        let mut tables = Tables::draw(nodes, successors, draw);
        failed.into_iter().for_each(|share| tables.fail(share, draw));
        let mut paths = Paths::default();
        (0..lookups).for_each(|_| paths.add(tables.lookup(draw)));
        paths
    });
    // The confidence intervals come from the differences between rings.
    Ok(vec![
        mean("mean path", &runs, |run| run.hops as f64 / lookups as f64),
        Measured::exact("p1 path", quantile(&runs, 0.01)),
        Measured::exact("p99 path", quantile(&runs, 0.99)),
        mean("timeouts a lookup", &runs, |run| run.timeouts as f64 / lookups as f64),
        Measured::exact("failed lookups", runs.iter().map(|run| run.wrong).sum::<u64>() as f64),
    ])
}

/// The lookups of a run. Only counts are kept, so that any number of lookups takes little memory.
#[derive(Clone, Debug, Default)]
struct Paths {
    /// The number of paths of each length.
    by_hops: BTreeMap<u32, u64>,
    hops: u64,
    timeouts: u64,
    wrong: u64,
}

impl Paths {
    fn add(&mut self, walked: Walked) {
        *self.by_hops.entry(walked.hops).or_default() += 1;
        self.hops += u64::from(walked.hops);
        self.timeouts += u64::from(walked.timeouts);
        self.wrong += u64::from(!walked.right);
    }
}

/// A quantile of the path length in all runs.
fn quantile(runs: &[Paths], share: f64) -> f64 {
    let up_to =
        |hops| runs.iter().flat_map(|run| run.by_hops.range(..=hops)).map(|(_, count)| count).sum::<u64>();
    let enough = (up_to(u32::MAX) as f64 * share).ceil() as u64;
    f64::from((0..).find(|hops| up_to(*hops) >= enough).unwrap_or(0))
}

pub(super) const KEYS: Experiment = Experiment {
    name: "chord-keys",
    sentence: "How many keys a node has, as a multiple of the mean, with any number of virtual nodes.",
    parameters: parameters![
        /// Nodes (N).
        integer("nodes", 10_000, 2..=1 << 20),
        /// Keys (K).
        integer("keys", 500_000, 1..=1_000_000_000),
        /// Positions of a node on the ring (r), each with an identifier of its own.
        integer("virtual-nodes", 1, 1..=1_000),
    ],
    runs: 10,
    rows: &[
        Row {
            settings: &[],
            expected: &[
                Expected::is("p99 over mean", 4.6, Tolerance::Relative(0.03), KEYS_OF_NODES),
                Expected::is("p1 over mean", 0.0, Tolerance::Exact, KEYS_OF_NODES),
            ],
        },
        Row {
            settings: &[("keys", "1000000")],
            expected: &[
                Expected::is("p99 over mean", 4.8, Tolerance::Relative(0.05), VIRTUAL_NODES),
                Expected::is("p1 over mean", 0.0, Tolerance::Absolute(0.05), VIRTUAL_NODES),
            ],
        },
        Row {
            settings: &[("keys", "1000000"), ("virtual-nodes", "20")],
            expected: &[
                Expected::is("p99 over mean", 1.6, Tolerance::Absolute(0.1), VIRTUAL_NODES),
                Expected::is("p1 over mean", 0.5, Tolerance::Absolute(0.1), VIRTUAL_NODES),
            ],
        },
    ],
    run: keys,
};

const KEYS_OF_NODES: &str = "Stoica et al. 2003, section 6.2 and figure 8";
const VIRTUAL_NODES: &str = "Stoica et al. 2001, section 6.2 and figure 9";

fn keys(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (nodes, keys) = (settings.integer("nodes"), settings.integer("keys"));
    let positions = nodes * settings.integer("virtual-nodes");
    let runs = trial.collect(|_, draw| {
        let tables = Tables::draw(positions, 1, draw);
        // The node of each position. The positions are in order, so the nodes must not be.
        let mut node_at: Vec<usize> = (0..tables.nodes().len()).map(|index| index % nodes as usize).collect();
        draw.shuffle(&mut node_at);
        let mut counts = vec![0_u64; nodes as usize];
        for _ in 0..keys {
            counts[node_at[tables.owner(draw.bits())]] += 1;
        }
        let fair = keys as f64 / nodes as f64;
        let mut sample: Sample = counts.into_iter().map(|count| count as f64 / fair).collect();
        (sample.quantile(0.99), sample.quantile(0.01))
    });
    Ok(vec![mean("p99 over mean", &runs, |run| run.0), mean("p1 over mean", &runs, |run| run.1)])
}

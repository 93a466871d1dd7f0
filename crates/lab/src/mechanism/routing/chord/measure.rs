//! Measures the path length of lookups, and how evenly keys are distributed, for any number of
//! nodes.

use synod_protocols::routing::chord::cost;

use super::tables::{Tables, Walked};
use crate::entry::*;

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
    run: lookup,
};

const NONE_FAILS: Expected =
    Expected::is("failed lookups", 0.0, Tolerance::Exact, "Stoica et al. 2003, theorem 2");

fn lookup(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (nodes, successors, lookups) =
        (settings.integer("nodes"), settings.integer("successors"), settings.integer("lookups"));
    let runs = trial.collect(|_, draw| {
        let tables = Tables::draw(nodes, successors, draw);
        Paths::of(lookups, || tables.lookup(draw))
    });
    Ok(figures(runs))
}

/// The number of paths of each length, so that any number of lookups takes little memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Paths {
    by_hops: Vec<u64>,
    lookups: u64,
    timeouts: u64,
    wrong: u64,
}

impl Paths {
    pub(super) fn of(lookups: u64, mut lookup: impl FnMut() -> Walked) -> Self {
        let mut paths = Paths::default();
        for _ in 0..lookups {
            paths.add(lookup());
        }
        paths
    }

    fn add(&mut self, walked: Walked) {
        let hops = walked.hops as usize;
        if self.by_hops.len() <= hops {
            self.by_hops.resize(hops + 1, 0);
        }
        self.by_hops[hops] += 1;
        self.lookups += 1;
        self.timeouts += u64::from(walked.timeouts);
        self.wrong += u64::from(!walked.right);
    }

    fn mean(&self) -> f64 {
        let hops: u64 = self.by_hops.iter().enumerate().map(|(hops, count)| hops as u64 * count).sum();
        hops as f64 / self.lookups.max(1) as f64
    }

    fn merge(&mut self, other: &Paths) {
        self.by_hops.resize(self.by_hops.len().max(other.by_hops.len()), 0);
        self.by_hops.iter_mut().zip(&other.by_hops).for_each(|(sum, count)| *sum += count);
        self.lookups += other.lookups;
        self.timeouts += other.timeouts;
        self.wrong += other.wrong;
    }

    /// The quantile of the path length.
    fn quantile(&self, share: f64) -> f64 {
        let enough = (self.lookups as f64 * share).ceil().max(1.0) as u64;
        let mut sum = 0;
        let length = self.by_hops.iter().position(|count| {
            sum += count;
            sum >= enough
        });
        length.unwrap_or(0) as f64
    }
}

/// The figures of all runs. The confidence intervals come from the differences between rings.
pub(super) fn figures(runs: Vec<Paths>) -> Vec<Measured> {
    let mean: Sample = runs.iter().map(Paths::mean).collect();
    let timeouts: Sample = runs.iter().map(|run| run.timeouts as f64 / run.lookups.max(1) as f64).collect();
    let mut all = Paths::default();
    runs.iter().for_each(|run| all.merge(run));
    vec![
        mean.mean_as("mean path"),
        Measured::exact("p1 path", all.quantile(0.01)),
        Measured::exact("p99 path", all.quantile(0.99)),
        timeouts.mean_as("timeouts a lookup"),
        Measured::exact("failed lookups", all.wrong as f64),
    ]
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
    let places = nodes * settings.integer("virtual-nodes");
    let runs = trial.collect(|_, draw| {
        let tables = Tables::draw(places, 1, draw);
        // The node of each place. The places are in order, so the nodes must not be.
        let mut node_at: Vec<usize> = (0..tables.nodes().len()).map(|place| place % nodes as usize).collect();
        draw.shuffle(&mut node_at);
        let mut counts = vec![0_u64; nodes as usize];
        for _ in 0..keys {
            counts[node_at[tables.owner(draw.bits())]] += 1;
        }
        let mean = keys as f64 / nodes as f64;
        let mut sample: Sample = counts.into_iter().map(|count| count as f64 / mean).collect();
        (sample.quantile(0.99), sample.quantile(0.01))
    });
    let p99: Sample = runs.iter().map(|(p99, _)| *p99).collect();
    let p1: Sample = runs.iter().map(|(_, p1)| *p1).collect();
    Ok(vec![p99.mean_as("p99 over mean"), p1.mean_as("p1 over mean")])
}

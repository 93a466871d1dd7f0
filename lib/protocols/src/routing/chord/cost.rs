//! Formulas for the cost of Chord. "Paper" is Stoica et al. 2003.

/// The mean path length on a ring of `2^log2_nodes` nodes with fingers. On average half the bits of
/// a distance are one, and each takes a step (paper, sections 4.3 and 6.3). The first node and the
/// owner do not count.
pub fn mean_path(log2_nodes: f64) -> f64 {
    log2_nodes / 2.0
}

/// Messages of an iterative lookup with `hops` nodes on the path.
pub fn iterative_messages(hops: u64) -> u64 {
    2 * hops
}

/// Messages of a recursive lookup: each hop is acknowledged, and the result is sent back directly,
/// unless the first node finds it itself.
pub fn recursive_messages(hops: u64) -> u64 {
    2 * hops + u64::from(hops > 0)
}

/// Messages of a round of stabilization without changes: a question to the successor, its answer,
/// and a notification.
pub const STABILIZE_MESSAGES: u64 = 3;

/// The average number of keys that move to a node that joins `nodes` others.
pub fn keys_moved(keys: f64, nodes: u64) -> f64 {
    keys / (nodes + 1) as f64
}

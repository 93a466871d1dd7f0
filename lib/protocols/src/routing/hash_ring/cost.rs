//! Formulas for the cost of a hash ring and the evenness of its shares.

/// The square of the relative standard deviation of a node's share, with `nodes` nodes of `points`
/// points each. The points are uniform, so a share follows a beta distribution with the parameters
/// `v` and `v (n - 1)`, for `v` points and `n` nodes. Its variance over the square of its mean is
/// `(n - 1) / (v n + 1)`.
pub fn relative_deviation_squared(nodes: u64, points: u64) -> f64 {
    (nodes.saturating_sub(1)) as f64 / (nodes * points + 1) as f64
}

/// The share of keys that move when a node joins `nodes` others of the same weight.
pub fn joining_moves(nodes: u64) -> f64 {
    1.0 / (nodes + 1) as f64
}

/// Comparisons to find an owner: the depth of a binary search over all points.
pub fn comparisons(nodes: u64, points: u64) -> u32 {
    u64::BITS - (nodes * points).leading_zeros()
}

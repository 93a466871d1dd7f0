//! Formulas for the cost of quorum replication and the guarantees of partial quorums. `copies` is
//! N, `read` is R, and `write` is W.

/// Messages of a register's read if the copies agree. The coordinator's own copy counts like the
/// others.
pub fn read_messages(copies: u64) -> u64 {
    2 * copies
}

/// Messages of a register's write, or of a read that writes back: two phases.
pub fn write_messages(copies: u64) -> u64 {
    4 * copies
}

/// Messages of a write with vectors, through one of the key's own nodes.
pub fn put_messages(copies: u64) -> u64 {
    2 * (copies - 1)
}

/// Whether quorums of these sizes always intersect.
pub fn meet(copies: u64, read: u64, write: u64) -> bool {
    read + write > copies
}

/// The probability that a read reaches one of the last `k` writes, if each write reached exactly
/// `write` random copies: PBS k-staleness (Bailis, Venkataraman, Franklin, Hellerstein and Stoica,
/// "Probabilistically Bounded Staleness", VLDB 2012, section 3.1, equation 2).
pub fn within_versions(copies: u64, read: u64, write: u64, k: u32) -> f64 {
    // The probability that the read's copies, drawn one by one, all lack one given write.
    let missed: f64 = (0..read)
        .map(|taken| copies.saturating_sub(write + taken) as f64 / (copies - taken) as f64)
        .product();
    let all_missed: f64 = (0..k).map(|_| missed).product();
    1.0 - all_missed
}

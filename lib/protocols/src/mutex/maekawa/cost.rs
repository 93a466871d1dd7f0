//! The costs of an entry, as formulas. `set` is K, the size of a request set including the process
//! itself.

use core::time::Duration;

/// Messages per entry without contention: REQUEST, GRANT and RELEASE for each other member of the
/// set (Maekawa 1985, section 5).
pub const fn messages_uncontended(set: u64) -> u64 {
    3 * (set - 1)
}

/// Messages per entry if all processes always want to enter: each request also gets one FAILED.
pub const fn messages_saturated(set: u64) -> u64 {
    4 * (set - 1)
}

/// The published upper bound: REQUEST, INQUIRE, YIELD, GRANT and RELEASE for each other member
/// (Maekawa 1985, section 5).
pub const fn messages_published_most(set: u64) -> u64 {
    5 * (set - 1)
}

/// The actual upper bound: a process that yielded gets a second GRANT.
pub const fn messages_most(set: u64) -> u64 {
    6 * (set - 1)
}

/// Time from one process leaving to the next one entering: a RELEASE to the common arbiter and a
/// GRANT from it.
pub fn synchronization_delay(message: Duration) -> Duration {
    2 * message
}

/// Entries per second if all processes always want to enter, and each stays inside for `stay`.
pub fn entries_per_second(synchronization_delay: Duration, stay: Duration) -> f64 {
    1.0 / (synchronization_delay + stay).as_secs_f64()
}

/// The smallest K for N processes if all sets have the same size and any two share exactly one
/// process. Then N = K(K-1) + 1, so K is about √N.
pub fn least_set(processes: u64) -> u64 {
    (1..).find(|set| set * (set - 1) + 1 >= processes).unwrap_or(processes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_set_is_that_of_the_planes() {
        for (processes, set) in [(1, 1), (3, 2), (7, 3), (13, 4), (21, 5), (31, 6)] {
            assert_eq!(least_set(processes), set);
        }
    }
}

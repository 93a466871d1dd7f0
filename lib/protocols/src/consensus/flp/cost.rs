//! The cost of a decision if all processes are alive.

/// Messages of `processes` processes: each sends two to all others.
pub const fn messages(processes: u64) -> u64 {
    2 * processes * processes.saturating_sub(1)
}

/// Message delays until all have decided, if all messages take the same time.
pub const DELAYS: u64 = 2;

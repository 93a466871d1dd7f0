//! The cost of an operation at each level, and the papers' lower bounds.

use core::time::Duration;

use super::Level;

/// Message delays until a read is answered, at most, at a node other than the sequencer.
pub const fn read_delays(level: Level, fast_writes: bool) -> u32 {
    match level {
        Level::Linearizable => 2,
        Level::Sequential if fast_writes => 2,
        Level::Sequential | Level::Causal | Level::Eventual => 0,
    }
}

/// Message delays until a write is answered, at a node other than the sequencer.
pub const fn write_delays(level: Level, fast_writes: bool) -> u32 {
    match level {
        Level::Linearizable => 2,
        Level::Sequential if !fast_writes => 2,
        Level::Sequential | Level::Causal | Level::Eventual => 0,
    }
}

/// Messages of a read, at a node other than the sequencer.
pub const fn read_messages(level: Level) -> u64 {
    match level {
        Level::Linearizable => 2,
        Level::Sequential | Level::Causal | Level::Eventual => 0,
    }
}

/// Messages of a write with `nodes` nodes, at a node other than the sequencer.
pub const fn write_messages(level: Level, nodes: u64) -> u64 {
    match level {
        Level::Linearizable | Level::Sequential => nodes,
        Level::Causal | Level::Eventual => nodes.saturating_sub(1),
    }
}

/// Sequential consistency: the longest read and the longest write take at least this time together,
/// if a message takes `delay` (Lipton and Sandberg, "PRAM: A Scalable Shared Memory", 1988).
pub const fn sequential_bound(delay: Duration) -> Duration {
    delay
}

/// Linearizability: the longest read takes at least this time, if the delays of messages differ by
/// up to `uncertainty` and clocks are not synchronized better (Attiya and Welch 1994).
pub fn linearizable_read_bound(uncertainty: Duration) -> Duration {
    uncertainty / 4
}

/// Linearizability: the longest write takes at least this time, under the conditions of
/// [`linearizable_read_bound`].
pub fn linearizable_write_bound(uncertainty: Duration) -> Duration {
    uncertainty / 2
}

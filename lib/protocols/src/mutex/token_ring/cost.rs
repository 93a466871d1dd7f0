//! The costs of an entry, if `asking` neighbours of a ring of `processes` always want to enter, and
//! the others never do.

use core::time::Duration;

/// Messages per entry: a round has one message for each process, and one entry for each that asks.
/// So it is 1 if all ask and N if one does, and without bound if none does.
pub fn messages_per_entry(processes: u64, asking: u64) -> f64 {
    processes as f64 / asking as f64
}

/// Messages for a new token if no process has crashed: an inquiry to and a consent from each of the
/// others.
pub const fn messages_per_regeneration(processes: u64) -> u64 {
    2 * processes.saturating_sub(1)
}

/// The shortest time from one process leaving to the next one entering: the way to the neighbour,
/// or the whole round if only one process asks.
pub fn shortest_synchronization_delay(processes: u64, asking: u64, message_delay: Duration) -> Duration {
    message_delay.saturating_mul(if asking > 1 { 1 } else { hops(processes) })
}

/// The longest such time: the way past all that do not ask. It is N - 1 messages if two neighbours
/// ask.
pub fn longest_synchronization_delay(processes: u64, asking: u64, message_delay: Duration) -> Duration {
    message_delay.saturating_mul(hops(processes.saturating_sub(asking) + 1))
}

fn hops(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

//! Mutual exclusion: at most one process is in the critical section, and every request is granted
//! in the end.
//!
//! Each process is a machine with a client, which sends a command to enter and one to leave. All
//! algorithms here have the same [`Command`] and [`Reply`], so one workload can drive them all.

use serde::{Deserialize, Serialize};

pub mod central;
mod describe;
pub mod lamport;
pub mod maekawa;
pub mod ricart_agrawala;
pub mod token_ring;

pub use describe::{is_inside, waits};

/// A request of a client to its process.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Enter the critical section.
    Enter,
    /// The client has left the critical section. This command gets no reply, unless it is refused.
    Leave,
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The client is now in the critical section.
    Entered,
    /// The command has no effect: the client already waits, is already inside, or was not inside.
    Refused,
}

/// The state of a process in one word, for the entry `part` of `inspect`.
fn part(is_inside: bool, waits: bool) -> &'static str {
    match (is_inside, waits) {
        (true, _) => "inside",
        (false, true) => "waits",
        (false, false) => "idle",
    }
}

/// Names the first four items of a queue by their places, which are the columns of a picture.
fn places<T>(queue: impl Iterator<Item = T>) -> impl Iterator<Item = (&'static str, T)> {
    ["first", "second", "third", "fourth"].into_iter().zip(queue)
}

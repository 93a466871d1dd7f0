//! Lamport's logical clock: numbers that never contradict causality.
//!
//! # The problem
//!
//! Processes without a common clock should agree on an order of their events, in which no effect
//! comes before its cause.
//!
//! # The rules
//!
//! Lamport 1978 ("Time, clocks, and the ordering of events in a distributed system"), rules IR1 and
//! IR2.
//!
//! - Each event increments the clock of its process: [`LamportClock::tick`]. A send is an event,
//!   and the message carries the clock.
//! - A receive first raises the clock to that of the message, then increments it:
//!   [`LamportClock::receive`].
//! - The process id breaks ties, so [`Timestamp`] is a total order (the paper's `⇒`).
//!
//! # What is guaranteed
//!
//! The clock condition: if `e` happened before `f`, then `C(e) < C(f)`. The converse does not hold:
//! a lower number may only mean that a process had fewer events. For the converse use a [vector
//! clock](super::vector).
//!
//! # What is assumed
//!
//! Messages may be lost, repeated and reordered. A process that restarts must continue its clock or
//! use a new id. [`LamportClock::at`] continues from a bound that was durable before the clock
//! passed it.
//!
//! # What it costs
//!
//! One number per message; no further messages or writes.
//!
//! # What is left out
//!
//! The second half of the paper, clocks that stay close to physical time: see the [hybrid
//! clock](super::hybrid). Mutual exclusion with these timestamps is in [`crate::mutex::lamport`].
//!
//! ```
//! use synod_protocols::clocks::LamportClock;
//!
//! let (mut p1, mut p2) = (LamportClock::default(), LamportClock::default());
//! let sent = p1.tick();
//! p2.tick();
//! p2.tick();
//! assert_eq!(p2.receive(sent), 3, "max(2, 1) + 1");
//! assert_eq!(p1.receive(p2.tick()), 5, "max(1, 4) + 1");
//! ```

use serde::{Deserialize, Serialize};
use synod_machine::{NodeId, Wall};

use super::stamped::LogicalClock;
use crate::credible::credible_max;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("lamport.rs");

/// The clock of one process: the number of its last event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LamportClock(u64);

impl LamportClock {
    /// A clock whose next event gets a higher number than `last`.
    pub const fn at(last: u64) -> Self {
        LamportClock(last)
    }

    /// The number of the last event; zero before the first.
    pub const fn now(self) -> u64 {
        self.0
    }

    /// Records a local event or a send, and returns its number.
    pub fn tick(&mut self) -> u64 {
        self.0 = self.0.checked_add(1).expect("2^64 events take longer than any process lives");
        self.0
    }

    /// Records the receive of a message with the number `sent`, and returns its number. A number
    /// above [`credible_max`] is ignored, since after the highest possible one no process could
    /// continue.
    pub fn receive(&mut self, sent: u64) -> u64 {
        if sent <= credible_max(self.0) {
            self.0 = self.0.max(sent);
        }
        self.tick()
    }
}

/// The position of an event in the total order: by clock, then by process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp {
    /// Higher than the clock of every event that happened before this one. Others may tie with it.
    pub clock: u64,
    /// The process.
    pub node: NodeId,
}

impl LogicalClock for LamportClock {
    type Stamp = u64;
    type Reading = u64;

    fn local(&mut self, _: Wall) {
        self.tick();
    }

    fn send(&mut self, _: NodeId, _: Wall) -> u64 {
        self.tick()
    }

    fn receive(&mut self, _: NodeId, stamp: &u64, _: Wall) {
        LamportClock::receive(self, *stamp);
    }

    fn reading(&self) -> u64 {
        self.0
    }
}

//! The vector clock: timestamps that represent exactly what happened before what.
//!
//! # The problem
//!
//! Lamport's clock orders all events, even unrelated ones. To see that two events are *concurrent*,
//! so that no chain of messages leads from one to the other, a single number is not enough.
//!
//! # The rules
//!
//! Fidge 1988 ("Timestamps in message-passing systems that preserve the partial ordering"), Mattern
//! 1989 ("Virtual time and global states of distributed systems").
//!
//! - Each process counts its events in its own component: [`VectorClock::tick`]. A send is an
//!   event, and the message carries the vector.
//! - A receive takes the maximum of each component, then counts itself: [`VectorClock::receive`].
//! - `e` happened before `f` iff `V(e) < V(f)`: no component is higher and at least one is lower.
//!   If neither is less, the events are concurrent. If their processes are known, comparing one
//!   component is enough: [`precedes`].
//!
//! The vector is the same [`VersionVector`] that replicas use, but counts events.
//!
//! # What is guaranteed
//!
//! `e` happened before `f` if *and only if* `V(e) < V(f)`. No timestamp with less than one
//! component per process can do this (Charron-Bost 1991).
//!
//! # What is assumed
//!
//! Messages may be lost, repeated and reordered. A process that restarts must continue its vector
//! or use a new id.
//!
//! # What it costs
//!
//! N numbers per message for N processes. The [differential form](super::differential) sends fewer
//! over FIFO channels. No further messages or writes.
//!
//! # What is left out
//!
//! Causal delivery, which holds a message back until those that it depends on have arrived. Removal
//! of the components of processes that left.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::VectorClock;
//!
//! let (mut p1, mut p2) = (VectorClock::new(NodeId(1)), VectorClock::new(NodeId(2)));
//! let sent = p1.tick();
//! let local = p2.tick();
//! assert!(sent.concurrent(&local));
//! let received = p2.receive(&sent);
//! assert!(sent < received && local < received);
//! ```

use synod_machine::{NodeId, Wall};

use super::stamped::LogicalClock;
use super::version_vector::VersionVector;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("vector.rs");

/// The clock of one process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VectorClock {
    me: NodeId,
    vector: VersionVector,
}

impl VectorClock {
    /// The clock of the process `me` before its first event.
    pub fn new(me: NodeId) -> Self {
        VectorClock { me, vector: VersionVector::new() }
    }

    /// The vector of the last event.
    pub fn now(&self) -> &VersionVector {
        &self.vector
    }

    /// Records a local event or a send, and returns its vector.
    pub fn tick(&mut self) -> VersionVector {
        self.vector.advance(self.me);
        self.vector.clone()
    }

    /// Records the receive of a message with the vector `sent`, and returns its vector.
    pub fn receive(&mut self, sent: &VersionVector) -> VersionVector {
        // No other process can know more events of this one than it does itself. So the own
        // component is ignored, as are impossibly high counters.
        let others = sent.credible_to(&self.vector).filter(|(node, _)| **node != self.me);
        let others: VersionVector = others.map(|(node, clock)| (*node, clock)).collect();
        self.vector.merge(&others);
        self.tick()
    }
}

/// Whether the event with the vector `of_e`, which took place at the process `e`, happened before
/// the event with the vector `of_f`. Comparing one component is enough: a process that knows of an
/// event also knows everything that the event's process knew.
pub fn precedes(e: NodeId, of_e: &VersionVector, of_f: &VersionVector) -> bool {
    of_e.get(&e) <= of_f.get(&e) && of_e != of_f
}

impl LogicalClock for VectorClock {
    type Stamp = VersionVector;
    type Reading = VersionVector;

    fn local(&mut self, _: Wall) {
        self.tick();
    }

    fn send(&mut self, _: NodeId, _: Wall) -> VersionVector {
        self.tick()
    }

    fn receive(&mut self, _: NodeId, stamp: &VersionVector, _: Wall) {
        VectorClock::receive(self, stamp);
    }

    fn reading(&self) -> VersionVector {
        self.vector.clone()
    }
}

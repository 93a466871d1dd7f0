//! The differential vector clock: a message carries only what changed since the last one to the
//! same receiver.
//!
//! # The problem
//!
//! A vector clock adds N numbers to every message, most of which are the same as in the message
//! before.
//!
//! # The rules
//!
//! Singhal and Kshemkalyani 1992 ("An efficient implementation of vector clocks", section 3).
//! Besides its vector, a process keeps two more:
//!
//! - *last sent*, `LS[j]`: its own clock when it last sent to `j`;
//! - *last update*, `LU[k]`: its own clock when component `k` last changed.
//!
//! A message to `j` carries the components with `LU[k] > LS[j]`: [`DifferentialClock::send_to`].
//! The receiver takes the maximum of each component in the message: [`DifferentialClock::receive`].
//! The other components have not changed, so it has them from earlier messages.
//!
//! # What is guaranteed
//!
//! After every receive the vector is the same as with full vectors. So the guarantees of [vector
//! clocks](super::vector) hold.
//!
//! # What is assumed
//!
//! Channels are FIFO and neither lose nor repeat messages, because a changed component is sent only
//! once.
//!
//! # What it costs
//!
//! The changed components with their process ids: at most N, and often few if processes communicate
//! with few others. Two more vectors per process.
//!
//! # What is left out
//!
//! Detection of a reconnect: after a broken channel the transport must call
//! [`DifferentialClock::forget_peer`], which sets `LS[j] = 0` so that the next message carries
//! everything. The direct-dependency technique (Fowler and Zwaenepoel 1990), which sends one number
//! and computes vectors offline.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::DifferentialClock;
//!
//! let (p1, p2, p3) = (NodeId(1), NodeId(2), NodeId(3));
//! let mut a = DifferentialClock::new(p1);
//! let mut c = DifferentialClock::new(p3);
//! a.receive(&c.send_to(p1));
//! assert_eq!(a.send_to(p2).len(), 2, "p2 needs the components of p1 and p3");
//! assert_eq!(a.send_to(p2).len(), 1, "that of p3 has not changed since");
//! ```

use alloc::collections::BTreeMap;

use synod_machine::{NodeId, Wall};

use super::stamped::LogicalClock;
use super::version_vector::VersionVector;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("differential.rs");

/// The clock of one process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DifferentialClock {
    me: NodeId,
    vector: VersionVector,
    /// `LS`: for each process, this one's own counter when it last sent to it.
    last_sent: BTreeMap<NodeId, u64>,
    /// `LU`: for each component, this process's own counter when the component last changed.
    last_update: BTreeMap<NodeId, u64>,
}

impl DifferentialClock {
    /// The clock of the process `me` before its first event.
    pub fn new(me: NodeId) -> Self {
        let last_sent = BTreeMap::new();
        let last_update = BTreeMap::new();
        DifferentialClock { me, vector: VersionVector::new(), last_sent, last_update }
    }

    /// The full vector of the last event.
    pub fn now(&self) -> &VersionVector {
        &self.vector
    }

    /// Records a local event.
    pub fn tick(&mut self) {
        let own = self.vector.advance(self.me).counter;
        self.last_update.insert(self.me, own);
    }

    /// Records the send of a message. Returns the components that have changed since the last
    /// message to this receiver.
    pub fn send_to(&mut self, to: NodeId) -> VersionVector {
        self.tick();
        let last_sent = self.last_sent.insert(to, self.vector.get(&self.me)).unwrap_or(0);
        let changed = |node: &NodeId| self.last_update.get(node).is_some_and(|at| *at > last_sent);
        self.vector.iter().filter(|(node, _)| changed(node)).map(|(node, clock)| (*node, clock)).collect()
    }

    /// Records the receive of a message that carried the components `changed`.
    pub fn receive(&mut self, changed: &VersionVector) {
        self.tick();
        let own = self.vector.get(&self.me);
        // The components that rise. Impossibly high counters are ignored, and so is this process's
        // own, of which no other can know more.
        let news: VersionVector = changed
            .credible_to(&self.vector)
            .filter(|(node, clock)| **node != self.me && *clock > self.vector.get(node))
            .map(|(node, clock)| (*node, clock))
            .collect();
        for (node, clock) in news.iter() {
            self.vector.raise(*node, clock);
            self.last_update.insert(*node, own);
        }
    }

    /// Notes that the channel to `peer` was broken, so that the next message carries everything.
    pub fn forget_peer(&mut self, peer: NodeId) {
        self.last_sent.remove(&peer);
    }
}

impl LogicalClock for DifferentialClock {
    type Stamp = VersionVector;
    type Reading = VersionVector;
    const NEEDS_CHANNELS: bool = true;

    fn local(&mut self, _: Wall) {
        self.tick();
    }

    fn send(&mut self, to: NodeId, _: Wall) -> VersionVector {
        self.send_to(to)
    }

    fn receive(&mut self, _: NodeId, stamp: &VersionVector, _: Wall) {
        DifferentialClock::receive(self, stamp);
    }

    fn reading(&self) -> VersionVector {
        self.vector.clone()
    }
}

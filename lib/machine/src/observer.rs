//! Logical clocks of a run's records. They are added from outside, so that machines need not carry
//! clocks only for diagrams.
//!
//! A record is one event. Lamport clocks (Lamport 1978, section "Logical clocks"): a node's clock
//! increases by one at every event, after a receive has raised it to the sender's clock if that is
//! higher. Vector clocks (Mattern 1989, Fidge 1988) do the same for each component, so that one
//! event happened before another if and only if its vector is smaller.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::{NodeId, SendId};

/// The stamps of one record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// The Lamport clock.
    pub lamport: u64,
    /// The vector clock, with one component for each node in the observer's order.
    pub vector: Vec<u64>,
}

impl Stamp {
    /// Whether this event happened before the other: its vector is smaller in some component and
    /// larger in none.
    pub fn happened_before(&self, other: &Stamp) -> bool {
        self.vector.len() == other.vector.len()
            && self.vector != other.vector
            && self.vector.iter().zip(&other.vector).all(|(mine, theirs)| mine <= theirs)
    }

    /// Whether neither event happened before the other.
    pub fn concurrent(&self, other: &Stamp) -> bool {
        self != other && !self.happened_before(other) && !other.happened_before(self)
    }
}

/// Computes the stamps of a run's records, which it must get in order.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    nodes: BTreeMap<NodeId, usize>,
    clocks: Vec<Stamp>,
    in_flight: BTreeMap<SendId, Stamp>,
}

impl Observer {
    /// An observer of these nodes, whose order is that of the vectors' components.
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let nodes: BTreeMap<NodeId, usize> =
            nodes.into_iter().enumerate().map(|(i, node)| (node, i)).collect();
        let clocks = vec![Stamp { lamport: 0, vector: vec![0; nodes.len()] }; nodes.len()];
        Observer { nodes, clocks, in_flight: BTreeMap::new() }
    }

    /// The stamp of an event at `node` that received the message `cause` and sent the messages
    /// `sends`.
    ///
    /// # Panics
    /// When `node` is not one of the observer's.
    pub fn stamp(
        &mut self,
        node: NodeId,
        cause: Option<SendId>,
        sends: impl IntoIterator<Item = SendId>,
    ) -> Stamp {
        let place = *self.nodes.get(&node).expect("the observer knows every node");
        let clock = &mut self.clocks[place];
        if let Some(sent) = cause.and_then(|id| self.in_flight.get(&id)) {
            clock.lamport = clock.lamport.max(sent.lamport);
            for (mine, theirs) in clock.vector.iter_mut().zip(&sent.vector) {
                *mine = (*mine).max(*theirs);
            }
        }
        clock.lamport += 1;
        clock.vector[place] += 1;
        let stamp = clock.clone();
        self.in_flight.extend(sends.into_iter().map(|id| (id, stamp.clone())));
        stamp
    }

    /// Drops a message that cannot be received any more.
    pub fn settled(&mut self, id: SendId) {
        self.in_flight.remove(&id);
    }
}

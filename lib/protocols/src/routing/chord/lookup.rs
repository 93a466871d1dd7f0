//! Finding the owner of a key, step by step.
//!
//! A lookup is a value at the node that makes it ([`Search`]). Each node on the path contributes
//! its [`Advice`], which [`advise`] computes from any routing table ([`Routes`]). This module sends
//! no messages. A machine asks nodes over the network, and an experiment with a million nodes asks
//! tables in memory, but both take the same steps.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Identifier, Peer, Ring};

/// The highest number of nodes in an advice besides the successors. If all of them are dead, the
/// search goes back a step.
pub const ALTERNATIVES_MAX: usize = 16;
/// The highest number of steps in a search. On an intact ring it needs at most one per bit, and
/// some for dead nodes.
pub const STEPS_MAX: u32 = 1_024;

/// A node's routing table.
pub trait Routes {
    /// The node itself.
    fn me(&self) -> Peer;
    /// Its successors, nearest first.
    fn successors(&self) -> Vec<Peer>;
    /// Up to `count` known nodes between this one and `key`, nearest to the key first (the paper's
    /// `closest_preceding_node`, figure 5).
    fn preceding(&self, key: Identifier, count: usize) -> Vec<Peer>;
}

/// A node's knowledge of the path to a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Advice {
    /// The node that gives the advice.
    pub from: Peer,
    /// Its successors. One of them is the owner, if the key is in their range.
    pub successors: Vec<Peer>,
    /// Known nodes that are nearer to the key, nearest first.
    pub preceding: Vec<Peer>,
}

/// Computes the advice of a node.
pub fn advise(routes: &impl Routes, key: Identifier) -> Advice {
    Advice {
        from: routes.me(),
        successors: routes.successors(),
        preceding: routes.preceding(key, ALTERNATIVES_MAX),
    }
}

/// The next step of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Ask this node for its advice. Then call [`Search::advised`] or [`Search::failed`].
    Ask(Peer),
    /// The owner of the key, according to its predecessor. If the owner is dead, call
    /// [`Search::failed`] and continue.
    Found {
        /// The owner of the key.
        owner: Peer,
        /// The last node before the key.
        predecessor: Peer,
    },
    /// No node is left to ask.
    Lost,
}

/// An iterative lookup in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Search {
    ring: Ring,
    key: Identifier,
    /// The advice of the nodes on the path, the nearest to the key last.
    way: Vec<Advice>,
    /// The nodes that did not answer.
    dead: BTreeSet<NodeId>,
    /// Nodes whose advice contained only dead nodes. They are not asked again, but may own the key.
    exhausted: BTreeSet<NodeId>,
    /// The number of nodes that were asked, whether or not they answered.
    steps: u32,
    /// The number of nodes that answered.
    hops: u32,
}

impl Search {
    /// A search for `key` that begins with the advice of this node itself.
    pub fn new(ring: Ring, key: Identifier, own: Advice) -> Self {
        Search {
            ring,
            key,
            way: Vec::from([own]),
            dead: BTreeSet::new(),
            exhausted: BTreeSet::new(),
            steps: 0,
            hops: 0,
        }
    }

    /// A search that begins by asking `contact`, for a node `me` that has no routing table yet.
    pub fn through(ring: Ring, key: Identifier, me: Peer, contact: Peer) -> Self {
        let own = Advice { from: me, successors: Vec::new(), preceding: Vec::from([contact]) };
        Search::new(ring, key, own)
    }

    /// The position on the ring whose owner is sought.
    pub fn key(&self) -> Identifier {
        self.key
    }

    /// The number of nodes that gave advice, except the first one: the papers' *path length*.
    pub fn hops(&self) -> u32 {
        self.hops
    }

    /// The number of nodes that did not answer.
    pub fn timeouts(&self) -> u32 {
        self.dead.len() as u32
    }

    /// The advice of the last node before the key, after [`Next::Found`].
    pub fn last(&self) -> &Advice {
        self.way.last().expect("the asking node's own advice is never dropped unless the search is lost")
    }

    /// Returns the next step.
    pub fn step(&mut self) -> Next {
        loop {
            let Some(advice) = self.way.last() else { return Next::Lost };
            if self.steps > STEPS_MAX {
                return Next::Lost;
            }

            // The first live successor owns the key if the key lies between the adviser and it.
            let alive = |peer: &&Peer| !self.dead.contains(&peer.node);
            if let Some(owner) = advice.successors.iter().find(alive)
                && self.ring.up_to(advice.from.id, self.key, owner.id)
            {
                return Next::Found { owner: *owner, predecessor: advice.from };
            }

            let to_ask = |peer: &&Peer| alive(peer) && !self.exhausted.contains(&peer.node);
            if let Some(nearer) = advice.preceding.iter().find(to_ask) {
                return Next::Ask(*nearer);
            }

            // All nodes in this advice are dead. Go back to the previous advice, which may name
            // others.
            let from = advice.from;
            if self.way.len() == 1 {
                return Next::Lost;
            }
            self.way.pop();
            self.exhausted.insert(from.node);
        }
    }

    /// Adds the advice of a node. Nodes that are not nearer to the key are ignored, so each step
    /// comes nearer.
    pub fn advised(&mut self, mut advice: Advice) {
        let ring = self.ring;
        let key = self.key;
        let from = advice.from.id;
        advice.preceding.truncate(ALTERNATIVES_MAX);
        advice.preceding.retain(|peer| ring.between(from, peer.id, key));
        self.way.push(advice);
        self.steps += 1;
        self.hops += 1;
    }

    /// Records that a node did not answer.
    pub fn failed(&mut self, node: NodeId) {
        self.dead.insert(node);
        self.steps += 1;
    }
}

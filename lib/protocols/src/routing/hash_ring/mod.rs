//! The hash ring: the node of a key can be computed, and few keys move when nodes join or leave.
//!
//! # The problem
//!
//! Keys should be spread over nodes so that everyone who knows the nodes can find a key without
//! asking. `hash(key) mod n` does this, but moves nearly all keys when the number of nodes changes.
//! Consistent hashing (Karger, Lehman, Leighton, Panigrahy, Levine and Lewin, "Consistent Hashing
//! and Random Trees", STOC 1997) moves only the necessary ones.
//!
//! # The rules
//!
//! - **Points** (Karger et al., section 4): every node has points on a ring of 2^64 positions, and
//!   every key has one position. A key belongs to the node with the first point at or after its
//!   position: [`HashRing::owner`].
//! - **Virtual nodes** (Stoica et al., "Chord", ToN 2003, section 6.2; DeCandia et al., "Dynamo",
//!   SOSP 2007, section 4.2): a node has [`points_per_weight`](Config::points_per_weight) points
//!   for each unit of its weight. Many points make the shares even, and weights adapt them to
//!   different machines.
//! - **Replicas** (Dynamo, section 4.3) are on the next *other* nodes along the ring, in different
//!   zones as long as there are any: [`HashRing::replicas`], in `placement.rs`.
//! - **Movement**: a change of the nodes moves ranges of positions from old to new owners:
//!   [`HashRing::moves_to`], in `movement.rs`.
//! - **Bounded loads** (Mirrokni, Thorup and Zadimoghaddam, "Consistent Hashing with Bounded
//!   Loads", SODA 2018): no node has more than `1 + epsilon` times its fair share of the keys. If
//!   the node of a key is full, the key goes to the next one that is not: [`BoundedLoads`], in
//!   `bounded_loads.rs`.
//!
//! `invariants.rs` has the properties below as functions, `cost.rs` the formulas.
//!
//! # What is guaranteed
//!
//! - The same nodes, weights and seed always give the same ring, in whatever order the nodes were
//!   added.
//! - When a node joins, keys move only to it. When a node leaves, only its keys move. A higher
//!   weight acts like a join, and a lower one like a departure.
//! - Replicas are on distinct nodes and in as many distinct zones as possible.
//! - With bounded loads a node of weight `w` has at most `ceil((1 + epsilon) m w / W)` of `m` keys,
//!   where `W` is the total weight. A key that is not at its first choice has passed only full
//!   nodes.
//!
//! # What is assumed
//!
//! Everyone who computes owners knows the same nodes: the ring is a plain value, without any
//! agreement. No adversary who knows the hash chooses the keys.
//!
//! # What it costs
//!
//! No messages. Memory: one entry per point. With `n` nodes of `v` points each, finding an owner is
//! a binary search with `log2(n v)` comparisons. When a node of average weight joins, `K / (n + 1)`
//! of `K` keys move. With `v` points per node, a node's share deviates from the fair one by a
//! relative standard deviation of `1 / sqrt(v)`: 100 % for one point, 10 % for a hundred. With
//! bounded loads, adding or removing a key moves `O(1 / epsilon^2)` others on average, for any
//! number of keys.
//!
//! # Where this differs from the papers
//!
//! Mirrokni et al. have two capacities, and give the larger one only to some nodes, so that the sum
//! is `ceil((1 + epsilon) m)`. Here every node has the larger one. The bound for each node is the
//! same, and capacities grow together.
//!
//! # What is left out
//!
//! Methods without memory (rendezvous hashing, jump hash), placements that are searched instead of
//! computed, and racks within zones.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::routing::hash_ring::{Config, HashRing, Member};
//!
//! let mut ring = HashRing::new(Config::default());
//! for (node, zone) in [(1, 1), (2, 1), (3, 2), (4, 2)] {
//!     ring.insert(NodeId(node), Member { weight: 1, zone });
//! }
//! let replicas = ring.replicas(ring.position(b"user/42"), 2);
//! assert_eq!(replicas.len(), 2);
//! assert_ne!(ring.member(replicas[0]).unwrap().zone, ring.member(replicas[1]).unwrap().zone);
//!
//! // A fifth node: all keys that move, move to it.
//! let mut larger = ring.clone();
//! larger.insert(NodeId(5), Member { weight: 2, zone: 3 });
//! assert!(ring.moves_to(&larger).iter().all(|moved| moved.to == Some(NodeId(5))));
//! ```

mod bounded_loads;
pub mod cost;
pub mod invariants;
mod movement;
mod placement;

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use crate::position;

pub use bounded_loads::{BoundedLoads, Relocation, Slack};
pub use movement::Move;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The highest number of points of a node, so that a mistyped weight does not fill the memory.
pub const POINTS_OF_NODE_MAX: u64 = 1 << 20;

/// Options of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Virtual nodes for each unit of weight.
    pub points_per_weight: u32,
    /// Rings with different seeds are independent of each other.
    pub seed: u64,
}

impl Default for Config {
    /// A hundred points per unit of weight, which keep shares within about 10 % of the fair ones.
    fn default() -> Self {
        Config { points_per_weight: 100, seed: 0 }
    }
}

/// A node of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    /// Its share relative to others. A node of weight 0 owns nothing.
    pub weight: u32,
    /// Its failure domain: nodes of a zone may fail together.
    pub zone: u64,
}

/// Nodes on a ring of 2^64 positions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HashRing {
    config: Config,
    members: BTreeMap<NodeId, Member>,
    /// The position and the node of each point. If two points have the same position, with a
    /// probability of 2^-64 per pair, the node with the lower id owns it, in whatever order they
    /// joined.
    points: BTreeSet<(u64, NodeId)>,
}

impl HashRing {
    /// A ring without nodes.
    ///
    /// # Panics
    /// If `points_per_weight` is zero.
    pub fn new(config: Config) -> Self {
        assert!(config.points_per_weight > 0, "expected at least one point for a unit of weight, found 0");
        HashRing { config, members: BTreeMap::new(), points: BTreeSet::new() }
    }

    /// Options of the ring.
    pub fn config(&self) -> Config {
        self.config
    }

    /// The position of a key.
    pub fn position(&self, key: &[u8]) -> u64 {
        position::of_bytes(key, self.config.seed)
    }

    /// Adds a node or changes its weight and zone. Returns the old ones.
    ///
    /// # Panics
    /// If the node would have more than [`POINTS_OF_NODE_MAX`] points.
    pub fn insert(&mut self, node: NodeId, member: Member) -> Option<Member> {
        let before = self.members.insert(node, member);
        let old = self.points_of(before.map_or(0, |before| before.weight));
        let new = self.points_of(member.weight);
        assert!(
            new <= POINTS_OF_NODE_MAX,
            "expected at most {POINTS_OF_NODE_MAX} points of {node}, found {new}"
        );
        // The position of a point depends only on its index, so after a change of weight the common
        // points stay. At most one of the two loops runs.
        for index in old..new {
            self.points.insert((self.point(node, index), node));
        }
        for index in new..old {
            self.points.remove(&(self.point(node, index), node));
        }
        before
    }

    /// Removes a node, and returns its weight and zone.
    pub fn remove(&mut self, node: NodeId) -> Option<Member> {
        let member = self.members.remove(&node)?;
        for index in 0..self.points_of(member.weight) {
            self.points.remove(&(self.point(node, index), node));
        }
        Some(member)
    }

    /// The weight and zone of a node.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        self.members.get(&node).copied()
    }

    /// All nodes, by id.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Member)> + '_ {
        self.members.iter().map(|(node, member)| (*node, *member))
    }

    /// Number of points.
    pub fn points(&self) -> usize {
        self.points.len()
    }

    /// The node with the first point at or after `position`; `None` if there are no points.
    pub fn owner(&self, position: u64) -> Option<NodeId> {
        self.walk(position).next().map(|(_, node)| node)
    }

    /// All points from `position` on, once round the ring.
    pub fn walk(&self, position: u64) -> impl Iterator<Item = (u64, NodeId)> + '_ {
        let from = (position, NodeId(0));
        self.points.range(from..).chain(self.points.range(..from)).copied()
    }

    /// Each node's share of the ring, between 0 and 1. They add up to 1.
    pub fn shares(&self) -> BTreeMap<NodeId, f64> {
        let mut arcs: BTreeMap<NodeId, u128> = self.members.keys().map(|node| (*node, 0)).collect();
        for movement::Arc { after, upto, owner } in movement::arcs(self) {
            *arcs.entry(owner).or_default() += movement::length(after, upto);
        }
        arcs.into_iter().map(|(node, arc)| (node, arc as f64 / WHOLE as f64)).collect()
    }

    fn points_of(&self, weight: u32) -> u64 {
        u64::from(weight) * u64::from(self.config.points_per_weight)
    }

    fn point(&self, node: NodeId, index: u64) -> u64 {
        position::of_numbers(node.0, index, self.config.seed)
    }
}

/// The number of positions on the ring.
pub(super) const WHOLE: u128 = 1 << 64;

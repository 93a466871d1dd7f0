//! The partition of a key, and the nodes of a partition.

use synod_machine::NodeId;
use synod_protocols::position;
use synod_protocols::routing::hash_ring::{self, HashRing, Member};

use crate::roster::Roster;

/// Virtual nodes of each member.
const POINTS: u32 = 256;

/// The first 16 bits of a key's position on the ring. Partitions and leaves are prefixes of it.
pub fn slot(key: &[u8]) -> u16 {
    (position::of_bytes(key, 0) >> 48) as u16
}

/// For each partition, all active members in the order of the ring.
#[derive(Clone, Debug)]
pub struct Placement {
    bits: u32,
    owners: usize,
    preferences: Vec<Vec<NodeId>>,
}

impl Placement {
    pub fn new(roster: &Roster, bits: u32) -> Placement {
        let mut ring = HashRing::new(hash_ring::Config { points_per_weight: POINTS, seed: 0 });
        for node in roster.ring() {
            ring.insert(node, Member { weight: 1, zone: 0 });
        }
        let active = roster.ring().count();
        let preference = |partition: u64| ring.preference(partition << (64 - bits)).take(active).collect();
        let preferences = (0..1 << bits).map(preference).collect();
        Placement { bits, owners: active.min(roster.replicas.into()), preferences }
    }

    pub fn partition(&self, key: &[u8]) -> usize {
        usize::from(slot(key) >> (16 - self.bits))
    }

    pub fn majority(&self) -> usize {
        self.owners / 2 + 1
    }

    /// The owners, and then the fallbacks.
    pub fn preference(&self, partition: usize) -> &[NodeId] {
        &self.preferences[partition]
    }

    pub fn owners(&self, partition: usize) -> &[NodeId] {
        &self.preferences[partition][..self.owners]
    }

    pub fn fallbacks(&self, partition: usize) -> &[NodeId] {
        &self.preferences[partition][self.owners..]
    }

    pub fn owns(&self, node: NodeId, partition: usize) -> bool {
        self.owners(partition).contains(&node)
    }

    pub fn owned_by(&self, node: NodeId) -> impl Iterator<Item = usize> {
        (0..self.preferences.len()).filter(move |partition| self.owns(node, *partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (available store): When a fourth member joins, about a quarter of the copies move,
    // all of them to the new member.
    #[test]
    fn a_fourth_member_takes_a_quarter() {
        for first in (1..200).step_by(4) {
            let nodes = [0, 1, 2, 3].map(|offset| NodeId(first + offset));
            let four = Placement::new(&Roster::found(&nodes, 3), 8);
            let moved = four.owned_by(nodes[3]).count() as f64 / (3.0 * 256.0);
            assert!((0.20..0.30).contains(&moved), "expected a quarter, found {moved}");
        }
    }
}

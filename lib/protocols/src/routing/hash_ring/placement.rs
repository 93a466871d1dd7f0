//! The nodes of a key's replicas.

use alloc::vec::Vec;

use synod_machine::NodeId;

use super::HashRing;

impl HashRing {
    /// The nodes of `count` replicas for a position, the owner first. It walks along the ring and
    /// takes one node of each zone. If the zones are too few, it adds the nodes that it has
    /// skipped. The result is shorter if there are not enough nodes.
    pub fn replicas(&self, position: u64, count: usize) -> Vec<NodeId> {
        let mut chosen: Vec<NodeId> = Vec::with_capacity(count.min(self.members.len()));
        let mut zones: Vec<u64> = Vec::new();
        // The nodes that were skipped because their zone already has a replica.
        let mut passed: Vec<NodeId> = Vec::new();
        let owning = self.members.values().filter(|member| member.weight > 0).count();
        for (_, node) in self.walk(position) {
            let has_seen_all = chosen.len() + passed.len() == owning;
            if chosen.len() == count || has_seen_all {
                break;
            }
            if chosen.contains(&node) || passed.contains(&node) {
                continue;
            }
            let zone = self.members[&node].zone;
            if zones.contains(&zone) {
                passed.push(node);
            } else {
                zones.push(zone);
                chosen.push(node);
            }
        }

        let missing = count - chosen.len();
        chosen.extend(passed.into_iter().take(missing));
        chosen
    }

    /// All nodes with a weight above zero, each once, in the order in which a key at this position
    /// tries them.
    pub fn preference(&self, position: u64) -> impl Iterator<Item = NodeId> + '_ {
        let mut seen: Vec<NodeId> = Vec::new();
        self.walk(position).filter_map(move |(_, node)| {
            if seen.contains(&node) {
                return None;
            }
            seen.push(node);
            Some(node)
        })
    }
}

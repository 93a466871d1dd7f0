//! The changes of the map that follow from a change of the cluster's members.

use std::collections::BTreeMap;

use synod_machine::NodeId;
use synod_protocols::consensus::raft::Index;

use super::{Shard, ShardError, ShardMap};
use crate::MemberList;

impl ShardMap {
    /// Checks that no keys would be lost with a member.
    ///
    /// # Errors
    /// When no other replica of some shard is known to have all that has left the log.
    pub fn check_removal(&self, member: NodeId) -> Result<(), ShardError> {
        let needs = |shard: &Shard| {
            shard.replicas.contains(&member) && shard.complete.iter().all(|other| *other == member)
        };
        let needed = self.shards.iter().position(needs);
        needed.map_or(Ok(()), |rank| Err(ShardError::OnlyReplica { shard: rank as u16 + 1 }))
    }

    /// Takes former members out of the map, and names further members for the shards that have too
    /// few. `list` is that of the entry at `index`. Returns whether the map has changed.
    pub(crate) fn follow_members(&mut self, index: Index, list: &MemberList) -> bool {
        let (before, is_member) = (self.shards.clone(), |id: &NodeId| list.members.contains_key(id));
        let voting = list.members.iter().filter(|(_, member)| !member.is_learner);
        let mut loads: BTreeMap<NodeId, usize> = voting.map(|(id, _)| (*id, 0)).collect();
        for shard in &mut self.shards {
            shard.target.retain(is_member);
            shard.target.iter().for_each(|id| _ = loads.entry(*id).and_modify(|load| *load += 1));
            // A shard without replicas would look like one of a whole keyspace.
            if shard.replicas.iter().any(is_member) {
                shard.replicas.retain(is_member);
                shard.complete.retain(is_member);
            }
        }
        for shard in &mut self.shards {
            while shard.target.len() < self.copies as usize {
                let shares_zone = |id: &NodeId| {
                    let zone = self.zones.get(id).filter(|zone| !zone.is_empty());
                    zone.is_some() && shard.target.iter().any(|other| self.zones.get(other) == zone)
                };
                let others = loads.iter_mut().filter(|(id, _)| !shard.target.contains(id));
                let best = others.min_by_key(|(id, load)| (shares_zone(id), !shard.names(**id), **load));
                let Some((id, load)) = best else { break };
                shard.target.insert(*id);
                *load += 1;
            }
        }
        let has_changed = self.shards != before;
        if has_changed {
            (self.version, self.planned) = (index, index);
            self.zones.retain(|id, _| is_member(id));
        }
        has_changed
    }
}

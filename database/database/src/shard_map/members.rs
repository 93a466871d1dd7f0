//! The changes of the map that follow from a change of the cluster's members, or from their loss.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::Index;

use super::{Holders, Plan, ShardError, ShardMap};
use crate::{MemberList, MembershipAction};

impl ShardMap {
    /// Checks that no keys would be lost with a member.
    ///
    /// # Errors
    /// When no other replica of some shard is known to have all that has left the log.
    pub fn check_removal(&self, member: NodeId) -> Result<(), ShardError> {
        let needed = self.shards.iter().position(|shard| is_last(member, &shard.replicas, &shard.complete));
        match needed {
            Some(rank) => Err(ShardError::OnlyReplica { shard: rank as u16 + 1 }),
            None => Ok(()),
        }
    }

    /// Checks that no keys would be lost with a change of the members.
    pub(crate) fn check(&self, action: &MembershipAction) -> Result<(), ShardError> {
        if let MembershipAction::Remove(member) = action { self.check_removal(*member) } else { Ok(()) }
    }

    /// The holders of the shards, without repetitions.
    pub(crate) fn holders(&self) -> Vec<Holders> {
        let distinct =
            BTreeSet::from_iter(self.shards.iter().map(|shard| (&shard.replicas, &shard.complete)));
        distinct
            .into_iter()
            .map(|(replicas, complete)| Holders { replicas: replicas.clone(), complete: complete.clone() })
            .collect()
    }

    /// Takes former members out of the map, and names further members for the shards that have too
    /// few. `list` is that of the entry at `index`. Returns whether the map has changed.
    pub(crate) fn follow_members(&mut self, index: Index, list: &MemberList) -> bool {
        let before = self.shards.clone();
        let is_member = |id: &NodeId| list.members.contains_key(id);
        for shard in &mut self.shards {
            shard.target.retain(is_member);
            // A shard without replicas would look like one of a whole keyspace.
            if shard.replicas.iter().any(is_member) {
                shard.replicas.retain(is_member);
                shard.complete.retain(is_member);
            }
        }

        let serving = list.members.iter().filter(|(_, member)| !member.is_learner).map(|(id, _)| *id);
        self.fill_targets(0..self.shards.len(), serving);
        let former = self.shards.iter().flat_map(|shard| &shard.target).find(|id| !is_member(id));
        assert!(former.is_none(), "expected only members in the targets, found {former:?}");

        let has_changed = self.shards != before;
        if has_changed {
            self.version = index;
            self.planned = index;
            self.zones.retain(|id, _| is_member(id));
        }
        has_changed
    }

    /// The plan that replaces the absent replicas of each shard that has lost half of them or more,
    /// but not all. `present` are the members that can take a shard.
    pub(crate) fn repair(&self, present: &BTreeSet<NodeId>) -> Option<Plan> {
        let mut repaired = self.clone();
        let mut ranks = Vec::new();
        for (rank, shard) in repaired.shards.iter_mut().enumerate() {
            let left = shard.replicas.intersection(present).count();
            if (1..=shard.replicas.len() / 2).contains(&left) && !shard.target.is_subset(present) {
                shard.target.retain(|member| present.contains(member));
                ranks.push(rank);
            }
        }
        repaired.fill_targets(ranks, present.iter().copied());
        (repaired != *self).then(|| repaired.unchanged())
    }

    /// Adds `members` to the targets of some shards, up to the number of copies. It prefers further
    /// zones, then members that have the shard, and then those with the fewest shards.
    ///
    /// All versions must get the same result from the log, which has no sizes. So this is only a
    /// first choice: the planner redirects the copies that would leave a member without room.
    fn fill_targets(
        &mut self,
        ranks: impl IntoIterator<Item = usize>,
        members: impl Iterator<Item = NodeId>,
    ) {
        let load = |id| self.shards.iter().filter(|shard| shard.target.contains(&id)).count();
        let mut loads: BTreeMap<NodeId, usize> = members.map(|id| (id, load(id))).collect();
        for rank in ranks {
            let shard = &mut self.shards[rank];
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
    }
}

impl Holders {
    /// Whether [`ShardMap::check_removal`] keeps a member for a shard with these holders.
    pub fn depend_on(&self, member: NodeId) -> bool {
        is_last(member, &self.replicas, &self.complete)
    }
}

fn is_last(member: NodeId, replicas: &BTreeSet<NodeId>, complete: &BTreeSet<NodeId>) -> bool {
    replicas.contains(&member) && complete.iter().all(|other| *other == member)
}

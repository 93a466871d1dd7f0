//! The changes of the map that follow from a change of the cluster's members, or from their loss.
//!
//! Each shard has three sets of members. Its `replicas` hold it, and its `target` are those that
//! shall hold it, so a member that is only in the target has to copy it. The `complete` replicas
//! are known to have on disk all changes that are no longer in the log. The *rank* of a shard is
//! its place in the map, from 0. Messages for users count from 1.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::Index;

use super::{Holders, Plan, ShardError, ShardMap};
use crate::{MemberList, MembershipAction};

impl ShardMap {
    /// Checks that no keys would be lost with a member.
    ///
    /// # Errors
    /// When the member holds a shard of which no other replica is known to be complete, that is, to
    /// have on disk all changes that are no longer in the log.
    pub fn check_removal(&self, member: NodeId) -> Result<(), ShardError> {
        let needed =
            self.shards.iter().position(|shard| is_indispensable(member, &shard.replicas, &shard.complete));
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
            // If all replicas are gone, they stay listed. An empty list is how the map of an
            // undivided keyspace begins, in which every member holds the shard.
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
            let present_replicas = shard.replicas.intersection(present).count();
            let has_source = present_replicas > 0;
            let lacks_majority = present_replicas <= shard.replicas.len() / 2;
            let has_absent_target = !shard.target.is_subset(present);
            if has_source && lacks_majority && has_absent_target {
                shard.target.retain(|member| present.contains(member));
                ranks.push(rank);
            }
        }
        repaired.fill_targets(ranks, present.iter().copied());
        if repaired == *self {
            return None;
        }
        // A plan names the wanted layout, and `unchanged` gives the one that a map has already. So
        // the plan that would leave the repaired map as it is leads from this map to that one.
        Some(repaired.unchanged())
    }

    /// Adds `members` to the targets of some shards, up to the number of copies. It prefers further
    /// zones, then members that have the shard, and then those with the fewest shards.
    ///
    /// Members of all versions must compute the same result from the log, which does not have the
    /// sizes of shards. So this is only a first choice: the planner redirects the copies that would
    /// leave a member without room.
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
                // `false` is less than `true`, so each of the first two is a drawback.
                let best = others.min_by_key(|(id, load)| (shares_zone(id), !shard.names(**id), **load));
                let Some((id, load)) = best else { break };
                shard.target.insert(*id);
                *load += 1;
            }
        }
    }
}

impl Holders {
    /// Whether a shard with these holders makes [`ShardMap::check_removal`] refuse the member.
    pub fn depend_on(&self, member: NodeId) -> bool {
        is_indispensable(member, &self.replicas, &self.complete)
    }
}

/// Whether `member` is a replica, and no other replica is known to be complete.
fn is_indispensable(member: NodeId, replicas: &BTreeSet<NodeId>, complete: &BTreeSet<NodeId>) -> bool {
    replicas.contains(&member) && complete.iter().all(|other| *other == member)
}

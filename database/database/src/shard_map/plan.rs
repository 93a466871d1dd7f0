//! A plan of an operator or of the planner: splits, merges and moves in one change of the map.
//!
//! A plan sets each shard's *target*, the members that shall hold it. The *replicas* are those that
//! hold it already, and a replica is *complete* if it is known to have on disk all that has left
//! the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Span;
use synod_storage::mvcc::KEY_BYTES_MAX;

use super::{SHARDS_MAX, Shard, ShardError, ShardMap};
use crate::codec::record;

/// The shards as they shall be. [`ShardMap::unchanged`] gives a plan to begin with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Plan {
    /// [`ShardMap::planned`] of the map on which it rests.
    pub after: Index,
    /// See [`ShardMap::copies`].
    pub copies: u32,
    /// See [`ShardMap::zones`].
    pub zones: BTreeMap<NodeId, String>,
    /// The first key and the target of each shard. An empty target stands for all members.
    pub shards: Vec<(Bytes, BTreeSet<NodeId>)>,
}

record!(Plan { after, copies, zones, shards });

impl ShardMap {
    /// The plan that leaves this map as it is.
    pub fn unchanged(&self) -> Plan {
        let shards = self.shards.iter().map(|shard| (shard.start.clone(), shard.target.clone())).collect();
        Plan { after: self.planned, copies: self.copies, zones: self.zones.clone(), shards }
    }

    /// Applies the plan of the entry at `index`. It sets boundaries and targets. Each new shard
    /// inherits the replicas of the former shards that had its keys.
    pub(super) fn plan(
        &mut self,
        index: Index,
        plan: Plan,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), ShardError> {
        if plan.after != self.planned {
            return Err(ShardError::MapChanged);
        }
        plan.check(members)?;

        let leaves_out = |target: &BTreeSet<NodeId>| !target.is_empty() && target != members;
        let was_divided = self.is_divided();
        let is_divided = was_divided || plan.shards.iter().any(|(_, target)| leaves_out(target));

        let mut shards = Vec::with_capacity(plan.shards.len());
        for (rank, (start, target)) in plan.shards.iter().enumerate() {
            let end = plan.shards.get(rank + 1).map(|(next_start, _)| next_start.clone());
            let span = Span { start: start.clone(), end };
            let former = &self.shards[self.ranks(&span)];
            let complete = complete_in_all(former)?;
            let mut shard = Shard { start: span.start, complete, ..Shard::default() };
            // The shards of a whole keyspace name no members.
            if is_divided {
                // If this plan divides the keyspace, all members have held the shard so far.
                shard.replicas = if was_divided { former[0].replicas.clone() } else { members.clone() };
                shard.target = if target.is_empty() { members.clone() } else { target.clone() };
            }
            shards.push(shard);
        }

        if is_divided && !was_divided {
            self.divided = Some(index);
        }
        self.planned = index;
        self.copies = plan.copies.max(1);
        self.zones = plan.zones;
        self.shards = shards;
        Ok(())
    }
}

/// The replicas that are complete in all of the former shards from which a new one is made. Fails
/// if these `parts` cannot be merged.
fn complete_in_all(parts: &[Shard]) -> Result<BTreeSet<NodeId>, ShardError> {
    let mut complete = parts[0].complete.clone();
    complete.retain(|member| parts.iter().all(|part| part.complete.contains(member)));
    // A member that lacks a part of a merged shard stops applying all of it. So the parts must have
    // the same replicas. And if some part has complete replicas, one replica must be complete in
    // all parts.
    let have_same_replicas = parts.iter().all(|part| part.replicas == parts[0].replicas);
    let loses_all_complete = complete.is_empty() && parts.iter().any(|part| !part.complete.is_empty());
    if !have_same_replicas || loses_all_complete {
        return Err(ShardError::DifferentReplicas);
    }
    Ok(complete)
}

impl Plan {
    fn check(&self, members: &BTreeSet<NodeId>) -> Result<(), ShardError> {
        let starts = || self.shards.iter().map(|(start, _)| start);
        let is_valid = starts().next().is_some_and(Bytes::is_empty)
            && self.shards.len() <= SHARDS_MAX
            && starts().is_sorted_by(|start, next| start < next)
            && starts().all(|start| start.len() <= KEY_BYTES_MAX);
        if !is_valid {
            return Err(ShardError::BadBoundaries);
        }
        let mut named = self.shards.iter().flat_map(|(_, target)| target);
        match named.find(|member| !members.contains(member)) {
            Some(stranger) => Err(ShardError::UnknownMember(*stranger)),
            None => Ok(()),
        }
    }
}

//! [`Removals`]: checks that no member is removed while the other replicas of its shards are down.

use std::collections::BTreeMap;

use synod_database::MembershipAction;
use synod_database::change::Envelope;
use synod_database::node::Node;
use synod_database::raft::Entry;
use synod_database::shard_map::{Shard, ShardMap};
use synod_machine::{NodeId, RequestId};
use synod_sim::{InputKind, Step, Violation};

use crate::mechanism::database::oracle::Oracle;
use crate::mechanism::database::properties::LAST_REPLICA;

/// Knows which nodes have run since a request. The ids of requests serve as its clock.
#[derive(Default)]
pub struct Removals {
    /// The newest request that any node has received.
    newest: RequestId,
    /// That request as of each node's last step.
    ran_after: BTreeMap<NodeId, RequestId>,
    /// The map before the entries that are checked next.
    map: ShardMap,
}

impl Removals {
    /// Notes that a node runs.
    pub fn note(&mut self, step: &Step<'_, Node>) {
        if let InputKind::Command(id) = step.given {
            self.newest = self.newest.max(id);
        }
        self.ran_after.insert(step.node, self.newest);
    }

    /// Checks the removals among entries that the oracle has just applied.
    pub fn check(&mut self, entries: &[Entry], oracle: &Oracle) -> Result<(), Violation> {
        let Some(map) = oracle.shard_map().filter(|map| map.version != self.map.version) else {
            return Ok(());
        };
        let before = std::mem::replace(&mut self.map, map.clone());
        let removal = |envelope: Envelope| match envelope.change.membership()?.action {
            MembershipAction::Remove(member) if oracle.is_former(member) => {
                Some((member, RequestId(envelope.sequence)))
            }
            _ => None,
        };
        // A member's first request is the one that has removed it, or an earlier one.
        let removals = entries.iter().rev().filter_map(Envelope::of).filter_map(removal);
        for (member, request) in removals.collect::<BTreeMap<_, _>>() {
            let has_run = |id: &NodeId| *id != member && self.ran_after.get(id) >= Some(&request);
            let is_lost = |shard: &&Shard| {
                shard.replicas.contains(&member) && !shard.replicas.union(&shard.target).any(has_run)
            };
            if let Some(shard) = before.shards.iter().find(is_lost) {
                let sentence = format!(
                    "request {} has removed {member}, and no other of the replicas {:?} of the shard from {:?} has run since it was sent",
                    request.0, shard.replicas, shard.start
                );
                return Err(Violation::new(LAST_REPLICA, shard.replicas.iter().copied(), sentence));
            }
        }
        Ok(())
    }
}

//! The members' reports, and the changes of the map that the leader derives from them.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_protocols::consensus::raft::Index;
use synod_storage::kv::Span;
use synod_storage::mvcc::Revision;

use super::{ShardError, ShardMap, SpanSet};
use crate::codec::record;

/// A member's state, which it sends to all others from time to time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Report {
    /// The member's boot number and the number of the report in that boot. Reports may overtake
    /// each other.
    pub number: (u64, u64),
    /// The last entry that it has applied.
    pub applied: Index,
    /// The revision after that entry.
    pub revision: Revision,
    /// The keys that it holds at that entry.
    pub held: SpanSet,
    /// The last entry that is durable in its store.
    pub persisted: Index,
    /// The keys that it holds at that entry.
    pub persisted_held: SpanSet,
}

/// The leader's change of the map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Settlement {
    /// [`ShardMap::version`] of the map on which it rests.
    pub after: Index,
    /// The new replicas of the shards with these ranks.
    pub replicas: Vec<(u32, BTreeSet<NodeId>)>,
    /// See [`ShardMap::truncation`].
    pub truncation: Index,
}

record!(Report { number, applied, revision, held, persisted, persisted_held });
record!(Settlement { after, replicas, truncation });

impl Report {
    /// The last entry up to which the member has a span on disk; `None` if it lacks the span.
    pub fn persisted_for(&self, span: &Span) -> Option<Index> {
        self.persisted_held.covers(span).then_some(self.persisted)
    }
}

impl ShardMap {
    /// The next step towards the targets, or a later truncation point, if the reports of the
    /// members that are in touch allow one.
    pub fn settlement(&self, reports: &BTreeMap<NodeId, &Report>) -> Option<Settlement> {
        let mut settlement =
            Settlement { after: self.version, replicas: Vec::new(), truncation: self.truncation };
        let mut truncation = Index(u64::MAX);
        for (rank, (span, shard)) in (0..).zip(self.iter()) {
            let persisted = |member: &NodeId| reports.get(member)?.persisted_for(&span);
            let most_have = |members: &BTreeSet<NodeId>| {
                let mut indexes: Vec<Index> = members.iter().filter_map(persisted).collect();
                indexes.sort_unstable_by(|a, b| b.cmp(a));
                indexes.get(members.len() / 2).copied().unwrap_or_default()
            };
            // A report from before the plan may be about a copy that the member has dropped since.
            let has_copied = |member: &&NodeId| persisted(member) >= Some(self.planned.max(self.truncation));
            let mut replicas = shard.replicas.clone();
            replicas.extend(shard.target.iter().filter(has_copied));
            if shard.target.is_subset(&replicas) && most_have(&shard.target) >= self.truncation {
                replicas.clone_from(&shard.target);
            }
            truncation = truncation.min(most_have(&replicas));
            if replicas != shard.replicas {
                settlement.replicas.push((rank, replicas));
            }
        }
        // A settlement is an entry itself, and must not be the only reason for the next one.
        if truncation > self.version {
            settlement.truncation = truncation;
        }
        (!settlement.replicas.is_empty() || settlement.truncation > self.truncation).then_some(settlement)
    }

    pub(super) fn settle(&mut self, settlement: Settlement) -> Result<(), ShardError> {
        if settlement.after != self.version {
            return Err(ShardError::MapChanged);
        }
        for (rank, replicas) in settlement.replicas {
            if let Some(shard) = self.shards.get_mut(rank as usize) {
                shard.replicas = replicas;
            }
        }
        self.truncation = self.truncation.max(settlement.truncation);
        Ok(())
    }
}

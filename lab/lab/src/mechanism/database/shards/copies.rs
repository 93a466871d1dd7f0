//! Checks the copies of the shards: their content, their durability, and their number in the end.

use std::collections::BTreeMap;

use synod_database::raft::Index;
use synod_database::replica::Replica;
use synod_database::shard_map::{ShardMap, SpanSet};
use synod_machine::NodeId;
use synod_sim::Violation;
use synod_storage::kv::{MemoryKv, MemorySnapshot, Span};
use synod_storage::mvcc::{HistoryLimits, KeyRange, RangeRequest, View};

use super::planner::is_full;
use super::removals::Removals;
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::{IN_MEMORY, differs};
use crate::mechanism::database::properties::DURABLE_SHARDS;

const WHOLE_HISTORY: HistoryLimits =
    HistoryLimits { events_max: usize::MAX, bytes_max: usize::MAX, changes_max: usize::MAX };

/// Describes how the keys of a span in a member's store differ from the oracle's, if they do.
pub fn difference(span: &Span, view: &View<MemorySnapshot>, truth: &View<MemorySnapshot>) -> Option<String> {
    let (range, oldest) = (KeyRange::from(span.clone()), truth.compacted().max(1));
    let keys = |of: &View<MemorySnapshot>, revision| {
        of.range(&RangeRequest { range: range.clone(), revision, ..RangeRequest::default() })
    };
    let history = |of: &View<MemorySnapshot>| of.history(&range, oldest, true, WHOLE_HISTORY);
    let (found, mut expected) = match history(view) {
        Ok(found) => (found, history(truth).expect(IN_MEMORY)),
        // A change that was applied twice can point to itself.
        Err(error) => {
            return Some(format!("in the shard from {:?} the history is broken: {error}", span.start));
        }
    };
    // The history ends at a range tombstone that is not expanded yet.
    expected.events.retain(|event| event.kv.mod_revision < found.next_revision);
    let equal = found.events.iter().zip(&expected.events).take_while(|(one, other)| one == other).count();
    let attached = |of: &View<MemorySnapshot>| -> Vec<_> {
        let of_lease =
            |(lease, _)| of.lease_keys(lease).expect(IN_MEMORY).into_iter().map(move |it| (lease, it));
        let leases = truth.leases().expect(IN_MEMORY);
        leases.into_iter().flat_map(of_lease).filter(|(_, key)| span.contains(key)).collect()
    };
    differs("change", found.events.get(equal), expected.events.get(equal))
        .or_else(|| differs("keys", keys(view, 0), keys(truth, 0)))
        .or_else(|| differs("keys at the compacted revision", keys(view, oldest), keys(truth, oldest)))
        .or_else(|| differs("keys of leases", attached(view), attached(truth)))
        .map(|difference| format!("in the shard from {:?} {difference}", span.start))
}

/// The durable state of the members' stores. A member that is down or lost keeps its last one.
#[derive(Default)]
pub struct Durability {
    members: BTreeMap<NodeId, (Index, SpanSet)>,
    /// The states before the losses that are not repaired yet. A settlement that is on its way to
    /// the log may rest on one.
    lost: BTreeMap<NodeId, (Index, SpanSet)>,
    /// The same for the losses that were repaired under the present map. A settlement may have left
    /// the leader before the repair, and has no effect on a later map.
    repaired: BTreeMap<NodeId, (Index, SpanSet)>,
    /// The map that was checked last.
    checked: ShardMap,
    /// Whether the maps are those of an earlier cluster.
    pub is_paused: bool,
    /// The check of removals.
    pub removals: Removals,
}

impl Durability {
    /// The state of a cluster that begins with this map, before its members have started.
    pub fn after(map: ShardMap) -> Self {
        Durability { checked: map, ..Durability::default() }
    }

    /// Notes the state of a member.
    pub fn note(&mut self, replica: &Replica<MemoryKv>, has_lost_data: bool) {
        let (index, held) = replica.persisted_keys();
        let known = self.members.entry(replica.node()).or_default();
        if has_lost_data {
            self.lost.entry(replica.node()).or_insert_with(|| known.clone());
        } else {
            self.repaired.extend(self.lost.remove_entry(&replica.node()));
        }
        if (known.0, &known.1) != (index, held) {
            *known = (index, held.clone());
        }
    }

    /// Checks that most replicas of each shard have the entries that a new map lets the log forget.
    /// The removal of a member may leave fewer, until the shard has been copied again.
    pub fn check(&mut self, map: &ShardMap, is_former: &dyn Fn(NodeId) -> bool) -> Result<(), Violation> {
        if self.checked.version == map.version {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.checked, map.clone());
        let states = [&self.members, &self.lost, &std::mem::take(&mut self.repaired)];
        for (span, shard) in map.iter().filter(|_| map.truncation > Index(0)) {
            let earlier = &before.shards[before.rank(&span.start)].replicas;
            let is_given_up = !earlier.is_subset(&shard.replicas);
            if earlier.iter().any(|id| is_former(*id))
                || (!is_given_up && map.truncation == before.truncation)
            {
                continue;
            }
            let has_it = |(index, held): &(Index, SpanSet)| *index >= map.truncation && held.covers(&span);
            let counts = |id: &&NodeId| states.iter().filter_map(|states| states.get(id)).any(has_it);
            let count = shard.replicas.iter().filter(counts).count();
            if count <= shard.replicas.len() / 2 {
                let sentence = format!(
                    "after entry {} the log may forget the entries up to {}, and only {count} of the replicas {:?} of the shard from {:?} have them on disk",
                    map.version.0, map.truncation.0, shard.replicas, span.start
                );
                return Err(Violation::new(DURABLE_SHARDS, shard.replicas.iter().copied(), sentence));
            }
        }
        Ok(())
    }
}

/// Checks that every shard has all its copies, and that the survivors hold these and no others. The
/// error says what is missing.
pub fn are_complete(map: &ShardMap, view: &dyn Nodes, survivors: &[NodeId]) -> Result<(), String> {
    for (span, shard) in map.iter().filter(|_| map.is_divided()) {
        let holds = |node: &NodeId| view.replica(*node).is_some_and(|it| it.held_keys().covers(&span));
        let holders = survivors.iter().copied().filter(holds).collect();
        if !is_full(&holders, map.copies, survivors) || holders != shard.replicas || holders != shard.target {
            return Err(format!(
                "the shard from {:?} is held by {holders:?}; the map has the replicas {:?} and the target {:?}",
                span.start, shard.replicas, shard.target
            ));
        }
    }
    for replica in survivors.iter().filter_map(|node| view.replica(*node)).filter(|it| it.is_divided()) {
        let has_keys = |span: &Span| {
            let request = RangeRequest { range: span.clone().into(), limit: 1, ..RangeRequest::default() };
            replica.view().range(&request).expect(IN_MEMORY).count > 0
        };
        if replica.is_clearing() || SpanSet::all().without(replica.held_keys()).spans().iter().any(has_keys) {
            return Err(format!("{} has not cleared the keys that it has given up", replica.node()));
        }
    }
    Ok(())
}

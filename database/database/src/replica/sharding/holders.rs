//! Which members have this one's keys, for a repair and for a forced start.
//!
//! In a whole keyspace every member has them all. In a divided one the map says who should have
//! them, and the reports say who does. For each shard, the map *names* its `replicas`, which hold
//! it, and its `target`, the members that shall hold it. A shard's *rank* is its place in the map.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::{Entry, Index};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::Operation;

use crate::change::{Change, Envelope};
use crate::replica::base::Base;
use crate::replica::damage::{Coverage, Holders};
use crate::replica::state::State;
use crate::shard_map::{Report, Shard, ShardMap};
use crate::{Level, MemberList};

/// A shard that none of its replicas holds.
pub(in crate::replica) struct MissingShard {
    pub rank: usize,
    pub replicas: BTreeSet<NodeId>,
}

impl<K: Kv> Holders for Base<K> {
    /// Whether there is no other member, or none that is named for one of this member's shards.
    fn is_last_copy(&self) -> bool {
        let State { map, config, point, .. } = &self.state;
        let others = || point.configuration.members().filter(|id| *id != config.me);
        let is_shared = |shard: &Shard| shard.names(config.me) && others().any(|id| shard.names(id));
        let is_only_member = others().next().is_none();
        is_only_member || (map.is_divided() && !map.shards.iter().any(is_shared))
    }

    /// The other members that may have applied an entry to their keys, or will.
    fn other_appliers(&self, entry: &Entry) -> Vec<NodeId> {
        let Base { state, reports, .. } = self;
        let others = state.point.configuration.members().filter(|id| *id != state.config.me);
        let Some(ranks) = shards_of(&state.map, entry) else { return others.collect() };
        // A member in the shard's `target` may get the shard in time to apply the entry to it. But
        // its copy may also be waiting for the end of this member's damage, and the two must not
        // wait for each other. So it no longer counts once it has applied the entry without holding
        // the shard.
        let has_passed_without = |id, rank| {
            let lacks_shard = |report: &Report| !report.held.overlaps(&state.map.span(rank));
            reports.of(id).is_some_and(|report| report.applied >= entry.index && lacks_shard(report))
        };
        let may_apply = |id: NodeId, rank: usize| {
            let shard = &state.map.shards[rank];
            shard.replicas.contains(&id) || (shard.target.contains(&id) && !has_passed_without(id, rank))
        };
        others.filter(|id| ranks.clone().any(|rank| may_apply(*id, rank))).collect()
    }

    /// Whether `members` together hold all keys of this one. With shards, only the reports of those
    /// that were heard lately count.
    fn coverage(&self, members: &[NodeId]) -> Coverage {
        let Base { state, reports, .. } = self;
        if !state.map.is_divided() {
            return Coverage::Certain;
        }
        let holds = |peer, span: &Span| {
            reports.is_in_touch(state, peer)
                && reports.of(peer).is_some_and(|report| report.held.covers(span))
        };
        let mut own_shards = state.map.iter().filter(|(span, _)| state.holdings.held().covers(span));
        let is_covered = own_shards.all(|(span, _)| members.iter().any(|peer| holds(*peer, &span)));
        if is_covered { Coverage::Reported } else { Coverage::Incomplete }
    }

    fn report_time(&self) -> Duration {
        self.state.now
    }

    fn has_reported_after(&self, member: NodeId, time: Duration) -> bool {
        self.reports.has_reported_after(member, time)
    }

    fn snapshot_has_keys(&self) -> bool {
        self.state.snapshot_has_keys()
    }

    fn is_divided(&self) -> bool {
        self.state.map.is_divided()
    }
}

/// The first shard that no replica would hold after further `entries`; `None` if there is none, or
/// the keyspace would be whole. `holds(member, span, truncation)` says whether a member has a span,
/// and can go on from a log that is truncated at that entry.
pub(in crate::replica) fn missing_shard<K: Kv>(
    state: &State<K>,
    entries: &[&Entry],
    members: &BTreeSet<NodeId>,
    holds: impl Fn(NodeId, &Span, Index) -> bool,
) -> Option<MissingShard> {
    let map = map_after(state, entries, members);
    if !map.is_divided() {
        return None;
    }
    let is_missing =
        |(span, shard): (Span, &Shard)| !shard.replicas.iter().any(|id| holds(*id, &span, map.truncation));
    let rank = map.iter().position(is_missing)?;
    Some(MissingShard { rank, replicas: map.shards[rank].replicas.clone() })
}

/// The shard map after further entries. A change that does not fit has no effect here, as when
/// it is applied.
fn map_after<K: Kv>(state: &State<K>, entries: &[&Entry], members: &BTreeSet<NodeId>) -> ShardMap {
    let mut map = state.map.clone();
    let mut list = state.cluster.list().cloned();
    for entry in entries {
        let Some(envelope) = Envelope::of(entry) else { continue };
        let index = entry.index;
        let learners_max = envelope.change.learners_max();
        match envelope.change {
            Change::Shards(_, change) => {
                let _ = map.change(index, change, members);
            }
            // A member that is about to be removed gives its shards up, although it still runs.
            Change::Membership(_, change) | Change::FurtherLearner { change, .. }
                if map.is_divided() && map.check(&change.action).is_ok() =>
            {
                let has_started = |id| state.cluster.attributes().contains_key(&id);
                let after = MemberList::changed(
                    list.as_ref(),
                    index,
                    change,
                    Level::SHARDS,
                    learners_max,
                    has_started,
                );
                if let Ok(after) = after {
                    map.follow_members(index, list.insert(after));
                }
            }
            _ => {}
        }
    }
    map
}

/// The ranks of the shards of a deletion, or of an operation on single keys of one shard. `None`
/// for any other entry, and in a whole keyspace.
fn shards_of(map: &ShardMap, entry: &Entry) -> Option<Range<usize>> {
    if !map.is_divided() {
        return None;
    }
    let envelope = Envelope::of(entry)?;
    let operation = envelope.change.operation()?;
    match operation {
        Operation::Delete(delete) => Some(map.ranks(&delete.range.span())).filter(|ranks| !ranks.is_empty()),
        _ => map.only_rank(operation).map(|rank| rank..rank + 1),
    }
}

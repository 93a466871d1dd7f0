//! The other members, as a damaged replica sees them: which of them can help, and which have its
//! keys or apply its entries.

use std::ops::Range;

use synod_machine::NodeId;
use synod_raft::{Configuration, Entry};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::Operation;

use crate::change::Envelope;
use crate::replica::base::Base;
use crate::replica::state::State;
use crate::shard_map::{Report, Shard, ShardMap};

/// The members that can help. A replica that waits at an entry has not applied the later changes.
pub(super) fn members<K: Kv>(Base { state, impairment, .. }: &Base<K>) -> &Configuration {
    match &impairment.members {
        Some(committed) if impairment.stalled.is_some() => committed,
        _ => &state.point.configuration,
    }
}

pub(super) fn peers<K: Kv>(base: &Base<K>) -> impl Iterator<Item = NodeId> {
    members(base).members().filter(|member| *member != base.state.config.me)
}

/// Whether no other member has any of this one's keys, or will apply its entries to them.
pub(super) fn is_last_copy<K: Kv>(base: &Base<K>) -> bool {
    let State { map, config, point, .. } = &base.state;
    let others = || point.configuration.members().filter(|id| *id != config.me);
    let is_shared = |shard: &Shard| shard.names(config.me) && others().any(|id| shard.names(id));
    others().next().is_none() || (map.is_divided() && !map.shards.iter().any(is_shared))
}

/// The other members that may have applied an entry to their keys, or will.
pub(super) fn other_appliers<K: Kv>(Base { state, reports, .. }: &Base<K>, entry: &Entry) -> Vec<NodeId> {
    let others = state.point.configuration.members().filter(|id| *id != state.config.me);
    let Some(ranks) = shards_of(&state.map, entry) else { return others.collect() };
    // A member that only copies the shard may be waiting for the end of this very damage.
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

/// Whether the `sound` members hold all of this one's keys, and the others can elect a leader.
pub(super) fn has_other_copies<K: Kv>(base: &Base<K>, sound: &[NodeId]) -> bool {
    let Base { state, reports, .. } = base;
    let voters = &members(base).voters;
    if peers(base).filter(|peer| voters.contains(peer)).count() * 2 <= voters.len() {
        return false;
    }

    let holds = |peer, span: &Span| {
        reports.is_in_touch(state, peer) && reports.of(peer).is_some_and(|report| report.held.covers(span))
    };
    let mut own = state.map.iter().filter(|(span, _)| state.holdings.held().covers(span));
    !state.map.is_divided() || own.all(|(span, _)| sound.iter().any(|peer| holds(*peer, &span)))
}

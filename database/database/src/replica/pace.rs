//! Slows writers down to the speed of the replicas.
//!
//! In a divided keyspace a plain put is answered without asking any replica of its shard, so its
//! client would never feel that they fall behind. Each replica therefore has a *limit* in the log:
//! its applied entry, plus as many entries as it has applied in the last half second, plus a fixed
//! number, the *floor*. This is a window as in TCP. A change waits at the member that proposes it
//! while the log is beyond the limits of most replicas of its shard.
//!
//! A slow replica in the minority slows nobody, like a slow follower in Raft. But another shard may
//! need that replica for its majority. Then the writers of all its shards wait for it, as long as
//! it advances.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;

use crate::shard_map::ShardMap;

pub const UNLIMITED: Index = Index(u64::MAX);

/// The entries that a member had applied at recent times, the oldest first. They show how quickly
/// it advances.
#[derive(Default)]
pub struct Trail {
    points: VecDeque<Point>,
}

struct Point {
    at: Duration,
    applied: Index,
}

impl Trail {
    /// Adds a point. The trail keeps the newest point that is at least `length` old, and all after
    /// it.
    pub fn note(&mut self, now: Duration, applied: Index, length: Duration) {
        self.points.pop_back_if(|last| last.at == now);
        self.points.push_back(Point { at: now, applied });
        while self.points.get(1).is_some_and(|second| second.at + length <= now) {
            self.points.pop_front();
        }
    }

    /// The entry that was applied at least `length` ago; 0 if the trail does not reach that far
    /// back.
    pub fn before(&self, now: Duration, length: Duration) -> Index {
        match self.points.front() {
            Some(first) if first.at + length <= now => first.applied,
            _ => Index(0),
        }
    }

    /// The number of entries between the first point and the last.
    pub fn progress(&self) -> u64 {
        match (self.points.front(), self.points.back()) {
            (Some(first), Some(last)) => last.applied.0.saturating_sub(first.applied.0),
            _ => 0,
        }
    }
}

/// The limit of a member that is in touch.
pub struct Pace {
    pub limit: Index,
    /// Whether its last reports show that it has applied further entries.
    pub is_advancing: bool,
}

/// For each shard of the map, the entry from which on its changes wait. `paces` has only the
/// members that are in touch.
///
/// For example, the members C and D have the limit 10, and A and B have 90. A shard at A, B and C
/// gets 90, because its majority does not need C. If another shard is at A, C and D, that one gets
/// 10. The first then gets 10 too, as long as C advances.
pub fn limits(map: &ShardMap, paces: &BTreeMap<NodeId, Pace>) -> Vec<Index> {
    // First the limit of each shard is that which a majority of its replicas has reached.
    let mut limits = Vec::new();
    // For each member, the lowest of these limits among its shards.
    let mut lowest_of_member = BTreeMap::new();
    let mut of_replicas = Vec::new();
    for shard in &map.shards {
        of_replicas.clear();
        of_replicas
            .extend(shard.replicas.iter().filter_map(|member| paces.get(member)).map(|pace| pace.limit));
        of_replicas.sort_unstable_by(|one, other| other.cmp(one));
        // The limits descend, so a majority has reached the middle one. Without a majority in touch
        // no limit is needed, because changes are refused at once.
        let limit = of_replicas.get(shard.replicas.len() / 2).copied().unwrap_or(UNLIMITED);
        limits.push(limit);
        for member in &shard.replicas {
            let lowest = lowest_of_member.entry(*member).or_insert(limit);
            *lowest = limit.min(*lowest);
        }
    }

    // Then a replica that advances holds all its shards back to its own limit, but never below the
    // lowest limit that the first pass has given to one of its shards.
    for (shard, limit) in map.shards.iter().zip(&mut limits) {
        for member in &shard.replicas {
            if let Some(pace) = paces.get(member)
                && pace.is_advancing
            {
                let held_back_to = pace.limit.max(lowest_of_member[member]);
                *limit = (*limit).min(held_back_to);
            }
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard_map::Shard;

    // Guarantee (shards): A slow replica slows writers only if some shard needs it for its majority.
    #[test]
    fn a_slow_replica_counts_when_a_majority_needs_it() {
        let limits_of = |shards: &[[u64; 3]], is_advancing| {
            let shard = |ids: &[u64; 3]| Shard { replicas: ids.map(NodeId).into(), ..Shard::default() };
            let map = ShardMap { shards: shards.iter().map(shard).collect(), ..ShardMap::default() };
            let pace =
                |id| (NodeId(id), Pace { limit: Index(if id % 3 == 0 { 10 } else { 90 }), is_advancing });
            Vec::from_iter(limits(&map, &(1..=6).map(pace).collect()).iter().map(|limit| limit.0))
        };
        assert_eq!(limits_of(&[[1, 2, 3], [4, 5, 6], [3, 7, 8]], true), [90, 90, 90]);
        assert_eq!(limits_of(&[[1, 2, 3], [4, 5, 6], [1, 3, 6], [1, 2, 4]], true), [10, 10, 10, 90]);
        assert_eq!(limits_of(&[[1, 2, 3], [4, 5, 6], [1, 3, 6]], false), [90, 90, 10]);
    }
}

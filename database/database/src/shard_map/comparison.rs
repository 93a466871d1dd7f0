//! The comparison of replicas in a divided keyspace, shard by shard.
//!
//! It has the shards and their replicas as of the entry that requested it, so later splits and
//! moves do not affect it. Each member reports a hash, called a *sum*, for each of these shards
//! that it still holds when it gets to hash them. A member that differs from most replicas of some
//! shard gets the alarm CORRUPT.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{StoreError, View};

use super::ShardMap;
use crate::cluster::different;
use crate::codec::{decode_stored, record};

/// The name of the comparison among the store's metadata.
pub(crate) const META_COMPARISON: &[u8] = b"shard comparison";

/// The shards of a [`Comparison`](crate::Comparison), with the sums that are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardComparison {
    /// The entry that has requested the comparison.
    at: Index,
    shards: Vec<ComparedShard>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ComparedShard {
    span: Span,
    replicas: BTreeSet<NodeId>,
    sums: BTreeMap<NodeId, u64>,
}

record!(ShardComparison { at, shards });
record!(ComparedShard { span, replicas, sums });

impl ShardComparison {
    pub(crate) fn new(at: Index, map: &ShardMap) -> ShardComparison {
        let shards = map.iter().map(|(span, shard)| ComparedShard {
            span,
            replicas: shard.replicas.clone(),
            sums: BTreeMap::new(),
        });
        ShardComparison { at, shards: shards.collect() }
    }

    /// The comparison that the entry `at` has requested. `None` if a later one has replaced it, or
    /// if the keyspace was whole then.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn of<S: Reader>(view: &View<S>, at: Index) -> Result<Option<ShardComparison>, StoreError> {
        Self::decode_for(view.meta(META_COMPARISON)?, at)
    }

    pub(crate) fn decode_for(stored: Option<bytes::Bytes>, at: Index) -> Result<Option<Self>, StoreError> {
        Ok(decode_stored::<Self>(stored, "compared shards")?.filter(|comparison| comparison.at == at))
    }

    /// The keys of each shard, with its rank.
    pub fn spans(&self) -> impl Iterator<Item = (u32, &Span)> {
        (0..).zip(self.shards.iter().map(|shard| &shard.span))
    }

    /// Records a member's sums by rank, and returns the members that differ in these shards. The id
    /// 0 among them stands for a shard whose replicas have all answered, without a majority for any
    /// sum.
    pub(crate) fn add(&mut self, member: NodeId, sums: &[(u32, u64)]) -> BTreeSet<NodeId> {
        let mut wrong = BTreeSet::new();
        for (rank, sum) in sums {
            let Some(shard) = self.shards.get_mut(*rank as usize) else { continue };
            shard.sums.insert(member, *sum);
            wrong.extend(different(&shard.sums, &shard.replicas));
        }
        wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard_map::Shard;

    fn comparison(replicas: [&[u64]; 2]) -> ShardComparison {
        let shard = |(start, ids): (&'static str, &[u64])| Shard {
            start: start.into(),
            replicas: ids.iter().copied().map(NodeId).collect(),
            ..Shard::default()
        };
        let shards = ["", "m"].into_iter().zip(replicas).map(shard).collect();
        ShardComparison::new(Index(1), &ShardMap { shards, ..ShardMap::default() })
    }

    #[test]
    fn a_member_is_compared_only_with_the_replicas_of_each_shard() {
        let mut comparison = comparison([&[1, 2, 3], &[3, 4, 5]]);
        let mut add = |id, sums: &[(u32, u64)]| Vec::from_iter(comparison.add(NodeId(id), sums));
        assert_eq!(add(3, &[(0, 10), (1, 99), (7, 1)]), []);
        assert_eq!(add(4, &[(1, 20)]), [], "one against one");
        assert_eq!(add(1, &[(0, 10)]), []);
        assert_eq!(add(6, &[(1, 99)]), [], "a new copy has no say");
        assert_eq!(add(5, &[(1, 20)]), [NodeId(3), NodeId(6)]);
    }

    #[test]
    fn two_replicas_that_differ_raise_the_alarm_of_no_member() {
        let mut comparison = comparison([&[1, 2], &[3]]);
        comparison.add(NodeId(1), &[(0, 10)]);
        assert_eq!(comparison.add(NodeId(2), &[(0, 11)]), [NodeId(0)].into());
    }
}

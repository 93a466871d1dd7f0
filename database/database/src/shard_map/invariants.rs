//! What holds of the map after every change, whatever a client or a peer has got into the log.
//!
//! A settlement may name any replicas and any later truncation point, so nothing here concerns
//! those. The leader checks its own settlements when it makes them.

use synod_raft::Index;

use super::ShardMap;

/// The places in the log that a map names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Positions {
    version: Index,
    planned: Index,
    divided: Option<Index>,
    truncation: Index,
}

impl ShardMap {
    pub(crate) fn positions(&self) -> Positions {
        let ShardMap { version, planned, divided, truncation, .. } = *self;
        Positions { version, planned, divided, truncation }
    }

    /// Checks the map that an entry has made from one with the positions `before`.
    pub(crate) fn assert_follows(&self, before: Positions) {
        let now = self.positions();
        assert!(
            now.version >= before.version
                && now.planned >= before.planned
                && now.truncation >= before.truncation,
            "expected a map that is not behind {before:?}, found {now:?}"
        );
        // An undivided keyspace passes, because `None` is below any index.
        assert!(
            now.divided <= Some(now.planned) && now.planned <= now.version,
            "expected a division up to the last plan, and that up to the version, found {now:?}"
        );
        assert!(
            before.divided.is_none() || now.divided == before.divided,
            "expected a keyspace that stays divided as in {before:?}, found {now:?}"
        );
        self.assert_shards();
    }

    fn assert_shards(&self) {
        let first = self.shards.first().map(|shard| &shard.start);
        assert!(
            first.is_some_and(|start| start.is_empty()),
            "expected a first shard at the empty key, found {first:?}"
        );
        for [shard, next] in self.shards.array_windows() {
            let start = &shard.start;
            let next = &next.start;
            assert!(start < next, "expected a shard that begins after {start:?}, found one at {next:?}");
        }
        if !self.is_divided() {
            let named = self.shards.iter().find(|shard| !shard.target.is_empty());
            assert!(named.is_none(), "expected no targets in a whole keyspace, found {named:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::panic::catch_unwind;

    use bytes::Bytes;
    use proptest::collection::{btree_map, btree_set, vec};
    use proptest::prelude::*;
    use synod_machine::NodeId;

    use super::*;
    use crate::shard_map::{Abandonment, Holders, Plan, Settlement, ShardChange};

    fn ids() -> impl Strategy<Value = BTreeSet<NodeId>> {
        btree_set((1..5u64).prop_map(NodeId), 0..4)
    }

    /// Changes that name no map yet, and of which many make no sense.
    fn changes() -> impl Strategy<Value = ShardChange> {
        let shards = (ids(), vec(("[a-d]?".prop_map(Bytes::from), ids()), 0..3));
        let plan = (shards, 0..4u32).prop_map(|((first, mut shards), copies)| {
            shards.insert(0, (Bytes::new(), first));
            ShardChange::Plan(Plan { after: Index(0), copies, zones: BTreeMap::new(), shards })
        });
        let holders = (ids(), ids()).prop_map(|(replicas, complete)| Holders { replicas, complete });
        let settlement = (btree_map(0..4u32, holders, 0..3), 0..99u64).prop_map(|(shards, truncation)| {
            ShardChange::Settle(Settlement { after: Index(0), shards, truncation: Index(truncation) })
        });
        let abandonment = (0..3u32, ids()).prop_map(|(rank, replicas)| {
            ShardChange::Abandon(Abandonment { after: Index(0), rank, replicas })
        });
        prop_oneof![plan, settlement, abandonment]
    }

    proptest! {
            #[test]
            fn no_change_in_the_log_breaks_the_map(changes in vec(changes(), 0..20)) {
                let (mut map, members) = (ShardMap::default(), (1..4).map(NodeId).collect());
                for (index, mut change) in (1..).zip(changes) {
                    match &mut change {
                        ShardChange::Plan(plan) => plan.after = map.planned,
                        ShardChange::Settle(settlement) => settlement.after = map.version,
    ShardChange::Abandon(order) => order.after = map.planned,
    _ => {}
                    }
                    let before = map.clone();
                    match map.change(Index(index), change, &members) {
                        Ok(()) => map.assert_follows(before.positions()),
                        Err(_) => prop_assert_eq!(&map, &before),
                    }
                }
            }
        }

    #[test]
    fn a_broken_map_is_noticed() {
        let at = Index(5);
        let sound =
            ShardMap { version: at, planned: at, divided: Some(at), truncation: at, ..ShardMap::default() };
        sound.assert_follows(sound.positions());
        let faults: [fn(&mut ShardMap); 6] = [
            |map| map.truncation = Index(4),
            |map| map.planned = Index(6),
            |map| map.divided = None,
            |map| map.shards.clear(),
            |map| map.shards[0].start = "a".into(),
            |map| map.shards.push(map.shards[0].clone()),
        ];
        for fault in faults {
            let mut map = sound.clone();
            fault(&mut map);
            assert!(catch_unwind(|| map.assert_follows(sound.positions())).is_err(), "{map:?}");
        }
    }
}

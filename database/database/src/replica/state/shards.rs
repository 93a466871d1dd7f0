//! The state of the shards: what entries do to the map and to the held keys, and what follows from
//! these. [`sharding`](crate::replica::sharding) has the work that involves other members.
//!
//! The *shared state* is what all members have: everything but the keys. An operator can *abandon*
//! a lost shard, whose range then begins anew without keys. The state lists each such range with
//! the revision at which it was given up.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{LeaseId, Revision, StoreError};

use super::{DropProof, State};
use crate::codec::{Codec, decode_stored};
use crate::flaws::ShardFlaw;
use crate::node::Reply;
use crate::replica::ShardingConfig;
use crate::replica::batch::{AbandonedRange, Batch};
use crate::replica::failure::{expect_engine, unless_damaged};
use crate::shard_map::{
    Abandoned, Intents, META_ABANDONED, META_AUTO, META_COMPARISON, META_INTENTS, META_SHARDS, Positions,
    ShardChange, ShardComparison, ShardMap, SpanSet,
};
use crate::{MemberChange, Query};

/// A disk needs about this multiple of the bytes that a quota counts, since merges copy them.
const DISK_BYTES_FACTOR: u64 = 2;

impl<K: Kv> State<K> {
    pub fn set_sharding(&mut self, config: ShardingConfig) {
        self.config.sharding = config;
        if self.has(ShardFlaw::CopyTooNew) {
            self.store.import_later_pages();
        }
    }

    pub fn has(&self, flaw: ShardFlaw) -> bool {
        self.config.sharding.flaw == Some(flaw)
    }

    /// The time at which a request fails if it makes no progress from now on.
    pub fn patience_ends(&self) -> Duration {
        self.now + self.config.sharding.patience
    }

    /// Whether this member can answer a query from its own store.
    pub fn can_answer(&self, query: &Query) -> bool {
        !self.map.is_divided() || query.is_within(self.holdings.held())
    }

    /// The ranges that were given up.
    pub fn abandoned(&self) -> Result<Abandoned, StoreError> {
        Ok(decode_stored(self.store.meta(META_ABANDONED)?, "abandoned shards")?.unwrap_or_default())
    }

    /// Gives up the shards that the map has taken from this member.
    pub fn follow_map(&mut self) {
        if self.map.is_divided() {
            self.holdings.follow_map(&mut self.store, &self.map, self.config.me);
        }
    }

    pub fn lacks_room_for_copies(&self) -> bool {
        self.quota().stops_copies(self.usage().bytes) || self.disk.is_full()
    }

    /// The most bytes that the disk allows the store. On a full disk it is less than the store has,
    /// by what the disk lacks. `None` if the disk has not been measured, or allows at least as much
    /// as the quota.
    ///
    /// For example, a store of 10 GiB on a disk with 4 GiB free above its minimum may grow to
    /// 12 GiB, because each byte of the store takes about two on the disk.
    pub fn room_bytes(&self) -> Option<u64> {
        if self.disk.size_bytes == 0 {
            return None;
        }
        let used = self.usage().bytes;
        let room = if self.disk.is_full() {
            used.saturating_sub(self.disk.free_bytes_min().saturating_sub(self.disk.free_bytes))
        } else {
            used.saturating_add((self.disk.free_bytes - self.disk.free_bytes_min()) / DISK_BYTES_FACTOR)
        };
        let quota = self.config.quota_bytes_max;
        let has_no_quota = quota == 0;
        (has_no_quota || room < quota).then_some(room)
    }

    /// Whether a snapshot that is taken now has keys. Otherwise it has only the shared state.
    pub fn snapshot_has_keys(&self) -> bool {
        !self.map.is_divided()
    }

    /// Whether the snapshot that was taken at this entry has only the shared state.
    pub fn is_snapshot_shared(&self, index: Index) -> bool {
        self.map.divided.is_some_and(|divided| divided <= index)
    }

    /// Updates the holdings after a snapshot of the shared state. The keys are still at the
    /// revision `seen`, so they need a copy of the later changes. Ranges that were given up since
    /// are dropped.
    pub fn fall_behind(&mut self, seen: Revision) -> Result<(), StoreError> {
        if self.has(ShardFlaw::ReturnKeepsShards) {
            let held = self.holdings.held().clone();
            self.holdings.set_held(&mut self.store, held);
        } else {
            self.holdings.fall_behind(&mut self.store, seen);
        }
        for (span, at) in self.abandoned()?.into_iter().filter(|(_, at)| *at > seen) {
            self.give_up(&span, DropProof::Abandoned { seen, at });
        }
        Ok(())
    }

    /// Begins to note where the keys of a new lease are, if that can save calls to other members.
    pub(super) fn track_lease(&mut self, lease: LeaseId) {
        if self.map.is_divided() {
            self.lease_spans.note_grant(lease);
        }
    }

    /// Adapts a change to a divided keyspace, whose members compare shards instead of whole stores.
    /// A request for a comparison also begins one of the shards. The hash of a whole store yields
    /// `None`, because that store may have only a part of the keys. Any other change is returned as
    /// it is.
    pub(super) fn screen_comparison(&mut self, change: MemberChange) -> Option<MemberChange> {
        if !self.map.is_divided() {
            return Some(change);
        }
        if change == MemberChange::Compare {
            let comparison = ShardComparison::new(self.point.index, &self.map);
            self.store.set_meta(META_COMPARISON, Some(comparison.to_bytes()));
        }
        if matches!(change, MemberChange::Compared { .. }) { None } else { Some(change) }
    }

    /// Adapts the map to the list of members, which the entry at `index` has changed.
    pub(super) fn follow_members(&mut self, index: Index) {
        if self.map.is_divided()
            && let Some(list) = self.cluster.list()
        {
            let before = self.map.positions();
            let has_changed_map = self.map.follow_members(index, list);
            if has_changed_map {
                self.store_map(before);
            }
        }
    }

    pub(super) fn change_shards(&mut self, index: Index, change: ShardChange, batch: &mut Batch) -> Reply {
        let before = self.map.positions();
        // These are taken before the change, so that the parts of a split shard can be pinned too.
        let pinned = self.intents.pinned_spans(&self.map);
        if let Err(error) = self.map.change(index, change.clone(), &self.members()) {
            return Reply::ShardError(error);
        }
        self.store_map(before);

        match change {
            ShardChange::Auto(mode) => {
                self.auto = mode;
                self.store.set_meta(META_AUTO, Some(mode.to_bytes()));
            }
            ShardChange::Abandon(order) => {
                let span = self.map.span(order.rank as usize);
                batch.abandoned =
                    Some(AbandonedRange { span: span.clone(), revision_before: self.store.revision() });
                self.abandon(&span);
            }
            ShardChange::Intend(change) => self.change_intents(|intents, map| {
                intents.change(index, *change);
                intents.follow_splits(&pinned, map);
            }),
            ShardChange::Elapse(after, seconds) => {
                self.change_intents(|intents, _| intents.elapse(index, after, seconds))
            }
            ShardChange::Plan(_) => self.change_intents(|intents, map| intents.follow_splits(&pinned, map)),
            ShardChange::Settle(_) => {}
        }
        Reply::Completed
    }

    /// Changes the intents, and drops those about former members and shards.
    pub(super) fn change_intents(&mut self, change: impl FnOnce(&mut Intents, &ShardMap)) {
        let mut intents = self.intents.clone();
        change(&mut intents, &self.map);
        intents.prune(&self.map, &self.members());
        if intents != self.intents {
            self.store.set_meta(META_INTENTS, Some(intents.to_bytes()));
            self.intents = intents;
        }
    }

    fn members(&self) -> BTreeSet<NodeId> {
        match self.cluster.list() {
            Some(list) => list.members.keys().copied().collect(),
            None => self.point.configuration.members().collect(),
        }
    }

    fn give_up(&mut self, span: &Span, proof: DropProof<'_>) {
        self.holdings.give_up(&mut self.store, &SpanSet::from_iter([span.clone()]), proof);
    }

    /// Gives up the keys of a range, and begins it anew without any.
    fn abandon(&mut self, span: &Span) {
        let before = self.store.revision();
        // A watch that has seen all revisions so far continues at the next one, which must be
        // compacted. So the revision rises by two, and all history before it is compacted. For
        // example, a watch that has seen revision 10 asks for 11, and the store is compacted at 12.
        expect_engine(self.store.bump_revision(2));
        let compacted = self.store.compacted();
        assert!(compacted > before + 1, "expected a compaction beyond {before} + 1, found {compacted}");
        self.compacting = true;
        self.give_up(span, DropProof::Abandoned { seen: before, at: self.store.revision() });

        let mut abandoned = expect_engine(self.abandoned());
        abandoned.retain(|(former, _)| !span.covers(former));
        abandoned.push((span.clone(), self.store.revision()));
        self.store.set_meta(META_ABANDONED, Some(abandoned.to_bytes()));
        self.hold_abandoned();
    }

    /// Clears this member's shards that were given up at the newest revision, and begins to hold
    /// them as empty ones. Clearing flushes, so a crash can interrupt this after the entry counts
    /// as applied, and a start calls it again. Damage can interrupt it too, and then the next entry
    /// waits until this has succeeded.
    pub fn hold_abandoned(&mut self) {
        self.must_hold_abandoned = unless_damaged(self.try_hold_abandoned()).is_err();
    }

    fn try_hold_abandoned(&mut self) -> Result<(), StoreError> {
        let me = self.config.me;
        let revision = self.store.revision();
        for (span, _) in expect_engine(self.abandoned()).into_iter().filter(|(_, at)| *at == revision) {
            let is_own =
                self.map.shards[self.map.ranks(&span)].iter().all(|shard| shard.replicas.contains(&me));
            // If the member holds keys of the span, an earlier call has done the work. Otherwise
            // there are only keys of an unfinished copy to drop, in case one has begun since the
            // range was given up.
            if is_own && self.holdings.held().within(&span).spans().is_empty() {
                self.give_up(&span, DropProof::Unfinished);
                while self.holdings.is_dropped(&span) {
                    self.flush();
                    self.holdings.clear_step(&mut self.store, self.config.compact_step_changes)?;
                }
                self.holdings.hold_empty(&mut self.store, &span)?;
            }
        }
        Ok(())
    }

    /// Stores the changed map, and gives up the shards that it has taken from this member. `before`
    /// is from the map before the change.
    fn store_map(&mut self, before: Positions) {
        if !self.config.flaws.apply_again_after_restart {
            self.map.assert_follows(before);
        }
        self.store.set_meta(META_SHARDS, Some(self.map.to_bytes()));
        self.follow_map();
    }
}

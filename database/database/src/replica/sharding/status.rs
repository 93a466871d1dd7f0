//! The methods of [`Replica`] by which its driver sees the shards, and sets their limits.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Kv;

use super::planning::shard_loads;
use crate::quota::DiskSpace;
use crate::replica::{Replica, ShardingConfig};
use crate::shard_map::{
    Assessment, AutoMode, Condition, CopyProgress, Intents, Obstacles, Reason, Report, ShardLoad, ShardMap,
    SpanSet, Step,
};

/// The shards, and this member's part of them.
impl<K: Kv> Replica<K> {
    /// The shards and their replicas as of the last applied entry.
    pub fn shard_map(&self) -> &ShardMap {
        &self.base.state.map
    }

    /// Whether some member may lack some shard.
    pub fn is_divided(&self) -> bool {
        self.base.state.map.is_divided()
    }

    /// The keys that this member holds.
    pub fn held_keys(&self) -> &SpanSet {
        self.base.state.holdings.held()
    }

    /// The last entry that is durable in the store, and the keys that this member held there.
    pub fn persisted_keys(&self) -> (Index, &SpanSet) {
        let persisted = &self.base.state.holdings.persisted;
        (persisted.index, &persisted.held)
    }

    /// Whether this member is the only one in the cluster, or the only replica of at least one
    /// shard.
    #[doc(hidden)]
    pub fn has_only_copy(&self) -> bool {
        let me = self.node();
        let is_alone = self.point().configuration.members().all(|member| member == me);
        let mut shards = self.shard_map().shards.iter();
        is_alone || (self.is_divided() && shards.any(|shard| shard.replicas.iter().eq([&me])))
    }

    /// Whether the keys of shards that this member has given up are still being removed.
    pub fn is_clearing(&self) -> bool {
        self.base.state.holdings.is_clearing()
    }

    /// Whether this member is a replica of a shard that it does not have on disk, and can expect to
    /// get from another replica. That is so after a lost disk, or after a long absence.
    pub fn is_restoring_shards(&self) -> bool {
        let me = self.node();
        let (_, held) = self.persisted_keys();
        let mut own = self.shard_map().iter().filter(|(_, shard)| shard.replicas.contains(&me));
        own.any(|(span, shard)| {
            let may_hold = |id: &NodeId| self.report_of(*id).is_none_or(|report| report.held.covers(&span));
            !held.covers(&span) && shard.replicas.iter().filter(|id| **id != me).any(may_hold)
        })
    }

    /// The shards that this member is copying now.
    pub fn copy_progress(&self) -> Vec<CopyProgress> {
        self.sharding.copies.progress()
    }

    /// Stops or continues requesting pages of copies.
    pub fn suspend_copies(&mut self, is_suspended: bool) {
        self.sharding.copies.is_suspended = is_suspended;
    }

    /// Whether the store is so close to its quota, or the disk so full, that this
    /// member takes no further shards.
    pub fn lacks_room_for_copies(&self) -> bool {
        self.base.state.lacks_room_for_copies()
    }

    /// Tells the planner and the copies of shards how much space the disk has.
    pub fn set_disk(&mut self, disk: DiskSpace) {
        self.base.state.disk = disk;
    }

    /// Changes [`ReplicaConfig::sharding`](crate::replica::ReplicaConfig::sharding).
    pub(crate) fn set_sharding(&mut self, config: ShardingConfig) {
        self.base.state.set_sharding(config);
    }
}

/// What the members have reported to each other.
impl<K: Kv> Replica<K> {
    /// Whether this member has heard from another lately. Meaningful in a divided keyspace only.
    pub fn is_in_touch(&self, member: NodeId) -> bool {
        self.base.reports.is_in_touch(&self.base.state, member)
    }

    /// The last report of another member.
    pub fn report_of(&self, member: NodeId) -> Option<&Report> {
        self.base.reports.of(member)
    }

    /// The condition of a member for the shards that it holds. Meaningful in a divided keyspace
    /// only.
    pub fn condition_of(&self, member: NodeId) -> Condition {
        self.base.reports.condition(&self.base.state, member)
    }

    /// The condition of a member as a replica of the shard with this rank.
    ///
    /// # Panics
    /// If the map has no such shard.
    pub fn condition_for(&self, member: NodeId, rank: usize) -> Condition {
        self.base.reports.condition_for(&self.base.state, member, &self.shard_map().span(rank))
    }

    /// Whether no running member holds the shard with this rank, as far as this member and its
    /// peers know.
    ///
    /// # Panics
    /// If the map has no such shard.
    pub fn is_lost(&self, rank: usize) -> bool {
        self.base.reports.is_lost(&self.base.state, rank)
    }

    /// Whether this member has lost touch with all replicas of a shard that the leader still
    /// reaches.
    pub fn is_cut_off(&self) -> bool {
        self.base.reports.load_of(self.node()).is_some_and(|load| load.is_cut_off)
    }

    /// The zones of the members that have one. Meaningful in a divided keyspace only.
    pub fn zones(&self) -> BTreeMap<NodeId, String> {
        self.base.reports.zones(&self.base.state)
    }

    /// Changes [`ReplicaConfig::zone`](crate::replica::ReplicaConfig::zone).
    pub fn set_zone(&mut self, zone: String) {
        self.base.state.config.zone = zone;
    }
}

/// The planner of shards, and its figures.
impl<K: Kv> Replica<K> {
    /// The bytes that the quota counts for each shard in this store, by rank. `None` while the
    /// keyspace is whole, and until they are counted after a start, a split or a merge.
    pub fn shard_bytes(&self) -> Option<Vec<u64>> {
        self.sharding.planning.sizes.bytes(&self.base.state)
    }

    /// The figures that sound replicas have reported for each shard since the last plan, by rank.
    pub fn shard_loads(&self) -> Vec<Option<ShardLoad>> {
        shard_loads(&self.base)
    }

    /// For each member that is in touch and has reported a quota, the share of it that its shards
    /// take, in percent.
    #[doc(hidden)]
    pub fn fills(&self) -> BTreeMap<NodeId, u64> {
        let fill = |id| {
            let load = self.base.reports.load_of(id)?;
            if !self.is_in_touch(id) {
                return None;
            }
            let bytes = load.shards.iter().map(|(_, shard)| shard.bytes).fold(0, u64::saturating_add);
            let percent = bytes.saturating_mul(100).checked_div(load.quota_bytes)?;
            Some((id, percent))
        };
        self.point().configuration.members().filter_map(fill).collect()
    }

    /// The steps that the planner may take.
    pub fn auto_mode(&self) -> AutoMode {
        self.base.state.auto
    }

    /// The decisions of operators about members and shards.
    pub fn intents(&self) -> &Intents {
        &self.base.state.intents
    }

    /// The planner's next step, if this member leads.
    pub fn next_step(&self) -> Option<&Step> {
        self.sharding.planning.next.as_ref().filter(|step| step.plan.after == self.shard_map().planned)
    }

    /// What keeps the planner from further steps, if this member leads.
    #[doc(hidden)]
    pub fn obstacles(&self) -> &Obstacles {
        &self.sharding.planning.obstacles
    }

    /// The leader's view of the members, and its advice; `None` at other members.
    #[doc(hidden)]
    pub fn assessment(&self) -> Option<&Assessment> {
        self.sharding.planning.assessment.as_ref()
    }

    /// The reason for the step that this member's planner has taken since the last call.
    pub fn take_last_step(&mut self) -> Option<Reason> {
        self.sharding.planning.planner.taken.take()
    }

    /// Changes [`PlannerConfig::replace_after`](crate::shard_map::PlannerConfig::replace_after).
    pub fn set_replace_after(&mut self, time: Duration) {
        self.base.state.config.sharding.planner.replace_after = time;
    }
}

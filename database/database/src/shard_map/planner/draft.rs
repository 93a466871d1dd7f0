//! A plan in the making, with the share that it gives each member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::{MemberSignals, Reason, ShardLoad, Situation, Step};
use crate::ShardFlaw;
use crate::shard_map::{Condition, Plan};

/// A *fill* is a share of a member's quota, of which this is all.
pub const FULL: u64 = 1 << 20;
/// No member is given a shard that fills it beyond this.
const RECEIVER_FILL_MAX: u64 = FULL / 10 * 9;

#[derive(Clone)]
pub struct Draft<'a> {
    pub situation: Situation<'a>,
    /// Its shards have the ranks of the map, until a step splits or merges some.
    pub plan: Plan,
    shares: BTreeMap<NodeId, Share>,
}

#[derive(Clone, Copy, Default)]
struct Share {
    bytes: u64,
    changes: u64,
}

impl<'a> Draft<'a> {
    pub fn new(situation: Situation<'a>) -> Draft<'a> {
        let mut draft = Draft { situation, plan: situation.map.unchanged(), shares: BTreeMap::new() };
        let zoned = situation.signals.members.iter().filter(|(_, member)| !member.zone.is_empty());
        draft.plan.zones = zoned.map(|(id, member)| (*id, member.zone.clone())).collect();
        for (rank, shard) in situation.map.shards.iter().enumerate() {
            shard.target.iter().for_each(|member| draft.give(rank, *member));
        }
        draft
    }

    pub fn finish(self, reason: Reason, wait: Duration) -> Step {
        Step { reason, wait, plan: self.plan }
    }

    pub fn ranks(&self) -> std::ops::Range<usize> {
        0..self.situation.map.shards.len()
    }

    pub fn target(&self, rank: usize) -> &BTreeSet<NodeId> {
        &self.plan.shards[rank].1
    }

    pub fn load(&self, rank: usize) -> Option<&'a ShardLoad> {
        self.situation.signals.shards[rank].load.as_ref()
    }

    /// A shard of unknown size counts as one byte, so that such shards are spread by their number.
    pub fn bytes(&self, rank: usize) -> u64 {
        let load = self.load(rank).filter(|_| self.situation.flaw != Some(ShardFlaw::PlannerCountsShards));
        load.map_or(0, |load| load.peak_bytes).max(1)
    }

    pub fn changes(&self, rank: usize) -> u64 {
        self.load(rank).map_or(0, |load| load.changes)
    }

    pub fn give(&mut self, rank: usize, member: NodeId) {
        let (bytes, changes) = (self.bytes(rank), self.changes(rank));
        let share = self.shares.entry(member).or_default();
        (share.bytes, share.changes) =
            (share.bytes.saturating_add(bytes), share.changes.saturating_add(changes));
        self.plan.shards[rank].1.insert(member);
    }

    pub fn take(&mut self, rank: usize, member: NodeId) {
        let (bytes, changes) = (self.bytes(rank), self.changes(rank));
        let share = self.shares.entry(member).or_default();
        (share.bytes, share.changes) =
            (share.bytes.saturating_sub(bytes), share.changes.saturating_sub(changes));
        self.plan.shards[rank].1.remove(&member);
    }

    pub fn hand_over(&mut self, rank: usize, from: NodeId, to: NodeId) {
        self.take(rank, from);
        self.give(rank, to);
    }

    pub fn member(&self, member: NodeId) -> Option<&'a MemberSignals> {
        self.situation.signals.members.get(&member)
    }

    pub fn is_sound(&self, member: NodeId) -> bool {
        self.member(member).is_some_and(|member| member.condition == Condition::Sound)
    }

    /// The members that can hold shards now.
    pub fn holders(&self) -> impl Iterator<Item = NodeId> {
        let members = self.situation.signals.members.iter();
        members.filter(|(id, member)| !member.is_learner && self.is_sound(**id)).map(|(id, _)| *id)
    }

    pub fn bytes_of(&self, member: NodeId) -> u64 {
        self.shares.get(&member).map_or(0, |share| share.bytes)
    }

    pub fn changes_of(&self, member: NodeId) -> u64 {
        self.shares.get(&member).map_or(0, |share| share.changes)
    }

    /// The fill that so many bytes are for a member. It is at most a thousand quotas.
    pub fn fill_by(&self, member: NodeId, bytes: u64) -> u64 {
        let quota = self.member(member).map_or(u64::MAX, MemberSignals::quota);
        (u128::from(bytes) * u128::from(FULL) / u128::from(quota)).min(u128::from(FULL) << 10) as u64
    }

    pub fn fill(&self, member: NodeId) -> u64 {
        self.fill_by(member, self.bytes_of(member))
    }

    /// The mean of a figure over the [`Draft::holders`].
    pub fn mean(&self, figure: impl Fn(NodeId) -> u64) -> u64 {
        self.holders().map(figure).fold(0, u64::saturating_add) / self.holders().count().max(1) as u64
    }

    /// Whether every holder has reported its quota, and every shard that can be read its size.
    pub fn is_measured(&self) -> bool {
        let signals = self.situation.signals;
        self.holders().all(|member| signals.members[&member].quota_bytes.is_some())
            && signals.shards.iter().all(|shard| shard.load.is_some() || !shard.has_sound_replica)
    }

    /// The members with more than one and a half times the mean number of changes.
    pub fn busy_members(&self) -> impl Iterator<Item = NodeId> {
        let mean = self.mean(|member| self.changes_of(member));
        let least = self.situation.config.changes_min.max(mean.saturating_add(mean / 2));
        self.holders().filter(move |member| self.changes_of(*member) > least)
    }

    /// Whether a shard is where it shall be, and can be copied.
    pub fn is_movable(&self, rank: usize) -> bool {
        self.situation.signals.shards[rank].has_sound_replica
            && self.situation.map.shards[rank].replicas == *self.target(rank)
    }

    /// Whether a member may be added to the target of a shard.
    pub fn has_room(&self, rank: usize, member: NodeId) -> bool {
        let fits = || {
            self.member(member).is_some_and(|member| !member.lacks_room)
                && self.fill(member) + self.fill_by(member, self.bytes(rank)) <= RECEIVER_FILL_MAX
        };
        !self.target(rank).contains(&member)
            && (self.situation.map.shards[rank].replicas.contains(&member) || fits())
    }

    /// Whether a replica can move, without fewer zones for its shard.
    pub fn may_move(&self, rank: usize, from: NodeId, to: NodeId) -> bool {
        self.target(rank).contains(&from)
            && self.is_movable(rank)
            && self.has_room(rank, to)
            && self.neighbours(rank, to, Some(from)) <= self.neighbours(rank, from, Some(from))
    }

    /// The best member for a further copy of a shard, in the place of `leaver` if there is one.
    pub fn receiver(&self, rank: usize, leaver: Option<NodeId>) -> Option<NodeId> {
        let replicas = &self.situation.map.shards[rank].replicas;
        let cost = |id: &NodeId| {
            (self.neighbours(rank, *id, leaver), !replicas.contains(id), self.fill(*id), self.bytes_of(*id))
        };
        self.holders().filter(|member| self.has_room(rank, *member)).min_by_key(cost)
    }

    /// The number of zones of a shard. A member without a zone is a zone by itself.
    pub fn zones(&self, rank: usize) -> usize {
        BTreeSet::from_iter(self.target(rank).iter().map(|id| self.plan.zones.get(id).ok_or(id))).len()
    }

    /// The number of copies of a shard in a member's zone, apart from the one at `ignored`.
    pub fn neighbours(&self, rank: usize, member: NodeId, ignored: Option<NodeId>) -> usize {
        let Some(zone) = self.plan.zones.get(&member) else { return 0 };
        let is_near = |other: &&NodeId| Some(**other) != ignored && self.plan.zones.get(other) == Some(zone);
        self.target(rank).iter().filter(is_near).count()
    }
}

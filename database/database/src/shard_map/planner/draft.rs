//! From the leader's knowledge to a [`Layout`], and from the improved layout to a step.
//!
//! In the map, a shard's *replicas* are the members that hold it, and its *target* those that shall
//! hold it. Its *rank* is its position there. The *signals* are what the leader knows of the
//! members and the shards. The planner works in three stages:
//! 1. It forecasts which members will be lost. The layout lacks them, and has a *piece* for each
//!    shard, whose target has only the members that can be counted on.
//! 2. The layout improves itself by *moves*, each from a *giver* to another member (`layout/`).
//!    A move without a giver adds a copy.
//! 3. The result becomes a *step*: a plan with new targets, and the reason for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::{MemberSignals, Planner, Reason, ShardLoad, ShardSignals, Situation, Step};
use crate::ShardFlaw;
use crate::quota::Quota;
use crate::shard_map::Condition::{Absent, Sound};
use crate::shard_map::Shard;
use crate::shard_map::layout::{Aim, Layout, Member, Piece, Takes, lacks_a_zone};

/// The times until a member is replaced. Each is `None` while its cause does not apply.
pub(super) struct Deadlines {
    /// Because it is absent or corrupt.
    pub failed: Option<Duration>,
    /// Because it stays behind.
    pub behind: Option<Duration>,
    /// Because it is absent, and a shard waits for it to regain a majority or to finish a copy.
    pub absent: Option<Duration>,
}

impl Planner {
    pub(super) fn deadlines(&self, situation: Situation<'_>, member: NodeId) -> Deadlines {
        let timers = self.timers.get(&member).copied().unwrap_or_default();
        let limit = situation.config.replace_after;
        let after_absence = |time: Duration| time.saturating_add(self.away_for(member).unwrap_or_default());
        Deadlines {
            failed: timers.failed.until(limit).map(after_absence),
            behind: timers.behind.until(limit).map(after_absence),
            absent: timers.absent.until(situation.config.replace_majority_after.min(limit)),
        }
    }

    /// The layout after the time `ahead`, if nothing else happens. It lacks the replicas that count
    /// as lost by then, and the copies that cannot be finished. If `ahead` is `None`, all members
    /// that are down count as lost.
    pub(super) fn layout(&self, situation: Situation<'_>, ahead: Option<Duration>) -> Layout {
        let Situation { map, signals, flaw, .. } = situation;
        let members = self.remaining_members(situation, ahead);

        // The shards may have had their peaks at different times, so the sum of the peaks can be
        // more than they ever needed at once. Their growth is scaled down to the peak of the total.
        // Shards peak together before a compaction, but in turn if their keys form a queue.
        // For example, two shards of 10 MB have each peaked at 30 MB, but their total at 40 MB.
        // Their growth is 40 MB apart and 20 MB together, so each is expected to peak at 20 MB.
        let total = signals.total(|load| load.bytes);
        let growth_apart = u128::from(signals.total(|load| load.peak_bytes).saturating_sub(total)).max(1);
        let peak = self.peak_bytes.max(self.former_peak_bytes);
        let growth_together = growth_apart.min(peak.saturating_sub(total).into());

        let forecast = Forecast {
            planner: self,
            situation,
            ahead,
            members: &members,
            planned_bytes: situation.totals_by_member(|load| load.bytes),
            growth_apart,
            growth_together,
        };
        let pieces = map.shards.iter().zip(&signals.shards).map(|(shard, seen)| forecast.piece(shard, seen));
        let pieces = pieces.collect();

        // A zone is *out* if none of its members takes shards freely. The layout then limits the
        // copies that other zones take in its place. Members that have just returned may still be
        // suspect, and take shards only if needed. Their zone stays out, because without that limit
        // the other zones would fill up with its copies.
        let serves = |id| members.get(&id).is_some_and(|member| member.takes == Takes::Always);
        let is_zone_out = situation.lacks_a_zone(serves);

        let mut layout = Layout::new(pieces, members, map.copies as usize).with_log_work_of(signals.leader);
        layout.flaw = flaw;
        layout.is_zone_out = is_zone_out;
        layout
    }

    /// The members that do not count as lost after the time `ahead`.
    fn remaining_members(
        &self,
        situation: Situation<'_>,
        ahead: Option<Duration>,
    ) -> BTreeMap<NodeId, Member> {
        let Situation { intents, signals, config, .. } = situation;
        let mut members = BTreeMap::new();
        for (id, seen) in &signals.members {
            let Deadlines { failed, behind, .. } = self.deadlines(situation, *id);
            // A member that is only behind is not down. If `ahead` is `None`, it counts as lost
            // only once its deadline has really passed.
            let is_behind_too_long = behind.is_some_and(|time| time <= ahead.unwrap_or_default());
            if is_due(failed, ahead) || is_behind_too_long {
                continue;
            }

            let is_leaving = intents.leaving.contains(id);
            let is_suspect =
                self.timers.get(id).is_some_and(|timers| timers.is_suspect(config.replace_after));
            let takes = if seen.is_learner || seen.condition != Sound {
                Takes::Never
            } else if is_leaving || self.away_for(*id).is_some() {
                Takes::ForMajority
            } else if seen.is_damaged || is_suspect {
                Takes::IfNeeded
            } else {
                Takes::Always
            };

            // A member that has not reported its quota is most likely like the others.
            let usual_quota = || signals.holders().find_map(|holder| holder.quota_bytes);
            let quota_bytes = seen.quota_bytes.or_else(usual_quota).unwrap_or(0);
            members.insert(*id, Member { quota_bytes, takes, is_leaving, ..seen.member() });
        }
        members
    }
}

/// Whether a deadline has passed after the time `ahead`. If `ahead` is `None`, every deadline has.
fn is_due(deadline: Option<Duration>, ahead: Option<Duration>) -> bool {
    deadline.is_some_and(|deadline| ahead.is_none_or(|ahead| deadline <= ahead))
}

/// The facts from which [`Planner::layout`] makes a [`Piece`] of each shard.
struct Forecast<'a> {
    planner: &'a Planner,
    situation: Situation<'a>,
    ahead: Option<Duration>,
    /// The members that do not count as lost.
    members: &'a BTreeMap<NodeId, Member>,
    /// For each member, the bytes of the shards that it shall hold.
    planned_bytes: BTreeMap<NodeId, u64>,
    /// The bytes by which the peaks of the single shards exceed their present sizes; at least 1.
    growth_apart: u128,
    /// The part of these that all shards have had at one time.
    growth_together: u128,
}

impl Forecast<'_> {
    fn piece(&self, shard: &Shard, seen: &ShardSignals) -> Piece {
        let Situation { intents, signals, flaw, .. } = self.situation;
        let load = match &seen.load {
            Some(load) if flaw != Some(ShardFlaw::PlannerCountsShards) => load,
            _ => &ShardLoad::default(),
        };
        let growth = u128::from(load.peak_bytes.saturating_sub(load.bytes));
        let lacks_majority =
            signals.members_in_condition(&shard.replicas, Absent).count() * 2 >= shard.replicas.len();
        Piece {
            bytes: load.bytes,
            peak_bytes: load.bytes + (growth * self.growth_together / self.growth_apart) as u64,
            changes: load.changes,
            replicas: shard.replicas.clone(),
            target: self.target(shard, lacks_majority),
            lacks_source: !seen.has_sound_replica,
            lacks_majority,
            has_one_copy: shard.replicas.len() == 1,
            is_pinned: intents.pinned.contains(&shard.start),
        }
    }

    /// The members that can be counted on to hold a shard.
    fn target(&self, shard: &Shard, lacks_majority: bool) -> BTreeSet<NodeId> {
        let Forecast { planner, situation, ahead, members, .. } = *self;
        let signals = situation.signals;
        let replicas = &shard.replicas;
        let copies = shard.target.len();

        // The planner leaves an operator's plan alone for a time, the *rest*. It does not if the
        // shard has too few sound replicas, so that the planned copy is a repair.
        let is_repair = signals.members_in_condition(replicas, Sound).count() < copies;
        let is_rest_over = is_due(Some(planner.rest_left_after_foreign_plan(situation)), ahead);
        let is_urgent = is_repair || is_rest_over;
        let is_gone = |id: &NodeId| is_due(planner.deadlines(situation, *id).absent, ahead);
        // A *receiver* is in the target, and has yet to copy the shard. A shard without a majority
        // gives up any member that has been absent for too long. Apart from lost members, other
        // shards give up only receivers, and only if it is urgent.
        let is_awaited_in_vain = |id: &NodeId| {
            let is_receiver = !replicas.contains(id);
            if lacks_majority {
                // A copy to a full disk would stall its receiver.
                is_gone(id) || (is_receiver && signals.members[id].is_disk_full)
            } else {
                is_urgent && is_receiver && (is_gone(id) || self.is_full(id))
            }
        };
        let mut target = shard.target.clone();
        target.retain(|id| members.contains_key(id) && !is_awaited_in_vain(id));

        // A sound replica that was to give up the shard can fill a gap without a copy.
        let gaps = copies - target.len();
        let outgoing = replicas - &shard.target;
        target.extend(signals.members_in_condition(&outgoing, Sound).take(gaps));

        // Members that have announced their absence must not take a majority with them.
        let away = Vec::from_iter(target.iter().copied().filter(|id| planner.away_for(*id).is_some()));
        // The largest minority, but at least one member.
        let away_max = (copies.max(3) - 1) / 2;
        for id in away.iter().skip(away_max) {
            target.remove(id);
        }
        target
    }

    fn is_full(&self, id: &NodeId) -> bool {
        let member = &self.members[id];
        let quota = Quota { limit_bytes: member.limit_bytes(), flaw: None };
        member.lacks_room || quota.stops_copies(self.planned_bytes[id])
    }
}

impl MemberSignals {
    /// The member in a layout, as far as its own report goes.
    pub(super) fn member(&self) -> Member {
        Member {
            zone: self.zone.clone(),
            quota_bytes: self.quota_bytes.unwrap_or(0),
            room_bytes: self.room_bytes,
            lacks_room: self.lacks_room,
            ..Member::default()
        }
    }
}

impl Situation<'_> {
    /// Whether a zone has members that are to hold shards, and none that `serves`.
    fn lacks_a_zone(self, serves: impl Fn(NodeId) -> bool) -> bool {
        let members = self.signals.members.iter();
        let staying = members.filter(|(id, member)| !member.is_learner && !self.intents.leaving.contains(id));
        lacks_a_zone(staying.map(|(id, member)| (&member.zone, serves(*id))))
    }

    /// The step that gives up copies which stand in for a lost zone, at members that are filling
    /// up. A shard loses one only while all its replicas are in place, sound and undamaged.
    pub(super) fn step_dropping_spare_copies(self, layout: &Layout) -> Option<Step> {
        let is_in_layout = |id| layout.shares.iter().any(|share| share.id == id);
        if !self.lacks_a_zone(is_in_layout) || !self.signals.is_measured() {
            return None;
        }

        let is_fit = |id: &NodeId| {
            let share = layout.shares.iter().find(|share| share.id == *id);
            share.is_some_and(|share| share.member.takes == Takes::Always)
        };
        let mut after = layout.clone();
        let givers = after.drop_spare_copies(|rank| {
            let Shard { replicas, target, complete, .. } = &self.map.shards[rank];
            replicas == target && replicas == complete && replicas.iter().all(is_fit)
        });

        // The reason is a placeholder until the shards are counted.
        let mut step = self.step_to(layout, Reason::TooFewCopies(0));
        let mut changed_shards = 0;
        for rank in layout.ranks().filter(|rank| after.target(*rank) != layout.target(*rank)) {
            let target = after.target(rank);
            let majority = self.map.copies as usize / 2 + 1;
            assert!(target.len() >= majority, "expected {majority} copies to stay, found {target:?}");
            let (_, planned) = &mut step.plan.shards[rank];
            *planned = target;
            changed_shards += 1;
        }
        (changed_shards > 0).then_some(Step { reason: Reason::Spare(givers, changed_shards), ..step })
    }

    /// The step to a layout. A lost replica stays until another takes its place, since it may
    /// return.
    pub(super) fn step_to(self, layout: &Layout, reason: Reason) -> Step {
        let mut plan = self.map.unchanged();
        let zoned = self.signals.members.iter().filter(|(_, member)| !member.zone.is_empty());
        plan.zones = zoned.map(|(id, member)| (*id, member.zone.clone())).collect();
        for rank in layout.ranks().filter(|rank| !layout.pieces[*rank].lacks_source) {
            let Shard { replicas, target, .. } = &self.map.shards[rank];
            let new = layout.target(rank);
            // A replica that leaves is lost if the forecast had dropped it before any move.
            let dropped = replicas - &new;
            let mut lost = Vec::from_iter(&dropped - &layout.pieces[rank].target);
            // Those in the best condition stay first, and among them those of the present target.
            // Conditions are ordered from `Sound` to `Absent`, and `false` is before `true`.
            lost.sort_by_key(|id| (self.signals.condition(id), !target.contains(id)));
            let gaps = target.len().min(plan.copies as usize).saturating_sub(new.len());
            let (_, planned) = &mut plan.shards[rank];
            *planned = lost.into_iter().take(gaps).chain(new).collect();
        }
        Step { reason, wait: Duration::ZERO, plan }
    }

    /// The step that begins to improve a layout for the aims up to `last`, if there is one.
    pub(super) fn improve(self, layout: &Layout, last: Aim, moves_max: usize) -> Option<Step> {
        let mut layout = layout.clone().improved(last, moves_max);
        // Moves that need the room which earlier ones free are left for a later step.
        layout.keep_moves(layout.first_stage());
        // The reason is a placeholder until the losses are known.
        let step = self.step_to(&layout, Reason::TooFewCopies(0));

        // For each shard whose target changes, the members that it loses.
        let mut losses = Vec::new();
        for (shard, (_, planned)) in self.map.shards.iter().zip(&step.plan.shards) {
            if shard.target != *planned {
                losses.push(&shard.target - planned);
            }
        }
        if losses.is_empty() {
            return None;
        }
        Some(Step { reason: self.reason_for(&layout, last, &losses), ..step })
    }

    /// The most important cause of a step that changes the targets of shards with these `losses`.
    fn reason_for(self, layout: &Layout, last: Aim, losses: &[BTreeSet<NodeId>]) -> Reason {
        let gone: BTreeSet<NodeId> = losses.iter().flatten().copied().collect();
        let shards_losing =
            |ids: &BTreeSet<NodeId>| losses.iter().filter(|lost| !lost.is_disjoint(ids)).count();

        let sound: BTreeSet<NodeId> = self.signals.members_in_condition(&gone, Sound).collect();
        let unsound = &gone - &sound;
        if !unsound.is_empty() {
            let count = shards_losing(&unsound);
            return Reason::Unsound(unsound, count);
        }

        let announced = self.intents.leaving.iter().chain(self.intents.away.keys()).copied().collect();
        let leaving = &gone & &announced;
        if !leaving.is_empty() {
            let count = shards_losing(&leaving);
            return Reason::Leaving(leaving, count);
        }

        // A move without a giver adds a copy.
        let first_giver = layout.moves.iter().find_map(|made| made.from);
        match first_giver {
            Some(_) if last == Aim::Zones => Reason::TooFewZones(losses.len()),
            Some(from) => Reason::Full(layout.shares[from].id, layout.moves.len()),
            None if gone.is_empty() => Reason::TooFewCopies(losses.len()),
            None => Reason::NoRoom(gone),
        }
    }
}

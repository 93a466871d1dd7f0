//! From the leader's knowledge to a [`Layout`], and from the improved layout to a step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::{MemberSignals, Planner, Reason, Situation, Step};
use crate::ShardFlaw;
use crate::quota::Quota;
use crate::shard_map::Condition::{Absent, Sound};
use crate::shard_map::Shard;
use crate::shard_map::layout::{Aim, Layout, Member, Piece, Takes, lacks_a_zone};

impl Planner {
    /// The times until a member is replaced: as failed, as behind, and where it holds a shard up.
    pub(super) fn deadlines(&self, it: Situation<'_>, member: NodeId) -> [Option<Duration>; 3] {
        let (timers, limit) =
            (self.timers.get(&member).copied().unwrap_or_default(), it.config.replace_after);
        let later = |time: Duration| time.saturating_add(self.away_for(member).unwrap_or_default());
        let absent = timers.absent.until(it.config.replace_majority_after.min(limit));
        [timers.failed.until(limit).map(later), timers.behind.until(limit).map(later), absent]
    }

    /// The layout after the time `ahead`, if nothing else happens. It lacks the replicas that count
    /// as lost by then, and the copies that cannot be finished. Without a time, all members that
    /// are down count as lost.
    pub(super) fn layout(&self, it: Situation<'_>, ahead: Option<Duration>) -> Layout {
        let (Situation { map, intents, signals, config, flaw, .. }, mut members) = (it, BTreeMap::new());
        let is_due = |time: Option<Duration>| time.is_some_and(|time| time <= ahead.unwrap_or(time));
        for (id, seen) in &signals.members {
            let is_leaving = intents.leaving.contains(id);
            let takes = match self.timers.get(id) {
                _ if seen.is_learner || seen.condition != Sound => Takes::Never,
                _ if is_leaving || self.away_for(*id).is_some() => Takes::ForMajority,
                _ if seen.is_damaged => Takes::IfNeeded,
                Some(timers) if timers.is_suspect(config.replace_after) => Takes::IfNeeded,
                _ => Takes::Always,
            };
            // A member that has not reported its quota is most likely like the others.
            let quota_bytes = seen.quota_bytes.or_else(|| signals.holders().find_map(|it| it.quota_bytes));
            let member = Member { quota_bytes: quota_bytes.unwrap_or(0), takes, is_leaving, ..seen.member() };
            let [failed, behind, _] = self.deadlines(it, *id);
            if !is_due(failed) && behind.is_none_or(|time| time > ahead.unwrap_or_default()) {
                members.insert(*id, member);
            }
        }
        let planned = it.sums(|load| load.bytes);
        let quota = |id: &NodeId| Quota { limit_bytes: members[id].limit_bytes(), flaw: None };
        let is_full = |id: &NodeId| members[id].lacks_room || quota(id).stops_copies(planned[id]);
        // Peaks count as far as they came together. They do before a compaction, but not in a
        // queue.
        let total = signals.total(|load| load.bytes);
        let apart = u128::from(signals.total(|load| load.peak_bytes).saturating_sub(total)).max(1);
        let together = apart.min(self.peaks[0].max(self.peaks[1]).saturating_sub(total).into());
        let pieces = map.shards.iter().zip(&signals.shards).map(|(shard, seen)| {
            let load = seen.load.as_ref().filter(|_| flaw != Some(ShardFlaw::PlannerCountsShards));
            let (bytes, peak, changes) = load.map_or((0, 0, 0), |it| (it.bytes, it.peak_bytes, it.changes));
            let peak_bytes = bytes + (u128::from(peak.saturating_sub(bytes)) * together / apart) as u64;
            let (Shard { replicas, mut target, .. }, copies) = (shard.clone(), shard.target.len());
            let lacks_majority = signals.those(&replicas, Absent).count() * 2 >= replicas.len();
            // An operator's move gets some time, unless it is a repair.
            let is_urgent = is_due(Some(self.rest(it))) || signals.those(&replicas, Sound).count() < copies;
            let is_gone = |id: &NodeId| is_due(self.deadlines(it, *id)[2]);
            let holds_up = |id: &NodeId| match lacks_majority {
                // A copy to a full disk would stall its receiver.
                true => is_gone(id) || (!replicas.contains(id) && signals.members[id].is_disk_full),
                false => is_urgent && !replicas.contains(id) && (is_gone(id) || is_full(id)),
            };
            target.retain(|id| members.contains_key(id) && !holds_up(id));
            // A replica that was to go fills such a gap at no cost.
            target.extend(signals.those(&(&replicas - &shard.target), Sound).take(copies - target.len()));
            // Members that have announced their absence must not take a majority with them.
            let away = Vec::from_iter(target.iter().copied().filter(|id| self.away_for(*id).is_some()));
            away.iter().skip((copies.max(3) - 1) / 2).for_each(|id| _ = target.remove(id));
            let lacks_source = !seen.has_sound_replica;
            let is_pinned = intents.pinned.contains(&shard.start);
            let has_one_copy = replicas.len() == 1;
            Piece {
                bytes,
                peak_bytes,
                changes,
                replicas,
                target,
                lacks_source,
                lacks_majority,
                has_one_copy,
                is_pinned,
            }
        });
        let pieces = pieces.collect();
        // A zone that has just returned is still out, or the others would fill up in its place.
        let is_zone_out = it.lacks_a_zone(|id| members.get(&id).is_some_and(|it| it.takes == Takes::Always));
        let mut layout = Layout::new(pieces, members, map.copies as usize).sparing(signals.leader);
        layout.flaw = flaw;
        layout.is_zone_out = is_zone_out;
        layout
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
    pub(super) fn shed(self, layout: &Layout) -> Option<Step> {
        let is_counted = |id| layout.shares.iter().any(|share| share.id == id);
        if !self.lacks_a_zone(is_counted) || !self.signals.is_measured() {
            return None;
        }
        let is_fit = |id: &NodeId| {
            let share = layout.shares.iter().find(|share| share.id == *id);
            share.is_some_and(|share| share.member.takes == Takes::Always)
        };
        let mut after = layout.clone();
        let givers = after.shed(|rank| {
            let Shard { replicas, target, complete, .. } = &self.map.shards[rank];
            replicas == target && replicas == complete && replicas.iter().all(is_fit)
        });
        let mut step = self.step_to(layout, Reason::TooFewCopies(0));
        let mut count = 0;
        for rank in layout.ranks().filter(|rank| after.target(*rank) != layout.target(*rank)) {
            let target = after.target(rank);
            let majority = self.map.copies as usize / 2 + 1;
            assert!(target.len() >= majority, "expected {majority} copies to stay, found {target:?}");
            step.plan.shards[rank].1 = target;
            count += 1;
        }
        (count > 0).then_some(Step { reason: Reason::Spare(givers, count), ..step })
    }

    /// The step to a layout. A lost replica stays until another takes its place, since it may
    /// return.
    pub(super) fn step_to(self, layout: &Layout, reason: Reason) -> Step {
        let mut plan = self.map.unchanged();
        let zoned = self.signals.members.iter().filter(|(_, member)| !member.zone.is_empty());
        plan.zones = zoned.map(|(id, member)| (*id, member.zone.clone())).collect();
        for rank in layout.ranks().filter(|rank| !layout.pieces[*rank].lacks_source) {
            let (Shard { replicas, target, .. }, new) = (&self.map.shards[rank], layout.target(rank));
            let mut lost = Vec::from_iter(&(replicas - &new) - &layout.pieces[rank].target);
            lost.sort_by_key(|id| (self.signals.condition(id), !target.contains(id)));
            let gaps = target.len().min(plan.copies as usize).saturating_sub(new.len());
            plan.shards[rank].1 = lost.into_iter().take(gaps).chain(new).collect();
        }
        Step { reason, wait: Duration::ZERO, plan }
    }

    /// The step that begins to improve a layout for the aims up to `last`, if there is one.
    pub(super) fn improve(self, layout: &Layout, last: Aim, moves_max: usize) -> Option<Step> {
        let mut layout = layout.clone().improved(last, moves_max);
        layout.keep_moves(layout.first_stage());
        let step = self.step_to(&layout, Reason::TooFewCopies(0));
        let targets = self.map.shards.iter().zip(&step.plan.shards).filter(|(old, new)| old.target != new.1);
        let gone: BTreeSet<NodeId> = targets.clone().flat_map(|(old, new)| &old.target - &new.1).collect();
        let announced = self.intents.leaving.iter().chain(self.intents.away.keys()).copied().collect();
        let count = targets.clone().count();
        let leaving = &gone & &announced;
        let unsound = &gone - &self.signals.those(&gone, Sound).collect();
        let without = |ids| targets.clone().filter(|it| !(&it.0.target - &it.1.1).is_disjoint(ids)).count();
        let reason = match layout.moves.iter().find_map(|it| it.from) {
            _ if !unsound.is_empty() => Reason::Unsound(unsound.clone(), without(&unsound)),
            _ if !leaving.is_empty() => Reason::Leaving(leaving.clone(), without(&leaving)),
            Some(_) if last == Aim::Zones => Reason::TooFewZones(count),
            Some(from) => Reason::Full(layout.shares[from].id, layout.moves.len()),
            None if gone.is_empty() => Reason::TooFewCopies(count),
            None => Reason::NoRoom(gone),
        };
        (count > 0).then_some(Step { reason, ..step })
    }
}

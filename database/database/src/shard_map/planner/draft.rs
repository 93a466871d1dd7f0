//! From the leader's knowledge to a [`Layout`], and from the improved layout to a step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::{Planner, Reason, Situation, Step};
use crate::ShardFlaw;
use crate::quota::Quota;
use crate::shard_map::Condition::{Absent, Sound};
use crate::shard_map::Shard;
use crate::shard_map::layout::{Aim, Layout, Member, Piece, Takes};

impl Planner {
    /// The times until a member is replaced: as failed, as behind, and where it holds a shard up.
    pub(super) fn deadlines(&self, it: Situation<'_>, member: NodeId) -> [Option<Duration>; 3] {
        let (timers, limit) =
            (self.timers.get(&member).copied().unwrap_or_default(), it.config.replace_after);
        let later = |time: Duration| time.saturating_add(self.away_for(it, member).unwrap_or_default());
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
                _ if is_leaving || self.away_for(it, *id).is_some() => Takes::ForMajority,
                Some(timers) if timers.failed.sum > config.replace_after / 2 => Takes::IfNeeded,
                _ => Takes::Always,
            };
            // A member that has not reported its quota is most likely like the others.
            let quota_bytes = seen.quota_bytes.or_else(|| signals.holders().find_map(|it| it.quota_bytes));
            let (zone, quota_bytes, lacks_room) =
                (seen.zone.clone(), quota_bytes.unwrap_or(0), seen.lacks_room);
            let [failed, behind, _] = self.deadlines(it, *id);
            if !is_due(failed) && behind.is_none_or(|time| time > ahead.unwrap_or_default()) {
                members.insert(*id, Member { zone, quota_bytes, takes, is_leaving, lacks_room });
            }
        }
        let planned = it.sums(|load| load.bytes);
        let quota = |id: &NodeId| Quota { limit_bytes: members[id].quota_bytes, flaw: None };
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
                true => is_gone(id),
                false => is_urgent && !replicas.contains(id) && (is_gone(id) || is_full(id)),
            };
            target.retain(|id| members.contains_key(id) && !holds_up(id));
            // A replica that was to go fills such a gap at no cost.
            target.extend(signals.those(&(&replicas - &shard.target), Sound).take(copies - target.len()));
            // Members that have announced their absence must not take a majority with them.
            let away = Vec::from_iter(target.iter().copied().filter(|id| self.away_for(it, *id).is_some()));
            away.iter().skip((copies.max(3) - 1) / 2).for_each(|id| _ = target.remove(id));
            let (lacks_source, is_pinned) = (!seen.has_sound_replica, intents.pinned.contains(&shard.start));
            Piece { bytes, peak_bytes, changes, replicas, target, lacks_source, lacks_majority, is_pinned }
        });
        let mut layout = Layout::new(pieces.collect(), members, map.copies as usize).sparing(signals.leader);
        layout.flaw = flaw;
        layout
    }
}

impl Situation<'_> {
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
        let (count, leaving) = (targets.clone().count(), &gone & &announced);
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

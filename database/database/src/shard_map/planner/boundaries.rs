//! The steps that the measure of a layout does not cover: splits, merges, and moves by load.

use super::{MOVES_MAX, Reason, Situation, Step, quota_or_assumed};
use crate::shard_map::layout::{Aim, Layout, Move};
use crate::shard_map::{Condition, SHARDS_MAX, Shard, placement};

impl Situation<'_> {
    /// Splits the shards that `is_due` accepts, if they have over `percent` of the usual size.
    pub(super) fn split(self, layout: &Layout, percent: u64, is_due: impl Fn(usize) -> bool) -> Option<Step> {
        let (limit, room) = (self.split_bytes(layout) / 100 * percent, SHARDS_MAX - layout.pieces.len());
        let large = layout.ranks().filter(|rank| layout.pieces[*rank].peak_bytes > limit);
        let cuts = large.filter_map(|rank| Some((rank, self.signals.shards[rank].load.clone()?.cut?)));
        let cuts = cuts.filter(|(rank, cut)| self.map.rank(cut) == *rank && self.map.span(*rank).start < cut);
        let cuts = Vec::from_iter(cuts.filter(|(rank, _)| is_due(*rank)).take(room));
        cuts.first()?;
        let mut step = self.step_to(layout, Reason::Large(cuts.iter().map(|(rank, _)| *rank).collect()));
        for (rank, cut) in cuts.into_iter().rev() {
            step.plan.shards.insert(rank + 1, (cut, step.plan.shards[rank].1.clone()));
        }
        Some(step)
    }

    pub(super) fn merge(self, layout: &Layout) -> Option<Step> {
        let ranks = self.small_pairs(layout, |rank| {
            let (one, next) = (&self.map.shards[rank], &self.map.shards[rank + 1]);
            one.target == next.target && !one.complete.is_disjoint(&next.complete)
        })?;
        let mut step = self.step_to(layout, Reason::Small(ranks.clone()));
        ranks.iter().rev().for_each(|rank| drop(step.plan.shards.remove(rank + 1)));
        Some(step)
    }

    /// Moves the smaller shard of such pairs to the members of the other one.
    pub(super) fn gather(self, before: &Layout) -> Option<Step> {
        let (mut layout, mut moved) = (before.clone(), Vec::new());
        self.small_pairs(before, |first| {
            let is_smaller = before.pieces[first].peak_bytes <= before.pieces[first + 1].peak_bytes;
            let (rank, other) = if is_smaller { (first, first + 1) } else { (first + 1, first) };
            let (own, other) = (&before.targets[rank], &before.targets[other]);
            let (givers, made) = (own.iter().filter(|at| !other.contains(at)), layout.moves.len());
            let (mut fits, mut crowding) = (own.len() == other.len() && moved.len() < MOVES_MAX, 0);
            for (from, to) in givers.zip(other.iter().filter(|at| !own.contains(at))) {
                let it = Move { rank, from: Some(*from), to: *to };
                crowding += layout.crowding(it);
                fits = fits && layout.is_harmless(it) && layout.make(Some(it));
            }
            fits = fits && crowding <= 0 && layout.first_stage() == layout.moves.len().max(made + 1);
            layout.keep_moves(if fits { layout.moves.len() } else { made });
            moved.extend(fits.then_some(rank));
            fits
        })?;
        Some(self.step_to(&layout, Reason::Apart(moved)))
    }

    /// Moves a shard away from a member with too many changes, or else splits its busiest shard.
    pub(super) fn spread_load(self, layout: &Layout, from: usize) -> Option<Step> {
        let (giver, changes) = (&layout.shares[from], |rank: usize| i128::from(layout.pieces[rank].changes));
        let gap = |it: &Move| giver.changes - layout.shares[it.to].changes;
        let mut moves = Vec::from_iter(giver.ranks.iter().flat_map(|at| layout.moves_of(*at, Some(from))));
        moves.retain(|it| layout.crowding(*it) <= 0 && layout.is_harmless(*it));
        moves.sort_by_key(|it| (-gap(it), changes(it.rank).abs_diff(gap(it) / 2)));
        let helps = |it: &&Move| (gap(it) / 8 + 1..=gap(it) / 4 * 3).contains(&changes(it.rank));
        for it in moves.iter().filter(helps).take(MOVES_MAX) {
            let mut after = layout.clone();
            after.make(Some(*it));
            let step = self.step_to(&after, Reason::Busy(giver.id, it.rank));
            // Once it has moved, the shard must not be wanted back for the sake of the balance.
            if after.sparing(self.signals.leader).move_by_size(Aim::Balance, 0).is_none() {
                return Some(step);
            }
        }
        let busiest = moves.iter().min_by_key(|it| -changes(it.rank))?;
        let is_too_busy = changes(busiest.rank) > gap(busiest) / 4 * 3;
        let has_few = layout.pieces.len() < 4 * self.shards_wanted(layout);
        let step = self.split(layout, 50, |rank| rank == busiest.rank && is_too_busy && has_few)?;
        Some(Step { reason: Reason::BusyShard(giver.id, busiest.rank), ..step })
    }

    /// The usual size of a shard: an eighth of a member's mean share, so that moves can even it
    /// out.
    fn split_bytes(self, layout: &Layout) -> u64 {
        let quota = layout.shares.iter().map(|it| quota_or_assumed(it.member.quota_bytes)).min().unwrap_or(0);
        let total = layout.pieces.iter().map(|piece| piece.peak_bytes).fold(0, u64::saturating_add);
        let share = total.saturating_mul(self.map.copies.into()) / layout.shares.len().max(1) as u64;
        (share / 8).clamp(quota / 32, quota / 8)
    }

    /// The number of shards that a rebalance would make.
    fn shards_wanted(self, layout: &Layout) -> usize {
        placement::shards_wanted(layout.shares.len(), self.map.copies as usize)
    }

    /// The first ranks of pairs of neighbours that should be one shard, and that `fits` accepts. No
    /// two pairs overlap. A cluster keeps as many shards as a rebalance would make.
    fn small_pairs(self, layout: &Layout, mut fits: impl FnMut(usize) -> bool) -> Option<Vec<usize>> {
        let (bytes_max, mut ranks) = (self.split_bytes(layout) / 2, Vec::new());
        let is_sound = |it: &Shard| self.signals.those(&it.replicas, Condition::Sound).eq(it.target.clone());
        for (rank, [one, next]) in layout.pieces.array_windows().enumerate() {
            if self.shards_wanted(layout) + ranks.len() < layout.pieces.len()
                && ranks.last().is_none_or(|last| last + 1 < rank)
                && one.peak_bytes.saturating_add(next.peak_bytes) < bytes_max
                && one.changes.saturating_add(next.changes) <= self.config.changes_min / 8
                && !(one.is_pinned || next.is_pinned || one.lacks_source || next.lacks_source)
                && !self.intents.boundaries.contains(&self.map.shards[rank + 1].start)
                && self.map.shards[rank..rank + 2].iter().all(|it| it.replicas == it.target && is_sound(it))
                && fits(rank)
            {
                ranks.push(rank);
            }
        }
        (!ranks.is_empty()).then_some(ranks)
    }
}

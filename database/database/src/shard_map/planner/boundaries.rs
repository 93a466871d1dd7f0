//! The steps that the measure of a layout does not cover: splits, merges, and moves by load.

use bytes::Bytes;
use synod_machine::NodeId;

use super::{MOVES_MAX, Obstacle, Reason, Situation, Step};
use crate::shard_map::layout::{Aim, Layout, Move};
use crate::shard_map::{Condition, SHARDS_MAX, Shard, placement};

/// A move by load is worth its copy if the shard has more changes than the gap between the two
/// members divided by this. The second figure holds if neither such a move nor a split is possible.
const WORTHWHILE_DIVISOR: i128 = 8;
const LAST_RESORT_DIVISOR: i128 = 64;
/// Load splits no shard once there are this many times as many as a rebalance would make.
const BUSY_SHARDS_FACTOR_MAX: usize = 4;

impl Situation<'_> {
    /// Splits the shards that `is_due` accepts, if they have more than `bytes_max`.
    pub(super) fn split(
        self,
        layout: &Layout,
        bytes_max: u64,
        is_due: impl Fn(usize) -> bool,
    ) -> Option<Step> {
        let large = layout.ranks().filter(|rank| layout.pieces[*rank].peak_bytes > bytes_max);
        let cuts = large.filter_map(|rank| Some((rank, self.signals.shards[rank].load.clone()?.cut?)));
        self.split_at(layout, cuts.filter(|(rank, _)| is_due(*rank)))
    }

    /// Splits shards at these keys, by ascending rank. A key outside its shard has no effect.
    fn split_at(self, layout: &Layout, cuts: impl Iterator<Item = (usize, Bytes)>) -> Option<Step> {
        let cuts = cuts.filter(|(rank, cut)| self.map.rank(cut) == *rank && self.map.span(*rank).start < cut);
        let cuts = Vec::from_iter(cuts.take(SHARDS_MAX - layout.pieces.len()));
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
    pub(super) fn spread_load(self, layout: &Layout, from: usize) -> Result<Step, Obstacle> {
        let giver = &layout.shares[from];
        let changes = |rank: usize| i128::from(layout.pieces[rank].changes);
        let gap = |it: &Move| giver.changes - layout.shares[it.to].changes;
        let mut moves = Vec::from_iter(giver.ranks.iter().flat_map(|at| layout.moves_of(*at, Some(from))));
        moves.retain(|it| layout.crowding(*it) <= 0 && layout.is_harmless(*it));
        moves.sort_by_key(|it| (-gap(it), changes(it.rank).abs_diff(gap(it) / 2)));
        let move_one = |divisor: i128| {
            let helps = |it: &&Move| (gap(it) / divisor + 1..=gap(it) / 4 * 3).contains(&changes(it.rank));
            moves.iter().filter(helps).take(MOVES_MAX).find_map(|it| self.move_by_load(layout, *it, giver.id))
        };
        if let Some(step) = move_one(WORTHWHILE_DIVISOR) {
            return Ok(step);
        }
        let rank = giver.ranks.iter().copied().max_by_key(|rank| changes(*rank)).ok_or(Obstacle::NoSource)?;
        let obstacle = match moves.iter().find(|it| it.rank == rank) {
            None if layout.pieces[rank].is_pinned => Obstacle::Pinned,
            None => Obstacle::NoMember,
            Some(best) if changes(rank) <= gap(best) / 4 * 3 => Obstacle::Uneven,
            Some(_) if layout.pieces.len() >= BUSY_SHARDS_FACTOR_MAX * self.shards_wanted(layout) => {
                Obstacle::ManyShards
            }
            Some(_) => match self.split_by_load(layout, rank) {
                Some(step) => return Ok(Step { reason: Reason::BusyShard(giver.id, rank), ..step }),
                None => Obstacle::Indivisible,
            },
        };
        move_one(LAST_RESORT_DIVISOR).ok_or(obstacle)
    }

    fn move_by_load(self, layout: &Layout, it: Move, giver: NodeId) -> Option<Step> {
        let mut after = layout.clone();
        after.make(Some(it));
        let step = self.step_to(&after, Reason::Busy(giver, it.rank));
        // Once it has moved, the shard must not be wanted back for the sake of the balance.
        after.sparing(self.signals.leader).move_by_size(Aim::Balance, 0).is_none().then_some(step)
    }

    /// Replicas of an earlier version know only the cut by bytes, which helps in a large shard.
    fn split_by_load(self, layout: &Layout, rank: usize) -> Option<Step> {
        let cut = self.signals.shards[rank].load.as_ref()?.busy_cut.clone();
        let bytes_max = self.split_bytes(layout, layout.quotas().median) / 2;
        self.split_at(layout, cut.into_iter().map(|cut| (rank, cut)))
            .or_else(|| self.split(layout, bytes_max, |other| other == rank))
    }

    /// The usual size of a shard: an eighth of a member's mean share, so that moves can even it
    /// out. It is bounded by shares of `quota`.
    pub(super) fn split_bytes(self, layout: &Layout, quota: u64) -> u64 {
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
        // A repair may split down to this measure, and a merge must not undo that.
        let bytes_max = self.split_bytes(layout, layout.quotas().least) / 2;
        let mut ranks = Vec::new();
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

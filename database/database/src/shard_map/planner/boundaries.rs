//! The steps that the measure of a layout does not cover: splits, merges, and moves by load.
//!
//! A `Layout` places the shards, its `pieces`, on the members, its `shares`. Its *measure* is the
//! score that the planner's other moves improve (`shard_map/layout/`). A shard is named by its
//! *rank*, its place in the map, and a member by its place in `shares`. The *load* of a shard or a
//! member is its number of changes in a second.
//!
//! A move by load narrows the *gap* between the loads of its giver and its taker. If they have 1000
//! and 200 changes, the gap is 800, and a shard with 400 would close it. A shard with more than 100
//! is worth its copy, and one with more than 600 overshoots. If the giver's busiest shard
//! overshoots and no other move is worthwhile, that shard is split.

use bytes::Bytes;
use synod_machine::NodeId;

use super::{MOVES_MAX, Obstacle, Reason, Situation, Step};
use crate::shard_map::layout::{Aim, Layout, Move};
use crate::shard_map::{Condition, SHARDS_MAX, Shard, placement};

/// A move by load is worth its copy if the shard has more changes than the gap between the two
/// members divided by this.
const WORTHWHILE_DIVISOR: i128 = 8;
/// The divisor that applies if neither a worthwhile move nor a split is possible.
const LAST_RESORT_DIVISOR: i128 = 64;
/// No shard is split for its load once there are this many times as many shards as a rebalance
/// would make.
const BUSY_SHARDS_FACTOR_MAX: usize = 4;

/// A possible move by load, with the figures by which it is judged.
struct LoadMove {
    the_move: Move,
    /// The load of the shard.
    changes: i128,
    /// The giver's load less the taker's, before the move.
    gap: i128,
}

impl LoadMove {
    /// Whether over half of the gap would open again on the other side.
    fn overshoots(&self) -> bool {
        self.changes > self.gap / 4 * 3
    }

    /// Whether the shard has more changes than the gap divided by `divisor`, but not too many.
    fn helps(&self, divisor: i128) -> bool {
        self.changes > self.gap / divisor && !self.overshoots()
    }
}

impl Situation<'_> {
    /// Splits the shards that `is_due` accepts, if they have more than `bytes_max`.
    pub(super) fn split(
        self,
        layout: &Layout,
        bytes_max: u64,
        is_due: impl Fn(usize) -> bool,
    ) -> Option<Step> {
        let large = layout.ranks().filter(|rank| layout.pieces[*rank].peak_bytes > bytes_max);
        let cuts = large.filter_map(|rank| {
            let cut = self.signals.shards[rank].load.as_ref()?.cut.clone()?;
            Some((rank, cut))
        });
        self.split_at(layout, cuts.filter(|(rank, _)| is_due(*rank)))
    }

    /// Splits shards at these keys, by ascending rank. A key outside its shard has no effect.
    fn split_at(self, layout: &Layout, cuts: impl Iterator<Item = (usize, Bytes)>) -> Option<Step> {
        let cuts = cuts.filter(|(rank, cut)| self.map.rank(cut) == *rank && self.map.span(*rank).start < cut);
        let cuts = Vec::from_iter(cuts.take(SHARDS_MAX - layout.pieces.len()));
        if cuts.is_empty() {
            return None;
        }

        let mut step = self.step_to(layout, Reason::Large(cuts.iter().map(|(rank, _)| *rank).collect()));
        // The last one comes first, so that the other ranks stay valid.
        for (rank, cut) in cuts.into_iter().rev() {
            let (_, target) = &step.plan.shards[rank];
            step.plan.shards.insert(rank + 1, (cut, target.clone()));
        }
        Some(step)
    }

    /// Merges the small neighbours that are at the same members.
    pub(super) fn merge(self, layout: &Layout) -> Option<Step> {
        let ranks = self.small_pairs(layout, |rank| {
            let one = &self.map.shards[rank];
            let next = &self.map.shards[rank + 1];
            // A plan may merge them only if some replica is complete in both.
            one.target == next.target && !one.complete.is_disjoint(&next.complete)
        })?;
        let mut step = self.step_to(layout, Reason::Small(ranks.clone()));
        for rank in ranks.iter().rev() {
            step.plan.shards.remove(rank + 1);
        }
        Some(step)
    }

    /// Prepares merges of small neighbours: the smaller one moves to the members of the other.
    pub(super) fn gather(self, before: &Layout) -> Option<Step> {
        let mut layout = before.clone();
        let mut moved = Vec::new();
        // The callback makes the moves. The pairs themselves only show whether there was any.
        self.small_pairs(before, |first| {
            let is_smaller = before.pieces[first].peak_bytes <= before.pieces[first + 1].peak_bytes;
            let (smaller, larger) = if is_smaller { (first, first + 1) } else { (first + 1, first) };
            let fits = moved.len() < MOVES_MAX
                && try_to_move(&mut layout, smaller, &before.targets[smaller], &before.targets[larger]);
            if fits {
                moved.push(smaller);
            }
            fits
        })?;
        Some(self.step_to(&layout, Reason::Apart(moved)))
    }

    /// Moves a shard away from the member `from`, which has too many changes, or else splits its
    /// busiest shard.
    pub(super) fn spread_load(self, layout: &Layout, from: usize) -> Result<Step, Obstacle> {
        let giver = &layout.shares[from];
        let moves = load_moves(layout, from);
        let move_one = |divisor: i128| {
            let helpful = moves.iter().filter(|it| it.helps(divisor));
            helpful.take(MOVES_MAX).find_map(|it| self.move_by_load(layout, it.the_move, giver.id))
        };
        if let Some(step) = move_one(WORTHWHILE_DIVISOR) {
            return Ok(step);
        }

        let busiest = giver.ranks.iter().copied().max_by_key(|rank| layout.pieces[*rank].changes);
        let rank = busiest.ok_or(Obstacle::NoSource)?;
        let best_move = moves.iter().find(|it| it.the_move.rank == rank);
        match self.split_if_too_busy(layout, rank, best_move) {
            Ok(step) => Ok(Step { reason: Reason::BusyShard(giver.id, rank), ..step }),
            Err(obstacle) => move_one(LAST_RESORT_DIVISOR).ok_or(obstacle),
        }
    }

    /// Splits a shard if even its best move overshoots. The error says why the shard is neither
    /// moved nor split.
    fn split_if_too_busy(
        self,
        layout: &Layout,
        rank: usize,
        best_move: Option<&LoadMove>,
    ) -> Result<Step, Obstacle> {
        let Some(best_move) = best_move else {
            return Err(if layout.pieces[rank].is_pinned { Obstacle::Pinned } else { Obstacle::NoMember });
        };
        if !best_move.overshoots() {
            return Err(Obstacle::Uneven);
        }
        if layout.pieces.len() >= BUSY_SHARDS_FACTOR_MAX * self.shards_wanted(layout) {
            return Err(Obstacle::ManyShards);
        }
        self.split_by_load(layout, rank).ok_or(Obstacle::Indivisible)
    }

    /// The step for a move by load, unless the layout would then need a move by size.
    fn move_by_load(self, layout: &Layout, the_move: Move, giver: NodeId) -> Option<Step> {
        let mut after = layout.clone();
        after.make(the_move);
        let step = self.step_to(&after, Reason::Busy(giver, the_move.rank));
        // The planner also evens out the members' sizes, and counts the leader's work for the log
        // as bytes in that. If it found a move by size in the new layout, that could undo this one.
        let move_back = after.with_log_work_of(self.signals.leader).move_by_size(Aim::Balance, 0);
        move_back.is_none().then_some(step)
    }

    /// Splits a shard at the key that divides its changes. Replicas of an earlier version know only
    /// the cut by bytes, which helps in a large shard.
    fn split_by_load(self, layout: &Layout, rank: usize) -> Option<Step> {
        let cut = self.signals.shards[rank].load.as_ref()?.busy_cut.clone();
        let bytes_max = self.split_bytes(layout, layout.quotas().median) / 2;
        self.split_at(layout, cut.into_iter().map(|cut| (rank, cut)))
            .or_else(|| self.split(layout, bytes_max, |other| other == rank))
    }

    /// The size above which a shard is split: an eighth of a member's mean share, so that moves can
    /// even it out. It is between a 32nd and an eighth of `quota`.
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
        // A repair may split any shard above the size that follows from the least quota. A merge
        // must not undo that, so a merged shard has to stay below half of that size.
        let bytes_max = self.split_bytes(layout, layout.quotas().least) / 2;
        let is_at_rest = |shard: &Shard| {
            let sound = self.signals.members_in_condition(&shard.replicas, Condition::Sound);
            shard.replicas == shard.target && sound.eq(shard.target.iter().copied())
        };

        let mut ranks = Vec::new();
        for (rank, [one, next]) in layout.pieces.array_windows().enumerate() {
            let has_spare_shard = self.shards_wanted(layout) + ranks.len() < layout.pieces.len();
            let overlaps = ranks.last().is_some_and(|last| last + 1 >= rank);
            let is_small = one.peak_bytes.saturating_add(next.peak_bytes) < bytes_max;
            let is_idle = one.changes.saturating_add(next.changes) <= self.config.changes_min / 8;
            if !has_spare_shard || overlaps || !is_small || !is_idle {
                continue;
            }

            let must_stay = one.is_pinned
                || next.is_pinned
                || one.lacks_source
                || next.lacks_source
                || self.intents.boundaries.contains(&self.map.shards[rank + 1].start);
            if !must_stay && self.map.shards[rank..rank + 2].iter().all(is_at_rest) && fits(rank) {
                ranks.push(rank);
            }
        }
        (!ranks.is_empty()).then_some(ranks)
    }
}

/// The moves away from the member `from` that do no harm and cost no zone. The idlest takers come
/// first, each with the shard that would close the gap best.
fn load_moves(layout: &Layout, from: usize) -> Vec<LoadMove> {
    let giver = &layout.shares[from];
    let with_figures = |the_move: Move| LoadMove {
        the_move,
        changes: i128::from(layout.pieces[the_move.rank].changes),
        gap: giver.changes - layout.shares[the_move.to].changes,
    };
    let all = giver.ranks.iter().flat_map(|rank| layout.moves_of(*rank, Some(from)));
    let harmless = all.filter(|it| layout.crowding(*it) <= 0 && layout.is_harmless(*it));
    let mut moves = Vec::from_iter(harmless.map(with_figures));
    moves.sort_by_key(|it| (-it.gap, it.changes.abs_diff(it.gap / 2)));
    moves
}

/// Moves a shard from the members `own` to the members `wanted`, and returns whether it did. If
/// that would do harm, cost a zone, or have to wait for room, it takes its moves back.
fn try_to_move(layout: &mut Layout, rank: usize, own: &[usize], wanted: &[usize]) -> bool {
    if own.len() != wanted.len() {
        return false;
    }
    let givers = own.iter().filter(|at| !wanted.contains(at));
    let takers = wanted.iter().filter(|at| !own.contains(at));

    let earlier_moves = layout.moves.len();
    // The change in the number of pairs of copies that share a zone.
    let mut crowding = 0;
    for (from, to) in givers.zip(takers) {
        let the_move = Move { rank, from: Some(*from), to: *to };
        if !layout.is_harmless(the_move) {
            layout.keep_moves(earlier_moves);
            return false;
        }
        crowding += layout.crowding(the_move);
        layout.make(the_move);
    }

    let has_moved = layout.moves.len() > earlier_moves;
    // The first stage has the moves whose takers have room before any old replica is dropped.
    let fits = has_moved && crowding <= 0 && layout.first_stage() == layout.moves.len();
    if !fits {
        layout.keep_moves(earlier_moves);
    }
    fits
}

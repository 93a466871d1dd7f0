//! The rules of the planner. Each makes one kind of step, or none.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;

use super::draft::{Draft, FULL};
use super::{AutoMode, MemberSignals, Reason, Step};
use crate::ShardFlaw;
use crate::shard_map::{Condition, SHARDS_MAX, placement};

/// Above this fill a member gets room at once, also right after an operator's plan.
const TIGHT: u64 = FULL / 10 * 7;
/// Members whose fills differ by less are always even enough.
const GAP_MIN: u64 = FULL / 16;
/// The most shards that one step moves.
const MOVES_MAX: usize = 8;

/// Replaces the replicas that have been unsound for long. `unsound_for` gives that time.
pub fn repair(mut draft: Draft<'_>, unsound_for: &dyn Fn(NodeId) -> Option<Duration>) -> Option<Step> {
    let (map, signals, config) = (draft.situation.map, draft.situation.signals, draft.situation.config);
    let is_absent =
        |id: &&NodeId| signals.members.get(id).is_some_and(|it| it.condition == Condition::Absent);
    let absent: BTreeSet<_> = map.shards.iter().flat_map(|shard| &shard.target).filter(is_absent).collect();
    // So many members are more likely cut off than lost, and the others may lack the room.
    if absent.len() * 3 > signals.members.len() {
        return None;
    }
    let mut due = Vec::new();
    for (rank, shard) in
        map.shards.iter().enumerate().filter(|(rank, _)| signals.shards[*rank].has_sound_replica)
    {
        let lacks_majority = shard.replicas.iter().filter(is_absent).count() * 2 >= shard.replicas.len();
        for member in &shard.target {
            let is_urgent = lacks_majority && is_absent(&member);
            let after = if is_urgent { config.replace_majority_after } else { Duration::MAX }
                .min(config.replace_after);
            due.extend(unsound_for(*member).map(|time| (after.saturating_sub(time), rank, *member)));
        }
    }
    due.sort_by_key(|(wait, rank, _)| (*wait, Reverse(draft.bytes(*rank))));
    let (mut first_wait, mut members, mut ranks) = (None, BTreeSet::new(), BTreeSet::new());
    for (wait, rank, member) in due {
        if first_wait.is_none_or(|first| first == wait)
            && let Some(receiver) = draft.receiver(rank, Some(member))
        {
            draft.hand_over(rank, member, receiver);
            first_wait = Some(wait);
            members.insert(member);
            ranks.insert(rank);
        }
    }
    Some(draft.finish(Reason::Unsound(members, ranks.len()), first_wait?))
}

/// The next step that replaces no unsound replica. `rest` is left of the pause after the last plan, and `busy` has
/// the members with too many changes, each with the time for which that has lasted.
pub fn upkeep(
    draft: &Draft<'_>,
    mode: AutoMode,
    (rest, is_own_plan): (Duration, bool),
    busy: &BTreeMap<NodeId, Duration>,
) -> Option<Step> {
    if let Some(step) = redirect(draft.clone(), mode) {
        return Some(Step { wait: if is_own_plan { Duration::ZERO } else { rest }, ..step });
    }
    let (map, signals) = (draft.situation.map, draft.situation.signals);
    // A move that cannot end must not hold up the other shards.
    let is_under_way = |rank: usize| {
        map.shards[rank].replicas != map.shards[rank].target
            && signals.shards[rank].has_sound_replica
            && draft.target(rank).iter().all(|member| draft.is_sound(*member))
    };
    if draft.ranks().any(is_under_way) || !draft.is_measured() {
        return None;
    }
    let is_tight = draft.holders().any(|member| draft.fill(member) > TIGHT);
    let wait = if is_own_plan || is_tight { Duration::ZERO } else { rest };
    let rules: &[fn(&mut Draft<'_>) -> Option<Reason>] = match mode {
        AutoMode::On => &[complete, spread_zones, merge, relieve, split, make_room, gather],
        _ => &[complete, spread_zones],
    };
    let by_size = rules.iter().find_map(|rule| {
        let mut draft = draft.clone();
        rule(&mut draft).map(|reason| draft.finish(reason, wait))
    });
    by_size.or_else(|| {
        let mut busy: Vec<_> = busy.iter().filter(|_| mode == AutoMode::On).collect();
        busy.sort_by_key(|(member, lasted)| Reverse((**lasted, draft.changes_of(**member))));
        busy.into_iter().find_map(|(member, lasted)| {
            let (mut draft, left) =
                (draft.clone(), draft.situation.config.load_lasts.saturating_sub(*lasted));
            spread_load(&mut draft, *member).map(|reason| draft.finish(reason, left.max(rest)))
        })
    })
}

/// Takes the shards that they cannot copy away from members that are full. A move of a shard that has
/// all its copies is no repair.
fn redirect(mut draft: Draft<'_>, mode: AutoMode) -> Option<Step> {
    let mut members = BTreeSet::new();
    for (rank, shard) in draft.situation.map.shards.iter().enumerate() {
        let sound = shard.replicas.iter().filter(|id| draft.is_sound(**id)).count();
        let is_concerned = mode == AutoMode::On || sound < shard.target.len();
        for member in shard.target.difference(&shard.replicas).filter(|_| is_concerned) {
            if draft.member(*member).is_some_and(|member| member.lacks_room)
                && let Some(receiver) = draft.receiver(rank, Some(*member))
            {
                draft.hand_over(rank, *member, receiver);
                members.insert(*member);
            }
        }
    }
    (!members.is_empty()).then(|| draft.finish(Reason::NoRoom(members), Duration::ZERO))
}

fn complete(draft: &mut Draft<'_>) -> Option<Reason> {
    let mut count = 0;
    for rank in draft.ranks() {
        if draft.target(rank).len() < draft.plan.copies as usize
            && draft.is_movable(rank)
            && let Some(receiver) = draft.receiver(rank, None)
        {
            draft.give(rank, receiver);
            count += 1;
        }
    }
    (count > 0).then_some(Reason::TooFewCopies(count))
}

/// A repair during the outage of a zone leaves two copies in another one.
fn spread_zones(draft: &mut Draft<'_>) -> Option<Reason> {
    let mut count = 0;
    for rank in draft.ranks() {
        let crowded =
            draft.target(rank).iter().copied().filter(|id| draft.neighbours(rank, *id, Some(*id)) > 0);
        if let Some(from) = crowded.max_by_key(|id| draft.fill(*id)).filter(|_| draft.is_movable(rank))
            && let Some(to) =
                draft.receiver(rank, Some(from)).filter(|to| draft.neighbours(rank, *to, None) == 0)
        {
            draft.hand_over(rank, from, to);
            count += 1;
        }
    }
    (count > 0).then_some(Reason::TooFewZones(count))
}

/// The size above which a shard is split: an eighth of a member's mean share, so that moves can
/// even the members out.
fn split_bytes(draft: &Draft<'_>) -> u64 {
    let quotas = draft.holders().filter_map(|member| draft.member(member)).map(MemberSignals::quota);
    let quota = quotas.min().unwrap_or(u64::MAX);
    (draft.mean(|member| draft.bytes_of(member)) / 8).clamp(quota / 32, quota / 8)
}

fn split(draft: &mut Draft<'_>) -> Option<Reason> {
    let (limit, room) = (split_bytes(draft), SHARDS_MAX - draft.plan.shards.len());
    let large = draft.ranks().filter(|rank| draft.bytes(*rank) > limit && can_cut(draft, *rank));
    let ranks: Vec<usize> = large.take(room).collect();
    ranks.iter().rev().for_each(|rank| cut(draft, *rank));
    (!ranks.is_empty()).then_some(Reason::Large(ranks))
}

fn can_cut(draft: &Draft<'_>, rank: usize) -> bool {
    let span = draft.situation.map.span(rank);
    draft
        .load(rank)
        .and_then(|load| load.cut.as_ref())
        .is_some_and(|cut| *cut > span.start && span.contains(cut))
}

fn cut(draft: &mut Draft<'_>, rank: usize) {
    let start = draft.load(rank).and_then(|load| load.cut.clone()).expect("the shard can be cut");
    draft.plan.shards.insert(rank + 1, (start, draft.target(rank).clone()));
}

/// The number of shards that a rebalance would make.
fn shards_wanted(draft: &Draft<'_>) -> usize {
    placement::shards_wanted(draft.holders().count(), draft.plan.copies as usize)
}

/// The first ranks of pairs of neighbours that should be one shard, and that `fits` accepts. No two
/// pairs overlap. A cluster keeps as many shards as a rebalance would make.
fn small_pairs(draft: &mut Draft<'_>, mut fits: impl FnMut(&mut Draft<'_>, usize) -> bool) -> Vec<usize> {
    let (bytes_max, changes_max) = (split_bytes(draft) / 2, draft.situation.config.changes_min / 8);
    let (mut ranks, surplus) = (Vec::new(), draft.plan.shards.len().saturating_sub(shards_wanted(draft)));
    for (rank, next) in draft.ranks().zip(draft.ranks().skip(1)) {
        let is_usable =
            |rank| draft.is_movable(rank) && draft.target(rank).iter().all(|id| draft.is_sound(*id));
        if ranks.len() < surplus
            && ranks.last().is_none_or(|last| last + 1 < rank)
            && draft.bytes(rank).saturating_add(draft.bytes(next)) < bytes_max
            && draft.changes(rank).saturating_add(draft.changes(next)) <= changes_max
            && is_usable(rank)
            && is_usable(next)
            && fits(draft, rank)
        {
            ranks.push(rank);
        }
    }
    ranks
}

fn merge(draft: &mut Draft<'_>) -> Option<Reason> {
    let shards = &draft.situation.map.shards;
    let are_together = |draft: &mut Draft<'_>, rank: usize| {
        draft.target(rank) == draft.target(rank + 1)
            && !shards[rank].complete.is_disjoint(&shards[rank + 1].complete)
    };
    let ranks = small_pairs(draft, are_together);
    ranks.iter().rev().for_each(|rank| drop(draft.plan.shards.remove(rank + 1)));
    (!ranks.is_empty()).then_some(Reason::Small(ranks))
}

/// Moves the smaller shard of such pairs to the members of the other one.
fn gather(draft: &mut Draft<'_>) -> Option<Reason> {
    let mut moved = Vec::new();
    small_pairs(draft, |draft, first| {
        let (rank, other) =
            if draft.bytes(first) < draft.bytes(first + 1) { (first, first + 1) } else { (first + 1, first) };
        let (from, to) = (draft.target(rank).clone(), draft.target(other).clone());
        let has_room = |member: &NodeId| draft.has_room(rank, *member) && draft.fill(*member) < TIGHT;
        let fits = from != to
            && from.len() == to.len()
            && draft.zones(other) >= draft.zones(rank)
            && to.difference(&from).all(has_room);
        if fits {
            from.difference(&to)
                .zip(to.difference(&from))
                .for_each(|(from, to)| draft.hand_over(rank, *from, *to));
            moved.push(rank);
        }
        fits
    });
    (!moved.is_empty()).then_some(Reason::Apart(moved))
}

/// Makes room at the members that are nearly full. This cannot wait for the splits: under fast
/// growth some shard is always too large.
fn relieve(draft: &mut Draft<'_>) -> Option<Reason> {
    make_room_above(draft, TIGHT)
}

fn make_room(draft: &mut Draft<'_>) -> Option<Reason> {
    make_room_above(draft, 0)
}

fn make_room_above(draft: &mut Draft<'_>, fill: u64) -> Option<Reason> {
    let mut givers = Vec::new();
    while let Some((rank, from, to)) = move_by_size(draft)
        && givers.len() < MOVES_MAX
        && draft.fill(from) > fill
    {
        draft.hand_over(rank, from, to);
        givers.push(from);
    }
    Some(Reason::Full(*givers.first()?, givers.len()))
}

/// A replica to move, from as full a member as possible to as empty a one as possible.
fn move_by_size(draft: &Draft<'_>) -> Option<(usize, NodeId, NodeId)> {
    let is_restless = draft.situation.flaw == Some(ShardFlaw::PlannerOvershoots);
    let mut members: Vec<NodeId> = draft.holders().collect();
    members.sort_by_key(|member| draft.fill(*member));
    let usual = GAP_MIN.max(draft.mean(|member| draft.fill(member)) / 5);
    members.iter().rev().find_map(|&from| {
        let tolerance = if is_restless {
            0
        } else if draft.fill(from) > TIGHT {
            GAP_MIN
        } else {
            usual
        };
        members.iter().find_map(|&to| {
            let gap = draft.fill(from).checked_sub(draft.fill(to)).filter(|gap| *gap > tolerance)?;
            // The gap shrinks by this much, and may then open on the other side.
            let effect = |rank| draft.fill_by(from, draft.bytes(rank)) + draft.fill_by(to, draft.bytes(rank));
            let helps = |rank| is_restless || (gap / 256..=gap + gap / 2).contains(&effect(rank));
            let ranks = draft.ranks().filter(|rank| draft.may_move(*rank, from, to) && helps(*rank));
            Some((ranks.min_by_key(|rank| gap.abs_diff(effect(*rank)))?, from, to))
        })
    })
}

/// Moves a shard away from a member with too many changes, or else splits its busiest shard.
fn spread_load(draft: &mut Draft<'_>, from: NodeId) -> Option<Reason> {
    let mut members: Vec<NodeId> = draft.holders().collect();
    members.sort_by_key(|member| draft.changes_of(*member));
    let gap_to = |draft: &Draft<'_>, to| draft.changes_of(from).saturating_sub(draft.changes_of(to));
    for &to in &members {
        let gap = gap_to(draft, to);
        let helps = |rank| (gap / 8 + 1..=gap / 4 * 3).contains(&draft.changes(rank));
        let mut ranks: Vec<usize> =
            draft.ranks().filter(|rank| helps(*rank) && draft.may_move(*rank, from, to)).collect();
        ranks.sort_by_key(|rank| draft.changes(*rank).abs_diff(gap / 2));
        for rank in ranks {
            draft.hand_over(rank, from, to);
            // Once it has moved, the shard must not be wanted back for the sake of room.
            let is_even = |member: &NodeId| {
                let fills = [draft.fill(*member), draft.fill(from), draft.fill(to)];
                let tolerance = GAP_MIN.max(draft.mean(|member| draft.fill(member)) / 5);
                fills[2] <= TIGHT.min(fills[0] + tolerance) && fills[0] <= fills[1] + tolerance
            };
            if members.iter().all(is_even) {
                return Some(Reason::Busy(from, rank));
            }
            draft.hand_over(rank, to, from);
        }
    }
    let own = draft.ranks().filter(|rank| draft.target(*rank).contains(&from));
    let rank = own.max_by_key(|rank| draft.changes(*rank))?;
    let splits = draft.changes(rank) > gap_to(draft, *members.first()?) / 4 * 3
        && draft.bytes(rank) > split_bytes(draft) / 2
        && draft.plan.shards.len() < SHARDS_MAX.min(4 * shards_wanted(draft))
        && can_cut(draft, rank);
    splits.then(|| cut(draft, rank)).map(|()| Reason::BusyShard(from, rank))
}

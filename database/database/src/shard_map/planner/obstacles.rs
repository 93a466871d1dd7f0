//! Why the planner leaves a shard as it is, although something is wrong with it.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_storage::kv::{Span, successor};

use super::{AutoMode, Planner, Situation};
use crate::shard_map::Condition;
use crate::shard_map::layout::{Aim, Layout, Takes};

/// The ranks of the shards that miss an aim, by that aim and by what keeps them from it.
#[doc(hidden)]
pub type Obstacles = BTreeMap<(Aim, Obstacle), Vec<usize>>;

/// What keeps the planner from a step.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Off,
    Unmeasured,
    Away,
    Copying,
    Pinned,
    Suspect,
    NoSource,
    NoMember,
    NoRoom,
    /// The shard is a single key, whose history fills its members.
    SingleKey,
    /// A zone is out, and the others would become too full with its copies.
    ZoneOut,
    /// No key divides the changes of the shard.
    Indivisible,
    /// There are too many shards for a further split by load.
    ManyShards,
    /// A move by load would make some member much fuller than another.
    Uneven,
}

impl Planner {
    /// The obstacles of all shards. There is none to a repair that only waits for its time.
    pub(super) fn obstacles(&self, it: Situation<'_>, has_step: bool) -> Obstacles {
        let layout = self.layout(it, None);
        let mut obstacles = Obstacles::new();
        let best = layout.clone().improved(Aim::Zones, usize::MAX);
        let is_measured = it.signals.is_measured();
        let is_away = |id: &_| self.away_for(*id).is_some();
        let is_moving = it.map.shards.iter().any(|shard| shard.replicas != shard.target);
        let needs = layout.ranks().filter_map(|rank| Some((rank, layout.need(rank)?.0)));
        for (rank, aim) in needs.filter(|_| it.map.is_divided()) {
            let piece = &layout.pieces[rank];
            let Span { start, end } = it.map.span(rank);
            let lost = &it.map.shards[rank].target - &piece.target;
            let is_awaited = !lost.is_empty() && !piece.target.iter().any(is_away) && !piece.lacks_majority;
            let is_filled = |at: &usize| piece.bytes > layout.shares[*at].member.quota_bytes / 4;
            let is_one_key = end == Some(successor(&start)) && layout.targets[rank].iter().any(is_filled);
            // These moves are still needed when the planner has done all that it can.
            let mut left = best.need(rank).filter(|need| need.0 == aim).map(|need| need.1);
            left.iter_mut().for_each(|it| it.retain(|it| best.shares[it.to].member.takes <= Takes::IfNeeded));
            let obstacle = match left.as_deref() {
                _ if piece.lacks_source => Obstacle::NoSource,
                _ if is_awaited && lost.iter().all(is_away) => Obstacle::Away,
                _ if aim == Aim::Zones && it.intents.away.keys().any(is_away) => Obstacle::Away,
                _ if !is_measured => Obstacle::Unmeasured,
                Some(_) if aim == Aim::Room && is_one_key => Obstacle::SingleKey,
                Some([]) => Obstacle::NoMember,
                left if it.mode == AutoMode::Off && (left.is_none() || aim == Aim::Room) => Obstacle::Off,
                Some(moves) if best.is_pinned(moves[0], aim) => Obstacle::Pinned,
                Some(moves) if moves.iter().any(|it| best.is_spare_in_vain(*it)) => Obstacle::ZoneOut,
                Some(moves) if moves.iter().any(|it| !best.is_welcome(*it, aim)) => Obstacle::Suspect,
                Some(_) => Obstacle::NoRoom,
                None if is_moving && !has_step => Obstacle::Copying,
                None => continue,
            };
            // A sound replica counts as lost only because its member is about to be away.
            let sound = it.signals.those(&(&lost & &piece.replicas), Condition::Sound).count();
            let is_complete = piece.target.len() + sound >= it.map.copies as usize;
            let aim = if aim == Aim::Copies && is_complete { Aim::Evacuation } else { aim };
            obstacles.entry((aim, obstacle)).or_default().push(rank);
        }
        if it.map.is_divided() && is_measured && !has_step {
            self.add_load_obstacles(it, &layout, &mut obstacles);
        }
        obstacles
    }

    /// Names the busiest shard of each member that has had too many changes for long enough.
    fn add_load_obstacles(&self, it: Situation<'_>, layout: &Layout, obstacles: &mut Obstacles) {
        for (at, share) in layout.shares.iter().enumerate() {
            let left = self.timers.get(&share.id).and_then(|timers| timers.busy.until(it.config.load_lasts));
            let busiest = share.ranks.iter().copied().max_by_key(|rank| layout.pieces[*rank].changes);
            let (Some(Duration::ZERO), Some(rank)) = (left, busiest) else { continue };
            let obstacle = if it.mode != AutoMode::On {
                Obstacle::Off
            } else if self.awaits_return() {
                Obstacle::Away
            } else if it.is_copying() {
                Obstacle::Copying
            } else if let Err(obstacle) = it.spread_load(layout, at) {
                obstacle
            } else {
                continue;
            };
            let ranks = obstacles.entry((Aim::Load, obstacle)).or_default();
            if !ranks.contains(&rank) {
                ranks.push(rank);
            }
        }
    }
}

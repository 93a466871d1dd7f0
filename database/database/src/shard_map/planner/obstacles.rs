//! Why the planner leaves a shard as it is, although something is wrong with it.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_storage::kv::{Span, successor};

use super::{AutoMode, Planner, Situation};
use crate::shard_map::Condition;
use crate::shard_map::layout::{Aim, Layout, Need, Takes};

/// The ranks of the shards that miss an aim, by that aim and by what keeps them from it.
#[doc(hidden)]
pub type Obstacles = BTreeMap<(Aim, Obstacle), Vec<usize>>;

/// What keeps the planner from a step.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The [`AutoMode`] does not allow the step.
    Off,
    /// The sizes of some shards, or the quotas of some members, are not known yet.
    Unmeasured,
    /// The planner waits for a member whose absence was announced.
    Away,
    /// Other moves have to end first.
    Copying,
    /// An operator has pinned the shard.
    Pinned,
    /// A member could take the shard, but is suspect.
    Suspect,
    /// The shard has no sound replica from which to copy.
    NoSource,
    /// No member can take the shard.
    NoMember,
    /// The members that could take the shard have no room for it.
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

/// What the obstacles of all shards are judged by.
struct Survey<'a> {
    situation: Situation<'a>,
    /// The present layout, without the members that are down.
    layout: &'a Layout,
    /// That layout when the planner has done all that it can.
    best: Layout,
    is_measured: bool,
    /// Whether a move is under way, and the planner has no step meanwhile.
    awaits_move: bool,
}

impl Planner {
    /// The obstacles of all shards. A repair that only waits for its time has none. `has_step` says
    /// whether the planner has a step to take.
    pub(super) fn obstacles(&self, situation: Situation<'_>, has_step: bool) -> Obstacles {
        let mut obstacles = Obstacles::new();
        if !situation.map.is_divided() {
            return obstacles;
        }
        let layout = self.layout(situation, None);
        let is_moving = situation.map.shards.iter().any(|shard| shard.replicas != shard.target);
        let survey = Survey {
            situation,
            layout: &layout,
            best: layout.clone().improved(Aim::Zones, usize::MAX),
            is_measured: situation.signals.is_measured(),
            awaits_move: is_moving && !has_step,
        };

        for rank in layout.ranks() {
            let Some(Need { aim, .. }) = layout.need(rank) else { continue };
            let Some(obstacle) = self.obstacle(&survey, rank, aim) else { continue };

            // A sound replica counts as lost only because its member is about to be away. If the
            // shard has all its copies with these, it lacks no copy, but has to leave those
            // members.
            let piece = &layout.pieces[rank];
            let lost = &situation.map.shards[rank].target - &piece.target;
            let sound = situation.signals.those(&(&lost & &piece.replicas), Condition::Sound).count();
            let is_complete = piece.target.len() + sound >= situation.map.copies as usize;
            let aim = if aim == Aim::Copies && is_complete { Aim::Evacuation } else { aim };
            obstacles.entry((aim, obstacle)).or_default().push(rank);
        }
        if survey.is_measured && !has_step {
            self.add_load_obstacles(situation, &layout, &mut obstacles);
        }
        obstacles
    }

    /// What keeps a shard from the aim that it misses; `None` if the planner will get to it.
    fn obstacle(&self, survey: &Survey<'_>, rank: usize, aim: Aim) -> Option<Obstacle> {
        let Survey { situation, layout, best, .. } = survey;
        let piece = &layout.pieces[rank];
        if piece.lacks_source {
            return Some(Obstacle::NoSource);
        }

        let is_away = |id: &NodeId| self.away_for(*id).is_some();
        let lost = &situation.map.shards[rank].target - &piece.target;
        let can_wait = !piece.target.iter().any(is_away) && !piece.lacks_majority;
        let awaits_lost = !lost.is_empty() && lost.iter().all(is_away) && can_wait;
        let awaits_zone = aim == Aim::Zones && situation.intents.away.keys().any(is_away);
        if awaits_lost || awaits_zone {
            return Some(Obstacle::Away);
        }
        if !survey.is_measured {
            return Some(Obstacle::Unmeasured);
        }

        // If the need is gone when the planner has done all that it can, only its mode or another
        // move can be in the way. Otherwise, the moves that are still needed show what is.
        let Some(Need { mut moves, .. }) = best.need(rank).filter(|need| need.aim == aim) else {
            if situation.mode == AutoMode::Off {
                return Some(Obstacle::Off);
            }
            return survey.awaits_move.then_some(Obstacle::Copying);
        };
        moves.retain(|the_move| best.shares[the_move.to].member.takes <= Takes::IfNeeded);

        let Span { start, end } = situation.map.span(rank);
        // Whether the shard takes more than a quarter of the room that this member has in all.
        let is_filled = |at: &usize| piece.bytes > layout.shares[*at].member.limit_bytes() / 4;
        let is_one_key = end == Some(successor(&start)) && layout.targets[rank].iter().any(is_filled);
        Some(if aim == Aim::Room && is_one_key {
            Obstacle::SingleKey
        } else if moves.is_empty() {
            Obstacle::NoMember
        } else if aim == Aim::Room && situation.mode == AutoMode::Off {
            Obstacle::Off
        } else if best.is_pinned(moves[0], aim) {
            Obstacle::Pinned
        } else if moves.iter().any(|the_move| best.is_spare_in_vain(*the_move)) {
            Obstacle::ZoneOut
        } else if moves.iter().any(|the_move| !best.is_welcome(*the_move, aim)) {
            Obstacle::Suspect
        } else {
            Obstacle::NoRoom
        })
    }

    /// Names the busiest shard of each member that has had too many changes for long enough.
    fn add_load_obstacles(&self, situation: Situation<'_>, layout: &Layout, obstacles: &mut Obstacles) {
        for (at, share) in layout.shares.iter().enumerate() {
            let left =
                self.timers.get(&share.id).and_then(|timers| timers.busy.until(situation.config.load_lasts));
            let busiest = share.ranks.iter().copied().max_by_key(|rank| layout.pieces[*rank].changes);
            let Some(rank) = busiest else { continue };
            // The member has not been busy for long enough.
            if left != Some(Duration::ZERO) {
                continue;
            }

            let obstacle = if situation.mode != AutoMode::On {
                Obstacle::Off
            } else if self.awaits_return() {
                Obstacle::Away
            } else if situation.is_copying() {
                Obstacle::Copying
            } else if let Err(obstacle) = situation.spread_load(layout, at) {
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

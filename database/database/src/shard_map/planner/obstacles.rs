//! Why the planner leaves a shard as it is, although something is wrong with it.
//!
//! The terms are those of `shard_map/layout/`. A `Layout` places the shards, its `pieces`, on
//! the members, its `shares`. A shard is named by its *rank*, its place in the map, and a member by
//! its place in `shares`. A shard that misses an `Aim`, such as having all its copies, has a
//! `Need`: that aim, and the moves of which one would serve it. An *obstacle* is the reason why
//! the planner makes none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;
use synod_storage::kv::{Span, successor};

use super::{AutoMode, Planner, Situation};
use crate::shard_map::Condition;
use crate::shard_map::layout::{Aim, Layout, Move, Need, Takes};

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
    /// Whether the members' quotas and the shards' sizes are known.
    is_measured: bool,
    /// Whether a move is under way, and the planner has no step meanwhile.
    awaits_move: bool,
}

impl Survey<'_> {
    /// The members that shall hold a shard, but that the layout counts as lost.
    fn lost_members(&self, rank: usize) -> BTreeSet<NodeId> {
        &self.situation.map.shards[rank].target - &self.layout.pieces[rank].target
    }

    /// The aim under which a shard that misses `aim` is listed.
    ///
    /// A sound replica counts as lost only because its member is about to be away. If the shard has
    /// all its copies with these, it lacks no copy, but has to leave those members.
    fn reported_aim(&self, rank: usize, aim: Aim) -> Aim {
        let piece = &self.layout.pieces[rank];
        let lost_replicas = &self.lost_members(rank) & &piece.replicas;
        let sound = self.situation.signals.members_in_condition(&lost_replicas, Condition::Sound).count();
        let is_complete = piece.target.len() + sound >= self.situation.map.copies as usize;
        if aim == Aim::Copies && is_complete { Aim::Evacuation } else { aim }
    }

    /// Why the planner makes none of the `moves` that a shard still needs in the best layout.
    fn obstacle_to_moves(&self, rank: usize, aim: Aim, mut moves: Vec<Move>) -> Obstacle {
        let Survey { situation, best, .. } = self;
        // Members that are about to go, or that never take shards, do not count.
        moves.retain(|the_move| {
            matches!(best.shares[the_move.to].member.takes, Takes::Always | Takes::IfNeeded)
        });

        if aim == Aim::Room && self.is_one_large_key(rank) {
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
        }
    }

    /// Whether a shard is a single key, and takes more than a quarter of the room that one of its
    /// members has in all.
    fn is_one_large_key(&self, rank: usize) -> bool {
        let layout = self.layout;
        let Span { start, end } = self.situation.map.span(rank);
        let is_filled = |at: &usize| layout.pieces[rank].bytes > layout.shares[*at].member.limit_bytes() / 4;
        end == Some(successor(&start)) && layout.targets[rank].iter().any(is_filled)
    }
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
            obstacles.entry((survey.reported_aim(rank, aim), obstacle)).or_default().push(rank);
        }
        if survey.is_measured && !has_step {
            self.add_load_obstacles(situation, &layout, &mut obstacles);
        }
        obstacles
    }

    /// What keeps a shard from the aim that it misses; `None` if the planner will get to it.
    fn obstacle(&self, survey: &Survey<'_>, rank: usize, aim: Aim) -> Option<Obstacle> {
        if survey.layout.pieces[rank].lacks_source {
            return Some(Obstacle::NoSource);
        }
        if self.waits_for_away_member(survey, rank, aim) {
            return Some(Obstacle::Away);
        }
        if !survey.is_measured {
            return Some(Obstacle::Unmeasured);
        }

        // If the need is gone when the planner has done all that it can, only its mode or another
        // move can be in the way. Otherwise, the moves that are still needed show what is.
        match survey.best.need(rank).filter(|need| need.aim == aim) {
            None if survey.situation.mode == AutoMode::Off => Some(Obstacle::Off),
            None => survey.awaits_move.then_some(Obstacle::Copying),
            Some(Need { moves, .. }) => Some(survey.obstacle_to_moves(rank, aim, moves)),
        }
    }

    /// Whether a shard misses its aim until an announced absence ends.
    fn waits_for_away_member(&self, survey: &Survey<'_>, rank: usize, aim: Aim) -> bool {
        let is_away = |id: &NodeId| self.away_for(*id).is_some();
        let piece = &survey.layout.pieces[rank];
        let lost = survey.lost_members(rank);
        let can_wait = !piece.target.iter().any(is_away) && !piece.lacks_majority;
        let awaits_lost = !lost.is_empty() && lost.iter().all(is_away) && can_wait;
        let awaits_zone = aim == Aim::Zones && survey.situation.intents.away.keys().any(is_away);
        awaits_lost || awaits_zone
    }

    /// Names the busiest shard of each member that has had too many changes for long enough.
    fn add_load_obstacles(&self, situation: Situation<'_>, layout: &Layout, obstacles: &mut Obstacles) {
        for (at, share) in layout.shares.iter().enumerate() {
            let busy_time_left =
                self.timers.get(&share.id).and_then(|timers| timers.busy.until(situation.config.load_lasts));
            let busiest = share.ranks.iter().copied().max_by_key(|rank| layout.pieces[*rank].changes);
            let Some(rank) = busiest else { continue };
            let has_been_busy_for_long = busy_time_left == Some(Duration::ZERO);
            if !has_been_busy_for_long {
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

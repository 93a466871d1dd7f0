//! The planner: the steps by which the shards of a divided keyspace look after themselves.
//!
//! Every member has a planner, and shows it the map and its [`Signals`] about once a second. At the
//! leader the planner proposes one [`Step`] at a time, as an ordinary [`Plan`], or names its
//! [`Obstacles`]. A plan names the map on which it rests, so the planner cannot collide with an
//! operator or with a former leader. Only a repair changes a plan that is still being carried out.
//!
//! # Which step comes first
//! A *repair* restores copies, empties a leaving member or makes room. A step of *upkeep* is only a
//! preference: for zones, sizes, the balance or the load. Each step has a wait, and the one with
//! the shortest wait is advised. To find a repair that is not due yet, the planner forecasts the
//! layout at the times when it will give up on a member.
//!
//! After a plan that it has not made itself, the planner takes a *rest* (`PlannerConfig::rest`),
//! during which most upkeep and some repairs wait. A step for the load waits that long after any
//! plan.
//!
//! # Why its steps come to an end
//! Each move lowers the measure of the [layout](super::layout), or prepares a merge, or evens out
//! the load without calling for a move by size. Sizes include the recent peaks of the history, so
//! compactions do not make them swing. A merged shard has less than half the size at which a shard
//! is split.

mod absences;
mod assessment;
mod boundaries;
mod draft;
mod obstacles;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;

use self::absences::Absences;
pub use self::assessment::{Assessment, Remedy};
use self::draft::Deadlines;
pub use self::obstacles::{Obstacle, Obstacles};
use self::timers::Timers;
use super::layout::{Aim, Layout, Need, QUOTA_ASSUMED, Share};
use super::{Condition, Intents, Plan, Shard, ShardChange, ShardMap};
use crate::ShardFlaw;
use crate::codec::{record, variants};

/// The name of the [`AutoMode`] among the store's metadata; missing until it is set.
pub(crate) const META_AUTO: &[u8] = b"auto";
/// No shard is split below the smallest notable quota divided by this.
const CUT_DIVISOR: u64 = 64;
/// A quota is notable from the median quota divided by this.
const NOTABLE_DIVISOR: u64 = 8;
/// The most shards that one step moves for the balance or for merges, or tries for the load.
const MOVES_MAX: usize = 8;
/// One call of [`Planner::advise`] looks for a repair at no more than this many moments.
const FORECASTS_MAX: usize = 8;

/// The steps that the planner may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AutoMode {
    /// It takes no steps.
    Off,
    /// It replaces replicas that stay unsound, relieves members that are nearly full, and keeps up
    /// the copies and the zones of each shard.
    #[default]
    Repair,
    /// It also splits, merges and moves shards, by their size and their load.
    On,
}

variants!(AutoMode { 0 => Off, 1 => Repair, 2 => On });

impl AutoMode {
    /// The mode with this name: `off`, `repair` or `on`.
    pub fn named(name: &str) -> Option<AutoMode> {
        [AutoMode::Off, AutoMode::Repair, AutoMode::On].into_iter().find(|mode| mode.to_string() == name)
    }
}

impl fmt::Display for AutoMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AutoMode::Off => "off",
            AutoMode::Repair => "repair",
            AutoMode::On => "on",
        })
    }
}

/// The times and rates by which the planner decides. Begin with the default.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlannerConfig {
    /// A replica is replaced when it has not been sound for this time.
    pub replace_after: Duration,
    /// An absent replica of a shard that has lost its majority is replaced after this time.
    pub replace_majority_after: Duration,
    /// Load is spread when a member has had too much for this time.
    pub load_lasts: Duration,
    /// Fewer changes in a second are never too much for a member.
    pub changes_min: u64,
    /// The planner leaves an operator's plan alone for this time, and waits as long between two
    /// steps that spread load.
    pub rest: Duration,
    /// The size of a shard is its peak within this time, or within up to twice this time. It should
    /// be longer than the time between two compactions.
    pub peak_period: Duration,
}

impl Default for PlannerConfig {
    fn default() -> Self {
        PlannerConfig {
            replace_after: Duration::from_secs(5 * 60),
            replace_majority_after: Duration::from_secs(30),
            load_lasts: Duration::from_secs(5 * 60),
            changes_min: 200,
            rest: Duration::from_secs(60),
            peak_period: Duration::from_secs(6 * 60),
        }
    }
}

/// A replica's figures for one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ShardLoad {
    /// The bytes that a quota counts, with the history.
    pub bytes: u64,
    /// Their peak: see [`PlannerConfig::peak_period`].
    pub peak_bytes: u64,
    /// The mean number of changes in a second, over about the last ten seconds.
    pub changes: u64,
    /// The key at which it should be split, if it is large enough for that.
    pub(crate) cut: Option<Bytes>,
    /// The key that divides its changes, if it has many. It is not encoded here, but travels in the
    /// last part of a load report.
    pub(crate) busy_cut: Option<Bytes>,
}

record!(ShardLoad { bytes, peak_bytes, changes, cut, busy_cut as skipped });

/// A member's knowledge of the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals {
    /// The leader; `None` if this member is not in touch with one.
    pub leader: Option<NodeId>,
    pub members: BTreeMap<NodeId, MemberSignals>,
    /// The shards, by rank.
    pub shards: Vec<ShardSignals>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MemberSignals {
    pub condition: Condition,
    pub is_learner: bool,
    /// Empty for none.
    pub zone: String,
    /// 0 for none; `None` for a member that has not reported its load.
    pub quota_bytes: Option<u64>,
    /// See [`Member::room_bytes`](super::layout::Member::room_bytes).
    pub room_bytes: Option<u64>,
    /// Whether it shall copy no shards, because it is nearly full or has the alarm NOSPACE.
    pub lacks_room: bool,
    pub is_disk_full: bool,
    pub is_damaged: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ShardSignals {
    pub has_sound_replica: bool,
    /// `None` until a replica has measured it since the last plan.
    pub load: Option<ShardLoad>,
}

impl Signals {
    /// Those of `ids` that are in this condition.
    fn members_in_condition(
        &self,
        ids: &BTreeSet<NodeId>,
        condition: Condition,
    ) -> impl Iterator<Item = NodeId> {
        ids.iter().copied().filter(move |id| self.condition(id) == condition)
    }

    fn condition(&self, id: &NodeId) -> Condition {
        self.members.get(id).map_or(Condition::Absent, |member| member.condition)
    }

    /// The members that can hold shards now.
    fn holders(&self) -> impl Iterator<Item = &MemberSignals> {
        self.members.values().filter(|member| !member.is_learner && member.condition == Condition::Sound)
    }

    /// Whether every holder has reported its quota, and every shard that can be read its size.
    fn is_measured(&self) -> bool {
        self.holders().all(|member| member.quota_bytes.is_some())
            && self.shards.iter().all(|shard| shard.load.is_some() || !shard.has_sound_replica)
    }

    /// The sum of a figure over all shards that are measured.
    fn total(&self, figure: fn(&ShardLoad) -> u64) -> u64 {
        self.shards.iter().flat_map(|shard| &shard.load).map(figure).fold(0, u64::saturating_add)
    }
}

/// The quotas from which the sizes of shards follow, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quotas {
    median: u64,
    /// The smallest quota that is *notable*, which means not far below the median. A much smaller
    /// member, such as a tie-breaker, can hold only a few shards however they are cut.
    least: u64,
}

impl Quotas {
    /// The median and the smallest notable one of some members' quotas, of which 0 stands for none.
    pub fn of(quotas: impl Iterator<Item = u64>) -> Quotas {
        let mut quotas = Vec::from_iter(quotas.map(|quota| if quota == 0 { QUOTA_ASSUMED } else { quota }));
        quotas.sort_unstable();
        let median = quotas.get(quotas.len() / 2).copied().unwrap_or(QUOTA_ASSUMED);
        let least = quotas.into_iter().find(|quota| *quota >= median / NOTABLE_DIVISOR).unwrap_or(median);
        Quotas { median, least }
    }

    /// The least size of a shard that the planner may split by its bytes.
    pub fn cut_bytes_min(self) -> u64 {
        self.least / CUT_DIVISOR
    }
}

/// The next change of the map that the planner intends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Step {
    /// The change and its cause.
    pub reason: Reason,
    /// The time until it is due, if nothing else happens.
    pub wait: Duration,
    pub(crate) plan: Plan,
}

/// The place of a shard in the map, from 0.
type Rank = usize;
/// A number of shards or of replicas.
type Count = usize;

/// The change that a [`Step`] makes, and its cause. A shard is named by its rank before the step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// These members are not sound, and are replaced in this number of shards.
    Unsound(BTreeSet<NodeId>, Count),
    /// These members have no room for the shards that they were to copy.
    NoRoom(BTreeSet<NodeId>),
    /// This number of shards has too few copies.
    TooFewCopies(Count),
    /// This number of shards has several copies in one zone, and none in another.
    TooFewZones(Count),
    /// These shards are too large, and are split.
    Large(Vec<Rank>),
    /// These shards are small and idle, and are merged with the ones after them.
    Small(Vec<Rank>),
    /// These shards are small and idle, and move to the members of a neighbour for a merge.
    Apart(Vec<Rank>),
    /// This member is the fullest one to give shards away. This number of replicas moves.
    Full(NodeId, Count),
    /// This member has too many changes, and gives this shard to another member.
    Busy(NodeId, Rank),
    /// This member has too many changes, mostly of this shard, which is split.
    BusyShard(NodeId, Rank),
    /// These members are leaving or will be away, and give up this number of shards.
    Leaving(BTreeSet<NodeId>, Count),
    /// These members are filling up while a zone is out. They give up this number of copies that
    /// share a zone with another one.
    Spare(BTreeSet<NodeId>, Count),
}

impl Reason {
    /// The step as a command, such as "split shard 3, which is too large". It names no key.
    pub fn text(&self, name: &dyn Fn(NodeId) -> String) -> String {
        let counted = |count: usize, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let names =
            |members: &BTreeSet<NodeId>| Vec::from_iter(members.iter().copied().map(name)).join(" and ");
        let shards = |ranks: &[usize]| match ranks {
            [rank] => format!("shard {}, which is", rank + 1),
            _ => format!("{} shards, which are", ranks.len()),
        };
        match self {
            Reason::Unsound(members, count) => {
                let verb = if members.len() == 1 { "is" } else { "are" };
                format!("replace {}, which {verb} not sound, in {}", names(members), counted(*count, "shard"))
            }
            Reason::Leaving(members, count) => {
                format!("take {} away from {}", counted(*count, "shard"), names(members))
            }
            Reason::Spare(members, count) => {
                let shards = counted(*count, "shard");
                format!(
                    "give up a spare copy of {shards} to make room at {} while a zone is out",
                    names(members)
                )
            }
            Reason::NoRoom(members) => format!("give up the copies to {} for lack of room", names(members)),
            Reason::TooFewCopies(count) => format!("make the missing copies of {}", counted(*count, "shard")),
            Reason::TooFewZones(count) => format!("spread {} over more zones", counted(*count, "shard")),
            Reason::Large(ranks) => format!("split {} too large", shards(ranks)),
            Reason::Small(ranks) => format!("merge {} small and idle, with a neighbour", shards(ranks)),
            Reason::Apart(ranks) => {
                format!("move {} small and idle, to a neighbour's members", shards(ranks))
            }
            Reason::Full(member, count) => {
                format!(
                    "move {}, because {} is fuller than others",
                    counted(*count, "replica"),
                    name(*member)
                )
            }
            Reason::Busy(member, rank) => {
                format!("move shard {} away from {}, which has too many changes", rank + 1, name(*member))
            }
            Reason::BusyShard(member, rank) => {
                format!("split shard {}, which gives {} too many changes", rank + 1, name(*member))
            }
        }
    }
}

/// The planner at one member.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// The time of the last observation.
    now: Duration,
    timers: BTreeMap<NodeId, Timers>,
    /// When the sizes of all shards were last known.
    measured_at: Option<Duration>,
    absences: Absences,
    /// The peak of the bytes of all shards together, since `period_began`.
    peak_bytes: u64,
    /// That peak in the period before.
    former_peak_bytes: u64,
    period_began: Duration,
    last_plan: LastPlan,
    /// The last step that was due. It shows whether the next plan in the map is this planner's own.
    proposed: Option<Step>,
    /// The reason of the last plan that has entered the map; `None` if this planner has not made
    /// it.
    pub taken: Option<Reason>,
}

/// The last plan that has entered the map.
#[derive(Clone, Copy, Debug, Default)]
struct LastPlan {
    index: Index,
    seen_at: Duration,
    /// Whether this planner has made it.
    is_own: bool,
    /// Whether it has split a busy shard. The parts look idle until their changes are counted.
    is_by_load: bool,
}

/// The facts about one moment that all rules go by.
#[derive(Clone, Copy)]
pub(crate) struct Situation<'a> {
    pub map: &'a ShardMap,
    pub mode: AutoMode,
    pub intents: &'a Intents,
    pub signals: &'a Signals,
    pub config: &'a PlannerConfig,
    pub flaw: Option<ShardFlaw>,
}

impl Situation<'_> {
    /// For each member, the sum of a figure over the shards that it shall hold.
    fn totals_by_member(self, figure: fn(&ShardLoad) -> u64) -> BTreeMap<NodeId, u64> {
        let mut sums = BTreeMap::<NodeId, u64>::new();
        for (shard, seen) in self.map.shards.iter().zip(&self.signals.shards) {
            for member in &shard.target {
                let sum = sums.entry(*member).or_default();
                *sum = sum.saturating_add(seen.load.as_ref().map_or(0, figure));
            }
        }
        sums
    }

    /// Whether a move is under way that can end. One that cannot must not hold up the other shards.
    fn is_copying(self) -> bool {
        self.map.shards.iter().zip(&self.signals.shards).any(|(Shard { replicas, target, .. }, seen)| {
            let sound: BTreeSet<NodeId> =
                self.signals.members_in_condition(target, Condition::Sound).collect();
            let can_end = sound.len() > target.len() / 2 && (target - replicas).is_subset(&sound);
            replicas != target && seen.has_sound_replica && can_end
        })
    }

    /// The first step for the sizes of shards, the zones or the balance.
    fn upkeep_by_size(self, layout: &Layout) -> Option<Step> {
        let bytes_max = self.split_bytes(layout, layout.quotas().median);
        self.merge(layout)
            .or_else(|| self.improve(layout, Aim::Zones, MOVES_MAX))
            .or_else(|| self.split(layout, bytes_max, |rank| !layout.pieces[rank].is_pinned))
            .or_else(|| self.gather(layout))
            .or_else(|| self.improve(layout, Aim::Balance, MOVES_MAX))
    }

    /// A split that may unblock a repair for which no member has room.
    fn split_for_room(self, layout: &Layout) -> Option<Step> {
        let bytes_max = self.split_bytes(layout, layout.quotas().least);

        // A smaller shard may fit where the whole does not.
        let is_stuck = |rank| layout.need(rank).is_some_and(|need| layout.has_taker_for_part(&need));
        if let Some(step) = self.split(layout, bytes_max, is_stuck) {
            return Some(step);
        }

        // Or other shards are in the way, and their parts may fit elsewhere. They are split only
        // for a missing copy or a leaving member.
        let step = self.split(layout, bytes_max, |_| true)?;
        let is_blocked = |rank: usize| {
            let is_urgent = |need: Need| {
                matches!(need.aim, Aim::Copies | Aim::Evacuation) && layout.has_taker_for_part(&need)
            };
            !layout.pieces[rank].lacks_source && layout.need(rank).is_some_and(is_urgent)
        };
        layout.ranks().any(is_blocked).then_some(step)
    }
}

impl Planner {
    /// The step that is due first, in the situation that was observed last, and the obstacles to
    /// others. The caller proposes the step if its wait is over.
    pub fn advise(&mut self, situation: Situation<'_>) -> (Option<Step>, Obstacles) {
        let is_on = situation.map.is_divided() && situation.mode != AutoMode::Off;
        let step = if is_on {
            [self.repair(situation), self.upkeep(situation)]
                .into_iter()
                .flatten()
                .min_by_key(|step| step.wait)
        } else {
            None
        };
        let obstacles = self.obstacles(situation, step.is_some());
        if step.as_ref().is_some_and(|step| step.wait.is_zero()) {
            self.proposed = step.clone();
        }
        (step, obstacles)
    }

    /// The time that is left of the rest after the last plan; zero if this planner has made that
    /// plan.
    fn rest_left_after_foreign_plan(&self, situation: Situation<'_>) -> Duration {
        if self.last_plan.is_own { Duration::ZERO } else { self.rest_left_after_any_plan(situation) }
    }

    /// The time that is left of the rest after the last plan, whoever has made it.
    fn rest_left_after_any_plan(&self, situation: Situation<'_>) -> Duration {
        situation.config.rest.saturating_sub(self.now - self.last_plan.seen_at)
    }

    /// The earliest step that makes missing copies, empties a leaving member or makes room.
    fn repair(&self, situation: Situation<'_>) -> Option<Step> {
        // An older version reports no sizes, so a repair does not wait for them for ever.
        let patience = situation.config.replace_after.max(situation.config.replace_majority_after);
        let is_measured = situation.signals.is_measured();
        let measured_at = self.measured_at?;
        if !is_measured && self.now - measured_at < patience {
            return None;
        }

        // The moments to look at, as times from now: now, the end of the rest, and the deadlines
        // of the members.
        let mut waits = BTreeSet::from([Duration::ZERO, self.rest_left_after_foreign_plan(situation)]);
        for id in situation.signals.members.keys() {
            let Deadlines { failed, behind, absent } = self.deadlines(situation, *id);
            waits.extend([failed, behind, absent].into_iter().flatten());
        }
        waits.into_iter().take(FORECASTS_MAX).find_map(|wait| self.repair_after(situation, wait))
    }

    /// The step for copies or for room that is due after `wait`, if nothing else happens.
    fn repair_after(&self, situation: Situation<'_>, wait: Duration) -> Option<Step> {
        let layout = self.layout(situation, Some(wait));
        // No shard is moved for its size while sizes are missing.
        let moves_max = if situation.signals.is_measured() { usize::MAX } else { 0 };
        let step = match situation.improve(&layout, Aim::RoomAtPeak, moves_max) {
            Some(step) => step,
            None if situation.is_copying() => return None,
            None => {
                situation.step_dropping_spare_copies(&layout).or_else(|| situation.split_for_room(&layout))?
            }
        };

        // During the rest, an operator may be about to add the missing copies. But a shard with a
        // single copy cannot wait for that.
        let has_single_copy =
            situation.map.copies > 1 && layout.pieces.iter().any(|piece| piece.has_one_copy);
        let is_resting = wait < self.rest_left_after_foreign_plan(situation);
        if is_resting && matches!(step.reason, Reason::TooFewCopies(_)) && !has_single_copy {
            return None;
        }
        Some(Step { wait, ..step })
    }

    /// The first step that is only a preference: for zones, for the sizes of shards, for the
    /// balance or for the load.
    fn upkeep(&self, situation: Situation<'_>) -> Option<Step> {
        if !situation.signals.is_measured() || situation.is_copying() || self.awaits_return() {
            return None;
        }
        let layout = &self.layout(situation, Some(Duration::ZERO));
        let wait = self.upkeep_wait(situation, layout);
        if situation.mode != AutoMode::On {
            return situation.improve(layout, Aim::Zones, MOVES_MAX).map(|step| Step { wait, ..step });
        }
        match situation.upkeep_by_size(layout) {
            Some(step) => Some(Step { wait, ..step }),
            None => self.upkeep_by_load(situation, layout),
        }
    }

    /// The wait of a step of upkeep, other than one for the load.
    fn upkeep_wait(&self, situation: Situation<'_>, layout: &Layout) -> Duration {
        // After a split by load, the rest lets the changes of the parts be counted. Otherwise there
        // is no rest while some member is tight.
        if self.last_plan.is_by_load {
            self.rest_left_after_any_plan(situation)
        } else if layout.shares.iter().any(Share::is_tight) {
            Duration::ZERO
        } else {
            self.rest_left_after_foreign_plan(situation)
        }
    }

    /// The earliest step that relieves a member with too many changes. It is due when that load has
    /// lasted long enough, and the rest after the last plan is over.
    fn upkeep_by_load(&self, situation: Situation<'_>, layout: &Layout) -> Option<Step> {
        let steps = layout.shares.iter().enumerate().filter_map(|(at, share)| {
            let left = self.timers.get(&share.id)?.busy.until(situation.config.load_lasts)?;
            let step = situation.spread_load(layout, at).ok()?;
            Some(Step { wait: left.max(self.rest_left_after_any_plan(situation)), ..step })
        });
        steps.min_by_key(|step| step.wait)
    }

    /// The time that is left of a member's announced absence; `None` if it has none.
    fn away_for(&self, member: NodeId) -> Option<Duration> {
        self.absences.left(self.now, member)
    }

    /// Whether some member's announced absence is still running.
    fn awaits_return(&self) -> bool {
        self.absences.members().any(|id| self.away_for(id).is_some())
    }

    /// The change that counts the announced absences down, if it is due.
    pub fn countdown(&self) -> Option<ShardChange> {
        self.absences.countdown(self.now)
    }
}

impl Layout {
    fn quotas(&self) -> Quotas {
        Quotas::of(self.shares.iter().map(|share| share.member.quota_bytes))
    }

    /// Whether a need is for copies or for room, and a member with some room would take the shard.
    fn has_taker_for_part(&self, need: &Need) -> bool {
        matches!(need.aim, Aim::Copies | Aim::Evacuation | Aim::Room)
            && need.moves.iter().any(|&the_move| {
                let taker = &self.shares[the_move.to];
                let has_some_room = !taker.is_nearly_full() && !taker.member.lacks_room;
                has_some_room && self.is_taken(the_move, need.aim) && !self.is_pinned(the_move, need.aim)
            })
    }
}

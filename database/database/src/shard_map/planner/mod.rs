//! The planner: the steps by which the shards of a divided keyspace look after themselves.
//!
//! The leader gives it the map and the members' signals about once a second. It proposes one
//! [`Step`] at a time, as an ordinary [`Plan`]. A plan names the map on which it rests, so the
//! planner cannot collide with an operator or with a former leader. Only a repair changes a plan
//! that is still being carried out. All times count from the leader's election, so a step may come
//! late, but never early.
//!
//! # Why it comes to rest
//! Sizes are the peaks of the last minutes, so compactions do not make them swing. Each move lowers
//! the sum of the squares of the members' sizes, or that of their loads without calling for a move
//! by size. A merged shard has less than half the size at which a shard is split.

mod draft;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;

use self::draft::Draft;
use super::{Condition, Plan, ShardMap};
use crate::ShardFlaw;
use crate::codec::{record, variants};

/// The name of the [`AutoMode`] among the store's metadata; missing until it is set.
pub(crate) const META_AUTO: &[u8] = b"auto";
/// A member without a quota counts as one with this quota, in bytes.
const QUOTA_ASSUMED: u64 = 8 << 30;
/// No shard is split below the smallest quota divided by this.
const CUT_DIVISOR: u64 = 64;

/// The steps that the planner may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AutoMode {
    /// None.
    Off,
    /// It replaces replicas that stay unsound, and keeps up the copies and the zones of each shard.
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
    /// The same for an absent replica of a shard that has lost its majority.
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
}

record!(ShardLoad { bytes, peak_bytes, changes, cut });

/// The leader's knowledge of the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals {
    pub members: BTreeMap<NodeId, MemberSignals>,
    /// By rank.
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
    /// Whether it has stopped copying shards, because it is nearly full.
    pub lacks_room: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ShardSignals {
    pub has_sound_replica: bool,
    /// `None` until a replica has measured it since the last plan.
    pub load: Option<ShardLoad>,
}

impl MemberSignals {
    fn quota(&self) -> u64 {
        quota_or_assumed(self.quota_bytes.unwrap_or(0))
    }
}

fn quota_or_assumed(quota_bytes: u64) -> u64 {
    if quota_bytes == 0 { QUOTA_ASSUMED } else { quota_bytes }
}

/// The least size of a shard that the planner may split, in a cluster with these quotas.
pub(crate) fn cut_bytes_min(quotas: impl Iterator<Item = u64>) -> u64 {
    quotas.map(quota_or_assumed).min().unwrap_or(QUOTA_ASSUMED) / CUT_DIVISOR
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

/// The change that a [`Step`] makes, and its cause. A shard is named by its rank before the step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// These members are not sound, and are replaced in this number of shards.
    Unsound(BTreeSet<NodeId>, usize),
    /// These members have no room for the shards that they were to copy.
    NoRoom(BTreeSet<NodeId>),
    /// This number of shards has too few copies.
    TooFewCopies(usize),
    /// This number of shards has several copies in one zone, and none in another.
    TooFewZones(usize),
    /// These shards are too large, and are split.
    Large(Vec<usize>),
    /// These shards are small and idle, and are merged with the ones after them.
    Small(Vec<usize>),
    /// These shards are small and idle, and move to the members of a neighbour for a merge.
    Apart(Vec<usize>),
    /// This member is the fullest one to give shards away. This number of replicas moves.
    Full(NodeId, usize),
    /// This member has too many changes, and gives this shard to another member.
    Busy(NodeId, usize),
    /// This member has too many changes, mostly of this shard, which is split.
    BusyShard(NodeId, usize),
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

/// The memory of the planner at one leader.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// Since when each member has been unsound, and since when it has had too many changes.
    unsound_since: BTreeMap<NodeId, Duration>,
    busy_since: BTreeMap<NodeId, Duration>,
    /// The last plan, when it was first seen, and whether it is the planner's own.
    last_plan: Option<(Index, Duration, bool)>,
    /// The last step that was due.
    proposed: Option<Step>,
    /// The last step that has entered the map.
    pub taken: Option<Reason>,
}

/// The facts about one moment that all rules go by.
#[derive(Clone, Copy)]
struct Situation<'a> {
    map: &'a ShardMap,
    signals: &'a Signals,
    config: &'a PlannerConfig,
    flaw: Option<ShardFlaw>,
}

impl Planner {
    /// The step that is due first. The caller proposes it if its wait is over.
    pub fn next_step(
        &mut self,
        now: Duration,
        (map, mode): (&ShardMap, AutoMode),
        signals: &Signals,
        (config, flaw): (&PlannerConfig, Option<ShardFlaw>),
    ) -> Option<Step> {
        let draft = Draft::new(Situation { map, signals, config, flaw });
        let (since_plan, is_own_plan) = self.follow(now, map);
        let unsound = signals.members.iter().filter(|(_, member)| member.condition != Condition::Sound);
        keep_times(&mut self.unsound_since, unsound.map(|(id, _)| *id), now);
        if draft.is_measured() {
            keep_times(&mut self.busy_since, draft.busy_members(), now);
        }
        if mode == AutoMode::Off || !map.is_divided() {
            return None;
        }
        let repair = steps::repair(draft.clone(), &|member| Some(now - *self.unsound_since.get(&member)?));
        let rest = config.rest.saturating_sub(since_plan);
        let busy = self.busy_since.iter().map(|(member, since)| (*member, now - *since)).collect();
        let upkeep = steps::upkeep(&draft, mode, (rest, is_own_plan), &busy);
        let step = [repair, upkeep].into_iter().flatten().min_by_key(|step| step.wait)?;
        if step.wait.is_zero() {
            self.proposed = Some(step.clone());
        }
        Some(step)
    }

    /// Notices a new plan. Returns the age of the last one, and whether it is the planner's own.
    fn follow(&mut self, now: Duration, map: &ShardMap) -> (Duration, bool) {
        let (planned, since, is_own) = self.last_plan.get_or_insert((map.planned, now, false));
        if *planned != map.planned {
            let own = self.proposed.take().filter(|step| step.plan.shards == map.unchanged().shards);
            (*planned, *since, *is_own) = (map.planned, now, own.is_some());
            self.taken = own.map(|step| step.reason);
        }
        (now - *since, *is_own)
    }
}

/// Keeps the times of the `present` members, and begins those that are missing.
fn keep_times(times: &mut BTreeMap<NodeId, Duration>, present: impl Iterator<Item = NodeId>, now: Duration) {
    *times = present.map(|member| (member, times.get(&member).copied().unwrap_or(now))).collect();
}

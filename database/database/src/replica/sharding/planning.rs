//! Reports this member's load, and runs the [planner](crate::shard_map::planner).
//!
//! Every member lets its planner observe the members' reports. Only the leader asks it for a step,
//! and has its node propose that.
//!
//! A report has the size and the changes of each shard that the member holds, by *rank*, the
//! shard's place in the map. It may also name *cuts*, the keys at which a split would halve a
//! shard's bytes (`sizes.rs`) or its changes (`busy_keys.rs`). From all reports and its own view of
//! the peers, each member makes the *signals* that its planner observes.

use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_storage::kv::Kv;

use super::busy_keys::BusyKeys;
use super::calls::Calls;
use super::sizes::Sizes;
use super::upkeep::may_take_census;
use crate::node::{Done, Node};
use crate::replica::base::Base;
use crate::replica::reports::Reports;
use crate::replica::state::State;
use crate::shard_map::messages::{Fitness, LoadReport, ShardMessage};
use crate::shard_map::planner::{MemberSignals, Planner, Quotas, ShardSignals, Signals, Situation};
use crate::shard_map::{Assessment, AutoMode, Condition, Obstacles, Shard, ShardChange, ShardLoad, Step};
use crate::{Alarm, AlarmKind};

/// The interval between two reports of the load, as a multiple of `report_every`.
const REPORTS_BETWEEN: u32 = 2;
/// A member reports that it is cut off after this multiple of the configured `silence`. The leader
/// may notice a loss later than this member.
const CUT_OFF_SILENCES: u32 = 2;

#[derive(Default)]
pub(super) struct Planning {
    pub sizes: Sizes,
    pub planner: Planner,
    /// The planner's next step, if this member leads.
    pub next: Option<Step>,
    /// What keeps the planner from other steps, if this member leads.
    pub obstacles: Obstacles,
    /// The leader's view of the members, and its advice; `None` unless this member leads.
    pub assessment: Option<Assessment>,
    busy_keys: BusyKeys,
    /// When the next report of the load is due.
    report_due_at: Duration,
    /// The sequence number of the last such report.
    reports_sent: u64,
    /// Since when this member has been out of touch with a shard that the leader reaches.
    cut_off_since: Option<Duration>,
}

impl Planning {
    /// Follows the map after a job. After a new plan the load is reported at the next tick, because
    /// the planner waits for the members' figures about that plan.
    pub fn follow_map<K: Kv>(&mut self, base: &mut Base<K>) {
        let are_figures_outdated = self.sizes.follow_map(&mut base.state);
        if are_figures_outdated {
            self.report_due_at = Duration::ZERO;
            self.obstacles.clear();
            if let Some(assessment) = &mut self.assessment {
                assessment.remedy = None;
            }
        }
    }

    /// Continues the census, which counts the bytes of the shards. Returns whether there is more to
    /// do.
    pub fn idle<K: Kv>(&mut self, base: &mut Base<K>) -> bool {
        if may_take_census(base) {
            let has_finished = self.sizes.count(base);
            if has_finished {
                // The result is reported at the next tick.
                self.report_due_at = Duration::ZERO;
            }
        }
        may_take_census(base)
    }

    /// Reports the load and runs the planner, if that is due.
    pub fn tick<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        let state = &base.state;
        if state.leader != Some(state.config.me) {
            self.next = None;
            self.obstacles.clear();
            self.assessment = None;
        }
        if state.now < self.report_due_at {
            return;
        }

        self.report_due_at = state.now + state.config.sharding.report_every * REPORTS_BETWEEN;
        self.report(base, calls);

        let state = &base.state;
        let signals = signals(base);
        let situation = Situation {
            map: &state.map,
            mode: state.auto,
            intents: &state.intents,
            signals: &signals,
            config: &state.config.sharding.planner,
            flaw: state.config.sharding.flaw,
        };
        self.planner.observe(state.now, situation);
        if state.leader == Some(state.config.me) {
            self.plan_as_leader(situation, out);
        }
    }

    /// Takes the planner's advice, and gives the node the changes that are due, to propose them.
    fn plan_as_leader(&mut self, situation: Situation<'_>, out: &mut Output<Node>) {
        let (next, obstacles) = self.planner.advise(situation);
        self.next = next;
        self.obstacles = obstacles;
        self.assessment = Some(self.planner.assess(situation));

        if let Some(step) = &self.next
            && step.wait.is_zero()
        {
            out.done(Done::ShardChange(ShardChange::Plan(step.plan.clone())));
        }
        if let Some(change) = self.planner.countdown() {
            out.done(Done::ShardChange(change));
        }
    }

    /// Measures this member's shards, and sends its report of the load to all members.
    fn report<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls) {
        let is_damaged = base.is_damaged();
        let Base { state, reports, .. } = base;
        let me = state.config.me;
        let members = Vec::from_iter(state.point.configuration.members());

        // The quotas of all members decide from which size on a shard gets a cut.
        let loads = members.iter().filter(|id| **id != me).filter_map(|id| reports.load_of(*id));
        let quotas = loads.map(|load| load.quota_bytes).chain([state.config.quota_bytes_max]);
        let cut_bytes_min = Quotas::of(quotas).cut_bytes_min();
        let room_bytes = state.room_bytes();
        let may_split = may_split(state, reports, room_bytes);
        let shards = self.sizes.measure(state, cut_bytes_min, may_split);

        // The sample of busy keys takes a minute, so it begins at half the changes that the planner
        // reacts to.
        let changes = shards.iter().map(|(_, load)| load.changes).fold(0, u64::saturating_add);
        let is_busy = state.auto == AutoMode::On && changes > state.config.sharding.planner.changes_min / 2;
        let fitness = Fitness {
            room_bytes,
            is_disk_full: state.disk.is_full(),
            is_damaged,
            busy_cuts: self.busy_keys.cuts(state, is_busy),
        };

        if is_cut_off(state, reports) {
            self.cut_off_since.get_or_insert(state.now);
        } else {
            self.cut_off_since = None;
        }
        let cut_off_time = state.config.sharding.silence * CUT_OFF_SILENCES;

        self.reports_sent += 1;
        let report = LoadReport {
            number: (state.boot, self.reports_sent),
            planned: state.map.planned,
            zone: state.config.zone.clone(),
            quota_bytes: state.config.quota_bytes_max,
            lacks_room: state.lacks_room_for_copies(),
            in_touch: members.iter().copied().filter(|member| reports.is_in_touch(state, *member)).collect(),
            is_cut_off: self.cut_off_since.is_some_and(|since| state.now - since >= cut_off_time),
            shards,
            fitness,
        };
        for peer in members.into_iter().filter(|member| *member != me) {
            calls.send_alone(peer, &ShardMessage::Load(report.clone()));
        }
        reports.take_load(me, report);
    }
}

/// Whether the planner may want to split this member's shards. In the mode `repair`, it does that
/// only if one has to move and fits nowhere.
fn may_split<K: Kv>(state: &State<K>, reports: &Reports, room_bytes: Option<u64>) -> bool {
    // A store is nearly full above two thirds of a bound: with 4 GiB, if its quota or its room is
    // below 6 GiB. A quota of 0 is none.
    let is_nearly_full = || {
        let ample_bytes = state.usage().bytes / 2 * 3;
        let quota = state.config.quota_bytes_max;
        (quota != 0 && quota < ample_bytes) || room_bytes.is_some_and(|room| room < ample_bytes)
    };
    let is_sound = |id: &&NodeId| reports.condition(state, **id) == Condition::Sound;
    let lacks_copies =
        |shard: &Shard| shard.target.iter().filter(is_sound).count() < state.map.copies as usize;

    state.auto == AutoMode::On
        || is_nearly_full()
        || !state.intents.leaving.is_empty()
        || state.map.shards.iter().any(lacks_copies)
}

/// Whether this member is out of touch with all replicas of a shard that the leader reaches.
fn is_cut_off<K: Kv>(state: &State<K>, reports: &Reports) -> bool {
    let is_in_touch = |member: &NodeId| reports.is_in_touch(state, *member);
    let Some(leader) = state.leader.filter(is_in_touch) else { return false };
    let Some(of_leader) = reports.load_of(leader) else { return false };
    state.map.shards.iter().any(|shard| {
        !shard.replicas.iter().any(is_in_touch) && !shard.replicas.is_disjoint(&of_leader.in_touch)
    })
}

/// The figures of each shard by rank, from the sound replicas that have reported since the last
/// plan; `None` for a shard without such a report.
pub(super) fn shard_loads<K: Kv>(Base { state, reports, .. }: &Base<K>) -> Vec<Option<ShardLoad>> {
    let mut loads: Vec<Option<ShardLoad>> = vec![None; state.map.shards.len()];
    let sound =
        state.point.configuration.members().filter(|id| reports.condition(state, *id) == Condition::Sound);
    let reported = sound.filter_map(|member| reports.load_of(member));
    for report in reported.filter(|report| report.planned == state.map.planned) {
        for (rank, own) in &report.shards {
            let Some(load) = loads.get_mut(*rank as usize) else { continue };
            let load = load.get_or_insert_default();
            // A new replica has seen fewer peaks and fewer changes than an old one.
            load.bytes = load.bytes.max(own.bytes);
            load.peak_bytes = load.peak_bytes.max(own.peak_bytes);
            load.changes = load.changes.max(own.changes);
            if load.cut.is_none() {
                load.cut = own.cut.clone();
            }
            if load.busy_cut.is_none() {
                load.busy_cut = report.fitness.busy_cuts.get(rank).cloned();
            }
        }
    }
    loads
}

/// The facts about the members and the shards from which the planner decides.
fn signals<K: Kv>(base: &Base<K>) -> Signals {
    let Base { state, reports, .. } = base;
    let mut zones = reports.zones(state);
    let leader = state.leader.filter(|id| reports.is_in_touch(state, *id));
    // A follower does not hold its own bad links against a member: one that the leader hears is
    // sound.
    let of_leader = leader.filter(|id| *id != state.config.me).and_then(|id| reports.load_of(id));
    let condition = |id| match reports.condition(state, id) {
        Condition::Absent if of_leader.is_some_and(|load| load.in_touch.contains(&id)) => Condition::Sound,
        condition => condition,
    };

    let members = state.point.configuration.members().filter(|id| !state.cluster.is_former(*id)).map(|id| {
        let load = reports.load_of(id);
        let has_alarm = state.cluster.status.alarms.contains(&Alarm { member: id, kind: AlarmKind::NoSpace });
        let signals = MemberSignals {
            condition: condition(id),
            is_learner: state.cluster.is_learner(id),
            zone: zones.remove(&id).unwrap_or_default(),
            quota_bytes: load.map(|load| load.quota_bytes),
            room_bytes: load.and_then(|load| room_bytes(load, has_alarm)),
            lacks_room: has_alarm || load.is_some_and(|load| load.lacks_room),
            is_disk_full: load.is_some_and(|load| load.fitness.is_disk_full),
            is_damaged: load.is_some_and(|load| load.fitness.is_damaged),
        };
        (id, signals)
    });

    let shards = state.map.iter().zip(shard_loads(base)).map(|((span, shard), load)| {
        let is_sound = |member: &NodeId| reports.condition_for(state, *member, &span) == Condition::Sound;
        ShardSignals { has_sound_replica: shard.replicas.iter().any(is_sound), load }
    });
    Signals { leader, members: members.collect(), shards: shards.collect() }
}

/// The most bytes that a member's store can have, if that is known to be below its quota.
///
/// A member with the alarm NOSPACE takes no puts, so it is full with whatever it has. That is all
/// that the planner learns about the disk of a member with an earlier program.
fn room_bytes(load: &LoadReport, has_alarm: bool) -> Option<u64> {
    let held = load.shards.iter().map(|(_, shard)| shard.bytes).fold(0, u64::saturating_add);
    let reported = load.fitness.room_bytes;
    if has_alarm { Some(reported.map_or(held, |room| room.min(held))) } else { reported }
}

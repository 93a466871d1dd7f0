//! The planner's timers. Every member keeps them, so an election resets none, and they run down
//! slowly, so one good sample resets none either.

use std::time::Duration;

use synod_machine::NodeId;

use super::{Planner, Situation};
use crate::ShardFlaw;
use crate::shard_map::Condition::{Absent, Behind};
use crate::shard_map::{Intents, ShardChange};

/// A whole zone is more likely cut off than lost, so its members get this multiple of the time.
const ZONE_PATIENCE: u32 = 3;
/// A crash soon after a return counts as one in so many parts of the time until a replacement.
const RELAPSE_DIVISOR: u32 = 10;
/// Under a heavy load any member is often behind, so a second in which it is not outweighs so many.
const CAUGHT_UP_FACTOR: u32 = 20;
/// The leader counts the announced absences down at this interval.
const COUNT_EVERY_SECONDS: u64 = 10;

/// The timers of one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    /// It runs while the member is absent or corrupt, unless it is away by announcement.
    pub failed: Timer,
    pub absent: Timer,
    pub behind: Timer,
    /// It runs while the member has more than one and a half times the mean number of changes.
    pub busy: Timer,
    returned_at: Option<Duration>,
}

/// The time for which something has held, less some time for which it has not.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timer {
    pub sum: Duration,
    /// 0 while it does not hold, and above 1 if the time counts only in part.
    divisor: u32,
}

impl Timer {
    /// The time until it reaches a limit; `None` while it runs down.
    pub fn until(self, limit: Duration) -> Option<Duration> {
        (self.divisor > 0).then(|| limit.saturating_sub(self.sum).saturating_mul(self.divisor))
    }

    /// Adds the time `up` if it has held since the last call, and takes `down` off if not.
    fn run(&mut self, (up, down): (Duration, Duration), limit: Duration, divisor: u32) {
        let more = up.checked_div(self.divisor).map(|part| self.sum.saturating_add(part).min(limit));
        *self = Timer { sum: more.unwrap_or(self.sum.saturating_sub(down)), divisor };
    }
}

impl Planner {
    /// Advances the timers, and notices a new plan.
    pub fn observe(&mut self, now: Duration, it: Situation<'_>) {
        let (Situation { map, signals, config, .. }, passed) = (it, now - self.now);
        self.now = now;
        if self.counted.0 != it.intents.counted {
            self.counted = (it.intents.counted, now);
        }
        if self.last_plan.0 != map.planned {
            let own = self.proposed.take().filter(|step| step.plan.shards == map.unchanged().shards);
            (self.last_plan, self.taken) = ((map.planned, now, own.is_some()), own.map(|step| step.reason));
        }
        if now - self.period_began >= config.peak_period {
            (self.peaks, self.period_began) = ([0, self.peaks[0]], now);
        }
        self.peaks[0] = self.peaks[0].max(signals.total(|load| load.bytes));
        let (is_measured, changes) = (signals.is_measured(), it.sums(|load| load.changes));
        self.measured_at = Some(self.measured_at.filter(|_| !is_measured).unwrap_or(now));
        let all = changes.values().copied().fold(0, u64::saturating_add);
        let usual =
            config.changes_min.max(all.saturating_mul(3) / (2 * signals.holders().count().max(1) as u64));
        self.timers.retain(|id, _| signals.members.contains_key(id));
        // A member that is cut off from the leader knows nothing about the others.
        for (id, member) in signals.members.iter().filter(|_| signals.leader.is_some()) {
            let [is_absent, is_behind] = [Absent, Behind].map(|condition| member.condition == condition);
            let mut zone = signals.members.values().filter(|it| it.zone == member.zone);
            let is_zone = !member.zone.is_empty() && zone.clone().count() > 1;
            let patience = if is_zone && zone.all(|it| it.condition == Absent) { ZONE_PATIENCE } else { 1 };
            let forgets = !is_absent && it.flaw == Some(ShardFlaw::PlannerForgetsCrashes);
            let is_excused = forgets || self.away_for(it, *id).is_some();
            let Timers { failed, absent, behind, busy, returned_at } = self.timers.entry(*id).or_default();
            let (limit, slowly) = (config.replace_after, (passed, passed / 2));
            if !is_absent && absent.divisor > 0 {
                *returned_at = Some(now);
            }
            failed.run(slowly, limit, if member.condition > Behind { patience } else { 0 });
            let is_relapse = returned_at.take_if(|_| is_absent).is_some_and(|at| now - at < limit);
            let penalty = limit / RELAPSE_DIVISOR * is_relapse.into();
            failed.sum = if is_excused { Duration::ZERO } else { failed.sum.saturating_add(penalty) };
            absent.run(slowly, config.replace_majority_after, is_absent.into());
            behind.run(
                (passed, passed.saturating_mul(CAUGHT_UP_FACTOR)),
                limit,
                (is_behind && !is_excused).into(),
            );
            let is_busy = if is_measured { changes.get(id) > Some(&usual) } else { busy.divisor > 0 };
            busy.run(slowly, config.load_lasts, is_busy.into());
        }
    }

    /// The rest of a member's announced absence.
    pub(super) fn away_for(&self, it: Situation<'_>, member: NodeId) -> Option<Duration> {
        Duration::from_secs(*it.intents.away.get(&member)?).checked_sub(self.now - self.counted.1)
    }

    /// The change that counts the announced absences down, if it is due.
    pub fn countdown(&self, intents: &Intents) -> Option<ShardChange> {
        let (seconds, least) = ((self.now - self.counted.1).as_secs(), *intents.away.values().min()?);
        (seconds >= least.min(COUNT_EVERY_SECONDS)).then_some(ShardChange::Elapse(intents.counted, seconds))
    }
}

//! The planner's timers. Every member keeps them, so an election resets none, and they run down
//! slowly, so one good sample resets none either.

use std::time::Duration;

use super::{LastPlan, Planner, Reason, Situation};
use crate::ShardFlaw;
use crate::shard_map::Condition::{Absent, Behind};

/// A whole zone is more likely cut off than lost, so its members get this multiple of the time.
const ZONE_PATIENCE: u32 = 3;
/// A crash soon after a return counts as one in so many parts of the time until a replacement.
const RELAPSE_DIVISOR: u32 = 10;
/// Under a heavy load any member is often behind, so a second in which it is not outweighs so many.
const CAUGHT_UP_FACTOR: u32 = 20;
/// Each time that a member fails after it was trusted again, its probation grows by this factor, up
/// to this number of times.
const PROBATION_FACTOR: u32 = 4;
const PROBATION_STEPS_MAX: u32 = 3;
/// Failures are forgotten this multiple of the time until a replacement after their probation.
const MEMORY_FACTOR: u32 = 12;
/// A suspect member keeps failing if it has crashed so often soon after a return.
const RELAPSES_NOTABLE: u32 = 2;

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
    failures: Failures,
}

/// A member's past failures. Without them, one that fails at intervals would be emptied and filled
/// again each time.
#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    /// How often it was due for a replacement after it had been trusted.
    count: u32,
    /// Its crashes soon after a return.
    relapses: u32,
    is_on_probation: bool,
    /// The time since it was last absent, corrupt, or behind for too long.
    sound_for: Duration,
}

impl Failures {
    /// The time for which the member has to stay sound. `limit` is the time until a replacement.
    fn probation(self, limit: Duration) -> Duration {
        match self.count {
            0 | 1 => Duration::ZERO,
            count => limit.saturating_mul(PROBATION_FACTOR.pow(PROBATION_STEPS_MAX.min(count - 1))),
        }
    }
}

impl Timers {
    /// Whether the member has failed too much lately to get shards that can go elsewhere.
    pub fn is_suspect(&self, limit: Duration) -> bool {
        let failures = self.failures;
        self.failed.sum > limit / 2
            || (failures.is_on_probation && failures.sound_for < failures.probation(limit))
    }

    /// Whether it is suspect for more than one failure.
    pub fn keeps_failing(&self, limit: Duration) -> bool {
        self.is_suspect(limit) && (self.failures.count > 1 || self.failures.relapses >= RELAPSES_NOTABLE)
    }

    /// Follows the timers. The member has been neither absent nor corrupt for `sound` since the
    /// last call. One that is too slow for its shards catches up without them, so that is a failure
    /// too.
    fn note_failures(&mut self, sound: Option<Duration>, limit: Duration) {
        let is_due = (self.failed.sum >= limit && sound.is_none()) || self.behind.sum >= limit;
        let failures = &mut self.failures;
        failures.sound_for = match sound {
            Some(time) if !is_due => failures.sound_for.saturating_add(time),
            _ => Duration::ZERO,
        };
        if failures.sound_for > failures.probation(limit).saturating_add(limit.saturating_mul(MEMORY_FACTOR))
        {
            *failures = Failures::default();
        }
        if is_due && !failures.is_on_probation {
            failures.count = failures.count.saturating_add(1);
            failures.is_on_probation = true;
        }
        if !is_due && !self.is_suspect(limit) {
            self.failures.is_on_probation = false;
        }
        if self.failed.sum.is_zero() && !self.failures.is_on_probation {
            self.failures.relapses = 0;
        }
    }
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
        self.absences.follow(now, it.intents);
        if self.last_plan.index != map.planned {
            let own = self.proposed.take().filter(|step| step.plan.shards == map.unchanged().shards);
            self.taken = own.map(|step| step.reason);
            self.last_plan = LastPlan {
                index: map.planned,
                seen_at: now,
                is_own: self.taken.is_some(),
                is_by_load: matches!(self.taken, Some(Reason::BusyShard(..))),
            };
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
            let is_excused = forgets || self.away_for(*id).is_some();
            let timers = self.timers.entry(*id).or_default();
            let Timers { failed, absent, behind, busy, returned_at, failures } = timers;
            let has_stayed_sound = failed.divisor == 0 && member.condition <= Behind;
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
            failures.relapses = failures.relapses.saturating_add(is_relapse.into());
            // An announced absence may be the repair, so the member begins anew.
            if is_excused {
                *failures = Failures::default();
            }
            timers.note_failures(has_stayed_sound.then_some(passed), limit);
        }
    }
}

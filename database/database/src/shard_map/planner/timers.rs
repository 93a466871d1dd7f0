//! The planner's timers. Every member keeps them, so an election resets none, and they run down
//! slowly, so one good sample resets none either.
//!
//! A member whose timer has reached the limit is due for a replacement. If that has happened more
//! than once, it is suspect during a *probation*, for which it has to stay sound. In the methods of
//! [`Timers`], `limit` is [`PlannerConfig::replace_after`], the time until a replacement.
//!
//! For example, with a limit of 5 minutes, a member that is absent for 4 minutes and then back for
//! 2 has 3 minutes on its timer `failed`. Its probation is 20 minutes after it was due for the
//! second time, 80 after the third, and 320 after any further one.

use std::time::Duration;

use super::{LastPlan, MemberSignals, Planner, PlannerConfig, Reason, Signals, Situation};
use crate::ShardFlaw;
use crate::shard_map::Condition::{self, Absent, Behind};

/// A whole zone is more likely cut off than lost, so its members get this multiple of the time.
const ZONE_PATIENCE: u32 = 3;
/// A *relapse* is a crash soon after a return. It adds the time until a replacement, divided by
/// this, to the timer `failed`.
const RELAPSE_DIVISOR: u32 = 10;
/// The timer `behind` runs down this many times as fast as it runs up, because under a heavy load
/// any member is often behind.
const CAUGHT_UP_FACTOR: u32 = 20;
/// Each time that a member fails after it was trusted again, its probation grows by this factor, up
/// to this number of times.
const PROBATION_FACTOR: u32 = 4;
const PROBATION_STEPS_MAX: u32 = 3;
/// Failures are forgotten when a member has stayed sound for its probation, and then for this
/// multiple of the time until a replacement.
const MEMORY_FACTOR: u32 = 12;
/// A suspect member keeps failing if it has crashed so often soon after a return.
const RELAPSES_NOTABLE: u32 = 2;

/// The timers of one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    /// It runs while the member is absent or corrupt, unless it is away by announcement.
    pub failed: Timer,
    /// It runs while the member is out of touch.
    pub absent: Timer,
    /// It runs while the member is behind, unless it is away by announcement.
    pub behind: Timer,
    /// It runs while the member has more than one and a half times the mean number of changes.
    pub busy: Timer,
    /// When the member has returned from its last absence; `None` while it is absent, or if it
    /// never was.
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
    /// Whether it has not been trusted again since its last failure. Until then, no further one is
    /// counted.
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

/// What one observation shows of a member.
struct Sample {
    now: Duration,
    /// The time since the observation before.
    passed: Duration,
    condition: Condition,
    /// The multiple of the usual time that it gets if it has failed.
    patience: u32,
    /// Whether its failures do not count, because its absence was announced.
    is_excused: bool,
    /// Whether it has too many changes; `None` while some shard is not measured.
    is_busy: Option<bool>,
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

    fn advance(&mut self, sample: Sample, config: &PlannerConfig) {
        let Sample { now, passed, condition, patience, is_excused, is_busy } = sample;
        let limit = config.replace_after;
        let is_absent = condition == Absent;
        // The variants of `Condition` are ordered from the best to the worst.
        let has_failed = condition > Behind;
        // It has failed neither at the observation before nor at this one.
        let has_stayed_sound = !self.failed.is_running() && !has_failed;

        let is_relapse = is_absent && self.returned_at.is_some_and(|at| now - at < limit);
        if is_absent {
            self.returned_at = None;
        } else if self.absent.is_running() {
            self.returned_at = Some(now);
        }

        // Each timer runs up or down, as the observation before has set it.
        self.failed.pass(passed, passed / 2, limit);
        self.absent.pass(passed, passed / 2, config.replace_majority_after);
        self.behind.pass(passed, passed.saturating_mul(CAUGHT_UP_FACTOR), limit);
        self.busy.pass(passed, passed / 2, config.load_lasts);

        // This observation decides how the time up to the next one counts.
        self.failed.set_running(has_failed);
        self.failed.slow_down(patience);
        self.absent.set_running(is_absent);
        self.behind.set_running(condition == Behind && !is_excused);
        if let Some(is_busy) = is_busy {
            self.busy.set_running(is_busy);
        }

        if is_excused {
            // An announced absence may be the repair, so the member begins anew.
            self.failed.sum = Duration::ZERO;
            self.failures = Failures::default();
        } else if is_relapse {
            self.failed.sum = self.failed.sum.saturating_add(limit / RELAPSE_DIVISOR);
            self.failures.relapses = self.failures.relapses.saturating_add(1);
        }
        self.note_failures(has_stayed_sound.then_some(passed), limit);
    }

    /// Updates `failures` from the timers. `sound` is the time since the last call, or `None` if
    /// the member was absent or corrupt in it. Staying behind counts as a failure too, because a
    /// member that is too slow for its shards catches up without them, and would get them back.
    fn note_failures(&mut self, sound: Option<Duration>, limit: Duration) {
        let is_due = (self.failed.sum >= limit && sound.is_none()) || self.behind.sum >= limit;
        let failures = &mut self.failures;
        failures.sound_for = match sound {
            Some(time) if !is_due => failures.sound_for.saturating_add(time),
            _ => Duration::ZERO,
        };
        let memory = failures.probation(limit).saturating_add(limit.saturating_mul(MEMORY_FACTOR));
        if failures.sound_for > memory {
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

/// The time for which a condition has held, less some time for which it has not.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timer {
    pub sum: Duration,
    /// 0 while the condition does not hold. Otherwise the passing time is divided by this before it
    /// is added.
    divisor: u32,
}

impl Timer {
    /// The time until it reaches a limit; `None` while it runs down.
    pub fn until(self, limit: Duration) -> Option<Duration> {
        self.is_running().then(|| limit.saturating_sub(self.sum).saturating_mul(self.divisor))
    }

    fn is_running(self) -> bool {
        self.divisor > 0
    }

    /// Says whether the condition holds from now on.
    fn set_running(&mut self, is_running: bool) {
        self.divisor = u32::from(is_running);
    }

    /// Makes a running timer take `factor` times as long, until the next call of `set_running`.
    fn slow_down(&mut self, factor: u32) {
        self.divisor *= factor;
    }

    /// Adds the time `up` if the timer is running, and takes `down` off if not. The sum stops at
    /// `limit`.
    fn pass(&mut self, up: Duration, down: Duration, limit: Duration) {
        self.sum = if self.is_running() {
            self.sum.saturating_add(up / self.divisor).min(limit)
        } else {
            self.sum.saturating_sub(down)
        };
    }
}

impl Planner {
    /// Advances the timers, and notices a new plan.
    pub fn observe(&mut self, now: Duration, situation: Situation<'_>) {
        let Situation { map, signals, config, .. } = situation;
        let passed = now - self.now;
        self.now = now;
        self.absences.follow(now, situation.intents);

        // The map has a new plan. It is this planner's own if it has the shards that were proposed.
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

        // The peak of the shards' bytes is kept for the present period and the one before.
        if now - self.period_began >= config.peak_period {
            self.former_peak_bytes = self.peak_bytes;
            self.peak_bytes = 0;
            self.period_began = now;
        }
        self.peak_bytes = self.peak_bytes.max(signals.total(|load| load.bytes));

        // The wait for sizes begins at the first observation.
        if signals.is_measured() || self.measured_at.is_none() {
            self.measured_at = Some(now);
        }

        self.timers.retain(|id, _| signals.members.contains_key(id));
        // A member that is cut off from the leader knows nothing about the others.
        if signals.leader.is_some() {
            self.advance_timers(situation, passed);
        }
    }

    fn advance_timers(&mut self, situation: Situation<'_>, passed: Duration) {
        let Situation { signals, config, flaw, .. } = situation;
        let is_measured = signals.is_measured();
        let changes = situation.totals_by_member(|load| load.changes);
        let all_changes = changes.values().copied().fold(0, u64::saturating_add);
        let holders = signals.holders().count().max(1) as u64;
        let changes_max = config.changes_min.max(all_changes.saturating_mul(3) / (2 * holders));

        for (id, member) in &signals.members {
            // This planted bug excuses a member whenever it is not absent.
            let forgets = member.condition != Absent && flaw == Some(ShardFlaw::PlannerForgetsCrashes);
            let sample = Sample {
                now: self.now,
                passed,
                condition: member.condition,
                patience: if signals.is_zone_absent(member) { ZONE_PATIENCE } else { 1 },
                is_excused: forgets || self.away_for(*id).is_some(),
                is_busy: is_measured.then(|| changes.get(id).is_some_and(|sum| *sum > changes_max)),
            };
            self.timers.entry(*id).or_default().advance(sample, config);
        }
    }
}

impl Signals {
    /// Whether a member shares its zone with others, and all of that zone are absent.
    fn is_zone_absent(&self, member: &MemberSignals) -> bool {
        let mut zone = self.members.values().filter(|other| other.zone == member.zone);
        !member.zone.is_empty() && zone.clone().count() > 1 && zone.all(|other| other.condition == Absent)
    }
}

//! Waits for an election that a stall of the network or the disks has made long.
//!
//! Such a wait lasts up to a hundred election timeouts, and the stall may end at any moment. So it
//! passes in parts. After each part the program can measure again, and the rest shrinks with the
//! estimate.

use core::ops::RangeInclusive;
use core::time::Duration;

use super::{Fx, Raft, Timer, Timing};

/// The number of lengths between which a long wait is drawn.
const LENGTHS: u32 = 64;

/// What remains of a long wait when the timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LongWait {
    rest: Duration,
    /// The estimate of an election for which `rest` is right.
    estimate: Duration,
}

impl LongWait {
    /// The same wait under a newer estimate. It never grows, or a stall would postpone it forever.
    fn revised(self, estimate: Duration) -> LongWait {
        if estimate >= self.estimate {
            return self;
        }
        let nanos = self.rest.as_nanos().saturating_mul(estimate.as_nanos()) / self.estimate.as_nanos();
        LongWait { rest: Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)), estimate }
    }
}

impl Raft {
    /// Arms the election timer for a time in `wait`, in place of any earlier wait.
    pub(super) fn arm_election_timer(&mut self, wait: RangeInclusive<Duration>, fx: &mut Fx) {
        self.long_wait = None;
        match self.timing_of_stall() {
            Some(timing) if self.leader.is_none() && *wait.end() > self.config.election_most => {
                let step = wait.end().saturating_sub(*wait.start()) / LENGTHS;
                let rest = wait.start().saturating_add(step * fx.choose("wait for an election", LENGTHS));
                self.arm_next_part(LongWait { rest, estimate: timing.election }, fx);
            }
            _ => fx.arm(Timer::Election, wait),
        }
    }

    /// Handles the election timer during a long wait. Returns false if no wait remains.
    pub(super) fn continue_long_wait(&mut self, fx: &mut Fx) -> bool {
        let Some((wait, timing)) = self.long_wait.take().zip(self.timing()) else { return false };
        self.arm_next_part(wait.revised(timing.election), fx);
        true
    }

    /// The estimates, if a round trip and a sync take more than half an election timeout.
    fn timing_of_stall(&self) -> Option<Timing> {
        self.timing().filter(|it| it.round_trip.saturating_add(it.sync) > self.config.election_least / 2)
    }

    fn arm_next_part(&mut self, wait: LongWait, fx: &mut Fx) {
        let part = wait.rest.min(self.config.election_most);
        let rest = wait.rest - part;
        self.long_wait = (!rest.is_zero()).then_some(LongWait { rest, ..wait });
        fx.arm(Timer::Election, part..=part);
    }
}

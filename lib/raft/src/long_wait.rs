//! Waits for an election that a stall of the network has made long.
//!
//! With a failure detector ([`Timing`](super::Timing)), the wait grows with the measured round trip
//! and the time of a sync. It can last up to a hundred election timeouts, but the stall may end at
//! any moment. So the timer fires after each `election_most`. The embedding program can then
//! measure again, and the rest of the wait shrinks with the round trip. The share that is due to
//! slow syncs does not shrink, because a candidate's own disk is idle and looks quick, while those
//! of its voters are still syncing.

use core::ops::RangeInclusive;
use core::time::Duration;

use super::{Fx, Raft, Timer};

/// The number of lengths between which a long wait is drawn.
const LENGTHS: u32 = 64;

/// What remains of a long wait when the timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LongWait {
    rest: Duration,
    /// The round trip for which `rest` is right.
    round_trip: Duration,
    /// The time of a sync when the wait began.
    sync: Duration,
}

impl LongWait {
    /// This wait, scaled down to a newly measured round trip. It never grows, or a stall would
    /// postpone its end forever.
    fn revised(self, round_trip: Duration) -> LongWait {
        if round_trip >= self.round_trip {
            return self;
        }
        let before = self.round_trip.saturating_add(self.sync).as_nanos();
        let now = round_trip.saturating_add(self.sync).as_nanos();
        let nanos = self.rest.as_nanos().saturating_mul(now) / before;
        LongWait { rest: Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)), round_trip, ..self }
    }
}

impl Raft {
    /// Arms the election timer for a time in `wait`, in place of any earlier wait.
    pub(super) fn arm_election_timer(&mut self, wait: RangeInclusive<Duration>, fx: &mut Fx) {
        self.long_wait = None;
        if let Some(timing) = self.timing()
            && timing.round_trip > self.short_round_trip()
            && self.leader.is_none()
            && *wait.end() > self.config.election_most
        {
            // The machine must know the length to divide it, so it draws it instead of the driver.
            let step = wait.end().saturating_sub(*wait.start()) / LENGTHS;
            let rest = wait.start().saturating_add(step * fx.choose("wait for an election", LENGTHS));
            self.arm_next_part(LongWait { rest, round_trip: timing.round_trip, sync: timing.sync }, fx);
        } else {
            fx.arm(Timer::Election, wait);
        }
    }

    /// Handles the election timer during a long wait. Returns false if no wait remains.
    pub(super) fn continue_long_wait(&mut self, fx: &mut Fx) -> bool {
        let Some(wait) = self.long_wait.take() else { return false };
        let Some(timing) = self.timing() else { return false };
        self.arm_next_part(wait.revised(timing.round_trip.max(self.short_round_trip())), fx);
        true
    }

    /// The longest round trip that the usual wait allows for.
    fn short_round_trip(&self) -> Duration {
        self.config.election_least / 2
    }

    fn arm_next_part(&mut self, wait: LongWait, fx: &mut Fx) {
        let part = wait.rest.min(self.config.election_most);
        let rest = wait.rest - part;
        self.long_wait = (!rest.is_zero()).then_some(LongWait { rest, ..wait });
        fx.arm(Timer::Election, part..=part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (raft): A wait that slow disks have made long does not shrink.
    #[test]
    fn only_the_share_of_the_network_shrinks() {
        let seconds = Duration::from_secs;
        let rest = |sync, round_trip| {
            let wait = LongWait { rest: seconds(40), round_trip: seconds(8), sync: seconds(sync) };
            wait.revised(seconds(round_trip)).rest.as_secs()
        };
        assert_eq!([rest(0, 9), rest(0, 2), rest(8, 0)], [40, 10, 20]);
    }
}

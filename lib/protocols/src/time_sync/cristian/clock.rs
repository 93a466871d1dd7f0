//! A clock that is corrected gradually, on top of a hardware clock that is never set.
//!
//! A correction is amortized: the clock runs a little fast or slow until it is made, so that it
//! never goes back and never leaves out a moment. The hardware clock is the wall clock at the start
//! of the process plus the monotonic time since.
//!
//! The clock shows the hardware time, plus the whole `correction`, minus the part of it that is
//! still *pending*. For example, a clock that is 10 ms behind is adjusted: its `correction` grows
//! by 10 ms at once, and these 10 ms are pending, so the reading does not jump. At one second in
//! 200, 5 ms are pending a second later, and none after two seconds.

use core::time::Duration;

use synod_machine::{Context, Mono};

use crate::time_sync::ntp::{Offset, Timestamp};

/// While a correction is being made, the clock gains or loses one second in this many.
pub const SLEW_ONE_IN: i64 = 200;

/// A clock whose corrections are amortized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AdjustableClock {
    /// The hardware time is the monotonic time plus this.
    epoch: Timestamp,
    /// How far the clock is ahead of the hardware time once all corrections are made.
    correction: Offset,
    /// The amount by which the clock had to be corrected when the last correction began.
    rest: Offset,
    /// When the last correction began.
    since: Mono,
}

impl AdjustableClock {
    /// The clock of a process that starts. It shows the wall clock plus `initial`.
    pub fn start(cx: &Context<'_>, initial: Offset) -> Self {
        let epoch = Timestamp::since_epoch(cx.wall.since_epoch) + initial + -elapsed(Mono::ZERO, cx.now);
        AdjustableClock { epoch, since: cx.now, ..Self::default() }
    }

    /// The time on the clock.
    pub fn read(&self, now: Mono) -> Timestamp {
        self.settled(now) + -self.pending(now)
    }

    /// The time on the clock with all corrections made.
    pub fn settled(&self, now: Mono) -> Timestamp {
        self.hardware(now) + self.correction
    }

    fn hardware(&self, now: Mono) -> Timestamp {
        self.epoch + elapsed(Mono::ZERO, now)
    }

    /// The part of the corrections that is not made yet.
    pub fn pending(&self, now: Mono) -> Offset {
        let made = elapsed(self.since, now).nanoseconds() / SLEW_ONE_IN;
        let left = self.rest.magnitude().saturating_sub(Duration::from_nanos(made.unsigned_abs()));
        let left = offset(left);
        if self.rest < Offset::ZERO { -left } else { left }
    }

    /// Sets the clock to `time` at once.
    pub fn set(&mut self, now: Mono, time: Timestamp) {
        self.correction = time - self.hardware(now);
        self.rest = Offset::ZERO;
        self.since = now;
    }

    /// Begins a gradual correction towards a clock that shows `time` at this moment.
    pub fn adjust(&mut self, now: Mono, time: Timestamp) {
        self.rest = time - self.read(now);
        self.since = now;
        self.correction = time - self.hardware(now);
    }
}

fn elapsed(since: Mono, now: Mono) -> Offset {
    offset(now.since(since))
}

/// A duration as an offset.
pub(in crate::time_sync) fn offset(duration: Duration) -> Offset {
    Offset::from_nanoseconds(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use synod_machine::{NodeId, Wall};

    use super::*;

    fn at(milliseconds: u64) -> Mono {
        Mono::from_start(Duration::from_millis(milliseconds))
    }

    #[test]
    fn a_correction_is_made_gradually_and_never_back() {
        let wall = Wall { since_epoch: Duration::from_secs(1_000), error: Duration::ZERO };
        let cx = Context { wall, ..Context::at(NodeId(1), at(500)) };
        let mut clock = AdjustableClock::start(&cx, Offset::from_seconds(0.25));
        assert_eq!(clock.read(at(500)), Timestamp::since_epoch(Duration::from_millis(1_000_250)));
        let mut last = clock.read(at(500));
        clock.adjust(at(500), last + Offset::from_seconds(-0.010));
        for now in 501..=2_600 {
            let shown = clock.read(at(now));
            assert!(shown > last, "the clock went from {last:?} to {shown:?}");
            last = shown;
        }
        assert_eq!(clock.pending(at(1_500)), Offset::from_seconds(-0.005), "half is made in a second");
        assert_eq!(clock.pending(at(2_500)), Offset::ZERO);
        assert_eq!(clock.read(at(2_500)), Timestamp::since_epoch(Duration::from_millis(1_002_240)));
        clock.set(at(2_500), Timestamp::since_epoch(Duration::from_secs(900)));
        assert_eq!(clock.read(at(2_501)), Timestamp::since_epoch(Duration::from_millis(900_001)));
    }
}

//! Synchronization of physical clocks.

pub mod berkeley;
pub mod cristian;
pub mod ntp;

use core::time::Duration;

use synod_machine::{Context, Mono, View};

/// The clocks of a node at its last step. A machine has no clock of its own, so it answers with
/// these when it is read between steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastStep {
    now: Mono,
    wall: ntp::Timestamp,
    wall_error: Duration,
}

impl LastStep {
    fn before_start() -> Self {
        LastStep { now: Mono::ZERO, wall: ntp::Timestamp::default(), wall_error: Duration::ZERO }
    }

    fn of(cx: &Context<'_>) -> Self {
        let wall = ntp::Timestamp::since_epoch(cx.wall.since_epoch);
        LastStep { now: cx.now, wall, wall_error: cx.wall.error }
    }
}

/// Shows a clock's reading and the bound on its error, if it has one.
fn inspect_clock(view: &mut View, time: ntp::Timestamp, error: Option<Duration>) {
    const NANOS_PER_DAY: i64 = 86_400_000_000_000;
    view.text("clock", ntp::time_of_day(time));
    match error {
        Some(error) => view.text("error", format_args!("±{:.3} ms", error.as_secs_f64() * 1e3)),
        None => view.text("error", "unknown"),
    }
    // Pictures get the time since noon. Simulated runs begin at midnight, where the time of day
    // would wrap around for a clock that is slightly behind.
    let nanos = (time.nanoseconds().rem_euclid(NANOS_PER_DAY) + NANOS_PER_DAY / 2) % NANOS_PER_DAY;
    view.text("_clock", format_args!("{:.3} ms", nanos as f64 / 1e6));
}

//! When the questions that were asked in vain are asked again.
//!
//! A *round* asks each question about the damage once. The pause between two rounds grows for as
//! long as no answer helps.

use std::time::Duration;

use synod_machine::Mono;

/// The first pause after all members were asked in vain, and the longest.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest pause while entries wait.
const STALLED_PAUSE_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Retries {
    /// When the next round begins. `None` until the present one has nothing left to ask.
    next_round_at: Option<Mono>,
    /// The time between two rounds. It is zero until a round has been in vain.
    pub pause: Duration,
    /// When the pause began to grow, which was at the end of the first round in vain.
    pause_grows_since: Mono,
}

impl Retries {
    pub fn is_next_round_planned(&self) -> bool {
        self.next_round_at.is_some()
    }

    pub fn is_next_round_due(&self, now: Mono) -> bool {
        self.next_round_at.is_some_and(|at| at <= now)
    }

    /// Drops the plan, because a round begins. The pause stays.
    pub fn forget_next_round(&mut self) {
        self.next_round_at = None;
    }

    /// Forgets the planned round and the pause, after progress that makes waiting pointless.
    pub fn reset(&mut self) {
        self.next_round_at = None;
        self.pause = Duration::ZERO;
    }

    /// Doubles the pause after a round, but never far beyond the time for which it has been
    /// growing. Further damage and waiting entries bring rounds early. These must not make the
    /// pause long, because watches stop waiting for damaged history once it is. For example, ten
    /// rounds within the first second leave a pause of at most 1.25 seconds.
    pub fn lengthen_pause(&mut self, now: Mono) {
        if self.pause.is_zero() {
            self.pause_grows_since = now;
        }
        let passed = now.since(self.pause_grows_since);
        self.pause = (self.pause * 2).min(passed + PAUSE_MIN).clamp(PAUSE_MIN, PAUSE_MAX);
    }

    /// Plans the next round after the pause, unless an earlier one is planned. Returns its time.
    /// `is_stalled` says that entries wait for the repair.
    pub fn plan(&mut self, now: Mono, is_stalled: bool) -> Mono {
        let pause = if is_stalled { self.pause.min(STALLED_PAUSE_MAX) } else { self.pause };
        let due = now + pause;
        let at = self.next_round_at.map_or(due, |planned| planned.min(due));
        self.next_round_at = Some(at);
        at
    }
}

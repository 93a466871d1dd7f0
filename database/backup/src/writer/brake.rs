//! Spaces out the snapshots that replace lost ones. Each burdens a member, and a target that keeps
//! losing files, or listing them late, would ask for one at every check.

use std::time::Duration;

use tokio::time::Instant;

const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// A loss after this long has nothing to do with the one before.
const FORGET_AFTER: Duration = Duration::from_secs(2 * 3_600);

#[derive(Default)]
pub struct Brake {
    /// When the last loss was noticed.
    lost_at: Option<Instant>,
    /// How long after that no snapshot is taken.
    pause: Duration,
}

impl Brake {
    /// Returns the pause before the next snapshot: none at first, then `unit`, and then ever more.
    pub fn count_loss(&mut self, now: Instant, unit: Duration) -> Duration {
        let is_repeated = self.lost_at.is_some_and(|at| now - at < FORGET_AFTER);
        self.pause = if is_repeated { (self.pause * 2).clamp(unit, PAUSE_MAX) } else { Duration::ZERO };
        self.lost_at = Some(now);
        self.pause
    }

    /// Whether the pause still lasts.
    pub fn holds(&self, now: Instant) -> bool {
        self.lost_at.is_some_and(|at| now < at + self.pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_losses_wait_ever_longer() {
        let now = Instant::now();
        let unit = Duration::from_secs(30);
        let mut brake = Brake::default();
        assert_eq!([now; 4].map(|at| brake.count_loss(at, unit).as_secs()), [0, 30, 60, 120]);
        assert!(brake.holds(now + unit));
        assert!(!brake.holds(now + unit * 4));
        assert_eq!(brake.count_loss(now + FORGET_AFTER, unit), Duration::ZERO);
    }
}

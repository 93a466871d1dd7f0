//! Local health: signs that this member itself is slow (Lifeguard, section IV-A, "Local Health
//! Multiplier").
//!
//! A member that is slow to process its messages believes that all others are silent. The score
//! rises with each sign of this: a probe without an answer, a helper that did not even send a nack,
//! and a suspicion against this member. It falls with each probe that is answered. The time
//! that a probe waits for an answer is multiplied by it, so that a slow member suspects fewer
//! others.

use core::time::Duration;

/// The local health score, from 0 (healthy) to a maximum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LocalHealth {
    score: u32,
    most: u32,
}

impl LocalHealth {
    /// The score of a healthy member. It never exceeds `most`; 0 switches it off.
    pub fn new(most: u32) -> Self {
        LocalHealth { score: 0, most }
    }

    /// The score.
    pub fn score(self) -> u32 {
        self.score
    }

    /// Raises the score by the number of bad signs.
    pub fn worsen(&mut self, signs: u32) {
        self.score = self.score.saturating_add(signs).min(self.most);
    }

    /// Lowers the score after a good sign.
    pub fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Multiplies a duration by the score plus one.
    pub fn scale(self, duration: Duration) -> Duration {
        duration * (self.score + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_stays_within_its_bounds() {
        let mut health = LocalHealth::new(8);
        health.improve();
        assert_eq!(health.score(), 0);
        health.worsen(3);
        assert_eq!(health.scale(Duration::from_secs(1)), Duration::from_secs(4));
        health.worsen(u32::MAX);
        assert_eq!(health.score(), 8);
        let mut off = LocalHealth::new(0);
        off.worsen(5);
        assert_eq!(off.scale(Duration::from_secs(1)), Duration::from_secs(1));
    }
}

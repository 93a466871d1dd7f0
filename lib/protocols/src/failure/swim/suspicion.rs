//! The timeout of a suspicion (Lifeguard, section IV-B, "Local Health Aware Suspicion").
//!
//! A member that is disconnected or overloaded suspects many others, and no other member shares its
//! suspicions. So a suspicion begins with a long timeout, and each member that suspects the same
//! *by its own probes* shortens it. With `c` of `k` confirmations the timeout is `most - (most -
//! least) · log(c + 1) / log(k + 1)`, and at least `least`. If `most` equals `least` this is SWIM's
//! fixed timeout.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Mono, NodeId};

/// A suspicion that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Suspicion {
    since: Mono,
    least: Duration,
    most: Duration,
    /// The `k` of the formula. With 0, confirmations do not count and the timeout is `least`.
    needed: u32,
    /// The members that suspect it by their own probes. The first one raised the suspicion.
    accusers: Vec<NodeId>,
}

impl Suspicion {
    /// A suspicion raised by `accuser`, if that is known. After `needed` confirmations its timeout
    /// has shrunk from `most` to `least`.
    pub(super) fn new(
        accuser: Option<NodeId>,
        since: Mono,
        least: Duration,
        most: Duration,
        needed: u32,
    ) -> Self {
        Suspicion { since, least, most, needed, accusers: accuser.into_iter().collect() }
    }

    /// Adds a further accuser. Returns false if it is known already, or if no more confirmations
    /// are needed.
    pub(super) fn confirm(&mut self, accuser: NodeId) -> bool {
        if self.confirmations() >= self.needed || self.accusers.contains(&accuser) {
            return false;
        }
        self.accusers.push(accuser);
        true
    }

    /// Number of confirmations, without the first accuser.
    pub fn confirmations(&self) -> u32 {
        (self.accusers.len() as u32).saturating_sub(1)
    }

    /// The whole timeout with the current confirmations.
    pub fn wait(&self) -> Duration {
        if self.needed == 0 {
            return self.least;
        }
        let share =
            libm::log(f64::from(self.confirmations()) + 1.0) / libm::log(f64::from(self.needed) + 1.0);
        let shortening = (self.most - self.least).mul_f64(share);
        self.most.saturating_sub(shortening).max(self.least)
    }

    /// The rest of the timeout.
    pub(super) fn left(&self, now: Mono) -> Duration {
        self.wait().saturating_sub(now.since(self.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn independent_confirmations_shorten_the_wait() {
        let seconds = Duration::from_secs;
        let mut suspicion = Suspicion::new(Some(NodeId(1)), Mono::ZERO, seconds(10), seconds(60), 3);
        let mut waits = alloc::vec![suspicion.wait().as_secs()];
        assert!(!suspicion.confirm(NodeId(1)), "the first accuser does not confirm it");
        for accuser in 2..=4 {
            assert!(suspicion.confirm(NodeId(accuser)));
            assert!(!suspicion.confirm(NodeId(accuser)));
            waits.push(suspicion.wait().as_secs());
        }
        assert!(!suspicion.confirm(NodeId(5)), "beyond the third nothing is gained");
        assert_eq!(waits, [60, 35, 20, 10]);
        assert_eq!(suspicion.left(Mono::from_start(seconds(4))), seconds(6));
    }

    #[test]
    fn too_small_a_group_for_confirmations_waits_least() {
        let suspicion =
            Suspicion::new(Some(NodeId(1)), Mono::ZERO, Duration::from_secs(5), Duration::from_secs(30), 0);
        assert_eq!(suspicion.wait(), Duration::from_secs(5));
    }

    #[test]
    fn the_first_accuser_of_a_suspicion_from_a_table_does_not_confirm_it() {
        let seconds = Duration::from_secs;
        let mut suspicion = Suspicion::new(None, Mono::ZERO, seconds(10), seconds(60), 3);
        assert!(suspicion.confirm(NodeId(2)), "the others must receive it");
        assert_eq!(suspicion.wait(), seconds(60), "one accuser leaves the longest timeout");
        assert!(suspicion.confirm(NodeId(3)));
        assert_eq!(suspicion.wait(), seconds(35));
    }
}

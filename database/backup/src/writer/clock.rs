//! Estimates the leader's time, with which the writer dates its files.
//!
//! A frame has the time of whichever member has answered. That is more exact than a mark, and the
//! only time that an idle cluster has. So it is used while the marks do not contradict it. The
//! newest mark and the time that has passed since it appeared give bounds for the leader's time.
//!
//! For example, an answer at this machine's second 10 lacks a mark, and one at second 11 has it,
//! with the time 100 s. At second 13 the leader's time is then at least 102 s. It is at most 108 s,
//! because the mark may have taken 5 s to be committed.

use std::time::Duration;

use synod_database::times::Mark;
use tokio::time::Instant;

/// The time that a mark may take to be committed.
const COMMIT_MAX: Duration = Duration::from_secs(5);
/// After this long without a mark, the leader's clock may have been set.
const STALE_AFTER: Duration = Duration::from_secs(60);
/// Two clocks that are this close confirm each other.
const AGREEMENT_MILLIS: u64 = 2_000;

/// A member's time, with this machine's clocks around the request.
#[derive(Clone, Copy)]
pub struct Reading {
    /// The member's time in its answer.
    pub millis: u64,
    /// This machine's wall clock when the answer came.
    pub own_millis: u64,
    pub asked: Instant,
    pub answered: Instant,
}

#[derive(Default)]
pub struct LeaderClock {
    anchor: Option<Anchor>,
    /// The beginning of the last request for marks.
    looked_at: Option<Instant>,
}

/// The newest mark, and the period in which it was committed.
struct Anchor {
    mark: Mark,
    /// The beginning of the last request whose answer lacked the mark; `None` if the first had it.
    absent_at: Option<Instant>,
    /// When the first answer with the mark came.
    present_at: Instant,
}

impl LeaderClock {
    /// Takes the newest mark of an answer, or `None` if it has no new one. The answer must have had
    /// all new marks.
    pub fn observe(&mut self, newest: Option<Mark>, reading: Reading) {
        if let Some(mark) = newest
            && self.anchor.as_ref().is_none_or(|anchor| anchor.mark.revision < mark.revision)
        {
            self.anchor = Some(Anchor { mark, absent_at: self.looked_at, present_at: reading.answered });
        }
        self.looked_at = Some(reading.asked);
    }

    /// The leader's time at a reading. It is the member's time if that is plausible, and otherwise
    /// the earliest time that the newest mark allows.
    pub fn time(&self, reading: Reading) -> u64 {
        let Some(Anchor { mark, absent_at, present_at }) = self.anchor else { return reading.millis };
        let after_mark = |time: Duration| mark.millis.saturating_add(time.as_millis() as u64);
        let age = reading.asked.saturating_duration_since(present_at);
        // The leader made the mark before `present_at`, and at most `COMMIT_MAX` before
        // `absent_at`.
        let earliest = after_mark(age);
        let latest = absent_at.map_or(u64::MAX, |at| after_mark(reading.answered - at + COMMIT_MAX));
        // A mark that is old, or of unknown age, is overruled if the member's clock agrees with
        // this machine's.
        let is_stale = absent_at.is_none() || age > STALE_AFTER;
        let is_confirmed = is_stale && reading.millis.abs_diff(reading.own_millis) <= AGREEMENT_MILLIS;
        if is_confirmed || (earliest..=latest).contains(&reading.millis) { reading.millis } else { earliest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (recovery): The files of a backup get the leader's time, also from a member whose
    // clock is wrong.
    #[test]
    fn a_members_time_counts_only_if_the_marks_agree() {
        let start = Instant::now();
        let reading = |second: u64, millis| {
            let at = start + Duration::from_secs(second);
            Reading { millis, own_millis: 100_000 + second * 1_000, asked: at, answered: at }
        };
        let mut clock = LeaderClock::default();
        clock.observe(None, reading(0, 0));
        clock.observe(Some(Mark { millis: 100_500, revision: 2 }), reading(1, 0));
        assert_eq!(clock.time(reading(3, 103_000)), 103_000);
        assert_eq!(clock.time(reading(3, 88_000)), 102_500);
        assert_eq!(clock.time(reading(3, 3_703_000)), 102_500);

        // The last mark before an idle time is from a clock that was corrected afterwards.
        clock.observe(Some(Mark { millis: 9_000_000, revision: 3 }), reading(4, 0));
        assert_eq!(clock.time(reading(100, 200_000)), 200_000);
    }
}

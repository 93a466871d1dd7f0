//! Notices that the writer's reads wait for the disk.

use std::time::{Duration, Instant};

/// A read from the system's cache takes a tenth of this, and hardly any disk is faster.
const SLOW_READ: Duration = Duration::from_micros(75);
/// A slow read outweighs so many quick ones. Fewer may only have waited for a core.
const SLOW_WEIGHT: u32 = 16;
const SLOW_READS_MIN: u32 = 8;
/// The verdict lasts this long, because reading ahead removes its cause.
const VERDICT_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct SlowReads {
    weight: u32,
    until: Option<Instant>,
}

impl SlowReads {
    pub fn add(&mut self, began: Instant, ended: Instant) {
        let is_slow = ended - began >= SLOW_READ;
        self.weight = if is_slow { self.weight + SLOW_WEIGHT } else { self.weight.saturating_sub(1) };
        if self.weight >= SLOW_READS_MIN * SLOW_WEIGHT {
            *self = Self { weight: 0, until: Some(ended + VERDICT_TIME) };
        }
    }

    pub fn are_recent(&mut self, now: impl FnOnce() -> Instant) -> bool {
        self.until.take_if(|until| *until <= now());
        self.until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (store): Keys are read ahead only while many reads wait for the disk.
    #[test]
    fn frequent_slow_reads_count_for_a_while() {
        for (one_in, expected) in [(1, true), (10, true), (20, false)] {
            let (mut reads, now) = (SlowReads::default(), Instant::now());
            (0..1_000).for_each(|read| reads.add(now, now + SLOW_READ * u32::from(read % one_in == 0)));
            let verdicts = [VERDICT_TIME / 2, VERDICT_TIME * 2].map(|time| reads.are_recent(|| now + time));
            assert_eq!(verdicts, [expected, false], "one in {one_in}");
        }
    }
}

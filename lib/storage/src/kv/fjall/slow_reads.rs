//! Notices that the writer spends much of its time waiting for the disk to read keys. Other threads
//! then read its next keys ahead (`reads.rs`).
//!
//! Reading ahead adds a third to the CPU time of a change whose key is in memory. So it must not
//! begin for reads that have only waited for a core, nor for the few keys that the caches lack.
//!
//! The writer may wait for an eighth of its time. Waits beyond that add up to an *excess*, and
//! 16 ms of excess lead to the *verdict* that reads are slow. For example, a writer that waits for
//! half of its time gains 3 ms of excess in every 8 ms, and gets the verdict after about 43 ms.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// A read from the system's cache takes a tenth of this, and hardly any disk is faster.
const SLOW_READ: Duration = Duration::from_micros(75);
/// A read counts for at most this long, so that a single stall decides nothing.
const WAIT_MAX: Duration = Duration::from_millis(4);
/// The writer may wait for one part in this many of its time, and for [`EXCESS_MAX`] beyond that.
const WAITING_FRACTION: u32 = 8;
const EXCESS_MAX: Duration = Duration::from_millis(16);
/// The verdict lasts this long, because reading ahead makes the writer's reads fast, which would
/// end it at once.
const VERDICT_TIME: Duration = Duration::from_secs(2);

/// A leaky bucket of the writer's waits.
#[derive(Default)]
pub struct SlowReads {
    /// The time that the writer has waited beyond its fraction.
    excess: Duration,
    /// When the last slow read ended.
    last_ended: Option<Instant>,
    /// The end of the verdict that reads are slow.
    until: Option<Instant>,
}

impl SlowReads {
    /// Counts a read that [`has_waited_for_disk`].
    pub fn add(&mut self, began: Instant, ended: Instant) {
        let wait = WAIT_MAX.min(ended - began);
        let since_last = began - self.last_ended.unwrap_or(began);
        self.last_ended = Some(ended);
        let allowed_wait = (since_last + wait) / WAITING_FRACTION;
        self.excess = (self.excess + wait).saturating_sub(allowed_wait);
        if self.excess >= EXCESS_MAX {
            self.excess = Duration::ZERO;
            self.until = Some(ended + VERDICT_TIME);
        }
    }

    /// Whether the verdict that reads are slow still holds. The clock is read only if there is one.
    pub fn are_recent(&mut self, now: impl FnOnce() -> Instant) -> bool {
        self.until.take_if(|until| *until <= now());
        self.until.is_some()
    }
}

/// Whether a read was slow, and this thread has read from a disk since its last slow read. Without
/// Linux's counter the time alone decides. On a file system that bypasses the counter, no read
/// counts as slow.
pub fn has_waited_for_disk(took: Duration) -> bool {
    took >= SLOW_READ && bytes_from_disk().is_none_or(has_changed)
}

/// Whether this thread's counter differs from its value at the last call.
fn has_changed(bytes: u64) -> bool {
    thread_local!(static SEEN_BYTES: Cell<u64> = const { Cell::new(0) });
    SEEN_BYTES.replace(bytes) != bytes
}

fn bytes_from_disk() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (store): Keys are read ahead only while the writer often waits for the disk.
    #[test]
    fn frequent_slow_reads_count_for_a_while() {
        // The number of reads, their duration and their period in microseconds.
        for (count, took, period, expected) in [
            (1_000, 100, 100, true),
            (1_000, 100, 500, true),
            (1_000, 100, 1_000, false),
            (20, 50_000, 50_000, true),
            (1, 500_000, 500_000, false),
        ] {
            let (mut reads, mut now) = (SlowReads::default(), Instant::now());
            for _ in 0..count {
                now += Duration::from_micros(period);
                reads.add(now - Duration::from_micros(took), now);
            }
            let verdicts = [VERDICT_TIME / 2, VERDICT_TIME * 2].map(|time| reads.are_recent(|| now + time));
            assert_eq!(verdicts, [expected, false], "{count} reads of {took} µs, one in {period} µs");
        }
    }

    #[test]
    fn a_slow_read_counts_only_if_it_has_used_the_disk() {
        // The first calls may load the program's own code from the disk.
        let counted = (0..100).filter(|_| has_waited_for_disk(WAIT_MAX)).count();
        assert!(if bytes_from_disk().is_some() { counted < 10 } else { counted == 100 }, "{counted}");
        has_changed(u64::MAX);
        assert_eq!(
            [SLOW_READ / 2, SLOW_READ].map(has_waited_for_disk),
            [false, true],
            "the counter has moved"
        );
    }
}

//! Sizes the steps of the sweep so that each takes a bounded time, because clients' changes wait
//! for it. The size of a step is the number of compacted changes that it removes.
//!
//! Removing a change takes microseconds if its blocks are in memory, and a hundred times as long if
//! they are on a slow disk. So the size of a step follows from the time of the last ones.
//!
//! Under a heavy load the history must not outgrow its removal, so a step has two lower bounds. It
//! may always take twice as long as the jobs since the last step. But the measured time of a step
//! includes the replica's other upkeep, so a change may seem slower than it is, and too few would
//! fit. So a step also has at least two changes for each entry of those jobs.

use std::time::Duration;

const STEP_TIME: Duration = Duration::from_millis(2);
/// A step has a fixed cost too, for the beginning of its scan and for its batch.
const STEP_CHANGES_MIN: usize = 32;

#[derive(Default)]
pub struct SweepPace {
    /// A moving average of the time to remove one change. It is zero before the first step.
    per_change: Duration,
    /// The time and the entries of the jobs since the last step.
    work: Duration,
    entries: usize,
}

impl SweepPace {
    pub fn add_work(&mut self, entries: usize, took: Duration) {
        self.entries += entries;
        self.work += took;
    }

    /// The most changes of the next step. It also resets the count of the jobs.
    pub fn next_step(&mut self) -> usize {
        let time = STEP_TIME.max(2 * std::mem::take(&mut self.work));
        let changes = time.as_nanos().checked_div(self.per_change.as_nanos()).unwrap_or(0);
        let least = STEP_CHANGES_MIN.max(2 * std::mem::take(&mut self.entries));
        usize::try_from(changes).unwrap_or(usize::MAX).max(least)
    }

    pub fn add_step(&mut self, changes: usize, took: Duration) {
        let per_change = took.div_f64(changes.max(1) as f64);
        self.per_change =
            if self.per_change.is_zero() { per_change } else { (self.per_change + per_change) / 2 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (store): A step of a compaction takes about 2 ms, or twice as long as the work
    // before it.
    #[test]
    fn a_step_follows_the_speed_of_the_disk_and_the_load() {
        let mut pace = SweepPace::default();
        for (micros, entries, work_millis, expected) in
            [(5, 0, 0, 400), (40, 0, 0, 50), (1_000, 0, 0, 32), (1_000, 100, 1, 200), (5, 1, 10, 4_000)]
        {
            let mut changes = 0;
            for _ in 0..40 {
                pace.add_work(entries, Duration::from_millis(work_millis));
                changes = pace.next_step();
                pace.add_step(changes, Duration::from_micros(micros * changes as u64));
            }
            assert!(changes.abs_diff(expected) <= 1, "{changes} changes of {micros} µs");
        }
    }
}

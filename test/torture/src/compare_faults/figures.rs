//! The figures of a run.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::clients::Record;

/// The time that a cluster gets to find a better leader.
const ADAPTATION: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// The longest time without an acknowledged write at the sound member, in seconds.
    Pause,
    /// The median time of those writes after [`ADAPTATION`], in milliseconds.
    Write,
    /// The requests to all endpoints that have failed, in percent.
    Failed,
    /// The longest silence of the watch, in seconds.
    Watch,
    /// By how much the term has grown.
    Elections,
}

/// Each figure, with its heading and its decimals.
pub const COLUMNS: [(Figure, &str, usize); 5] = [
    (Figure::Pause, "pause, s", 2),
    (Figure::Write, "write, ms", 0),
    (Figure::Failed, "failed, %", 0),
    (Figure::Watch, "watch, s", 1),
    (Figure::Elections, "elections", 0),
];

/// The figures of one run. One that cannot be measured is infinite.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figures(pub [f64; COLUMNS.len()]);

impl Figures {
    pub fn of(record: &Record, fault: Range<Instant>, elections: Option<u64>) -> Figures {
        let late =
            record.sound.iter().filter(|(began, _)| (fault.start + ADAPTATION..fault.end).contains(began));
        let millis =
            late.map(|(began, ended)| ended.map_or(f64::INFINITY, |at| (at - *began).as_secs_f64() * 1e3));
        let all: Vec<_> = record.all.iter().filter(|(began, _)| fault.contains(began)).collect();
        let failed = all.iter().filter(|(_, ended)| ended.is_none()).count();
        Figures([
            longest_gap(record.sound.iter().filter_map(|(_, ended)| *ended), &fault),
            median(millis.collect()),
            100.0 * failed as f64 / all.len().max(1) as f64,
            longest_gap(record.events.iter().copied(), &fault),
            elections.map_or(f64::INFINITY, |count| count as f64),
        ])
    }
}

/// It is infinite if nothing happens at all.
fn longest_gap(times: impl Iterator<Item = Instant>, within: &Range<Instant>) -> f64 {
    let mut times: Vec<Instant> =
        times.filter(|at| within.contains(at)).chain([within.start, within.end]).collect();
    if times.len() == 2 {
        return f64::INFINITY;
    }
    times.sort();
    times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64()).fold(0.0, f64::max)
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::INFINITY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_of_the_fault_counts() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let record = Record {
            sound: vec![(at(0), Some(at(10))), (at(1_000), Some(at(4_000))), (at(8_000), Some(at(8_250)))],
            all: vec![(at(0), None), (at(2_000), None), (at(3_000), Some(at(3_001)))],
            events: vec![at(2_000)],
        };
        let figures = Figures::of(&record, at(1_000)..at(9_000), Some(1));
        assert_eq!(figures, Figures([4.25, 250.0, 50.0, 7.0, 1.0]));
    }
}

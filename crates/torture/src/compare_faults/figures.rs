//! The figures of a run, and the table of their medians.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use synod_harness::ServerKind;

use super::clients::Record;
use super::scenario::Scenario;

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
const COLUMNS: [(Figure, &str, usize); 5] = [
    (Figure::Pause, "pause, s", 2),
    (Figure::Write, "write, ms", 0),
    (Figure::Failed, "failed, %", 0),
    (Figure::Watch, "watch, s", 1),
    (Figure::Elections, "elections", 0),
];

/// The figures of one run. One that cannot be measured is infinite.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figures([f64; COLUMNS.len()]);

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

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::INFINITY)
}

/// For each scenario the runs of Synod and of etcd. It is shown in Markdown.
#[derive(Default)]
pub struct Table(Vec<(&'static Scenario, [Vec<Figures>; 2])>);

impl Table {
    pub fn add(&mut self, scenario: &'static Scenario, server: ServerKind, figures: Figures) {
        let index = self.0.iter().position(|(known, _)| known.name == scenario.name).unwrap_or_else(|| {
            self.0.push((scenario, Default::default()));
            self.0.len() - 1
        });
        self.0[index].1[usize::from(server == ServerKind::Etcd)].push(figures);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "| scenario, Synod / etcd | {} | goal, and the runs that meet it |",
            COLUMNS.map(|it| it.1).join(" | ")
        )?;
        writeln!(out, "|---|{}---|", "--:|".repeat(COLUMNS.len()))?;
        for (scenario, runs) in &self.0 {
            write!(out, "| {} |", scenario.name)?;
            for (figure, _, decimals) in COLUMNS {
                let show =
                    |runs: &Vec<Figures>| match median(runs.iter().map(|it| it.0[figure as usize]).collect())
                    {
                        f64::INFINITY => "-".to_owned(),
                        value => format!("{value:.decimals$}"),
                    };
                let cells: Vec<String> = runs.iter().filter(|runs| !runs.is_empty()).map(show).collect();
                write!(out, " {} |", cells.join(" / "))?;
            }
            let goals = scenario.goals.iter().map(|&(figure, most)| {
                let name = COLUMNS[figure as usize].1.split(',').next().unwrap_or_default();
                let met = runs[0].iter().filter(|it| it.0[figure as usize] <= most).count();
                format!("{name} ≤ {most}: {met} of {}", runs[0].len())
            });
            writeln!(out, " {} |", goals.collect::<Vec<_>>().join("; "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::scenario::SCENARIOS;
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

    #[test]
    fn a_row_has_the_medians_and_counts_the_runs_that_meet_the_goal() {
        let mut table = Table::default();
        for pause in [0.1, 0.15, 0.3] {
            table.add(&SCENARIOS[1], ServerKind::Synod, Figures([pause, 1.0, 0.0, 0.2, 1.0]));
            table.add(&SCENARIOS[1], ServerKind::Etcd, Figures([1.5, f64::INFINITY, 6.0, 1.5, 1.0]));
        }
        let row =
            "| leader killed | 0.15 / 1.50 | 1 / - | 0 / 6 | 0.2 / 1.5 | 1 / 1 | pause ≤ 0.2: 2 of 3 |\n";
        assert!(table.to_string().ends_with(row), "{table}");
    }
}

//! Divides a hunt or the grading of a class among machines, and reads their reports.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure, input};
use synod_lab::scenario::build;

use super::{common, output};

const SCHEMA: &str = "synod-lab-share/1";
/// The largest file of reports.
const FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Default, clap::Args)]
pub struct Shares {
    /// Divide the work into this many shares, do one, and print a report for `synod lab merge`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    shares: Option<u64>,
    /// The share to do, from 0 [default: the index in a Kubernetes Job or a Slurm array]
    #[arg(long, value_name = "I", requires = "shares")]
    share: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Share {
    index: u64,
    count: u64,
}

/// One line of output.
#[derive(Serialize, Deserialize)]
struct Report {
    schema: String,
    build: String,
    share: Share,
    /// The command and its arguments, which all shares have in common.
    work: (String, Value),
    result: Value,
}

impl Shares {
    pub fn chosen(&self) -> Result<Option<Share>, Failure> {
        self.chosen_by(&|name| std::env::var(name).ok()).map_err(Failure::usage)
    }

    fn chosen_by(&self, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Share>, String> {
        let Some(count) = self.shares else { return Ok(None) };
        let number = |name: &str| {
            let parse = |text: String| {
                text.trim().parse::<u64>().map_err(|_| format!("{name}: expected a number, found `{text}`"))
            };
            variable(name).map(parse).transpose()
        };
        let in_array = || {
            let (least, step) = (number("SLURM_ARRAY_TASK_MIN")?, number("SLURM_ARRAY_TASK_STEP")?);
            let index = |id: u64| id.saturating_sub(least.unwrap_or(0)) / step.unwrap_or(1).max(1);
            Ok::<_, String>(number("SLURM_ARRAY_TASK_ID")?.map(index))
        };
        let index = match self.share {
            None => number("JOB_COMPLETION_INDEX")?.map_or_else(in_array, |index| Ok(Some(index)))?,
            given => given,
        };
        match index {
            Some(index) if index < count => Ok(Some(Share { index, count })),
            Some(index) => Err(format!("--shares {count}: expected a share from 0 to {}, found {index}", count - 1)),
            None => Err("--shares: expected --share I, or JOB_COMPLETION_INDEX or SLURM_ARRAY_TASK_ID in the environment".to_owned()),
        }
    }
}

impl Share {
    /// Its part of so many things. The parts follow each other.
    pub fn of(self, total: u64) -> Range<u64> {
        let bound = |index: u64| (u128::from(total) * u128::from(index) / u128::from(self.count)) as u64;
        bound(self.index)..bound(self.index + 1)
    }

    /// Prints its report. It succeeds whatever was found, or a scheduler would repeat the work.
    pub fn print(self, command: &str, arguments: Value, result: Value) -> Result<Exit, Failure> {
        let report = Report {
            schema: SCHEMA.to_owned(),
            build: build(),
            share: self,
            work: (command.to_owned(), arguments),
            result,
        };
        output::print_json(&json!(report)).map(|()| Exit::Fine)
    }
}

/// Reads the reports of all shares. Returns their command, its arguments, and the results in order.
pub fn read(files: &[PathBuf]) -> Result<(String, Value, Vec<Value>), Failure> {
    let mut reports: BTreeMap<u64, Report> = BTreeMap::new();
    for file in files {
        let refuse = |problem: String| common::invalid(file.display())(problem);
        let bytes =
            input::read_file(file, "reports", FILE_BYTES_MAX).map_err(|error| refuse(error.to_string()))?;
        let text = String::from_utf8_lossy(&bytes);
        // A scheduler's log also has the lines of progress, and may have a prefix on each line.
        let lines: Vec<&str> = text.lines().filter(|line| line.contains(SCHEMA)).collect();
        if lines.is_empty() {
            return Err(refuse(
                "expected the output of a command with --shares, but found no report".to_owned(),
            ));
        }
        for line in lines {
            let report = serde_json::from_str::<Report>(&line[line.find('{').unwrap_or(0)..]);
            let report =
                report.map_err(|error| refuse(format!("a report is damaged or cut off: {error}")))?;
            let first = reports.values().next().unwrap_or(&report);
            if report.build != build() {
                return Err(refuse(format!(
                    "expected a report of version {}, found one of {}",
                    build(),
                    report.build
                )));
            } else if (&first.work, first.share.count) != (&report.work, report.share.count) {
                return Err(refuse(
                    "expected the shares of one command, but their arguments differ".to_owned(),
                ));
            }
            // A scheduler may have run a share twice.
            reports.insert(report.share.index, report);
        }
    }
    let first = reports.values().next().expect("a file is required, and each has a report");
    let (count, (command, arguments)) = (first.share.count, first.work.clone());
    let missing: Vec<String> =
        (0..count).filter(|index| !reports.contains_key(index)).take(20).map(|it| it.to_string()).collect();
    if !missing.is_empty() {
        return Err(Failure::usage(format!(
            "expected all {count} shares, but these are missing: {}; run each with --share I",
            missing.join(", ")
        )));
    }
    Ok((command, arguments, reports.into_values().map(|report| report.result).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_comes_from_the_flag_or_from_the_scheduler() {
        let index = |share, variables: &[(&str, &str)]| {
            let variable = |name: &str| {
                variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
            };
            Shares { shares: Some(4), share }.chosen_by(&variable).map(|share| share.unwrap().index).ok()
        };
        let job = [("JOB_COMPLETION_INDEX", "2")];
        assert_eq!(
            [index(None, &job), index(Some(1), &job), index(Some(4), &job), index(None, &[])],
            [Some(2), Some(1), None, None]
        );
        assert_eq!(index(None, &[("SLURM_ARRAY_TASK_ID", "4"), ("SLURM_ARRAY_TASK_MIN", "1")]), Some(3));
    }

    #[test]
    fn the_shares_cover_the_work_once() {
        let all = |total, count| (0..count).flat_map(move |index| Share { index, count }.of(total));
        assert!(all(10, 3).eq(0..10) && all(2, 5).eq(0..2));
    }
}

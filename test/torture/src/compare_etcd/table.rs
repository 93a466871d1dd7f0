//! Figures of both servers, their ratios, and whether the targets are reached.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::Context as _;
use synod_test_cluster::ServerKind;

/// A quantity that is measured. The targets of the first five are ratios to etcd's figure, and the
/// others are limits for Synod's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Figure {
    /// Answers or events per second. It is the only figure of which more is better.
    Rate,
    /// Median latency, in milliseconds.
    P50,
    /// 99th percentile of the latency, in milliseconds.
    P99,
    /// CPU time of all members per answer, in microseconds.
    Cpu,
    /// Bytes that all members write to their disks per answer.
    Written,
    /// CPU time of the busiest thread of any member per answer, in microseconds.
    Thread,
    Seconds,
    /// CPU time of all members, as a share of one core.
    CpuShare,
    /// Resident memory of the largest member, in bytes.
    Resident,
    /// Additional memory, in bytes.
    Grown,
    /// Size of the data directory on disk, in bytes.
    Disk,
    /// Failed checks.
    Failed,
}

/// The result of one measurement.
pub type Figures = BTreeMap<Figure, f64>;
/// The targets of a row.
pub type Targets = &'static [(Figure, f64)];

impl Figure {
    /// Parses the report of `synod bench --json`, for which the members took this CPU time.
    pub fn of_bench(report: &serde_json::Value, cpu_seconds: f64) -> anyhow::Result<Figures> {
        let field = |name: &str| report[name].as_f64().with_context(|| format!("synod bench gave no {name}"));
        Ok(Figures::from([
            (Self::Rate, field("per_second")?),
            (Self::P50, field("p50_us")? / 1e3),
            (Self::P99, field("p99_us")? / 1e3),
            (Self::Cpu, cpu_seconds * 1e6 / field("answers")?.max(1.0)),
        ]))
    }

    /// Its heading, the factor to the unit in the heading, and the number of decimals.
    fn format(self) -> (&'static str, f64, usize) {
        match self {
            Self::Rate => ("rate, /s", 1.0, 0),
            Self::P50 => ("p50, ms", 1.0, 2),
            Self::P99 => ("p99, ms", 1.0, 1),
            Self::Cpu => ("CPU, us", 1.0, 0),
            Self::Written => ("written, kB", 1e-3, 1),
            Self::Thread => ("thread, us", 1.0, 1),
            Self::Seconds => ("time, s", 1.0, 2),
            Self::CpuShare => ("of a core, %", 100.0, 2),
            Self::Resident => ("resident, MB", 1e-6, 0),
            Self::Grown => ("more, MB", 1e-6, 0),
            Self::Disk => ("disk, MB", 1e-6, 0),
            Self::Failed => ("failed", 1.0, 0),
        }
    }

    pub fn name(self) -> &'static str {
        self.format().0
    }

    pub fn show(self, value: f64) -> String {
        let (_, factor, decimals) = self.format();
        let decimals = if self == Self::Seconds && value < 0.1 { 4 } else { decimals };
        format!("{:.decimals$}", value * factor)
    }

    fn verdict(self, target: f64, ours: f64, ratio: Option<f64>) -> String {
        let (found, shown) = if self <= Self::Written {
            (ratio, format!("{target:.2}"))
        } else {
            (Some(ours), self.show(target))
        };
        let (sign, is_reached) = match self {
            Self::Rate => (">=", found.map(|found| found >= target)),
            _ => ("<=", found.map(|found| found <= target)),
        };
        let verdict =
            is_reached.map_or(": not measured", |is_reached| if is_reached { ": reached" } else { MISSED });
        format!("{sign} {shown}{verdict}")
    }
}

/// A row of a load has this many figures: rate, median, 99th percentile and CPU time.
const LOAD_FIGURES: usize = 4;
const MISSED: &str = ": MISSED";

/// The rows, in the order in which they were first measured.
#[derive(Debug, Default)]
pub struct Table(Vec<Row>);

#[derive(Debug)]
struct Row {
    name: String,
    targets: Targets,
    /// The measurements of Synod and of etcd, round by round.
    rounds: [Vec<Figures>; 2],
}

impl Table {
    pub fn add(&mut self, name: &str, targets: Targets, server: ServerKind, figures: impl Into<Figures>) {
        let index = self.0.iter().position(|row| row.name == name).unwrap_or_else(|| {
            self.0.push(Row { name: name.to_owned(), targets, rounds: Default::default() });
            self.0.len() - 1
        });
        self.0[index].rounds[usize::from(server == ServerKind::Etcd)].push(figures.into());
    }

    /// The table for a terminal of 80 columns.
    pub fn text(&self) -> String {
        let mut out = format!("{:<14} {:>9} {:>9} {:>18}  target\n", "", "synod", "etcd", "ratio (spread)");
        for row in &self.0 {
            let _ = writeln!(out, "{}", row.name);
            for [figure, synod, etcd, ratio, target] in row.cells() {
                let line = format!("  {figure:<12} {synod:>9} {etcd:>9} {ratio:>18}  {target}");
                let _ = writeln!(out, "{}", line.trim_end());
            }
        }
        out
    }

    /// The tables for the documentation: a line for each load, then one for each other figure.
    pub fn markdown(&self) -> String {
        let mut loads = "| load, Synod / etcd (ratio) | rate, /s | p50, ms | p99, ms | CPU, us | missed |\n\
                         |---|--:|--:|--:|--:|---|\n"
            .to_owned();
        let mut others =
            "\n| row | figure | Synod | etcd | ratio (spread) | target |\n|---|---|--:|--:|--:|---|\n"
                .to_owned();
        for row in &self.0 {
            let (name, cells) = (row.name.as_str(), row.cells());
            if cells.len() != LOAD_FIGURES || cells[0][0] != Figure::Rate.name() {
                for (index, cell) in cells.iter().enumerate() {
                    let _ =
                        writeln!(others, "| {} | {} |", if index == 0 { name } else { "" }, cell.join(" | "));
                }
                continue;
            }
            let (mut figures, mut missed) = (String::new(), Vec::new());
            for [figure, synod, etcd, ratio, target] in &cells {
                figures += &format!(" {synod} / {etcd} ({}) |", ratio.split(' ').next().unwrap_or_default());
                missed.extend(target.strip_suffix(MISSED).map(|target| format!("{figure} {target}")));
            }
            let _ = writeln!(loads, "| {name} |{figures} {} |", missed.join(", "));
        }
        loads + &others
    }
}

impl Row {
    /// For each figure: its name, Synod's value, etcd's value, their ratio and the target.
    fn cells(&self) -> Vec<[String; 5]> {
        let cell = |&figure: &Figure| {
            let values =
                |rounds: &Vec<Figures>| rounds.iter().filter_map(|all| all.get(&figure).copied()).collect();
            let [ours, theirs]: [Vec<f64>; 2] = self.rounds.each_ref().map(values);
            let mut pairs: Vec<_> = ours.iter().zip(&theirs).filter(|(_, theirs)| **theirs > 0.0).collect();
            pairs.sort_by(|one, other| (one.0 / one.1).total_cmp(&(other.0 / other.1)));
            let ratios = spread(pairs.iter().map(|(ours, theirs)| *ours / *theirs).collect());
            let [_, median, _] = spread(ours.clone())?;
            // Both figures are from the round with the median ratio, so a reader can divide them.
            let (ours, theirs) = match pairs.get(pairs.len() / 2) {
                Some((ours, theirs)) => (**ours, Some(**theirs)),
                None => (median, theirs.first().copied()),
            };
            let target = self.targets.iter().find(|(of, _)| *of == figure);
            let texts = [
                Some(figure.name().to_owned()),
                Some(figure.show(ours)),
                theirs.map(|theirs| figure.show(theirs)),
                ratios.map(|[least, median, most]| format!("{median:.2} ({least:.2}-{most:.2})")),
                target.map(|(_, target)| figure.verdict(*target, median, ratios.map(|ratios| ratios[1]))),
            ];
            Some(texts.map(Option::unwrap_or_default))
        };
        self.rounds[0].iter().take(1).flat_map(Figures::keys).filter_map(cell).collect()
    }
}

/// The least value, the median and the greatest.
fn spread(mut values: Vec<f64>) -> Option<[f64; 3]> {
    values.sort_by(f64::total_cmp);
    Some([*values.first()?, values[values.len() / 2], *values.last()?])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Figure::{Cpu, CpuShare, P99, Rate, Resident};
    use super::*;

    #[test]
    fn ratios_are_taken_within_a_round_and_judged_by_their_median() {
        let mut table = Table::default();
        for (ours, theirs) in [(200, 100), (300, 100), (90, 30)] {
            for (server, rate, cpu) in [(ServerKind::Synod, ours, 0.05), (ServerKind::Etcd, theirs, 0.1)] {
                let report = json!({ "per_second": rate, "p50_us": 10, "p99_us": 20, "answers": 1000 });
                let figures = Figure::of_bench(&report, cpu).unwrap();
                table.add("put", &[(Rate, 2.0), (Cpu, 0.34), (P99, 0.5)], server, figures);
            }
        }
        let (text, markdown) = (table.text(), table.markdown());
        assert!(text.contains("3.00 (2.00-3.00)  >= 2.00: reached"), "{text}");
        assert!(text.contains("0.50 (0.50-0.50)  <= 0.34: MISSED"), "{text}");
        assert!(markdown.contains("| 300 / 100 (3.00) | 0.01 / 0.01 (1.00) |"), "{markdown}");
        assert!(markdown.contains("| p99, ms <= 0.50, CPU, us <= 0.34 |"), "{markdown}");
        assert!(Figure::of_bench(&json!({}), 1.0).is_err());
    }

    #[test]
    fn a_figure_without_a_counterpart_is_judged_by_itself() {
        let (mut table, figures) = (Table::default(), [(CpuShare, 0.001), (Resident, 90e6)]);
        table.add("idle", &[(CpuShare, 0.005), (Resident, 25e6)], ServerKind::Synod, figures);
        let text = table.text();
        assert!(text.contains("<= 0.50: reached") && text.contains("<= 25: MISSED"), "{text}");
    }
}

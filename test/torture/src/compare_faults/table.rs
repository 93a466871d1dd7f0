//! The table of the medians of all runs.

use std::fmt;

use synod_test_cluster::ServerKind;

use super::figures::{COLUMNS, Figures, median};
use super::scenario::Scenario;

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

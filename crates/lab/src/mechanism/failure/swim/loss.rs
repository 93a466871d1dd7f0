//! Measures false positives as a function of message loss (SWIM, sections 3.1, 4.2 and 5.3).

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::swim::cost::false_probe_probability;
use synod_protocols::failure::swim::{Config, Event, Swim};
use synod_sim::Odds;

use super::large_group::members;
use crate::entry::*;
use crate::lean_driver::Monitor;

pub(super) const FALSE_POSITIVES: Experiment = Experiment {
    name: "swim-false-positives",
    sentence: "The share of unanswered probes and the rate of false reports of failure while messages are lost, with and without suspicions. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Size of the group (n).
        integer("members", 100, 3..=10_000),
        /// Probability that a message is lost (1 - q_ml).
        number("loss", 0.1, 0.0..=1.0),
        /// The number of members that ping a silent member on request (k).
        integer("helpers", 3, 0..=16),
        /// A suspect has alpha log10(n) periods to refute.
        integer("alpha", 5, 1..=100),
        /// Protocol periods in a run.
        integer("periods", 100, 1..=1_000_000),
    ],
    runs: 20,
    rows: &[Row {
        settings: &[("members", "*"), ("loss", "*"), ("helpers", "*"), ("periods", "*")],
        expected: &[
            Expected::of(
                "probes without an answer",
                |settings| false_probe_probability(settings.number("loss"), helpers(settings)),
                Tolerance::Relative(0.1),
                "SWIM 2002, 3.1: (1 - q^2) (1 - q^4)^k",
            ),
            Expected::is(
                "false positives, with suspicion / without",
                1.0,
                Tolerance::AtMost,
                "SWIM 2002, 4.2: suspicions reduce the rate of false positives",
            ),
        ],
    }],
    run: measure,
};

fn helpers(settings: &Settings) -> u32 {
    u32::try_from(settings.integer("helpers")).unwrap_or(u32::MAX)
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let config = Config {
        helpers: helpers(settings),
        alpha: u32::try_from(settings.integer("alpha")).unwrap_or(u32::MAX),
        ..Config::paper()
    };
    let (count, periods) = (settings.integer("members"), settings.integer("periods"));
    let loss = Odds::per_million((settings.number("loss") * 1e6).round() as u32);
    let runs = trial.collect(|run, _| {
        [true, false].map(|suspicion| {
            let config = Config { suspicion, ..config.clone() };
            let mut group = members(trial.seed_of(run), count, &config, loss);
            let mut seen = FalseAlarms::default();
            group.start(&mut seen);
            // By then, all members have completed a probe.
            let begin = config.period * 2;
            group.run(begin, &mut seen);
            seen = FalseAlarms::default();
            group.run(begin + config.period * periods as u32, &mut seen);
            seen
        })
    });
    let probes = count * periods;
    let unanswered = runs.iter().map(|[suspecting, _]| suspecting.unanswered).sum();
    let reports = |index: usize| -> Sample {
        runs.iter().map(|run| run[index].reports as f64 / probes as f64).collect()
    };
    let (with, without) = (reports(0), reports(1));
    let ratio = if without.mean() > 0.0 { with.mean() / without.mean() } else { 0.0 };
    Ok(vec![
        Measured::share("probes without an answer", unanswered, probes * trial.runs),
        with.mean_as("false positives, with suspicion [a member and period]"),
        without.mean_as("false positives, without suspicion [a member and period]"),
        Measured::exact("false positives, with suspicion / without", ratio),
    ])
}

/// Members are all up, so every alarm is false.
#[derive(Debug, Default)]
struct FalseAlarms {
    /// Probes without an answer.
    unanswered: u64,
    /// Reports of failure, by all members.
    reports: u64,
}

impl Monitor<Swim> for FalseAlarms {
    fn told(&mut self, _: Duration, _: NodeId, event: &Event) {
        self.reports += u64::from(matches!(event, Event::Failed(_)));
    }

    fn noted(&mut self, _: Duration, _: NodeId, name: &'static str, value: u64) {
        if name == "swim probes without answer" {
            self.unanswered += value;
        }
    }
}

//! Measures false positives as a function of message loss (SWIM, sections 3.1, 4.2 and 5.3).

use synod_protocols::failure::swim::Config;
use synod_protocols::failure::swim::cost::false_probe_probability;
use synod_sim::Odds;

use super::large_group::{Failures, members};
use crate::entry::*;
use crate::mechanism::shorthand::*;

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
        settings: &[ANY, ("alpha", "5")],
        expected: &[
            Expected::of(
                "probes without an answer",
                |settings| false_probe_probability(settings.number("loss"), small(settings, "helpers")),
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

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let config =
        Config { helpers: small(settings, "helpers"), alpha: small(settings, "alpha"), ..Config::paper() };
    let (count, periods) = (settings.integer("members"), settings.integer("periods"));
    let loss = Odds::per_million((settings.number("loss") * 1e6).round() as u32);
    let runs = trial.collect(|run, _| {
        [true, false].map(|suspicion| {
            let config = Config { suspicion, ..config.clone() };
            let mut group = members(trial.seed_of(run), count, &config, loss);
            let mut seen = Failures::default();
            group.start(&mut seen);
            // By then, all members have completed a probe.
            let begin = config.period * 2;
            group.run(begin, &mut seen);
            seen = Failures::default();
            group.run(begin + config.period * periods as u32, &mut seen);
            seen
        })
    });
    let probes = count * periods;
    let unanswered = runs.iter().map(|[suspecting, _]| suspecting.unanswered).sum();
    let reports = |index: usize| -> Sample {
        runs.iter().map(|run| run[index].false_positives as f64 / probes as f64).collect()
    };
    let (with, without) = (reports(0), reports(1));
    Ok(vec![
        Measured::share("probes without an answer", unanswered, probes * trial.runs),
        with.mean_as("false positives, with suspicion [a member and period]"),
        without.mean_as("false positives, without suspicion [a member and period]"),
        Measured::ratio("false positives, with suspicion / without", with.mean(), without.mean()),
    ])
}

//! Measures how many messages a good reading takes.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::time_sync::cristian::{Config, Cristian, drift, messages_per_reading};
use synod_sim::Plan;

use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::mechanism::time_sync::ensemble::Clocks;
use crate::mechanism::time_sync::uniform_delay;

const DELAYS: std::ops::RangeInclusive<Duration> = micros(1)..=ms(100);

/// Messages until a reading is good enough.
pub(super) const ATTEMPTS: Experiment = Experiment {
    name: "cristian-attempts",
    sentence: "The messages until a reading is good enough, if both directions have the same distribution of delays.",
    parameters: parameters![
        /// The shortest delay of a message (min).
        duration("least", micros(200), DELAYS),
        /// The longest delay of a message.
        duration("most", micros(1_000), DELAYS),
        /// The largest error of a reading that is used (ε).
        duration("error", micros(200), DELAYS),
        /// Length of a run.
        integer("seconds", 600, 10..=100_000),
    ],
    runs: 20,
    rows: &[Row {
        settings: &[ANY],
        expected: &[Expected::of(
            "messages a reading",
            |settings| messages_per_reading(failure(settings)),
            Tolerance::Relative(0.05),
            "Cristian 1989: 2 / (1 - p)",
        )],
    }],
    run: attempts,
};

/// The probability that a round trip is too long: the sum of two uniform delays has a triangular
/// distribution.
fn failure(settings: &Settings) -> f64 {
    let seconds = |name| settings.duration(name).as_secs_f64();
    let (width, allowed) = (seconds("most") - seconds("least"), 2.0 * seconds("error"));
    let tail = (2.0 * width - allowed).max(0.0);
    if allowed < width {
        1.0 - allowed.powi(2) / (2.0 * width.powi(2))
    } else {
        tail.powi(2) / (2.0 * width.powi(2).max(f64::MIN_POSITIVE))
    }
}

fn attempts(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let delay = uniform_delay(settings)?;
    // Clocks that drift fast are read often.
    let mut config = Config {
        delay_min: settings.duration("least"),
        drift_ppb: 500_000,
        error_max: settings.duration("error"),
        attempts_max: 1,
        ..Config::default()
    };
    config.attempt_interval = config.round_trip_max().max(ms(100));
    config.deviation_max = config.error_max + drift(config.attempt_interval * 2, config.drift_ppb * 2);
    let results = trial.collect(|run, _| {
        let mut plan = Plan::calm(trial.seed_of(run), 2);
        set_delay(&mut plan, delay.clone());
        plan.safety = secs(settings.integer("seconds"));
        let clocks = Clocks::<Cristian>::new((NodeId(1), config), Duration::ZERO, plan.workload);
        simulate(plan, clocks)
    });
    let (mut messages, mut violations) = (Sample::default(), 0);
    for run in results {
        let run = run?;
        violations += u64::from(run.found.is_some());
        let readings = run.exercised.count("note.cristian.readings");
        messages
            .add_run(run.exercised.count("message.delivered") as f64 / readings.max(1) as f64, readings > 0);
    }
    Ok(vec![
        messages.mean_as("messages a reading"),
        Measured::exact("runs in which the stated error did not hold", violations as f64),
    ])
}

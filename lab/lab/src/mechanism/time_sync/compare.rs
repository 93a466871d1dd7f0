//! Compares NTP, Cristian's and the Berkeley algorithm on the same clocks and the same network.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::time_sync::{berkeley, cristian, ntp};
use synod_sim::{Coverage, Delay, Plan};

use super::ensemble::Clocks;
use super::timekeeper::Timekeeper;
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// Three servers, and the client that is measured.
const NODES: u64 = 4;
/// The clocks are examined in the last minutes of a run.
const MEASURED: Duration = secs(600);
/// NTP has learned the frequency by then.
const LENGTH: Duration = secs(6 * 3_600);
const LOCAL: &str = "typically better than 1 ms in a local network";

/// One client under each mechanism.
pub(super) const COMPARE: Experiment = Experiment {
    name: "clock-synchronization",
    sentence: "The error of a drifting client in the last ten minutes of six hours: with Cristian's algorithm and one server, with NTP and three servers, and with the Berkeley algorithm.",
    parameters: parameters![
        /// The drift of the client's oscillator, in parts per million.
        integer("drift", 12, 0..=15),
        /// The error of one server's clock in the second half of a run.
        duration("jump", ms(0), ms(0)..=secs(60)),
        /// How long the client is cut off at the end of a run.
        duration("alone", ms(0), ms(0)..=secs(3 * 3_600)),
    ],
    runs: 10,
    rows: &[
        Row {
            settings: &[("drift", "*")],
            expected: &[
                Expected::of(
                    "Cristian: off by at most [ms]",
                    |_| deviation().as_secs_f64() * 1e3,
                    Tolerance::AtMost,
                    "Cristian 1989: the maximum deviation",
                ),
                NTP,
                APART,
            ],
        },
        Row {
            settings: &[("drift", "*"), ("jump", "1s")],
            expected: &[
                Expected::is(
                    "Cristian: off by at most [ms]",
                    1_000.0,
                    Tolerance::Relative(0.01),
                    "the client follows its only server",
                ),
                NTP,
                APART,
            ],
        },
        Row {
            settings: &[("alone", "3600s")],
            expected: &[
                Expected::is(
                    "Cristian: off by at most [ms]",
                    43.2,
                    Tolerance::Absolute(5.0),
                    "12 ppm of an hour, and the deviation at its beginning",
                ),
                Expected::is(
                    "NTP: off by at most [ms]",
                    43.2,
                    Tolerance::AtMost,
                    "RFC 5905, 11.3: the frequency is learned, so less than the bare drift",
                ),
            ],
        },
    ],
    run: compare,
};

const NTP: Expected = Expected::is("NTP: off, root mean square [ms]", 1.0, Tolerance::AtMost, LOCAL);

const APART: Expected = Expected::of(
    "Berkeley: apart by at most [ms]",
    |_| berkeley::precision(&group()).as_secs_f64() * 1e3,
    Tolerance::AtMost,
    "Gusella and Zatti 1989: the errors of measurement, and the drift between two rounds",
);

fn deviation() -> Duration {
    cristian::Config::default().deviation_max
}

fn group() -> berkeley::Config {
    let members = (1..=NODES).map(NodeId).collect();
    // All messages of this network take up to 1 ms.
    berkeley::Config { members, round_trip_max: ms(3), ..berkeley::Config::default() }
}

fn plan(seed: u64, settings: &Settings) -> Plan {
    let mut plan = Plan::calm(seed, NODES);
    plan.network.delay = Delay::micros(200, 1_000);
    plan.clock.drift_ppm_max = 0;
    plan.clock.drift_ppm_bound = 15;
    plan.clock.wall_offset_max = Duration::ZERO;
    plan.clock.wall_error = micros(100);
    plan.safety = LENGTH;
    let (jump, alone) = (settings.duration("jump"), settings.duration("alone"));
    let mut faults = format!("at 0s drift n{NODES} +{}ppm\n", settings.integer("drift"));
    if !jump.is_zero() {
        faults += &format!("at {}s jump n1 +{}s\n", LENGTH.as_secs() / 2, jump.as_secs_f64());
    }
    if !alone.is_zero() {
        let at = LENGTH.saturating_sub(alone);
        faults += &format!("at {}s partition n{NODES} | n1 n2 n3\n", at.as_secs_f64());
    }
    set_faults(&mut plan, &faults);
    // A wrong server violates the needs of the mechanisms.
    plan.break_assumptions = true;
    plan
}

/// The counts of the runs with one mechanism.
fn runs<M: Timekeeper>(trial: &Trial<'_>, config: &M::Config) -> Result<Vec<Coverage>, String> {
    let runs = trial.collect(|run, _| {
        let mut clocks = Clocks::<M>::new(config.clone(), ms(100), trial.seed_of(run));
        (clocks.measured_from, clocks.is_judged) = (LENGTH - MEASURED, false);
        simulate_clean(plan(trial.seed_of(run), trial.settings), clocks).map(|run| run.exercised)
    });
    runs.into_iter().collect()
}

/// A count of nanoseconds of each run, in milliseconds.
fn sample(runs: &[Coverage], name: &str) -> Sample {
    runs.iter().map(|run| run.count(name) as f64 / 1e6).collect()
}

fn compare(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let cristian = runs::<cristian::Cristian>(trial, &(NodeId(1), cristian::Config::default()))?;
    let ntp = runs::<ntp::Ntp>(
        trial,
        &config_in_full::<ntp::Ntp>(trial.settings, NODES, "primaries=3 max-poll=6"),
    )?;
    let berkeley = runs::<berkeley::Berkeley>(trial, &group())?;
    let most =
        |figure: &str, runs: &[Coverage], name: &str| Measured::exact(figure, sample(runs, name).most());
    Ok(vec![
        most("Cristian: off by at most [ms]", &cristian, "time.off most ns"),
        most("NTP: off by at most [ms]", &ntp, "time.off most ns"),
        sample(&ntp, "time.off rms ns").mean_as("NTP: off, root mean square [ms]"),
        most("Berkeley: apart by at most [ms]", &berkeley, "time.apart most ns"),
        most("Berkeley: off by at most [ms]", &berkeley, "time.off most ns"),
    ])
}

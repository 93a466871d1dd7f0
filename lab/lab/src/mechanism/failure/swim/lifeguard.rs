//! Measures false positives and detection times with each part of Lifeguard (Lifeguard, section V).
//!
//! Some members are blocked for a while, over and over: they cannot send, and do not see arriving
//! messages. A blocked member does not continue to probe, because its probe waits in a send. But
//! its suspicions time out, and the refutations wait unread. So nearly all false positives are
//! reported by the blocked members themselves.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::swim::{Config, Lifeguard};
use synod_sim::{Odds, Stream};

use super::large_group::{Failures, members, thread};
use crate::entry::*;
use crate::mechanism::shorthand::*;

const TABLE: &str = "Dadgar, Phillips, Currey 2018, table IV";
const TUNING: &str = "Dadgar, Phillips, Currey 2018, section V-C";

/// SWIM with none, one, and all parts of Lifeguard, in the order of the paper's table.
const PARTS: [(&str, Lifeguard); 5] = [
    ("SWIM", Lifeguard::NONE),
    ("LHA-Probe", Lifeguard { probe: true, ..Lifeguard::NONE }),
    ("LHA-Suspicion", Lifeguard { suspicion: true, ..Lifeguard::NONE }),
    ("Buddy", Lifeguard { buddy: true, ..Lifeguard::NONE }),
    ("Lifeguard", Lifeguard::ALL),
];

/// The anomalies in the paper: the number of members at once, the duration, and the interval.
const CONCURRENT: [u64; 9] = [1, 4, 8, 12, 16, 20, 24, 28, 32];
const DURATIONS_MS: [u64; 6] = [128, 512, 2_048, 8_192, 16_384, 32_768];
const INTERVALS_MS: [u64; 8] = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384];

const fn share(figure: &'static str, share: f64, tolerance: f64) -> Expected {
    Expected::is(figure, share, Tolerance::Absolute(tolerance), TABLE)
}

pub(super) const LIFEGUARD: Experiment = Experiment {
    name: "lifeguard",
    sentence: "The false reports of failure while some members are blocked again and again, and the time until a crash is first reported, for SWIM and each part of Lifeguard. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Size of the group (n).
        integer("members", 128, 8..=10_000),
        /// A suspect has alpha log10(n) periods.
        integer("alpha", 5, 1..=100),
        /// With LHA-Suspicion, the timeout begins at beta times its minimum.
        integer("beta", 6, 1..=100),
        /// The alpha of plain SWIM, with which the other variants are compared.
        integer("swim-alpha", 5, 1..=100),
        /// Confirmations that end the longer wait (K).
        integer("confirmations", 3, 0..=64),
        /// Largest value of the local health counter (S).
        integer("health", 8, 0..=64),
        /// Members that are blocked at once (C); 0 goes through the paper's 1 to 32.
        integer("concurrent", 0, 0..=10_000),
        /// The duration of a block (D); 0s goes through the paper's 128 ms to 32.8 s.
        duration("anomaly", ms(0), ms(0)..=secs(3_600)),
        /// The time between two blocks (I); 0s goes through the paper's 1 ms to 16.4 s.
        duration("interval", ms(0), ms(0)..=secs(3_600)),
        /// How long a member that was blocked takes for each message that waits.
        duration("handling", micros(100), ms(0)..=secs(1)),
        /// Length of a run with anomalies.
        duration("length", secs(120), secs(10)..=secs(36_000)),
    ],
    runs: 96,
    rows: &[
        Row {
            settings: &[],
            expected: &[
                // The model has about 0.80.
                share("false positives, LHA-Probe / SWIM", 0.68, 0.2),
                share("false positives, LHA-Suspicion / SWIM", 0.03, 0.1),
                share("false positives, Buddy / SWIM", 0.941, 0.1),
                Expected::is("false positives, Lifeguard / SWIM", 0.10, Tolerance::AtMost, TABLE),
                share("reported by healthy members, SWIM", 0.0039, 0.02),
                Expected::is("median first detection, SWIM [s]", 12.44, Tolerance::Relative(0.03), TUNING),
                Expected::is(
                    "median first detection, Lifeguard [s]",
                    12.45,
                    Tolerance::Relative(0.03),
                    TUNING,
                ),
            ],
        },
        // Short timeouts cancel the gains of Lifeguard.
        Row {
            settings: &[("alpha", "2"), ("beta", "2")],
            expected: &[Expected::is(
                "false positives, Lifeguard / SWIM",
                0.98,
                Tolerance::Absolute(0.15),
                TUNING,
            )],
        },
    ],
    run: measure,
};

fn config(settings: &Settings, lifeguard: Lifeguard) -> Config {
    let number = |name| small(settings, name);
    let alpha = if lifeguard == Lifeguard::NONE { "swim-alpha" } else { "alpha" };
    Config {
        alpha: number(alpha),
        beta: number("beta"),
        confirmations: number("confirmations"),
        health_max: number("health"),
        lifeguard,
        ..Config::default()
    }
}

/// The anomalies of a run.
struct Anomalies {
    members: BTreeSet<NodeId>,
    lasts: Duration,
    interval: Duration,
}

impl Anomalies {
    /// The anomalies of a run by its number. 48 runs cover each duration with each interval, and the
    /// numbers of members evenly; 432 cover all combinations of the paper.
    fn of(run: u64, settings: &Settings, draw: &mut Stream) -> Self {
        let count = settings.integer("members");
        let from = |values: &[u64], index: u64| values[(index % values.len() as u64) as usize];
        let intervals = INTERVALS_MS.len() as u64;
        let pairs = DURATIONS_MS.len() as u64 * intervals;
        let pair = run % pairs;
        let drawn = (
            from(&CONCURRENT, 2 * pair + run / pairs),
            from(&DURATIONS_MS, pair / intervals),
            from(&INTERVALS_MS, pair),
        );
        let given = |name: &str, drawn: u64| match settings.duration(name) {
            Duration::ZERO => ms(drawn),
            set => set,
        };
        let concurrent = match settings.integer("concurrent") {
            0 => drawn.0,
            set => set,
        };
        let mut members = BTreeSet::new();
        while (members.len() as u64) < concurrent.min(count - 1) {
            members.insert(NodeId(draw.between(1, count)));
        }
        Anomalies { members, lasts: given("anomaly", drawn.1), interval: given("interval", drawn.2) }
    }
}

/// The time before the first anomaly.
const QUIET: Duration = secs(2);

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let most = trial.settings.integer("members") - 1;
    crate::mechanism::shorthand::at_most(trial.settings, "concurrent", most, "one member stays healthy")?;
    let results = trial.collect(|run, draw| {
        let anomalies = Anomalies::of(run, trial.settings, draw);
        let seed = trial.seed_of(run);
        let by_part = PARTS.map(|(_, part)| false_positives(trial.settings, part, &anomalies, seed));
        let timed = |crash| {
            [Lifeguard::NONE, Lifeguard::ALL]
                .map(|part| first_detection(trial.settings, part, seed.wrapping_add(crash)))
        };
        let crashed: Vec<[(f64, bool); 2]> = (1..=CRASHES).map(timed).collect();
        (by_part, crashed)
    });
    let total = |part: usize| results.iter().map(|(by_part, _)| by_part[part].0).sum::<u64>() as f64;
    let healthy = |part: usize| results.iter().map(|(by_part, _)| by_part[part].1).sum::<u64>() as f64;
    let mut figures = Vec::new();
    for (part, (name, _)) in PARTS.iter().enumerate() {
        figures.push(Measured::exact(format!("false positives, {name}"), total(part)));
    }
    for (part, (name, _)) in PARTS.iter().enumerate().skip(1) {
        let name = format!("false positives, {name} / SWIM");
        figures.push(Measured::ratio(name, total(part), total(0)));
    }
    for (part, (name, _)) in PARTS.iter().enumerate() {
        let name = format!("reported by healthy members, {name}");
        figures.push(Measured::ratio(name, healthy(part), total(part)));
    }
    let medians = [(0, "SWIM"), (1, "Lifeguard")].map(|(part, name)| {
        let mut times = Sample::default();
        let crashes = results.iter().flat_map(|(_, crashed)| crashed);
        crashes.for_each(|pair| times.add_run(pair[part].0, pair[part].1));
        times.quantile_as(format!("median first detection, {name} [s]"), 0.5)
    });
    let [plain, guarded] = medians.each_ref().map(|median| median.result().unwrap_or(f64::NAN));
    figures.extend(medians);
    figures.push(Measured::ratio("median first detection, Lifeguard / SWIM", guarded, plain));
    Ok(figures)
}

/// The number of crashes that are timed in each run.
const CRASHES: u64 = 4;

/// The number of reports of healthy members, by all members and by healthy ones.
fn false_positives(settings: &Settings, part: Lifeguard, anomalies: &Anomalies, seed: u64) -> (u64, u64) {
    let length = settings.duration("length");
    let group = members(seed, settings.integer("members"), &config(settings, part), Odds::NEVER);
    let mut group = group.threads(thread).handling(settings.duration("handling"));
    for node in &anomalies.members {
        let mut at = QUIET;
        while at < QUIET + length {
            group.block(*node, at, anomalies.lasts);
            at += anomalies.lasts + anomalies.interval;
        }
    }
    let mut failures = Failures::of(anomalies.members.iter().copied());
    group.start(&mut failures);
    group.run(QUIET + length, &mut failures);
    (failures.false_positives, failures.false_positives_at_healthy)
}

/// The time from a crash to its first report in seconds, and whether there was a report.
fn first_detection(settings: &Settings, part: Lifeguard, seed: u64) -> (f64, bool) {
    let count = settings.integer("members");
    let mut draw = Stream::named(seed, "lifeguard.crash");
    let mut group = members(seed, count, &config(settings, part), Odds::NEVER);
    let victim = NodeId(draw.between(1, count));
    let at = QUIET + draw.duration(Duration::ZERO, secs(1));
    group.crash(victim, at);
    let mut failures = Failures::of([victim]);
    failures.enough = Some(1);
    group.start(&mut failures);
    group.run(at + secs(600), &mut failures);
    let first = failures.disturbed[&victim].first;
    (first.unwrap_or(group.now()).saturating_sub(at).as_secs_f64(), first.is_some())
}

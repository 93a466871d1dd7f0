//! Measures how soon a failure is detected and known to all members, and the cost of failure
//! detection.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::swim::cost::*;
use synod_protocols::failure::swim::{Config, Message, ProbeOrder, Swim};
use synod_sim::{Odds, Stream};

use super::large_group::{Failures, Pings, members};
use crate::entry::*;
use crate::lean_driver::Monitor;
use crate::mechanism::shorthand::*;

parameters! {
    /// Size of the group (n).
    const MEMBERS = integer("members", 1_000, 2..=1_000_000);
    /// The order in which members are probed.
    const ORDER = word("order", &["round-robin", "random"]);
    /// Length of a protocol period (T').
    const PERIOD = duration("period", secs(1), ms(10)..=secs(60));
}

fn config(settings: &Settings) -> Config {
    let period = settings.duration("period");
    let order = if settings.word("order") == "random" { ProbeOrder::Random } else { ProbeOrder::RoundRobin };
    Config { period, timeout: period / 2, order, sync_interval: None, ..Config::paper() }
}

fn failures(settings: &Settings) -> u64 {
    match settings.integer("failures") {
        0 => (settings.integer("members") / 100).max(1),
        set => set,
    }
}

/// The time until a failed member is first pinged, and the messages per member and period.
pub(super) const FIRST_DETECTION: Experiment = Experiment {
    name: "swim",
    sentence: "The periods from a failure to the first ping of the failed member, including the period of that ping but no timeouts. Also the messages per member and period while all are up. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        MEMBERS,
        /// Members that fail in the same period (f); 0 means one in a hundred.
        integer("failures", 0, 0..=10_000),
        ORDER,
        PERIOD,
    ],
    runs: 200,
    rows: &[
        Row {
            settings: &[("order", "*"), ("period", "*")],
            expected: &[
                Expected::is(
                    DETECTION,
                    1.582,
                    Tolerance::Relative(0.02),
                    "SWIM 2002, 3.1: e/(e-1) for large n",
                ),
                SENT,
                RECEIVED,
            ],
        },
        Row {
            settings: &[ANY],
            expected: &[
                Expected::of(
                    DETECTION,
                    |settings| first_detection_periods(settings.integer("members"), failures(settings)),
                    Tolerance::Relative(0.02),
                    "SWIM 2002, 3.1: 1/(1 - (1 - 1/(n-1))^(n-f))",
                ),
                SENT,
                RECEIVED,
            ],
        },
    ],
    run: first_detection,
};

const DETECTION: &str = "first detection [periods]";
const SENT: Expected = load("messages sent [a member and period]");
const RECEIVED: Expected = load("messages received [a member and period]");

const fn load(figure: &'static str) -> Expected {
    let source = "SWIM 2002, 3.1: a ping and an ack at any n";
    Expected::is(figure, MESSAGES_PER_PERIOD, Tolerance::Relative(0.005), source)
}

fn first_detection(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (count, failures) = (settings.integer("members"), failures(settings));
    if failures >= count {
        return Err(format!("expected fewer failures than members, found {failures} of {count}"));
    }
    let config = config(settings);
    let (mut detection, mut sent, mut received) = (Sample::default(), Sample::default(), Sample::default());
    let groups = (DETECTIONS / failures).max(1);
    let run = |run: u64, draw: &mut Stream| {
        let (mut periods, mut load) = (Vec::new(), None);
        for group in 0..groups {
            let seed = trial.seed_of(run * groups + group);
            // Groups differ little in their number of messages, so one of them is enough.
            let weigh = group == 0 && run < LOADS;
            let (waits, messages) = one_group(seed, count, failures, weigh, &config, draw);
            periods.extend(waits);
            load = load.or(messages);
        }
        (periods, load)
    };
    trial.each(run, |_, (periods, load)| {
        periods.into_iter().for_each(|(periods, was_pinged)| detection.add_run(periods, was_pinged));
        sent.extend(load.map(|(sent, _)| sent));
        received.extend(load.map(|(_, received)| received));
    });
    Ok(vec![detection.mean_as(DETECTION), sent.mean_as(SENT.figure), received.mean_as(RECEIVED.figure)])
}

/// The number of failures in a run, in one group or in several small ones.
const DETECTIONS: u64 = 100;
/// The number of runs in which messages are counted.
const LOADS: u64 = 20;

/// Returns the periods until each failed member was first pinged, and whether it was. If `weigh` is
/// set, also returns the messages that a member sent and received per period while all were up.
fn one_group(
    seed: u64,
    count: u64,
    failures: u64,
    weigh: bool,
    config: &Config,
    draw: &mut Stream,
) -> (Vec<(f64, bool)>, Option<(f64, f64)>) {
    let period = config.period;
    let mut group = members(seed, count, config, Odds::NEVER);
    // By the end of the first period, all members have started probing.
    let mut begin = period;
    let mut load = Pings::default();
    group.start(&mut load);
    group.run(begin, &mut load);
    let messages = weigh.then(|| {
        (load.sent, load.received) = (0, 0);
        begin += period;
        group.run(begin, &mut load);
        (load.sent as f64 / count as f64, load.received as f64 / count as f64)
    });
    let mut failed = BTreeMap::new();
    while (failed.len() as u64) < failures {
        failed.insert(NodeId(draw.between(1, count)), begin + draw.duration(Duration::ZERO, period));
    }
    for (node, at) in &failed {
        group.crash(*node, *at);
    }
    let mut pings = Pings::of(failed);
    group.run(period * PERIODS_MAX, &mut pings);
    let waits = pings.wanted.values().map(|(at, first)| {
        let wait = first.unwrap_or(group.now()).saturating_sub(*at);
        (wait.div_duration_f64(period).ceil().max(1.0), first.is_some())
    });
    (waits.collect(), messages)
}

/// The limit of the wait for a ping.
const PERIODS_MAX: u32 = 10_000;

/// The bound of round-robin probing on the time between two probes of a member by another.
pub(super) const ROUND_ROBIN: Experiment = Experiment {
    name: "swim-round-robin",
    sentence: "Periods between two pings of one member by another, over several passes. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Size of the group (n).
        integer("members", 50, 3..=10_000),
        /// Passes over all members.
        integer("passes", 12, 2..=1_000),
        ORDER,
        PERIOD,
    ],
    runs: 8,
    rows: &[Row {
        settings: &[("members", "*"), ("passes", "*"), ("period", "*")],
        expected: &[
            Expected::of(
                "longest [periods]",
                |settings| detection_periods_max(settings.integer("members")) as f64,
                Tolerance::AtMost,
                "SWIM 2002, 4.3: 2n - 1",
            ),
            Expected::of(
                "mean [periods]",
                |settings| settings.integer("members") as f64 - 1.0,
                Tolerance::Relative(0.05),
                "model: each of n - 1 others once a pass",
            ),
        ],
    }],
    run: round_robin,
};

#[derive(Debug, Default)]
struct Gaps {
    /// The number of pings by each member, which is its number of periods while all are up.
    periods: BTreeMap<NodeId, u64>,
    last: BTreeMap<(NodeId, NodeId), u64>,
    gaps: Vec<u64>,
}

impl Monitor<Swim> for Gaps {
    fn sent(&mut self, _: Duration, from: NodeId, to: NodeId, message: &Message) {
        if matches!(message, Message::Ping { .. }) {
            let period = self.periods.entry(from).or_default();
            *period += 1;
            if let Some(last) = self.last.insert((from, to), *period) {
                self.gaps.push(*period - last);
            }
        }
    }
}

fn round_robin(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (count, period) = (settings.integer("members"), settings.duration("period"));
    let periods =
        u32::try_from(count * settings.integer("passes")).map_err(|_| "too many passes".to_owned())?;
    let config = config(settings);
    let mut gaps = Sample::default();
    let run = |run: u64, _: &mut Stream| {
        let mut group = members(trial.seed_of(run), count, &config, Odds::NEVER);
        let mut seen = Gaps::default();
        group.start(&mut seen);
        group.run(period * periods, &mut seen);
        seen.gaps
    };
    trial.each(run, |_, seen| gaps.extend(seen.into_iter().map(|gap| gap as f64)));
    Ok(vec![gaps.most_as("longest [periods]"), gaps.mean_as("mean [periods]")])
}

/// The time until all members know of a failure.
pub(super) const DISSEMINATION: Experiment = Experiment {
    name: "swim-dissemination",
    sentence: "Periods from the first report of a failure until every member has it, by piggybacking alone. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        MEMBERS,
        /// A rumour is passed on lambda log10(n + 1) times.
        integer("lambda", 4, 1..=100),
        ORDER,
        PERIOD,
    ],
    runs: 20,
    rows: &[Row {
        settings: &[("members", "*"), ("order", "*"), ("period", "*")],
        expected: &[Expected::of(
            "until all know [periods]",
            |settings| 2.0 * (settings.integer("members") as f64).ln(),
            Tolerance::AtMost,
            "SWIM 2002, 4.1: O(log n); two pushes a period, infection in 2 ln n at the most",
        )],
    }],
    run: dissemination,
};

fn dissemination(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (count, period) = (settings.integer("members"), settings.duration("period"));
    // Without suspicion, so that only the report of the failure spreads. Otherwise, members that
    // know of the suspicion would declare the failure by their own timers.
    let config = Config { suspicion: false, lambda: small(settings, "lambda"), ..config(settings) };
    let results = trial.collect(|run, draw| {
        let mut group = members(trial.seed_of(run), count, &config, Odds::NEVER);
        let victim = NodeId(draw.between(1, count));
        group.crash(victim, period * 2);
        let mut failures = Failures::of([victim]);
        failures.enough = Some(count - 1);
        group.start(&mut failures);
        group.run(period * 200, &mut failures);
        let reported = failures.disturbed[&victim];
        let untold = count - 1 - reported.count;
        let last = if untold == 0 { reported.last.unwrap_or_default() } else { group.now() };
        (last.saturating_sub(reported.first.unwrap_or(last)).div_duration_f64(period), untold)
    });
    let mut spread = Sample::default();
    results.iter().for_each(|(periods, untold)| spread.add_run(*periods, *untold == 0));
    Ok(vec![
        spread.mean_as("until all know [periods]"),
        mean("never told [members]", &results, |run| run.1 as f64),
    ])
}

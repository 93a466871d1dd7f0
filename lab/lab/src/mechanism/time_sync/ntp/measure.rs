//! Measures the error of an exchange, the intersection algorithm, and the accuracy of clocks.

use std::time::Duration;

use synod_protocols::time_sync::ntp::selection::marzullo;
use synod_protocols::time_sync::ntp::{Exchange, Ntp, Offset, Timestamp};
use synod_sim::{EPOCH, Plan};

use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::mechanism::time_sync::ensemble::Clocks;
use crate::mechanism::time_sync::uniform_delay;

const RFC_8: &str = "RFC 5905, 8: an error of half the asymmetry, at most half the delay";

const fn duration(name: &'static str, default: Duration, sentence: &'static str) -> Parameter {
    Parameter::duration(name, default, ms(0)..=secs(60), sentence)
}

/// The error of the on-wire calculation over random paths.
pub(super) const EXCHANGE: Experiment = Experiment {
    name: "ntp-exchange",
    sentence: "The error of the offset from one exchange with random delays in both directions. Only the calculation runs.",
    parameters: &[
        duration("there", ms(50), "The longest delay to the server."),
        duration("back", ms(200), "The longest delay back to the client."),
        duration("server", ms(10), "The longest time that the server takes to answer."),
        duration("offset", secs(10), "The largest offset of the server's clock, in either direction."),
    ],
    runs: 100_000,
    rows: &[Row {
        settings: &[ANY],
        expected: &[
            Expected::is("largest |error| / (delay / 2)", 1.0, Tolerance::AtMost, RFC_8),
            // The calculation rounds by half a nanosecond.
            Expected::is("largest |error - asymmetry / 2| [ns]", 0.5, Tolerance::AtMost, RFC_8),
        ],
    }],
    run: exchange,
};

fn exchange(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let most = |name: &str| settings.duration(name).as_nanos() as u64;
    let (mut ratio, mut difference, mut size) = (Sample::default(), Sample::default(), Sample::default());
    let run = |_, draw: &mut synod_sim::Stream| {
        let mut below = |name: &str| draw.below(most(name) + 1) as i64;
        let (there, server, back) = (below("there"), below("server"), below("back"));
        let ahead = below("offset") * if draw.below(2) == 0 { 1 } else { -1 };
        let client = |ns: i64| Timestamp::since_epoch(EPOCH) + Offset::from_nanoseconds(ns);
        let exchange = Exchange {
            origin: client(0),
            receive: client(there + ahead),
            transmit: client(there + server + ahead),
            destination: client(there + server + back),
        };
        let error = (exchange.offset().nanoseconds() - ahead) as f64;
        let half_delay = (exchange.delay().nanoseconds() as f64 / 2.0).max(0.5);
        (error.abs() / half_delay, (error - (there - back) as f64 / 2.0).abs(), error.abs())
    };
    trial.each(run, |_, (of_delay, of_asymmetry, error)| {
        ratio.add(of_delay);
        difference.add(of_asymmetry);
        size.add(error / 1e6);
    });
    Ok(vec![
        Measured::exact("largest |error| / (delay / 2)", ratio.most()),
        Measured::exact("largest |error - asymmetry / 2| [ns]", difference.most()),
        size.mean_as("mean |error| [ms]"),
    ])
}

/// The largest set of intervals that overlap.
pub(super) const MARZULLO: Experiment = Experiment {
    name: "marzullo",
    sentence: "The interval that most of the given intervals have in common.",
    parameters: parameters![
        /// The intervals that the servers claim.
        text("intervals", "8..12 11..13 14..15", "low..high low..high, with low <= high", |text| intervals(
            text
        )
        .is_some()),
    ],
    runs: 1,
    rows: &[row(&[], &[expected("low", 11.0), expected("high", 12.0), expected("agree", 2.0)])],
    run: |trial| {
        let given = intervals(&trial.settings.text("intervals")).ok_or("expected low..high")?;
        let (low, high, count) = marzullo(&given).ok_or("expected an interval at least")?;
        let of = given.len() as f64;
        Ok(vec![
            Measured::exact("low", low),
            Measured::exact("high", high),
            Measured::exact("agree", count as f64),
            Measured::exact("of", of),
        ])
    },
};

const fn expected(figure: &'static str, value: f64) -> Expected {
    Expected::is(figure, value, Tolerance::Exact, "Marzullo 1984")
}

fn intervals(text: &str) -> Option<Vec<(f64, f64)>> {
    let pair = |word: &str| {
        let (low, high) = word.split_once("..")?;
        let (low, high): (f64, f64) = (low.parse().ok()?, high.parse().ok()?);
        (low <= high && low.is_finite() && high.is_finite()).then_some((low, high))
    };
    let all: Option<Vec<_>> = text.split_whitespace().map(pair).collect();
    all.filter(|all| !all.is_empty())
}

/// The accuracy of a client with several servers over hours.
pub(super) const ACCURACY: Experiment = Experiment {
    name: "ntp-accuracy",
    sentence: "The error of a client's clock in the last three quarters of a run of hours. Parameters that are not listed here are those of the RFC.",
    parameters: &[
        Parameter::integer("servers", 4, 1..=32, "Servers of stratum 1."),
        duration("least", micros(200), "The shortest delay of a message."),
        duration("most", micros(1_000), "The longest delay of a message, in either direction."),
        duration("initial", secs(5), "The largest initial error of the client's clock."),
        Parameter::number(
            "drift",
            12.0,
            -500.0..=500.0,
            "The drift of the client's oscillator, in parts per million.",
        ),
        Parameter::integer("max-poll", 6, 6..=17, "The longest poll interval is 2^max-poll s (MAXPOLL)."),
        Parameter::integer("hours", 24, 2..=1_000, "Length of a run."),
    ],
    runs: 20,
    rows: &[
        row(&[ANY, ("least", "0.2ms"), ("most", "1ms"), ("max-poll", "6")], &[rms(1.0, LOCAL), HELD]),
        row(&[ANY, ("least", "10ms"), ("most", "40ms"), ("max-poll", "6")], &[rms(10.0, WIDE), HELD]),
    ],
    run: accuracy,
};

const LOCAL: &str = "typically better than 1 ms in a local network";
const WIDE: &str = "typically about 10 ms in a wide-area network";

const fn rms(most: f64, source: &'static str) -> Expected {
    Expected::is("off, root mean square [ms]", most, Tolerance::AtMost, source)
}

const HELD: Expected = Expected::is(
    "runs in which the stated error did not hold",
    0.0,
    Tolerance::Exact,
    "RFC 5905, 11.2: correctness intervals, while drift is within phi",
);

fn accuracy(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let servers = settings.integer("servers");
    let delay = uniform_delay(settings)?;
    let results = trial.collect(|run, _| {
        let mut plan = Plan::calm(trial.seed_of(run), servers + 1);
        set_delay(&mut plan, delay.clone());
        plan.clock.drift_ppm_max = 0;
        plan.clock.wall_offset_max = Duration::ZERO;
        plan.clock.wall_error = micros(100);
        let ppm = settings.number("drift").round() as i32;
        plan.clock.drift_ppm_bound = ppm.unsigned_abs().max(15);
        set_faults(&mut plan, &format!("at 0s drift n{} {ppm:+}ppm", servers + 1));
        plan.safety = secs(3_600 * settings.integer("hours"));
        let setup = config_in_full::<Ntp>(settings, plan.nodes, &format!("primaries={servers}"));
        let mut clocks = Clocks::<Ntp>::new(setup, settings.duration("initial"), plan.workload);
        clocks.measured_from = plan.safety / 4;
        simulate(plan, clocks)
    });
    let results = results.into_iter().collect::<Result<Vec<_>, _>>()?;
    let figure =
        |name: &str| -> Sample { results.iter().map(|run| run.exercised.count(name) as f64 / 1e6).collect() };
    let broken = results.iter().filter(|run| run.found.is_some()).count();
    Ok(vec![
        figure("time.off rms ns").mean_as("off, root mean square [ms]"),
        Measured::exact("off, most [ms]", figure("time.off most ns").most()),
        Measured::exact("stated error, most [ms]", figure("time.bound most ns").most()),
        Measured::exact("runs in which the stated error did not hold", broken as f64),
    ])
}

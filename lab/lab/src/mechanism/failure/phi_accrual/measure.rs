//! Computes φ for known gaps, and measures the cost of a threshold in time and in mistakes.

use synod_protocols::failure::phi_accrual::{Detector, Fit, Phi};
use synod_sim::{Delay, Odds};

use super::{FIT, PAUSE, WINDOW};
use crate::entry::*;
use crate::mechanism::failure::mistakes::Watch;
use crate::mechanism::shorthand::*;

const AKKA: &str = "Akka's test vectors";
const NORMAL: &str = "tables of the normal distribution";
const CASSANDRA: &str = "Cassandra: t / mean log10 e";

const fn level(figure: &'static str, value: f64, tolerance: f64, source: &'static str) -> Expected {
    Expected::is(figure, value, Tolerance::Absolute(tolerance), source)
}

/// The level after gaps of several lengths.
pub(super) const LEVELS: Experiment = Experiment {
    name: "phi",
    sentence: "The level after some time without a heartbeat, by the mean and the standard deviation of the gaps. Computed, not measured.",
    parameters: parameters![
        /// Mean of the gaps.
        duration("mean", secs(1), micros(1)..=secs(3_600)),
        /// Standard deviation of the gaps.
        duration("deviation", ms(100), ms(0)..=secs(3_600)),
        FIT,
    ],
    runs: 1,
    rows: &[
        Row {
            settings: &[("fit", "logistic")],
            expected: &[
                level("phi after 0.5 means", 0.1, 0.1, AKKA),
                level("phi after 1 means", 0.3, 0.1, AKKA),
                level("phi after 1.2 means", 1.6, 0.1, AKKA),
                level("phi after 1.4 means", 4.7, 0.1, AKKA),
                level("phi after 1.6 means", 10.8, 0.1, AKKA),
            ],
        },
        Row {
            settings: &[],
            expected: &[
                level("phi after 1 means", 0.301, 0.001, NORMAL),
                level("phi after 1.2 means", 1.643, 0.001, NORMAL),
                level("phi after 1.4 means", 4.499, 0.001, NORMAL),
                level("phi after 1.6 means", 9.006, 0.001, NORMAL),
            ],
        },
        Row {
            settings: &[("fit", "exponential")],
            expected: &[
                level("phi after 1 means", 0.434, 0.001, CASSANDRA),
                level("phi after 1.6 means", 0.695, 0.001, CASSANDRA),
            ],
        },
    ],
    run: |trial| {
        let (mean, deviation) = (trial.settings.duration("mean"), trial.settings.duration("deviation"));
        let (mean, deviation) = (mean.as_secs_f64(), deviation.as_secs_f64());
        let fit = trial.settings.config::<Detector>(0).1.fit;
        let phi = |means: f64| fit.phi(means * mean, mean, deviation);
        Ok([0.5, 1.0, 1.2, 1.4, 1.6]
            .map(|means| Measured::exact(format!("phi after {means} means"), phi(means)))
            .into())
    },
};

/// The thresholds of four applications that use one detector.
const APPLICATIONS: [u32; 4] = [1, 2, 3, 8];

/// How often each application is wrong, and how soon it notices a crash.
pub(super) const THRESHOLDS: Experiment = Experiment {
    name: "phi-accrual-thresholds",
    sentence: "The mistakes per heartbeat and the time until a crash is noticed, at four thresholds of one detector, on a link with jitter and loss. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Time between two heartbeats.
        duration("interval", ms(100), ms(1)..=secs(60)),
        /// Median delay of a message.
        duration("delay", ms(50), micros(1)..=secs(10)),
        /// Standard deviation of the delay, as a share of it; above 0.2 its tail is long.
        number("jitter", 0.1, 0.0..=1.0),
        /// Probability that a message is lost.
        number("loss", 0.0, 0.0..=1.0),
        FIT,
        WINDOW,
        PAUSE,
        /// Heartbeats of each process in a run.
        integer("heartbeats", 2_000, 100..=10_000_000),
    ],
    runs: 200,
    rows: &[
        Row {
            settings: &[],
            expected: &[
                mistakes("mistakes a heartbeat, phi 1", 0.1, 0.05),
                mistakes("mistakes a heartbeat, phi 2", 0.01, 0.15),
                // The tails of the simulated delays are cut off.
                mistakes("mistakes a heartbeat, phi 3", 0.001, 0.5),
                detection("detection time, phi 1 [s]", |settings| modelled_detection(settings, 1)),
                detection("detection time, phi 3 [s]", |settings| modelled_detection(settings, 3)),
                detection("detection time, phi 8 [s]", |settings| modelled_detection(settings, 8)),
            ],
        },
        Row {
            settings: &[("loss", "0.01")],
            expected: &[Expected::is(
                "mistakes a heartbeat, phi 8",
                0.01,
                Tolerance::Relative(0.1),
                "model: each lost heartbeat is a mistake, not one of 10^8",
            )],
        },
        Row {
            settings: &[("loss", "0.01"), ("pause", "0.1s")],
            expected: &[Expected::is(
                "mistakes a heartbeat, phi 8",
                0.0005,
                Tolerance::AtMost,
                "model: a mistake needs several lost heartbeats in a row",
            )],
        },
    ],
    run: thresholds,
};

const fn mistakes(figure: &'static str, share: f64, tolerance: f64) -> Expected {
    let source = "Hayashibara and others 2004: 10^-Phi, if gaps are distributed as the fit says";
    Expected::is(figure, share, Tolerance::Relative(tolerance), source)
}

const fn detection(figure: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of(figure, value, Tolerance::Relative(0.1), "model: F^-1(1 - 10^-Phi) + E(D) - eta/2")
}

/// The mean detection time. A gap varies by the delays of two messages.
fn modelled_detection(settings: &Settings, phi: u32) -> f64 {
    let (interval, delay) = (settings.duration("interval"), settings.duration("delay"));
    let (interval, delay) = (interval.as_secs_f64(), delay.as_secs_f64());
    let deviation = delay * settings.number("jitter") * std::f64::consts::SQRT_2;
    Fit::Normal.gap(f64::from(phi), interval, deviation) + delay - interval / 2.0
}

fn thresholds(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (interval, median) = (settings.duration("interval"), settings.duration("delay"));
    let mut config = config_in_full::<Detector>(settings, 2, "deviation-min=0s");
    config.1.thresholds = APPLICATIONS.map(|phi| Phi::thousandths(phi * 1_000)).into();
    let watch = Watch {
        delay: Delay::LogNormal { median, sigma: settings.number("jitter"), most: median * DELAY_MOST },
        loss: Odds::per_million((settings.number("loss") * 1e6) as u32),
        interval,
        // The two gaps that were made up are gone by then.
        warm_up: small(settings, "window") + 10,
        intervals: small(settings, "heartbeats"),
        patience: interval * PATIENCE + config.1.pause * 2 + median * DELAY_MOST,
    };
    let all = watch.watch::<Detector>(trial, &config);
    let heartbeats = trial.runs * settings.integer("heartbeats") * 2;
    let mut figures = Vec::new();
    for phi in APPLICATIONS {
        let found = all.get(&(phi * 1_000)).cloned().unwrap_or_default();
        figures.push(Measured::share(format!("mistakes a heartbeat, phi {phi}"), found.count, heartbeats));
        let detection = found.detection(&watch, trial.runs);
        figures.push(detection.mean_as(format!("detection time, phi {phi} [s]")));
    }
    Ok(figures)
}

/// The cut-off of the tail of delays, in median delays.
const DELAY_MOST: u32 = 100;
/// Intervals after which the highest threshold is reached, by each fit.
const PATIENCE: u32 = 100;

//! Compares the measured quality of service with the paper's analysis, and the configurator with
//! its examples.

use std::time::Duration;

use synod_protocols::failure::heartbeat::*;
use synod_sim::{Delay, Odds};

use super::FRESHNESS;
use crate::entry::*;
use crate::mechanism::failure::mistakes::Watch;
use crate::mechanism::shorthand::*;

const SOURCE: &str = "Chen, Toueg, Aguilera 2002";

parameters! {
    /// Probability that a message is lost (p_L).
    const LOSS = number("loss", 0.01, 0.0..=1.0);
    /// Mean delay of a message, which is distributed exponentially (E(D)).
    const DELAY = duration("delay", ms(20), micros(1)..=secs(60));
}

/// How often and how long NFD-S is wrong, and how soon it notices a crash.
pub(super) const QUALITY: Experiment = Experiment {
    name: "heartbeat-quality",
    sentence: "How often and for how long one of two live processes is suspected, and how soon a crash is noticed. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Time between two heartbeats.
        duration("eta", secs(1), ms(1)..=secs(3_600)),
        /// How late a heartbeat may arrive.
        duration("delta", secs(1), ms(0)..=secs(3_600)),
        LOSS,
        DELAY,
        FRESHNESS,
        /// Heartbeats of each process in a run.
        integer("heartbeats", 5_000, 100..=10_000_000),
    ],
    runs: 200,
    rows: &[
        row(&[], NFD_S),
        row(&[("loss", "0.1")], NFD_S),
        row(&[("loss", "0.1"), ("delta", "1.5s")], NFD_S),
        row(&[("delta", "0.05s")], NFD_S),
        // The estimate is nearly as good as a synchronized clock. Where delta is a multiple of eta,
        // its small error decides whether the next heartbeat is in time, and the formula has a step.
        row(&[("freshness", "nfd-e"), ("delta", "0.9s")], &[RECURRENCE, ACCURACY]),
    ],
    run: quality,
};

const RECURRENCE: Expected = Expected::of(
    "mistake recurrence [s]",
    |settings| analysis(settings).mistake_recurrence,
    Tolerance::Relative(0.05),
    "Chen, Toueg, Aguilera 2002: E(T_MR) = eta / p_S",
);
const ACCURACY: Expected = Expected::of(
    "query accuracy",
    |settings| analysis(settings).query_accuracy,
    Tolerance::Absolute(0.001),
    "Chen, Toueg, Aguilera 2002: P_A",
);
const NFD_S: &[Expected] = &[
    RECURRENCE,
    Expected::of(
        "mistake duration [s]",
        |settings| analysis(settings).mistake_duration,
        Tolerance::Relative(0.1),
        "Chen, Toueg, Aguilera 2002: E(T_M)",
    ),
    ACCURACY,
    Expected::of(
        "longest detection time [s]",
        |settings| (settings.duration("eta") + settings.duration("delta")).as_secs_f64(),
        Tolerance::AtMost,
        "Chen, Toueg, Aguilera 2002: T_D <= delta + eta",
    ),
];

fn analysis(settings: &Settings) -> Quality {
    let seconds = |name| settings.duration(name).as_secs_f64();
    let link = Link { loss: settings.number("loss"), takes_longer: exponential(seconds("delay")) };
    Parameters { interval: seconds("eta"), shift: seconds("delta") }.quality(&link)
}

fn quality(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (interval, delta, mean) =
        (settings.duration("eta"), settings.duration("delta"), settings.duration("delay"));
    let (nodes, Config { freshness, .. }) = settings.config::<Detector>(2);
    // An estimate has the mean delay in it already.
    let shift = match freshness {
        Freshness::Estimated { .. } => delta.saturating_sub(mean),
        _ => delta,
    };
    let config = Config { interval, shift, freshness, ..Config::default() };
    let watch = Watch {
        delay: Delay::Exponential { least: Duration::ZERO, mean, most: mean * DELAY_MOST },
        loss: Odds::per_million((settings.number("loss") * 1e6) as u32),
        interval,
        warm_up: WARM_UP,
        intervals: small(settings, "heartbeats"),
        patience: (interval + delta) * 2 + mean * DELAY_MOST,
    };
    let all = watch.watch::<Detector>(trial, &(nodes, config));
    let mistakes = all.into_values().next().unwrap_or_default();
    let (detection, count) = (mistakes.detection(&watch, trial.runs), mistakes.count as f64);
    let (suspected, watched) = (mistakes.suspected.as_secs_f64(), mistakes.watched.as_secs_f64());
    let recurrence = "mistake recurrence [s]";
    Ok(vec![
        match mistakes.count {
            0 => Measured::cut_off(recurrence, watched),
            // Mistakes are nearly independent, so their number varies by its root.
            _ => Measured::sampled(recurrence, watched / count, 1.96 * watched / count / count.sqrt()),
        },
        Measured::ratio("mistake duration [s]", suspected, count),
        Measured::ratio("query accuracy", watched - suspected, watched),
        detection.mean_as("detection time [s]"),
        detection.most_as("longest detection time [s]"),
    ])
}

/// The cut-off of the tail of delays, in mean delays.
const DELAY_MOST: u32 = 30;
/// Heartbeats until estimates are good.
const WARM_UP: u32 = 50;

/// The parameters that meet given demands.
pub(super) const CONFIGURATOR: Experiment = Experiment {
    name: "heartbeat-configurator",
    sentence: "The longest time between heartbeats that meets the demands, and the delta that goes with it. Computed, not measured.",
    parameters: parameters![
        /// A crash is noticed within this time (T_D).
        duration("detection-time", secs(30), ms(1)..=secs(86_400)),
        /// The least mean time between two mistakes (T_MR).
        duration("mistake-recurrence", secs(30 * 86_400), ms(1)..=secs(1_000 * 86_400)),
        /// The longest mean time until a mistake is corrected (T_M).
        duration("mistake-duration", secs(60), ms(1)..=secs(86_400)),
        LOSS,
        DELAY,
        /// The knowledge about delays: their exponential distribution, or only their mean and
        /// variance.
        word("known", &["distribution", "mean-and-variance"]),
        /// Variance of the delays in s^2, if that is known (V(D)).
        number("variance", 0.02, 0.0..=1e6),
    ],
    runs: 1,
    rows: &[
        Row {
            settings: &[],
            expected: &[
                Expected::is("eta [s]", 9.97, Tolerance::Absolute(0.01), SOURCE),
                Expected::is("delta [s]", 20.03, Tolerance::Absolute(0.01), SOURCE),
            ],
        },
        Row {
            settings: &[("known", "mean-and-variance")],
            expected: &[
                Expected::is("eta [s]", 9.71, Tolerance::Absolute(0.01), SOURCE),
                Expected::is("delta [s]", 20.29, Tolerance::Absolute(0.01), SOURCE),
            ],
        },
    ],
    run: configured,
};

fn configured(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let seconds = |name| settings.duration(name).as_secs_f64();
    let demands = Demands {
        detection_time_max: seconds("detection-time"),
        mistake_recurrence_min: seconds("mistake-recurrence"),
        mistake_duration_max: seconds("mistake-duration"),
    };
    let (loss, mean) = (settings.number("loss"), seconds("delay"));
    let (known, unknown) = (exponential(mean), mean_and_variance(mean, settings.number("variance")));
    let takes_longer: &dyn Fn(f64) -> f64 =
        if settings.word("known") == "distribution" { &known } else { &unknown };
    let link = Link { loss, takes_longer };
    let found =
        configure(&demands, &link).ok_or("no time between heartbeats meets these demands on this link")?;
    let quality = found.quality(&link);
    Ok(vec![
        Measured::exact("eta [s]", found.interval),
        Measured::exact("delta [s]", found.shift),
        Measured::exact("mistake recurrence [days]", quality.mistake_recurrence / 86_400.0),
        Measured::exact("mistake duration [s]", quality.mistake_duration),
    ])
}

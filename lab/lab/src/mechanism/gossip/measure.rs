//! Measures the tables of Demers et al. 1987, and any other row of them.

use synod_machine::FromText;
use synod_protocols::gossip::anti_entropy::push_cycles;
use synod_protocols::gossip::rumor::{Direction, Policy, Removal};

use super::rounds;
use crate::entry::*;
use crate::mechanism::shorthand::*;

const TABLE_1: &str = "Demers et al. 1987, table 1";
const TABLE_2: &str = "Demers et al. 1987, table 2";
const TABLE_3: &str = "Demers et al. 1987, table 3";
const FORMULA: &str = "Pittel 1987 by Demers et al. 1987, section 1.3; constant by simulation";

const fn residue(value: f64, tolerance: Tolerance, source: &'static str) -> Expected {
    Expected::is("residue", value, tolerance, source)
}

const fn traffic(value: f64, tolerance: Tolerance, source: &'static str) -> Expected {
    Expected::is("traffic", value, tolerance, source)
}

const fn last(value: f64) -> Expected {
    Expected::is("last delay", value, Tolerance::Absolute(0.5), TABLE_1)
}

const TENTH: Tolerance = Tolerance::Relative(0.10);
const QUARTER: Tolerance = Tolerance::Relative(0.25);
const FIFTIETH: Tolerance = Tolerance::Relative(0.02);
/// The paper rounds 1.74 to 1.7: half a unit of its last digit, plus 2 %.
const ROUNDED: Tolerance = Tolerance::Absolute(0.084);

parameters! {
    /// The direction in which a contact carries rumors.
    pub(super) const DIRECTION = word("direction", &["push", "pull", "push-pull"]);
    /// With `feedback`, only contacts that already knew the rumor count.
    pub(super) const INTEREST = word("interest", &["feedback", "blind"]);
    /// How a site loses interest in a rumor.
    pub(super) const REMOVAL = word("removal", &["counter", "coin"]);
}

/// The residue, traffic and delay of a rumor.
pub const RUMOR: Experiment = Experiment {
    name: "rumor",
    sentence: "Residue, messages per site and delays of one rumor. It runs the synchronous cycles of the paper's model with the mechanism's rules of interest, and not the full simulator.",
    parameters: parameters![
        /// Sites (n).
        integer("sites", 1_000, 2..=100_000_000),
        /// The counter's limit, or the coin's sides.
        integer("k", 1, 1..=1_000),
        DIRECTION,
        INTEREST,
        REMOVAL,
    ],
    runs: 500,
    rows: &[
        row(&[("k", "1")], &[residue(0.18, TENTH, TABLE_1), traffic(1.7, ROUNDED, TABLE_1), last(16.8)]),
        row(&[("k", "2")], &[residue(0.037, TENTH, TABLE_1), traffic(3.3, FIFTIETH, TABLE_1), last(16.9)]),
        row(&[("k", "3")], &[residue(0.011, TENTH, TABLE_1), traffic(4.5, FIFTIETH, TABLE_1), last(17.4)]),
        row(&[("k", "4")], &[residue(0.0036, QUARTER, TABLE_1), traffic(5.6, FIFTIETH, TABLE_1), last(17.5)]),
        row(&[("k", "5")], &[residue(0.0012, QUARTER, TABLE_1), traffic(6.7, FIFTIETH, TABLE_1), last(17.7)]),
        row(
            &[("k", "1"), ("interest", "blind"), ("removal", "coin")],
            &[residue(0.96, TENTH, TABLE_2), traffic(0.04, Tolerance::Absolute(0.005), TABLE_2)],
        ),
        row(
            &[("k", "2"), ("interest", "blind"), ("removal", "coin")],
            &[residue(0.20, TENTH, TABLE_2), traffic(1.6, FIFTIETH, TABLE_2)],
        ),
        row(
            &[("k", "3"), ("interest", "blind"), ("removal", "coin")],
            &[residue(0.060, TENTH, TABLE_2), traffic(2.8, FIFTIETH, TABLE_2)],
        ),
        row(
            &[("k", "4"), ("interest", "blind"), ("removal", "coin")],
            &[residue(0.021, QUARTER, TABLE_2), traffic(3.9, FIFTIETH, TABLE_2)],
        ),
        row(
            &[("k", "5"), ("interest", "blind"), ("removal", "coin")],
            &[residue(0.008, QUARTER, TABLE_2), traffic(4.9, FIFTIETH, TABLE_2)],
        ),
        row(
            &[("k", "1"), ("direction", "pull")],
            &[residue(0.031, TENTH, TABLE_3), traffic(2.7, FIFTIETH, TABLE_3)],
        ),
        row(&[("k", "2"), ("direction", "pull")], &[traffic(4.5, FIFTIETH, TABLE_3)]),
        row(&[("k", "3"), ("direction", "pull")], &[traffic(6.1, FIFTIETH, TABLE_3)]),
    ],
    run: rumor,
};

/// The time until anti-entropy has reached all sites.
pub const ANTI_ENTROPY: Experiment = Experiment {
    name: "anti-entropy",
    sentence: "Synchronous cycles until an update of one site has reached all sites. It runs in rounds, and not in the full simulator.",
    parameters: parameters![
        /// Sites (n).
        integer("sites", 1_000, 2..=10_000_000),
        /// The direction of updates in an exchange.
        word("direction", &["push", "pull", "push-pull"]),
    ],
    runs: 200,
    rows: &[Row {
        settings: &[("sites", "*")],
        expected: &[Expected::of(
            "cycles",
            |settings| push_cycles(settings.integer("sites")),
            Tolerance::Absolute(0.5),
            FORMULA,
        )],
    }],
    run: anti_entropy,
};

fn direction(settings: &Settings) -> Direction {
    Direction::from_text(&settings.word("direction")).expect("the parameter lists the directions")
}

fn rumor(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (settings, k) = (trial.settings, small(trial.settings, "k"));
    let removal = if settings.word("removal") == "coin" { Removal::Coin(k) } else { Removal::Counter(k) };
    let policy =
        Policy { direction: direction(settings), feedback: settings.word("interest") == "feedback", removal };
    let sites = small(settings, "sites");
    let outcomes = trial.collect(|_, stream| rounds::rumor(sites, policy, stream));
    Ok(vec![
        mean("residue", &outcomes, |outcome| outcome.residue),
        mean("traffic", &outcomes, |outcome| outcome.traffic),
        mean("average delay", &outcomes, |outcome| outcome.average_delay),
        mean("last delay", &outcomes, |outcome| outcome.last_delay as f64),
    ])
}

fn anti_entropy(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (sites, direction) = (small(trial.settings, "sites"), direction(trial.settings));
    let cycles = trial.collect(|_, stream| rounds::anti_entropy(sites, direction, stream));
    Ok(vec![mean("cycles", &cycles, |cycles| *cycles as f64)])
}
